//! The history of a route's requests on one node.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;

use super::{LATENCY_BOUNDS_MS, Traffic};

/// Nodes keep the last hour in steps of this many seconds.
pub const FINE_STEP_S: u32 = 60;
/// Nodes keep the last day in steps of this many seconds.
pub const COARSE_STEP_S: u32 = 600;
/// Maximum number of paths that a node keeps for one service of a route.
pub const PATHS_MAX: usize = 50;
/// Maximum length of a method and a path.
pub const PATH_BYTES_MAX: usize = 128;

/// A number of requests for each latency bucket.
pub type LatencyBuckets = [u32; LATENCY_BOUNDS_MS.len() + 1];

/// The requests of a period.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct RequestSummary {
    /// Responses with a 5xx status.
    pub errors: u32,
    /// Requests that count towards the alert `route-slow`.
    pub slow: u32,
    /// The longest wait, in milliseconds.
    pub max_ms: u32,
    /// All requests, by their wait for the response's headers. The buckets are those of `Traffic`.
    pub latency: LatencyBuckets,
}

/// The requests for one path.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct PathRequests {
    /// The method and the path, with `*` for segments that look like IDs. Empty for all other paths.
    pub path: String,
    pub requests: RequestSummary,
}

/// What one node has sent to one service of a route.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RouteRequests {
    pub host: String,
    pub path: String,
    /// The steps that had requests, each with its start.
    pub steps: Vec<(Timestamp, RequestSummary)>,
    pub paths: Vec<PathRequests>,
    /// When a request was last slow or failed.
    pub troubled_at: Option<Timestamp>,
}

impl RequestSummary {
    pub fn count(&self) -> u64 {
        self.latency.iter().copied().map(u64::from).sum()
    }

    pub fn add(&mut self, other: &Self) {
        self.errors = self.errors.saturating_add(other.errors);
        self.slow = self.slow.saturating_add(other.slow);
        self.max_ms = self.max_ms.max(other.max_ms);
        for (sum, more) in self.latency.iter_mut().zip(other.latency) {
            *sum = sum.saturating_add(more);
        }
    }

    /// Estimates a quantile like [`Traffic::latency_ms`], but never above the longest wait.
    pub fn latency_ms(&self, quantile: f64) -> Option<f64> {
        let traffic = Traffic {
            latency: self.latency.map(f64::from).to_vec(),
            ..Traffic::default()
        };
        Some(traffic.latency_ms(quantile)?.min(self.max_ms.into()))
    }
}
