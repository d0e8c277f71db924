//! The conversations of a snapshot, one with each node.

use std::time::Duration;

use swarmr_io::framing;
use swarmr_io::pipe::Pipe;
use swarmr_protocol::volume::{ArchiveError, ArchiveMessage};
use swarmr_spec::NodeId;
use tokio::time::timeout;

use super::SnapshotError;
use crate::daemon::Control;

pub(super) struct NodeStream<'a> {
    control: &'a dyn Control,
    node: NodeId,
    pipe: Pipe,
}

impl<'a> NodeStream<'a> {
    pub(super) async fn open(
        control: &'a dyn Control,
        node: NodeId,
        request: ArchiveMessage,
    ) -> Result<Self, SnapshotError> {
        let pipe = control.reach_volumes(node).await;
        let pipe = pipe.map_err(|why| SnapshotError::on_node(&control.local_state(), node, why))?;
        let mut stream = Self {
            control,
            node,
            pipe,
        };
        stream.send(&request).await?;
        Ok(stream)
    }

    pub(super) async fn send(&mut self, message: &ArchiveMessage) -> Result<(), SnapshotError> {
        let sent = framing::send(&mut self.pipe, message).await;
        sent.map_err(|error| self.error(error))
    }

    pub(super) async fn receive(
        &mut self,
        deadline: Duration,
    ) -> Result<ArchiveMessage, SnapshotError> {
        let reason = match timeout(deadline, framing::receive(&mut self.pipe)).await {
            Ok(Ok(ArchiveMessage::Error(
                ArchiveError::NotFound(reason)
                | ArchiveError::Conflict(reason)
                | ArchiveError::Invalid(reason)
                | ArchiveError::Failed(reason),
            ))) => reason,
            Ok(Ok(message)) => return Ok(message),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("it did not respond within {} s", deadline.as_secs()),
        };
        Err(self.error(reason))
    }

    pub(super) fn out_of_order(&self) -> SnapshotError {
        self.error("it sent a message out of order")
    }

    fn error(&self, reason: impl ToString) -> SnapshotError {
        SnapshotError::on_node(&self.control.local_state(), self.node, reason)
    }
}
