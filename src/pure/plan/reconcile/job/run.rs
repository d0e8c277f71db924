//! Reconciles one run of a job: decides which slots are done, which get a task now, and whether the
//! run has finished.

use std::collections::BTreeSet;

use swarmr_spec::extension::ReplaceAfter;
use swarmr_spec::{Mode, NodeId, Timestamp};
use swarmr_state::Node;
use swarmr_state::objects::job::{End, Outcome, Run};
use swarmr_state::objects::task::{DesiredState, Gate, Slot};

use super::has_completed;
use crate::nodes::admission::Admission;
use crate::nodes::capacity::CapacityTracker;
use crate::nodes::filters::Requirements;
use crate::reconcile::reconciler::ServiceReconciler;
use crate::reconcile::rollout::drain;
use crate::reconcile::wait::Wait;
use crate::reconcile::{node_loss, replicas, restart, volumes};

/// Maximum number of tasks that one reconciliation creates. Later passes create the rest.
const TASKS_AT_ONCE: u64 = 10_000;

/// The state of one slot of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SlotState {
    /// One of its tasks has completed.
    Done,
    /// The restart policy allows no further attempt.
    GivenUp,
    /// It has a task that is running or will run.
    Live,
    /// It needs a task.
    Vacant,
}

/// The number of a run's slots in each state.
#[derive(Debug, Default)]
struct Counts {
    done: u64,
    given_up: u64,
    live: u64,
}

/// Restarts failed tasks and, if `may_begin` is set, creates missing ones, except in the slots of
/// `failed_indexes`. Returns the run's outcome if nothing is left to do.
pub(super) fn settle(
    reconciler: &mut ServiceReconciler<'_>,
    capacity: &mut CapacityTracker<'_>,
    run: &Run,
    failed_indexes: &BTreeSet<u64>,
    may_begin: bool,
) -> Option<End> {
    let (slots, remaining) = match &reconciler.service.spec.mode {
        Mode::ReplicatedJob(job) => {
            let max_concurrent = job.max_concurrent();
            let total = job.total_completions();
            let mut slots = slots_below(reconciler, run, total);
            slots.retain(|slot| slot.number().is_none_or(|it| !failed_indexes.contains(&it)));
            let counts = repair_slots(reconciler, &slots);
            drain::step_job(reconciler, capacity, &slots);
            let missing = total
                .saturating_sub(counts.done)
                .saturating_sub(counts.given_up)
                .saturating_sub(failed_indexes.len() as u64)
                .saturating_sub(counts.live);
            let free_slots = max_concurrent.saturating_sub(counts.live).min(missing);
            if may_begin {
                let numbers = (0..total).filter(|it| !failed_indexes.contains(it));
                fill_lowest(reconciler, run, numbers, free_slots.min(TASKS_AT_ONCE));
            }
            (slots, counts.live + missing)
        }
        Mode::GlobalJob(_) => {
            let nodes = nodes(reconciler, run);
            let slots: Vec<Slot> = nodes
                .iter()
                .map(|node| Slot::RunOnNode {
                    run: run.number,
                    node: *node,
                })
                .collect();
            let counts = repair_slots(reconciler, &slots);
            let vacant = vacant_on_open_nodes(reconciler, &slots);
            for slot in vacant.iter().filter(|_| may_begin) {
                fill(reconciler, run, *slot);
            }
            // Keep the run open while it waits for a volume. Otherwise it would count as completed
            // without having run on any node.
            let wait = volumes::global_wait(reconciler.state, reconciler.service)
                .filter(|_| counts.done == 0);
            let held = u64::from(wait.is_some());
            if let Some(wait) = wait {
                reconciler.wait(Wait::Volume(Box::new(wait)));
            }
            (slots, counts.live + vacant.len() as u64 + held)
        }
        Mode::Replicated(_) | Mode::Global(_) => return None,
    };
    (remaining == 0).then(|| end(reconciler, &slots))
}

/// Returns whether two outcomes have the same result and counts, ignoring their times.
pub(super) fn is_same_outcome(one: &End, other: &End) -> bool {
    (one.outcome, one.completed, one.failed) == (other.outcome, other.completed, other.failed)
}

/// Returns the slots of a run that have tasks. Slots beyond `total` are removed instead.
fn slots_below(reconciler: &mut ServiceReconciler<'_>, run: &Run, total: u64) -> Vec<Slot> {
    let (slots, surplus): (Vec<Slot>, Vec<Slot>) = reconciler
        .slots()
        .into_iter()
        .filter(|slot| slot.run() == Some(run.number))
        .partition(|slot| slot.number().is_some_and(|number| number < total));
    for slot in surplus {
        replicas::remove(reconciler, slot);
    }
    slots
}

/// Returns the nodes of a run: the eligible ones, and those on which it has completed. Tasks on
/// other nodes are stopped.
fn nodes(reconciler: &mut ServiceReconciler<'_>, run: &Run) -> BTreeSet<NodeId> {
    let spec = reconciler.service.spec_at(run.spec_version);
    let requirements = Requirements::of(reconciler.state, spec.unwrap_or(&reconciler.service.spec));
    let state = reconciler.state;
    let service = reconciler.service;
    let now = reconciler.now;
    let qualifies = |node: &Node| {
        node.keeps_tasks(now)
            && !node.is_draining(now)
            && requirements.is_suitable(node)
            && volumes::allow_global(state, service, node.id)
    };
    let slots: Vec<Slot> = reconciler
        .slots()
        .into_iter()
        .filter(|slot| slot.run() == Some(run.number))
        .collect();
    let mut nodes: BTreeSet<NodeId> = reconciler
        .state
        .nodes()
        .filter(|node| qualifies(node))
        .map(|node| node.id)
        .collect();
    for slot in slots {
        let Some(id) = slot.node().filter(|node| !nodes.contains(node)) else {
            continue;
        };
        if reconciler.in_slot(slot).any(|task| has_completed(task)) {
            nodes.insert(id);
        } else if reconciler.state.node(id).is_none() {
            replicas::remove(reconciler, slot);
        } else if let Some(until) = outage_ends(reconciler, slot, id, &requirements) {
            // The task on the failed node is kept. The run waits for it only briefly, because
            // otherwise one lost node would hold up all runs.
            if until > now {
                reconciler.wake(until);
                nodes.insert(id);
            }
        } else {
            for task in reconciler.desired_tasks(slot) {
                reconciler.set_desired(task.id, DesiredState::Shutdown);
            }
        }
    }
    nodes
}

/// Returns until when the failure of `node` counts as a brief outage, if the slot's task was
/// running when the node failed.
fn outage_ends(
    reconciler: &ServiceReconciler<'_>,
    slot: Slot,
    node: NodeId,
    requirements: &Requirements<'_>,
) -> Option<Timestamp> {
    let node = reconciler.state.node(node)?;
    let is_kept = node_loss::may_return(node, reconciler.now)
        && !node.is_drained()
        && requirements.is_suitable(node)
        && volumes::allow_global(reconciler.state, reconciler.service, node.id)
        && reconciler.in_slot(slot).any(|task| task.is_serving());
    is_kept.then(|| node.silent_since() + ReplaceAfter::CAUTIOUS)
}

/// Returns the vacant slots whose nodes accept tasks. A paused or tainted node gets no new task.
fn vacant_on_open_nodes(reconciler: &ServiceReconciler<'_>, slots: &[Slot]) -> Vec<Slot> {
    let admission = Admission::of(&reconciler.service.spec);
    slots
        .iter()
        .copied()
        .filter(|slot| classify(reconciler, *slot) == SlotState::Vacant)
        .filter(|slot| {
            let node = slot.node().and_then(|node| reconciler.state.node(node));
            node.is_some_and(|node| node.takes_tasks() && !admission.is_repelled_by(node))
        })
        .collect()
}

/// Replaces failed and lost tasks, stops redundant ones, and counts the slots by state.
fn repair_slots(reconciler: &mut ServiceReconciler<'_>, slots: &[Slot]) -> Counts {
    let (done, open): (Vec<Slot>, Vec<Slot>) = slots
        .iter()
        .copied()
        .partition(|slot| classify(reconciler, *slot) == SlotState::Done);
    for slot in done {
        for task in reconciler.desired_tasks(slot) {
            if !has_completed(&task) {
                // The slot was completed on a node that was wrongly considered lost, so this other
                // attempt is redundant.
                reconciler.set_desired(task.id, DesiredState::Shutdown);
            }
        }
    }
    restart::repair(reconciler, &open);
    let mut counts = Counts::default();
    for slot in slots {
        match classify(reconciler, *slot) {
            SlotState::Done => counts.done += 1,
            SlotState::GivenUp => counts.given_up += 1,
            SlotState::Live => counts.live += 1,
            SlotState::Vacant => {}
        }
    }
    counts
}

fn classify(reconciler: &ServiceReconciler<'_>, slot: Slot) -> SlotState {
    if reconciler.in_slot(slot).any(|task| has_completed(task)) {
        SlotState::Done
    } else if reconciler.in_slot(slot).any(|task| task.is_wanted()) {
        SlotState::Live
    } else if restart::is_finished(reconciler, slot) {
        SlotState::GivenUp
    } else {
        SlotState::Vacant
    }
}

/// Creates tasks for the first `count` vacant slots among `numbers`.
fn fill_lowest(
    reconciler: &mut ServiceReconciler<'_>,
    run: &Run,
    numbers: impl Iterator<Item = u64>,
    count: u64,
) {
    if count == 0 {
        return;
    }
    let vacant: Vec<Slot> = numbers
        .map(|number| Slot::Completion {
            run: run.number,
            number,
        })
        .filter(|slot| classify(reconciler, *slot) == SlotState::Vacant)
        .take(usize::try_from(count).unwrap_or(0))
        .collect();
    for slot in vacant {
        fill(reconciler, run, slot);
    }
}

/// Creates a task for a vacant slot. It waits for any task that is still stopping there.
fn fill(reconciler: &mut ServiceReconciler<'_>, run: &Run, slot: Slot) {
    if restart::continue_preempted(reconciler, slot) {
        return;
    }
    let after = reconciler
        .in_slot(slot)
        .next_back()
        .filter(|newest| newest.desired != DesiredState::Remove || newest.deletion.is_some())
        .and_then(|newest| reconciler.still_stopping(newest));
    let gate = Gate {
        not_before: None,
        after,
        dependencies: false,
    };
    let known = reconciler.service.spec_at(run.spec_version).is_some();
    let spec_version = if known {
        run.spec_version
    } else {
        reconciler.service.spec_version
    };
    reconciler.create(slot, spec_version, gate);
}

/// Returns the outcome of a run in which every slot has completed or has no attempts left.
fn end(reconciler: &ServiceReconciler<'_>, slots: &[Slot]) -> End {
    let count = |slot_state| {
        let slots = slots.iter();
        slots
            .filter(|slot| classify(reconciler, **slot) == slot_state)
            .count() as u64
    };
    let failed = slots
        .iter()
        .filter(|slot| classify(reconciler, **slot) == SlotState::GivenUp)
        .filter_map(|slot| reconciler.in_slot(*slot).next_back())
        .find(|task| !task.status.err.is_empty());
    let given_up = count(SlotState::GivenUp);
    End {
        at: reconciler.now,
        outcome: if given_up == 0 {
            Outcome::Completed
        } else {
            Outcome::Failed
        },
        completed: count(SlotState::Done),
        failed: given_up,
        err: failed.map_or_else(String::new, |task| task.status.err.to_string()),
        exit_code: failed
            .filter(|task| task.has_failed())
            .and_then(|task| task.status.container.as_ref())
            .map(|container| container.exit_code),
        completed_indexes: Vec::new(),
        failed_indexes: Vec::new(),
    }
}
