//! Rebalancing: moves tasks from the nodes with the most tasks of a service to those with the
//! fewest, on request or automatically.
//!
//! It moves one task of a service at a time, and only while all slots are serving and nothing else
//! is changing them. The placement preferences group the nodes into a tree with one level per
//! preference. A move requires a difference of at least two tasks: between the two nodes' groups at
//! the first level at which those differ, or else between the nodes themselves. Every move
//! therefore reduces the imbalance of that level without affecting the levels above it, so
//! rebalancing terminates.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use swarmr_spec::extension::{Extension, Rebalance, Strategy};
use swarmr_spec::{Mode, Nanos, NodeId, Timestamp, UpdateOrder};
use swarmr_state::objects::service::Rollout;
use swarmr_state::objects::task::Slot;
use swarmr_state::{Change, Node, Task};

use super::{drain, update};
use crate::nodes::capacity::CapacityTracker;
use crate::nodes::filters::Requirements;
use crate::nodes::spread::value_of;
use crate::reconcile::budget::Budget;
use crate::reconcile::reconciler::ServiceReconciler;
use crate::reconcile::scheduler::affinity::Affinity;
use crate::reconcile::scheduler::quota;
use crate::reconcile::volumes;
use crate::reconcile::wait::Wait;

/// How long a node must have been available for tasks before automatic rebalancing moves any to it.
/// A flapping node therefore gets none.
const STABLE_FOR: Nanos = Nanos::from_secs(60);
/// Minimum time between two moves of a service, which allows at most twelve a minute.
const MIN_MOVE_INTERVAL: Nanos = Nanos::from_secs(5);
/// How long a service's rebalancing pauses after a failed move.
const FAILURE_BACKOFF: Nanos = Nanos::from_secs(60);

/// Starts the next move, if one is due.
pub(crate) fn step(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &mut CapacityTracker<'_>,
    slots: &[Slot],
) {
    let extension = reconciler.service.spec.swarmr.as_ref();
    let is_automatic = extension.is_some_and(|it| it.rebalance == Some(Rebalance::Auto));
    let requested = reconciler.service.rebalance;
    if !(is_automatic || requested) || !matches!(reconciler.service.spec.mode, Mode::Replicated(_))
    {
        return;
    }
    let Some(running) = all_serving(reconciler, slots) else {
        return;
    };
    if let Some(until) = paused_until(reconciler) {
        return reconciler.wake(until);
    }
    let is_bound = running
        .iter()
        .any(|task| volumes::is_restricted(reconciler, task));
    let best = if !is_bound && extension.is_none_or(wants_spread) {
        Nodes::of(reconciler, capacity, &running, requested).best(reconciler)
    } else {
        None
    };
    match best {
        Some((from, to)) => {
            if let Some(task) = running.iter().rev().find(|task| task.node == Some(from)) {
                let order = update::policy(reconciler).order;
                match blocker(reconciler, capacity, task, order) {
                    Some(why) => reconciler.wait(Wait::Rebalance(why)),
                    None => drain::move_to(reconciler, capacity, task, to, order),
                }
            }
        }
        None if requested => reconciler.note(Change::EndRebalance {
            service: reconciler.service.id,
        }),
        None => {}
    }
}

/// Returns the budget or quota that forbids a move. The quota must have room for both tasks even
/// with stop-first, because the new one could otherwise end up on the old one's node again.
fn blocker(
    reconciler: &ServiceReconciler<'_>,
    capacity: &CapacityTracker<'_>,
    task: &Task,
    order: UpdateOrder,
) -> Option<String> {
    let budget = Budget::of(reconciler);
    if order == UpdateOrder::StopFirst && !budget.allows(task) {
        return Some(format!(
            "the disruption budget requires {} available tasks, and there are {}",
            budget.required, budget.available
        ));
    }
    let version = reconciler.successor_version(task);
    quota::exceeded(reconciler, capacity, version).map(|why| why.to_string())
}

/// Returns whether the service should be spread evenly, which is not the case with binpacking or
/// affinity rules.
fn wants_spread(extension: &Extension) -> bool {
    extension.strategy == Strategy::Spread && extension.affinities.is_empty()
}

/// Returns the single task of each slot, provided that each is ready on a node where it may stay
/// and that no rollout is active or paused.
fn all_serving(reconciler: &ServiceReconciler<'_>, slots: &[Slot]) -> Option<Vec<Arc<Task>>> {
    let rollout = reconciler.rollout.as_ref();
    if rollout.is_some_and(Rollout::is_unfinished) {
        return None;
    }
    slots
        .iter()
        .map(|slot| {
            let desired_tasks = reconciler.desired_tasks(*slot);
            let [task] = desired_tasks.as_slice() else {
                return None;
            };
            let node = task.node.and_then(|node| reconciler.state.node(node))?;
            let serves =
                task.is_serving() && node.keeps_tasks(reconciler.now) && !node.is_drained();
            serves.then(|| task.clone())
        })
        .collect()
}

/// Returns the end of the pause after the last move, if it has not passed.
fn paused_until(reconciler: &ServiceReconciler<'_>) -> Option<Timestamp> {
    let delay = update::policy(reconciler).delay;
    let interval = if delay > MIN_MOVE_INTERVAL {
        delay
    } else {
        MIN_MOVE_INTERVAL
    };
    reconciler
        .tasks()
        .filter(|task| task.in_move)
        .filter_map(|task| {
            if task.ended_by_itself() {
                return Some(task.status.applied_at + FAILURE_BACKOFF);
            }
            Some(task.running_since? + interval)
        })
        .max()
        .filter(|until| *until > reconciler.now)
}

/// A node as rebalancing sees it.
#[derive(Debug)]
struct Candidate<'a> {
    node: NodeId,
    /// Its labels at each level of the placement preferences.
    labels: Vec<Cow<'a, str>>,
    tasks: u64,
    accepts_tasks: bool,
    /// When the node will have been stable for long enough to receive tasks from automatic
    /// rebalancing, if that is still in the future.
    stable_at: Option<Timestamp>,
}

#[derive(Debug)]
struct Nodes<'a> {
    candidates: Vec<Candidate<'a>>,
}

impl<'a> Nodes<'a> {
    fn of(
        reconciler: &ServiceReconciler<'a>,
        capacity: &CapacityTracker<'_>,
        running: &[Arc<Task>],
        requested: bool,
    ) -> Self {
        let mut counts: BTreeMap<NodeId, u64> = BTreeMap::new();
        for node in running.iter().filter_map(|task| task.node) {
            *counts.entry(node).or_default() += 1;
        }
        let spec = &reconciler.service.spec;
        let requirements = Requirements::of(reconciler.state, spec);
        let levels = crate::nodes::spread::levels(spec);
        let affinity = Affinity::of(reconciler, capacity, spec);
        let networks = reconciler.state.networks_of(spec);
        let candidate = |node: &'a Arc<Node>| {
            let tasks = counts.get(&node.id).copied().unwrap_or(0);
            let stable_at = node.takes_tasks_since() + STABLE_FOR;
            let fits = requirements
                .reject(node, capacity.usage(node.id), tasks)
                .is_none()
                && affinity.reject(node).is_none()
                && requirements.admission.penalty(node) == 0
                && !node.description.condition.is_impaired()
                && capacity.exhausted_for(&networks, node.id).is_none();
            let stable_at = Some(stable_at).filter(|at| !requested && *at > reconciler.now);
            Candidate {
                node: node.id,
                labels: levels
                    .iter()
                    .map(|level| value_of(*level, node).unwrap_or_default())
                    .collect(),
                tasks,
                accepts_tasks: fits,
                stable_at,
            }
        };
        Self {
            candidates: reconciler.state.nodes().map(candidate).collect(),
        }
    }

    /// Returns the source and target of the next move. Returns `None` if the service is balanced,
    /// or must wait until a node has been stable for long enough.
    fn best(mut self, reconciler: &mut ServiceReconciler<'_>) -> Option<(NodeId, NodeId)> {
        let candidates: Vec<&Candidate<'_>> = self.candidates.iter().collect();
        let (from, to) = best_move(&candidates, 0)?;
        let stable_at = self.candidates.iter().find(|it| it.node == to)?.stable_at;
        if stable_at.is_none() {
            return Some((from, to));
        }
        // The best target has not been stable for long enough. Reconcile again as soon as any
        // eligible node has, which may be another one.
        let open = self
            .candidates
            .iter()
            .filter(|candidate| candidate.accepts_tasks);
        if let Some(first) = open.filter_map(|candidate| candidate.stable_at).min() {
            reconciler.wake(first);
        }
        // Until then, move tasks only to nodes that are already stable.
        for candidate in &mut self.candidates {
            candidate.accepts_tasks &= candidate.stable_at.is_none();
        }
        let candidates: Vec<&Candidate<'_>> = self.candidates.iter().collect();
        best_move(&candidates, 0)
    }
}

/// Returns the move that best balances these nodes: between the branches of this level, or else
/// within one of them.
fn best_move(candidates: &[&Candidate<'_>], level: usize) -> Option<(NodeId, NodeId)> {
    let branches = branches(candidates, level);
    let tasks =
        |branch: &[&Candidate<'_>]| branch.iter().map(|candidate| candidate.tasks).sum::<u64>();
    let fullest = branches.iter().max_by_key(|branch| tasks(branch))?;
    let emptiest = branches
        .iter()
        .filter(|branch| branch.iter().any(|candidate| candidate.accepts_tasks))
        .min_by_key(|branch| tasks(branch))?;
    if tasks(fullest) >= tasks(emptiest) + 2 {
        return Some((donor(fullest)?, receiver(emptiest, level + 1)?));
    }
    // A branch with one node cannot be balanced internally.
    let within = |branch: &Vec<&Candidate<'_>>| {
        (branch.len() > 1)
            .then(|| best_move(branch, level + 1))
            .flatten()
    };
    branches.iter().find_map(within)
}

/// Groups the nodes by their label at `level`. Below the last level, each node is its own group.
fn branches<'p, 'a>(candidates: &[&'p Candidate<'a>], level: usize) -> Vec<Vec<&'p Candidate<'a>>> {
    let mut by_label: BTreeMap<&str, Vec<&Candidate<'_>>> = BTreeMap::new();
    let mut alone = Vec::new();
    for candidate in candidates {
        match candidate.labels.get(level) {
            Some(label) => by_label.entry(label.as_ref()).or_default().push(candidate),
            None => alone.push(vec![*candidate]),
        }
    }
    by_label.into_values().chain(alone).collect()
}

/// Returns the node with the most tasks of the service.
fn donor(candidates: &[&Candidate<'_>]) -> Option<NodeId> {
    let fullest = candidates.iter().max_by_key(|candidate| candidate.tasks)?;
    (fullest.tasks > 0).then_some(fullest.node)
}

/// Returns the emptiest node that accepts tasks, following the emptiest branch at each level.
fn receiver(candidates: &[&Candidate<'_>], level: usize) -> Option<NodeId> {
    if let [candidate] = candidates {
        return candidate.accepts_tasks.then_some(candidate.node);
    }
    let branches = branches(candidates, level);
    let emptiest = branches
        .iter()
        .filter(|branch| branch.iter().any(|candidate| candidate.accepts_tasks))
        .min_by_key(|branch| branch.iter().map(|candidate| candidate.tasks).sum::<u64>())?;
    receiver(emptiest, level + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidates<'a>(nodes: &[(&'a [&'a str], u64, bool)]) -> Vec<Candidate<'a>> {
        let candidate =
            |(n, (labels, tasks, accepts_tasks)): (usize, &(&'a [&'a str], u64, bool))| Candidate {
                node: NodeId::from_bits(n as u128),
                labels: labels.iter().map(|label| Cow::Borrowed(*label)).collect(),
                tasks: *tasks,
                accepts_tasks: *accepts_tasks,
                stable_at: None,
            };
        nodes.iter().enumerate().map(candidate).collect()
    }

    /// Moves tasks until the nodes are balanced. Returns the number of moves and the final task
    /// counts.
    fn settle(mut candidates: Vec<Candidate<'_>>) -> (u64, Vec<u64>) {
        let mut moves = 0;
        while let Some((from, to)) = best_move(&candidates.iter().collect::<Vec<_>>(), 0) {
            moves += 1;
            assert!(moves < 1_000, "no end");
            for candidate in &mut candidates {
                candidate.tasks -= u64::from(candidate.node == from);
                candidate.tasks += u64::from(candidate.node == to);
            }
        }
        (
            moves,
            candidates.iter().map(|candidate| candidate.tasks).collect(),
        )
    }

    #[test]
    fn moves_go_from_the_fullest_to_the_emptiest_until_they_differ_by_one() {
        let none: &[&str] = &[];
        type Row = (&'static [(u64, bool)], u64, &'static [u64]);
        let rows: [Row; 4] = [
            (&[(6, true), (0, true), (0, true)], 4, &[2, 2, 2]),
            (&[(3, true), (2, true)], 0, &[3, 2]),
            // A node that accepts no tasks can still give some away.
            (&[(5, false), (1, true)], 2, &[3, 3]),
            (&[(1, true), (0, false), (5, true)], 2, &[3, 0, 3]),
        ];
        for (nodes, moves, balanced) in rows {
            let nodes: Vec<_> = nodes
                .iter()
                .map(|(n, accepts_tasks)| (none, *n, *accepts_tasks))
                .collect();
            assert_eq!(settle(candidates(&nodes)), (moves, balanced.to_vec()));
        }
    }

    #[test]
    fn branches_come_before_their_nodes() {
        let a: &[&str] = &["a"];
        let b: &[&str] = &["b"];
        // Zone b has only one node. It gets half of all tasks, and no later move undoes that.
        let (moves, balanced) = settle(candidates(&[(a, 4, true), (a, 4, true), (b, 0, true)]));
        assert_eq!((moves, balanced), (4, vec![2, 2, 4]));
        let (moves, balanced) = settle(candidates(&[(a, 4, true), (a, 0, true), (b, 4, true)]));
        assert_eq!((moves, balanced), (2, vec![2, 2, 4]));
    }
}
