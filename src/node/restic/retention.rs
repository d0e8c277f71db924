//! Chooses the backups that a retention policy no longer keeps.

use std::collections::BTreeSet;

use swarmr_spec::Timestamp;
use swarmr_spec::protection::Retention;

use crate::lineage::{Lineage, arrange};
use crate::{BackupLabel, StoredBackup};

const HOUR_NANOS: i64 = 3_600_000_000_000;
/// Weeks begin on Monday, and Unix time on a Thursday.
const WEEK_OFFSET_DAYS: i64 = 3;

/// The inputs of retention for one attempt at a backup.
#[derive(Debug, Clone, Copy)]
pub struct Expiry<'a> {
    /// The repository's backups before the attempt.
    pub earlier: &'a [StoredBackup],
    pub label: &'a BackupLabel,
    pub retention: Retention,
    /// The time of the newest backup that was verified.
    pub verified: Option<Timestamp>,
    /// The time of a backup with writes that a failover has lost.
    pub before_failover: Option<Timestamp>,
}

impl Expiry<'_> {
    /// Returns the IDs to remove from the new backup's lineage. That backup counts only if it `is_stored`.
    pub(crate) fn expired(&self, is_stored: bool) -> Vec<String> {
        let all = arrange([self.earlier, &[self.label.to_stored()]].concat());
        // If the lineage has a later backup, this node's copy was given up, and must displace nothing.
        let own = Lineage::all(&all)
            .into_iter()
            .find(|it| it.newest.id.is_empty());
        let Some(lineage) = own.filter(|_| self.retention.rules().next().is_some()) else {
            return Vec::new();
        };
        let mut attempts: Vec<&StoredBackup> = lineage.backups.iter().rev().collect();
        let mut successes = attempts.clone();
        let previous_run =
            |backup: &StoredBackup| backup.position.as_ref().map_or(0, |it| it.previous_run);
        successes.dedup_by(|older, newer| {
            previous_run(older) != 0 && previous_run(older) == previous_run(newer)
        });
        if !is_stored {
            attempts.remove(0);
            successes.remove(0);
        }
        let last = successes.iter().take(self.retention.last as usize);
        let mut kept: BTreeSet<&str> = last
            .chain(attempts.first())
            .map(|it| it.id.as_str())
            .collect();
        kept.extend(self.newest_of_periods(&successes));
        // What a failed attempt has stored may be all that is left of its day.
        kept.extend(self.newest_of_periods(&attempts));
        attempts
            .iter()
            .filter(|it| {
                !kept.contains(it.id.as_str())
                    && ![self.verified, self.before_failover].contains(&Some(it.time))
            })
            .map(|it| it.id.clone())
            .collect()
    }

    /// `backups` begins with the newest.
    fn newest_of_periods<'b>(&self, backups: &[&'b StoredBackup]) -> Vec<&'b str> {
        let Retention {
            hourly,
            daily,
            weekly,
            monthly,
            yearly,
            ..
        } = self.retention;
        let mut seen: [BTreeSet<String>; 5] = Default::default();
        let mut kept = Vec::new();
        for backup in backups {
            let rules = [hourly, daily, weekly, monthly, yearly]
                .into_iter()
                .zip(&mut seen);
            for ((count, seen), period) in rules.zip(periods(backup.time)) {
                if seen.len() < count as usize && seen.insert(period) {
                    kept.push(backup.id.as_str());
                }
            }
        }
        kept
    }
}

/// Names the hour, day, week, month and year of a time, in UTC.
fn periods(time: Timestamp) -> [String; 5] {
    let text = time.to_string();
    let prefix = |pattern: &str| text.chars().take(pattern.len()).collect();
    let week = (time.0.div_euclid(24 * HOUR_NANOS) + WEEK_OFFSET_DAYS).div_euclid(7);
    [
        prefix("YYYY-MM-DDThh"),
        prefix("YYYY-MM-DD"),
        week.to_string(),
        prefix("YYYY-MM"),
        prefix("YYYY"),
    ]
}
