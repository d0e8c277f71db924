//! The pause of a snapshot, in which the last changes are copied.
//!
//! Everything slow happens before it. It runs in its own task, so the containers resume even if the
//! caller goes away, and a timer ends it even if the copy is stuck in a system call.

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use swarmr_net::thaw::DesiredThaw;
use swarmr_os::freezer::Freezer;
use swarmr_protocol::volume::VolumeUser;
use swarmr_runtime::counters::kernel::Kernel;
use swarmr_spec::Timestamp;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::tree::Proceed;
use super::{Capture, SnapshotError, Work};
use crate::task::idle::KeepAwake;
use crate::volumes::Volumes;
use crate::volumes::pause::Pause;

/// How much later than the daemon the data plane ends a pause.
const THAW_MARGIN: Duration = Duration::from_millis(250);
/// Number of copies in one pause, if something still changes the volume.
const TRIES: usize = 3;
/// How long the end of a pause is remembered for the probes that it may have failed.
const RESUMED_MEMORY: Duration = Duration::from_secs(600);

/// The containers to pause, by the means that works for them.
#[derive(Default)]
struct Containers {
    frozen_directly: Vec<FreezableContainer>,
    paused_by_engine: Vec<VolumeUser>,
    /// Whether this process cannot see which files one of them has open.
    has_hidden_files: bool,
}

struct FreezableContainer {
    name: String,
    freezer: Freezer,
}

/// Keeps the containers paused until the other nodes of a snapshot have copied too.
pub(super) struct Rendezvous {
    pub(super) copied: oneshot::Sender<()>,
    pub(super) resume: oneshot::Receiver<()>,
}

async fn wait_for_others(rendezvous: Option<Rendezvous>) -> Result<(), SnapshotError> {
    let Some(Rendezvous { copied, resume }) = rendezvous else {
        return Ok(());
    };
    // A caller that has gone has dropped both channels.
    let _ = copied.send(());
    resume.await.map_err(|_| SnapshotError::Interrupted)
}

impl Volumes {
    /// Completes the prepared trees while `users` are paused.
    pub(super) async fn capture(
        self: Arc<Self>,
        mut work: Work,
        users: Vec<VolumeUser>,
        max_pause: Duration,
        rendezvous: Option<Rendezvous>,
    ) -> Result<(Work, Capture), SnapshotError> {
        if users.is_empty() {
            let taken_at = self.clock.now();
            let began = Instant::now();
            let work = work.run(Work::finish).await?;
            wait_for_others(rendezvous).await?;
            let capture = work.capture(taken_at, began, Duration::ZERO);
            return Ok((work, capture));
        }
        let has_reflinks = work.has_reflinks;
        let _awake = self.keep_awake(&users).await?;
        let containers = self.find_freezers(&users).await?;
        if containers.has_hidden_files {
            work.preparations.clear();
        }
        let mut pause = self.pauser.begin_snapshot().await;
        let armed = self.arm(&mut pause, &containers, max_pause).await;
        self.snapshots.resumed.send_modify(|resumed| {
            resumed.retain(|_, at| at.is_none_or(|at| at.elapsed() < RESUMED_MEMORY));
            resumed.extend(users.iter().map(|user| (user.id.clone(), None)));
        });
        let began = Instant::now();
        let copying = async {
            armed?;
            let too_long = || SnapshotError::PauseTooLong {
                max_pause,
                has_reflinks,
            };
            let copied = self.copy_paused(work, &mut pause, &containers, rendezvous);
            let copied = timeout(max_pause, copied).await;
            // A timeout lets a future finish that is ready when it is polled late.
            let in_time = copied.ok().filter(|_| began.elapsed() <= max_pause);
            in_time.ok_or_else(too_long)?
        };
        let copied = self.stop.run_until_cancelled(copying).await;
        pause.resume().await;
        let length = began.elapsed();
        self.snapshots.resumed.send_modify(|resumed| {
            let now = Some(Instant::now());
            resumed.extend(users.iter().map(|user| (user.id.clone(), now)));
        });
        // The timer is cancelled before the next pause may begin.
        if !containers.frozen_directly.is_empty()
            && let Err(error) = self.schedule_thaw(DesiredThaw::default()).await
        {
            tracing::warn!(%error, "cannot cancel the timer of a snapshot's pause");
        }
        drop(pause);
        let (work, taken_at) = copied.ok_or(SnapshotError::Interrupted)??;
        let capture = work.capture(taken_at, began, length);
        Ok((work, capture))
    }

    /// Resumes idle tasks, so that no client can resume one in the middle of a snapshot.
    pub(super) async fn keep_awake(
        &self,
        users: &[VolumeUser],
    ) -> Result<KeepAwake, SnapshotError> {
        let tasks = users.iter().filter_map(|user| user.task).collect();
        let awake = self.statuses.idle.keep_awake(tasks).await;
        awake.map_err(|error| SnapshotError::Pause(error.to_string()))
    }

    /// Waits while a snapshot pauses this container, and returns when the last such pause ended.
    pub(crate) async fn resumed_at(&self, container: &str) -> Option<Instant> {
        let mut updates = self.snapshots.resumed.subscribe();
        let resumed = updates
            .wait_for(|all| all.get(container) != Some(&None))
            .await;
        let resumed = resumed.ok()?;
        resumed.get(container).copied().flatten()
    }

    async fn find_freezers(&self, users: &[VolumeUser]) -> Result<Containers, SnapshotError> {
        let mut containers = Containers::default();
        for user in users {
            let view = self.runtime.inspect(&user.id).await?;
            let maps = view.as_ref().map(|view| format!("/proc/{}/maps", view.pid));
            let path = view.and_then(|view| Kernel::default().freezer(&view.id, view.pid));
            // Without a cgroup of that name, the process ID is of another namespace.
            containers.has_hidden_files |=
                path.is_none() || maps.is_none_or(|maps| File::open(maps).is_err());
            match path.map(Freezer).filter(Freezer::is_writable) {
                Some(freezer) => containers.frozen_directly.push(FreezableContainer {
                    name: user.name.clone(),
                    freezer,
                }),
                None => containers.paused_by_engine.push(user.clone()),
            }
        }
        Ok(containers)
    }

    /// Makes sure that the containers resume if this process dies in the pause.
    async fn arm(
        &self,
        pause: &mut Pause<'_>,
        containers: &Containers,
        max_pause: Duration,
    ) -> Result<(), SnapshotError> {
        // A container that a user or a backup has paused stays paused.
        let freezers = containers
            .frozen_directly
            .iter()
            .map(|it| it.freezer.clone());
        let freezers: Vec<Freezer> = freezers
            .filter(|freezer| !freezer.is_frozen().unwrap_or(false))
            .collect();
        if freezers.is_empty() {
            return Ok(());
        }
        let thaw = DesiredThaw {
            freezers: freezers.iter().map(|it| it.0.clone()).collect(),
            after_millis: u32::try_from((max_pause + THAW_MARGIN).as_millis()).unwrap_or(u32::MAX),
        };
        let registered = pause.register(freezers);
        registered
            .map_err(|error| SnapshotError::Pause(format!("cannot list them on disk: {error}")))?;
        self.schedule_thaw(thaw).await
    }

    async fn schedule_thaw(&self, thaw: DesiredThaw) -> Result<(), SnapshotError> {
        let Some(connections) = self.snapshots.connections.get() else {
            return Ok(());
        };
        let scheduled = connections.driver.schedule_thaw(thaw).await;
        scheduled.map_err(|error| SnapshotError::Pause(error.to_string()))
    }

    async fn copy_paused(
        &self,
        work: Work,
        pause: &mut Pause<'_>,
        containers: &Containers,
        rendezvous: Option<Rendezvous>,
    ) -> Result<(Work, Timestamp), SnapshotError> {
        let paused = pause.pause_in_engine(&containers.paused_by_engine).await;
        paused.map_err(|error| SnapshotError::Pause(format!("{error:#}")))?;
        let frozen = pause.freeze().await;
        frozen.map_err(|error| SnapshotError::Pause(error.to_string()))?;
        let taken_at = self.clock.now();
        let work = work.run(Work::finish).await?;
        wait_for_others(rendezvous).await?;
        // A container whose cgroup is gone has exited.
        let is_running = |it: &&FreezableContainer| !it.freezer.is_frozen().unwrap_or(true);
        match containers.frozen_directly.iter().find(is_running) {
            Some(container) => Err(SnapshotError::NotPaused(container.name.clone())),
            None => Ok((work, taken_at)),
        }
    }
}

impl Work {
    /// Copies all volumes, and then checks that none has changed. That makes them consistent with
    /// each other, and detects writers that the engine does not know, such as processes on the host.
    fn finish(&mut self, proceed: Proceed<'_>) -> Result<(), SnapshotError> {
        let mut tries = 0;
        loop {
            for (tree, paths) in self.trees.iter_mut().zip(&self.paths) {
                tree.finish(paths, proceed)?;
            }
            tries += 1;
            let mut trees = self.trees.iter().zip(&self.paths);
            match trees.try_for_each(|(tree, paths)| tree.check_unchanged(paths, proceed)) {
                Err(SnapshotError::OtherWriter { .. }) if tries < TRIES => {}
                checked => return checked,
            }
        }
    }

    fn capture(&self, taken_at: Timestamp, instant: Instant, pause: Duration) -> Capture {
        Capture {
            taken_at,
            instant,
            pause,
            origins: self.origins.clone(),
        }
    }
}
