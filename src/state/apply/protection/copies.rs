//! Backup runs of bind mounts and unbound volumes, which succeed once every copy is backed up.

use std::collections::BTreeSet;

use swarmr_spec::{NodeId, Timestamp};

use crate::State;
use crate::objects::protection::{BackupOutcome, VolumeProtection};

impl State {
    pub(super) fn set_copies(
        &mut self,
        index: u64,
        at: Timestamp,
        name: &str,
        nodes: &BTreeSet<NodeId>,
        host_path: Option<String>,
    ) {
        self.edit_protection(name, |record| {
            record
                .copies
                .retain(|node, _| nodes.contains(node) && record.host_path == host_path);
            for node in nodes {
                record.copies.entry(*node).or_default();
            }
            record.host_path = host_path;
            record.complete_run(at, None);
        });
        self.touched.mark_all_assignments(index);
    }

    pub(super) fn record_copy_backup(
        &mut self,
        at: Timestamp,
        node: NodeId,
        name: &str,
        run: u64,
        outcome: BackupOutcome,
    ) {
        let hostname = self.volume_host(name, node);
        self.edit_protection(name, |record| {
            let Some(copy) = record.copies.get_mut(&node) else {
                return;
            };
            match outcome {
                BackupOutcome::Succeeded {
                    snapshot_at,
                    verified,
                    warning,
                } => {
                    copy.completed_run = run;
                    copy.last_success = Some(snapshot_at);
                    if verified {
                        copy.verified_snapshot = Some(snapshot_at);
                    }
                    record.complete_run(at, warning);
                }
                BackupOutcome::Failed { error } => {
                    copy.failed_run = run;
                    record
                        .backup
                        .record_failure(run, format!("on node {hostname}: {error}"));
                }
            }
        });
    }
}

impl VolumeProtection {
    /// Records the success of the last run that all copies have completed.
    fn complete_run(&mut self, at: Timestamp, warning: Option<String>) {
        let copies = || self.copies.values();
        let oldest = copies().map(|it| (it.completed_run, it.last_success)).min();
        if let Some((run, Some(snapshot_at))) = oldest {
            let verified = copies().all(|it| it.verified_snapshot == it.last_success);
            self.backup.record(
                at,
                run,
                BackupOutcome::Succeeded {
                    snapshot_at,
                    verified,
                    warning,
                },
                true,
            );
        }
    }
}
