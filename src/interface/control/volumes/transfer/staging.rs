//! Has a node copy a volume's new content next to it, swap the two, and swap them back.

use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use swarmr_io::framing;
use swarmr_protocol::volume::{ARCHIVE_CHUNK_BYTES, ArchiveMessage, DeletionRequest};
use swarmr_spec::NodeId;
use swarmr_state::objects::volume::{RestoreSource, VolumeRestore};
use swarmr_state::{Feature, State};
use tokio::sync::watch;

use super::{NodeStream, out_of_order, strip_message};
use crate::request::{RequestContext, RequestError};
use crate::volumes::{deletion, wait_for_report};

/// The bytes that are staged, and their total, which is 0 if it is not known.
pub(crate) type Progress = watch::Sender<(u64, u64)>;

/// A tar archive that a client sends.
pub struct Upload<'a> {
    pub body: BoxStream<'a, io::Result<Bytes>>,
    /// The number of folders to remove from each path, if the user has chosen it.
    pub strip_components: Option<u32>,
}

impl fmt::Debug for Upload<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Upload").finish_non_exhaustive()
    }
}

/// What all volumes of a restore have in common.
pub(crate) struct Staging<'a> {
    pub(crate) api: &'a RequestContext,
    /// Whether the volumes' tasks are stopped before the swap.
    pub(crate) stop: bool,
    pub(crate) force: bool,
    pub(crate) keep_as: Option<String>,
    /// See [`NodeStream::open`].
    pub(crate) patience: Duration,
}

/// New content that is ready for its swap. The node deletes its copy when this is dropped.
pub(crate) enum Staged {
    Copy(Box<NodeStream>),
    /// Deleted data on a node that brings it back in a single step.
    Deleted {
        id: String,
        replace: bool,
    },
}

/// Returns whether a node keeps what a swap replaces as part of a snapshot, and can swap it back.
pub(crate) fn keeps_replaced(state: &State, node: NodeId) -> bool {
    let node = state.node(node);
    node.is_some_and(|it| it.description.supports(Feature::VolumeOperations))
}

impl Staging<'_> {
    pub(crate) async fn stage(
        &self,
        restore: &VolumeRestore,
        upload: Option<Upload<'_>>,
        progress: &Progress,
    ) -> Result<Staged, RequestError> {
        let api = self.api;
        let Some(request) = self.request(restore)? else {
            return Ok(Staged::Deleted {
                id: restore.source.id().to_owned(),
                replace: self.force,
            });
        };
        let name = &restore.volume;
        let (mut stream, _) =
            NodeStream::open(api, name, restore.node, &request, self.patience).await?;
        match &restore.source {
            RestoreSource::Upload => {
                let gone = || RequestError::Failed("the archive is no longer there".to_owned());
                send_upload(api, &mut stream, upload.ok_or_else(gone)?).await?;
            }
            RestoreSource::Snapshot {
                id, volume, node, ..
            } if *node != restore.node => {
                let request = ArchiveMessage::SendSnapshot {
                    snapshot: id.clone(),
                    volume: volume.clone(),
                };
                let (source, _) =
                    NodeStream::open(api, volume, *node, &request, self.patience).await?;
                relay(source, &mut stream, progress).await?;
            }
            _ => {}
        }
        loop {
            match stream.receive().await? {
                ArchiveMessage::Progress { done, total } => {
                    progress.send_replace((done, total));
                }
                ArchiveMessage::Ready { .. } => return Ok(Staged::Copy(Box::new(stream))),
                _ => return Err(out_of_order()),
            }
        }
    }

    /// Returns `None` if there is nothing to stage.
    fn request(&self, restore: &VolumeRestore) -> Result<Option<ArchiveMessage>, RequestError> {
        let state = self.api.control.local_state();
        let (stop, force) = (self.stop, self.force);
        let (volume, keep_as) = (restore.volume.clone(), self.keep_as.clone());
        let stack = state.declaring_stack(&volume);
        Ok(Some(match &restore.source {
            RestoreSource::Backup {
                destination,
                volume: source,
                id,
                ..
            } => {
                let removed =
                    || RequestError::NotFound(format!("there is no destination {destination}"));
                let access = state.repository_access(destination, source);
                ArchiveMessage::RestoreBackup {
                    volume,
                    repository: Box::new(access.ok_or_else(removed)?),
                    backup: id.clone(),
                    stop,
                    force,
                    keep_as,
                    stack,
                }
            }
            RestoreSource::Snapshot {
                id,
                volume: source,
                node,
                ..
            } if *node == restore.node => ArchiveMessage::RestoreSnapshot {
                volume,
                snapshot: id.clone(),
                source: source.clone(),
                stop,
                force,
                keep_as,
                stack,
            },
            RestoreSource::Upload | RestoreSource::Snapshot { .. } => ArchiveMessage::Restore {
                volume,
                stop,
                force,
                keep_as,
                stack,
            },
            RestoreSource::Deleted { id } if keeps_replaced(&state, restore.node) => {
                ArchiveMessage::RestoreDeleted {
                    volume,
                    id: id.clone(),
                    stop,
                    force,
                    keep_as,
                }
            }
            RestoreSource::Deleted { .. } => return Ok(None),
        }))
    }
}

impl Staged {
    pub(crate) async fn keep_alive(&mut self) -> Result<(), RequestError> {
        match self {
            Self::Copy(stream) => stream.keep_alive().await,
            Self::Deleted { .. } => Ok(()),
        }
    }

    /// After an error, the volume may have either content.
    pub(crate) async fn swap(
        &mut self,
        api: &RequestContext,
        restore: &VolumeRestore,
    ) -> Result<(), RequestError> {
        match self {
            Self::Copy(stream) => stream.swap().await,
            Self::Deleted { id, replace } => {
                let undelete = DeletionRequest::Undelete {
                    id: id.clone(),
                    replace: *replace,
                };
                let state = api.control.local_state();
                Ok(deletion::request(api, &state, &restore.volume, restore.node, undelete).await?)
            }
        }
    }

    /// Waits until the node has released the volume after the swap, and has reported what it did.
    pub(crate) async fn close(self, api: &RequestContext, restore: &VolumeRestore) {
        if let Self::Copy(stream) = self {
            stream.close().await;
        }
        if let RestoreSource::Deleted { id } = &restore.source {
            wait_for_report(api, |state| {
                !state.deleted_volumes().any(|(_, it)| it.id == *id)
            })
            .await;
        }
    }
}

/// Gives a volume the content back that a swap has kept as `keep_as`. Succeeds if there was no such swap.
pub(crate) async fn undo(
    api: &RequestContext,
    restore: &VolumeRestore,
    keep_as: &str,
) -> Result<(), RequestError> {
    let request = ArchiveMessage::UndoRestore {
        volume: restore.volume.clone(),
        keep_as: keep_as.to_owned(),
    };
    let name = &restore.volume;
    let (stream, _) = NodeStream::open(api, name, restore.node, &request, Duration::ZERO).await?;
    stream.close().await;
    Ok(())
}

/// Returns early without an error if the node closes the stream, because its next message gives the reason.
async fn send_upload(
    api: &RequestContext,
    stream: &mut NodeStream,
    mut upload: Upload<'_>,
) -> Result<(), RequestError> {
    let state = api.control.local_state();
    if let Some(message) = strip_message(&state, stream.node, upload.strip_components)? {
        stream.send(&message).await?;
    }
    drop(state);
    loop {
        let next = async { upload.body.next().await.transpose() };
        let data = framing::unless_stalled(next).await.map_err(|error| {
            RequestError::Invalid(format!("the upload of the archive failed: {error}"))
        })?;
        let Some(mut data) = data else {
            let _ = stream.send(&ArchiveMessage::End).await;
            return Ok(());
        };
        while !data.is_empty() {
            let chunk = data.split_to(data.len().min(ARCHIVE_CHUNK_BYTES));
            if stream.send(&ArchiveMessage::Data(chunk)).await.is_err() {
                return Ok(());
            }
        }
    }
}

/// Passes one node's archive on to another. It ends early like [`send_upload`].
async fn relay(
    mut source: NodeStream,
    target: &mut NodeStream,
    progress: &Progress,
) -> Result<(), RequestError> {
    source.send(&ArchiveMessage::Proceed).await?;
    loop {
        let message = source.receive().await?;
        match &message {
            ArchiveMessage::Data(chunk) => {
                progress.send_modify(|(done, _)| *done += chunk.len() as u64);
            }
            ArchiveMessage::End => {}
            _ => return Err(out_of_order()),
        }
        if target.send(&message).await.is_err() || message == ArchiveMessage::End {
            return Ok(());
        }
    }
}
