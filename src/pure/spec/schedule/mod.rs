//! Job schedules, and the handling of missed and overlapping runs.

mod clock;
mod cron;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::nullable::{is_default, nullable};
use crate::time::Nanos;

pub use clock::{Clock, ClockError};
pub use cron::{Cron, CronError};

/// `Swarmr.Schedule` in a job's spec. Docker's clients see an ordinary job, and each scheduled time
/// starts a run of it.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Schedule {
    /// Minute, hour, day of the month, month, day of the week; or a word such as `@daily`.
    #[serde(deserialize_with = "nullable")]
    pub cron: String,
    /// An IANA time zone name such as `Europe/Rome`. Defaults to UTC.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub time_zone: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub concurrency: Concurrency,
    /// How late a run may start if the cluster had no leader at its scheduled time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missed_window: Option<Nanos>,
    /// Number of runs to keep in the history.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history_runs: Option<u64>,
    /// Pauses the schedule. Times that pass while it is suspended are skipped.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub suspended: bool,
    /// Fields that are unknown to this version. They are rejected in requests but preserved in
    /// stored specs, because a newer manager may have written them.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// What happens when a run is due while an earlier run is still active.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Concurrency {
    /// Start the new run concurrently.
    Allow,
    /// Skip the new run.
    #[default]
    Forbid,
    /// The earlier run is stopped first.
    Replace,
}

impl Schedule {
    /// Default of `missed_window`.
    pub const MISSED_WINDOW: Nanos = Nanos::from_secs(10 * 60);
    /// Default of `history_runs`.
    pub const HISTORY_RUNS: u64 = 10;
    /// Maximum length of the run history, which is part of the replicated state.
    pub const MOST_HISTORY_RUNS: u64 = 100;
    /// Maximum number of concurrent runs with `Concurrency::Allow`.
    pub const MOST_AT_ONCE: u64 = 10;

    pub fn missed_window(&self) -> Nanos {
        self.missed_window.unwrap_or(Self::MISSED_WINDOW)
    }

    pub fn history_runs(&self) -> u64 {
        self.history_runs
            .unwrap_or(Self::HISTORY_RUNS)
            .min(Self::MOST_HISTORY_RUNS)
    }

    /// Parses the cron expression and the time zone.
    pub fn clock(&self) -> Result<Clock, ClockError> {
        Clock::new(&self.cron, &self.time_zone)
    }

    /// Returns whether `self` and `other` differ in cron expression, time zone or `suspended`.
    pub fn retimes(&self, other: &Self) -> bool {
        self.cron != other.cron
            || self.time_zone != other.time_zone
            || self.suspended != other.suspended
    }
}
