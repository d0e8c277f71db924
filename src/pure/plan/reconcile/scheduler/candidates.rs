//! Candidate nodes for one group of tasks: the cached ranking, adjusted for the tasks that this
//! service already has on each node.
//!
//! A service's own tasks can only make a node rank worse than in the cache, except in a few cases
//! that are evaluated up front. All other nodes are therefore evaluated lazily, when they come
//! first in the ranking.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarmr_spec::by_id::ById;
use swarmr_spec::extension::Strategy;
use swarmr_spec::{NetworkId, NodeId, ServiceSpec};
use swarmr_state::objects::task::{NodeRejection, Waiting};
use swarmr_state::{Node, State};

use super::affinity::Affinity;
use super::place::tallies;
use crate::nodes::candidate_cache::{Ranking, RankingKey, strategy_of};
use crate::nodes::capacity::CapacityTracker;
use crate::nodes::filters::Requirements;
use crate::nodes::spread::{Candidate, Leaf, Rank, Tally};
use crate::reconcile::reconciler::ServiceReconciler;

/// A node that was removed from the ranking in order to place a task on it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Choice {
    pub(crate) candidate: Candidate,
    pub(crate) node: NodeId,
    pub(crate) rank: Rank,
}

/// The reasons to avoid an eligible node. The smallest value is the best.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Penalties {
    latest_rejection: Option<usize>,
    is_impaired: bool,
}

#[derive(Debug)]
pub(crate) struct CandidateSet<'a> {
    state: &'a State,
    pub(crate) needs: Requirements<'a>,
    pub(crate) affinity: Affinity<'a>,
    strategy: Strategy,
    /// Whether the cached rank is exact for nodes that have no task of the service.
    is_plain: bool,
    ranking: Ranking,
    tallies: ById<NodeId, Tally>,
    /// The task counts that were added to the leaves of the cached tree.
    counted: BTreeMap<Leaf, i64>,
    /// Candidates whose cached rank must be restored.
    moved: Vec<Candidate>,
    /// The cached reasons why no node is eligible, valid until the next placement.
    rejected: Option<Vec<(NodeRejection, u64)>>,
    exhausted: Option<NetworkId>,
}

impl<'a> CandidateSet<'a> {
    pub(crate) fn new(
        reconciler: &ServiceReconciler<'a>,
        capacity: &mut CapacityTracker<'_>,
        spec: &'a ServiceSpec,
        spec_version: u64,
    ) -> Self {
        let needs = Requirements::of(reconciler.state, spec);
        let mut ranking = capacity.rankings().take(&RankingKey::of(spec, &needs));
        ranking.catch_up(reconciler.state, capacity, spec, &needs);
        let affinity = Affinity::of(reconciler, capacity, spec);
        let mut candidates = Self {
            state: reconciler.state,
            is_plain: needs.are_plain() && affinity.is_empty(),
            affinity,
            needs,
            strategy: strategy_of(spec),
            ranking,
            tallies: ById::default(),
            counted: BTreeMap::new(),
            moved: Vec::new(),
            rejected: None,
            exhausted: None,
        };
        candidates.count_existing(reconciler, capacity, spec_version);
        if !candidates.affinity.is_empty() {
            for candidate in 0..candidates.ranking.len() {
                candidates.reevaluate(capacity, candidate);
            }
        }
        candidates
    }

    /// Counts the service's existing tasks on each node.
    fn count_existing(
        &mut self,
        reconciler: &ServiceReconciler<'_>,
        capacity: &CapacityTracker<'_>,
        spec_version: u64,
    ) {
        let (tallies, nodes) = tallies(reconciler, spec_version);
        self.tallies = tallies;
        for node in nodes {
            let tally = self.tallies.get(&node).copied().unwrap_or_default();
            let Some(candidate) = self.ranking.candidate(node) else {
                continue;
            };
            // Tasks that must leave their node no longer count towards any branch.
            let is_leaving = self
                .ranking
                .node(candidate)
                .is_none_or(|node| node.is_draining(reconciler.now) || node.is_down());
            if !is_leaving {
                let tasks = i64::try_from(tally.own).unwrap_or(i64::MAX);
                *self
                    .counted
                    .entry(self.ranking.leaf(candidate))
                    .or_default() += tasks;
            }
            if tally.counted > tally.own {
                self.reevaluate(capacity, candidate);
            }
        }
        for (leaf, tasks) in &self.counted {
            self.ranking.count(*leaf, *tasks);
        }
    }

    /// Preallocates memory for the placement of `tasks` tasks.
    pub(crate) fn reserve(&mut self, tasks: usize) {
        self.tallies.reserve(tasks.min(self.ranking.len()));
    }

    /// Restores the cached ranking and returns it to the cache.
    pub(crate) fn close(mut self, capacity: &mut CapacityTracker<'_>) {
        for (leaf, tasks) in &self.counted {
            self.ranking.count(*leaf, -tasks);
            self.ranking.clear_aside(*leaf);
        }
        self.ranking.settle(&mut self.moved, capacity);
        capacity.rankings().give_back(self.ranking);
    }

    /// Removes and returns the best node, or the reason why there is none. Impaired nodes, and those
    /// that have rejected the task, are chosen only if no other is eligible, whatever the placement
    /// preferences are. `rejected_by` begins with the earliest rejection.
    pub(crate) fn choose(
        &mut self,
        capacity: &CapacityTracker<'_>,
        networks: &[NetworkId],
        rejected_by: &[NodeId],
    ) -> Result<Choice, Waiting> {
        let mut avoided: Vec<(Penalties, Choice)> = Vec::new();
        let chosen = loop {
            let choice = match self.pop_eligible(capacity, networks) {
                Ok(choice) => choice,
                Err(waiting) => {
                    // Of equals, the first has the best rank.
                    let best = (0..avoided.len()).min_by_key(|index| avoided[*index].0);
                    break best.map(|index| avoided.remove(index).1).ok_or(waiting);
                }
            };
            let node = self.ranking.node(choice.candidate);
            let penalties = Penalties {
                latest_rejection: rejected_by.iter().rposition(|it| *it == choice.node),
                is_impaired: node.is_some_and(|it| it.description.condition.is_impaired()),
            };
            if penalties == Penalties::default() {
                break Ok(choice);
            }
            avoided.push((penalties, choice));
        };
        for (_, choice) in avoided {
            self.put_back(choice.candidate, choice.rank);
        }
        chosen
    }

    fn pop_eligible(
        &mut self,
        capacity: &CapacityTracker<'_>,
        networks: &[NetworkId],
    ) -> Result<Choice, Waiting> {
        if let Some(network) = capacity.exhausted(networks) {
            return Err(Waiting::AddressesExhausted(network));
        }
        while let Some((candidate, rank)) = self.ranking.pop() {
            self.moved.push(candidate);
            let Some(node) = self.ranking.node(candidate) else {
                continue;
            };
            let id = self.ranking.node_id(candidate);
            let found = if self.is_plain && !self.tallies.contains(&id) {
                // The cached rank is exact.
                Ok(rank)
            } else {
                self.evaluate(capacity, node, true)
            };
            match found {
                Err(_) => {}
                Ok(found) if found > rank => self.put_back(candidate, found),
                Ok(_) => match capacity.exhausted_for(networks, id) {
                    // The network has too few addresses for this node. Free addresses only
                    // decrease, so the node is skipped for all remaining tasks of the group.
                    Some(network) => self.exhausted = Some(network),
                    None => {
                        return Ok(Choice {
                            candidate,
                            node: id,
                            rank,
                        });
                    }
                },
            }
        }
        Err(match self.exhausted {
            Some(network) => Waiting::AddressesExhausted(network),
            None => Waiting::NoSuitableNode(self.rejections(capacity)),
        })
    }

    /// Records a placement on a candidate that was chosen with `rank`, and re-ranks it for the next
    /// task.
    pub(crate) fn placed(
        &mut self,
        capacity: &CapacityTracker<'_>,
        candidate: Candidate,
        rank: Rank,
    ) {
        let id = self.ranking.node_id(candidate);
        self.rejected = None;
        let tally = self.tallies.get_or_insert_with(id, Tally::default);
        tally.own += 1;
        tally.counted += 1;
        let leaf = self.ranking.leaf(candidate);
        *self.counted.entry(leaf).or_default() += 1;
        self.ranking.count(leaf, 1);
        if self.affinity.change() {
            return self.reevaluate_domain(capacity, candidate, id);
        }
        // If the node's new rank can be estimated from the old one, defer its full evaluation until
        // it comes first in the ranking again.
        let node = || self.ranking.node(candidate);
        let next = rank
            .with_one_more(self.strategy)
            .or_else(|| self.evaluate(capacity, node()?, true).ok());
        if let Some(next) = next {
            self.put_back(candidate, next);
        }
    }

    /// Re-evaluates a candidate after a placement, together with the nodes that affinity rules link
    /// to it.
    fn reevaluate_domain(
        &mut self,
        capacity: &CapacityTracker<'_>,
        candidate: Candidate,
        node: NodeId,
    ) {
        let Some(node) = self.state.node(node) else {
            return;
        };
        self.affinity.placed(node);
        for other in 0..self.ranking.len() {
            let is_affected = |other: &Arc<Node>| self.affinity.affects(node, other);
            if self.ranking.has_rank(other) && self.ranking.node(other).is_some_and(is_affected) {
                self.reevaluate(capacity, other);
            }
        }
        self.reevaluate(capacity, candidate);
    }

    /// Reinserts a popped candidate, with a rank that is no better than before.
    fn put_back(&mut self, candidate: Candidate, rank: Rank) {
        if self.affinity.change() {
            // Under affinity rules, later placements may improve the candidate's rank, so it must
            // be stored where it can be re-ranked.
            return self.ranking.set_rank(candidate, Some(rank));
        }
        // Record the candidate's leaf, so that `close` removes the temporary entry.
        self.counted
            .entry(self.ranking.leaf(candidate))
            .or_default();
        self.ranking.put_aside(candidate, rank);
    }

    fn reevaluate(&mut self, capacity: &CapacityTracker<'_>, candidate: Candidate) {
        let node = self.ranking.node(candidate);
        let is_suitable = self.ranking.is_suitable(candidate);
        let rank = node
            .filter(|_| is_suitable)
            .and_then(|node| self.evaluate(capacity, node, true).ok());
        self.ranking.set_rank(candidate, rank);
        self.moved.push(candidate);
    }

    /// Ranks a node for the next task, or returns why it is not eligible. `is_suitable` means that the
    /// node is already known to admit the task and to satisfy its constraints and platforms.
    fn evaluate(
        &self,
        capacity: &CapacityTracker<'_>,
        node: &Node,
        is_suitable: bool,
    ) -> Result<Rank, NodeRejection> {
        let usage = capacity.usage(node.id);
        let tally = self.tallies.get(&node.id).copied().unwrap_or_default();
        let rejection = if is_suitable {
            self.needs.reject_suitable(node, usage, tally.own)
        } else {
            self.needs.reject(node, usage, tally.own)
        };
        if let Some(rejection) = rejection {
            return Err(rejection);
        }
        if let Some(rejection) = self.affinity.reject(node) {
            return Err(rejection);
        }
        let penalty = self.affinity.penalty(node) + self.needs.admission.penalty(node);
        Ok(tally.scores(node, usage, penalty).rank(self.strategy))
    }

    /// Returns the reasons why nodes are not eligible, most frequent first.
    fn rejections(&mut self, capacity: &CapacityTracker<'_>) -> Vec<(NodeRejection, u64)> {
        if let Some(known) = &self.rejected {
            return known.clone();
        }
        let mut counts: BTreeMap<NodeRejection, u64> = BTreeMap::new();
        for node in self.state.nodes() {
            if let Err(rejection) = self.evaluate(capacity, node, false) {
                *counts.entry(rejection).or_default() += 1;
            }
        }
        let mut counts: Vec<(NodeRejection, u64)> = counts.into_iter().collect();
        counts.sort_by_key(|(rejection, count)| (std::cmp::Reverse(*count), *rejection));
        self.rejected.insert(counts).clone()
    }
}
