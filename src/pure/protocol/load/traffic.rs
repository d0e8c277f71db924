//! The requests that a node's proxy has served, and the state of that proxy.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::{ServiceId, TaskId};

use super::finite_sum;

/// The upper bounds of the latency buckets, in milliseconds. One more bucket counts the rest.
pub const LATENCY_BOUNDS_MS: [u32; 14] = [
    1, 2, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10000, 30000,
];
const BUCKETS: usize = LATENCY_BOUNDS_MS.len() + 1;

/// Limits on one node's report. Managers keep every node's report in memory.
const ROUTES_MAX: usize = 20_000;
const TASKS_MAX: usize = 200_000;
const PROBLEMS_MAX: usize = 10;
const TEXT_BYTES_MAX: usize = 2 << 10;

/// The state of a node's proxy at the time of the query.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ProxyStatus {
    /// The log index of the assignment that is in effect in the proxy, or 0 if none is yet.
    pub index: u64,
    /// Why some or all routes cannot be served, for example because a port is in use.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<String>,
}

/// The requests that one node has sent to one service of a route.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct RouteLoad {
    pub host: String,
    pub path: String,
    pub service: ServiceId,
    #[serde(default)]
    pub traffic: Traffic,
    #[serde(default)]
    pub totals: TrafficTotals,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tasks: Vec<TaskRequests>,
}

/// HTTP traffic, averaged over the last few seconds.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Traffic {
    pub requests_per_s: f64,
    /// Rate of responses with a 5xx status, including the proxy's own.
    pub errors_per_s: f64,
    /// Number of requests in progress.
    pub active: u64,
    /// Requests per second in each latency bucket, not cumulative. Latency is the time until the
    /// response's headers. The buckets end at 1, 2, 5, 10, 25, 50, 100, 250 and 500 ms, at 1, 2.5,
    /// 5, 10 and 30 s, and at infinity.
    pub latency: Vec<f64>,
}

/// Counters of HTTP traffic. They survive an upgrade of the proxy, but may fall when it fails or
/// when the daemon restarts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct TrafficTotals {
    pub requests: u64,
    pub errors: u64,
    /// Number of requests in each latency bucket, not cumulative.
    pub latency: Vec<u64>,
    /// The sum of all latencies, in microseconds.
    pub latency_sum_us: u64,
}

/// Counters of the requests that one node has sent to one task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct TaskRequests {
    pub task: TaskId,
    pub requests: u64,
    pub errors: u64,
}

impl ProxyStatus {
    /// Limits the number and the length of the problems.
    #[must_use]
    pub fn bounded(mut self) -> Self {
        self.problems.truncate(PROBLEMS_MAX);
        for problem in &mut self.problems {
            problem.truncate(problem.floor_char_boundary(TEXT_BYTES_MAX));
        }
        self
    }
}

impl Traffic {
    /// Adds `other` to this traffic.
    pub fn add(&mut self, other: &Self) {
        self.requests_per_s = finite_sum(self.requests_per_s, other.requests_per_s);
        self.errors_per_s = finite_sum(self.errors_per_s, other.errors_per_s);
        self.active = self.active.saturating_add(other.active);
        let buckets = self.latency.len().max(other.latency.len());
        self.latency.resize(buckets.min(BUCKETS), 0.0);
        for (sum, more) in self.latency.iter_mut().zip(&other.latency) {
            *sum = finite_sum(*sum, *more);
        }
    }

    /// Returns the share of requests that failed, from 0 to 1, or `None` if there were no requests.
    pub fn error_rate(&self) -> Option<f64> {
        let rate = || (self.errors_per_s / self.requests_per_s).clamp(0.0, 1.0);
        (self.requests_per_s > 0.0).then(rate)
    }

    /// Estimates a latency quantile, such as 0.99, by linear interpolation within its bucket. A
    /// quantile beyond the last bound is reported as that bound. `None` if there were no requests.
    pub fn latency_ms(&self, quantile: f64) -> Option<f64> {
        let total = self.latency.iter().copied().fold(0.0, finite_sum);
        if total <= 0.0 {
            return None;
        }
        let rank = total * quantile.clamp(0.0, 1.0);
        let mut below = 0.0;
        let mut lower = 0.0;
        for (&rate, upper) in self.latency.iter().zip(LATENCY_BOUNDS_MS.map(f64::from)) {
            if rate > 0.0 && below + rate >= rank {
                return Some(lower + (upper - lower) * ((rank - below) / rate));
            }
            below += rate;
            lower = upper;
        }
        Some(lower)
    }
}

pub(super) fn bound_routes(routes: &mut Vec<RouteLoad>) {
    routes.retain(|route| route.host.len().max(route.path.len()) <= TEXT_BYTES_MAX);
    routes.truncate(ROUTES_MAX);
    routes.shrink_to_fit();
    let mut tasks_left = TASKS_MAX;
    for route in routes {
        let traffic = &mut route.traffic;
        traffic.latency.resize(BUCKETS, 0.0);
        traffic.latency.shrink_to_fit();
        // A negative rate would cancel the traffic that other nodes report.
        let rates = [&mut traffic.requests_per_s, &mut traffic.errors_per_s];
        for rate in rates.into_iter().chain(&mut traffic.latency) {
            *rate = rate.max(0.0);
        }
        route.totals.latency.resize(BUCKETS, 0);
        route.totals.latency.shrink_to_fit();
        route.tasks.truncate(tasks_left);
        route.tasks.shrink_to_fit();
        tasks_left -= route.tasks.len();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use swarmr_spec::NodeId;

    use super::*;
    use crate::load::{Loads, NodeLoad};

    fn route(service: u128, requests_per_s: f64, errors_per_s: f64) -> RouteLoad {
        RouteLoad {
            host: "shop.test".to_owned(),
            path: "/".to_owned(),
            service: ServiceId::from_bits(service),
            traffic: Traffic {
                requests_per_s,
                errors_per_s,
                active: 1,
                latency: vec![requests_per_s],
            },
            totals: TrafficTotals::default(),
            tasks: Vec::new(),
        }
    }

    fn node(routes: Vec<RouteLoad>) -> NodeLoad {
        NodeLoad {
            routes,
            ..NodeLoad::default()
        }
    }

    #[test]
    fn traffic_of_a_service_is_summed_over_nodes() {
        let mut loads = Loads::default();
        let first = node(vec![route(1, 6.0, 2.0), route(2, 100.0, 0.0)]);
        for (id, load) in [(1, first), (2, node(vec![route(1, 2.0, 0.0)]))] {
            let load = Arc::new(load.without_tasks());
            loads.nodes.insert(NodeId::from_bits(id), load);
        }
        let traffic = loads.traffic_of(ServiceId::from_bits(1)).unwrap();
        assert_eq!((traffic.requests_per_s, traffic.active), (8.0, 2));
        assert_eq!(traffic.latency, [8.0]);
        assert_eq!(traffic.error_rate(), Some(0.25));
        assert_eq!(loads.traffic_of(ServiceId::from_bits(3)), None);
        assert_eq!(Traffic::default().error_rate(), None);
    }

    #[test]
    fn latency_quantiles_are_interpolated_within_their_bucket() {
        let mut traffic = Traffic {
            latency: vec![0.0; BUCKETS],
            ..Traffic::default()
        };
        assert_eq!(traffic.latency_ms(0.5), None);
        // 5 to 10 ms, 50 to 100 ms, and over 30 s.
        for (bucket, rate) in [(3, 4.0), (6, 2.0), (14, 2.0)] {
            traffic.latency[bucket] = rate;
        }
        let quantiles = [0.0, 0.25, 0.625, 0.99].map(|it| traffic.latency_ms(it).unwrap());
        assert_eq!(quantiles, [5.0, 7.5, 75.0, 30_000.0]);
    }

    #[test]
    fn implausible_reports_are_cut_down() {
        let mut negative = route(1, -5.0, -1.0);
        negative.totals.latency = vec![1; 1_000];
        let mut long = route(2, 1.0, 0.0);
        long.host = "a".repeat(TEXT_BYTES_MAX + 1);
        let mut load = node(vec![negative, long]);
        load.proxy = Some(ProxyStatus {
            index: 7,
            problems: vec!["é".repeat(TEXT_BYTES_MAX); 50],
        });
        let load = load.bounded();
        let [route] = &load.routes[..] else {
            panic!("{:?}", load.routes);
        };
        assert_eq!(route.traffic.requests_per_s, 0.0);
        assert_eq!(route.traffic.latency, [0.0; BUCKETS]);
        assert_eq!(route.totals.latency, [1; BUCKETS]);
        let problems = load.proxy.unwrap().problems;
        assert_eq!((problems.len(), problems[0].len()), (10, TEXT_BYTES_MAX));
    }
}
