//! Orders backups without a clock. A lineage is the backups of one volume, or of the state, that one
//! cluster has made between two restores.

use std::collections::BTreeMap;

use swarmr_state::objects::protection::Timeline;

use crate::{Position, StoredBackup};

/// The backups of one lineage, oldest first. It is never empty.
#[derive(Debug, Clone, Copy)]
pub struct Lineage<'a> {
    pub backups: &'a [StoredBackup],
    pub newest: &'a StoredBackup,
}

impl StoredBackup {
    /// Returns the cluster that made it. A volume's backup of format level 4 does not record that.
    pub fn timeline(&self) -> Option<Timeline> {
        match (&self.position, &self.namespace) {
            (Some(position), _) => Some(position.timeline.clone()),
            (None, None) => Timeline::parse(self.identity.as_ref()?),
            (None, Some(_)) => None,
        }
    }

    /// Returns a short name for its lineage, such as `CLUSTER/VOLUME`.
    pub fn lineage(&self) -> String {
        let short = |id: &str| String::from_iter(id.chars().take(6));
        let cluster = self.timeline().map(|timeline| match timeline.recovered_at {
            Some(time) => format!(
                "{}.{:04x}",
                short(&timeline.cluster),
                time.0.rem_euclid(0xffff)
            ),
            None => short(&timeline.cluster),
        });
        Vec::from_iter(cluster.into_iter().chain(self.volume_identity().map(short))).join("/")
    }

    /// Returns the ID of its run, or 0 if that is not known.
    pub fn run(&self) -> u64 {
        self.position.as_ref().map_or(0, |it| it.run)
    }

    fn volume_identity(&self) -> Option<&str> {
        self.namespace.as_ref().and(self.identity.as_deref())
    }

    fn lineage_key(&self) -> (Option<Timeline>, Option<String>) {
        (self.timeline(), self.identity.clone())
    }
}

impl<'a> Lineage<'a> {
    /// Splits a repository's list, or a part of it.
    pub fn all(backups: &'a [StoredBackup]) -> Vec<Self> {
        backups
            .chunk_by(|one, other| one.lineage_key() == other.lineage_key())
            .filter_map(|backups| {
                Some(Self {
                    backups,
                    newest: backups.last()?,
                })
            })
            .collect()
    }

    /// Returns the lineages that a restore in the cluster `reader` could mean.
    pub fn candidates(backups: &'a [StoredBackup], reader: Option<&Timeline>) -> Vec<Self> {
        let all = Self::all(backups);
        let own: Vec<Self> = all.iter().copied().filter(|it| it.is_of(reader)).collect();
        // A cluster means its own data, and not that of a cluster that was restored from it.
        let is_fork = |lineage: &Self| {
            !lineage.is_of(reader)
                && own
                    .iter()
                    .any(|own| lineage.has_same_source(own) || lineage.has_later_timeline(own))
        };
        let relevant: Vec<Self> = all.into_iter().filter(|it| !is_fork(it)).collect();
        let is_replaced = |earlier: &Self| relevant.iter().any(|it| it.continues(earlier, reader));
        relevant
            .iter()
            .copied()
            .filter(|it| !is_replaced(it))
            .collect()
    }

    pub fn is_of(&self, timeline: Option<&Timeline>) -> bool {
        timeline.is_some() && self.newest.timeline().as_ref() == timeline
    }

    /// Returns whether this lineage has taken the place of `earlier`, which has made no backup since.
    fn continues(&self, earlier: &Self, reader: Option<&Timeline>) -> bool {
        let orders = |lineage: &Self| lineage.backups.iter().map(|it| it.order);
        let cluster = |lineage: &Self| lineage.newest.timeline().map(|it| it.cluster);
        let is_related = cluster(self) == cluster(earlier)
            || cluster(self).as_ref() == reader.map(|it| &it.cluster);
        orders(self).min() > orders(earlier).max()
            && ((self.newest.is_restored && is_related)
                || (self.has_same_source(earlier) && self.has_later_timeline(earlier)))
    }

    fn has_same_source(&self, other: &Self) -> bool {
        self.newest.volume_identity() == other.newest.volume_identity()
    }

    fn has_later_timeline(&self, other: &Self) -> bool {
        let timelines = self.newest.timeline().zip(other.newest.timeline());
        timelines.is_some_and(|(own, other)| own.follows(&other))
    }
}

/// Sorts each lineage by epoch and run, and the lineages by their newest backups.
pub(crate) fn arrange(mut backups: Vec<StoredBackup>) -> Vec<StoredBackup> {
    backups.sort_by_key(|backup| backup.order);
    infer_positions(&mut backups);
    let mut lineages: BTreeMap<_, Vec<StoredBackup>> = BTreeMap::new();
    for backup in backups {
        lineages
            .entry(backup.lineage_key())
            .or_default()
            .push(backup);
    }
    let mut lineages = Vec::from_iter(lineages.into_values());
    for lineage in &mut lineages {
        lineage.sort_by_key(|backup| backup.position.as_ref().map(|it| (it.epoch, it.run)));
    }
    lineages.sort_by_key(|lineage| lineage.last().map(|it| it.order));
    lineages.into_iter().flatten().collect()
}

/// Places each backup of format level 4 after the previous upload of the same identity, or before the first.
fn infer_positions(backups: &mut [StoredBackup]) {
    let mut latest = BTreeMap::new();
    for backup in backups.iter().rev() {
        if let Some(position) = &backup.position {
            latest.insert(
                backup.identity.clone(),
                Position {
                    epoch: 0,
                    run: 0,
                    ..position.clone()
                },
            );
        }
    }
    for backup in backups {
        if let Some(position) = &backup.position {
            latest.insert(backup.identity.clone(), position.clone());
        } else if let Some(position) = latest.get(&backup.identity) {
            backup.position = Some(Position {
                previous_run: 0,
                ..position.clone()
            });
        }
    }
}
