//! One backup or restore of a volume, as a conversation with its node.
//!
//! The node reads and writes the files. This manager writes the audit record, and stops and starts
//! services. A front end runs each transfer in its own tokio task, so that services are started again
//! even if its client disconnects.

mod restore;
mod services;
mod stream;
mod top_folder;

use std::fmt;

use swarmr_io::framing;
use swarmr_io::pipe::Pipe;
use swarmr_protocol::volume::{ArchiveError, ArchiveMessage, Quiesce};
use swarmr_spec::{NodeId, ServiceId};
use swarmr_state::objects::volume::{Binding, VolumeAction};
use swarmr_state::{Feature, Op, State};
use tokio::io::{ReadHalf, WriteHalf};

pub use self::stream::NodeStream;
pub use self::top_folder::strip_message;
use super::change;
use super::locate::{backup_node, restore_node};
use super::siblings::check_siblings;
use super::users::is_stopping;
use crate::request::{RequestContext, RequestError};

/// How an archive is restored.
#[derive(Debug, Clone, Copy)]
pub struct RestoreOptions<'a> {
    /// The name or ID of the node.
    pub node: Option<&'a str>,
    /// Stop the services that mount the volume.
    pub stop: bool,
    /// Replace the content of a volume that is not empty.
    pub force: bool,
    /// The number of folders to remove from each path, if the user has chosen it.
    pub strip_components: Option<u32>,
}

/// One backup or restore.
pub struct ArchiveTransfer {
    api: RequestContext,
    name: String,
    node: NodeId,
    hostname: String,
    reader: ReadHalf<Pipe>,
    writer: WriteHalf<Pipe>,
    /// Whether a restore stops the volume's services.
    pub(super) stops_services: bool,
    /// The services that [`Self::finish`] starts again.
    stopped: Vec<(ServiceId, String)>,
    /// This manager. `None` if it has left the cluster.
    suspending_manager: Option<NodeId>,
    /// Another node that the volume is bound to, and on which it is lost. A restore takes the binding over.
    pub(super) lost_node: Option<NodeId>,
    /// The volume's binding when the request began.
    binding: Option<Binding>,
}

impl fmt::Debug for ArchiveTransfer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ArchiveTransfer")
            .field("name", &self.name)
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}

impl ArchiveTransfer {
    /// Authorizes a backup, and connects to its node. [`Self::begin_backup`] starts it.
    pub async fn for_backup(
        api: &RequestContext,
        name: &str,
        node: Option<&str>,
        quiesce: Quiesce,
    ) -> Result<Self, RequestError> {
        let state = api.read().await?;
        let node = backup_node(&state, name, node)?;
        match quiesce {
            Quiesce::No => api.authorize(&change(name, VolumeAction::Backup { node }))?,
            Quiesce::Stop | Quiesce::Pause => api.check_policy(|it| it.change_volume(name)).await?,
        }
        Self::connect(api, &state, name, node).await
    }

    /// Authorizes the restore of an archive, and connects to its node. [`Self::begin_restore`] starts it.
    pub async fn for_restore(
        api: &RequestContext,
        name: &str,
        options: RestoreOptions<'_>,
    ) -> Result<Self, RequestError> {
        let state = api.read().await?;
        let node = restore_node(&state, name, options.node)?;
        // Refuse before the upload. The operation is authorized again when it is recorded.
        api.authorize(&change(name, VolumeAction::Restore { node }))?;
        check_siblings(&state, name, node, None)?;
        let mut transfer = Self::connect(api, &state, name, node).await?;
        transfer.stops_services = options.stop || is_stopping(&state, name);
        Ok(transfer)
    }

    pub(super) async fn connect(
        api: &RequestContext,
        state: &State,
        name: &str,
        node: NodeId,
    ) -> Result<Self, RequestError> {
        let hostname = state.volume_host(name, node);
        let stream = api.control.reach_volumes(node).await;
        let (reader, writer) =
            tokio::io::split(stream.map_err(|why| node_unreachable(&hostname, why))?);
        Ok(Self {
            api: api.clone(),
            name: name.to_owned(),
            node,
            hostname,
            reader,
            writer,
            stopped: Vec::new(),
            suspending_manager: api.here(),
            stops_services: false,
            lost_node: None,
            binding: state.volume_binding(name).cloned(),
        })
    }

    pub async fn send(&mut self, message: &ArchiveMessage) -> Result<(), RequestError> {
        let sent = framing::send(&mut self.writer, message).await;
        sent.map_err(|error| node_unreachable(&self.hostname, error))
    }

    pub async fn receive(&mut self) -> Result<ArchiveMessage, RequestError> {
        let (error, reason): (fn(String) -> RequestError, _) =
            match framing::receive(&mut self.reader).await {
                Err(error) => return Err(node_unreachable(&self.hostname, error)),
                Ok(ArchiveMessage::Error(error)) => match error {
                    ArchiveError::Invalid(reason) => return Err(RequestError::Invalid(reason)),
                    ArchiveError::NotFound(reason) => (RequestError::NotFound, reason),
                    ArchiveError::Conflict(reason) => (RequestError::Conflict, reason),
                    ArchiveError::Failed(reason) => (RequestError::Failed, reason),
                },
                Ok(message) => return Ok(message),
            };
        let reason = format!("node {}: {}", self.hostname, self.api.conceal(&reason));
        Err(error(reason))
    }

    /// Waits for the node's `Ready`, and returns the running containers that it names.
    pub async fn ready(&mut self) -> Result<Vec<String>, RequestError> {
        loop {
            match self.receive().await? {
                ArchiveMessage::Ready { running } => return Ok(running),
                ArchiveMessage::Progress { .. } => {}
                _ => return Err(out_of_order()),
            }
        }
    }

    pub async fn begin_backup(&mut self, quiesce: Quiesce) -> Result<(), RequestError> {
        let volume = self.name.clone();
        let node = self.node;
        self.send(&ArchiveMessage::Backup { volume, quiesce })
            .await?;
        let running = self.ready().await?;
        if quiesce == Quiesce::No && !running.is_empty() {
            self.check_takes_snapshots()?;
        }
        self.record(VolumeAction::Backup { node }).await?;
        if quiesce == Quiesce::Stop {
            self.stop_services(State::has_finished).await?;
        }
        self.send(&ArchiveMessage::Proceed).await
    }

    /// A node of an earlier release would read the files while they change.
    fn check_takes_snapshots(&self) -> Result<(), RequestError> {
        let state = self.api.control.local_state();
        let node = state.node(self.node);
        if node.is_some_and(|it| it.description.supports(Feature::ArchiveSnapshots)) {
            return Ok(());
        }
        Err(RequestError::Conflict(format!(
            "volume {} is in use, and node {} takes no snapshot for an archive until it is upgraded; \
             use --stop or --pause",
            self.name, self.hostname
        )))
    }

    /// Waits until the node accepts the archive.
    pub async fn begin_restore(&mut self, options: RestoreOptions<'_>) -> Result<(), RequestError> {
        let state = self.api.control.local_state();
        let strip = strip_message(&state, self.node, options.strip_components)?;
        let request = ArchiveMessage::Restore {
            volume: self.name.clone(),
            stop: self.stops_services,
            force: options.force,
            keep_as: None,
        };
        self.send(&request).await?;
        self.ready().await?;
        match strip {
            Some(message) => self.send(&message).await,
            None => Ok(()),
        }
    }

    async fn record(&mut self, action: VolumeAction) -> Result<(), RequestError> {
        self.propose(change(&self.name, action)).await
    }

    /// Proposes `op` under its own operation ID. The request's idempotency key is not used, because
    /// a stream cannot be replayed.
    async fn propose(&mut self, op: Op) -> Result<(), RequestError> {
        self.api.write = None;
        self.api.propose(op).await?;
        Ok(())
    }
}

fn node_unreachable(hostname: &str, why: impl fmt::Display) -> RequestError {
    RequestError::NodeUnreachable(format!("cannot reach node {hostname}: {why}"))
}

pub fn out_of_order() -> RequestError {
    RequestError::Failed("the volume's node sent a message out of order".to_owned())
}
