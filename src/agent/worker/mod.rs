//! The worker of one task: a loop that gets the next action from [`step`], performs it and inspects
//! the result.
//! Each task has its own worker, so a hung call blocks no other task. All engine calls have
//! deadlines, and the container is inspected after any call whose outcome is unknown.
//! A task that needs more than one plain container is handed over to `pod`.

mod accept_drain;
mod attachments;
pub mod container;
mod create;
mod delay;
mod exit;
mod image;
pub(crate) mod limit;
pub(crate) mod memory;
mod observe;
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
use swarmr_runtime::{Health, ListedContainer, Phase, Runtime, RuntimeError};
use swarmr_spec::{ClusterId, TaskId};
use swarmr_state::assignment::{Assignment, Stamp};
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::task::TaskState;
use tokio::sync::watch;
use tokio::time::Instant;

use self::image::Image;
use self::limit::Limit;
use self::memory::Memory;
use self::pod::PodWorker;
use self::readiness::PortWait;
use self::readiness::ReadinessCheck;
use self::sockets::TaskSockets;
use self::storage::TaskStorage;
use crate::backoff::Backoff;
use crate::images::registry::CredentialCache;
use crate::images::{ImageCollector, Images};
use crate::logs::RetainedLogs;
use crate::network::progress::{Progress, Signals};
use crate::node::engine::EngineState;
use crate::task::config::{DesiredTask, SANDBOX, TaskConfig, stage_of};
use crate::task::fence::{Fence, Permit};
use crate::task::pod::is_pod;
use crate::task::status_table::TaskStatusTable;
use crate::task::step::{
    Init, NetworksReady, ObservedState, StatusUpdate, Step, StepInput, TaskRecord, step,
};
use crate::volumes::Volumes;

/// Initial and maximum backoff after a transient failure.
const RETRY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));
/// Interval between checks of a volume that a task waits for.
const VOLUME_RETRY: Duration = Duration::from_secs(1);
/// How many times a create or start may time out before the task fails.
const TIMEOUTS: u32 = 3;
/// The state that all workers of a node share.
#[derive(Debug, Clone)]
pub(crate) struct Shared {
    pub(crate) cluster: ClusterId,
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) statuses: Arc<TaskStatusTable>,
    pub(crate) clock: Arc<dyn Clock>,
    /// Limits concurrent create and start calls.
    pub(crate) limit: Arc<Limit>,
    /// Limits concurrent probes.
    pub(crate) probes: Arc<Limit>,
    pub(crate) assignment: watch::Receiver<Option<Arc<Assignment>>>,
    pub(crate) progress: watch::Receiver<Progress>,
    /// The newest assignment whose removed backends get no more requests from the proxy.
    pub(crate) drained: watch::Receiver<Stamp>,
    pub(crate) machine: watch::Receiver<NodeDescription>,
    pub(crate) engine: watch::Receiver<EngineState>,
    pub(crate) signals: Arc<Signals>,
    pub(crate) memory: Arc<Memory>,
    pub(crate) storage: Option<Arc<TaskStorage>>,
    pub(crate) sockets: Option<Arc<TaskSockets>>,
    /// How long an application may take to listen on its published ports.
    pub(crate) listen_within: Duration,
    pub(crate) fence: Arc<Fence>,
    pub(crate) volumes: Arc<Volumes>,
    /// Peer-to-peer image distribution, or `None` if images come only from registries.
    pub(crate) images: Option<Arc<Images>>,
    pub(crate) collector: Option<Arc<ImageCollector>>,
    pub(crate) keyring: Arc<CredentialCache>,
    pub(crate) logs: Arc<RetainedLogs>,
    /// The tasks that must end because they use too much disk space, each with its error.
    pub(crate) evictions: watch::Receiver<BTreeMap<TaskId, String>>,
}

pub(crate) struct Worker {
    shared: Shared,
    task: TaskId,
    wanted: watch::Receiver<DesiredTask>,
    /// Incremented on each engine event for the container.
    nudges: watch::Receiver<u64>,
    permit: watch::Receiver<Permit>,
    /// The container's ID, or its name until the ID is known.
    container: Option<String>,
    /// Completed init containers that are not removed yet. Each is kept until the next container is
    /// created, so that a restarted agent knows that it has run.
    leftovers: Vec<String>,
    observed: ObservedState,
    record: TaskRecord,
    image: Image,
    /// Why an image of this task may differ from the requested one.
    image_warning: Option<String>,
    /// The last stage whose image was obtained before the first init container was created.
    prefetched_stage: u32,
    timeouts: u32,
    /// The epoch of the engine connection during which the container was last known to run.
    running_in: Option<u64>,
    backoff: Backoff,
    readiness: ReadinessCheck,
}

impl Worker {
    /// Creates a worker. `listed` holds the task's existing containers: the current one, and
    /// possibly the init container before it.
    pub(crate) fn new(
        shared: Shared,
        task: TaskId,
        wanted: watch::Receiver<DesiredTask>,
        nudges: watch::Receiver<u64>,
        mut listed: Vec<ListedContainer>,
    ) -> Self {
        let mut record = shared
            .statuses
            .record_of(task)
            .unwrap_or_else(|| TaskRecord::new(shared.clock.now()));
        // The containers of an orphan are stopped from the end, and its sandbox must be the last.
        listed.sort_by_key(|it| (!it.name.ends_with(SANDBOX), stage_of(&it.name)));
        let newest = listed.pop();
        if let Some(newest) = &newest {
            record.stage = stage_of(&newest.name);
        }
        let container = newest.map(|newest| newest.id);
        Self {
            leftovers: listed.into_iter().map(|previous| previous.id).collect(),
            observed: match container {
                Some(_) => ObservedState::Unknown,
                None => ObservedState::Absent,
            },
            permit: shared.fence.permit(),
            shared,
            task,
            wanted,
            nudges,
            container,
            record,
            image: Image::Unknown,
            image_warning: None,
            prefetched_stage: 0,
            timeouts: 0,
            running_in: None,
            backoff: Backoff::new(RETRY.0, RETRY.1),
            readiness: ReadinessCheck::new(),
        }
    }

    /// Runs until the task is no longer assigned and its containers are removed.
    pub(crate) async fn run(mut self) -> TaskId {
        loop {
            self.take_nudges();
            let wanted = self.wanted.borrow_and_update().clone();
            if let DesiredTask::Assigned(config) = &wanted
                && is_pod(config)
            {
                return Box::pin(PodWorker::new(self, config.clone()).run()).await;
            }
            let networks = match &wanted {
                DesiredTask::Assigned(config) => {
                    self.shared.progress.borrow_and_update().ready_for(config)
                }
                DesiredTask::Gone => NetworksReady::Ready,
            };
            let init = match &wanted {
                DesiredTask::Assigned(config) => init(config, self.record.stage),
                DesiredTask::Gone => None,
            };
            let permit = if wanted.is_strict() {
                *self.permit.borrow_and_update()
            } else {
                Permit::Granted
            };
            let next = step(&StepInput {
                init,
                permit,
                want: wanted.want(),
                delayed: wanted.is_delayed(),
                observed: &self.observed,
                record: &self.record,
                networks: &networks,
                image_missing: self.needs_image(),
                open: self.readiness.is_done(),
            });
            tracing::trace!(task = %self.task, ?next, "step");
            if next == Step::Forget && self.forget().await {
                return self.task;
            }
            self.take(next, &wanted).await;
        }
    }

    fn take_nudges(&mut self) {
        if self.nudges.has_changed().unwrap_or(false) {
            self.nudges.mark_unchanged();
            self.observed = ObservedState::Unknown;
        }
    }

    /// Removes what is left of the task. If that fails, waits before it returns `false`.
    async fn forget(&mut self) -> bool {
        let swept = self.sweep().await;
        if let Err(error) = swept.and_then(|()| self.release_mount_sources()) {
            self.retry_later(&error).await;
            return false;
        }
        self.shared.fence.release(self.task);
        self.shared.statuses.remove(self.task);
        true
    }

    async fn take(&mut self, next: Step, wanted: &DesiredTask) {
        let config = match wanted {
            DesiredTask::Assigned(config) => Some(config),
            DesiredTask::Gone => None,
        };
        match (next, config) {
            (Step::Observe, _) => self.observe(wanted).await,
            (Step::Report(update), _) => self.report(update),
            (Step::Delay, Some(config)) => self.delay(config).await,
            (Step::Pull, Some(config)) => {
                let image = config.container_at(self.record.stage).image;
                if let Err(error) = self.pull(config, image, None).await {
                    self.fail(error);
                }
            }
            (Step::Create, Some(config)) if self.has_images_to_prefetch(config) => {
                self.prefetch(config).await
            }
            (Step::Create, Some(config)) => self.create(config).await,
            (Step::Start, _) => self.start(wanted.is_strict()).await,
            (Step::Advance, Some(config)) => self.advance(config),
            (Step::Listen, Some(config)) => {
                // A passing health check overrides the check of published ports.
                let within = match &self.observed {
                    ObservedState::Present(Phase::Running(Health::Healthy)) => Duration::ZERO,
                    _ => self.shared.listen_within,
                };
                self.listen(
                    config,
                    PortWait {
                        published: within,
                        waits_for_routes: true,
                    },
                )
                .await;
            }
            (Step::GiveUp(stop_reason), _) => self.give_up(stop_reason),
            (Step::Stop, _) => self.stop(config.map(Arc::as_ref)).await,
            (Step::Remove, _) => self.remove().await,
            (Step::Wait(reason), _) => {
                self.backoff.reset();
                self.explain(reason.unwrap_or_default());
                self.changed(None).await;
            }
            // `Forget` is handled by `run`, and the other steps occur only for assigned tasks.
            (
                Step::Forget
                | Step::Delay
                | Step::Pull
                | Step::Create
                | Step::Listen
                | Step::Advance,
                _,
            ) => {}
        }
    }

    /// Moves on to the next container after an init container has completed.
    fn advance(&mut self, config: &TaskConfig) {
        self.leftovers.extend(self.container.take());
        self.record.stage += 1;
        self.record.container = None;
        self.record.err.clear();
        if config.init_at(self.record.stage).is_none() {
            self.record.message = "preparing".to_owned();
        }
        self.image = Image::Unknown;
        self.timeouts = 0;
        self.observed = ObservedState::Absent;
        self.shared.statuses.put(self.task, &self.record);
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
        self.shared.statuses.put(self.task, &self.record);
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
    fn explain(&mut self, reason: String) {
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
            return self.give_up(&err);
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

    async fn start(&mut self, strict: bool) {
        let Some(container) = self.container.clone() else {
            self.observed = ObservedState::Unknown;
            return;
        };
        if strict && let Err(error) = self.shared.fence.guard(self.task, &container).await {
            let error = RuntimeError::Unguarded(error.to_string());
            return self.retry_later(&error).await;
        }
        if let Err(error) = self.start_container(&container).await {
            self.fail(error.to_string());
        }
    }

    /// Starts a container. Returns only the errors that a retry would not fix.
    async fn start_container(&mut self, container: &str) -> Result<(), RuntimeError> {
        let runtime = self.shared.runtime.clone();
        let result = self.shared.limit.run(runtime.start(container)).await;
        match result {
            Ok(()) => {
                self.backoff.reset();
                self.running_in = self.engine_epoch();
                self.observed = ObservedState::Unknown;
            }
            Err(RuntimeError::NoSuchContainer(_)) => self.observed = ObservedState::Unknown,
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
        self.timeouts < TIMEOUTS
    }

    /// Records why the container is about to be stopped, so that the reason survives an agent
    /// crash.
    fn give_up(&mut self, stop_reason: &str) {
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
            self.explain(error.to_string());
        }
        self.observed = ObservedState::Unknown;
        let until = Instant::now() + self.backoff.pause();
        self.changed(Some(until)).await;
    }

    /// Waits until something that a step depends on changes.
    async fn changed(&mut self, until: Option<Instant>) {
        let watches_networks = self.record.state < TaskState::Running && until.is_none();
        let is_strict = self.wanted.borrow().is_strict();
        tokio::select! {
            Ok(()) = self.wanted.changed() => {}
            Ok(()) = self.nudges.changed() => self.observed = ObservedState::Unknown,
            Ok(()) = self.shared.progress.changed(), if watches_networks => {}
            Ok(()) = self.permit.changed(), if is_strict => {}
            () = sleep_until(until) => {}
        }
    }
}

/// Returns the init container that runs at `stage`, if any.
fn init(config: &TaskConfig, stage: u32) -> Option<Init<'_>> {
    let init = config.init_at(stage)?;
    Some(Init {
        name: &init.name,
        place: stage + 1,
        total: config.inits().len(),
    })
}

async fn sleep_until(instant: Option<Instant>) {
    match instant {
        Some(instant) => tokio::time::sleep_until(instant).await,
        None => std::future::pending().await,
    }
}
