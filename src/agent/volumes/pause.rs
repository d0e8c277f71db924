//! Pauses containers during a backup. Their IDs are written to a file, so that the daemon can
//! unpause them at its next start if it is killed.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use anyhow::Context as _;
use swarmr_os::file::{PRIVATE, write_atomically};
use swarmr_protocol::volume::VolumeUser;
use swarmr_runtime::Runtime;
use tokio::sync::{Mutex, MutexGuard};

use super::Conflict;
use crate::backoff::Backoff;

const RETRY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));

#[derive(Debug)]
pub(super) struct Pauser {
    runtime: Arc<dyn Runtime>,
    /// The path of the file that lists the paused containers, one ID per line. Only one backup at a
    /// time holds this lock, because a container may mount two volumes.
    file: Mutex<PathBuf>,
}

/// A guard that allows one backup to pause containers. The holder must call [`Self::end`] to
/// unpause them.
pub(super) struct Pause<'a> {
    runtime: &'a dyn Runtime,
    file: MutexGuard<'a, PathBuf>,
    paused: Vec<String>,
}

impl Pauser {
    pub(super) fn new(runtime: Arc<dyn Runtime>, file: PathBuf) -> Self {
        let file = Mutex::new(file);
        Self { runtime, file }
    }

    pub(super) fn begin(&self) -> Result<Pause<'_>, Conflict> {
        Ok(Pause {
            runtime: &*self.runtime,
            file: self.file.try_lock().map_err(|_| Conflict::Paused)?,
            paused: Vec::new(),
        })
    }

    pub(super) async fn recover(&self) {
        let file = self.file.lock().await;
        let listed = fs::read_to_string(&*file).unwrap_or_default();
        let pause = Pause {
            runtime: &*self.runtime,
            file,
            paused: listed.lines().map(str::to_owned).collect(),
        };
        pause.end().await;
    }
}

impl Pause<'_> {
    pub(super) async fn pause(&mut self, containers: &[VolumeUser]) -> anyhow::Result<()> {
        for container in containers {
            let context = || format!("cannot pause container {}", container.name);
            self.paused.push(container.id.clone());
            self.save().with_context(context)?;
            let paused = self.runtime.set_paused(&container.id, true).await;
            if !paused.with_context(context)? {
                // The container was already paused by a user, so do not unpause it afterwards.
                self.paused.pop();
            }
        }
        Ok(())
    }

    /// Writes the list of paused containers. No fsync is needed, because no container is still
    /// paused after a power loss.
    fn save(&self) -> io::Result<()> {
        write_atomically(&self.file, PRIVATE, self.paused.join("\n").as_bytes())
    }

    /// Unpauses the containers, retrying while the engine is unavailable.
    pub(super) async fn end(self) {
        let mut backoff = Backoff::new(RETRY.0, RETRY.1);
        for container in &self.paused {
            while let Err(error) = self.runtime.set_paused(container, false).await {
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
}
