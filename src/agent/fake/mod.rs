//! A container engine that only pretends: for tests, and for `--engine fake`.
//!
//! It keeps the promises of a real one, as the conformance suite checks on both. Clones share one
//! engine, so it outlives an agent; opened with a file it outlives the process too. What a
//! container does follows from its image's name:
//!
//! | name contains | the container |
//! |---|---|
//! | `broken` | exits with 1 as soon as it is started |
//! | `once` | exits with 0 as soon as it is started |
//! | `fleeting` | exits with 1 after three seconds |
//! | `unstartable` | cannot be started |
//! | `unhealthy`, `starting` | has that health, if its spec has a health check |
//! | `stubborn` | ignores its stop signal |
//! | `missing` | is of an image that no registry has |
//! | `private` | is of an image that its registry gives only to those who log in |
//! | `private-WORD` | the same, with that password |
//! | `hang-create`, `hang-start`, `hang-stop` | never lets that call return |
//! | `busy-PERCENT` | uses so much of a core |
//! | `queue-LENGTH` | tells of a `queue` of that length |
//! | `process-PID` | is that process: the kernel says what it uses. 0 is none, and not measured |
//!
//! Everything else runs until it is stopped, and is healthy.
//!
//! Volumes are real directories: `fake-volumes/NAME/_data`, beside the engine's file.

mod calls;
mod state;
mod volumes;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::broadcast;

use super::runtime::{
    ContainerView, EventKind, Health, LABEL_TASK, Phase, RuntimeError, RuntimeEvent,
};
use crate::clock::{Clock as _, SystemClock};
use crate::spec::TaskId;
use crate::spec::network::Subnet;

use state::{FakeContainer, FakeState};
use volumes::FakeVolumes;

/// How long a `fleeting` container runs.
const FLEETING: Duration = Duration::from_secs(3);
/// Events that a slow watcher may miss before it is told to look again.
const EVENTS: usize = 1024;

/// A handle on a pretended engine.
#[derive(Debug, Clone)]
pub struct FakeRuntime {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    state: Mutex<FakeState>,
    /// `None` while the engine is down.
    events: Mutex<Option<broadcast::Sender<RuntimeEvent>>>,
    file: Option<PathBuf>,
    volumes: FakeVolumes,
    delays: Delays,
    listened: Mutex<Listened>,
    /// Containers count what they use from then on.
    since: Instant,
}

/// What is seen of the containers' ports.
#[derive(Debug, Clone, Default)]
enum Listened {
    #[default]
    Everything,
    Ports(BTreeSet<u16>),
    OverIpv4(BTreeSet<u16>),
    /// This task ends just before it is looked at, and the engine knows of it a little later.
    TooLate(TaskId),
}

/// How long calls take.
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
    /// An engine without containers, gone with the process.
    pub fn new(delays: Delays) -> Self {
        Self::with(FakeState::default(), None, delays)
    }

    /// An engine whose containers are kept in a file, so that they survive `kill -9` of the
    /// process as those of a real engine do. A file that is absent is an engine without any.
    pub fn open(file: PathBuf, delays: Delays) -> std::io::Result<Self> {
        let state = FakeState::read(&file)?;
        Ok(Self::with(state, Some(file), delays))
    }

    fn with(state: FakeState, file: Option<PathBuf>, delays: Delays) -> Self {
        Self {
            inner: Arc::new(Inner {
                state: Mutex::new(state),
                events: Mutex::new(Some(broadcast::Sender::new(EVENTS))),
                volumes: match &file {
                    Some(file) => FakeVolumes::Persistent(file.with_file_name("fake-volumes")),
                    None => FakeVolumes::Temporary(OnceLock::new()),
                },
                file,
                delays,
                listened: Mutex::default(),
                since: Instant::now(),
            }),
        }
    }

    /// The engine goes away. With `live_restore` its containers go on running, without it they
    /// are killed.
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

    /// The engine shuts down in order: it signals its containers, which exit with 0.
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
                    // There may be no subscriber.
                    let _ = events.send(RuntimeEvent {
                        container: container.id.clone(),
                        task: container.task(),
                        kind: EventKind::Signalled,
                    });
                }
            }
        });
    }

    /// The engine answers again.
    pub fn come_back(&self) {
        lock(&self.inner.events).get_or_insert_with(|| broadcast::Sender::new(EVENTS));
    }

    /// A task's container ends by itself.
    pub fn exit(&self, task: TaskId, code: i64) {
        self.set_phase(task, exited(code), EventKind::Exited);
    }

    /// A task's container is found healthy or not.
    pub fn set_health(&self, task: TaskId, health: Health) {
        self.set_phase(task, Phase::Running(health), EventKind::HealthChanged);
    }

    /// What all containers listen on from now on; before that, everything.
    pub fn listen(&self, ports: impl IntoIterator<Item = u16>) {
        *lock(&self.inner.listened) = Listened::Ports(ports.into_iter().collect());
    }

    /// The same, over IPv4 only.
    pub fn listen_over_ipv4(&self, ports: impl IntoIterator<Item = u16>) {
        *lock(&self.inner.listened) = Listened::OverIpv4(ports.into_iter().collect());
    }

    /// A task's container ends just before it is looked at whether it listens.
    pub fn end_before_listening(&self, task: TaskId) {
        *lock(&self.inner.listened) = Listened::TooLate(task);
    }

    /// Somebody removes a task's container by hand.
    pub fn remove_behind_our_back(&self, task: TaskId) {
        let ids = self.ids_of(task);
        self.change(|state| state.containers.retain(|id, _| !ids.contains(id)));
        for id in ids {
            self.tell(&id, Some(task), EventKind::Removed);
        }
    }

    /// A local network that is none of ours takes a subnet.
    pub fn occupy(&self, subnet: Subnet) {
        self.change(|state| state.foreign_subnets.push(subnet));
    }

    /// Every container, in the order of their creation.
    pub fn containers(&self) -> Vec<ContainerView> {
        let state = lock(&self.inner.state);
        state.containers.values().map(FakeContainer::view).collect()
    }

    /// The containers that run.
    pub fn running(&self) -> usize {
        let state = lock(&self.inner.state);
        state
            .containers
            .values()
            .filter(|it| it.is_running())
            .count()
    }

    /// Names of the networks.
    pub fn networks(&self) -> Vec<String> {
        lock(&self.inner.state).networks.keys().cloned().collect()
    }

    /// How many containers were ever created.
    pub fn created(&self) -> u64 {
        lock(&self.inner.state).created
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
            self.tell(&id, Some(task), kind);
        }
    }

    async fn end_soon(self, container: String, task: Option<TaskId>) {
        tokio::time::sleep(FLEETING).await;
        let ended = self.change(|state| {
            let found = state.containers.get_mut(&container);
            let running = found.filter(|it| it.is_running());
            running.map(|it| it.phase = exited(1)).is_some()
        });
        if ended {
            self.tell(&container, task, EventKind::Exited);
        }
    }

    fn tell(&self, container: &str, task: Option<TaskId>, kind: EventKind) {
        if let Some(events) = &*lock(&self.inner.events) {
            // Nobody may be watching.
            let _ = events.send(RuntimeEvent {
                container: container.to_owned(),
                task,
                kind,
            });
        }
    }

    fn check_up(&self) -> Result<(), RuntimeError> {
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
            tracing::error!(%error, path = %file.display(), "cannot be written");
        }
        result
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Every critical section leaves the tables whole.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

const fn exited(code: i64) -> Phase {
    Phase::Exited {
        code,
        out_of_memory: false,
        error: String::new(),
    }
}

fn no_such(container: &str) -> RuntimeError {
    RuntimeError::NoSuchContainer(format!("No such container: {container}"))
}

impl FakeContainer {
    fn task(&self) -> Option<TaskId> {
        self.labels.get(LABEL_TASK)?.parse().ok()
    }
}
