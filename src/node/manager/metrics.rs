//! A manager's metrics.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use swarmr_metrics::manager::ManagerMetrics;
use swarmr_metrics::{Distribution, Histogram};
use swarmr_raft::{Applied, ProposeError};

use crate::store::Store;

/// Counters and histograms since this manager started.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    proposals: Histogram,
    proposals_failed: AtomicU64,
    planning: Histogram,
    proposing: Histogram,
    assigning: Histogram,
    changes_taken: AtomicU64,
    changes_skipped: AtomicU64,
}

/// A stage of the leader's pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stage {
    Plan,
    Propose,
    Assign,
}

impl Counters {
    pub(crate) fn proposed(&self, elapsed: Duration, outcome: &Result<Applied, ProposeError>) {
        match outcome {
            Ok(_) => self.proposals.note(elapsed),
            // Not a failure: the proposal is forwarded to the leader.
            Err(ProposeError::NotLeader { .. }) => {}
            Err(_) => {
                self.proposals_failed.fetch_add(1, Relaxed);
            }
        }
    }

    pub(crate) fn record_stage(&self, stage: Stage, elapsed: Duration) {
        let times = match stage {
            Stage::Plan => &self.planning,
            Stage::Propose => &self.proposing,
            Stage::Assign => &self.assigning,
        };
        times.note(elapsed);
    }

    pub(crate) fn record_changes(&self, taken: u64, skipped: u64) {
        self.changes_taken.fetch_add(taken, Relaxed);
        self.changes_skipped.fetch_add(skipped, Relaxed);
    }
}

impl Store {
    /// Returns the metrics of this manager and its log.
    pub fn figures(&self) -> ManagerMetrics {
        let status = self.status();
        let log = self.raft().log_stats();
        let counters = self.counters();
        ManagerMetrics {
            committed: status.committed.unwrap_or(0),
            snapshot: status.snapshot.unwrap_or(0),
            proposals: counters.proposals.read(),
            proposals_failed: counters.proposals_failed.load(Relaxed),
            flushes: Distribution {
                within: log.flushes_within.to_vec(),
                count: log.flushes,
                sum: log.flush_total,
            },
            log_bytes: log.bytes,
            stages: [
                ("plan", counters.planning.read()),
                ("propose", counters.proposing.read()),
                ("assign", counters.assigning.read()),
            ]
            .into(),
            changes_taken: counters.changes_taken.load(Relaxed),
            changes_skipped: counters.changes_skipped.load(Relaxed),
        }
    }
}
