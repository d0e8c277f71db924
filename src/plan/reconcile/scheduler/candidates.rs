//! Candidate nodes for one group of tasks: the cached ranking, adjusted for the tasks that this
//! service already has on each node.
//!
//! A service's own tasks can only make a node rank worse than in the cache, except in a few cases
//! that are evaluated up front. All other nodes are therefore evaluated lazily, when they reach the
//! front.

use std::collections::BTreeMap;
use std::sync::Arc;

use swarmr_spec::by_id::ById;
use swarmr_spec::extension::Strategy;
use swarmr_spec::{NetworkId, NodeId, ServiceSpec};
use swarmr_state::objects::task::{NodeRejection, Waiting};
use swarmr_state::{Node, State};

use super::affinity::Affinity;
use super::place::tallies;
use crate::nodes::candidate_cache::{Kind, Ranking, strategy_of};
use crate::nodes::capacity::CapacityTracker;
use crate::nodes::filters::Needs;
use crate::nodes::spread::{Candidate, Leaf, Rank, Tally};
use crate::reconcile::reconciler::ServiceReconciler;

#[derive(Debug)]
pub(crate) struct CandidateSet<'a> {
    state: &'a State,
    pub(crate) needs: Needs<'a>,
    pub(crate) neighbours: Affinity<'a>,
    strategy: Strategy,
    /// Whether the cached rank is exact for nodes that have no task of the service.
    is_plain: bool,
    view: Ranking,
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
        desk: &ServiceReconciler<'a>,
        board: &mut CapacityTracker<'_>,
        spec: &'a ServiceSpec,
        spec_version: u64,
    ) -> Self {
        let needs = Needs::of(desk.state, spec);
        let mut view = board.views().take(&Kind::of(spec));
        view.catch_up(desk.state, board, spec, &needs);
        let neighbours = Affinity::of(desk, board, spec);
        let mut field = Self {
            state: desk.state,
            is_plain: needs.are_plain() && neighbours.is_empty(),
            neighbours,
            needs,
            strategy: strategy_of(spec),
            view,
            tallies: ById::default(),
            counted: BTreeMap::new(),
            moved: Vec::new(),
            rejected: None,
            exhausted: None,
        };
        field.take_in(desk, board, spec_version);
        if !field.neighbours.is_empty() {
            for candidate in 0..field.view.len() {
                field.judge_anew(board, candidate);
            }
        }
        field
    }

    /// Counts the service's existing tasks on each node.
    fn take_in(
        &mut self,
        desk: &ServiceReconciler<'_>,
        board: &CapacityTracker<'_>,
        spec_version: u64,
    ) {
        let (tallies, on) = tallies(desk, spec_version);
        self.tallies = tallies;
        for node in on {
            let tally = self.tallies.get(&node).copied().unwrap_or_default();
            let Some(candidate) = self.view.candidate(node) else {
                continue;
            };
            // Tasks that must leave their node no longer count towards any branch.
            let leaves = self
                .view
                .node(candidate)
                .is_none_or(|node| node.is_draining(desk.now) || node.is_down());
            if !leaves {
                let tasks = i64::try_from(tally.own).unwrap_or(i64::MAX);
                *self.counted.entry(self.view.leaf(candidate)).or_default() += tasks;
            }
            if tally.counted > tally.own {
                self.judge_anew(board, candidate);
            }
        }
        for (leaf, tasks) in &self.counted {
            self.view.count(*leaf, *tasks);
        }
    }

    /// Restores the cached ranking and returns it to the cache.
    pub(crate) fn close(mut self, board: &mut CapacityTracker<'_>) {
        for (leaf, tasks) in &self.counted {
            self.view.count(*leaf, -tasks);
            self.view.clear_aside(*leaf);
        }
        self.view.settle(&mut self.moved, board);
        board.views().give_back(self.view);
    }

    /// Removes and returns the best node, or the reason why there is none.
    pub(crate) fn choose(
        &mut self,
        board: &CapacityTracker<'_>,
        networks: &[NetworkId],
    ) -> Result<(Candidate, NodeId, Rank), Waiting> {
        if let Some(network) = board.exhausted(networks) {
            return Err(Waiting::AddressesExhausted(network));
        }
        while let Some((candidate, rank)) = self.view.pop() {
            self.moved.push(candidate);
            let Some(node) = self.view.node(candidate) else {
                continue;
            };
            let found = if self.is_plain && !self.tallies.contains(&node.id) {
                // The cached rank is exact.
                Ok(rank)
            } else {
                self.judge(board, node, true)
            };
            match found {
                Err(_) => {}
                Ok(found) if found > rank => self.put_back(candidate, found),
                Ok(_) => match board.exhausted_for(networks, node.id) {
                    // Free addresses only decrease, so this node is out for all tasks of the group.
                    Some(network) => self.exhausted = Some(network),
                    None => return Ok((candidate, node.id, rank)),
                },
            }
        }
        Err(match self.exhausted {
            Some(network) => Waiting::AddressesExhausted(network),
            None => Waiting::NoSuitableNode(self.rejections(board)),
        })
    }

    /// Records a placement on a candidate that was chosen with `rank`, and re-ranks it for the next
    /// task.
    pub(crate) fn placed(&mut self, board: &CapacityTracker<'_>, candidate: Candidate, rank: Rank) {
        let Some(id) = self.view.node(candidate).map(|node| node.id) else {
            return;
        };
        self.rejected = None;
        let tally = self.tallies.get_or_insert_with(id, Tally::default);
        tally.own += 1;
        tally.counted += 1;
        let leaf = self.view.leaf(candidate);
        *self.counted.entry(leaf).or_default() += 1;
        self.view.count(leaf, 1);
        if self.neighbours.change() {
            return self.judge_around(board, candidate, id);
        }
        // If its new rank can be derived, defer the evaluation until it reaches the front.
        let node = || self.view.node(candidate);
        let next = rank
            .with_one_more(self.strategy)
            .or_else(|| self.judge(board, node()?, true).ok());
        if let Some(next) = next {
            self.put_back(candidate, next);
        }
    }

    /// Re-evaluates a candidate after a placement, together with the nodes that affinity rules link
    /// to it.
    fn judge_around(&mut self, board: &CapacityTracker<'_>, candidate: Candidate, node: NodeId) {
        let Some(node) = self.state.node(node) else {
            return;
        };
        self.neighbours.placed(node);
        for other in 0..self.view.len() {
            let told = |other: &Arc<Node>| self.neighbours.tells_on(node, other);
            if self.view.has_rank(other) && self.view.node(other).is_some_and(told) {
                self.judge_anew(board, other);
            }
        }
        self.judge_anew(board, candidate);
    }

    /// Reinserts a popped candidate, with a rank that is no better than before.
    fn put_back(&mut self, candidate: Candidate, rank: Rank) {
        if self.neighbours.change() {
            // Later placements may improve its rank.
            return self.view.set_rank(candidate, Some(rank));
        }
        // Record its leaf, so that `close` clears it.
        self.counted.entry(self.view.leaf(candidate)).or_default();
        self.view.put_aside(candidate, rank);
    }

    fn judge_anew(&mut self, board: &CapacityTracker<'_>, candidate: Candidate) {
        let node = self.view.node(candidate);
        let suits = self.view.suits(candidate);
        let rank = node
            .filter(|_| suits)
            .and_then(|node| self.judge(board, node, true).ok());
        self.view.set_rank(candidate, rank);
        self.moved.push(candidate);
    }

    /// Ranks a node for the next task, or returns why it is not eligible. `suits` means that the
    /// node is already known to satisfy the spec's constraints and platforms.
    fn judge(
        &self,
        board: &CapacityTracker<'_>,
        node: &Node,
        suits: bool,
    ) -> Result<Rank, NodeRejection> {
        let usage = board.usage(node.id);
        let tally = self.tallies.get(&node.id).copied().unwrap_or_default();
        let rejection = if suits {
            self.needs.reject_suitable(node, usage, tally.own)
        } else {
            self.needs.reject(node, usage, tally.own)
        };
        if let Some(rejection) = rejection {
            return Err(rejection);
        }
        if let Some(rejection) = self.neighbours.reject(node) {
            return Err(rejection);
        }
        let dislike = self.neighbours.dislike(node);
        Ok(tally.marks(node, usage, dislike).rank(self.strategy))
    }

    /// Returns the reasons why nodes are not eligible, most frequent first.
    fn rejections(&mut self, board: &CapacityTracker<'_>) -> Vec<(NodeRejection, u64)> {
        if let Some(known) = &self.rejected {
            return known.clone();
        }
        let mut counts: BTreeMap<NodeRejection, u64> = BTreeMap::new();
        for node in self.state.nodes() {
            if let Err(rejection) = self.judge(board, node, false) {
                *counts.entry(rejection).or_default() += 1;
            }
        }
        let mut counts: Vec<(NodeRejection, u64)> = counts.into_iter().collect();
        counts.sort_by_key(|(rejection, count)| (std::cmp::Reverse(*count), *rejection));
        self.rejected.insert(counts).clone()
    }
}
