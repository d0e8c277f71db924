//! Applies task status reports from agents.

use std::cmp::Ordering;

use swarmr_spec::Timestamp;

use super::Applied;
use crate::command::{Reply, TaskReport};
use crate::objects::task::{Task, TaskState};
use crate::{Feature, State};

impl State {
    pub fn report(&mut self, index: u64, at: Timestamp, reports: Vec<TaskReport>) -> Applied {
        // Managers of older releases drop the detail.
        let keeps_detail = self.supports(Feature::Pods);
        for mut report in reports {
            if let Some(container) = report.container.as_mut().filter(|_| !keeps_detail) {
                container.detail = None;
            }
            let detail = report.container.as_mut().and_then(|it| it.detail.as_mut());
            if let Some(detail) = detail.filter(|_| !self.supports(Feature::TerminationMessages)) {
                detail.clear_messages_and_ephemeral_containers();
            }
            let own = self.tasks.get(report.task);
            let Some(task) = own.filter(|task| task.node == Some(report.node)) else {
                continue;
            };
            let is_change = match report.state.cmp(&task.status.state) {
                Ordering::Greater => true,
                Ordering::Equal => is_newer(task, &report),
                // An agent that lost its records starts over, while the task's readiness still changes.
                Ordering::Less => !task.has_ended() && report.sequence() > sequence(task),
            };
            // An agent that was killed prepares the task again, and may now have to wait.
            let has_new_error = report.state < task.status.state
                && task.status.state < TaskState::Starting
                && task.status.err != report.err
                && self.supports(Feature::ErrorsOfEarlierStates);
            if is_change || has_new_error {
                self.change_task(index, at, report.task, |task| {
                    if has_new_error {
                        task.status.err = report.err.clone().into();
                    }
                    if is_change {
                        apply_report(task, at, report);
                    }
                });
            }
        }
        Ok(Reply::Done)
    }

    /// Returns whether a report only repeats its task's status, so that applying it changes nothing.
    pub fn has_recorded(&self, report: &TaskReport) -> bool {
        self.task(report.task)
            .is_some_and(|task| task.status.state == report.state && !differs(task, report))
    }
}

fn sequence(task: &Task) -> Option<u64> {
    task.detail().map(|detail| detail.sequence)
}

/// Returns whether a report of the task's current state replaces its status. Readiness comes and
/// goes, so a delayed report must not undo a later one.
fn is_newer(task: &Task, report: &TaskReport) -> bool {
    let (Some(known), Some(container)) = (task.detail(), &report.container) else {
        return differs(task, report);
    };
    report.sequence() > Some(known.sequence)
        || (container.detail.as_deref() == Some(known) && differs(task, report))
}

fn differs(task: &Task, report: &TaskReport) -> bool {
    task.status.container.as_deref() != report.container.as_ref()
        || task.status.err != report.err
        || task.status.message != report.message
}

fn apply_report(task: &mut Task, at: Timestamp, report: TaskReport) {
    let was_ready = task.is_ready();
    let is_outdated = report.state <= TaskState::Running
        && report
            .sequence()
            .is_some_and(|it| Some(it) < sequence(task));
    if let Some(container) = report.container.filter(|_| !is_outdated) {
        task.status.container = Some(Box::new(container));
    }
    if report.state > task.status.state {
        task.status.applied_at = at;
        if report.state == TaskState::Running {
            task.running_since = Some(at);
        }
    } else if task.status.state == TaskState::Running && task.is_ready() != was_ready {
        task.status.applied_at = at;
    }
    if report.state >= task.status.state {
        task.status.state = report.state;
        task.status.at = report.at;
        task.status.message = report.message.into();
        task.status.err = report.err.into();
    }
}
