//! The node's side of backups and restores. A manager drives them; see [`ArchiveMessage`].

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use sha2::{Digest as _, Sha256};
use swarmr_io::framing;
use swarmr_io::pipe::Pipe;
use swarmr_protocol::volume::{
    ARCHIVE_CHUNK_BYTES, ArchiveError, ArchiveMessage, Quiesce, VolumeUser,
};
use swarmr_runtime::EngineVolume;
use swarmr_spec::drill::is_drill_object;
use swarmr_spec::service::STACK_LABEL;
use swarmr_state::objects::volume::CopyRecord;
use swarmr_volume::Error;
use swarmr_volume::archive::Staged;
use tokio::io::{ReadHalf, WriteHalf};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::backup_restore::BackupSource;
use super::blocking::{self, Waiter};
use super::kept::PartName;
use super::snapshot::CaptureRequest;
use super::{Claim, Conflict, Purpose, Volumes, data_directory};

const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);

struct RestoreRequest {
    volume: String,
    /// Whether the manager will stop the tasks that use the volume.
    stop: bool,
    /// Whether to replace the content of a volume that is not empty.
    force: bool,
    /// The snapshot of which the replaced content becomes a part.
    keep_as: Option<String>,
    /// The stack whose label the volume gets if it is new.
    stack: Option<String>,
}

/// Where a restore copies the content from.
enum Source {
    /// The manager sends an archive.
    Upload,
    Backup(BackupSource),
    Snapshot(PartName),
}

pub(super) fn archive_error(error: Error) -> ArchiveError {
    match error {
        Error::Invalid(_) => ArchiveError::Invalid(error.to_string()),
        _ => ArchiveError::Failed(error.to_string()),
    }
}

/// The stream to the manager. A blocking thread locks the read or write half while it extracts or
/// writes the archive.
pub(super) struct ManagerStream {
    reader: Arc<tokio::sync::Mutex<ReadHalf<Pipe>>>,
    writer: Arc<tokio::sync::Mutex<WriteHalf<Pipe>>>,
}

impl ManagerStream {
    pub(super) async fn send(&self, message: &ArchiveMessage) -> io::Result<()> {
        framing::send(&mut *self.writer.lock().await, message).await
    }

    async fn receive(&self) -> io::Result<ArchiveMessage> {
        framing::receive(&mut *self.reader.lock().await).await
    }

    /// Runs `work`, and sends `Progress` meanwhile. Drops it once the manager is gone.
    pub(super) async fn while_working<T>(&self, work: impl Future<Output = T>) -> io::Result<T> {
        let finished = CancellationToken::new();
        let working = async {
            let result = work.await;
            finished.cancel();
            Ok::<_, io::Error>(result)
        };
        // It is not dropped when the work ends, because a message must be sent whole.
        let reporting = async {
            let progress = ArchiveMessage::Progress { done: 0, total: 0 };
            while finished
                .run_until_cancelled(sleep(KEEP_ALIVE_INTERVAL))
                .await
                .is_some()
            {
                self.send(&progress).await?;
            }
            Ok::<_, io::Error>(())
        };
        tokio::try_join!(working, reporting).map(|(result, ())| result)
    }

    /// Reports the running containers that mount the volume, and waits for the manager's `Proceed`.
    /// The manager first stops their services if the user requested that.
    pub(super) async fn synchronize(&self, running: &[VolumeUser]) -> io::Result<()> {
        let running = running
            .iter()
            .map(|user| user.name.clone())
            .take(10)
            .collect();
        self.send(&ArchiveMessage::Ready { running }).await?;
        loop {
            match self.receive().await? {
                ArchiveMessage::Proceed => return Ok(()),
                // The manager still waits for other volumes, or for a job.
                ArchiveMessage::Progress { .. } => {}
                _ => return Err(out_of_order()),
            }
        }
    }
}

fn out_of_order() -> io::Error {
    io::Error::other("the manager sent a message out of order")
}

impl Volumes {
    /// Serves one backup or restore. The future must not be dropped early, because its last step
    /// unpauses any containers that it paused.
    pub async fn serve_archive(self: Arc<Self>, stream: Pipe) {
        let (reader, writer) = tokio::io::split(stream);
        let manager = ManagerStream {
            reader: Arc::new(reader.into()),
            writer: Arc::new(writer.into()),
        };
        let serving = async {
            let result = match manager.receive().await? {
                ArchiveMessage::Backup { volume, quiesce } => {
                    self.back_up(&volume, quiesce, &manager).await
                }
                ArchiveMessage::Restore {
                    volume,
                    stop,
                    force,
                    keep_as,
                    stack,
                } => {
                    let request = RestoreRequest {
                        volume,
                        stop,
                        force,
                        keep_as,
                        stack,
                    };
                    self.restore(&request, &Source::Upload, &manager).await
                }
                ArchiveMessage::RestoreBackup {
                    volume,
                    repository,
                    backup: id,
                    stop,
                    force,
                    keep_as,
                    stack,
                } => {
                    let request = RestoreRequest {
                        volume,
                        stop,
                        force,
                        keep_as,
                        stack,
                    };
                    let source = Source::Backup(BackupSource { repository, id });
                    self.restore(&request, &source, &manager).await
                }
                ArchiveMessage::RestoreSnapshot {
                    volume,
                    snapshot,
                    source,
                    stop,
                    force,
                    keep_as,
                    stack,
                } => {
                    let request = RestoreRequest {
                        volume,
                        stop,
                        force,
                        keep_as,
                        stack,
                    };
                    let source = Source::Snapshot(PartName {
                        snapshot,
                        volume: source,
                    });
                    self.restore(&request, &source, &manager).await
                }
                ArchiveMessage::RestoreDeleted {
                    volume,
                    id,
                    stop,
                    force,
                    keep_as,
                } => {
                    let request = RestoreRequest {
                        volume,
                        stop,
                        force,
                        keep_as,
                        stack: None,
                    };
                    self.restore_deleted(&request, id, &manager).await
                }
                ArchiveMessage::UndoRestore { volume, keep_as } => {
                    let snapshot = keep_as;
                    self.undo_restore(&PartName { snapshot, volume }, &manager)
                        .await
                }
                ArchiveMessage::SendSnapshot { snapshot, volume } => {
                    self.send_part(&PartName { snapshot, volume }, &manager)
                        .await
                }
                ArchiveMessage::MeasureSnapshot { volumes } => {
                    let cost = self.measure_snapshot(volumes).await;
                    let reply = cost.map_or_else(ArchiveMessage::Error, ArchiveMessage::Measured);
                    return manager.send(&reply).await;
                }
                ArchiveMessage::Capture {
                    id,
                    groups,
                    purpose,
                    walks_all,
                } => {
                    let request = CaptureRequest {
                        id,
                        groups,
                        purpose,
                        walks_all,
                    };
                    self.serve_capture(request, &manager).await
                }
                ArchiveMessage::CheckTask { task, command } => {
                    self.check_drill_task(task, &command, &manager).await
                }
                ArchiveMessage::CheckReplica {
                    volumes,
                    snapshot_at,
                } => self.check_replica(&volumes, snapshot_at, &manager).await,
                _ => return Err(out_of_order()),
            };
            let last = result.map_or_else(ArchiveMessage::Error, |()| ArchiveMessage::End);
            manager.send(&last).await
        };
        if let Some(Err(error)) = self.stop.run_until_cancelled(serving).await {
            tracing::debug!(%error, "lost the connection to the manager during a backup or restore");
        }
    }

    fn claim_for_archive(&self, name: &str, purpose: Purpose) -> Result<Claim, ArchiveError> {
        let claim = self.claims.claim(name, purpose);
        Ok(claim?)
    }

    async fn back_up(
        self: &Arc<Self>,
        name: &str,
        quiesce: Quiesce,
        manager: &ManagerStream,
    ) -> Result<(), ArchiveError> {
        let _claim = self.claim_for_archive(name, Purpose::Backup)?;
        let _hold = match quiesce {
            Quiesce::Stop => Some(self.claim_for_archive(name, Purpose::HoldTasks)?),
            Quiesce::No | Quiesce::Pause => None,
        };
        let volume = self.runtime.inspect_volume(name).await?;
        let missing = || ArchiveError::NotFound(format!("no such volume: {name}"));
        let volume = volume.ok_or_else(missing)?;
        let root = data_directory(&volume)?;
        let record = self.update_record(&volume).await.ok().flatten();
        if record.is_some_and(|it| it.state == CopyRecord::Partial) {
            return Err(ArchiveError::Conflict(format!(
                "its copy of volume {name} is incomplete, because a move did not finish"
            )));
        }
        let running = self
            .running_users(name)
            .await
            .map_err(|error| ArchiveError::Failed(error.to_string()))?;
        if quiesce == Quiesce::Stop {
            check_stoppable(name, &running)?;
        }
        if quiesce == Quiesce::No
            && !running.is_empty()
            && !swarmr_volume::is_empty(&root).map_err(archive_error)?
        {
            return self.archive_snapshot(name, &running, manager).await;
        }
        if quiesce != Quiesce::Pause {
            manager.synchronize(&running).await?;
            let allowed = if quiesce == Quiesce::No {
                &running[..]
            } else {
                &[]
            };
            return self.send_archive(name, root, Some(allowed), manager).await;
        }
        let tasks = running.iter().filter_map(|user| user.task).collect();
        let awake = self.statuses.idle.keep_awake(tasks).await;
        let _awake = awake.map_err(|error| ArchiveError::Failed(error.to_string()))?;
        let mut pause = self.pauser.begin()?;
        let paused = async {
            pause
                .pause(&running)
                .await
                .map_err(|error| ArchiveError::Failed(format!("{error:#}")))?;
            manager.synchronize(&running).await?;
            self.send_archive(name, root, Some(&running), manager).await
        };
        let result = paused.await;
        pause.end().await;
        result
    }

    /// Sends the volume as a tar archive. If `allowed` is set, fails if any other running container
    /// mounts the volume before or after the archive is written.
    pub(super) async fn send_archive(
        &self,
        name: &str,
        root: PathBuf,
        allowed: Option<&[VolumeUser]>,
        manager: &ManagerStream,
    ) -> Result<(), ArchiveError> {
        self.check_no_new_users(name, allowed).await?;
        let directory = File::open(&root)?;
        let writer = manager.writer.clone().lock_owned().await;
        let last = blocking::run(move |waiter| {
            let last = Bytes::new();
            let mut output = ChunkWriter {
                waiter,
                writer,
                last,
            };
            swarmr_volume::archive::write(&root, &mut output).map(|()| output.last)
        });
        let last = last.await.map_err(archive_error)?;
        // Claims do not bind the engine's own clients, and the archive skips files that disappear.
        if directory.metadata()?.nlink() == 0 {
            return Err(ArchiveError::Conflict(format!(
                "volume {name} was removed during the backup"
            )));
        }
        self.check_no_new_users(name, allowed).await?;
        Ok(manager.send(&ArchiveMessage::Data(last)).await?)
    }

    async fn check_no_new_users(
        &self,
        name: &str,
        allowed: Option<&[VolumeUser]>,
    ) -> Result<(), ArchiveError> {
        let Some(allowed) = allowed else {
            return Ok(());
        };
        let running = self
            .running_users(name)
            .await
            .map_err(|error| ArchiveError::Failed(error.to_string()))?;
        match running.iter().find(|user| !allowed.contains(user)) {
            Some(user) => Err(ArchiveError::Conflict(format!(
                "container {} started using volume {name} during the backup",
                user.name
            ))),
            None => Ok(()),
        }
    }

    /// Claims the volume, unless a container that the manager will not stop mounts it.
    async fn claim_for_restore(&self, request: &RestoreRequest) -> Result<Claim, ArchiveError> {
        let name = request.volume.as_str();
        let claim = self.claim_for_writing(name).await?;
        let running = self
            .running_users(name)
            .await
            .map_err(|error| ArchiveError::Failed(error.to_string()))?;
        match running.first() {
            Some(user) if !request.stop => {
                return Err(ArchiveError::Conflict(format!(
                    "the running container {} mounts volume {name}; stop it, or use --stop",
                    user.name
                )));
            }
            _ => check_stoppable(name, &running)?,
        }
        Ok(claim)
    }

    async fn restore_deleted(
        &self,
        request: &RestoreRequest,
        id: String,
        manager: &ManagerStream,
    ) -> Result<(), ArchiveError> {
        let name = request.volume.as_str();
        let _claim = self.claim_for_restore(request).await?;
        self.check_not_moving(name)?;
        let mut is_repeated = false;
        if let Some(snapshot) = request.keep_as.clone() {
            let volume = name.to_owned();
            let replaced = PartName { snapshot, volume };
            is_repeated = self.find_part(&replaced).await?.is_some();
        }
        let entry = match self.find_entry(id.clone()).await {
            Ok(entry) if entry.manifest.volume.name == name => Some(entry),
            Ok(_) => {
                let reason = format!("the deleted data {id} is not that of volume {name}");
                return Err(ArchiveError::Invalid(reason));
            }
            Err(_) if is_repeated => None,
            Err(error) => return Err(ArchiveError::NotFound(error.to_string())),
        };
        if entry.is_some() && !request.force {
            self.replaceable(name, false).await?;
        }
        let running = Vec::new();
        manager.send(&ArchiveMessage::Ready { running }).await?;
        // A task that waits for the volume must not start between its creation and the exchange.
        let hold = self.claim_for_archive(name, Purpose::HoldTasks)?;
        manager.synchronize(&[]).await?;
        if let Some(entry) = entry {
            self.bring_back(&entry, request.force, request.keep_as.as_deref())
                .await?;
        }
        drop(hold);
        Ok(manager.send(&ArchiveMessage::Proceed).await?)
    }

    async fn undo_restore(
        &self,
        replaced: &PartName,
        manager: &ManagerStream,
    ) -> Result<(), ArchiveError> {
        let name = replaced.volume.as_str();
        // It also waits out a swap that is still going on.
        let _claim = self.claim_for_writing(name).await?;
        let _hold = self.claim_for_archive(name, Purpose::HoldTasks)?;
        self.swap_back(replaced).await?;
        let running = Vec::new();
        Ok(manager.send(&ArchiveMessage::Ready { running }).await?)
    }

    async fn restore(
        &self,
        request: &RestoreRequest,
        source: &Source,
        manager: &ManagerStream,
    ) -> Result<(), ArchiveError> {
        let name = request.volume.as_str();
        let claim = Arc::new(self.claim_for_restore(request).await?);
        if is_drill_object(name) {
            // The leader could not find an anonymous volume that a killed daemon has left.
            self.runtime
                .create_volume(&EngineVolume::local(name))
                .await?;
        }
        if let Some(root) = self.replaceable(name, request.force).await? {
            return self
                .restore_via_staging(root, request, source, claim, manager)
                .await;
        }
        // Tasks that wait for the volume would start as soon as it exists, so it is created last.
        // Until then the files are in a temporary volume, whose name of 64 hex digits marks it as
        // anonymous.
        let scratch = hex::encode(Sha256::digest(format!("swarmr restore {name}")));
        let created = self
            .runtime
            .create_volume(&EngineVolume::local(&scratch))
            .await?;
        let result = match data_directory(&created) {
            Ok(root) => {
                self.restore_via_staging(root, request, source, claim.clone(), manager)
                    .await
            }
            Err(reason) => Err(reason.into()),
        };
        if let Err(error) = self.runtime.remove_volume(&scratch).await {
            tracing::warn!(volume = scratch, %error, "cannot remove a temporary volume");
        }
        result
    }

    /// Returns the volume's directory, or `None` if the volume does not exist. Fails if a restore
    /// may not replace the volume's content.
    async fn replaceable(&self, name: &str, force: bool) -> Result<Option<PathBuf>, ArchiveError> {
        self.check_not_moving(name)?;
        let Some(volume) = self.runtime.inspect_volume(name).await? else {
            return Ok(None);
        };
        let root = data_directory(&volume)?;
        if !force && !swarmr_volume::is_empty(&root).map_err(archive_error)? {
            return Err(ArchiveError::Conflict(format!(
                "volume {name} is not empty; use --force to replace its content"
            )));
        }
        Ok(Some(root))
    }

    /// Puts the new content next to `root`, and then atomically exchanges that
    /// directory with the volume's.
    async fn restore_via_staging(
        &self,
        root: PathBuf,
        request: &RestoreRequest,
        source: &Source,
        claim: Arc<Claim>,
        manager: &ManagerStream,
    ) -> Result<(), ArchiveError> {
        let name = request.volume.as_str();
        let running = Vec::new();
        manager.send(&ArchiveMessage::Ready { running }).await?;
        let staged = Arc::new(match source {
            Source::Backup(backup) => backup.extract(root, manager).await?,
            Source::Snapshot(part) => self.stage_part(part, root, claim.clone(), manager).await?,
            Source::Upload => extract_upload(root, claim.clone(), manager).await?,
        });
        let committed = async {
            let hold = self.claim_for_archive(name, Purpose::HoldTasks)?;
            manager.synchronize(&[]).await?;
            self.check_unused(name).await?;
            self.commit(staged.clone(), request).await?;
            drop(hold);
            // Let the manager restart the services while the volume's previous files are still
            // being removed.
            Ok(manager.send(&ArchiveMessage::Proceed).await?)
        };
        let result = committed.await;
        blocking::run(move |_| {
            drop((staged, claim));
            Ok(())
        })
        .await
        .map_err(archive_error)?;
        result
    }

    async fn commit(
        &self,
        staged: Arc<Staged>,
        request: &RestoreRequest,
    ) -> Result<(), ArchiveError> {
        let name = request.volume.as_str();
        let _listing_guard = self.listing.lock().await;
        let is_new = self.replaceable(name, request.force).await?.is_none();
        let mut desired = EngineVolume::local(name);
        if let Some(stack) = &request.stack {
            desired.labels.insert(STACK_LABEL.to_owned(), stack.clone());
        }
        let volume = self.runtime.create_volume(&desired).await?;
        let replaced = self
            .replace_content(&volume, staged, request.keep_as.as_deref())
            .await;
        if replaced.is_err() && is_new {
            self.runtime.remove_volume(name).await?;
        }
        let failed = |error: &dyn std::error::Error| ArchiveError::Failed(error.to_string());
        replaced.map_err(|error| failed(&error))?;
        if let Some(snapshot) = request.keep_as.clone().filter(|_| is_new) {
            let volume = name.to_owned();
            self.with_trash(move |trash| {
                trash.mark_missing(&snapshot, &volume);
                Ok(())
            })
            .await?;
        }
        self.reset_record(&volume)
            .await
            .map_err(|error| failed(&error))
    }
}

async fn extract_upload(
    root: PathBuf,
    claim: Arc<Claim>,
    manager: &ManagerStream,
) -> Result<Staged, ArchiveError> {
    let (strip_components, chunk) = match manager.receive().await? {
        ArchiveMessage::StripComponents(count) => (Some(count), Some(Bytes::new())),
        ArchiveMessage::Data(chunk) => (None, Some(chunk)),
        ArchiveMessage::End => (None, None),
        _ => return Err(out_of_order().into()),
    };
    let reader = manager.reader.clone().lock_owned().await;
    let staged = blocking::run(move |waiter| {
        let _claim = claim;
        let archive = ChunkReader {
            waiter,
            reader,
            chunk,
        };
        Staged::extract_stripped(&root, archive, strip_components)
    });
    staged.await.map_err(archive_error)
}

/// Fails if one of the `running` containers is not a task, because managers can stop only tasks.
pub(super) fn check_stoppable(name: &str, running: &[VolumeUser]) -> Result<(), Conflict> {
    match running.iter().find(|user| user.task.is_none()) {
        Some(user) => Err(Conflict::Standalone {
            volume: name.to_owned(),
            container: user.name.clone(),
        }),
        None => Ok(()),
    }
}

/// Sends an archive as messages, but holds back the last chunk, which contains the end-of-archive
/// marker. If the final checks fail, that chunk is never sent, so a failed backup cannot be
/// mistaken for a complete archive.
struct ChunkWriter {
    waiter: Waiter,
    writer: tokio::sync::OwnedMutexGuard<WriteHalf<Pipe>>,
    last: Bytes,
}

impl io::Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let bytes = &bytes[..bytes.len().min(ARCHIVE_CHUNK_BYTES)];
        let previous = std::mem::replace(&mut self.last, Bytes::copy_from_slice(bytes));
        if !previous.is_empty() {
            let message = ArchiveMessage::Data(previous);
            self.waiter
                .wait(framing::send(&mut *self.writer, &message))?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads an archive from messages.
struct ChunkReader {
    waiter: Waiter,
    reader: tokio::sync::OwnedMutexGuard<ReadHalf<Pipe>>,
    /// The unread part of the current chunk, or `None` after the `End` message.
    chunk: Option<Bytes>,
}

impl io::Read for ChunkReader {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        while self.chunk.as_ref().is_some_and(Bytes::is_empty) {
            self.chunk = match self.waiter.wait(framing::receive(&mut *self.reader))? {
                ArchiveMessage::Data(chunk) => Some(chunk),
                ArchiveMessage::End => None,
                _ => return Err(out_of_order()),
            };
        }
        let Some(chunk) = &mut self.chunk else {
            return Ok(0);
        };
        let length = bytes.len().min(chunk.len());
        chunk.copy_to_slice(&mut bytes[..length]);
        Ok(length)
    }
}
