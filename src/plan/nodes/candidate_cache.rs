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
    honours_taints: bool,
    needs_third_level: bool,
}

impl RankingKey {
    pub(crate) fn of(spec: &ServiceSpec, needs: &Requirements<'_>) -> Self {
        Self {
            placement: spec.task_template.placement.clone(),
            reserved: needs.reserved.clone(),
            strategy: strategy_of(spec),
            tolerations: spec.tolerations().to_vec(),
            honours_taints: needs.admission.honours_taints(),
            needs_third_level: needs.admission.needs_third_level(),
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
        let place = self
            .rankings
            .iter()
            .rposition(|ranking| ranking.kind == *kind);
        let mut ranking = match place {
            Some(place) => self.rankings.remove(place),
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
    /// Nodes whose rank reflects uncommitted placements of this pass.
    provisional: Vec<NodeId>,
    /// Nodes that must be ranked again.
    stale: Vec<NodeId>,
    /// Number of times that the ranking has been refreshed.
    round: u64,
}

#[derive(Debug, Clone)]
struct Entry {
    /// The node as it was last ranked. `None` if the node was removed, or got a new entry because
    /// its `labels` changed.
    node: Option<Arc<Node>>,
    suits: bool,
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
        needs: &Requirements<'_>,
    ) {
        let changed = self.seen.and_then(|seen| state.touched().loads_since(seen));
        let crowded = self.entries.len() > 2 * state.nodes().len() + 16;
        match changed.filter(|_| !crowded) {
            Some(nodes) => self.stale.extend(nodes),
            None => {
                *self = Self {
                    kind: std::mem::take(&mut self.kind),
                    pass: self.pass,
                    ..Self::default()
                };
                self.stale.extend(state.nodes().map(|node| node.id));
            }
        }
        self.seen = Some(state.index());
        let changed = capacity
            .journal()
            .get(self.journal_seen..)
            .unwrap_or_default();
        self.provisional.extend(changed);
        self.stale.extend(changed);
        self.journal_seen = capacity.journal().len();
        self.round += 1;
        for node in std::mem::take(&mut self.stale) {
            if self.is_seen(node) {
                continue;
            }
            match state.node(node) {
                Some(node) => {
                    let candidate = self.admit(node, spec, needs);
                    self.reset_rank(candidate, capacity);
                }
                None => self.drop_node(node),
            }
        }
    }

    /// Marks a node as ranked in the current refresh, and returns whether it already was.
    fn is_seen(&mut self, node: NodeId) -> bool {
        let Some(candidate) = self.candidates.get(&node) else {
            return false;
        };
        let round = &mut self.entries[*candidate].round;
        std::mem::replace(round, self.round) == self.round
    }

    /// Returns a node's candidate index, and creates or updates its entry as needed.
    fn admit(
        &mut self,
        node: &Arc<Node>,
        spec: &ServiceSpec,
        needs: &Requirements<'_>,
    ) -> Candidate {
        let known = self.candidates.get(&node.id).copied();
        let same = |known: &Candidate| {
            let before = self.entries[*known].node.as_ref();
            before.is_some_and(|before| before.meta.version == node.meta.version)
        };
        if let Some(candidate) = known.filter(same) {
            return candidate;
        }
        // Nodes without the label are a branch of their own.
        let labels: Vec<String> = levels(spec)
            .iter()
            .map(|level| value_of(*level, node).unwrap_or_default().into_owned())
            .collect();
        let suits =
            node.takes_tasks() && needs.suits(node) && needs.admission.reject(node).is_none();
        let penalty = needs.admission.penalty(node);
        if let Some(candidate) = known.filter(|known| self.entries[*known].labels == labels) {
            let entry = &mut self.entries[candidate];
            entry.node = Some(node.clone());
            entry.suits = suits;
            entry.penalty = penalty;
            return candidate;
        }
        self.drop_node(node.id);
        let candidate = self.tree.add(node.id, &labels);
        self.entries.push(Entry {
            node: Some(node.clone()),
            suits,
            penalty,
            labels,
            rank: None,
            round: self.round,
        });
        self.candidates.insert(node.id, candidate);
        candidate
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
        let rank = entry.node.as_ref().filter(|_| entry.suits);
        let rank = rank.and_then(|node| {
            let usage = capacity.usage(node.id);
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
        candidates.sort_unstable();
        candidates.dedup();
        for candidate in candidates {
            self.reset_rank(*candidate, capacity);
            if let Some(node) = self.node(*candidate).map(|node| node.id) {
                self.provisional.push(node);
            }
        }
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

    /// Returns whether a candidate admits the tasks and satisfies the constraints and platforms.
    pub(crate) fn suits(&self, candidate: Candidate) -> bool {
        self.entries[candidate].suits
    }

    pub(crate) fn leaf(&self, candidate: Candidate) -> Leaf {
        self.tree.leaf(candidate)
    }

    pub(crate) fn has_rank(&self, candidate: Candidate) -> bool {
        self.entries[candidate].rank.is_some()
    }

    /// Sets a candidate's rank. `None` removes it from the tree.
    pub(crate) fn set_rank(&mut self, candidate: Candidate, rank: Option<Rank>) {
        let had = std::mem::replace(&mut self.entries[candidate].rank, rank);
        if had == rank {
            return;
        }
        if let Some(had) = had {
            self.tree.remove(candidate, had);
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
