//! Applies the planner's changes. Each change is validated against the current state and skipped if
//! it is stale. The write that made it stale has already marked the service for reconciliation, so
//! the planner will plan that service again.

use std::iter::Peekable;
use std::sync::Arc;
use std::vec;

use swarmr_spec::by_id::ById;
use swarmr_spec::{NodeId, ServiceId, TaskId, Timestamp};

use super::placement::{PlacementError, TaskRequirements, assign_to_node};
use crate::State;
use crate::command::{Change, NewTask, Reply};
use crate::objects::meta::Meta;
use crate::objects::service::{Rollout, RolloutState};
use crate::objects::task::{DesiredState, Task};
use crate::objects::volume::BindCause;

impl State {
    pub(super) fn apply_plan(&mut self, index: u64, at: Timestamp, changes: Vec<Change>) -> Reply {
        let mut taken = 0;
        let mut requirements = None;
        let total = changes.len() as u64;
        let mut changes = changes.into_iter().peekable();
        while let Some(change) = changes.peek() {
            if let Change::CreateTask(new) = change {
                self.load_requirements(&mut requirements, new.service, new.spec_version);
                if let Some(requirements) =
                    requirements.as_ref().filter(|it| !it.reads_task_table())
                {
                    taken += self.create_tasks(index, at, &mut changes, requirements);
                    continue;
                }
            }
            if let Some(change) = changes.next() {
                taken += u64::from(self.apply_change(index, at, change, &mut requirements));
            }
        }
        let skipped = total - taken;
        Reply::Planned { taken, skipped }
    }

    /// Applies the leading changes that create tasks with these requirements, and returns how many
    /// were not skipped. The tasks are inserted together, which is much cheaper than one by one.
    fn create_tasks(
        &mut self,
        index: u64,
        at: Timestamp,
        changes: &mut Peekable<vec::IntoIter<Change>>,
        requirements: &TaskRequirements,
    ) -> u64 {
        let belongs = |change: &Change| match change {
            Change::CreateTask(new) => requirements.is_for_spec(new.service, new.spec_version),
            _ => false,
        };
        let mut tasks = Vec::new();
        let mut ids = ById::default();
        while let Some(Change::CreateTask(new)) = changes.next_if(belongs) {
            if self.may_create(&new, requirements) && ids.insert(new.id, ()).is_none() {
                tasks.push(self.build_task(index, at, new, requirements));
            }
        }
        let created = tasks.len() as u64;
        self.tasks.insert_all(tasks);
        created
    }

    /// Applies one change. Returns `false` if it was skipped.
    fn apply_change(
        &mut self,
        index: u64,
        at: Timestamp,
        change: Change,
        requirements: &mut Option<TaskRequirements>,
    ) -> bool {
        match &change {
            Change::CreateTask(new) | Change::ReplaceTask { new, .. } => {
                self.load_requirements(requirements, new.service, new.spec_version);
            }
            Change::Assign { task, .. } => {
                if let Some(task) = self.tasks.get(*task) {
                    self.load_requirements(requirements, task.service, task.spec_version);
                }
            }
            // The change may invalidate the cached requirements.
            _ => *requirements = None,
        }
        match change {
            Change::CreateTask(new) => self.create_task(index, at, new, requirements.as_ref()),
            Change::ReplaceTask {
                old,
                old_desired,
                new,
            } => {
                self.tasks.get(old).is_some()
                    && self.create_task(index, at, new, requirements.as_ref())
                    && self.change_task(index, at, old, |task| {
                        task.desired = task.desired.max(old_desired)
                    })
            }
            Change::Assign { task, node } => {
                self.assign(index, at, task, node, requirements.as_ref())
            }
            Change::SetDesired { task, desired } => self.change_task(index, at, task, |task| {
                task.desired = task.desired.max(desired)
            }),
            Change::SetState {
                task,
                state,
                message,
                err,
            } => self.change_task(index, at, task, |task| {
                if state > task.status.state {
                    task.status.state = state;
                    task.status.at = at;
                    task.status.applied_at = at;
                    task.status.message = message.into();
                    task.status.err = err.into();
                }
            }),
            Change::SetWaiting { task, waiting } => {
                self.change_task(index, at, task, |task| task.waiting = waiting)
            }
            Change::DeleteTask { task } => self.delete_task(index, task),
            Change::SetRollout {
                service,
                spec_version,
                rollout,
            } => self.set_rollout(index, at, service, spec_version, *rollout),
            Change::SetJob {
                service,
                revision,
                job,
            } => self.set_job(index, at, service, revision, *job),
            Change::EndRebalance { service } => {
                self.set_rebalance(index, at, service, false).is_ok()
            }
            Change::RollBack {
                service,
                spec_version,
                message,
            } => {
                let current = self
                    .services
                    .get(&service)
                    .is_some_and(|service| service.spec_version == spec_version);
                current && self.roll_back_or_pause(index, at, service, &message)
            }
            Change::BindVolumes { task } => {
                self.bind_task_volumes(index, at, task, BindCause::Task)
            }
            Change::SetDisplaced { task, displaced } => self.change_task(index, at, task, |task| {
                task.displaced = task.displaced.max(Some(displaced));
            }),
            Change::Reinstate { task } => self.reinstate(index, at, task),
            Change::Preempt { task, by } => self.preempt(index, at, task, by),
        }
    }

    /// Returns whether a task holds room that preemption may take. A task that is bound to a volume
    /// could not start elsewhere, and one of a strict service or a migration is never interrupted for another.
    pub fn is_preemptible(&self, task: &Task) -> bool {
        let is_migration = self
            .service(task.service)
            .is_some_and(|it| self.is_migration(it));
        let is_strict = self.service(task.service).is_some_and(|service| {
            let own = service.spec_at(task.spec_version);
            service.spec.is_strict_single() || own.is_some_and(|it| it.is_strict_single())
        });
        task.is_wanted()
            && task.occupies_node()
            && !is_strict
            && !is_migration
            && (self.task_volumes(task).iter()).all(|it| it.bound_node().is_none())
    }

    fn preempt(&mut self, index: u64, at: Timestamp, id: TaskId, by: ServiceId) -> bool {
        self.services.contains_key(&by)
            && self.task(id).is_some_and(|task| self.is_preemptible(task))
            && self.change_task(index, at, id, |task| {
                task.desired = DesiredState::Shutdown;
                task.preempted_by = Some(Box::new(by));
            })
    }

    fn reinstate(&mut self, index: u64, at: Timestamp, id: TaskId) -> bool {
        let Some(task) = self.tasks.get(id).filter(|task| task.may_be_reinstated()) else {
            return false;
        };
        let newer: Vec<&Arc<Task>> = self
            .tasks_of(task.service)
            .filter(|other| other.slot == task.slot && other.id != id)
            .filter(|other| other.is_wanted() || other.meta.created_at > task.meta.created_at)
            .collect();
        if newer.iter().any(|other| other.running_since.is_some()) {
            return false;
        }
        for other in newer.into_iter().map(|other| other.id).collect::<Vec<_>>() {
            self.change_task(index, at, other, |other| {
                other.desired = DesiredState::Remove
            });
        }
        self.change_task(index, at, id, |task| {
            task.desired = DesiredState::Running;
            task.displaced = None;
        })
    }

    fn create_task(
        &mut self,
        index: u64,
        at: Timestamp,
        new: NewTask,
        requirements: Option<&TaskRequirements>,
    ) -> bool {
        let Some(requirements) = requirements.filter(|it| self.may_create(&new, it)) else {
            return false;
        };
        let id = new.id;
        let task = self.build_task(index, at, new, requirements);
        self.tasks.insert_all(vec![task]);
        if requirements.has_volumes {
            self.bind_task_volumes(index, at, id, BindCause::Task);
        }
        true
    }

    fn may_create(&self, new: &NewTask, requirements: &TaskRequirements) -> bool {
        let run_is_over = new.slot.run().is_some_and(|run| {
            let job = requirements.service.job.as_ref();
            job.is_none_or(|job| !job.is_live(run))
        });
        let is_desired = new.desired <= DesiredState::Running;
        !run_is_over && is_desired && self.tasks.is_valid_new_id(new.id, new.service)
    }

    /// Builds a task and allocates its resources. The caller must insert it into the task table.
    fn build_task(
        &mut self,
        index: u64,
        at: Timestamp,
        new: NewTask,
        requirements: &TaskRequirements,
    ) -> Arc<Task> {
        let node = new.node;
        let mut task = Task::new(new, Meta::new(index, at));
        if let Some(node) = node
            && let Ok(allocation) = self.allocate_on_node(task.id, task.slot, node, requirements)
        {
            assign_to_node(&mut task, at, allocation);
        }
        self.touched.service(task.service, index);
        if let Some(node) = task.node {
            self.touched.load(node, index);
            self.index_task_usage(&task, true);
        }
        Arc::new(task)
    }

    fn assign(
        &mut self,
        index: u64,
        at: Timestamp,
        id: TaskId,
        node: NodeId,
        requirements: Option<&TaskRequirements>,
    ) -> bool {
        let task = self.tasks.get(id).filter(|task| task.is_unplaced());
        let (Some(task), Some(requirements)) = (task, requirements) else {
            return false;
        };
        let previous_waiting = task.waiting.clone();
        let slot = task.slot;
        match self.allocate_on_node(id, slot, node, requirements) {
            Ok(allocation) => {
                self.change_task(index, at, id, |task| assign_to_node(task, at, allocation));
                if requirements.has_volumes {
                    self.bind_task_volumes(index, at, id, BindCause::Task);
                }
                true
            }
            Err(PlacementError::Waiting(waiting)) => {
                let waiting = Some(Box::new(waiting));
                previous_waiting != waiting
                    && self.change_task(index, at, id, |task| task.waiting = waiting)
            }
            Err(PlacementError::NotEligible) => false,
        }
    }

    /// Starts an automatic rollback. If that is impossible, for example because the previous spec's
    /// networks were removed or its ports are taken, pauses the update and records the reason.
    pub(super) fn roll_back_or_pause(
        &mut self,
        index: u64,
        at: Timestamp,
        id: ServiceId,
        message: &str,
    ) -> bool {
        let Err(why) = self.start_rollback(index, at, id, message) else {
            return true;
        };
        let Some(service) = self.services.get_mut(&id) else {
            return false;
        };
        let service = Arc::make_mut(service);
        let Some(rollout) = &mut service.rollout else {
            return false;
        };
        rollout.state = RolloutState::Paused;
        rollout.hold = None;
        rollout.message = format!("update paused, it cannot be rolled back: {why}");
        service.meta.write(index, at);
        self.touched.service(id, index);
        true
    }

    fn set_rollout(
        &mut self,
        index: u64,
        at: Timestamp,
        id: ServiceId,
        spec_version: u64,
        rollout: Rollout,
    ) -> bool {
        let Some(service) = self.services.get_mut(&id) else {
            return false;
        };
        if service.spec_version != spec_version {
            return false;
        }
        let has_completed = !rollout.is_unfinished();
        let service = Arc::make_mut(service);
        service.rollout = Some(rollout);
        service.meta.write(index, at);
        if has_completed {
            let mut service = service.clone();
            self.record_health(&mut service, at);
            self.note_release_progress(&service, at);
            self.services.insert(id, Arc::new(service));
            self.leave_outgoing_networks(index, id);
        }
        self.touched.service(id, index);
        true
    }
}
