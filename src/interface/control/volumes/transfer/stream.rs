//! A manager's end of a conversation with a node about one volume.

use std::fmt;
use std::time::Duration;

use swarmr_io::framing;
use swarmr_io::pipe::Pipe;
use swarmr_protocol::volume::{ArchiveError, ArchiveMessage};
use swarmr_spec::NodeId;
use tokio::time::{Instant, sleep, timeout};

use super::keeps_replaced;
use crate::request::{RequestContext, RequestError};

/// How long a node may take to delete staged or previous files before the manager goes on without it.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
const OPEN_RETRY: Duration = Duration::from_millis(500);

pub(crate) struct NodeStream {
    api: RequestContext,
    pub(crate) node: NodeId,
    pub(crate) hostname: String,
    pipe: Pipe,
}

impl fmt::Debug for NodeStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeStream")
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}

impl NodeStream {
    /// Sends a request until the node accepts it, and also returns the running containers that it names. A
    /// node that is busy or unreachable is tried again for `patience`.
    pub(crate) async fn open(
        api: &RequestContext,
        volume: &str,
        node: NodeId,
        request: &ArchiveMessage,
        patience: Duration,
    ) -> Result<(Self, Vec<String>), RequestError> {
        let deadline = Instant::now() + patience;
        loop {
            let attempt = async {
                let mut stream = Self::connect(api, volume, node).await?;
                stream.send(request).await?;
                let running = stream.ready().await?;
                Ok::<_, RequestError>((stream, running))
            };
            match attempt.await {
                Err(RequestError::Conflict(_) | RequestError::NodeUnreachable(_))
                    if Instant::now() < deadline => {}
                result => return result,
            }
            sleep(OPEN_RETRY).await;
        }
    }

    async fn connect(
        api: &RequestContext,
        volume: &str,
        node: NodeId,
    ) -> Result<Self, RequestError> {
        let hostname = api.control.local_state().volume_host(volume, node);
        let pipe = api.control.reach_volumes(node).await;
        let pipe = pipe.map_err(|why| node_unreachable(&hostname, why))?;
        Ok(Self {
            api: api.clone(),
            node,
            hostname,
            pipe,
        })
    }

    pub(crate) async fn send(&mut self, message: &ArchiveMessage) -> Result<(), RequestError> {
        let sent = framing::send(&mut self.pipe, message).await;
        sent.map_err(|error| node_unreachable(&self.hostname, error))
    }

    pub(crate) async fn receive(&mut self) -> Result<ArchiveMessage, RequestError> {
        let (error, reason): (fn(String) -> RequestError, _) =
            match framing::receive(&mut self.pipe).await {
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
    async fn ready(&mut self) -> Result<Vec<String>, RequestError> {
        loop {
            match self.receive().await? {
                ArchiveMessage::Ready { running } => return Ok(running),
                ArchiveMessage::Progress { .. } => {}
                _ => return Err(out_of_order()),
            }
        }
    }

    /// Tells a node that waits for `Proceed` to go on waiting. One of an earlier release would take that
    /// for an error, and waits for 10 minutes.
    pub(crate) async fn keep_alive(&mut self) -> Result<(), RequestError> {
        if !keeps_replaced(&self.api.control.local_state(), self.node) {
            return Ok(());
        }
        self.send(&ArchiveMessage::Progress { done: 0, total: 0 })
            .await
    }

    /// Has the node replace the volume's content with the files that it has staged.
    pub(crate) async fn swap(&mut self) -> Result<(), RequestError> {
        self.send(&ArchiveMessage::Proceed).await?;
        match self.receive().await? {
            ArchiveMessage::Proceed => Ok(()),
            _ => Err(out_of_order()),
        }
    }

    /// Ends a restore whose node waits for the manager, without a change.
    pub(crate) async fn abort(mut self) {
        let error = ArchiveError::Failed("the manager has ended the restore".to_owned());
        if self.send(&ArchiveMessage::Error(error)).await.is_ok() {
            self.close().await;
        }
    }

    /// Waits for the node's last message, before which it refuses other work on the volume. The outcome of
    /// its cleanup affects no result.
    pub(crate) async fn close(mut self) {
        drop(timeout(RELEASE_TIMEOUT, self.receive()).await);
    }
}

pub(crate) fn node_unreachable(hostname: &str, why: impl fmt::Display) -> RequestError {
    RequestError::NodeUnreachable(format!("cannot reach node {hostname}: {why}"))
}

pub(crate) fn out_of_order() -> RequestError {
    RequestError::Failed("the volume's node sent a message out of order".to_owned())
}
