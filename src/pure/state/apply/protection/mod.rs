//! Changes of the settings, replicas and backups of volumes. Failover is in `volumes`.

mod backups;
mod copies;
mod destinations;
mod replicas;
mod stack_runs;

use std::sync::Arc;

use swarmr_spec::Timestamp;
use swarmr_spec::protection::ProtectionSpec;

use super::volumes::volume_error;
use super::{Applied, not_found};
use crate::State;
use crate::command::Reply;
use crate::objects::protection::{
    DestinationAccess, PlannedProtection, ProtectionChange, ProtectionReport, VolumeProtection,
};
use crate::objects::rejected::{Kind, Rejected};

impl State {
    pub(super) fn change_protection(
        &mut self,
        index: u64,
        at: Timestamp,
        change: ProtectionChange,
    ) -> Applied {
        match change {
            ProtectionChange::CreateDestination { name, spec } => {
                self.create_destination(index, at, name, spec, DestinationAccess::Writable)?;
            }
            ProtectionChange::CreateReadOnlyDestination { name, spec } => {
                self.create_destination(index, at, name, spec, DestinationAccess::ReadOnly)?;
            }
            ProtectionChange::TakeOverDestination { name } => {
                self.take_over_destination(&name);
                self.start_cluster_backup(index, at, &name, false)?;
            }
            ProtectionChange::BackupRestored { name, backup } => {
                self.record_restore(index, at, &name, backup)
            }
            ProtectionChange::UpdateDestination { name, spec } => {
                self.update_destination(index, at, &name, spec)?;
            }
            ProtectionChange::RemoveDestination { name } => {
                self.remove_destination(index, &name)?
            }
            ProtectionChange::UpdateVolume {
                name,
                replicate,
                backup,
            } => {
                let stored = self.protection(&name).map(|it| it.overrides.clone());
                let stored = stored.unwrap_or_default();
                let overrides = ProtectionSpec {
                    replicate: replicate.applied_to(stored.replicate),
                    backup: backup.applied_to(stored.backup),
                };
                self.set_overrides(index, &name, overrides)?;
            }
            ProtectionChange::Failover {
                name,
                node,
                snapshot_at,
                force,
            } => {
                let plan = self.confirmed_failover(&name, node, snapshot_at, force)?;
                self.fail_over(index, at, &plan, false);
            }
            ProtectionChange::RequestSync { name } => {
                let version = self.request_sync(index, at, &name)?;
                return Ok(Reply::Written { version });
            }
            ProtectionChange::RequestBackup {
                name,
                verify,
                by_operator,
                shared,
            } => {
                self.request_backup(index, at, &name, verify, by_operator)?;
                if let Some(shared) = shared {
                    for other in shared.volumes.iter().filter(|it| **it != name) {
                        // One that cannot start must not stop the others. Its own request gives the reason.
                        let _ = self.request_backup(index, at, other, verify, by_operator);
                    }
                    self.share_snapshot(index, &shared);
                }
            }
            ProtectionChange::ReportCapture {
                stack,
                run,
                snapshot,
                problem,
            } => self.record_capture(index, &stack, run, snapshot.as_ref(), &problem),
            ProtectionChange::RequestClusterBackup {
                destination,
                verify,
            } => {
                let access = self.destination(&destination).map(|it| &it.access);
                if matches!(access, Some(DestinationAccess::Restored { .. })) {
                    self.take_over_destination(&destination);
                }
                self.start_cluster_backup(index, at, &destination, verify)?;
            }
            ProtectionChange::RepositoryPrepared {
                destination,
                destination_version,
                volume,
                error,
            } => self.record_repository(index, &destination, destination_version, &volume, error),
            ProtectionChange::ReportClusterBackup {
                destination,
                run,
                outcome,
            } => self.record_cluster_backup(at, &destination, run, outcome),
            ProtectionChange::ReportImages {
                destination,
                images,
            } => self.record_image_backups(&destination, images),
            ProtectionChange::Report { node, report } => {
                if self.accepts_report(node, &report) {
                    match report {
                        ProtectionReport::Backup {
                            volume,
                            run,
                            outcome,
                        } => self.record_volume_backup(index, at, node, &volume, run, outcome),
                        report => self.record_replica(index, at, node, &report),
                    }
                }
            }
            ProtectionChange::ContentReplaced { name, node } => {
                if self.volume_node(&name) == Some(node) {
                    self.supersede_replicas(index, at, &name);
                }
            }
            ProtectionChange::Drill { stack, step } => self.change_drill(index, at, stack, step)?,
            ProtectionChange::RecordSnapshot(snapshot) => self.record_snapshot(index, at, snapshot),
            ProtectionChange::Plan(changes) => {
                for change in changes {
                    self.apply_planned_protection(index, at, change);
                }
            }
        }
        Ok(Reply::Written { version: index })
    }

    fn apply_planned_protection(&mut self, index: u64, at: Timestamp, change: PlannedProtection) {
        match change {
            PlannedProtection::Declare {
                volume,
                declared,
                declarers,
                companions,
            } => {
                self.create_protection(index, &volume);
                self.edit_protection(&volume, |record| {
                    record.declared = declared;
                    record.declarers = declarers;
                    record.companions = companions;
                });
                self.touched.mark_all_assignments(index);
            }
            PlannedProtection::Forget { volume } => {
                if !self.is_volume_known(&volume) {
                    self.protections.remove(&volume);
                    self.touched.mark_all_assignments(index);
                }
            }
            PlannedProtection::SetReplicas {
                volume,
                epoch,
                nodes,
                retiring,
            } => {
                if self.protection(&volume).is_some_and(|it| it.epoch == epoch) {
                    self.set_replicas(index, at, &volume, &nodes, &retiring);
                }
            }
            PlannedProtection::SetCopies {
                volume,
                nodes,
                host_path,
            } => self.set_copies(index, at, &volume, &nodes, host_path),
            PlannedProtection::SetProblem { volume, problem } => {
                self.edit_protection(&volume, |record| record.problem = problem);
            }
            PlannedProtection::StartBackup { volume, verify } => {
                self.start_scheduled_backup(index, at, &volume, verify);
            }
            PlannedProtection::ShareSnapshot(shared) => self.share_snapshot(index, &shared),
            PlannedProtection::CancelBackup { volume } => self.cancel_backup(index, &volume),
            PlannedProtection::StartClusterBackup {
                destination,
                verify,
            } => {
                self.start_scheduled_cluster_backup(index, at, &destination, verify);
            }
            PlannedProtection::Failover {
                volume,
                node,
                members,
            } => {
                if let Some(Ok(plan)) = self.automatic_failover_to(&volume, node, at) {
                    self.fail_over(index, at, &plan, true);
                    if let Some(members) = members {
                        self.follow_failover(index, at, plan, members);
                    }
                }
            }
            PlannedProtection::Operation { id, step } => {
                self.advance_operation(index, at, id, step)
            }
        }
    }

    fn set_overrides(
        &mut self,
        index: u64,
        name: &str,
        overrides: ProtectionSpec,
    ) -> Result<(), Rejected> {
        if !self.is_volume_known(name) {
            return Err(not_found(Kind::Volume, &name));
        }
        overrides.validate().map_err(|error| Rejected::Invalid {
            field: format!("settings of volume {name}"),
            problem: error.to_string(),
        })?;
        self.check_protection(&overrides)?;
        let has_policy =
            overrides.replication_policy().is_some() || overrides.backup_policy().is_some();
        if has_policy && self.is_network_volume(name) {
            let problem = "it is network storage, so its data is not on a node";
            return Err(volume_error(name, problem));
        }
        self.create_protection(index, name);
        self.edit_protection(name, |record| record.overrides = overrides);
        self.touched.mark_all_assignments(index);
        Ok(())
    }

    /// Creates a volume's record unless it has one. Whatever nodes still keep under its name is from
    /// an earlier epoch.
    fn create_protection(&mut self, index: u64, name: &str) {
        if !self.protections.contains_key(name) {
            let record = VolumeProtection {
                name: name.to_owned(),
                epoch: index,
                oldest_valid_epoch: index,
                ..VolumeProtection::default()
            };
            self.protections.insert(name.to_owned(), Arc::new(record));
        }
    }

    /// Applies `edit` to a volume's record, if it has one.
    pub(super) fn edit_protection(&mut self, name: &str, edit: impl FnOnce(&mut VolumeProtection)) {
        if let Some(record) = self.protections.get_mut(name) {
            edit(Arc::make_mut(record));
        }
    }
}
