//! Disruption budgets, which limit how many of a service's tasks drains, rebalancing and preemption
//! may stop.

use std::collections::BTreeSet;

use swarmr_state::objects::drain_blocker::DrainBlocker;
use swarmr_state::objects::task::{Slot, TaskState};
use swarmr_state::{Node, Task};

use super::reconciler::ServiceReconciler;
use super::rollout::handover;
use super::{ordered, restart};

/// The number of a service's slots that are available, and the number that must remain so.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Budget {
    pub(crate) available: u64,
    pub(crate) required: u64,
}

impl Budget {
    pub(crate) fn of(reconciler: &ServiceReconciler<'_>) -> Self {
        Self::without(reconciler, |_| false)
    }

    /// Returns the budget that is left once the tasks for which `is_stopping` holds have stopped.
    pub(crate) fn without(
        reconciler: &ServiceReconciler<'_>,
        is_stopping: impl Fn(&Task) -> bool,
    ) -> Self {
        let spec = &reconciler.service.spec;
        let (Some(budget), Some(replicas)) = (spec.disruption_budget(), spec.replicas()) else {
            return Self::default();
        };
        let stays = |task: &Task| {
            !is_stopping(task)
                && !handover::is_outgoing(reconciler, task)
                && !restart::has_lost_node(reconciler, task)
                && !is_overridden(reconciler, task)
                && !ordered::is_surplus(reconciler, task.slot)
        };
        let available: BTreeSet<Slot> = reconciler
            .tasks()
            .filter(|task| task.is_serving() && stays(task))
            .map(|task| task.slot)
            .collect();
        Self {
            available: available.len() as u64,
            required: budget.required(replicas),
        }
    }

    /// Returns whether a task may be stopped. As in Kubernetes, a running task that is not ready
    /// may be stopped only while the budget is met, because it may be about to recover.
    pub(crate) fn allows(self, task: &Task) -> bool {
        task.status.state != TaskState::Running
            || self.available.saturating_sub(task.is_serving().into()) >= self.required
    }

    /// Returns why a task may not be stopped to leave its node.
    pub(crate) fn check(
        self,
        reconciler: &ServiceReconciler<'_>,
        task: &Task,
    ) -> Result<(), DrainBlocker> {
        if self.allows(task) || is_overridden(reconciler, task) {
            return Ok(());
        }
        Err(DrainBlocker::Budget {
            available: self.available,
            required: self.required,
        })
    }

    /// Records that a task is stopped.
    pub(crate) fn spend(&mut self, task: &Task) {
        self.available = self.available.saturating_sub(task.is_serving().into());
    }
}

/// Returns whether a task's node takes it down regardless of any budget.
fn is_overridden(reconciler: &ServiceReconciler<'_>, task: &Task) -> bool {
    let node = task.node.and_then(|node| reconciler.state.node(node));
    node.is_some_and(|node| node.goes_down() || node.drain_is_forced())
}

/// Returns whether the deadline of a node's drain has passed, but a task there is stopped only once
/// its service's budget allows it.
pub(crate) fn defers_deadline(
    reconciler: &ServiceReconciler<'_>,
    task: &Task,
    node: &Node,
) -> bool {
    reconciler.service.spec.disruption_budget().is_some()
        && task.status.state == TaskState::Running
        && node.responds()
        && !node.keeps_tasks(reconciler.now)
        && !is_overridden(reconciler, task)
}
