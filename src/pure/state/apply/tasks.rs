//! Creates, updates and deletes tasks, and propagates the consequences.

use swarmr_spec::{ServiceId, TaskId, Timestamp};

use crate::State;
use crate::command::NewTask;
use crate::encoding::text::Text;
use crate::objects::meta::Meta;
use crate::objects::task::{DesiredState, Task, TaskState, TaskStatus};
use crate::objects::usage::{Reserved, Share};

impl State {
    /// Updates a task and everything that depends on it. Returns `false` if the task does not
    /// exist.
    pub(crate) fn change_task(
        &mut self,
        index: u64,
        at: Timestamp,
        id: TaskId,
        change: impl FnOnce(&mut Task),
    ) -> bool {
        let changed = self.tasks.change(id, |task| {
            let had_ended = task.has_ended();
            change(task);
            update_derived_fields(task, at);
            task.meta.write(index, at);
            task.has_ended() && !had_ended
        });
        let Some(changed) = changed else {
            return false;
        };
        self.touched.service(changed.task.service, index);
        if changed.had != changed.has
            && let Some(share) = changed.has.or(changed.had)
        {
            // A task never moves to another node, so its old and new reservations are on the same
            // node.
            self.touched.load(share.node, index);
        }
        let was_placed = changed.had.is_some();
        let is_placed = changed.has.is_some();
        let task = changed.task.clone();
        let has_just_ended = changed.result;
        if was_placed != is_placed {
            self.index_task_usage(&task, is_placed);
        }
        if has_just_ended {
            self.release_task(index, &task);
        }
        self.track_task_volumes(index, at, &task);
        self.note_started_job(&task);
        true
    }

    /// Releases a task's addresses, and marks the services that wait for capacity for
    /// reconciliation.
    fn release_task(&mut self, index: u64, task: &Task) {
        self.release_addresses(task);
        self.touch_waiting(index);
    }

    /// Marks for reconciliation the services that may be waiting for capacity: those with tasks
    /// that have no node or must leave their node, and those that are being rebalanced.
    pub(crate) fn touch_waiting(&mut self, index: u64) {
        // Once per command is enough. A service that starts waiting later in the same command is
        // marked by that change.
        if !self.touched.mark_waiting_once(index) {
            return;
        }
        let waiting: Vec<ServiceId> = self
            .services_waiting_for_nodes()
            .chain(self.services_leaving_nodes())
            .chain(self.balanced.iter().copied())
            .collect();
        for service in waiting {
            self.touched.service(service, index);
        }
    }

    pub(crate) fn delete_task(&mut self, index: u64, id: TaskId) -> bool {
        let Some(task) = self.tasks.remove(id) else {
            return false;
        };
        if self.task_metadata.contains_key(&id) {
            self.task_metadata.remove(&id);
            self.index_task_labels(id);
        }
        if let Some(share) = Share::of(&task) {
            self.touched.load(share.node, index);
            self.index_task_usage(&task, false);
        }
        if !task.has_ended() {
            self.release_task(index, &task);
        }
        if let Some(service) = self.services.get(&task.service) {
            let current = service.spec_version == task.spec_version;
            let last_of_version = !current
                && self
                    .tasks_of(task.service)
                    .all(|other| other.spec_version != task.spec_version);
            if last_of_version {
                self.drop_unused_specs(task.service);
            }
            self.touched.service(task.service, index);
        } else if self.tasks_of(task.service).next().is_none() {
            self.departed.remove(&task.service);
            self.index_file_follower(task.service);
            self.touched.forget(task.service, index);
        }
        true
    }
}

/// Updates the fields that follow from a task's new state.
fn update_derived_fields(task: &mut Task, at: Timestamp) {
    if task.node.is_none() && !task.is_wanted() && !task.has_ended() {
        // No node will report the shutdown of a task that was never assigned.
        task.status.state = TaskState::Shutdown;
        task.status.at = at;
        task.status.applied_at = at;
        task.status.message = "shut down before it was placed".into();
    }
    if !task.is_wanted() || task.has_ended() {
        task.waiting = None;
    }
}

impl Task {
    /// Creates a pending task without a node.
    pub fn new(new: NewTask, meta: Meta) -> Self {
        let at = meta.created_at;
        Self {
            id: new.id,
            meta,
            service: new.service,
            slot: new.slot,
            spec_version: new.spec_version,
            node: None,
            desired: new.desired,
            status: TaskStatus {
                state: TaskState::Pending,
                at,
                applied_at: at,
                message: "pending task scheduling".into(),
                err: Text::default(),
                container: None,
            },
            attachments: Box::default(),
            reserved: Reserved::default(),
            claims: None,
            running_since: None,
            gate: new.gate,
            in_rollout: new.in_rollout,
            in_move: new.in_move,
            taken_at: new.taken_at,
            restarts: new.restarts,
            waiting: None,
            displaced: None,
            preempted_by: None,
            deletion: None,
            is_force_deleted: false,
        }
    }

    /// Returns whether a task that is marked for removal can be deleted: it has stopped, or never
    /// had a node.
    pub fn may_be_forgotten(&self) -> bool {
        self.desired == DesiredState::Remove && (self.has_ended() || self.node.is_none())
    }
}
