//! The reports on moves, replicas and backups that the session sends to the leader.
//!
//! The latest report on each subject is kept and repeated on every new session, because an earlier
//! leader may not have committed what it received.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_state::objects::protection::{AssignedProtection, ProtectionReport};
use swarmr_state::objects::volume::TransferReport;
use tokio::sync::watch;

use super::Volumes;

/// What a [`ProtectionReport`] is about.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    Replica { volumes: Vec<String> },
    Backup { volume: String },
}

/// The report on one attempt. The number distinguishes attempts with the same result, each of which
/// a waiting command must see.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Attempt {
    number: u64,
    pub(crate) report: ProtectionReport,
}

impl Volumes {
    /// Returns the transfer reports for a new session with the leader, beginning with the latest
    /// report of each volume.
    pub(crate) fn reports(&self) -> UnsentReports<String, TransferReport> {
        UnsentReports::new(self.reports.subscribe())
    }

    /// Like [`Self::reports`], for replicas and backups.
    pub(crate) fn protection_reports(&self) -> UnsentReports<Subject, Attempt> {
        UnsentReports::new(self.protection_reports.subscribe())
    }

    /// Sends a report on the current session and on each new one, until another report replaces it or
    /// the leader withdraws the work that it is about.
    pub(super) fn report_protection(&self, report: ProtectionReport) {
        let subject = match &report {
            ProtectionReport::Replica { volumes, .. } => Subject::Replica {
                volumes: volumes.clone(),
            },
            ProtectionReport::Backup { volume, .. } => Subject::Backup {
                volume: volume.clone(),
            },
        };
        self.protection_reports.send_modify(|latest| {
            let number = latest.get(&subject).map_or(0, |last| last.number + 1);
            latest.insert(subject, Attempt { number, report });
        });
    }

    pub(super) fn forget_withdrawn_reports(&self, assigned: &AssignedProtection) {
        let replications: BTreeSet<_> = assigned
            .replications
            .iter()
            .map(|replication| (&replication.group.volumes, replication.epoch))
            .collect();
        let is_assigned = |report: &ProtectionReport| match report {
            ProtectionReport::Replica { volumes, epoch, .. } => {
                replications.contains(&(volumes, *epoch))
            }
            ProtectionReport::Backup { volume, run, .. } => assigned
                .backups
                .iter()
                .filter(|backup| backup.run.id == *run)
                .flat_map(|backup| &backup.repositories)
                .any(|repository| repository.volume == *volume),
        };
        self.protection_reports.send_if_modified(|latest| {
            let count = latest.len();
            latest.retain(|_, attempt| is_assigned(&attempt.report));
            latest.len() != count
        });
    }
}

/// The reports that one session has not sent yet.
#[derive(Debug)]
pub(crate) struct UnsentReports<K, R> {
    latest: watch::Receiver<BTreeMap<K, R>>,
    sent: BTreeMap<K, R>,
}

impl<K: Ord + Clone, R: PartialEq + Clone> UnsentReports<K, R> {
    const fn new(latest: watch::Receiver<BTreeMap<K, R>>) -> Self {
        Self {
            latest,
            sent: BTreeMap::new(),
        }
    }

    /// Waits for the next unsent report. Cancel safe.
    pub(crate) async fn next(&mut self) -> R {
        loop {
            if let Some(report) = self.take_unsent() {
                return report;
            }
            if self.latest.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    fn take_unsent(&mut self) -> Option<R> {
        let latest = self.latest.borrow_and_update();
        self.sent.retain(|key, sent| latest.get(key) == Some(sent));
        let (key, report) = latest.iter().find(|it| !self.sent.contains_key(it.0))?;
        self.sent.insert(key.clone(), report.clone());
        Some(report.clone())
    }
}
