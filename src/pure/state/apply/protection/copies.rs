//! Backup runs of bind mounts and unbound volumes, which succeed once every copy is backed up.

use std::collections::BTreeSet;

use swarmr_spec::{NodeId, Timestamp};

use crate::State;
use crate::objects::protection::{BackupOutcome, VolumeProtection};

/// Bounds the record of a volume whose nodes keep being replaced.
const ABANDONED_MAX: usize = 100;

impl State {
    pub(super) fn set_copies(
        &mut self,
        index: u64,
        at: Timestamp,
        name: &str,
        nodes: &BTreeSet<NodeId>,
        host_path: Option<String>,
    ) {
        let record = self.protection(name).into_iter();
        let backed_up = record
            .flat_map(|it| &it.copies)
            .filter(|(_, copy)| copy.last_success.is_some());
        let is_gone = |node: &NodeId| self.node(*node).is_none_or(|it| it.status.has_left());
        // Tasks do not wait for an unbound volume, so after the loss of its node they start on empty copies.
        let abandoned: Vec<NodeId> = backed_up
            .map(|(node, _)| *node)
            .filter(|node| !nodes.is_empty() || is_gone(node))
            .collect();
        let is_unbound = self.volume_binding(name).is_none();
        self.edit_protection(name, |record| {
            record.awaits_restore &= is_unbound;
            if record.abandoned_copies.len() < ABANDONED_MAX {
                record.abandoned_copies.extend(abandoned);
            }
            record
                .abandoned_copies
                .retain(|node| is_unbound && !nodes.contains(node));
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
    /// Ends the warning that the tasks may lack backed-up data.
    pub(super) fn accept_copies(&mut self) {
        self.awaits_restore = false;
        self.abandoned_copies.clear();
    }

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
