//! Deletes, evicts and relabels single tasks at a client's request.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::{TaskId, Timestamp};

use super::{Applied, not_found};
use crate::command::Reply;
use crate::objects::pod::TaskMetadata;
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::task::{Deletion, DesiredState, Task, TaskState};
use crate::{Feature, State};

impl State {
    pub(super) fn remove_task(
        &mut self,
        index: u64,
        at: Timestamp,
        id: TaskId,
        respect_budget: bool,
        force: bool,
    ) -> Applied {
        let task = self.task(id).ok_or_else(|| not_found(Kind::Task, &id))?;
        if respect_budget {
            self.check_budget(task)?;
        }
        // On a node that responds, the task's successor must wait for it as usual.
        let is_abandoned = force
            && task.occupies_node()
            && !self.is_on_live_node(task)
            && !self.may_run_unseen(task);
        // A bare pod's task is the only record that the pod has run.
        let is_bare = self
            .workload_of(task)
            .is_some_and(|it| it.kind == WorkloadKind::Pod);
        let desired = if is_bare {
            DesiredState::Shutdown
        } else {
            DesiredState::Remove
        };
        let is_recorded = self.supports(Feature::TaskDeletionRecords);
        let is_attempt = is_recorded && task.slot.run().is_some() && !task.has_ended();
        let deletion = match task.desired {
            DesiredState::Running if !respect_budget => Some(Deletion::Deleted),
            // The planner may have begun to move it already.
            DesiredState::Running | DesiredState::Shutdown => Some(Deletion::Evicted),
            DesiredState::Ready | DesiredState::Remove => None,
        };
        self.change_task(index, at, id, |task| {
            task.deletion = task.deletion.or(deletion.filter(|_| is_attempt));
            task.is_force_deleted |= force && is_recorded;
            task.desired = task.desired.max(desired);
            task.displaced = None;
            if is_abandoned {
                task.status.state = TaskState::Orphaned;
                task.status.at = at;
                task.status.applied_at = at;
                task.status.message = "deleted while its node was down".into();
            }
        });
        Ok(Reply::Written { version: index })
    }

    /// Checks that the disruption budget of a task's service allows its eviction. As in Kubernetes, a
    /// running task that is not ready may be evicted only while the budget is met.
    pub fn check_budget(&self, task: &Task) -> Result<(), Rejected> {
        let Some(service) = self.service(task.service) else {
            return Ok(());
        };
        let (Some(budget), Some(replicas)) =
            (service.spec.disruption_budget(), service.spec.replicas())
        else {
            return Ok(());
        };
        if !task.is_wanted() || task.status.state != TaskState::Running {
            return Ok(());
        }
        let serving = || self.tasks_of(service.id).filter(|it| self.is_serving(it));
        let others: BTreeSet<_> = serving()
            .filter(|it| it.id != task.id)
            .map(|it| it.slot)
            .collect();
        let required = budget.required(replicas);
        if others.len() as u64 >= required {
            return Ok(());
        }
        let available: BTreeSet<_> = serving().map(|it| it.slot).collect();
        Err(Rejected::Budget {
            name: service.name().to_owned(),
            available: available.len() as u64,
            required,
        })
    }

    pub(super) fn set_task_metadata(
        &mut self,
        index: u64,
        at: Timestamp,
        id: TaskId,
        metadata: TaskMetadata,
    ) -> Applied {
        if !self.change_task(index, at, id, |_| {}) {
            return Err(not_found(Kind::Task, &id));
        }
        if metadata == TaskMetadata::default() {
            self.task_metadata.remove(&id)
        } else {
            self.task_metadata.insert(id, Arc::new(metadata))
        };
        self.index_task_labels(id);
        Ok(Reply::Written { version: index })
    }
}
