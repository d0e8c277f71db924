//! A service's own thresholds for the alerts about slow routes and exhausted limits.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Nanos, ServiceSpec};

/// `Swarmr.Alerts`. A threshold of 0 turns its alert off. A change replaces no task.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct AlertThresholds {
    /// A request is slow if it waits longer than this. By default, each path is compared with its past.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub latency: Option<Nanos>,
    /// The prefixes of paths whose requests are never slow.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ignore_paths: Vec<String>,
    /// The share of its CPU limit at which a container is starved. Defaults to 90, and to 0 for jobs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_percent: Option<u8>,
    /// The share of its memory limit at which a container is near it. Defaults to 90.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_percent: Option<u8>,
}

impl AlertThresholds {
    pub const DEFAULT_PERCENT: u8 = 90;
    pub const IGNORED_PATHS_MAX: usize = 20;
    /// The values of `latency`, in milliseconds. Proxies count requests in buckets that end there.
    pub const LATENCIES_MS: [u32; 11] = [10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10000, 30000];
}

impl ServiceSpec {
    pub fn alert_thresholds(&self) -> Option<&AlertThresholds> {
        self.swarmr.as_ref()?.alerts.as_deref()
    }
}
