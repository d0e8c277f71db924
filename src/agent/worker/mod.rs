//! One task of this node: asks [`step`] what to do, does it, looks, and asks again.
//!
//! Every task has a worker of its own, so a call that hangs holds up nobody else. All engine calls
//! have deadlines; one whose outcome is unknown is followed by a look.

mod accept_drain;
pub mod container;
mod create;
mod delay;
mod exit;
mod image;
pub(crate) mod limit;
pub(crate) mod memory;
mod observe;
mod readiness;
pub(crate) mod sockets;
mod stop;
pub(crate) mod supervisor;

use std::sync::Arc;
use std::time::Duration;

use swarmr_io::clock::Clock;
use swarmr_runtime::{Health, ListedContainer, Phase, Runtime, RuntimeError};
use swarmr_spec::{ClusterId, TaskId};
use swarmr_state::ClusterVersion;
use swarmr_state::assignment::Assignment;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::task::TaskState;
use tokio::sync::watch;
use tokio::time::Instant;

use self::image::Image;
use self::limit::Limit;
use self::memory::Memory;
use self::readiness::{Look, Opening};
use self::sockets::TaskSockets;
use crate::backoff::Backoff;
use crate::images::Images;
use crate::images::registry::Keyring;
use crate::network::progress::{Progress, Signals};
use crate::node::engine::EngineState;
use crate::task::config::{Order, Wanted, stage_of};
use crate::task::fence::{Fence, Permit};
use crate::task::status_table::TaskStatusTable;
use crate::task::step::{Facts, Init, NetworksReady, News, Sight, Situation, Step, step};

/// How soon a call that failed for a passing reason is tried again.
const RETRY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));
/// How many times a create or start may time out before the task is given up.
const TIMEOUTS: u32 = 3;
/// What all workers of a node share.
#[derive(Debug, Clone)]
pub(crate) struct Shared {
    pub(crate) cluster: ClusterId,
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) board: Arc<TaskStatusTable>,
    pub(crate) clock: Arc<dyn Clock>,
    /// Creates and starts at a time.
    pub(crate) limit: Arc<Limit>,
    pub(crate) assignment: watch::Receiver<Option<Arc<Assignment>>>,
    pub(crate) progress: watch::Receiver<Progress>,
    pub(crate) machine: watch::Receiver<NodeDescription>,
    pub(crate) engine: watch::Receiver<EngineState>,
    pub(crate) signals: Arc<Signals>,
    pub(crate) memory: Arc<Memory>,
    pub(crate) sockets: Option<Arc<TaskSockets>>,
    /// How long an application may take to listen on its published ports.
    pub(crate) listen_within: Duration,
    pub(crate) fence: Arc<Fence>,
    /// `None`: images come from registries only.
    pub(crate) images: Option<Arc<Images>>,
    pub(crate) keyring: Arc<Keyring>,
}

pub(crate) struct Worker {
    shared: Shared,
    task: TaskId,
    wanted: watch::Receiver<Wanted>,
    /// Counts events of the container.
    nudges: watch::Receiver<u64>,
    permit: watch::Receiver<Permit>,
    /// The container's id, or its name until that is known.
    container: Option<String>,
    /// Init containers that have completed and are not removed yet. They stay until the container
    /// after them is made: so an agent that starts anew knows that they have run.
    leftovers: Vec<String>,
    sight: Sight,
    facts: Facts,
    image: Image,
    /// Why an image of this task may not be the one that was asked for.
    image_warning: Option<String>,
    timeouts: u32,
    /// The connection to the engine during which the container was last known to run.
    running_in: Option<u64>,
    backoff: Backoff,
    opening: Opening,
}

impl Worker {
    /// `listed` are the containers that the engine has for it: the one that matters, and perhaps
    /// the init container before it.
    pub(crate) fn new(
        shared: Shared,
        task: TaskId,
        wanted: watch::Receiver<Wanted>,
        nudges: watch::Receiver<u64>,
        mut listed: Vec<ListedContainer>,
    ) -> Self {
        let mut facts = shared
            .board
            .facts_of(task)
            .unwrap_or_else(|| Facts::new(shared.clock.now()));
        listed.sort_by_key(|container| stage_of(&container.name));
        let newest = listed.pop();
        if let Some(newest) = &newest {
            facts.stage = stage_of(&newest.name);
        }
        let container = newest.map(|newest| newest.id);
        Self {
            leftovers: listed.into_iter().map(|former| former.id).collect(),
            sight: match container {
                Some(_) => Sight::Unknown,
                None => Sight::Absent,
            },
            permit: shared.fence.permit(),
            shared,
            task,
            wanted,
            nudges,
            container,
            facts,
            image: Image::Unknown,
            image_warning: None,
            timeouts: 0,
            running_in: None,
            backoff: Backoff::new(RETRY.0, RETRY.1),
            opening: Opening::new(),
        }
    }

    /// Works until the task is forgotten and nothing of it is left.
    pub(crate) async fn run(mut self) -> TaskId {
        loop {
            if self.nudges.has_changed().unwrap_or(false) {
                self.nudges.mark_unchanged();
                self.sight = Sight::Unknown;
            }
            let wanted = self.wanted.borrow_and_update().clone();
            let networks = match &wanted {
                Wanted::Assigned(order) => {
                    self.shared.progress.borrow_and_update().ready_for(order)
                }
                Wanted::Gone => NetworksReady::Ready,
            };
            let init = match &wanted {
                Wanted::Assigned(order) => init(order, self.facts.stage),
                Wanted::Gone => None,
            };
            let permit = match wanted.is_strict() {
                true => *self.permit.borrow_and_update(),
                false => Permit::Granted,
            };
            let next = step(&Situation {
                init,
                permit,
                want: wanted.want(),
                delayed: wanted.is_delayed(),
                sight: &self.sight,
                facts: &self.facts,
                networks: &networks,
                image_missing: self.needs_image(),
                open: self.opening.is_done(),
            });
            tracing::trace!(task = %self.task, ?next, "step");
            if next == Step::Forget {
                if let Err(error) = self.sweep().await {
                    self.retry_later(&error).await;
                    continue;
                }
                self.release_mount_sources();
                self.shared.board.remove(self.task);
                return self.task;
            }
            self.take(next, &wanted).await;
        }
    }

    async fn take(&mut self, next: Step, wanted: &Wanted) {
        let order = match wanted {
            Wanted::Assigned(order) => Some(order),
            Wanted::Gone => None,
        };
        match (next, order) {
            (Step::Observe, _) => self.observe(wanted).await,
            (Step::Tell(news), _) => self.tell(news),
            (Step::Delay, Some(order)) => self.delay(order).await,
            (Step::Pull, Some(order)) => self.pull(order).await,
            (Step::Create, Some(order)) => self.create(order).await,
            (Step::Start, _) => self.start(wanted.is_strict()).await,
            (Step::Advance, Some(order)) => self.advance(order),
            (Step::Listen, Some(order)) => self.listen(order).await,
            (Step::GiveUp(fate), _) => self.give_up(fate),
            (Step::Stop, _) => self.stop(order.map(Arc::as_ref)).await,
            (Step::Remove, _) => self.remove().await,
            (Step::Wait(reason), _) => {
                self.backoff.reset();
                self.explain(reason.unwrap_or_default());
                self.changed(None).await;
            }
            // `step` neither begins nor forgets what nobody ordered.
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

    /// The next container's turn.
    fn advance(&mut self, order: &Order) {
        self.leftovers.extend(self.container.take());
        self.facts.stage += 1;
        self.facts.container = None;
        self.facts.err.clear();
        if order.init_at(self.facts.stage).is_none() {
            self.facts.message = "preparing".to_owned();
        }
        self.image = Image::Unknown;
        self.timeouts = 0;
        self.sight = Sight::Absent;
        self.shared.board.put(self.task, &self.facts);
    }

    fn tell(&mut self, news: News) {
        tracing::debug!(task = %self.task, state = ?news.state, err = %news.err, "task");
        self.backoff.reset();
        self.facts.state = news.state;
        self.facts.at = self.shared.clock.now();
        self.facts.message = news.message.into_owned();
        self.facts.err = self.or_image_warning(news.err);
        if self.facts.has_ended() {
            self.release_mount_sources();
        }
        self.shared.board.put(self.task, &self.facts);
    }

    fn release_mount_sources(&self) {
        self.shared.memory.release(self.task);
        if let Some(sockets) = &self.shared.sockets {
            sockets.release(self.task);
        }
    }

    /// Says why the task is not further. Nothing waits without a reason.
    fn explain(&mut self, reason: String) {
        let reason = self.or_image_warning(reason);
        if !self.facts.has_ended() && self.facts.err != reason {
            self.facts.err = reason;
            self.shared.board.put(self.task, &self.facts);
        }
    }

    /// It cannot run: rejected if nothing was started yet, failed if it was.
    fn fail(&mut self, err: String) {
        let (state, message) = match self.facts.state {
            state if state < TaskState::Starting => (TaskState::Rejected, "preparing"),
            TaskState::Starting => (TaskState::Failed, "starting"),
            _ => (TaskState::Failed, "started"),
        };
        self.tell(News {
            state,
            message: message.into(),
            err,
        });
    }

    async fn start(&mut self, strict: bool) {
        let Some(container) = self.container.clone() else {
            self.sight = Sight::Unknown;
            return;
        };
        if strict && let Err(error) = self.shared.fence.guard(self.task, &container).await {
            let error = RuntimeError::Unguarded(error.to_string());
            return self.retry_later(&error).await;
        }
        let runtime = self.shared.runtime.clone();
        let result = self.shared.limit.run(runtime.start(&container)).await;
        match result {
            Ok(()) => {
                self.backoff.reset();
                self.running_in = self.engine_epoch();
                self.sight = Sight::Unknown;
            }
            Err(RuntimeError::NoSuchContainer(_)) => self.sight = Sight::Unknown,
            Err(error @ RuntimeError::Unavailable(_)) => self.retry_later(&error).await,
            Err(error @ (RuntimeError::NoSuchNetwork(_) | RuntimeError::Deadline { .. }))
                if self.may_retry() =>
            {
                self.shared.signals.missing.notify_one();
                self.retry_later(&error).await;
            }
            Err(error) => self.fail(error.to_string()),
        }
    }

    async fn listen(&mut self, order: &Order) {
        let pid = self.facts.container.as_ref().map_or(0, |it| it.pid);
        let runtime = self.shared.runtime.clone();
        // A health check knows better than we do.
        let within = match &self.sight {
            Sight::Present(Phase::Running(Health::Healthy)) => Duration::ZERO,
            _ => self.shared.listen_within,
        };
        match self.opening.look(&*runtime, order, pid, within).await {
            Look::Open => {
                if let Some(container) = &mut self.facts.container {
                    container.takes_ipv6 = self.opening.takes_ipv6();
                    container.open_ports.clear();
                }
            }
            Look::Unseen { until } => {
                self.changed(Some(until)).await;
                self.sight = Sight::Unknown;
            }
            Look::Closed { reason, until } => {
                self.report_open_ports(order);
                self.explain(reason);
                self.changed(Some(until)).await;
            }
        }
    }

    /// Lets each published port be served as soon as it is open. The task itself stays `starting`
    /// until all of them are, so that a rolling update does not stop its predecessor too early.
    fn report_open_ports(&mut self, order: &Order) {
        // Older managers would drop the list, and so disagree with newer ones about the task.
        let container = self.facts.container.as_mut();
        if let Some(container) = container.filter(|_| order.level >= ClusterVersion::THIRD)
            && container.open_ports != self.opening.open_ports()
        {
            container.open_ports = self.opening.open_ports().to_vec();
            container.takes_ipv6 = self.opening.takes_ipv6();
            self.shared.board.put(self.task, &self.facts);
        }
    }

    const fn may_retry(&mut self) -> bool {
        self.timeouts += 1;
        self.timeouts < TIMEOUTS
    }

    /// Remembers why it is stopped, before it is stopped: whoever goes on after a crash must know.
    fn give_up(&mut self, fate: &str) {
        self.facts.fate = Some(fate.to_owned());
        self.shared.board.put(self.task, &self.facts);
        self.shared.board.set_dead(self.task, true);
    }

    /// A call failed for a reason that may pass: after a pause, or when something changes, the
    /// container is looked at again.
    async fn retry_later(&mut self, error: &RuntimeError) {
        tracing::warn!(task = %self.task, %error, "trying again");
        // An engine that is away is the node's trouble, not that of every task that runs on.
        if self.facts.state < TaskState::Running || !matches!(error, RuntimeError::Unavailable(_)) {
            self.explain(error.to_string());
        }
        self.sight = Sight::Unknown;
        let until = Instant::now() + self.backoff.pause();
        self.changed(Some(until)).await;
    }

    /// Waits until something that a step depends on changes.
    async fn changed(&mut self, until: Option<Instant>) {
        let watches_networks = self.facts.state < TaskState::Running && until.is_none();
        let is_strict = self.wanted.borrow().is_strict();
        tokio::select! {
            Ok(()) = self.wanted.changed() => {}
            Ok(()) = self.nudges.changed() => self.sight = Sight::Unknown,
            Ok(()) = self.shared.progress.changed(), if watches_networks => {}
            Ok(()) = self.permit.changed(), if is_strict => {}
            () = sleep_until(until) => {}
        }
    }
}

/// The init container whose turn it is, if it is one's.
fn init(order: &Order, stage: u32) -> Option<Init<'_>> {
    let init = order.init_at(stage)?;
    Some(Init {
        name: &init.name,
        place: stage + 1,
        total: order.inits().len(),
    })
}

async fn sleep_until(instant: Option<Instant>) {
    match instant {
        Some(instant) => tokio::time::sleep_until(instant).await,
        None => std::future::pending().await,
    }
}
