//! Rebuilds complete assignments from the chunked differences that the leader sends.

use anyhow::bail;
use swarmr_protocol::ASSIGNMENT_BYTES_MAX;
use swarmr_state::assignment::{
    Assignment, AssignmentDelta, AssignmentParts, SharedTables, TableVersion,
};
use swarmr_state::encoding::codec;

/// The receiving state of the current session.
#[derive(Debug, Default)]
pub(super) struct Reassembly {
    /// The chunks of the next difference so far.
    buffer: Vec<u8>,
    previous: Option<AssignmentParts>,
    /// The tables of an earlier session, until the current one has an assignment.
    held: SharedTables,
}

impl Reassembly {
    pub(super) const fn has_assignment(&self) -> bool {
        self.previous.is_some()
    }

    /// Prepares for a new session, and returns the versions of the tables that it need not receive.
    pub(super) async fn restart(&mut self) -> Vec<TableVersion> {
        self.buffer = Vec::new();
        if let Some(previous) = self.previous.take() {
            self.held.update(&previous);
        }
        let held = self.held.clone();
        let versions = tokio::task::spawn_blocking(move || held.versions()).await;
        versions.unwrap_or_default()
    }

    /// Adds a chunk, and returns the new assignment after the last one. After an error, the session
    /// must start again. A difference that does not fit also discards the held tables.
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
        let assignment = assignment?;
        self.previous = received.previous;
        Ok(Some(assignment))
    }

    fn apply(&mut self) -> anyhow::Result<Assignment> {
        let delta: AssignmentDelta = codec::decode(&self.buffer)?;
        let parts = match &self.previous {
            Some(previous) => delta.apply(Some(previous)),
            None => delta.resume(&self.held),
        };
        let parts = self.previous.insert(parts?);
        Ok(parts.clone().into_assignment())
    }
}
