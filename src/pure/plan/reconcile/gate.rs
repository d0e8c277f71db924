//! Lets a prepared task start once the conditions of its `Gate` are met: the restart delay has
//! elapsed, its predecessor has stopped, and the service's dependencies are satisfied.

use swarmr_spec::{Timestamp, retry_after};
use swarmr_state::objects::fence::FENCED_AFTER;
use swarmr_state::objects::task::{CrashLoop, DesiredState, Fence, TaskState, Waiting};
use swarmr_state::{Service, Task};

use super::reconciler::ServiceReconciler;
use super::rollout::handover;
use super::{depends, node_loss, ordered};

/// Maximum number of characters of a task's error that are repeated in its successor's status.
const REASON_CHARS_MAX: usize = 120;

/// Sets the desired state to running for tasks whose start conditions are met, and records what the
/// other tasks wait for.
pub(crate) fn open(reconciler: &mut ServiceReconciler<'_>) {
    let ready: Vec<_> = reconciler
        .tasks()
        .filter(|task| task.desired == DesiredState::Ready && !task.has_ended())
        .filter(|task| !awaits_client(reconciler.service, task))
        .cloned()
        .collect();
    for task in ready {
        let is_out_of_turn = matches!(reconciler.hold_of(task.id), Some(Waiting::Ordered(_)));
        if is_out_of_turn || (task.is_unplaced() && predecessor_may_return(reconciler, &task)) {
            continue;
        }
        match blocking_condition(reconciler, &task) {
            None => match handover::outgoing(reconciler, &task).map(|old| old.id) {
                None => reconciler.set_desired(task.id, DesiredState::Running),
                // A reason other than the restart delay lets the node prepare the task.
                Some(old) if task.gate.not_before.is_some() => {
                    reconciler.hold(task.id, Waiting::Predecessor(old))
                }
                Some(_) => {}
            },
            Some((waiting, until)) => {
                reconciler.hold(task.id, waiting);
                if let Some(until) = until {
                    reconciler.wake(until);
                }
            }
        }
    }
}

/// Returns whether no client has attached to this task of a one-off job. A replacement never starts,
/// because the command must not run twice.
fn awaits_client(service: &Service, task: &Task) -> bool {
    service.spec.is_one_off()
        && service
            .started_at
            .is_none_or(|at| at < task.meta.created_at)
}

/// Returns whether an unresponsive node may still be running this task's predecessor. The caller
/// then keeps an unplaced task gated: it cannot start anyway, and the unresponsive node may be back
/// by the time that the task is placed.
fn predecessor_may_return(reconciler: &ServiceReconciler<'_>, task: &Task) -> bool {
    task.gate.after.is_some()
        && reconciler
            .in_slot(task.slot)
            .any(|other| other.id != task.id && other.occupies_node() && reconciler.is_lost(other))
}

/// Returns the condition that keeps a task from starting, and the time at which the wait ends at
/// the latest, if there is one. Returns `None` if the task may start.
fn blocking_condition(
    reconciler: &ServiceReconciler<'_>,
    task: &Task,
) -> Option<(Waiting, Option<Timestamp>)> {
    let delayed_until = task.gate.not_before.filter(|start| *start > reconciler.now);
    if let Some(start) = delayed_until.filter(|_| !has_image_arrived(task)) {
        return Some((restart_delay(reconciler, task, start), Some(start)));
    }
    if let Some(predecessor) = predecessor(reconciler, task) {
        if let Some(fence) = fence(reconciler, predecessor) {
            return Some((Waiting::Fence(Box::new(fence)), None));
        }
        if reconciler.is_exclusive(predecessor) {
            let until = node_loss::duplicate_allowed_at(reconciler, predecessor);
            return Some((Waiting::Predecessor(predecessor.id), until));
        }
        // The timeout restarts when the predecessor's node returns, because the node could not be
        // instructed to stop the predecessor any earlier.
        let since = task.meta.created_at.max(reconciler.node_since(predecessor));
        let until = since.max(predecessor.meta.updated_at) + reconciler.stop_timeout(predecessor);
        if until > reconciler.now {
            return Some((Waiting::Predecessor(predecessor.id), Some(until)));
        }
    }
    if reconciler.is_recreating && reconciler.is_clean(task) {
        return Some((Waiting::Recreate, None));
    }
    let unmet = Some(task)
        .filter(|task| task.gate.dependencies)
        .and_then(|_| depends::unmet(reconciler, false))?;
    // The later slots of an ordered service were gated only by their turn.
    let is_past = ordered::is_ordered(reconciler) && reconciler.has_started();
    (!is_past).then(|| (Waiting::Dependency(Box::new(unmet)), None))
}

/// Returns whether the agent has found the image whose absence got the previous task rejected. The
/// agent signals that by reporting `preparing`.
fn has_image_arrived(task: &Task) -> bool {
    task.restarts.rejections > 0 && task.status.state >= TaskState::Preparing
}

/// Returns the fence to wait for, if an unresponsive node may still be running the previous task.
fn fence(reconciler: &ServiceReconciler<'_>, previous: &Task) -> Option<Fence> {
    let node = previous
        .node
        .filter(|_| reconciler.is_lost(previous) && reconciler.state.may_run_unseen(previous))?;
    Some(Fence {
        task: previous.id,
        node,
        until: reconciler.node_since(previous) + FENCED_AFTER,
    })
}

fn restart_delay(reconciler: &ServiceReconciler<'_>, task: &Task, until: Timestamp) -> Waiting {
    let last = reconciler
        .in_slot(task.slot)
        .rev()
        .find(|other| other.has_ended() && other.id != task.id)
        .map(|ended| &ended.status);
    // A registry's `Retry-After` may request a delay of an hour. Show the error that caused so long
    // a wait, even before there is a crash loop.
    let is_requested = last.is_some_and(|status| retry_after::find(&status.err).is_some());
    if task.restarts.streak < 2 && !is_requested {
        return Waiting::RestartDelay(until);
    }
    let last = last.map_or_else(String::new, |status| {
        let text = if status.err.is_empty() {
            &status.message
        } else {
            &status.err
        };
        truncate_reason(text)
    });
    Waiting::CrashLoop(Box::new(CrashLoop {
        until,
        restart: task.restarts.streak,
        last,
    }))
}

/// Shortens a text to at most [`REASON_CHARS_MAX`] characters, cutting between words where
/// possible.
fn truncate_reason(text: &str) -> String {
    let Some((end, _)) = text.char_indices().nth(REASON_CHARS_MAX) else {
        return text.to_owned();
    };
    let kept = &text[..end];
    let words = kept.rsplit_once(' ').map_or(kept, |(words, _)| words);
    format!("{words} …")
}

/// Returns the oldest task of the slot that has yet to stop. Checking only the direct predecessor
/// is not enough, because that may itself have been waiting for another task.
fn predecessor<'a>(reconciler: &'a ServiceReconciler<'_>, task: &Task) -> Option<&'a Task> {
    task.gate.after?;
    reconciler
        .in_slot(task.slot)
        .take_while(|other| other.id != task.id)
        .find(|other| !other.is_wanted() && !other.has_ended() && !reconciler.is_given_up(other))
        .map(AsRef::as_ref)
}
