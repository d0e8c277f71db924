//! Autoscaling settings.

use std::collections::BTreeMap;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ContainerRole;
use crate::nullable::{is_default, nullable};
use crate::schedule::Clock;
use crate::service::Resources;
use crate::{Nanos, ServiceSpec, Timestamp};

/// `Swarmr.Autoscale`: the replica bounds of a replicated service and the target load per task.
/// Changing these settings does not replace tasks.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Autoscale {
    /// Minimum number of replicas. Defaults to 1. With 0, an idle service scales to zero, and the
    /// next connection waits for a task to start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min: Option<u64>,
    #[serde(deserialize_with = "nullable")]
    pub max: u64,
    /// Target CPU usage, as a percentage of the task's limit or, without a limit, its reservation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_percent: Option<u64>,
    /// Target memory usage, as a percentage of the task's limit or, without a limit, its
    /// reservation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_percent: Option<u64>,
    /// Makes the percentages refer to reservations, even if there are limits.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub of_reservation: bool,
    /// Target number of new connections per second for each task.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests_per_s: Option<f64>,
    /// Targets for custom metrics that the tasks expose.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub metrics: Vec<MetricTarget>,
    /// The endpoint from which custom metrics are scraped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metrics_from: Option<MetricsEndpoint>,
    /// How long the service must have had more replicas than it needs before it scales down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scale_down_after: Option<Nanos>,
    /// What happens to the last task of an idle service whose minimum is 0.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub idle: IdleAction,
    /// Replica bounds that take effect at scheduled times.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub schedules: Vec<ScheduledBounds>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// What happens to the last task of an idle service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum IdleAction {
    /// The task is stopped, and the next connection starts a new one.
    #[default]
    Stop,
    /// The task is paused, and the next connection resumes it. It keeps its memory.
    Pause,
}

/// The target for the per-task average of a custom metric.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct MetricTarget {
    pub name: String,
    pub target: f64,
}

/// The HTTP endpoint at which each task exposes metrics in Prometheus' format.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct MetricsEndpoint {
    /// The port in the container.
    pub port: u16,
    /// Defaults to `/metrics`.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub path: String,
}

/// Replica bounds that apply from each scheduled time until another schedule overrides them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ScheduledBounds {
    /// A cron expression, in the same syntax as a job's schedule.
    pub cron: String,
    /// An IANA time zone name such as `Europe/Rome`. Defaults to UTC.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub time_zone: String,
    /// The new minimum. If it is omitted, the minimum does not change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max: Option<u64>,
}

/// Minimum and maximum number of replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Bounds {
    pub min: u64,
    pub max: u64,
}

/// A metric that autoscaling can track.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Measure<'a> {
    /// CPU usage. Like `Memory`, it is a percentage of the task's limit or reservation.
    Cpu,
    Memory,
    /// New connections per second.
    Requests,
    Metric(&'a str),
}

impl Autoscale {
    pub const SCALE_DOWN_AFTER: Nanos = Nanos::from_secs(5 * 60);

    pub fn scale_down_after(&self) -> Nanos {
        self.scale_down_after.unwrap_or(Self::SCALE_DOWN_AFTER)
    }

    /// Returns the per-task target of each configured metric.
    pub fn targets(&self) -> Vec<(Measure<'_>, f64)> {
        let percent = |percent: Option<u64>| percent.map(|it| it as f64);
        let own = [
            (Measure::Cpu, percent(self.cpu_percent)),
            (Measure::Memory, percent(self.memory_percent)),
            (Measure::Requests, self.requests_per_s),
        ];
        let own = own
            .into_iter()
            .filter_map(|(measure, target)| Some((measure, target?)));
        let metrics = self.metrics.iter();
        let metrics = metrics.map(|it| (Measure::Metric(&it.name), it.target));
        own.chain(metrics).collect()
    }

    /// Returns the bounds that apply at time `at`.
    pub fn bounds(&self, at: Timestamp) -> Bounds {
        const YEAR: Nanos = Nanos::from_secs(366 * 24 * 3600);
        let mut min = (Timestamp(0), self.base_bounds().min);
        let mut max = (Timestamp(0), self.max);
        for schedule in &self.schedules {
            let clock = Clock::new(&schedule.cron, &schedule.time_zone);
            let year_ago = Timestamp(at.0.saturating_sub(YEAR.0));
            let Some(since) = clock.ok().and_then(|it| it.last_between(year_ago, at)) else {
                continue;
            };
            for (bound, value) in [(&mut min, schedule.min), (&mut max, schedule.max)] {
                if let Some(value) = value.filter(|_| since >= bound.0) {
                    *bound = (since, value);
                }
            }
        }
        Bounds {
            min: min.1,
            max: max.1.max(min.1),
        }
    }

    /// Returns the lowest minimum and the highest maximum over all schedules.
    pub fn widest(&self) -> Bounds {
        let base_bounds = self.base_bounds();
        let schedules = || self.schedules.iter();
        Bounds {
            min: schedules()
                .filter_map(|it| it.min)
                .fold(base_bounds.min, u64::min),
            max: schedules()
                .flat_map(|it| [it.min, it.max])
                .flatten()
                .fold(base_bounds.max, u64::max),
        }
    }

    /// Returns whether the service can scale to zero and be woken by a connection.
    pub fn sleeps(&self) -> bool {
        self.widest().min == 0
    }

    /// Returns whether the last task is paused instead of stopped.
    pub fn pauses(&self) -> bool {
        self.idle == IdleAction::Pause
    }

    fn base_bounds(&self) -> Bounds {
        Bounds {
            min: self.min.unwrap_or(1),
            max: self.max,
        }
    }
}

impl ServiceSpec {
    /// Returns the autoscaling settings, if the service has any.
    pub fn autoscale(&self) -> Option<&Autoscale> {
        self.swarmr.as_ref()?.autoscale.as_ref()
    }

    /// Returns the amount of CPU or memory that counts as 100 percent for a task: the limits of its
    /// long-running containers if each has one, or else their reservations. The unit is nano-CPUs or
    /// bytes.
    pub fn share_of(&self, measure: Measure<'_>) -> Option<i64> {
        let amount = |of: Option<&Resources>| match measure {
            Measure::Cpu => of.map_or(0, |it| it.nano_cpus),
            Measure::Memory => of.map_or(0, |it| it.memory_bytes),
            Measure::Requests | Measure::Metric(_) => 0,
        };
        let running = self
            .containers()
            .filter(|it| it.role != ContainerRole::Init);
        let is_limited = self.autoscale().is_none_or(|it| !it.of_reservation)
            && running.clone().all(|it| amount(it.limits()) > 0);
        let amounts = running.map(|it| {
            amount(if is_limited {
                it.limits()
            } else {
                it.reservations()
            })
        });
        Some(amounts.fold(0, i64::saturating_add)).filter(|total| *total > 0)
    }
}

impl MetricsEndpoint {
    pub fn path(&self) -> &str {
        match self.path.as_str() {
            "" => "/metrics",
            path => path,
        }
    }
}

impl Bounds {
    /// Clamps `replicas` to the bounds.
    pub fn nearest(self, replicas: u64) -> u64 {
        replicas.min(self.max).max(self.min)
    }
}

impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.min, self.max)
    }
}

impl fmt::Display for Measure<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Cpu => "CPU",
            Self::Memory => "memory",
            Self::Requests => "requests",
            Self::Metric(name) => name,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scheduled(cron: &str, min: Option<u64>, max: Option<u64>) -> ScheduledBounds {
        ScheduledBounds {
            cron: cron.to_owned(),
            time_zone: "Europe/Rome".to_owned(),
            min,
            max,
        }
    }

    #[test]
    fn latest_schedule_that_sets_a_bound_wins() {
        let autoscale = Autoscale {
            min: Some(2),
            max: 20,
            schedules: vec![
                scheduled("0 8 * * mon-fri", Some(10), None),
                scheduled("0 20 * * *", Some(0), Some(5)),
                scheduled("0 0 1 * *", None, Some(30)),
            ],
            ..Autoscale::default()
        };
        let bounds = |at: &str| autoscale.bounds(at.parse().unwrap()).to_string();
        // A Monday; Rome is an hour ahead.
        assert_eq!(bounds("2026-11-23T06:59:00Z"), "0-5");
        assert_eq!(bounds("2026-11-23T07:00:00Z"), "10-10");
        assert_eq!(bounds("2026-11-30T23:30:00Z"), "0-30");
        assert_eq!(bounds("2026-12-01T12:00:00Z"), "10-30");
        assert_eq!(autoscale.widest().to_string(), "0-30");
        assert!(autoscale.sleeps());
    }

    #[test]
    fn without_schedules_the_bounds_are_always_the_same() {
        let autoscale = Autoscale {
            max: 7,
            ..Autoscale::default()
        };
        let bounds = autoscale.bounds(Timestamp(5));
        assert_eq!(
            (bounds, autoscale.widest()),
            (Bounds { min: 1, max: 7 }, bounds)
        );
        assert_eq!([0, 3, 9].map(|it| bounds.nearest(it)), [1, 3, 7]);
        assert!(!autoscale.sleeps());
    }
}
