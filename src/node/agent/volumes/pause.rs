//! Pauses containers for a tar archive or a snapshot. They are listed in a file, so that the daemon
//! can unpause them at its next start if it is killed.
//!
//! A long pause goes through the engine, so that users see it. A snapshot's pause freezes the
//! cgroups directly where it can: that is faster, leaves the engine's health checks running, and
//! can be undone without the engine.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use anyhow::Context as _;
use swarmr_os::file::{PRIVATE, write_atomically};
use swarmr_os::freezer::Freezer;
use swarmr_protocol::volume::VolumeUser;
use swarmr_runtime::Runtime;
use tokio::sync::{Mutex, MutexGuard};

use super::Conflict;
use crate::backoff::Backoff;

const RETRY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));
/// Interval between checks of whether all processes have stopped.
const FREEZE_POLL: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(super) struct Pauser {
    runtime: Arc<dyn Runtime>,
    /// The path of the file that lists the paused containers, one ID per line. Only one backup at a
    /// time holds this lock, because a container may mount two volumes.
    file: Mutex<PathBuf>,
    /// The same for snapshots, which must not wait for a backup. A line may also be the path of a
    /// freezer.
    snapshot_file: Mutex<PathBuf>,
}

/// A guard that allows one backup or snapshot to pause containers. The holder must call
/// [`Self::end`] to unpause them.
pub(super) struct Pause<'a> {
    pauser: &'a Pauser,
    file: MutexGuard<'a, PathBuf>,
    paused: Vec<String>,
    frozen: Vec<Freezer>,
}

impl Pauser {
    pub(super) fn new(runtime: Arc<dyn Runtime>, file: PathBuf) -> Self {
        Self {
            runtime,
            snapshot_file: Mutex::new(file.with_extension("snapshot")),
            file: Mutex::new(file),
        }
    }

    pub(super) fn begin(&self) -> Result<Pause<'_>, Conflict> {
        let file = self.file.try_lock().map_err(|_| Conflict::Paused)?;
        Ok(self.pause_with(file))
    }

    /// Waits until the pauses of other snapshots have ended.
    pub(super) async fn begin_snapshot(&self) -> Pause<'_> {
        self.pause_with(self.snapshot_file.lock().await)
    }

    const fn pause_with<'a>(&'a self, file: MutexGuard<'a, PathBuf>) -> Pause<'a> {
        Pause {
            pauser: self,
            file,
            paused: Vec::new(),
            frozen: Vec::new(),
        }
    }

    pub(super) async fn recover(&self) {
        for file in [&self.snapshot_file, &self.file] {
            let mut pause = self.pause_with(file.lock().await);
            for line in fs::read_to_string(&*pause.file).unwrap_or_default().lines() {
                if line.starts_with('/') {
                    pause.frozen.push(Freezer(line.into()));
                } else {
                    pause.paused.push(line.to_owned());
                }
            }
            pause.end().await;
        }
    }
}

impl Pause<'_> {
    /// Pauses containers for a backup.
    pub(super) async fn pause(&mut self, containers: &[VolumeUser]) -> anyhow::Result<()> {
        // A snapshot's pause would be taken for a user's, and end in the middle of the backup.
        let pauser = self.pauser;
        let _no_snapshot = pauser.snapshot_file.lock().await;
        self.pause_in_engine(containers).await
    }

    pub(super) async fn pause_in_engine(
        &mut self,
        containers: &[VolumeUser],
    ) -> anyhow::Result<()> {
        for container in containers {
            let context = || format!("cannot pause container {}", container.name);
            self.paused.push(container.id.clone());
            self.save().with_context(context)?;
            let paused = self.pauser.runtime.set_paused(&container.id, true).await;
            if !paused.with_context(context)? {
                // The container was already paused by a user, so do not unpause it afterwards.
                self.paused.pop();
                self.save().with_context(context)?;
            }
        }
        Ok(())
    }

    /// Lists the freezers that [`Self::freeze`] will use. They are thawed afterwards in any case.
    pub(super) fn register(&mut self, freezers: Vec<Freezer>) -> io::Result<()> {
        self.frozen = freezers;
        // No container is still frozen after a power loss, and a flush here would delay the pause.
        fs::write(&*self.file, self.listing())
    }

    /// Returns when all processes have stopped, or their containers have exited.
    pub(super) async fn freeze(&self) -> io::Result<()> {
        let mut running: Vec<&Freezer> = self.frozen.iter().collect();
        while !running.is_empty() {
            for freezer in std::mem::take(&mut running) {
                match freezer.freeze().and_then(|()| freezer.is_frozen()) {
                    Ok(true) => {}
                    Ok(false) => running.push(freezer),
                    Err(_) if !freezer.0.exists() => {}
                    Err(error) => return Err(error),
                }
            }
            if !running.is_empty() {
                tokio::time::sleep(FREEZE_POLL).await;
            }
        }
        Ok(())
    }

    fn listing(&self) -> String {
        let frozen = self.frozen.iter().map(|it| it.0.display().to_string());
        let lines: Vec<String> = frozen.chain(self.paused.iter().cloned()).collect();
        lines.join("\n")
    }

    fn save(&self) -> io::Result<()> {
        write_atomically(&self.file, PRIVATE, self.listing().as_bytes())
    }

    /// Unpauses the containers, retrying while the engine is unavailable.
    pub(super) async fn resume(&mut self) {
        for freezer in std::mem::take(&mut self.frozen) {
            if let Err(error) = freezer.thaw() {
                tracing::error!(path = %freezer.0.display(), %error, "cannot unpause a container");
            }
        }
        let mut backoff = Backoff::new(RETRY.0, RETRY.1);
        for container in std::mem::take(&mut self.paused) {
            while let Err(error) = self.pauser.runtime.set_paused(&container, false).await {
                if !error.is_passing() {
                    tracing::warn!(container, %error, "cannot unpause a container");
                    break;
                }
                tokio::time::sleep(backoff.pause()).await;
            }
        }
        // The file exists only if a container was paused, so ignore the error.
        let _ = fs::remove_file(&*self.file);
    }

    /// Unpauses the containers, and lets the next pause begin.
    pub(super) async fn end(mut self) {
        self.resume().await;
    }
}
