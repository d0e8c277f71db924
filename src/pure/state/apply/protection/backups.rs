//! Starts backup runs, and records their outcomes.

use std::sync::Arc;

use swarmr_spec::{NodeId, Timestamp};

use crate::apply::not_found;
use crate::apply::volumes::volume_error;
use crate::objects::protection::{
    BackupOutcome, BackupRun, BackupStatus, CopyBackup, RestoredBackup, VolumeProtection,
};
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::volume::{RestoreSource, VolumeRestore};
use crate::{Feature, State};

impl BackupStatus {
    /// Makes a run due. It replaces an earlier one, and takes over its verification.
    pub(super) fn start(&mut self, index: u64, at: Timestamp, verify: bool) {
        let verify = std::mem::take(&mut self.needs_verification) || verify;
        self.run = Some(BackupRun {
            id: index,
            requested_at: at,
            verify: verify || self.run.is_some_and(|it| it.verify),
        });
        if self.since.is_none() {
            self.since = Some(at);
            self.first_run = index;
        }
        self.last_requested = Some(at);
        self.is_scheduled = false;
        self.by_operator = false;
        self.stack_run = None;
    }

    /// Records an attempt at the run that is due, or at one that it has replaced.
    pub(super) fn record(
        &mut self,
        at: Timestamp,
        run: u64,
        outcome: BackupOutcome,
        records_snapshot: bool,
    ) {
        if !self.awaits(run) {
            return;
        }
        match outcome {
            BackupOutcome::Succeeded {
                snapshot_at,
                verified,
                warning,
            } => {
                self.run.take_if(|due| due.id == run);
                self.completed_run = run;
                self.last_success = Some(snapshot_at);
                if verified {
                    self.last_verified = Some(at);
                    self.verified_snapshot = records_snapshot.then_some(snapshot_at);
                }
                self.warning = warning;
                self.error = None;
                self.failures = 0;
            }
            BackupOutcome::Failed { error } => self.record_failure(run, error),
        }
    }

    pub(super) fn record_failure(&mut self, run: u64, error: String) {
        self.failed_run = self.failed_run.max(run);
        self.failures = self.failures.saturating_add(1);
        self.error = Some(error);
    }
}

impl State {
    pub(super) fn request_backup(
        &mut self,
        index: u64,
        at: Timestamp,
        name: &str,
        verify: bool,
        by_operator: bool,
    ) -> Result<(), Rejected> {
        self.check_volume_prepared(name)?;
        if self.unbound_protection(name).is_none() {
            self.check_snapshot_source(name)?;
        }
        let Some(policy) = self.backup_policy(name) else {
            let problem = format!(
                "it has no backup policy. Set one with `swarmr volume update {name} --backup \
                 to=DESTINATION`"
            );
            return Err(volume_error(name, problem));
        };
        self.start_cluster_backup(index, at, &policy.destination, verify)?;
        if let Some(stored) = self.destinations.get_mut(&policy.destination) {
            Arc::make_mut(stored).cluster_backup.by_operator = by_operator;
        }
        self.edit_protection(name, VolumeProtection::accept_copies);
        for member in self.protection_group(name) {
            if self.backup_policy(&member).as_ref() == Some(&policy) {
                self.start_volume_backup(index, at, &member, &policy.destination, verify);
                self.edit_protection(&member, |record| record.backup.by_operator = by_operator);
            }
        }
        Ok(())
    }

    pub(super) fn start_scheduled_backup(
        &mut self,
        index: u64,
        at: Timestamp,
        name: &str,
        verify: bool,
    ) {
        let Some(policy) = self.backup_policy(name) else {
            return;
        };
        if self.start_scheduled_cluster_backup(index, at, &policy.destination, verify) {
            self.start_volume_backup(index, at, name, &policy.destination, verify);
            let is_recorded = self.supports(Feature::BackupRunDetails);
            self.edit_protection(name, |record| record.backup.is_scheduled = is_recorded);
        }
    }

    /// Returns false if the destination is gone or read-only.
    pub(super) fn start_scheduled_cluster_backup(
        &mut self,
        index: u64,
        at: Timestamp,
        destination: &str,
        verify: bool,
    ) -> bool {
        let is_started = self
            .start_cluster_backup(index, at, destination, verify)
            .is_ok();
        if is_started
            && self.supports(Feature::BackupRunDetails)
            && let Some(stored) = self.destinations.get_mut(destination)
        {
            Arc::make_mut(stored).cluster_backup.is_scheduled = true;
        }
        is_started
    }

    pub(super) fn record_restore(
        &mut self,
        index: u64,
        at: Timestamp,
        name: &str,
        backup: Option<RestoredBackup>,
    ) {
        // A disaster recovery must know of the restore. A backup of the volume itself could displace
        // the later ones, which are needed if the wrong one was chosen.
        if let Some(policy) = self.backup_policy(name) {
            self.start_scheduled_cluster_backup(index, at, &policy.destination, false);
        }
        self.create_protection(index, name);
        self.edit_protection(name, |record| {
            record.restored_epoch = Some(record.oldest_valid_epoch);
            record.restored_backup = backup;
            record.accept_copies();
        });
        self.touched.mark_all_assignments(index);
    }

    /// The data of a snapshot may be in no backup, so one becomes due.
    pub(in crate::apply) fn record_source(&mut self, at: Timestamp, restored: &VolumeRestore) {
        let name = &restored.volume;
        if self.volume_node(name).is_some_and(|it| it != restored.node) {
            return;
        }
        let period = match &restored.source {
            RestoreSource::Snapshot { volume, time, .. } if volume == name => Some((*time, at)),
            _ => None,
        };
        self.edit_protection(name, |record| {
            record.discarded = period;
            if period.is_some() {
                record.backup.last_requested = None;
            }
        });
    }

    fn start_volume_backup(
        &mut self,
        index: u64,
        at: Timestamp,
        name: &str,
        destination: &str,
        verify: bool,
    ) {
        self.create_protection(index, name);
        self.set_backup_destination(index, name, Some(destination));
        self.edit_protection(name, |record| {
            // The repository may have been deleted, or have lost the volume's key.
            if record.backup.error.is_some() {
                record.prepared_version = None;
            }
            record.backup.start(index, at, verify);
        });
    }

    /// Sets the destination that a volume's status is about. A different one has no backups yet.
    pub(super) fn set_backup_destination(&mut self, index: u64, name: &str, to: Option<&str>) {
        self.edit_protection(name, |record| {
            if record.destination.as_deref() != to {
                record.destination = to.map(str::to_owned);
                record.prepared_version = None;
                record.backup = BackupStatus::default();
                for copy in record.copies.values_mut() {
                    *copy = CopyBackup::default();
                }
            }
        });
        self.touch_volume_users(index, name);
        self.touched.mark_all_assignments(index);
    }

    pub(super) fn cancel_backup(&mut self, index: u64, name: &str) {
        if self.backup_policy(name).is_some() {
            return;
        }
        self.edit_protection(name, |record| {
            record.backup = BackupStatus {
                completed_run: record.backup.completed_run,
                last_success: record.backup.last_success,
                last_verified: record.backup.last_verified,
                verified_snapshot: record.backup.verified_snapshot,
                ..BackupStatus::default()
            };
        });
        self.touched.mark_all_assignments(index);
    }

    pub(super) fn start_cluster_backup(
        &mut self,
        index: u64,
        at: Timestamp,
        destination: &str,
        verify: bool,
    ) -> Result<(), Rejected> {
        let stored = self.destinations.get_mut(destination);
        let stored = stored.ok_or_else(|| not_found(Kind::Destination, &destination))?;
        if let Some(problem) = stored.why_read_only() {
            return Err(Rejected::Conflict { problem });
        }
        Arc::make_mut(stored)
            .cluster_backup
            .start(index, at, verify);
        Ok(())
    }

    pub(super) fn record_cluster_backup(
        &mut self,
        at: Timestamp,
        destination: &str,
        run: u64,
        outcome: BackupOutcome,
    ) {
        let records_snapshot = self.supports(Feature::BackupRunDetails);
        let Some(stored) = self.destinations.get_mut(destination) else {
            return;
        };
        let status = &mut Arc::make_mut(stored).cluster_backup;
        status.record(at, run, outcome, records_snapshot);
        if status.completed_run == run {
            let taken_at = status.last_success.map(|it| it.min(at));
            self.backed_up_at = self.backed_up_at.max(taken_at);
        }
    }

    pub(super) fn record_volume_backup(
        &mut self,
        index: u64,
        at: Timestamp,
        node: NodeId,
        name: &str,
        run: u64,
        mut outcome: BackupOutcome,
    ) {
        if self.repeat_lost_snapshot(index, name, run, &outcome) {
            return;
        }
        self.warn_of_other_instant(name, run, &mut outcome);
        if self.unbound_protection(name).is_some() {
            self.record_copy_backup(at, node, name, run, outcome);
        } else {
            let records_snapshot = self.supports(Feature::BackupRunDetails);
            self.edit_protection(name, |record| {
                record.backup.record(at, run, outcome, records_snapshot)
            });
        }
        self.record_complete_snapshot(index, name);
        self.mark_source_assignment(index, name);
    }

    pub(super) fn record_repository(
        &mut self,
        index: u64,
        destination: &str,
        version: u64,
        name: &str,
        error: Option<String>,
    ) {
        let stored = self.destination(destination);
        if stored.is_none_or(|it| it.meta.version != version) {
            return;
        }
        self.edit_protection(name, |record| {
            if record.destination.as_deref() != Some(destination) {
                return;
            }
            match (error, record.backup.run) {
                (Some(error), Some(run)) => record.backup.record_failure(run.id, error),
                (Some(error), None) => record.backup.error = Some(error),
                (None, Some(_)) => record.prepared_version = Some(version),
                (None, None) => {
                    record.prepared_version = Some(version);
                    record.backup.error = None;
                }
            }
        });
        self.mark_source_assignment(index, name);
    }

    pub(super) fn mark_source_assignment(&mut self, index: u64, name: &str) {
        let record = self.protection(name).cloned();
        let copies = record.iter().flat_map(|it| it.copies.keys().copied());
        for node in copies.chain(self.volume_node(name)) {
            self.touched.mark_assignment(node, index);
        }
    }
}
