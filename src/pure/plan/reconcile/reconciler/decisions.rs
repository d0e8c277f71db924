//! The decisions of a reconciliation. Each records a change and immediately applies it to the
//! working copy of the tasks.

use swarmr_spec::{NodeId, TaskId, Timestamp};
use swarmr_state::command::NewTask;
use swarmr_state::encoding::rare::DefaultBox;
use swarmr_state::objects::meta::Meta;
use swarmr_state::objects::task::{DesiredState, Gate, Restarts, Slot, TaskState, Waiting};
use swarmr_state::{Change, Task};

use super::ServiceReconciler;
use crate::nodes::capacity::CapacityTracker;
use crate::reconcile::wait::Wait;
use crate::reconcile::{depends, ordered};

impl ServiceReconciler<'_> {
    pub(crate) fn set_desired(&mut self, id: TaskId, desired: DesiredState) {
        let task = self.task(id);
        let moves = task.is_some_and(|task| task.desired < desired);
        if moves {
            self.advance_desired(id, desired);
            self.changes.push(Change::SetDesired { task: id, desired });
        }
    }

    /// Sets a task's terminal state without waiting for a report from its node.
    pub(crate) fn end(&mut self, id: TaskId, state: TaskState, err: &str) {
        let now = self.now;
        let Some(task) = self.task_index.change(id) else {
            return;
        };
        task.status.state = state;
        task.status.applied_at = now;
        self.unsettled.insert(task.slot);
        self.changes.push(Change::SetState {
            task: id,
            state,
            message: err.to_owned(),
            err: err.to_owned(),
        });
    }

    /// Preallocates memory for `more` new tasks.
    pub(crate) fn reserve(&mut self, more: usize) {
        self.task_index.reserve(more);
        self.changes.reserve(more);
    }

    /// Creates a task for an empty slot. If none of the service's tasks has ever started, it waits
    /// for the service's dependencies. In an ordered service, it waits for the lower slots.
    pub(crate) fn create(&mut self, slot: Slot, spec_version: u64, gate: Gate) {
        let depends = self
            .service
            .spec
            .swarmr
            .as_ref()
            .is_some_and(|extension| !extension.depends_on.is_empty());
        let gate = Gate {
            dependencies: ordered::starts_in_turn(self, slot)
                || (depends && !self.has_started())
                || depends::gate_every_run(self),
            ..gate
        };
        let successor = Successor {
            spec_version,
            gate,
            in_rollout: false,
            in_move: false,
            taken_at: None,
            restarts: DefaultBox::default(),
        };
        let new = self.new_task(slot, successor);
        self.changes.push(Change::CreateTask(new));
    }

    pub(crate) fn has_started(&self) -> bool {
        self.tasks().any(|task| {
            task.running_since.is_some()
                || (TaskState::Starting..=TaskState::Complete).contains(&task.status.state)
                || task.status.state == TaskState::Failed
        })
    }

    /// Creates a task that replaces `old` in its slot.
    pub(crate) fn replace(
        &mut self,
        old: &Task,
        old_desired: DesiredState,
        new: Successor,
    ) -> TaskId {
        let new = self.new_task(old.slot, new);
        let id = new.id;
        self.advance_desired(old.id, old_desired);
        self.changes.push(Change::ReplaceTask {
            old: old.id,
            old_desired: old.desired.max(old_desired),
            new,
        });
        id
    }

    pub(crate) fn assign(&mut self, id: TaskId, node: NodeId, capacity: &mut CapacityTracker<'_>) {
        let Some((task, created_by)) = self.task_index.change_with_origin(id) else {
            return;
        };
        let demand = self.demands.of(task.spec_version);
        let claims = if demand.request.is_empty() {
            None
        } else {
            demand.claims_on(self.state, node, capacity.usage(node))
        };
        task.node = Some(node);
        task.reserved = demand.reserved.clone();
        task.status.state = TaskState::Assigned;
        task.waiting = None;
        task.claims = claims;
        capacity.take(node, task, demand);
        // A new task normally gets its node in the change that creates it. A task that claims
        // generic resources or devices gets a separate `Assign`, so that `apply` allocates them in
        // the order in which the planner did.
        let created_by = created_by.filter(|_| demand.request.is_empty());
        match created_by.and_then(|created_by| self.changes.get_mut(created_by)) {
            Some(Change::CreateTask(new) | Change::ReplaceTask { new, .. }) => {
                new.node = Some(node);
            }
            _ => self.changes.push(Change::Assign { task: id, node }),
        }
    }

    /// Makes a task that this reconciliation has created wait for `old`. Returns `false` for any other
    /// task, whose gate cannot be changed any more.
    pub(crate) fn gate_behind(&mut self, id: TaskId, old: TaskId) -> bool {
        let Some((task, Some(created_by))) = self.task_index.change_with_origin(id) else {
            return false;
        };
        let Some(Change::ReplaceTask { new, .. }) = self.changes.get_mut(created_by) else {
            return false;
        };
        let gate = Gate {
            after: Some(old),
            ..*task.gate
        };
        new.gate = gate.into();
        new.desired = DesiredState::Ready;
        task.gate = new.gate.clone();
        task.desired = new.desired;
        true
    }

    pub(crate) fn delete(&mut self, id: TaskId) {
        if self.task_index.remove(id) {
            self.changes.push(Change::DeleteTask { task: id });
        }
    }

    pub(crate) fn roll_back(&mut self, message: String) {
        self.changes.push(Change::RollBack {
            service: self.service.id,
            spec_version: self.service.spec_version,
            message,
        });
    }

    /// Records why a task waits. The first reason is kept, so a placement failure takes precedence.
    pub(crate) fn hold(&mut self, task: TaskId, waiting: Waiting) {
        self.holds.entry(task).or_insert(waiting);
    }

    /// Returns the reason that this reconciliation has found for a task to wait.
    pub(crate) fn hold_of(&self, task: TaskId) -> Option<&Waiting> {
        self.holds.get(&task)
    }

    /// Records why a task waits, in place of an earlier reason.
    pub(crate) fn replace_hold(&mut self, task: TaskId, waiting: Waiting) {
        self.holds.insert(task, waiting);
    }

    pub(crate) fn changes(&self) -> &[Change] {
        &self.changes
    }

    /// Records a change that concerns none of the service's tasks.
    pub(crate) fn note(&mut self, change: Change) {
        self.changes.push(change);
    }

    /// Records what the rollout waits for.
    pub(crate) fn wait(&mut self, wait: Wait) {
        self.waits.push(wait);
    }

    /// Requests another reconciliation at time `at`.
    pub(crate) fn wake(&mut self, at: Timestamp) {
        self.wake_at = Some(self.wake_at.map_or(at, |earlier| earlier.min(at)));
    }

    /// Emits a change for each task whose reason for waiting has changed.
    pub(crate) fn record_waiting_reasons(&mut self) {
        for task in self.task_index.tasks() {
            if task.waiting.is_none() && self.holds.is_empty() {
                continue;
            }
            let waiting = self.holds.remove(&task.id);
            if task.is_wanted() && !task.has_ended() && task.waiting.as_deref() != waiting.as_ref()
            {
                self.changes.push(Change::SetWaiting {
                    task: task.id,
                    waiting: waiting.map(Box::new),
                });
            }
        }
    }

    fn new_task(&mut self, slot: Slot, successor: Successor) -> NewTask {
        let awaits_old = self.is_recreating && successor.spec_version == self.service.spec_version;
        let desired = if successor.gate == Gate::default()
            && !awaits_old
            && !self.service.spec.is_one_off()
        {
            DesiredState::Running
        } else {
            DesiredState::Ready
        };
        let new = NewTask {
            id: TaskId::of(self.service.id, self.ids.next_u64()),
            service: self.service.id,
            slot,
            spec_version: successor.spec_version,
            node: None,
            desired,
            gate: successor.gate.into(),
            in_rollout: successor.in_rollout,
            in_move: successor.in_move,
            taken_at: successor.taken_at,
            restarts: successor.restarts,
        };
        let meta = Meta::new(self.state.index(), self.now);
        // An up-to-date task in a new slot needs no further decision.
        if new.spec_version != self.service.spec_version || self.task_index.has_slot(slot) {
            self.unsettled.insert(slot);
        }
        // The caller pushes the change that creates this task next, so it will have this index.
        let created_by = self.changes.len();
        self.task_index
            .add(Task::new(new.clone(), meta), created_by);
        new
    }

    fn advance_desired(&mut self, id: TaskId, desired: DesiredState) {
        let Some(task) = self.task_index.change(id) else {
            return;
        };
        self.unsettled.insert(task.slot);
        task.desired = task.desired.max(desired);
        if !task.is_wanted() && task.node.is_none() && !task.has_ended() {
            // `apply` does the same for a task that was never placed.
            task.status.state = TaskState::Shutdown;
        }
    }
}

/// The settings of a replacement task. It starts immediately if its gate has no conditions.
#[derive(Debug)]
pub(crate) struct Successor {
    pub(crate) spec_version: u64,
    pub(crate) gate: Gate,
    pub(crate) in_rollout: bool,
    pub(crate) in_move: bool,
    /// When a rollout or a move began to replace the slot's task, if that was before this task is
    /// created.
    pub(crate) taken_at: Option<Timestamp>,
    pub(crate) restarts: DefaultBox<Restarts>,
}
