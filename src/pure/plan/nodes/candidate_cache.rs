//! Node rankings that are cached between reconciliations, so that placing a task does not scan all
//! nodes.
//!
//! A `Ranking` orders the eligible nodes for all specs with the same `RankingKey`, as if the
//! service had no tasks yet. A reconciliation takes it from the cache, counts its own service's
//! tasks in, and undoes that before it returns the ranking. To catch up with nodes that changed
//! between two uses, the ranking reads the journals of changed nodes that the state and the
//! `CapacityTracker` keep.

use std::sync::Arc;

use swarmr_spec::by_id::ById;
use swarmr_spec::extension::Strategy;
use swarmr_spec::service::Placement;
use swarmr_spec::taint::Toleration;
use swarmr_spec::{NodeId, ServiceSpec};
use swarmr_state::objects::usage::Reserved;
use swarmr_state::{Node, State};

use super::capacity::CapacityTracker;
use super::filters::{Requirements, has_capacity};
use super::spread::{Candidate, Leaf, Rank, Tally, Tree, levels, value_of};

/// Number of cached rankings. The least recently used one is evicted first.
const CACHE_SIZE: usize = 64;

/// The cache key: the parts of a spec that affect the ranking.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct RankingKey {
    placement: Option<Placement>,
    reserved: Reserved,
    strategy: Strategy,
    tolerations: Vec<Toleration>,
}

impl RankingKey {
    pub(crate) fn of(spec: &ServiceSpec, requirements: &Requirements<'_>) -> Self {
        Self {
            placement: spec.task_template.placement.clone(),
            reserved: requirements.reserved.clone(),
            strategy: strategy_of(spec),
            tolerations: spec.tolerations().to_vec(),
        }
    }
}

pub(crate) fn strategy_of(spec: &ServiceSpec) -> Strategy {
    let extension = spec.swarmr.as_ref();
    extension.map_or(Strategy::default(), |extension| extension.strategy)
}

/// The cached rankings of one leadership term.
#[derive(Debug, Clone, Default)]
pub(crate) struct CandidateCache {
    /// Ordered from least to most recently used.
    rankings: Vec<Ranking>,
    /// The number of the current planner pass.
    pass: u64,
}

impl CandidateCache {
    /// Starts a new pass. The placements of earlier passes may not have been committed.
    pub(crate) const fn begin_pass(&mut self) {
        self.pass += 1;
    }

    pub(crate) fn take(&mut self, kind: &RankingKey) -> Ranking {
        let position = self
            .rankings
            .iter()
            .rposition(|ranking| ranking.kind == *kind);
        let mut ranking = match position {
            Some(position) => self.rankings.remove(position),
            None => Ranking {
                kind: kind.clone(),
                ..Ranking::default()
            },
        };
        if ranking.pass != self.pass {
            ranking.pass = self.pass;
            ranking.journal_seen = 0;
            ranking.stale.append(&mut ranking.provisional);
        }
        ranking
    }

    pub(crate) fn give_back(&mut self, ranking: Ranking) {
        if self.rankings.len() == CACHE_SIZE {
            self.rankings.remove(0);
        }
        self.rankings.push(ranking);
    }
}

/// The node ranking for all specs with the same `RankingKey`. It contains all nodes of the cluster.
/// Ineligible nodes have no rank, but their tasks still count towards their branch of the placement
/// preference tree.
#[derive(Debug, Clone, Default)]
pub(crate) struct Ranking {
    kind: RankingKey,
    tree: Tree,
    entries: Vec<Entry>,
    candidates: ById<NodeId, Candidate>,
    /// The log index up to which the ranking reflects the state. `None` before its first use.
    seen: Option<u64>,
    /// The pass in which the ranking was last used. `journal_seen` is the number of entries of that
    /// pass's `CapacityTracker` journal that the ranking reflects.
    pass: u64,
    journal_seen: usize,
    /// Candidates whose rank reflects uncommitted placements of this pass.
    provisional: Vec<Candidate>,
    /// Candidates that must be ranked again.
    stale: Vec<Candidate>,
    /// Number of times that the ranking has been refreshed.
    round: u64,
}

#[derive(Debug, Clone)]
struct Entry {
    /// The node as it was last ranked. `None` if the node was removed, or got a new entry because
    /// its `labels` changed.
    node: Option<Arc<Node>>,
    is_suitable: bool,
    /// The ranking penalty of the node's taints.
    penalty: i64,
    /// The node's label value for each placement preference, that is, for each level of the tree.
    labels: Vec<String>,
    /// The rank under which the node is currently stored in the tree.
    rank: Option<Rank>,
    /// The value of `Ranking::round` when this entry was last refreshed.
    round: u64,
}

impl Ranking {
    /// Applies the changes since the ranking was last used.
    pub(crate) fn catch_up(
        &mut self,
        state: &State,
        capacity: &CapacityTracker<'_>,
        spec: &ServiceSpec,
        requirements: &Requirements<'_>,
    ) {
        let touched = state.touched();
        let changed =
            (self.seen).and_then(|seen| touched.nodes_since(seen).zip(touched.loads_since(seen)));
        let is_bloated = self.entries.len() > 2 * state.nodes().len() + 16;
        match changed.filter(|_| !is_bloated) {
            Some((nodes, loads)) => {
                for id in nodes {
                    match state.node(id) {
                        Some(node) => self.admit(node, spec, requirements),
                        None => self.drop_node(id),
                    }
                }
                // These include the nodes above.
                let candidates = loads.filter_map(|node| self.candidates.get(&node));
                self.stale.extend(candidates);
            }
            None => {
                *self = Self {
                    kind: std::mem::take(&mut self.kind),
                    pass: self.pass,
                    ..Self::default()
                };
                for node in state.nodes() {
                    self.admit(node, spec, requirements);
                }
                self.stale.extend(0..self.entries.len());
            }
        }
        self.seen = Some(state.index());
        for node in capacity.journal().iter().skip(self.journal_seen) {
            self.provisional.extend(self.candidates.get(node));
            self.stale.extend(self.candidates.get(node));
        }
        self.journal_seen = capacity.journal().len();
        let mut stale = std::mem::take(&mut self.stale);
        self.reset_ranks(&mut stale, capacity);
    }

    /// Resets the ranks of `candidates` in their order, and removes the duplicates among them.
    fn reset_ranks(&mut self, candidates: &mut Vec<Candidate>, capacity: &CapacityTracker<'_>) {
        self.round += 1;
        candidates.retain(|candidate| {
            std::mem::replace(&mut self.entries[*candidate].round, self.round) != self.round
        });
        for candidate in candidates {
            self.reset_rank(*candidate, capacity);
        }
    }

    /// Creates or updates a node's entry as needed.
    fn admit(&mut self, node: &Arc<Node>, spec: &ServiceSpec, requirements: &Requirements<'_>) {
        let known = self.candidates.get(&node.id).copied();
        // Versions would not do, because some changes of a node keep its version.
        let before = known.and_then(|known| self.node(known));
        if before.is_some_and(|before| Arc::ptr_eq(before, node)) {
            return;
        }
        // Nodes without the label are a branch of their own.
        let labels: Vec<String> = levels(spec)
            .iter()
            .map(|level| value_of(*level, node).unwrap_or_default().into_owned())
            .collect();
        let is_suitable = node.takes_tasks_with(requirements.tolerates_pause)
            && requirements.is_suitable(node)
            && requirements.admission.reject(node).is_none();
        let penalty = requirements.admission.penalty(node);
        if let Some(candidate) = known.filter(|known| self.entries[*known].labels == labels) {
            let entry = &mut self.entries[candidate];
            entry.node = Some(node.clone());
            entry.is_suitable = is_suitable;
            entry.penalty = penalty;
            return;
        }
        self.drop_node(node.id);
        let candidate = self.tree.add(node.id, &labels);
        self.entries.push(Entry {
            node: Some(node.clone()),
            is_suitable,
            penalty,
            labels,
            rank: None,
            round: self.round,
        });
        self.candidates.insert(node.id, candidate);
    }

    fn drop_node(&mut self, node: NodeId) {
        if let Some(candidate) = self.candidates.remove(&node) {
            self.set_rank(candidate, None);
            self.entries[candidate].node = None;
        }
    }

    /// Ranks a candidate as if the service had no tasks on it. A node without capacity gets no
    /// rank.
    fn reset_rank(&mut self, candidate: Candidate, capacity: &CapacityTracker<'_>) {
        let entry = &self.entries[candidate];
        let rank = entry.node.as_ref().filter(|_| entry.is_suitable);
        let rank = rank.and_then(|node| {
            let usage = capacity.usage(self.tree.node(candidate));
            has_capacity(&self.kind.reserved, node, usage).then(|| {
                Tally::default()
                    .scores(node, usage, entry.penalty)
                    .rank(self.kind.strategy)
            })
        });
        self.set_rank(candidate, rank);
    }

    /// Restores the ranks of `candidates` as if the service had no tasks on them. This also brings
    /// the ranking up to date with the `CapacityTracker`'s journal, because every node that was
    /// added to the journal meanwhile is among `candidates`.
    pub(crate) fn settle(
        &mut self,
        candidates: &mut Vec<Candidate>,
        capacity: &CapacityTracker<'_>,
    ) {
        self.reset_ranks(candidates, capacity);
        self.provisional.append(candidates);
        self.journal_seen = capacity.journal().len();
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn candidate(&self, node: NodeId) -> Option<Candidate> {
        self.candidates.get(&node).copied()
    }

    /// Returns the node of a candidate, unless it has been removed.
    pub(crate) fn node(&self, candidate: Candidate) -> Option<&Arc<Node>> {
        self.entries[candidate].node.as_ref()
    }

    pub(crate) fn node_id(&self, candidate: Candidate) -> NodeId {
        self.tree.node(candidate)
    }

    /// Returns whether a candidate admits the tasks and satisfies the constraints and platforms.
    pub(crate) fn is_suitable(&self, candidate: Candidate) -> bool {
        self.entries[candidate].is_suitable
    }

    pub(crate) fn leaf(&self, candidate: Candidate) -> Leaf {
        self.tree.leaf(candidate)
    }

    pub(crate) fn has_rank(&self, candidate: Candidate) -> bool {
        self.entries[candidate].rank.is_some()
    }

    /// Sets a candidate's rank. `None` removes it from the tree.
    pub(crate) fn set_rank(&mut self, candidate: Candidate, rank: Option<Rank>) {
        let previous = std::mem::replace(&mut self.entries[candidate].rank, rank);
        if previous == rank {
            return;
        }
        if let Some(previous) = previous {
            self.tree.remove(candidate, previous);
        }
        if let Some(rank) = rank {
            self.tree.put(candidate, rank);
        }
    }

    /// Reinserts a popped candidate with a temporary `rank`, which is dropped before the ranking is
    /// returned to the cache.
    pub(crate) fn put_aside(&mut self, candidate: Candidate, rank: Rank) {
        self.tree.put_aside(candidate, rank);
    }

    /// Removes the candidates that `put_aside` inserted into a leaf.
    pub(crate) fn clear_aside(&mut self, leaf: Leaf) {
        self.tree.clear_aside(leaf);
    }

    /// Adds `tasks`, which may be negative, to the service's task count in a leaf.
    pub(crate) fn count(&mut self, leaf: Leaf, tasks: i64) {
        self.tree.count(leaf, tasks);
    }

    /// Removes and returns the best candidate.
    pub(crate) fn pop(&mut self) -> Option<(Candidate, Rank)> {
        let (candidate, rank) = self.tree.pop()?;
        self.entries[candidate].rank = None;
        Some((candidate, rank))
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::{Role, Timestamp};
    use swarmr_state::command::RaiseLevel;
    use swarmr_state::testing::{add_node, begun_by};
    use swarmr_state::{Command, Op};

    use super::*;

    #[test]
    fn a_change_that_keeps_the_version_of_a_node_is_seen() {
        let mut state = State::default();
        let spec = ServiceSpec::default();
        let first = add_node(1, Role::Manager);
        let id = first.id;
        let mut description = first.description.clone();
        description.nano_cpus = 1;
        let describe = Op::RaiseLevel(Box::new(RaiseLevel {
            level: RaiseLevel::DESCRIPTIONS_ONLY,
            seen: 1,
            nodes: vec![(id, description)],
        }));
        let mut ranking = Ranking::default();
        for op in [Op::InitCluster(Box::new(begun_by(first))), describe] {
            state.apply(state.index() + 1, Command::new(Timestamp(0), op));
            let requirements = Requirements::of(&state, &spec);
            ranking.catch_up(&state, &CapacityTracker::new(&state), &spec, &requirements);
        }
        let node = ranking.node(ranking.candidate(id).unwrap()).unwrap();
        assert_eq!((node.meta.version, node.description.nano_cpus), (1, 1));
    }
}
