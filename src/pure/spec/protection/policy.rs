//! Replication and backup policies, with their text form and their limits.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::destination::validate_destination_name;
use crate::Nanos;
use crate::nullable::is_default;
use crate::parse::{self, OptionList, ParseError};
use crate::schedule::{Clock, ClockError, Cron};

/// How long a snapshot may pause containers, unless its policy sets `max-pause`.
pub const DEFAULT_MAX_PAUSE: Nanos = Nanos::from_secs(2);
const SHORTEST_MAX_PAUSE: Nanos = Nanos::from_millis(1);
const LONGEST_MAX_PAUSE: Nanos = Nanos::from_secs(5 * 60);
/// Policies are copied into the state and into assignments.
const MAX_SCHEDULE_LENGTH: usize = 200;

const REPLICATION_SYNTAX: &str = "off, or the keys every, copies, auto-failover and max-pause, \
    each at most once, such as every=1m,copies=1";
const BACKUP_SYNTAX: &str = "off, or to=DESTINATION and the keys schedule, keep-last, keep-hourly, \
    keep-daily, keep-weekly, keep-monthly, keep-yearly, verify and max-pause, each at most once; \
    put a field that has commas in double quotes";

/// Keeps recent snapshots of a volume on other nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ReplicationPolicy {
    /// The interval between snapshots.
    pub every: Nanos,
    /// The number of nodes that hold a replica.
    pub copies: u32,
    /// Enables automatic failover, to a replica of at most this age.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub auto_failover: Option<Nanos>,
    /// How long a snapshot may pause the containers.
    pub max_pause: Nanos,
}

impl Default for ReplicationPolicy {
    fn default() -> Self {
        Self {
            every: Nanos::from_secs(60),
            copies: 1,
            auto_failover: None,
            max_pause: DEFAULT_MAX_PAUSE,
        }
    }
}

impl ReplicationPolicy {
    pub const MIN_INTERVAL: Nanos = Nanos::from_secs(10);
    pub const MAX_INTERVAL: Nanos = Nanos::from_secs(7 * 24 * 3600);
    pub const MAX_COPIES: u32 = 3;

    pub fn validate(&self) -> Result<(), ParseError> {
        if !(Self::MIN_INTERVAL..=Self::MAX_INTERVAL).contains(&self.every) {
            let allowed = format!("{} to {}", Self::MIN_INTERVAL, Self::MAX_INTERVAL);
            let got = self.every.to_string();
            return Err(ParseError::new("replication interval", &got, allowed));
        }
        if !(1..=Self::MAX_COPIES).contains(&self.copies) {
            let allowed = format!("1 to {}", Self::MAX_COPIES);
            let got = self.copies.to_string();
            return Err(ParseError::new("number of copies", &got, allowed));
        }
        if let Some(age) = self.auto_failover.filter(|age| *age <= self.every) {
            let allowed = format!(
                "the greatest age of a replica that may be promoted, which must be more than every={}",
                self.every
            );
            return Err(ParseError::new("auto-failover", &age.to_string(), allowed));
        }
        validate_max_pause(self.max_pause)?;
        if self.max_pause >= self.every {
            let allowed = format!("less than every={}", self.every);
            let got = self.max_pause.to_string();
            return Err(ParseError::new("max-pause", &got, allowed));
        }
        Ok(())
    }
}

impl FromStr for ReplicationPolicy {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let invalid = || ParseError::new("replication policy", text, REPLICATION_SYNTAX);
        let mut policy = Self::default();
        for (key, value) in unique_pairs(text).ok_or_else(invalid)? {
            match key.as_str() {
                "every" => policy.every = parse::duration(&value)?,
                "copies" => policy.copies = number("number of copies", &value)?,
                "auto-failover" => policy.auto_failover = Some(parse::duration(&value)?),
                "max-pause" => policy.max_pause = parse::duration(&value)?,
                _ => return Err(invalid()),
            }
        }
        policy.validate()?;
        Ok(policy)
    }
}

impl fmt::Display for ReplicationPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut list = OptionList::default();
        list.value("every", Some(self.every));
        list.value("copies", Some(self.copies));
        list.value("auto-failover", self.auto_failover);
        write_max_pause(self.max_pause, &mut list);
        fmt::Display::fmt(&list, f)
    }
}

/// Backs up to a destination on a schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct BackupPolicy {
    /// The name of the destination.
    pub destination: String,
    /// When backups start: a cron expression in UTC, or a word such as `@daily`.
    pub schedule: String,
    pub retention: Retention,
    /// When the stored data is verified, in the syntax of `Schedule`.
    pub verify: String,
    /// How long a snapshot may pause the containers.
    pub max_pause: Nanos,
}

impl Default for BackupPolicy {
    fn default() -> Self {
        Self::new("")
    }
}

impl BackupPolicy {
    pub const DEFAULT_SCHEDULE: &'static str = "@daily";
    pub const DEFAULT_VERIFY: &'static str = "@weekly";

    /// Returns the default policy for a destination.
    pub fn new(destination: &str) -> Self {
        Self {
            destination: destination.to_owned(),
            schedule: Self::DEFAULT_SCHEDULE.to_owned(),
            retention: Retention::DEFAULT,
            verify: Self::DEFAULT_VERIFY.to_owned(),
            max_pause: DEFAULT_MAX_PAUSE,
        }
    }

    pub fn schedule_clock(&self) -> Result<Clock, ClockError> {
        Clock::new(&self.schedule, "")
    }

    pub fn verify_clock(&self) -> Result<Clock, ClockError> {
        Clock::new(&self.verify, "")
    }

    pub fn validate(&self) -> Result<(), ParseError> {
        validate_destination_name(&self.destination)?;
        validate_schedule("backup schedule", &self.schedule)?;
        validate_schedule("verification schedule", &self.verify)?;
        if self.retention.rules().next().is_none() {
            let allowed = "at least one keep- value above 0, such as keep-daily=7";
            return Err(ParseError::new("retention", "0", allowed));
        }
        validate_max_pause(self.max_pause)
    }
}

impl FromStr for BackupPolicy {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let invalid = || ParseError::new("backup policy", text, BACKUP_SYNTAX);
        let mut policy = Self::default();
        let mut retention: Option<Retention> = None;
        let mut has_last = false;
        for (key, value) in unique_pairs(text).ok_or_else(invalid)? {
            match key.as_str() {
                "to" => policy.destination = value,
                "schedule" => policy.schedule = value,
                "verify" => policy.verify = value,
                "max-pause" => policy.max_pause = parse::duration(&value)?,
                _ => {
                    let count = retention.get_or_insert_default().count_mut(&key);
                    let count = count.ok_or_else(invalid)?;
                    *count = number("number of backups", &value)?;
                    has_last |= key == "keep-last";
                }
            }
        }
        if policy.destination.is_empty() {
            return Err(invalid());
        }
        policy.retention = retention.unwrap_or(Retention::DEFAULT);
        policy.validate()?;
        if !has_last {
            policy.retention.last = Retention::DEFAULT.last;
        }
        Ok(policy)
    }
}

impl fmt::Display for BackupPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut list = OptionList::default();
        list.text("to", &self.destination);
        list.text("schedule", &self.schedule);
        list.value("keep-last", (self.retention.last == 0).then_some(0));
        for (key, count) in self.retention.rules() {
            list.value(key, Some(count));
        }
        if self.verify != Self::DEFAULT_VERIFY {
            list.text("verify", &self.verify);
        }
        write_max_pause(self.max_pause, &mut list);
        fmt::Display::fmt(&list, f)
    }
}

/// How many backups are kept: the newest ones, and the newest one of each of the last hours, days,
/// weeks, months and years that have any.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Retention {
    #[serde(skip_serializing_if = "is_default")]
    pub last: u32,
    #[serde(skip_serializing_if = "is_default")]
    pub hourly: u32,
    #[serde(skip_serializing_if = "is_default")]
    pub daily: u32,
    #[serde(skip_serializing_if = "is_default")]
    pub weekly: u32,
    #[serde(skip_serializing_if = "is_default")]
    pub monthly: u32,
    #[serde(skip_serializing_if = "is_default")]
    pub yearly: u32,
}

impl Retention {
    /// The retention of a policy that has no `keep-` key. Its `last` also applies beside other keys, or a
    /// backup that is taken after a mistake would replace the good one of the same day.
    pub const DEFAULT: Self = Self {
        last: 3,
        hourly: 0,
        daily: 7,
        weekly: 4,
        monthly: 0,
        yearly: 0,
    };

    /// Returns the counts above 0, each with its key, which is also the name of restic's flag.
    pub fn rules(self) -> impl Iterator<Item = (&'static str, u32)> {
        let all = [
            ("keep-last", self.last),
            ("keep-hourly", self.hourly),
            ("keep-daily", self.daily),
            ("keep-weekly", self.weekly),
            ("keep-monthly", self.monthly),
            ("keep-yearly", self.yearly),
        ];
        all.into_iter().filter(|(_, count)| *count > 0)
    }

    fn count_mut(&mut self, key: &str) -> Option<&mut u32> {
        match key {
            "keep-last" => Some(&mut self.last),
            "keep-hourly" => Some(&mut self.hourly),
            "keep-daily" => Some(&mut self.daily),
            "keep-weekly" => Some(&mut self.weekly),
            "keep-monthly" => Some(&mut self.monthly),
            "keep-yearly" => Some(&mut self.yearly),
            _ => None,
        }
    }
}

/// Splits `KEY=VALUE,…`. Returns `None` if a field has no value or a key is repeated.
fn unique_pairs(text: &str) -> Option<Vec<(String, String)>> {
    let mut keys = BTreeSet::new();
    let mut pairs = Vec::new();
    for field in parse::fields(text).ok()? {
        let (key, value) = parse::option(&field);
        if !keys.insert(key.to_owned()) {
            return None;
        }
        pairs.push((key.to_owned(), value?.trim().to_owned()));
    }
    Some(pairs)
}

fn number(what: &'static str, text: &str) -> Result<u32, ParseError> {
    text.parse()
        .map_err(|_| ParseError::new(what, text, "a whole number"))
}

fn validate_schedule(what: &'static str, text: &str) -> Result<(), ParseError> {
    if text.len() > MAX_SCHEDULE_LENGTH {
        let allowed = format!("at most {MAX_SCHEDULE_LENGTH} characters");
        return Err(ParseError::new(what, text, allowed));
    }
    match text.parse::<Cron>() {
        Ok(_) => Ok(()),
        Err(error) => {
            let allowed = format!("a cron expression such as @daily or 30 3 * * * ({error})");
            Err(ParseError::new(what, text, allowed))
        }
    }
}

fn validate_max_pause(pause: Nanos) -> Result<(), ParseError> {
    if (SHORTEST_MAX_PAUSE..=LONGEST_MAX_PAUSE).contains(&pause) {
        return Ok(());
    }
    let allowed = format!("1ms to {LONGEST_MAX_PAUSE}");
    Err(ParseError::new("max-pause", &pause.to_string(), allowed))
}

fn write_max_pause(pause: Nanos, list: &mut OptionList) {
    if pause != DEFAULT_MAX_PAUSE {
        list.value("max-pause", Some(pause));
    }
}
