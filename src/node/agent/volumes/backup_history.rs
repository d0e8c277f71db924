//! What a node remembers of a repository from one run to the next, to call restic less often. Each call
//! derives a key, which costs as much as a whole incremental backup.
//!
//! It lasts only while every run succeeds and no other node or content comes in between. Backups are never
//! removed on the strength of it, and it holds no credential.

use std::time::Duration;

use swarmr_restic::StoredBackup;
use swarmr_spec::protection::Location;
use swarmr_state::objects::protection::{BackupContext, RepositoryAccess, Timeline};
use tokio::time::Instant;

/// Of this many scheduled runs, one checks the repository and applies the retention.
const RUNS_PER_MAINTENANCE: u32 = 10;
/// So does one that comes this long after the last. It includes each run of a daily schedule.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(20 * 3600);

#[derive(Debug)]
pub(super) struct RepositoryHistory {
    location: Location,
    timeline: Option<Timeline>,
    epoch: u64,
    /// The last run that succeeded.
    pub(super) run: u64,
    /// This node's own backups have no real IDs until the repository is listed again.
    pub(super) backups: Vec<StoredBackup>,
    pub(super) key_id: Option<String>,
    /// When the repository was last checked, and the number of runs since.
    maintenance: Option<(Instant, u32)>,
}

impl RepositoryHistory {
    pub(super) fn new(
        access: &RepositoryAccess,
        context: &BackupContext,
        backups: Vec<StoredBackup>,
    ) -> Self {
        Self {
            location: access.spec.location.clone(),
            timeline: context.timeline.clone(),
            epoch: context.epoch,
            run: context.completed_run,
            backups,
            key_id: None,
            maintenance: None,
        }
    }

    pub(super) fn is_current(&self, access: &RepositoryAccess, context: &BackupContext) -> bool {
        self.location == access.spec.location
            && self.timeline == context.timeline
            && self.epoch == context.epoch
            && self.run == context.completed_run
    }

    pub(super) fn needs_maintenance(&self, now: Instant) -> bool {
        self.maintenance.is_none_or(|(at, runs)| {
            runs + 1 >= RUNS_PER_MAINTENANCE || now.duration_since(at) >= MAINTENANCE_INTERVAL
        })
    }

    pub(super) fn record_success(&mut self, run: u64, was_maintained: bool, now: Instant) {
        self.run = run;
        self.maintenance = if was_maintained {
            Some((now, 0))
        } else {
            self.maintenance.map(|(at, runs)| (at, runs + 1))
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_tenth_run_and_every_daily_one_maintains_the_repository() {
        let maintained = |interval: Duration| {
            let mut history = RepositoryHistory {
                location: Location::Path("/backups".to_owned()),
                timeline: None,
                epoch: 1,
                run: 0,
                backups: Vec::new(),
                key_id: None,
                maintenance: None,
            };
            let mut now = Instant::now();
            Vec::from_iter((0..21).filter(|run| {
                now += interval;
                let is_due = history.needs_maintenance(now);
                history.record_success(*run, is_due, now);
                is_due
            }))
        };
        assert_eq!(maintained(Duration::from_secs(3600)), [0, 10, 20]);
        assert_eq!(maintained(Duration::from_secs(24 * 3600)).len(), 21);
    }
}
