//! Stop-first replacement of a running task. The old task keeps serving until its successor is
//! prepared, so that a successor that cannot get its image, secrets or mounts costs nothing.
//!
//! The successor's `Gate::after` names the old task, which is still desired meanwhile.

use std::sync::Arc;

use swarmr_state::Task;
use swarmr_state::objects::service::Hold;
use swarmr_state::objects::task::{DesiredState, TaskState, Waiting};

use super::strategy::Strategy;
use crate::reconcile::reconciler::ServiceReconciler;

/// Returns whether `old` keeps running while its successor is prepared. Kubernetes deletes a pod
/// before it creates the next one, which may have the same name.
pub(crate) fn applies_to(reconciler: &ServiceReconciler<'_>, old: &Task) -> bool {
    old.is_wanted()
        && old.status.state == TaskState::Running
        && !reconciler.is_lost(old)
        && reconciler.semantics().prepares_successor
}

/// Returns the task that keeps running until `task` is prepared.
pub(crate) fn outgoing<'a>(
    reconciler: &'a ServiceReconciler<'_>,
    task: &Task,
) -> Option<&'a Arc<Task>> {
    let old = reconciler.task(task.gate.after?)?;
    (old.is_wanted() && !old.has_ended()).then_some(old)
}

/// Returns whether a task is stopped as soon as its successor is prepared.
pub(crate) fn is_outgoing(reconciler: &ServiceReconciler<'_>, old: &Task) -> bool {
    old.is_wanted()
        && reconciler.is_unsettled(old.slot)
        && reconciler
            .in_slot(old.slot)
            .any(|new| new.gate.after == Some(old.id) && new.is_wanted() && !new.has_ended())
}

/// Stops the tasks whose successors are prepared, and withdraws the successors of a failed rollout.
pub(crate) fn step(reconciler: &mut ServiceReconciler<'_>) {
    let waiting = reconciler
        .tasks()
        .filter(|it| it.desired == DesiredState::Ready && !it.has_ended());
    let handovers: Vec<Handover> = waiting
        .filter_map(|new| {
            Some(Handover {
                old: outgoing(reconciler, new)?.clone(),
                new: new.clone(),
            })
        })
        .collect();
    if handovers.is_empty() {
        return;
    }
    let rollout = reconciler.rollout.as_ref();
    let has_failed = rollout.is_some_and(|it| it.state.is_paused() && it.hold != Some(Hold::User));
    // No new task starts before all old ones have stopped, so the downtime is shortest if they stop
    // together.
    let waits_for_others = Strategy::of(reconciler) == Strategy::Recreate
        && !handovers
            .iter()
            .all(|it| it.new.in_move || it.is_due(reconciler));
    for handover in handovers {
        let Handover { old, new } = &handover;
        let is_of_rollout = !new.in_move;
        if has_failed && is_of_rollout && !reconciler.is_lost(old) {
            reconciler.set_desired(new.id, DesiredState::Shutdown);
        } else if handover.is_due(reconciler) && !(waits_for_others && is_of_rollout) {
            reconciler.set_desired(old.id, DesiredState::Shutdown);
        }
    }
}

struct Handover {
    old: Arc<Task>,
    new: Arc<Task>,
}

impl Handover {
    fn is_due(&self, reconciler: &ServiceReconciler<'_>) -> bool {
        let needs_address = matches!(
            reconciler.hold_of(self.new.id),
            Some(Waiting::AddressesExhausted(_))
        );
        is_prepared(reconciler, &self.new) || needs_address || reconciler.is_lost(&self.old)
    }
}

/// A task with init containers or a sandbox reaches the state `ready` only after it was allowed to
/// start, so its node reports through the message instead.
fn is_prepared(reconciler: &ServiceReconciler<'_>, task: &Task) -> bool {
    if reconciler.is_lost(task) {
        return false;
    }
    if task.status.state != TaskState::Preparing {
        return task.status.state >= TaskState::Ready;
    }
    task.is_reported_prepared()
}
