//! Runs a worker for each assigned task and each orphaned container of the cluster, and forwards
//! task configurations and engine events to them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarmr_runtime::{EventKind, ListedContainer};
use swarmr_spec::{TaskId, Timestamp};
use swarmr_state::assignment::{Assignment, Stamp};
use swarmr_state::objects::task::TaskState;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::{JoinError, JoinSet};
use tokio_util::sync::CancellationToken;

use super::disruptions::DisruptionMonitor;
use super::{Shared, Worker};
use crate::node::engine::{EngineState, EngineUpdate};
use crate::task::config::{DesiredTask, TaskConfig, task_configs};
use crate::task::record::TaskRecord;

pub(crate) struct Supervisor {
    pub(crate) shared: Shared,
    pub(crate) assignment: watch::Receiver<Option<Arc<Assignment>>>,
    /// The stamp of the assignment loaded from disk. That assignment may be older than the running
    /// containers, so no container is removed as an orphan until a manager sends a newer
    /// assignment.
    pub(crate) kept: Option<Stamp>,
    /// When the cluster last went back in time, as of the last assignment that was reconciled.
    pub(crate) recovered_at: Option<Timestamp>,
    pub(crate) engine: watch::Receiver<EngineState>,
    pub(crate) updates: mpsc::Receiver<EngineUpdate>,
}

struct Handle {
    desired: watch::Sender<DesiredTask>,
    engine_events: watch::Sender<u64>,
    id: tokio::task::Id,
}

/// Each task's containers.
type ContainersByTask = BTreeMap<TaskId, Vec<ListedContainer>>;

#[derive(Default)]
struct Workers {
    handles: BTreeMap<TaskId, Handle>,
    running: JoinSet<TaskId>,
    /// The engine's latest container list, or `None` until it first responds. No container is
    /// created before then, because it might exist already.
    listed: Option<ContainersByTask>,
    /// Signalled when the engine has paused a container that swarmr has not asked it to.
    paused: Arc<Notify>,
}

impl Supervisor {
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let mut workers = Workers::default();
        let paused = workers.paused.clone();
        let mut disruptions = Box::pin(DisruptionMonitor::new(self.shared.clone()).run(&paused));
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                () = &mut disruptions => {}
                Ok(()) = self.assignment.changed() => self.reconcile(&mut workers),
                Some(updates) = self.updates.recv() => self.handle_update(&mut workers, updates),
                Ok(()) = self.engine.changed(), if workers.listed.is_none() => {
                    self.reconcile(&mut workers);
                }
                Some(ended) = workers.running.join_next_with_id() => {
                    // Workers often end together, and each reconciliation visits all tasks.
                    let mut next = Some(ended);
                    while let Some(ended) = next {
                        workers.clean_up(ended);
                        next = workers.running.try_join_next_with_id();
                    }
                    self.reconcile(&mut workers);
                }
            }
        }
    }

    fn handle_update(&mut self, workers: &mut Workers, updates: EngineUpdate) {
        match updates {
            EngineUpdate::Event(event) => match (event.task, event.kind) {
                (Some(task), EventKind::Signalled) => {
                    self.shared
                        .statuses
                        .note_signal(task, self.shared.clock.now());
                }
                (Some(task), EventKind::Paused) => {
                    let idle = &self.shared.statuses.idle;
                    if !idle.is_paused(task) && !idle.is_needed(task) {
                        workers.paused.notify_one();
                    }
                }
                // After a backup's pause, the engine's health status is wrong until the next check.
                (Some(task), EventKind::Unpaused) if !self.shared.statuses.idle.is_paused(task) => {
                }
                (Some(task), _) => workers.notify_worker(task),
                (None, _) => {}
            },
            EngineUpdate::Connected(containers) => {
                workers.listed = Some(by_task(containers));
                for handle in workers.handles.values() {
                    handle
                        .engine_events
                        .send_modify(|engine_events| *engine_events += 1);
                }
                self.reconcile(workers);
            }
            EngineUpdate::Resync(containers) => {
                let listed = by_task(containers);
                for task in self.mismatched_tasks(workers, &listed) {
                    workers.notify_worker(task);
                }
                workers.listed = Some(listed);
                self.reconcile(workers);
            }
        }
    }

    /// Returns the tasks whose reported state disagrees with the engine's list.
    fn mismatched_tasks(&self, workers: &Workers, listed: &ContainersByTask) -> Vec<TaskId> {
        let records = self.shared.statuses.records();
        let differs = |task: &TaskId| {
            if let Some(pod) = records.get(task).and_then(|record| record.pod.as_ref()) {
                let containers = listed.get(task).into_iter().flatten();
                return containers.filter(|it| it.running).count() != pod.running().count();
            }
            let reported = records.get(task).map(|record| record.state);
            let reported_running =
                matches!(reported, Some(TaskState::Starting | TaskState::Running));
            let runs = listed
                .get(task)
                .is_some_and(|containers| containers.iter().any(|container| container.running));
            reported_running != runs
        };
        workers.handles.keys().copied().filter(differs).collect()
    }

    fn reconcile(&mut self, workers: &mut Workers) {
        let assignment = self.assignment.borrow_and_update().clone();
        let Some(assignment) = assignment else {
            return;
        };
        let Some(listed) = &workers.listed else {
            return self.report_reason(&assignment);
        };
        let since_of = |task| match workers
            .handles
            .get(&task)
            .map(|handle| handle.desired.borrow())
        {
            Some(desired) => match &*desired {
                DesiredTask::Assigned(config) => config.since,
                DesiredTask::Gone => assignment.stamp,
            },
            None => assignment.stamp,
        };
        let configs = task_configs(&assignment, since_of);
        let assigned: BTreeSet<TaskId> = assignment.tasks.iter().map(|task| task.id).collect();
        let is_from_disk = self.kept == Some(assignment.stamp);
        // A task's secret files, storage and API socket may remain if its container was removed
        // while no agent was running, so look for orphans among those too.
        let local_tasks: BTreeSet<TaskId> = listed
            .keys()
            .copied()
            .chain(self.shared.memory.tasks())
            .chain(self.shared.storage.iter().flat_map(|it| it.tasks()))
            .chain(self.shared.sockets.iter().flat_map(|it| it.tasks()))
            .collect();
        let recovered_at = assignment.trust.recovered_at;
        if std::mem::replace(&mut self.recovered_at, recovered_at) != recovered_at {
            let known = local_tasks.iter().chain(workers.handles.keys()).copied();
            let forgotten = known.filter(|task| !assigned.contains(task));
            self.shared.statuses.set_forgotten(forgotten.collect());
        }
        let orphans: Vec<TaskId> = local_tasks
            .into_iter()
            .filter(|_| !is_from_disk)
            .filter(|task| !assigned.contains(task) && !workers.handles.contains_key(task))
            .collect();
        for (task, handle) in &workers.handles {
            if !assigned.contains(task) {
                set(&handle.desired, DesiredTask::Gone);
            }
        }
        for (task, config) in configs {
            self.assign_task(workers, task, config);
        }
        for task in orphans {
            tracing::warn!(%task, "removing an orphaned task");
            self.spawn(workers, task, DesiredTask::Gone);
        }
    }

    /// Reports the engine's error on the assigned tasks, which have no workers until the engine
    /// first responds.
    fn report_reason(&mut self, assignment: &Assignment) {
        let engine = self.engine.borrow_and_update().clone();
        for task in &assignment.tasks {
            let known = self.shared.statuses.record_of(task.id);
            let mut record = known.unwrap_or_else(|| TaskRecord::new(self.shared.clock.now()));
            if record.state < TaskState::Starting && !engine.reason.is_empty() {
                if record.state < TaskState::Accepted {
                    record.state = TaskState::Accepted;
                    record.message = "accepted".to_owned();
                }
                record.err.clone_from(&engine.reason);
                self.shared.statuses.put(task.id, &record);
            }
        }
    }

    fn assign_task(&self, workers: &mut Workers, task: TaskId, config: TaskConfig) {
        let desired = DesiredTask::Assigned(Arc::new(config));
        match workers.handles.get(&task) {
            Some(handle) => set(&handle.desired, desired),
            None => self.spawn(workers, task, desired),
        }
    }

    fn spawn(&self, workers: &mut Workers, task: TaskId, desired: DesiredTask) {
        let desired = watch::Sender::new(desired);
        let engine_events = watch::Sender::new(0);
        let listed = workers.listed.as_ref();
        let containers = listed.and_then(|listed| listed.get(&task).cloned());
        let worker = Worker::new(
            self.shared.clone(),
            task,
            desired.subscribe(),
            engine_events.subscribe(),
        );
        let id = workers
            .running
            .spawn(worker.run(containers.unwrap_or_default()))
            .id();
        workers.handles.insert(
            task,
            Handle {
                desired,
                engine_events,
                id,
            },
        );
    }
}

impl Workers {
    /// Removes a worker that has ended.
    fn clean_up(&mut self, ended: Result<(tokio::task::Id, TaskId), JoinError>) {
        match ended {
            Ok((_, task)) => {
                self.handles.remove(&task);
                if let Some(listed) = &mut self.listed {
                    // The worker has removed the task's containers.
                    listed.remove(&task);
                }
            }
            Err(error) => {
                tracing::error!(%error, "a task's worker panicked or was cancelled");
                self.handles.retain(|_, handle| handle.id != error.id());
            }
        }
    }

    fn notify_worker(&self, task: TaskId) {
        if let Some(handle) = self.handles.get(&task) {
            handle
                .engine_events
                .send_modify(|engine_events| *engine_events += 1);
        }
    }
}

fn set(desired: &watch::Sender<DesiredTask>, next: DesiredTask) {
    desired.send_if_modified(|desired| {
        let modified = *desired != next;
        *desired = next;
        modified
    });
}

fn by_task(containers: Vec<ListedContainer>) -> ContainersByTask {
    let mut listed = ContainersByTask::new();
    for container in containers {
        if let Some(task) = container.task {
            listed.entry(task).or_default().push(container);
        }
    }
    listed
}
