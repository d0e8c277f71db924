//! A drill's requests to a node.

use swarmr_io::framing;
use swarmr_io::pipe::Pipe;
use swarmr_protocol::volume::{ArchiveError, ArchiveMessage};
use swarmr_spec::NodeId;

use super::DrillError;
use crate::daemon::Control;

pub(super) struct NodeStream<'a> {
    control: &'a dyn Control,
    node: NodeId,
    pipe: Pipe,
}

pub(super) fn node_error(control: &dyn Control, node: NodeId, reason: impl ToString) -> DrillError {
    let state = control.local_state();
    DrillError::Node {
        hostname: state
            .node(node)
            .map_or_else(|| node.to_string(), |it| it.description.hostname.clone()),
        reason: reason.to_string(),
    }
}

impl<'a> NodeStream<'a> {
    pub(super) async fn open(
        control: &'a dyn Control,
        node: NodeId,
        request: &ArchiveMessage,
    ) -> Result<Self, DrillError> {
        let pipe = control.reach_volumes(node).await;
        let pipe = pipe.map_err(|error| node_error(control, node, error))?;
        let mut stream = Self {
            control,
            node,
            pipe,
        };
        stream.send(request).await?;
        Ok(stream)
    }

    pub(super) async fn send(&mut self, message: &ArchiveMessage) -> Result<(), DrillError> {
        let sent = framing::send(&mut self.pipe, message).await;
        sent.map_err(|error| node_error(self.control, self.node, error))
    }

    pub(super) async fn receive(&mut self) -> Result<ArchiveMessage, DrillError> {
        let reason = match framing::receive(&mut self.pipe).await {
            Ok(ArchiveMessage::Error(
                ArchiveError::NotFound(reason)
                | ArchiveError::Conflict(reason)
                | ArchiveError::Invalid(reason)
                | ArchiveError::Failed(reason),
            )) => reason,
            Ok(message) => return Ok(message),
            Err(error) => error.to_string(),
        };
        Err(node_error(self.control, self.node, reason))
    }

    pub(super) fn out_of_order(&self) -> DrillError {
        node_error(self.control, self.node, "it sent a message out of order")
    }
}
