//! The worker of one task. Each task has its own, so a hung call blocks no other task.
//!
//! `pod` has the loop that gets the next action from [`crate::task::step`] and performs it.
//! [`Worker`] does what does not depend on the task's containers: it calls the engine, retries and
//! reports. All engine calls have deadlines, and the containers are inspected after any call whose
//! outcome is unknown.

mod accept_drain;
mod attachments;
pub mod container;
mod create;
mod delay;
mod disruptions;
mod exit;
mod image;
pub(crate) mod limit;
pub(crate) mod memory;
mod pod;
mod readiness;
pub(crate) mod sockets;
mod stop;
pub(crate) mod storage;
pub(crate) mod supervisor;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarmr_io::clock::Clock;
use swarmr_runtime::{
    ContainerView, LABEL_CLUSTER, LABEL_TASK, ListedContainer, Runtime, RuntimeError,
};
use swarmr_spec::{ClusterId, TaskId};
use swarmr_state::assignment::{Assignment, DesiredPhase, Stamp};
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::task::TaskState;
use tokio::sync::watch;
use tokio::time::Instant;

use self::limit::ConcurrencyLimit;
use self::memory::Memory;
use self::pod::PodWorker;
use self::readiness::ReadinessCheck;
use self::sockets::TaskSockets;
use self::stop::ORPHAN_GRACE;
use self::storage::TaskStorage;
use crate::backoff::Backoff;
use crate::images::registry::CredentialCache;
use crate::images::{ImageCollector, Images};
use crate::logs::RetainedLogs;
use crate::network::progress::{Progress, Signals};
use crate::node::engine::EngineState;
use crate::task::config::{DesiredTask, SANDBOX, stage_of};
use crate::task::fence::{Fence, Permit};
use crate::task::record::TaskRecord;
use crate::task::status_table::TaskStatusTable;
use crate::task::step::StatusUpdate;
use crate::volumes::Volumes;

/// Initial and maximum backoff after a transient failure.
const RETRY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));
/// Interval between checks of a volume that a task waits for.
const VOLUME_RETRY: Duration = Duration::from_secs(1);
/// Delay before a state on the way to a start is reported. Each report is a replicated write, and
/// the next state usually comes sooner.
const PASSING_STATE_DELAY: Duration = Duration::from_millis(250);
/// How many times a create or start may time out before the task fails.
const TIMEOUTS_MAX: u32 = 3;
/// The state that all workers of a node share.
#[derive(Debug, Clone)]
pub(crate) struct Shared {
    pub(crate) cluster: ClusterId,
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) statuses: Arc<TaskStatusTable>,
    pub(crate) clock: Arc<dyn Clock>,
    /// Limits concurrent create and start calls.
    pub(crate) limit: Arc<ConcurrencyLimit>,
    /// Limits concurrent probes.
    pub(crate) probes: Arc<ConcurrencyLimit>,
    pub(crate) assignment: watch::Receiver<Option<Arc<Assignment>>>,
    pub(crate) progress: watch::Receiver<Progress>,
    /// The newest assignment whose removed backends get no more requests from the proxy.
    pub(crate) drained: watch::Receiver<Stamp>,
    pub(crate) node_description: watch::Sender<NodeDescription>,
    pub(crate) engine: watch::Receiver<EngineState>,
    pub(crate) signals: Arc<Signals>,
    pub(crate) memory: Arc<Memory>,
    pub(crate) storage: Option<Arc<TaskStorage>>,
    pub(crate) sockets: Option<Arc<TaskSockets>>,
    /// How long an application may take to listen on its published ports.
    pub(crate) listen_timeout: Duration,
    pub(crate) fence: Arc<Fence>,
    pub(crate) volumes: Arc<Volumes>,
    /// Peer-to-peer image distribution, or `None` if images come only from registries.
    pub(crate) images: Option<Arc<Images>>,
    pub(crate) collector: Option<Arc<ImageCollector>>,
    pub(crate) credential_cache: Arc<CredentialCache>,
    pub(crate) logs: Arc<RetainedLogs>,
    /// The tasks that must end because they use too much disk space, each with its error.
    pub(crate) evictions: watch::Receiver<BTreeMap<TaskId, String>>,
}

pub(crate) struct Worker {
    shared: Shared,
    task: TaskId,
    desired: watch::Receiver<DesiredTask>,
    /// Incremented on each engine event for the container.
    engine_events: watch::Receiver<u64>,
    permit: watch::Receiver<Permit>,
    /// Containers that are to be removed, from the last to the first.
    leftovers: Vec<String>,
    /// An event or a call may have changed the containers since they were last inspected.
    needs_inspection: bool,
    record: TaskRecord,
    /// Why an image of this task may differ from the requested one.
    image_warning: Option<String>,
    timeouts: u32,
    /// The epoch of the engine connection during which the container was last known to run.
    running_epoch: Option<u64>,
    backoff: Backoff,
    readiness: ReadinessCheck,
}

impl Worker {
    pub(crate) fn new(
        shared: Shared,
        task: TaskId,
        desired: watch::Receiver<DesiredTask>,
        engine_events: watch::Receiver<u64>,
    ) -> Self {
        let saved = shared.statuses.record_of(task);
        Self {
            record: saved.unwrap_or_else(|| TaskRecord::new(shared.clock.now())),
            permit: shared.fence.permit(),
            shared,
            task,
            desired,
            engine_events,
            leftovers: Vec::new(),
            needs_inspection: true,
            image_warning: None,
            timeouts: 0,
            running_epoch: None,
            backoff: Backoff::new(RETRY.0, RETRY.1),
            readiness: ReadinessCheck::new(),
        }
    }

    /// Runs until the task is no longer assigned and its containers are removed. `listed` holds those
    /// that exist already.
    pub(crate) async fn run(mut self, mut listed: Vec<ListedContainer>) -> TaskId {
        // The containers of an orphan are stopped from the end, and its sandbox must be the last.
        listed.sort_by_key(|it| (!it.name.ends_with(SANDBOX), stage_of(&it.name)));
        let mut is_last_stopped = false;
        // An orphan may be assigned again, so each round makes only one call to the engine.
        loop {
            let desired = self.desired.borrow_and_update().clone();
            if let DesiredTask::Assigned(config) = desired {
                return Box::pin(PodWorker::new(self, config, listed).run()).await;
            }
            let Some(last) = listed.last() else {
                self.shared.signals.released.notify_one();
                if self.clean_up().await {
                    return self.task;
                }
                continue;
            };
            let result = if is_last_stopped {
                self.shared.logs.remove_container(&last.id).await
            } else {
                if last.running {
                    self.drain().await;
                }
                self.shared.runtime.stop(&last.id, ORPHAN_GRACE).await
            };
            match result {
                Ok(()) | Err(RuntimeError::NoSuchContainer(_)) => {
                    if is_last_stopped {
                        listed.pop();
                    }
                    is_last_stopped = !is_last_stopped;
                }
                Err(error) => self.retry_later(&error).await,
            }
        }
    }

    /// Returns whether a container belongs to this task. Only the labels prove that, not the name.
    fn is_ours(&self, view: &ContainerView) -> bool {
        let label = |name, value: String| view.labels.get(name) == Some(&value);
        label(LABEL_TASK, self.task.to_string())
            && label(LABEL_CLUSTER, self.shared.cluster.to_string())
    }

    fn consume_engine_events(&mut self) {
        if self.engine_events.has_changed().unwrap_or(false) {
            self.engine_events.mark_unchanged();
            self.needs_inspection = true;
        }
    }

    /// Removes what is left of the task. If that fails, waits before it returns `false`.
    async fn clean_up(&mut self) -> bool {
        let swept = self.sweep().await;
        if let Err(error) = swept.and_then(|()| self.release_mount_sources()) {
            self.retry_later(&error).await;
            return false;
        }
        self.shared.fence.release(self.task);
        self.shared.statuses.remove(self.task);
        true
    }

    fn report(&mut self, update: StatusUpdate) {
        tracing::debug!(task = %self.task, state = ?update.state, err = %update.err, "task");
        self.backoff.reset();
        self.record.state = update.state;
        self.record.at = self.shared.clock.now();
        self.record.message = update.message.into_owned();
        self.record.err = self.or_warning(update.err);
        if self.record.has_ended()
            && let Err(error) = self.release_mount_sources()
        {
            tracing::warn!(task = %self.task, "{error}");
        }
        // The planner acts on these states only if the task is held back. `Starting` must not wait,
        // because it tells the planner that the task may have run.
        let is_passing = self.record.state < TaskState::Starting
            && self.desired.borrow().want() == Some(DesiredPhase::Running);
        let at = is_passing.then(|| Instant::now() + PASSING_STATE_DELAY);
        self.shared
            .statuses
            .put_deferred(self.task, &self.record, at);
    }

    fn release_mount_sources(&self) -> Result<(), RuntimeError> {
        self.shared.memory.release(self.task);
        if let Some(sockets) = &self.shared.sockets {
            sockets.release(self.task);
        }
        let storage = self.shared.storage.as_ref();
        let released = storage.map_or(Ok(()), |storage| storage.release(self.task));
        released.map_err(|error| {
            RuntimeError::Refused(format!(
                "cannot remove the task's scratch volumes and subpaths: {error}"
            ))
        })
    }

    /// Reports why the task is waiting.
    fn report_reason(&mut self, reason: String) {
        let reason = self.or_warning(reason);
        if !self.record.has_ended() && self.record.err != reason {
            self.record.err = reason;
            self.shared.statuses.put(self.task, &self.record);
        }
    }

    /// Marks the task as rejected if no container was started yet, and as failed otherwise.
    fn fail(&mut self, err: String) {
        // A pod must not be reported as ended before its other containers have stopped.
        if self.record.pod.is_some() {
            self.record.is_rejected = !self.record.was_started();
            return self.abort_task(&err);
        }
        let (state, message) = match self.record.state {
            state if state < TaskState::Starting => (TaskState::Rejected, "preparing"),
            TaskState::Starting => (TaskState::Failed, "starting"),
            _ => (TaskState::Failed, "started"),
        };
        self.report(StatusUpdate {
            state,
            message: message.into(),
            err,
        });
    }

    /// Starts a container. Returns only the errors that a retry would not fix.
    async fn start_container(&mut self, container: &str) -> Result<(), RuntimeError> {
        let runtime = self.shared.runtime.clone();
        let result = self.shared.limit.run(runtime.start(container)).await;
        match result {
            Ok(()) => {
                self.backoff.reset();
                self.running_epoch = self.engine_epoch();
                self.needs_inspection = true;
            }
            Err(RuntimeError::NoSuchContainer(_)) => self.needs_inspection = true,
            Err(error @ RuntimeError::Unavailable(_)) => self.retry_later(&error).await,
            Err(error @ (RuntimeError::NoSuchNetwork(_) | RuntimeError::Deadline { .. }))
                if self.may_retry() =>
            {
                self.shared.signals.missing.notify_one();
                self.retry_later(&error).await;
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    const fn may_retry(&mut self) -> bool {
        self.timeouts += 1;
        self.timeouts < TIMEOUTS_MAX
    }

    /// Records why the container is about to be stopped, so that the reason survives an agent
    /// crash.
    fn abort_task(&mut self, stop_reason: &str) {
        self.record.stop_reason = Some(stop_reason.to_owned());
        self.shared.statuses.put(self.task, &self.record);
        self.shared.statuses.set_dead(self.task, true);
    }

    /// Handles a transient failure: inspects the container again after a backoff, or as soon as
    /// something changes.
    async fn retry_later(&mut self, error: &RuntimeError) {
        tracing::warn!(task = %self.task, %error, "transient task error; retrying");
        // An unavailable engine is reported for the node, not for each running task.
        if self.record.state < TaskState::Running || !matches!(error, RuntimeError::Unavailable(_))
        {
            self.report_reason(error.to_string());
        }
        self.needs_inspection = true;
        let until = Instant::now() + self.backoff.pause();
        self.changed(Some(until)).await;
    }

    /// Waits until something that a step depends on changes.
    async fn changed(&mut self, until: Option<Instant>) {
        let watches_networks = self.record.state < TaskState::Running && until.is_none();
        let is_strict = self.desired.borrow().is_strict();
        tokio::select! {
            Ok(()) = self.desired.changed() => {}
            Ok(()) = self.engine_events.changed() => self.needs_inspection = true,
            Ok(()) = self.shared.progress.changed(), if watches_networks => {}
            Ok(()) = self.permit.changed(), if is_strict => {}
            () = sleep_until(until) => {}
        }
    }
}

async fn sleep_until(instant: Option<Instant>) {
    match instant {
        Some(instant) => tokio::time::sleep_until(instant).await,
        None => std::future::pending().await,
    }
}
