//! Tar archives, whose work is done by the manager that has the client's stream.
//!
//! A front end runs each in its own tokio task, so that the operation is finished even if the client
//! disconnects.

use std::time::Duration;

use bytes::Bytes;
use swarmr_api_types::volume_archive::VolumeRestored;
use swarmr_io::framing;
use swarmr_protocol::volume::{ArchiveMessage, Quiesce};
use swarmr_spec::{Nanos, NodeId};
use swarmr_state::Feature;
use swarmr_state::objects::volume::{
    OperationPhase, OperationStep, RestoreSource, VolumeAction, VolumeRestore, Work,
};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::migrations::restore_of;
use super::request::{OperationRequest, begin_on, wait_for_phase};
use super::worker::{KEEP_ALIVE_INTERVAL, Worker};
use super::{create, direct, restore};
use crate::request::{RequestContext, RequestError};
use crate::volumes::change;
use crate::volumes::locate::{backup_node, restore_node};
use crate::volumes::siblings::check_siblings;
use crate::volumes::transfer::{NodeStream, Upload, out_of_order, strip_message};

/// A piece of an archive, or `None` at its successful end.
pub type Chunk = Result<Option<Bytes>, RequestError>;

/// How an archive is restored.
#[derive(Debug, Clone, Copy)]
pub struct RestoreOptions<'a> {
    /// The name or ID of the node.
    pub node: Option<&'a str>,
    /// Stop the services that mount the volume.
    pub stop: bool,
    /// Replace the content of a volume that is not empty.
    pub force: bool,
    /// Restore it although its tasks write to other volumes too.
    pub only: bool,
    /// How long each service may take to start.
    pub timeout: Option<Nanos>,
}

/// Returns once the volume has the archive's content. Its services may still be starting.
pub async fn restore_archive(
    api: &RequestContext,
    name: &str,
    options: RestoreOptions<'_>,
    upload: Upload<'_>,
) -> Result<VolumeRestored, RequestError> {
    let node = restore_node(&*api.read().await?, name, options.node)?;
    api.authorize(&change(name, VolumeAction::Restore { node }))?;
    let state = api.read_unrestricted().await?;
    strip_message(&state, node, upload.strip_components)?;
    let volume = VolumeRestore {
        volume: name.to_owned(),
        node,
        source: RestoreSource::Upload,
    };
    let volumes = vec![volume.clone()];
    if !options.only {
        check_siblings(api, &state, &volumes)?;
    }
    if !state.supports(Feature::VolumeOperations) {
        return direct::restore(api, &volume, options.force, Some(upload)).await;
    }
    let request = OperationRequest {
        stop: options.stop,
        timeout: options.timeout,
        ..OperationRequest::new(Work::Restore(restore_of(&state, volumes, options.force)))
    };
    drop(state);
    let worker = begin_here(api, request).await?;
    let result = Box::pin(restore::run(&worker, Some(upload))).await;
    worker.finish(result).await?;
    create::restored(api, worker.id).await
}

async fn begin_here(
    api: &RequestContext,
    request: OperationRequest,
) -> Result<Worker, RequestError> {
    let left = || RequestError::Conflict("this node has left the cluster".to_owned());
    let id = begin_on(api, request, Some(api.here().ok_or_else(left)?)).await?;
    // A worker takes an operation that its manager has not published yet for one that has ended.
    wait_for_phase(api, id, OperationPhase::Waiting).await?;
    let api = api.clone();
    Ok(Worker { api, id })
}

/// A backup whose node has begun to write the archive.
#[derive(Debug)]
pub struct ArchiveBackup {
    stream: NodeStream,
    /// Set if an operation has stopped the volume's services.
    worker: Option<Worker>,
}

impl ArchiveBackup {
    /// The caller must go on with [`Self::relay`].
    pub async fn begin(
        api: &RequestContext,
        name: &str,
        node: Option<&str>,
        quiesce: Quiesce,
    ) -> Result<Self, RequestError> {
        let state = api.read().await?;
        let node = backup_node(&state, name, node)?;
        let has_operations = state.supports(Feature::VolumeOperations);
        drop(state);
        let record = change(name, VolumeAction::Backup { node });
        match quiesce {
            Quiesce::No => api.authorize(&record)?,
            Quiesce::Stop | Quiesce::Pause => api.check_policy(|it| it.change_volume(name)).await?,
        }
        let volume = name.to_owned();
        if quiesce == Quiesce::Stop {
            if has_operations {
                let request = OperationRequest::new(Work::Archive { volume, node });
                return Self::after_stop(begin_here(api, request).await?, name, node).await;
            }
            direct::check_unused(api, name, node)?;
        }
        let request = ArchiveMessage::Backup { volume, quiesce };
        let (mut stream, running) =
            NodeStream::open(api, name, node, &request, Duration::ZERO).await?;
        if quiesce == Quiesce::No && !running.is_empty() {
            check_takes_snapshots(api, name, &stream)?;
        }
        api.propose(record).await?;
        stream.send(&ArchiveMessage::Proceed).await?;
        let worker = None;
        Ok(Self { stream, worker })
    }

    async fn after_stop(worker: Worker, name: &str, node: NodeId) -> Result<Self, RequestError> {
        let request = ArchiveMessage::Backup {
            volume: name.to_owned(),
            quiesce: Quiesce::Stop,
        };
        let stopping = async {
            worker.reach(OperationPhase::Preparing).await?;
            let (mut stream, _) =
                NodeStream::open(&worker.api, name, node, &request, Duration::ZERO).await?;
            worker.advance(OperationStep::Prepared).await?;
            loop {
                match timeout(KEEP_ALIVE_INTERVAL, worker.reach(OperationPhase::Working)).await {
                    Ok(reached) => break reached.map(drop)?,
                    Err(_) => stream.keep_alive().await?,
                }
            }
            stream.send(&ArchiveMessage::Proceed).await?;
            Ok::<_, RequestError>(stream)
        };
        let stream = match worker.while_wanted(stopping).await {
            Ok(stream) => stream,
            Err(error) => return worker.finish(Err(error)).await,
        };
        let worker = Some(worker);
        Ok(Self { stream, worker })
    }

    /// Returns the ID of the operation that has stopped the volume's services.
    pub fn operation(&self) -> Option<u64> {
        self.worker.as_ref().map(|it| it.id)
    }

    /// Sends the archive without its end marker, and then has the services started.
    pub async fn relay(self, chunks: &mpsc::Sender<Chunk>) -> Result<(), RequestError> {
        let relaying = relay(self.stream, chunks);
        match self.worker {
            Some(worker) => {
                let result = worker.while_wanted(relaying).await;
                worker.finish(result).await
            }
            None => relaying.await,
        }
    }
}

async fn relay(mut stream: NodeStream, chunks: &mpsc::Sender<Chunk>) -> Result<(), RequestError> {
    loop {
        let chunk = match stream.receive().await? {
            ArchiveMessage::Data(chunk) => chunk,
            ArchiveMessage::End => return Ok(()),
            _ => return Err(out_of_order()),
        };
        let queued = async {
            let queued = chunks.send(Ok(Some(chunk))).await;
            queued.map_err(|_| std::io::Error::other("the client disconnected"))
        };
        let queued = framing::unless_stalled(queued).await;
        queued.map_err(|error| RequestError::Failed(error.to_string()))?;
    }
}

/// A node of an earlier release would read the files while they change.
fn check_takes_snapshots(
    api: &RequestContext,
    name: &str,
    stream: &NodeStream,
) -> Result<(), RequestError> {
    let state = api.control.local_state();
    let node = state.node(stream.node);
    if node.is_some_and(|it| it.description.supports(Feature::ArchiveSnapshots)) {
        return Ok(());
    }
    Err(RequestError::Conflict(format!(
        "volume {name} is in use, and node {} takes no snapshot for an archive until it is upgraded; \
         use --stop or --pause",
        stream.hostname
    )))
}
