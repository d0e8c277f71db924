//! A fake container engine, for tests and for `--engine fake`.
//!
//! It honours the same contract as a real engine, and the conformance suite runs against both.
//! Clones share one engine, so it outlives an agent. Backed by a file, it also outlives the
//! process. A container's behaviour depends on its image name:
//!
//! | name contains | the container |
//! |---|---|
//! | `broken` | exits with 1 as soon as it is started |
//! | `once` | exits with 0 as soon as it is started |
//! | `fleeting` | exits with 1 after three seconds |
//! | `completes-after-SECONDS` | exits with 0 after that time |
//! | `fails-after-SECONDS` | exits with 1 after that time |
//! | `forever` | keeps running, even where Kubernetes expects it to complete |
//! | `as-root`, `as-nobody` | uses an image with that user, instead of 65532 |
//! | `unstartable` | cannot be started |
//! | `unhealthy`, `starting` | has that health, if its spec has a health check |
//! | `passes-early` | exposes a port, and has a health check that the agent can run as the command `check` |
//! | `stubborn` | ignores its stop signal |
//! | `unkillable` | cannot be stopped |
//! | `unready` | fails every probe and every command, including those of hooks |
//! | `unready-from-A`, `unready-until-B`, `unready-from-A-until-B` | does so only from A or until B seconds after its start |
//! | `closed` | listens on no port |
//! | `listens-after-SECONDS` | listens only that long after its start |
//! | `answers-STATUS` | answers the requests for its routes with that status, instead of 200 |
//! | `pulls-for-SECONDS` | uses an image whose pull takes that long |
//! | `missing` | uses an image that no registry has |
//! | `only-on-HOST` | uses an image that is `missing` on other hosts |
//! | `crashes-on-HOST` | is `broken` on that host |
//! | `private` | uses an image whose registry requires credentials |
//! | `private-WORD` | uses an image whose registry requires that password |
//! | `hang-create`, `hang-start`, `hang-stop` | blocks that call forever |
//! | `busy-PERCENT` | uses that percentage of one CPU |
//! | `chatty` | logs one line, which can be read after the container is removed |
//! | `writes-MIB` | has a writable layer of that size |
//! | `volume-at-A.B` | uses an image that declares `VOLUME /A/B`, once for each such word |
//! | `queue-LENGTH` | exposes a `queue` metric with that value |
//! | `process-PID` | has the real resource usage of that process; 0 is not measured |
//!
//! Any other container is healthy and runs until it is stopped. Each container of a task has its
//! own image, so a `fleeting` sidecar keeps crashing beside a healthy main container. Commands
//! succeed at once, except for `false` and `sleep SECONDS`.
//!
//! In a Kubernetes pod, init containers exit with 0 at once. So do the containers of Jobs, and of
//! Pods that are not always restarted. Every host path exists.
//!
//! Removing a network blocks forever if its name contains `hang-remove`, and fails if it contains
//! `in-use`.
//!
//! Volumes are real directories: `fake-volumes/NAME/_data`, next to the engine's file.
//!
//! A test can make the engine of another process fail, by creating a file next to the engine's own
//! with the extension `down` or `hung`. Its containers keep running meanwhile, unless there is also a
//! file with the extension `crashed`. A file with the extension `ports` adds containers that are not
//! tasks, with a name and a published TCP port on each line.
//!
//! A file with the extension `held` makes calls wait for as long as it has a line for them: `start IMAGE`,
//! `stop IMAGE`, `create-volume NAME` or `list-users VOLUME`. A part of the name is enough.

mod calls;
mod outside;
mod probes;
mod state;
mod traffic;
mod volumes;

use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use swarmr_io::clock::{Clock as _, SystemClock};
use swarmr_spec::TaskId;
use swarmr_spec::network::Subnet;
use tokio::sync::{broadcast, watch};

use crate::{ContainerView, EventKind, Health, LABEL_TASK, Phase, RuntimeError, RuntimeEvent};
use state::{FakeContainer, FakeState};
use volumes::FakeVolumes;

/// How long a `fleeting` container runs.
const FLEETING_RUN_TIME: Duration = Duration::from_secs(3);
/// Capacity of the event channel. A watcher that falls further behind is disconnected and must
/// resync.
const EVENT_CHANNEL_CAPACITY: usize = 1024;
/// Interval at which a hung engine checks whether it may continue.
const POLL_HUNG: Duration = Duration::from_millis(100);

/// A handle to a fake engine.
#[derive(Debug, Clone)]
pub struct FakeRuntime {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    state: Mutex<FakeState>,
    /// Broadcasts events to watchers. `None` while the engine is down.
    events: Mutex<Option<broadcast::Sender<RuntimeEvent>>>,
    file: Option<PathBuf>,
    /// Whether the file with the extension `down` existed at the last call.
    is_marked_down: AtomicBool,
    volumes: FakeVolumes,
    delays: Delays,
    listeners: Mutex<FakeListeners>,
    history: Mutex<VecDeque<String>>,
    /// Signalled when a client connects, which it does to every container.
    arrivals: watch::Sender<()>,
    /// The time from which containers' resource counters accumulate.
    since: Instant,
}

/// The ports that containers appear to listen on.
#[derive(Debug, Clone, Default)]
enum FakeListeners {
    #[default]
    Everything,
    Ports(BTreeSet<u16>),
    OverIpv4(BTreeSet<u16>),
    /// Every port is open, and this many connections of probes wait to be accepted.
    NotAccepting(usize),
    /// This task exits just before its ports are checked, and the engine notices shortly after.
    ExitsBeforeListening(TaskId),
}

/// Simulated latencies of engine calls.
#[derive(Debug, Clone, Copy, Default)]
pub struct Delays {
    pub create: Duration,
    pub start: Duration,
}

impl Default for FakeRuntime {
    fn default() -> Self {
        Self::new(Delays::default())
    }
}

impl FakeRuntime {
    /// Creates an empty engine that exists only in memory.
    pub fn new(delays: Delays) -> Self {
        Self::with(FakeState::default(), None, delays)
    }

    /// Opens an engine whose state is stored in a file, so that its containers survive `kill -9` of
    /// the process as real ones do. A missing file gives an empty engine.
    pub fn open(file: PathBuf, delays: Delays) -> std::io::Result<Self> {
        let state = FakeState::read(&file)?;
        Ok(Self::with(state, Some(file), delays))
    }

    fn with(state: FakeState, file: Option<PathBuf>, delays: Delays) -> Self {
        Self {
            inner: Arc::new(Inner {
                state: Mutex::new(state),
                events: Mutex::new(Some(broadcast::Sender::new(EVENT_CHANNEL_CAPACITY))),
                volumes: match &file {
                    Some(file) => FakeVolumes::Persistent(file.with_file_name("fake-volumes")),
                    None => FakeVolumes::Temporary(OnceLock::new()),
                },
                file,
                is_marked_down: AtomicBool::new(false),
                delays,
                listeners: Mutex::default(),
                history: Mutex::default(),
                arrivals: watch::Sender::default(),
                since: Instant::now(),
            }),
        }
    }

    /// Makes the engine unavailable. Its containers keep running with `live_restore`, and are
    /// killed otherwise.
    pub fn go_down(&self, live_restore: bool) {
        lock(&self.inner.events).take();
        if !live_restore {
            self.change(|state| {
                for container in state.containers.values_mut().filter(|it| it.is_running()) {
                    container.phase = exited(137);
                }
            });
        }
    }

    /// Shuts the engine down gracefully. The engine signals its running containers, which exit with
    /// code 0.
    pub fn shut_down(&self) {
        let events = lock(&self.inner.events).take();
        self.change(|state| {
            for container in state.containers.values_mut() {
                container.exit.precedes_engine = true;
                if !container.is_running() {
                    continue;
                }
                container.phase = exited(0);
                container.exit.finished_at = SystemClock.now();
                if let Some(events) = &events {
                    // Sending fails only if there is no subscriber, which is harmless.
                    let _ = events.send(RuntimeEvent {
                        container: container.id.clone(),
                        task: container.task(),
                        kind: EventKind::Signalled,
                    });
                }
            }
        });
    }

    /// Makes the engine available again.
    pub fn come_back(&self) {
        lock(&self.inner.events)
            .get_or_insert_with(|| broadcast::Sender::new(EVENT_CHANNEL_CAPACITY));
    }

    /// Makes all containers of a task exit with `code`.
    pub fn exit(&self, task: TaskId, code: i64) {
        self.set_phase(task, exited(code), EventKind::Exited);
    }

    /// Like [`Self::exit`], but without an event, as on an engine that is behind with them.
    pub fn exit_unnoticed(&self, task: TaskId, code: i64) {
        self.change(|state| {
            let containers = state.containers.values_mut();
            for container in containers.filter(|it| it.task() == Some(task)) {
                container.phase = exited(code);
            }
        });
    }

    /// Sets the health status of a task's container.
    pub fn set_health(&self, task: TaskId, health: Health) {
        self.set_phase(task, Phase::Running(health), EventKind::HealthChanged);
    }

    /// Sets the ports that all containers listen on. By default they listen on every port.
    pub fn listen(&self, ports: impl IntoIterator<Item = u16>) {
        *lock(&self.inner.listeners) = FakeListeners::Ports(ports.into_iter().collect());
    }

    /// Like `listen`, but over IPv4 only.
    pub fn listen_over_ipv4(&self, ports: impl IntoIterator<Item = u16>) {
        *lock(&self.inner.listeners) = FakeListeners::OverIpv4(ports.into_iter().collect());
    }

    /// Makes all containers listen on every port, but accept no connection.
    pub fn listen_without_accepting(&self) {
        *lock(&self.inner.listeners) = FakeListeners::NotAccepting(0);
    }

    /// Makes a task's container exit just before its listening ports are checked.
    pub fn end_before_listening(&self, task: TaskId) {
        *lock(&self.inner.listeners) = FakeListeners::ExitsBeforeListening(task);
    }

    /// Removes a task's container without the agent's involvement, as a user might.
    pub fn remove_behind_our_back(&self, task: TaskId) {
        let ids = self.ids_of(task);
        self.change(|state| state.containers.retain(|id, _| !ids.contains(id)));
        for id in ids {
            self.emit(&id, Some(task), EventKind::Removed);
        }
    }

    /// Disconnects a task's containers from all networks, as a user might.
    pub fn disconnect(&self, task: TaskId) {
        self.change(|state| {
            let containers = state.containers.values_mut();
            for container in containers.filter(|it| it.task() == Some(task)) {
                container.addresses.clear();
            }
        });
    }

    /// Simulates an unrelated local network that uses `subnet`.
    pub fn occupy(&self, subnet: Subnet) {
        self.change(|state| state.foreign_subnets.push(subnet));
    }

    /// Returns all containers in creation order.
    pub fn containers(&self) -> Vec<ContainerView> {
        let state = lock(&self.inner.state);
        state.containers.values().map(FakeContainer::view).collect()
    }

    /// Returns the number of running containers.
    pub fn running(&self) -> usize {
        let state = lock(&self.inner.state);
        state
            .containers
            .values()
            .filter(|it| it.is_running())
            .count()
    }

    /// Returns the names of all networks.
    pub fn networks(&self) -> Vec<String> {
        lock(&self.inner.state).networks.keys().cloned().collect()
    }

    /// Returns the total number of containers ever created.
    pub fn created(&self) -> u64 {
        lock(&self.inner.state).created
    }

    fn anonymous_volumes(&self, container: &str) -> Vec<String> {
        let state = lock(&self.inner.state);
        let found = state.find(container).into_iter();
        let names = found.flat_map(|it| it.setup.anonymous_volumes.values());
        names.cloned().collect()
    }

    fn ids_of(&self, task: TaskId) -> Vec<String> {
        let state = lock(&self.inner.state);
        state
            .containers
            .values()
            .filter(|container| container.task() == Some(task))
            .map(|container| container.id.clone())
            .collect()
    }

    fn set_phase(&self, task: TaskId, phase: Phase, kind: EventKind) {
        for id in self.ids_of(task) {
            self.change(|state| {
                if let Some(container) = state.containers.get_mut(&id) {
                    container.phase = phase.clone();
                }
            });
            self.emit(&id, Some(task), kind);
        }
    }

    async fn exit_after_delay(
        self,
        container: String,
        task: Option<TaskId>,
        delay: Duration,
        code: i64,
    ) {
        tokio::time::sleep(delay).await;
        let ended = self.change(|state| {
            let found = state.containers.get_mut(&container);
            let running = found.filter(|it| it.is_running());
            running.map(|it| it.phase = exited(code)).is_some()
        });
        if ended {
            self.emit(&container, task, EventKind::Exited);
        }
    }

    fn emit(&self, container: &str, task: Option<TaskId>, kind: EventKind) {
        if let Some(events) = &*lock(&self.inner.events) {
            // Sending fails only if there is no subscriber, which is harmless.
            let _ = events.send(RuntimeEvent {
                container: container.to_owned(),
                task,
                kind,
            });
        }
    }

    /// Waits while the engine is hung, and fails while it is down.
    async fn wait_until_available(&self) -> Result<(), RuntimeError> {
        if let Some(file) = &self.inner.file {
            while file.with_extension("hung").exists() {
                tokio::time::sleep(POLL_HUNG).await;
            }
            let is_down = file.with_extension("down").exists();
            match (
                self.inner.is_marked_down.swap(is_down, Ordering::Relaxed),
                is_down,
            ) {
                (false, true) => self.go_down(!file.with_extension("crashed").exists()),
                (true, false) => self.come_back(),
                _ => {}
            }
        }
        self.check_available()
    }

    /// Waits while the file with the extension `held` names this call.
    async fn wait_while_held(&self, call: &str, subject: &str) {
        let Some(file) = &self.inner.file else {
            return;
        };
        let is_held = || {
            let text = std::fs::read_to_string(file.with_extension("held")).unwrap_or_default();
            let mut lines = text.lines().filter_map(|line| line.split_once(' '));
            lines.any(|(held, part)| held == call && subject.contains(part))
        };
        while is_held() {
            tokio::time::sleep(POLL_HUNG).await;
        }
    }

    fn check_available(&self) -> Result<(), RuntimeError> {
        match &*lock(&self.inner.events) {
            Some(_) => Ok(()),
            None => Err(RuntimeError::Unavailable("connection refused".to_owned())),
        }
    }

    fn change<T>(&self, change: impl FnOnce(&mut FakeState) -> T) -> T {
        let mut state = lock(&self.inner.state);
        let result = change(&mut state);
        if let Some(file) = &self.inner.file
            && let Err(error) = state.write(file)
        {
            tracing::error!(%error, path = %file.display(), "cannot write the fake engine's state");
        }
        result
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Every critical section leaves the tables consistent, so poisoning can be ignored.
    mutex.lock()
}

const fn exited(code: i64) -> Phase {
    Phase::Exited {
        code,
        out_of_memory: false,
        error: String::new(),
    }
}

/// Returns whether the host name that follows `marker` in an image's name is this host's. `None` if the
/// name has no such marker.
fn names_this_host(image: &str, marker: &str) -> Option<bool> {
    let host = image.split_once(marker)?.1.split(':').next()?;
    let own = std::fs::read_to_string("/proc/sys/kernel/hostname");
    Some(own.is_ok_and(|own| own.trim() == host))
}

fn no_such_container(container: &str) -> RuntimeError {
    RuntimeError::NoSuchContainer(format!("No such container: {container}"))
}

impl FakeContainer {
    fn task(&self) -> Option<TaskId> {
        self.labels.get(LABEL_TASK)?.parse().ok()
    }
}
