//! Finds the backup of a volume that a restore or a drill means.

use swarmr_restic::{Lineage, StoredBackup};
use swarmr_spec::Timestamp;
use swarmr_state::State;
use swarmr_state::objects::protection::{DestinationAccess, RepositoryAccess, Timeline};

use super::choice::{Selector, ambiguous, find_by_id};
use super::{BackupError, list};

const NO_COMMON_BACKUP: &str = "the volumes that are mounted together with this one have no backup of the \
                                same time, so their data may not match";

/// The backups of one volume at one destination.
#[derive(Debug)]
pub struct VolumeRepository {
    pub access: RepositoryAccess,
    /// By lineage, oldest first.
    pub backups: Vec<StoredBackup>,
}

/// Returns the newest backup of each volume's present data. Those of a group are of one instant if possible.
pub async fn newest_backups(
    state: &State,
    volumes: &[String],
) -> Result<Vec<(RepositoryAccess, StoredBackup)>, BackupError> {
    let mut found = Vec::new();
    for volume in volumes {
        let policy = state.backup_policy(volume);
        let policy = policy
            .ok_or_else(|| BackupError::NoMatch(format!("volume {volume} has no backup policy")))?;
        let repository = VolumeRepository::read(state, &policy.destination, volume).await?;
        let eligible = repository.eligible(state, None);
        if let Some(base) = repository.base_backup(state, &eligible) {
            found.push((repository.access, base));
            continue;
        }
        let reader = repository.reader(state);
        let lineages = Lineage::candidates(&eligible, reader.as_ref());
        let present = lineages
            .iter()
            .rfind(|lineage| match state.volume_binding(volume) {
                Some(_) => repository.is_bound_data(state, lineage),
                None => lineage.is_of(reader.as_ref()),
            });
        let present =
            present.ok_or_else(|| repository.not_found("no backup of its present data"))?;
        let (backup, _) = repository.newest_of_group(state, present).await?;
        found.push((repository.access, backup));
    }
    Ok(found)
}

impl VolumeRepository {
    /// `state` is unrestricted, because only that has the credentials.
    pub async fn read(state: &State, destination: &str, volume: &str) -> Result<Self, BackupError> {
        let found = state
            .destination(destination)
            .zip(state.repository_access(destination, volume));
        let (stored, access) = found.ok_or_else(|| {
            BackupError::NoMatch(format!("there is no destination {destination}"))
        })?;
        let backups = list(&stored.spec, Some(volume)).await?;
        Ok(Self { access, backups })
    }

    /// Returns the backup, and warnings about the choice. `is_lost` is true if it replaces the volume's lost data.
    pub async fn choose(
        &self,
        state: &State,
        selector: Selector<'_>,
        is_lost: bool,
    ) -> Result<(StoredBackup, Vec<String>), BackupError> {
        let volume = &self.access.volume;
        let time = match selector {
            Selector::Newest(time) => time,
            Selector::Id(prefix) => {
                let missing = || self.not_found(&format!("no backup with the ID {prefix}"));
                return Ok((
                    find_by_id(&self.backups, prefix)?
                        .ok_or_else(missing)?
                        .clone(),
                    Vec::new(),
                ));
            }
        };
        let mut eligible = self.eligible(state, time);
        if time.is_none() && !eligible.is_empty() {
            eligible.retain(|it| !state.is_discarded_backup(volume, it.time));
            if eligible.is_empty() {
                return Err(BackupError::NoMatch(format!(
                    "all backups of volume {volume} have writes that a restore has discarded; choose one from \
                     `swarmr backup ls {volume}` with --id"
                )));
            }
        }
        if is_lost && let Some(base) = self.base_backup(state, &eligible) {
            let warning = format!(
                "volume {volume} was last restored from this backup, and has had none since"
            );
            return Ok((base, vec![warning]));
        }
        let lineages = Lineage::candidates(&eligible, self.reader(state).as_ref());
        let lost = Vec::from_iter(
            lineages
                .iter()
                .filter(|it| is_lost && self.is_bound_data(state, it)),
        );
        let mut warnings = Vec::new();
        let lineage = match (&lineages[..], &lost[..]) {
            ([], _) => return Err(self.nothing_eligible(time)),
            ([only], _) => only,
            (_, &[lost]) => {
                warnings.push(format!("this is the data that was lost, but other volumes named {volume} have backups too; see `swarmr backup ls {volume}`"));
                lost
            }
            _ => {
                let cause = format!(
                    "the backups named {volume} are of {} different volumes: it was created again, or is on several nodes or in several clusters",
                    lineages.len()
                );
                return Err(ambiguous(&cause, &lineages));
            }
        };
        let (backup, is_consistent) = if is_lost {
            self.newest_of_group(state, lineage).await?
        } else {
            (lineage.newest.clone(), true)
        };
        warnings.extend((!is_consistent).then(|| NO_COMMON_BACKUP.to_owned()));
        warnings.extend(
            backup
                .is_empty
                .then(|| format!("volume {volume} was empty when this backup was made")),
        );
        Ok((backup, warnings))
    }

    /// Returns the backups up to `time` that can be chosen without their ID. The data of an earlier
    /// namespace must not reach the present one by accident, nor may the upload of a node that was cut off.
    pub(crate) fn eligible(&self, state: &State, time: Option<Timestamp>) -> Vec<StoredBackup> {
        let timeline = state.timeline();
        let record = state
            .protection(&self.access.volume)
            .filter(|it| it.destination.as_ref() == Some(&self.access.destination));
        let is_abandoned = |backup: &StoredBackup| {
            backup
                .position
                .as_ref()
                .zip(record)
                .is_some_and(|(position, record)| {
                    Some(&position.timeline) == timeline.as_ref()
                        && position.epoch < record.epoch
                        && record.backup.awaits(position.run)
                })
        };
        self.backups
            .iter()
            .filter(|backup| backup.is_of(&self.access.namespace) && !is_abandoned(backup))
            .filter(|backup| time.is_none_or(|time| backup.time <= time))
            .cloned()
            .collect()
    }

    /// Returns the backup that a bound volume was restored from, unless it has been backed up since.
    /// The later ones hold data that the user has rejected.
    pub(crate) fn base_backup(
        &self,
        state: &State,
        eligible: &[StoredBackup],
    ) -> Option<StoredBackup> {
        let record = state.protection(&self.access.volume)?;
        let base = record.base_backup()?;
        // A restored state does not know of the run that stored it.
        let reader = self.reader(state);
        let is_since_restore = |backup: &StoredBackup| {
            let Some((position, reader)) = backup.position.as_ref().zip(reader.as_ref()) else {
                return false;
            };
            if position.timeline == *reader {
                return position.epoch >= record.oldest_valid_epoch;
            }
            // An earlier timeline shares only the start of the log, so its epoch must be a known one.
            reader.follows(&position.timeline)
                && backup.is_restored
                && (record.oldest_valid_epoch..=record.epoch).contains(&position.epoch)
        };
        if self.backups.iter().any(is_since_restore) {
            return None;
        }
        eligible.iter().find(|it| it.id == base.id).cloned()
    }

    /// Returns the cluster whose backups are this one's own.
    fn reader(&self, state: &State) -> Option<Timeline> {
        match &state.destination(&self.access.destination)?.access {
            DestinationAccess::Restored { from } => Some(from.clone()),
            _ => state.timeline(),
        }
    }

    /// Returns whether a lineage is that of the bound copy, and not only from before a restore into it.
    fn is_bound_data(&self, state: &State, lineage: &Lineage<'_>) -> bool {
        let volume = &self.access.volume;
        let identity = state.volume_binding(volume).and_then(|it| it.identity);
        let was_restored = state.protection(volume).is_some_and(|it| it.is_restored());
        let is_alone = self
            .backups
            .iter()
            .all(|it| it.identity == lineage.newest.identity);
        identity.is_some_and(|it| lineage.newest.identity == Some(format!("{it:016x}")))
            && (is_alone || !was_restored || lineage.newest.is_restored)
    }

    /// Returns the newest backup whose attempt also stored its companions, because a failed one may have
    /// stored only some. The flag is whether all volumes of the group have a backup of that instant.
    async fn newest_of_group(
        &self,
        state: &State,
        lineage: &Lineage<'_>,
    ) -> Result<(StoredBackup, bool), BackupError> {
        let volume = &self.access.volume;
        let mut others = Vec::new();
        for other in state.protection_group(volume) {
            if other != *volume && state.backup_policy(&other) == state.backup_policy(volume) {
                others.push(Self::read(state, &self.access.destination, &other).await?);
            }
        }
        let has_instant = |other: &Self, backup: &StoredBackup| {
            other.backups.iter().any(|it| it.time == backup.time)
        };
        let is_complete = |backup: &&StoredBackup| {
            others.iter().all(|other| {
                let was_left_out = backup
                    .companions
                    .as_ref()
                    .is_some_and(|it| !it.contains(&other.access.volume));
                let has_moved_on = other.backups.last().is_some_and(|newest| {
                    newest.run() > backup.run()
                        && newest
                            .companions
                            .as_ref()
                            .is_some_and(|it| !it.contains(volume))
                });
                has_instant(other, backup) || was_left_out || has_moved_on
            })
        };
        let backup = lineage
            .backups
            .iter()
            .rfind(is_complete)
            .unwrap_or(lineage.newest);
        Ok((
            backup.clone(),
            others.iter().all(|other| has_instant(other, backup)),
        ))
    }

    fn nothing_eligible(&self, time: Option<Timestamp>) -> BackupError {
        let newest = self
            .backups
            .iter()
            .rfind(|backup| time.is_none_or(|time| backup.time <= time));
        match (newest, time) {
            (Some(backup), _) if backup.is_of(&self.access.namespace) => {
                self.not_found("only unconfirmed backups, which --id can select,")
            }
            (Some(_), _) => {
                self.not_found("only backups from an earlier namespace, which --id can select,")
            }
            (None, Some(time)) => self.not_found(&format!("no backup from {time} or earlier")),
            (None, None) => self.not_found("no backup"),
        }
    }

    fn not_found(&self, what: &str) -> BackupError {
        let RepositoryAccess {
            volume,
            destination,
            ..
        } = &self.access;
        BackupError::NoMatch(format!(
            "volume {volume} has {what} at destination {destination}; see `swarmr backup ls {volume} --from \
             {destination}`"
        ))
    }
}
