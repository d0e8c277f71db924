//! Traffic counters. They count from the start of the process, and go away with their route or task.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use http::StatusCode;
use serde::{Deserialize, Serialize};

use crate::path_stats::{PathCounters, PathStats};

/// The inclusive upper bounds of the latency buckets.
pub const LATENCY_BOUNDS_MS: [u32; 14] = [
    1, 2, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10000, 30000,
];

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stats {
    pub targets: Vec<TargetStats>,
    /// Connections accepted from clients.
    pub connections: u64,
    /// Connections refused or closed because a port was at its limit.
    pub refused: u64,
}

/// Requests that a route's own rules turn away (redirect, allow-list, password) are not counted, so
/// they cannot keep a service awake or scale it up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TargetStats {
    pub host: String,
    pub path: String,
    pub service: String,
    /// Requests that were answered, or that the client gave up on.
    pub requests: u64,
    /// Responses with a status of 5xx, including the proxy's own.
    pub errors: u64,
    /// Requests in progress, including held requests and upgraded connections.
    pub active: u64,
    /// Requests by the time to the response's headers: one bucket per bound, and one for the rest.
    pub latency: Vec<u64>,
    pub latency_sum_us: u64,
    pub tasks: Vec<TaskStats>,
    /// Unlike the rest, these count only since the last reading.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub paths: Vec<PathStats>,
}

/// An attempt that fails counts as a request and an error, even if another task then answers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TaskStats {
    pub task: String,
    pub requests: u64,
    pub errors: u64,
}

#[derive(Default)]
pub(crate) struct TargetCounters {
    pub(crate) active: AtomicU64,
    errors: AtomicU64,
    latency: [AtomicU64; LATENCY_BOUNDS_MS.len() + 1],
    latency_sum_us: AtomicU64,
    pub(crate) paths: PathCounters,
}

pub(crate) fn latency_bucket(latency: Duration) -> usize {
    let micros = latency.as_micros();
    LATENCY_BOUNDS_MS.partition_point(|&bound| u128::from(bound) * 1000 < micros)
}

impl TargetCounters {
    pub(crate) fn record(&self, status: Option<StatusCode>, latency: Duration) {
        let micros = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        self.latency[latency_bucket(latency)].fetch_add(1, Relaxed);
        self.latency_sum_us.fetch_add(micros, Relaxed);
        if status.is_some_and(|status| status.is_server_error()) {
            self.errors.fetch_add(1, Relaxed);
        }
    }

    /// The figures, without the names, the tasks and the paths.
    pub(crate) fn read(&self) -> TargetStats {
        let errors = self.errors.load(Relaxed);
        let latency: Vec<u64> = self.latency.iter().map(|n| n.load(Relaxed)).collect();
        TargetStats {
            requests: latency.iter().sum(),
            errors,
            active: self.active.load(Relaxed),
            latency,
            latency_sum_us: self.latency_sum_us.load(Relaxed),
            ..TargetStats::default()
        }
    }
}

#[derive(Default)]
pub(crate) struct TaskCounters {
    requests: AtomicU64,
    errors: AtomicU64,
}

impl TaskCounters {
    pub(crate) fn record(&self, status: StatusCode) {
        self.requests.fetch_add(1, Relaxed);
        if status.is_server_error() {
            self.errors.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn read(&self, task: &str) -> TaskStats {
        TaskStats {
            task: task.to_owned(),
            errors: self.errors.load(Relaxed),
            requests: self.requests.load(Relaxed),
        }
    }
}
