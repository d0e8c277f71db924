//! The working state of one service during reconciliation: the changes decided so far, and its
//! tasks by slot as they will be once those are applied. Every step reads and writes it.

mod decisions;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarmr_spec::id::Ids;
use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::policy::RestartCondition;
use swarmr_spec::{Nanos, RestartPolicy, ServiceId, ServiceSpec, TaskId, Timestamp};
use swarmr_state::objects::service::Rollout;
use swarmr_state::objects::task::{DesiredState, Slot, TaskState, Waiting};
use swarmr_state::{Change, Job, Service, State, Task};

use super::spec_change::SpecChange;
use super::task_index::TaskIndex;
use super::wait::Wait;
use super::{budget, depends, node_loss, ordered, volumes};
use crate::ReconcileResult;
use crate::nodes::demand::{Demand, Demands};
use crate::nodes::filters::Requirements;
use crate::reconcile::rollout::{flight, probation, strategy, update};
use crate::searches::ClearedServices;

pub(crate) use decisions::Successor;

const STOP_TIMEOUT_MIN: Nanos = Nanos::from_secs(60);
/// The time for a task's removal from load balancing, and for the report of its end.
const STOP_MARGIN: Nanos = Nanos::from_secs(20);

#[derive(Debug)]
pub(crate) struct ServiceReconciler<'a> {
    pub(crate) state: &'a State,
    pub(crate) service: &'a Service,
    pub(crate) now: Timestamp,
    /// The current spec's node requirements. Set only if an older spec differs from the current one
    /// in placement alone. A task of that older spec is up to date if its node meets these
    /// requirements.
    needs: Option<Requirements<'a>>,
    /// The working copy of the service's rollout, which is written back if it changes.
    pub(crate) rollout: Option<Rollout>,
    /// The working copy of the service's job state, which is written back if it changes.
    pub(crate) job: Option<Job>,
    /// Whether up-to-date tasks wait until all outdated ones have stopped.
    pub(crate) is_recreating: bool,
    pub(crate) cleared: ClearedServices,
    ids: Ids,
    task_index: TaskIndex<'a>,
    /// Slots that may need a decision, that is, all except those whose single task runs as desired.
    unsettled: BTreeSet<Slot>,
    demands: Demands<'a>,
    /// How each spec version of the existing tasks relates to the current one.
    spec_changes: BTreeMap<u64, SpecChange>,
    /// The reasons for waiting that this reconciliation has found.
    holds: BTreeMap<TaskId, Waiting>,
    changes: Vec<Change>,
    waits: Vec<Wait>,
    wake_at: Option<Timestamp>,
}

impl<'a> ServiceReconciler<'a> {
    /// Returns `None` if the service does not exist.
    pub(crate) fn of(state: &'a State, id: ServiceId, now: Timestamp) -> Option<Self> {
        let service = state.service(id)?;
        let spec_changes: BTreeMap<u64, SpecChange> = service
            .specs
            .iter()
            .filter(|(version, _)| **version != service.spec_version)
            .map(|(version, spec)| {
                let difference = if *version < service.renewed {
                    SpecChange::Different
                } else if super::workload::keeps_adopted(spec, &service.spec) {
                    SpecChange::Same
                } else if spec.is_workload_of(WorkloadKind::Pod) {
                    // A bare pod keeps its task, to which a new toleration applies at once.
                    SpecChange::Same
                } else {
                    SpecChange::between(spec, &service.spec)
                };
                (*version, difference)
            })
            .collect();
        let moved = spec_changes.values().any(|it| *it == SpecChange::Moved);
        let mut reconciler = Self {
            state,
            service,
            now,
            needs: moved.then(|| Requirements::of(state, &service.spec)),
            rollout: service.rollout.clone(),
            job: service.job.clone(),
            is_recreating: false,
            cleared: ClearedServices::default(),
            ids: ids(state, id),
            task_index: TaskIndex::of(state.tasks_of(id)),
            unsettled: BTreeSet::new(),
            demands: Demands::new(state, service),
            spec_changes,
            holds: BTreeMap::new(),
            changes: Vec::new(),
            waits: Vec::new(),
            wake_at: None,
        };
        reconciler.is_recreating =
            !reconciler.spec_changes.is_empty() && strategy::is_recreating(&reconciler);
        let delay = probation::delay(&reconciler, &update::policy(&reconciler));
        let limit = state.cluster().and_then(|it| it.spec.task_history_limit());
        let most = limit.unwrap_or(usize::MAX).max(1);
        let unsettled = reconciler.task_index.only(most).filter(|(_, only)| {
            let settled = only.is_some_and(|task| reconciler.is_settled(task, delay));
            !settled
        });
        reconciler.unsettled = unsettled.map(|(slot, _)| slot).collect();
        Some(reconciler)
    }

    /// Returns whether a slot's only task needs no decision: it is running or about to, is up to
    /// date, and may stay on its node. If a rollout or a move created it, `delay`, the update
    /// delay, must also have elapsed since it started running, and the rollout must not be waiting
    /// for it to be ready again.
    fn is_settled(&self, task: &Task, delay: Nanos) -> bool {
        let is_past_delay = match task.running_since {
            Some(since) => !task.came_by_a_step() || since + delay <= self.now,
            None => !task.came_by_a_step() && task.restarts.count == 0,
        };
        is_past_delay
            && task.desired == DesiredState::Running
            && !task.has_ended()
            && !flight::has_lost_readiness(self, task)
            && !flight::is_awaited(self, task)
            && self.is_clean(task)
            && task.node.is_some_and(|node| self.state.is_steady(node))
    }

    /// Returns those of `slots` that may need a decision.
    pub(crate) fn unsettled(&self, slots: &[Slot]) -> Vec<Slot> {
        if self.unsettled.is_empty() {
            return Vec::new();
        }
        let unsettled = |slot: &&Slot| self.is_unsettled(**slot);
        slots.iter().filter(unsettled).copied().collect()
    }

    /// Returns all slots that may need a decision, in order.
    pub(crate) fn all_unsettled(&self) -> Vec<Slot> {
        self.unsettled.iter().copied().collect()
    }

    pub(crate) fn is_unsettled(&self, slot: Slot) -> bool {
        self.unsettled.contains(&slot)
    }

    /// All slots that have tasks of any kind.
    pub(crate) fn slots(&self) -> Vec<Slot> {
        self.task_index.slots()
    }

    /// Returns all tasks, in a deterministic order.
    pub(crate) fn tasks(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.task_index.tasks()
    }

    /// Returns all tasks with the pending changes applied, each paired with its unchanged version
    /// from the state, if it exists there.
    pub(crate) fn tasks_before(&self) -> impl Iterator<Item = (&Arc<Task>, Option<&Arc<Task>>)> {
        self.task_index.tasks_before()
    }

    /// Returns a task with the pending changes applied.
    pub(crate) fn task(&self, id: TaskId) -> Option<&Arc<Task>> {
        self.task_index.get(id)
    }

    /// The tasks of a slot, oldest first.
    pub(crate) fn in_slot(&self, slot: Slot) -> impl DoubleEndedIterator<Item = &Arc<Task>> {
        self.task_index.in_slot(slot)
    }

    /// Returns the tasks of a slot whose desired state is ready or running, including finished
    /// ones, oldest first.
    pub(crate) fn desired_tasks(&self, slot: Slot) -> Vec<Arc<Task>> {
        self.in_slot(slot)
            .filter(|task| task.is_wanted())
            .cloned()
            .collect()
    }

    /// Returns whether a task is running and ready on a node that is not lost.
    pub(crate) fn is_available(&self, task: &Task) -> bool {
        task.is_serving() && !self.is_lost(task) && self.matures_at(task).is_none()
    }

    pub(crate) fn is_slot_available(&self, slot: Slot) -> bool {
        self.in_slot(slot).any(|task| self.is_available(task))
    }

    /// Returns whether a rollback is active or paused.
    pub(crate) fn is_rolling_back(&self) -> bool {
        self.rollout
            .as_ref()
            .is_some_and(|it| it.state.is_rollback() && it.is_unfinished())
    }

    /// The spec that a task runs.
    pub(crate) fn spec_of(&self, task: &Task) -> &'a Arc<ServiceSpec> {
        self.service
            .spec_at(task.spec_version)
            .unwrap_or(&self.service.spec)
    }

    pub(crate) fn restart_policy_of(&self, task: &Task) -> RestartPolicy {
        let spec = self.spec_of(task);
        let policy = &spec.task_template.restart_policy;
        let mut policy = policy.clone().unwrap_or_default();
        if spec.mode.is_job() && policy.condition() == RestartCondition::Any {
            // A job never repeats a completed task.
            policy.condition = Some(RestartCondition::OnFailure);
        }
        if spec.mode.is_job() && spec.semantics().limits_attempts_per_run {
            // Only the limits of the whole run end its attempts.
            policy.condition = Some(RestartCondition::OnFailure);
            policy.max_attempts = None;
        }
        policy
    }

    /// Returns whether a task is up to date, so that a rollout need not replace it.
    pub(crate) fn is_clean(&self, task: &Task) -> bool {
        if task.spec_version == self.service.spec_version {
            return true;
        }
        match self.spec_changes.get(&task.spec_version) {
            Some(SpecChange::Same) => true,
            Some(SpecChange::Moved) => task
                .node
                .and_then(|node| self.state.node(node))
                .zip(self.needs.as_ref())
                .is_some_and(|(node, needs)| needs.is_suitable(node)),
            Some(SpecChange::Different) | None => false,
        }
    }

    /// Returns the spec that determines a task's placement.
    pub(crate) fn placing_spec_of(&self, task: &Task) -> &'a Arc<ServiceSpec> {
        if self.is_clean(task) {
            &self.service.spec
        } else {
            self.spec_of(task)
        }
    }

    /// Returns the spec version for a task that replaces `task` outside of a rollout. While a
    /// rollout is active or paused, only its own steps change versions. A partition keeps them too.
    pub(crate) fn successor_version(&self, task: &Task) -> u64 {
        let rolling = self.rollout.as_ref().is_some_and(Rollout::is_unfinished);
        let known = self.service.spec_at(task.spec_version).is_some();
        if known && task.slot.run().is_some() {
            // A run uses one spec from start to finish.
            return task.spec_version;
        }
        // The data that an operation has restored belongs to the release that it has begun.
        let mut memberships = self.state.memberships(self.service.id);
        let rolling = rolling && !memberships.any(|(it, _)| it.release_number.is_some());
        let rolling = rolling && !self.workload().is_some_and(|it| it.update_on_delete);
        if (rolling || ordered::is_partitioned(self, task.slot)) && known && !self.is_clean(task) {
            task.spec_version
        } else {
            self.service.spec_version
        }
    }

    /// Returns the spec version for a new slot. It gets an outdated one while a staged update has steps
    /// left or an update waits for a dependency, because the new spec must not spread then, and while an
    /// update is stuck, because more capacity is needed now.
    pub(crate) fn new_slot_version(&self) -> u64 {
        let is_updating = self.rollout.as_ref().is_some_and(Rollout::is_update);
        let outdated = if crate::reconcile::rollout::steps::next(self).is_some()
            || (is_updating && depends::unmet(self, true).is_some())
        {
            self.commonest_outdated_version()
        } else if probation::is_stuck(self) {
            self.commonest_outdated_version_of(|task| self.is_available(task))
        } else {
            None
        };
        outdated.unwrap_or(self.service.spec_version)
    }

    /// Returns the outdated spec version that most of the desired tasks have.
    pub(crate) fn commonest_outdated_version(&self) -> Option<u64> {
        self.commonest_outdated_version_of(Task::is_wanted)
    }

    fn commonest_outdated_version_of(&self, is_counted: impl Fn(&Task) -> bool) -> Option<u64> {
        let mut counts: BTreeMap<u64, u64> = BTreeMap::new();
        for task in self.tasks() {
            let known = self.service.spec_at(task.spec_version).is_some();
            if known && is_counted(task) && !self.is_clean(task) {
                *counts.entry(task.spec_version).or_default() += 1;
            }
        }
        let most = counts
            .into_iter()
            .max_by_key(|(version, count)| (*count, std::cmp::Reverse(*version)));
        most.map(|(version, _)| version)
    }

    /// Returns whether a task is lost because its node was removed or is down, or because its
    /// container went down with the engine. If the host is
    /// running but its daemon does not respond, only two kinds of task are lost: those that the
    /// daemon has not started, and strict ones that were fenced.
    pub(crate) fn is_lost(&self, task: &Task) -> bool {
        let Some(node) = task.node else { return false };
        self.state.node(node).is_none_or(|node| {
            let needs_daemon = || {
                task.status.state < TaskState::Starting
                    || (node.status.fenced && self.state.is_strict(task))
            };
            node.has_lost(task.id) || (node.is_unreachable() && needs_daemon())
        })
    }

    /// Returns whether a task's successors need no longer wait for it, because its node is gone or
    /// unresponsive. A strict task is waited for until its node has fenced it, and a task with a
    /// bound volume until its node reports that it has stopped, or the volume fails over.
    pub(crate) fn is_given_up(&self, task: &Task) -> bool {
        if volumes::is_left_behind(self, task) {
            return !self.state.may_run_unseen(task);
        }
        self.is_lost(task)
            && !self.state.may_run_unseen(task)
            && volumes::pinning_volume(self, task).is_none()
            && !node_loss::forbids_duplicate(self, task)
    }

    /// Returns whether a successor must wait until the task's node reports that the task has
    /// stopped, however long that takes.
    pub(crate) fn is_exclusive(&self, task: &Task) -> bool {
        self.is_strict(task)
            || ordered::is_ordered(self)
            || volumes::pinning_volume(self, task).is_some()
            || node_loss::forbids_duplicate(self, task)
    }

    /// Returns whether this task and its successor must never run at once.
    pub(crate) fn is_strict(&self, task: &Task) -> bool {
        self.service.spec.is_strict_single() || self.spec_of(task).is_strict_single()
    }

    /// Returns how long a task on a live node is waited for after it was to stop. That covers its
    /// requests in flight and its grace period.
    pub(crate) fn stop_timeout(&self, task: &Task) -> Nanos {
        let grace = self
            .spec_of(task)
            .task_template
            .container_spec
            .stop_grace_period();
        let parts = [self.service.spec.drain_timeout(), grace, STOP_MARGIN];
        Nanos(
            parts
                .iter()
                .fold(0, |sum: i64, it| sum.saturating_add(it.0)),
        )
        .max(STOP_TIMEOUT_MIN)
    }

    /// Returns since when a task's node has been in its current state.
    pub(crate) fn node_since(&self, task: &Task) -> Timestamp {
        let node = task.node.and_then(|node| self.state.node(node));
        node.map(|node| node.status.since).unwrap_or_default()
    }

    /// Returns whether a task's node is draining, so that the task will be moved to another node.
    pub(crate) fn is_leaving(&self, task: &Task) -> bool {
        task.node
            .and_then(|node| self.state.node(node))
            .is_some_and(|node| {
                node.is_draining(self.now) || budget::defers_deadline(self, task, node)
            })
    }

    /// Returns the task that must stop before a successor of `old` may start: `old` itself, if its
    /// node can still report that, or else an earlier task of the slot that is still stopping.
    pub(crate) fn still_stopping(&self, old: &Task) -> Option<TaskId> {
        let stops = |task: &Task| task.occupies_node() && !self.is_given_up(task);
        if stops(old) {
            return Some(old.id);
        }
        self.in_slot(old.slot)
            .rev()
            .find(|task| !task.is_wanted() && stops(task))
            .map(|task| task.id)
    }

    /// Returns the requirements of a spec version's tasks.
    pub(crate) fn demand(&mut self, version: u64) -> Arc<Demand<'a>> {
        self.demands.of(version).clone()
    }

    /// Finishes the reconciliation and returns its result.
    pub(crate) fn close(mut self) -> ReconcileResult {
        if let Some(rollout) = self
            .rollout
            .take_if(|rollout| self.service.rollout.as_ref() != Some(rollout))
        {
            self.changes.push(Change::SetRollout {
                service: self.service.id,
                spec_version: self.service.spec_version,
                rollout: Box::new(rollout),
            });
        }
        if let Some(job) = self
            .job
            .take_if(|job| self.service.job.as_ref() != Some(job))
        {
            let change = Change::SetJob {
                service: self.service.id,
                revision: job.revision,
                job: Box::new(job),
            };
            // A run must be recorded before its tasks are created.
            self.changes.insert(0, change);
        }
        ReconcileResult {
            changes: self.changes,
            wake_at: self.wake_at,
            waits: self.waits,
        }
    }
}

/// Returns a separate ID sequence for each service and state, so that the decisions for one service
/// do not depend on which others the pass reconciles.
fn ids(state: &State, service: ServiceId) -> Ids {
    let seed = state.cluster().map_or(0, |cluster| cluster.seed);
    let bits = service.bits();
    // Fold the two halves of the ID together. The cast truncates on purpose.
    let folded = (bits ^ (bits >> 64)) as u64;
    Ids::new(seed ^ folded, state.index())
}
