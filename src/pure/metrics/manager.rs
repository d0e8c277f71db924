//! The values of a manager's metrics.

use std::collections::BTreeMap;

use crate::Distribution;

/// A manager's metrics since it started.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ManagerMetrics {
    /// The Raft log index of the last committed entry; `snapshot` is that of the last snapshot.
    pub committed: u64,
    pub snapshot: u64,
    /// Latency from a proposal to its reply.
    pub proposals: Distribution,
    pub proposals_failed: u64,
    pub flushes: Distribution,
    pub log_bytes: u64,
    /// Durations of the leader's loop, by stage.
    pub stages: BTreeMap<&'static str, Distribution>,
    /// Planner changes that were applied; `changes_skipped` counts the rest.
    pub changes_taken: u64,
    pub changes_skipped: u64,
}
