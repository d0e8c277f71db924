//! The logs of removed containers. The engine deletes a log with its container, so the agent removes
//! containers only through [`RetainedLogs::remove_container`], which copies the log first, and has a
//! [`VolumeKeeper`] set the data of anonymous volumes aside.
//!
//! A log is stored in parts, one file each: a line of JSON that describes the part, and then its entries.
//! `index` (pure) decides which parts are deleted.

mod index;
#[cfg(test)]
mod tests;

use std::fs::{self, DirBuilder, File};
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::{BufMut as _, Bytes};
use futures::TryStreamExt as _;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use swarmr_io::clock::Clock;
use swarmr_protocol::logs::{LogFilter, LogOwner, LogPart, RetainedLog};
use swarmr_runtime::{
    ContainerSetup, ContainerView, LABEL_NAMESPACE, LABEL_REVISION, LABEL_TASK, LogEntry, Phase,
    Runtime, RuntimeError,
};
use swarmr_spec::container::{LABEL_CONTAINER, LABEL_SANDBOX};
use swarmr_spec::service::STACK_LABEL;
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::objects::task::TaskState;
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use self::index::{Index, PartId, budget};
use crate::node::disk::Disk;
use crate::task::config::stage_of;
use crate::task::record::exit_text;
use crate::task::status_table::TaskStatusTable;

const RETENTION: Nanos = Nanos::from_secs(7 * 24 * 3600);
/// A part is closed at this size. It must fit into one response to a manager.
const PART_BYTES: usize = 1 << 20;
/// Deadline for copying one log, so that a huge one does not keep its container forever.
const COPY_TIMEOUT: Duration = Duration::from_secs(120);
const CONCURRENT_COPIES: usize = 8;
/// Interval at which the limits are applied without new logs, because other files fill the disk too.
const TRIM_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(crate) struct RetainedLogs {
    runtime: Arc<dyn Runtime>,
    statuses: Arc<TaskStatusTable>,
    store: Arc<LogStore>,
    copies: Semaphore,
    /// Set once the volumes exist, which remove containers too.
    keeper: OnceLock<Weak<dyn VolumeKeeper>>,
}

#[async_trait]
pub(crate) trait VolumeKeeper: Send + Sync + 'static {
    /// Takes the data that is worth keeping out of the anonymous volumes of a container that has exited.
    async fn keep(&self, owner: &LogOwner, setup: &ContainerSetup) -> Result<(), RuntimeError>;
}

/// The files. All methods perform blocking I/O.
#[derive(Debug)]
struct LogStore {
    directory: PathBuf,
    clock: Arc<dyn Clock>,
    /// Loaded at its first use, so that the daemon's start does not wait for it.
    index: OnceLock<Mutex<Index>>,
}

/// The first line of a part's file.
#[derive(Serialize, Deserialize)]
struct Header {
    owner: LogOwner,
    part: LogPart,
}

#[derive(Debug, thiserror::Error)]
enum CopyError {
    #[error(transparent)]
    Engine(#[from] RuntimeError),
    #[error(transparent)]
    Disk(#[from] io::Error),
}

impl RetainedLogs {
    pub(crate) fn new(
        runtime: Arc<dyn Runtime>,
        statuses: Arc<TaskStatusTable>,
        clock: Arc<dyn Clock>,
        directory: PathBuf,
    ) -> Self {
        Self {
            runtime,
            statuses,
            store: Arc::new(LogStore {
                directory,
                clock,
                index: OnceLock::new(),
            }),
            copies: Semaphore::new(CONCURRENT_COPIES),
            keeper: OnceLock::new(),
        }
    }

    pub(crate) fn keep_volumes_with(&self, keeper: &Arc<impl VolumeKeeper>) {
        let keeper: Arc<dyn VolumeKeeper> = keeper.clone();
        self.keeper.get_or_init(|| Arc::downgrade(&keeper));
    }

    pub(crate) const fn runtime(&self) -> &Arc<dyn Runtime> {
        &self.runtime
    }

    /// Retains the log of a stopped container, and removes the container. It is also removed if its
    /// log cannot be retained, because that may be what frees a full disk.
    pub(crate) async fn remove_container(&self, container: &str) -> Result<(), RuntimeError> {
        let view = self.runtime.inspect(container).await?;
        let Some((owner, view)) = view.as_ref().and_then(owner_of).zip(view) else {
            return self.runtime.remove(container).await;
        };
        if view.phase != Phase::Created {
            let _permit = self.copies.acquire().await;
            match timeout(COPY_TIMEOUT, self.copy(owner.clone())).await {
                Ok(Ok(())) => {}
                Ok(Err(CopyError::Engine(error))) if error.is_passing() => return Err(error),
                // Many log drivers cannot be read.
                Ok(Err(CopyError::Engine(error))) => tracing::debug!(container, %error, "no log"),
                Ok(Err(error)) => tracing::warn!(container, %error, "cannot retain a log"),
                Err(_) => tracing::warn!(container, "timed out; only a part of a log is retained"),
            }
        }
        let failure = self.failure_of(&owner, &view.phase).await;
        if self.statuses.is_forgotten(owner.task) || !self.release_volumes(&owner, &view).await? {
            self.runtime.remove_keeping_volumes(container).await?;
        } else {
            self.runtime.remove(container).await?;
        }
        // A full disk has room for this only now.
        if let Some((at, reason)) = failure
            && let Err(error) = self.append_failure(owner, at, &reason).await
        {
            tracing::warn!(container, %error, "cannot retain the reason of a failure");
        }
        Ok(())
    }

    /// Returns whether the engine may delete the container's anonymous volumes.
    async fn release_volumes(
        &self,
        owner: &LogOwner,
        view: &ContainerView,
    ) -> Result<bool, RuntimeError> {
        let keeper = self.keeper.get().and_then(Weak::upgrade);
        let Some(keeper) = keeper.filter(|_| matches!(view.phase, Phase::Exited { .. })) else {
            return Ok(true);
        };
        match keeper.keep(owner, &view.setup).await {
            Ok(()) => Ok(true),
            Err(error) if error.is_passing() => Err(error),
            Err(error) => {
                tracing::warn!(
                    container = view.id,
                    %error,
                    "cannot move anonymous volumes to the deleted ones; they stay in the engine"
                );
                Ok(false)
            }
        }
    }

    /// Returns when and why a container or its task has failed.
    async fn failure_of(&self, owner: &LogOwner, phase: &Phase) -> Option<(Timestamp, String)> {
        let record = self.statuses.record_of(owner.task);
        if let Some(failed) = record.filter(|record| record.state == TaskState::Failed) {
            return Some((failed.at, failed.err));
        }
        // The containers of a pod restart without failing their task.
        let Phase::Exited {
            code: code @ 1..,
            out_of_memory: true,
            error,
        } = phase
        else {
            return None;
        };
        let exit = self.runtime.exit_record(&owner.container_id).await.ok()?;
        Some((exit.finished_at, exit_text(None, *code, true, error)))
    }

    /// Ends a log with the reason of a failure, which would otherwise be lost with the task history.
    /// It has a part of its own, which is deleted last.
    async fn append_failure(&self, owner: LogOwner, at: Timestamp, reason: &str) -> io::Result<()> {
        let mut part = PartBuilder {
            number: u32::MAX,
            ..PartBuilder::default()
        };
        let reason = reason.trim_start_matches("task: ").replace('\n', " ");
        part.push(&LogEntry {
            is_stderr: true,
            bytes: format!("{at} swarmr: failed: {reason}\n").into(),
        });
        let header = Header {
            owner,
            part: part.describe(at),
        };
        self.blocking(move |store| store.add(header, &part.frames))
            .await
    }

    async fn copy(&self, owner: LogOwner) -> Result<(), CopyError> {
        let mut entries = self.runtime.read_log(&owner.container_id).await?;
        let mut part = PartBuilder::default();
        loop {
            let entry = entries.try_next().await?;
            if let Some(entry) = &entry {
                part.push(entry);
            }
            if (entry.is_none() || part.frames.len() >= PART_BYTES) && !part.frames.is_empty() {
                let header = Header {
                    owner: owner.clone(),
                    part: part.describe(self.store.clock.now()),
                };
                let frames = part.start_next();
                self.blocking(move |store| store.add(header, &frames))
                    .await?;
            }
            if entry.is_none() {
                return Ok(());
            }
        }
    }

    pub(crate) async fn list(&self, filter: LogFilter) -> io::Result<Vec<RetainedLog>> {
        self.blocking(move |store| Ok(store.index().list(&filter)))
            .await
    }

    pub(crate) async fn read_part(&self, container: String, number: u32) -> io::Result<Bytes> {
        self.blocking(move |store| store.read(&PartId { container, number }))
            .await
    }

    /// Deletes what has expired or no longer fits, until cancelled.
    pub(crate) async fn trim_periodically(self: Arc<Self>, stop: CancellationToken) {
        while stop
            .run_until_cancelled(sleep(TRIM_INTERVAL))
            .await
            .is_some()
        {
            let trimmed = self.blocking(|store| store.trim(&mut store.index()));
            if let Err(error) = trimmed.await {
                tracing::warn!(%error, "cannot delete retained logs");
            }
        }
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&LogStore) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let store = self.store.clone();
        spawn_blocking(move || work(&store)).await?
    }
}

impl LogStore {
    fn index(&self) -> MutexGuard<'_, Index> {
        let index = self.index.get_or_init(|| Mutex::new(self.load()));
        index.lock()
    }

    /// Reads the headers of all parts. Files are not synced, so a power failure can leave incomplete
    /// ones, which are deleted.
    fn load(&self) -> Index {
        let mut index = Index::default();
        let entries = fs::read_dir(&self.directory).into_iter().flatten();
        for path in entries.flatten().map(|entry| entry.path()) {
            match open_part(&path) {
                Ok((header, _)) => index.insert(header.owner, header.part),
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    drop(fs::remove_file(path));
                }
                Err(error) => tracing::warn!(path = %path.display(), %error, "cannot read a log"),
            }
        }
        index
    }

    fn path(&self, id: &PartId) -> PathBuf {
        self.directory
            .join(format!("{}.{}", id.container, id.number))
    }

    fn add(&self, header: Header, frames: &[u8]) -> io::Result<()> {
        let mut index = self.index();
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.directory)?;
        let path = self.path(&PartId::of(&header.owner, &header.part));
        let mut line = serde_json::to_vec(&header)?;
        line.push(b'\n');
        let written = File::create(&path).and_then(|mut file| {
            file.write_all(&line)?;
            file.write_all(frames)
        });
        match &written {
            Ok(()) => index.insert(header.owner, header.part),
            Err(_) => drop(fs::remove_file(&path)),
        }
        self.trim(&mut index).and(written)
    }

    fn read(&self, id: &PartId) -> io::Result<Bytes> {
        // The ID comes from another node, so it becomes a path only if it is known.
        if !self.index().contains(id) {
            let why = "the rest of it was deleted to free space";
            return Err(io::Error::new(io::ErrorKind::NotFound, why));
        }
        let (_, mut file) = open_part(&self.path(id))?;
        let mut frames = Vec::new();
        file.read_to_end(&mut frames)?;
        Ok(frames.into())
    }

    fn trim(&self, index: &mut Index) -> io::Result<()> {
        let mut deleted = index.expire(self.clock.now() + Nanos(-RETENTION.0));
        if let Some(disk) = Disk::of(&self.directory) {
            deleted.extend(index.shrink(budget(disk.bytes, index.bytes())));
        }
        let results = deleted.iter().map(|id| fs::remove_file(self.path(id)));
        results.fold(Ok(()), Result::and)
    }
}

/// Opens a part's file, and returns its header and a reader of its entries.
fn open_part(path: &Path) -> io::Result<(Header, BufReader<File>)> {
    let file = File::open(path)?;
    let length = file.metadata()?.len();
    let mut reader = BufReader::new(file);
    let mut line = Vec::new();
    reader.read_until(b'\n', &mut line)?;
    match serde_json::from_slice::<Header>(&line) {
        Ok(header) if line.len() as u64 + header.part.bytes == length => Ok((header, reader)),
        _ => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the file is incomplete",
        )),
    }
}

/// Collects the entries of one part after the other.
#[derive(Default)]
struct PartBuilder {
    number: u32,
    frames: Vec<u8>,
    first: Bytes,
    last: Bytes,
}

impl PartBuilder {
    fn push(&mut self, entry: &LogEntry) {
        if self.frames.is_empty() {
            self.first = entry.bytes.clone();
        }
        self.last = entry.bytes.clone();
        let stream = if entry.is_stderr { 2 } else { 1 };
        // Only a terminal that never writes a newline has longer entries.
        let payload = &entry.bytes[..entry.bytes.len().min(PART_BYTES)];
        self.frames.put_slice(&[stream, 0, 0, 0]);
        self.frames
            .put_u32(u32::try_from(payload.len()).unwrap_or(u32::MAX));
        self.frames.put_slice(payload);
    }

    fn describe(&self, now: Timestamp) -> LogPart {
        let time = |entry: &[u8]| {
            let word = entry.split(|byte| *byte == b' ').next()?;
            std::str::from_utf8(word).ok()?.parse().ok()
        };
        LogPart {
            number: self.number,
            first_at: time(&self.first).unwrap_or(now),
            last_at: time(&self.last).unwrap_or(now),
            bytes: self.frames.len() as u64,
        }
    }

    /// Returns the frames of the finished part.
    fn start_next(&mut self) -> Vec<u8> {
        self.number += 1;
        std::mem::take(&mut self.frames)
    }
}

/// Identifies a task's container by its labels. Returns `None` if it cannot have a log.
fn owner_of(view: &ContainerView) -> Option<LogOwner> {
    if view.labels.contains_key(LABEL_SANDBOX) {
        return None;
    }
    let label = |name: &str| view.labels.get(name).cloned().unwrap_or_default();
    let task = label(LABEL_TASK);
    let task_name = view.name.split_once(&format!(".{task}"));
    let container_name = match (view.labels.get(LABEL_CONTAINER), stage_of(&view.name)) {
        (Some(name), _) => name.clone(),
        (None, u32::MAX) => String::new(),
        (None, stage) => format!("init-{}", stage + 1),
    };
    Some(LogOwner {
        container_id: view.id.clone(),
        container_name,
        task: task.parse().ok()?,
        task_name: task_name.map_or(&*view.name, |(name, _)| name).to_owned(),
        service: label("com.docker.swarm.service.id").parse().ok()?,
        service_name: label("com.docker.swarm.service.name"),
        revision: label(LABEL_REVISION).parse().unwrap_or(0),
        stack: label(STACK_LABEL),
        namespace: label(LABEL_NAMESPACE),
    })
}
