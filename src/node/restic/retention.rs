//! Chooses the backups that a retention policy no longer keeps.
//!
//! An operator can change a volume's policy and request any number of backups. So that neither
//! shortens the life of a backup, it stays while one of these keeps it:
//!
//! 1. The present policy.
//! 2. The cluster's policy.
//! 3. The policy under which it was made. In an admin's run, the present one takes its place.
//!
//! The last two count only the backups that an admin has requested, and one for each time of their schedules.
//!
//! The present policy is applied a second time to the parts of whole snapshots of a stack. The other
//! volumes count the same ones, so they agree on which to keep, whatever other backups each has.

use std::collections::BTreeSet;

use swarmr_spec::Timestamp;
use swarmr_spec::protection::{BackupPolicy, Retention};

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
    /// The cluster's policy.
    pub floor: Option<&'a BackupPolicy>,
    /// The time of the newest backup that was verified.
    pub verified: Option<Timestamp>,
    /// The time of a backup with writes that a failover has lost.
    pub before_failover: Option<Timestamp>,
    /// The time of the newest snapshot that all volumes of the stack have stored.
    pub stack_snapshot: Option<Timestamp>,
}

impl Expiry<'_> {
    /// Returns the IDs to remove from the new backup's lineage. That backup counts only if it `is_stored`.
    pub fn expired(&self, is_stored: bool) -> Vec<String> {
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
        let mut kept = retained(self.retention, &successes);
        kept.extend(attempts.first().copied().map(|it| it.id.as_str()));
        // What a failed attempt has stored may be all that is left of its day.
        kept.extend(newest_of_periods(self.retention, &attempts));
        let mut whole = successes.clone();
        whole.retain(|backup| backup.snapshot.as_ref().is_some_and(|it| !it.is_partial));
        kept.extend(retained(self.retention, &whole));
        if let Some(floor) = self.floor {
            kept.extend(retained(floor.retention, &counted(floor, &successes)));
        }
        for (index, &backup) in successes.iter().enumerate() {
            let id = backup.id.as_str();
            if !kept.contains(id)
                && let Some(policy) = self.policy_of(backup)
                && retained(policy.retention, &counted(policy, &successes[..=index])).contains(id)
            {
                kept.insert(id);
            }
        }
        attempts
            .iter()
            .filter(|it| {
                !kept.contains(it.id.as_str())
                    && ![self.verified, self.before_failover, self.stack_snapshot]
                        .contains(&Some(it.time))
            })
            .map(|it| it.id.clone())
            .collect()
    }

    fn policy_of<'b>(&'b self, backup: &'b StoredBackup) -> Option<&'b BackupPolicy> {
        let original = backup.policy.as_ref()?;
        if self.label.is_routine {
            Some(original)
        } else {
            self.label.policy.as_ref()
        }
    }
}

/// Returns the oldest backup, those that an admin has requested, and the first after each time at
/// which `policy` starts a run. Here and below, lists of backups begin with the newest.
fn counted<'b>(policy: &BackupPolicy, backups: &[&'b StoredBackup]) -> Vec<&'b StoredBackup> {
    let clocks = [policy.schedule_clock(), policy.verify_clock()];
    let mut chosen: Vec<&StoredBackup> = Vec::new();
    let mut due: Option<Timestamp> = None;
    for &backup in backups.iter().rev() {
        // A backup with a time in the future must not keep all later ones from counting.
        let counts = !backup.is_routine
            || chosen.last().is_none_or(|last| backup.time < last.time)
            || due.is_some_and(|due| due <= backup.time);
        if counts {
            let times = clocks.iter().flatten();
            due = times.filter_map(|clock| clock.after(backup.time)).min();
            chosen.push(backup);
        }
    }
    chosen.reverse();
    chosen
}

fn retained<'b>(retention: Retention, backups: &[&'b StoredBackup]) -> BTreeSet<&'b str> {
    let last = backups.iter().copied().take(retention.last as usize);
    last.map(|it| it.id.as_str())
        .chain(newest_of_periods(retention, backups))
        .collect()
}

fn newest_of_periods<'b>(retention: Retention, backups: &[&'b StoredBackup]) -> Vec<&'b str> {
    let Retention {
        hourly,
        daily,
        weekly,
        monthly,
        yearly,
        ..
    } = retention;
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
