//! Rebuilds complete assignments from the chunked differences that the leader sends.

use anyhow::bail;
use swarmr_protocol::ASSIGNMENT_BYTES_MAX;
use swarmr_state::assignment::{Assignment, AssignmentDelta, AssignmentParts};
use swarmr_state::encoding::codec;

/// The receiving state of one session.
#[derive(Debug, Default)]
pub(super) struct Reassembly {
    /// The chunks of the next difference so far.
    buffer: Vec<u8>,
    previous: Option<AssignmentParts>,
}

impl Reassembly {
    /// Adds a chunk, and returns the new assignment after the last one. After an error, the session
    /// must start again.
    pub(super) async fn add(
        &mut self,
        chunk: &[u8],
        is_last: bool,
    ) -> anyhow::Result<Option<Assignment>> {
        if self.buffer.len() + chunk.len() > ASSIGNMENT_BYTES_MAX {
            bail!("it exceeds {} MiB", ASSIGNMENT_BYTES_MAX >> 20);
        }
        self.buffer.extend_from_slice(chunk);
        if !is_last {
            return Ok(None);
        }
        // A large assignment would hold up the threads that also serve gossip and Raft.
        let mut received = std::mem::take(self);
        let applied = tokio::task::spawn_blocking(move || (received.apply(), received)).await;
        let (assignment, received) = applied?;
        self.previous = received.previous;
        assignment.map(Some)
    }

    fn apply(&mut self) -> anyhow::Result<Assignment> {
        let delta: AssignmentDelta = codec::decode(&self.buffer)?;
        let parts = delta.apply(self.previous.as_ref());
        let parts = self.previous.insert(parts?);
        Ok(parts.clone().into_assignment())
    }
}
