//! Rebuilds complete assignments from the chunked differences that the leader sends.

use std::time::Duration;

use anyhow::{Context as _, bail};
use swarmr_protocol::ASSIGNMENT_BYTES_MAX;
use swarmr_state::assignment::{
    Assignment, AssignmentDelta, AssignmentParts, SharedTables, TableVersion,
};
use swarmr_state::encoding::codec;
use tokio::time::Instant;

use super::ToAgent;

/// The longest time for which further differences may postpone an assignment.
const POSTPONEMENT_MAX: Duration = Duration::from_millis(250);

/// The receiving state of the current session.
#[derive(Debug, Default)]
pub(super) struct Reassembly {
    /// The chunks of the next difference so far.
    buffer: Vec<u8>,
    previous: Option<AssignmentParts>,
    /// When the oldest difference that the agent does not have yet was applied to `previous`.
    pending_since: Option<Instant>,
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
        self.pending_since = None;
        if let Some(previous) = self.previous.take() {
            self.held.update(&previous);
        }
        let held = self.held.clone();
        let versions = tokio::task::spawn_blocking(move || held.versions()).await;
        versions.unwrap_or_default()
    }

    /// Adds a chunk, and applies the difference after the last one. After an error, the session
    /// must start again. A difference that does not fit also discards the held tables.
    pub(super) async fn add(&mut self, chunk: &[u8], is_last: bool) -> anyhow::Result<()> {
        if self.buffer.len() + chunk.len() > ASSIGNMENT_BYTES_MAX {
            bail!("it exceeds {} MiB", ASSIGNMENT_BYTES_MAX >> 20);
        }
        self.buffer.extend_from_slice(chunk);
        if !is_last {
            return Ok(());
        }
        // A large assignment would hold up the threads that also serve gossip and Raft.
        let mut received = std::mem::take(self);
        let applied = tokio::task::spawn_blocking(move || (received.apply(), received)).await;
        let (result, received) = applied?;
        result?;
        self.previous = received.previous;
        self.pending_since = received.pending_since.or_else(|| Some(Instant::now()));
        Ok(())
    }

    /// Returns whether the agent must get the assignment before `next`, a message that has already arrived.
    ///
    /// A whole assignment costs much more than a difference, so a node that built one for each would fall
    /// behind during a burst of changes.
    pub(super) fn is_due(&self, next: Option<&ToAgent>) -> bool {
        let may_wait = matches!(next, Some(ToAgent::AssignChunk { .. } | ToAgent::Heartbeat));
        self.pending_since
            .is_some_and(|since| !may_wait || since.elapsed() >= POSTPONEMENT_MAX)
    }

    /// Builds the assignment with all differences so far.
    pub(super) async fn assemble(&mut self) -> anyhow::Result<Assignment> {
        self.pending_since = None;
        let parts = self.previous.clone().context("none has arrived")?;
        Ok(tokio::task::spawn_blocking(move || parts.into_assignment()).await?)
    }

    fn apply(&mut self) -> anyhow::Result<()> {
        let delta: AssignmentDelta = codec::decode(&self.buffer)?;
        let parts = match &self.previous {
            Some(previous) => delta.apply(Some(previous)),
            None => delta.resume(&self.held),
        };
        self.previous = Some(parts?);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_differences_that_have_arrived_postpone_an_assignment() {
        let chunk = ToAgent::AssignChunk {
            bytes: Default::default(),
            is_last: true,
        };
        let mut reassembly = Reassembly::default();
        assert!(!reassembly.is_due(None));
        reassembly.pending_since = Some(Instant::now());
        assert!(reassembly.is_due(None));
        assert!(reassembly.is_due(Some(&ToAgent::Removed)));
        assert!(!reassembly.is_due(Some(&chunk)));
        tokio::time::advance(POSTPONEMENT_MAX).await;
        assert!(reassembly.is_due(Some(&chunk)));
    }
}
