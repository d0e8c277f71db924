//! The resource usage of a node and its tasks, which the node reports to managers on request. None
//! of it is in the replicated state.
//!
//! Request rates and latency exist only for HTTP routes. For other traffic the kernel balances
//! connections and does not see requests.

mod requests;
mod traffic;

use std::collections::BTreeMap;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::{NodeId, ServiceId, TaskId, Timestamp};

pub use self::requests::{
    COARSE_STEP_S, FINE_STEP_S, LatencyBuckets, PATH_BYTES_MAX, PATHS_MAX, PathRequests,
    RequestSummary, RouteRequests,
};
pub use self::traffic::{
    LATENCY_BOUNDS_MS, ProxyStatus, RouteLoad, TaskRequests, Traffic, TrafficTotals,
};
use crate::session::CONTAINERS_MAX;

/// Sampling interval, in seconds.
pub const WINDOW_S: u64 = 5;
/// How long nodes keep individual samples, in seconds.
pub const DETAILED_S: u64 = 3600;
/// How long nodes keep per-minute averages, in seconds.
pub const REMEMBERED_S: u64 = 24 * 3600;
/// Maximum number of steps in one history response.
pub const STEPS_MAX: u64 = 1_500;
/// Maximum length of a container's name in a report.
const NAME_BYTES_MAX: usize = 255;

/// Resource usage. Rates are averages over the last few seconds. An unknown value is omitted, never
/// 0.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Usage {
    /// CPU use in cores; 0.5 is half of one core.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cores: Option<f64>,
    /// Memory use without reclaimable page cache, as `docker stats` counts it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub processes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub received_bytes_per_s: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sent_bytes_per_s: Option<u64>,
    /// Disk read rate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_bytes_per_s: Option<u64>,
    /// Disk write rate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub written_bytes_per_s: Option<u64>,
    /// Rate of accepted TCP connections, from any source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections_per_s: Option<f64>,
    /// Open TCP connections, including outgoing ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections: Option<u64>,
    /// Incoming connections of any protocol that are open or were closed within the last two
    /// minutes. Reported only for services that can scale to zero.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub callers: Option<u64>,
    /// Rate of requests to HTTP routes. Reported for nodes and services, not for tasks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests_per_s: Option<f64>,
    /// Rate of those requests that were answered with a 5xx status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub errors_per_s: Option<f64>,
    /// The sum of the latencies of one second's requests, in seconds. Divided by the request rate,
    /// it gives the mean latency.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request_seconds_per_s: Option<f64>,
    /// The metrics that the task exports in Prometheus' format and that its service scales by.
    /// Counters are reported as rates per second. All values are finite.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub custom: BTreeMap<String, f64>,
    /// The share of each running container. Reported only for tasks that have several containers or
    /// restart in place.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub containers: Vec<ContainerUsage>,
}

/// The resource usage of one container of a task.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ContainerUsage {
    /// The container's name in its task.
    pub name: String,
    /// CPU use in cores; 0.5 is half of one core.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cores: Option<f64>,
    /// Memory use without reclaimable page cache, as `docker stats` counts it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
}

/// The resource usage of one task. Its limits are in its spec.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct TaskLoad {
    pub task: TaskId,
    #[serde(flatten)]
    pub usage: Usage,
}

/// The resource usage of one node and of each of its running tasks.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeLoad {
    /// Time of the sample, by the node's clock.
    pub at: Timestamp,
    /// Usage of the whole host. Connections are those of its tasks only.
    #[serde(flatten)]
    pub usage: Usage,
    /// Number of CPU cores, used or not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cores_total: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_total_bytes: Option<u64>,
    /// The file system on which the engine stores images and containers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub engine_disk: Option<DiskLoad>,
    /// The file system of swarmr's state directory, which may be the same one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state_disk: Option<DiskLoad>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tasks: Vec<TaskLoad>,
    /// The requests that this node's proxy has served, wherever their tasks run.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub routes: Vec<RouteLoad>,
    /// Absent if the node has no routes to serve, or cannot run a proxy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy: Option<ProxyStatus>,
    /// Reported while the Kubernetes API is on, and only to managers.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub counters: Option<Vec<CounterSample>>,
}

/// The kernel's counters for a container or a host, from which Prometheus computes its own rates.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct CounterSample {
    /// `None` for the host.
    pub task: Option<TaskId>,
    /// Empty for the container that owns the task's network: its sandbox, which has only the network
    /// counters, or its only container.
    pub container: String,
    /// By the node's clock.
    pub at: Timestamp,
    pub cpu_ns: Option<u64>,
    pub working_set_bytes: Option<u64>,
    /// Includes all page cache.
    pub charged_bytes: Option<u64>,
    pub rss_bytes: Option<u64>,
    pub cache_bytes: Option<u64>,
    pub received_bytes: Option<u64>,
    pub sent_bytes: Option<u64>,
}

/// The space used on a file system.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct DiskLoad {
    pub used_bytes: u64,
    /// Total capacity for users other than root.
    pub total_bytes: u64,
}

/// The resource usage of several nodes.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Loads {
    pub nodes: BTreeMap<NodeId, Arc<NodeLoad>>,
    /// The nodes that did not report, each with the reason.
    pub missing: BTreeMap<NodeId, String>,
}

/// Resource usage over time.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct LoadHistory {
    /// Start time of the first step.
    pub since: Timestamp,
    /// Length of a step, in seconds.
    pub step_s: u32,
    /// Averages, oldest first. A step without samples has no values. Only cores, memory, network
    /// traffic, new connections and requests are recorded.
    pub steps: Vec<Usage>,
    /// The answer to [`Subject::Requests`], which only nodes exchange.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(skip)]
    pub routes: Vec<RouteRequests>,
}

/// A manager's request for a usage history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HistoryQuery {
    pub of: Subject,
    pub since: Timestamp,
    pub step_s: u32,
}

/// The subject of a usage history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    /// The node that receives the request.
    Node,
    /// The sum of the service's tasks on that node, and the requests that the node's proxy sent to
    /// the service.
    Service(ServiceId),
    Task(TaskId),
    /// The requests of each of the service's routes, with their paths. It needs `Feature::RouteHistories`.
    Requests(ServiceId),
}

impl Usage {
    /// Adds `other` to this usage. A value that only one side has is kept unchanged. The containers
    /// of `other` are not listed in the sum.
    pub fn add(&mut self, other: &Self) {
        // Values from other nodes are untrusted and could overflow.
        let integer_sum = u64::saturating_add;
        join(&mut self.cores, other.cores, finite_sum);
        join(&mut self.memory_bytes, other.memory_bytes, integer_sum);
        join(&mut self.processes, other.processes, integer_sum);
        let other_value = other.received_bytes_per_s;
        join(&mut self.received_bytes_per_s, other_value, integer_sum);
        join(
            &mut self.sent_bytes_per_s,
            other.sent_bytes_per_s,
            integer_sum,
        );
        join(
            &mut self.read_bytes_per_s,
            other.read_bytes_per_s,
            integer_sum,
        );
        let other_value = other.written_bytes_per_s;
        join(&mut self.written_bytes_per_s, other_value, integer_sum);
        let other_value = other.connections_per_s;
        join(&mut self.connections_per_s, other_value, finite_sum);
        join(&mut self.connections, other.connections, integer_sum);
        join(&mut self.callers, other.callers, integer_sum);
        join(&mut self.requests_per_s, other.requests_per_s, finite_sum);
        join(&mut self.errors_per_s, other.errors_per_s, finite_sum);
        let other_value = other.request_seconds_per_s;
        join(&mut self.request_seconds_per_s, other_value, finite_sum);
        for (name, value) in &other.custom {
            let sum = self.custom.entry(name.clone()).or_default();
            *sum = finite_sum(*sum, *value);
        }
    }
}

/// Adds two numbers and clamps the sum. JSON cannot represent infinity, which would make the whole
/// message unreadable.
pub fn finite_sum(one: f64, other: f64) -> f64 {
    (one + other).clamp(f64::MIN, f64::MAX)
}

fn join<T>(sum: &mut Option<T>, more: Option<T>, add: fn(T, T) -> T) {
    *sum = match (sum.take(), more) {
        (Some(sum), Some(more)) => Some(add(sum, more)),
        (sum, more) => sum.or(more),
    };
}

impl NodeLoad {
    /// Returns a copy with the host's usage but an empty list of tasks.
    #[must_use]
    pub fn without_tasks(&self) -> Self {
        Self {
            usage: self.usage.clone(),
            tasks: Vec::new(),
            routes: self.routes.clone(),
            proxy: self.proxy.clone(),
            counters: None,
            ..*self
        }
    }

    /// Cuts the traffic figures and the lists of containers down to what an honest node can report.
    /// Call it on every report that comes from another node.
    #[must_use]
    pub fn bounded(mut self) -> Self {
        traffic::bound_routes(&mut self.routes);
        self.usage.containers.clear();
        for task in &mut self.tasks {
            let containers = &mut task.usage.containers;
            containers.truncate(CONTAINERS_MAX);
            containers.retain(|container| container.name.len() <= NAME_BYTES_MAX);
        }
        self.proxy = self.proxy.map(ProxyStatus::bounded);
        self
    }
}

impl LoadHistory {
    /// Adds another history with the same steps to this one.
    pub fn add(&mut self, other: &Self) {
        if self.steps.len() < other.steps.len() {
            self.steps.resize(other.steps.len(), Usage::default());
        }
        for (sum, more) in self.steps.iter_mut().zip(&other.steps) {
            sum.add(more);
        }
    }
}

impl Loads {
    /// Returns the usage of all reported tasks.
    pub fn tasks(&self) -> impl Iterator<Item = &TaskLoad> {
        self.nodes.values().flat_map(|node| &node.tasks)
    }

    /// Returns the traffic of all routes. Each appears once for each node that reports it.
    pub fn routes(&self) -> impl Iterator<Item = &RouteLoad> {
        self.nodes.values().flat_map(|node| &node.routes)
    }

    /// Returns the traffic of all routes of a service, or `None` if no node reports one.
    pub fn traffic_of(&self, service: ServiceId) -> Option<Traffic> {
        let mut sum: Option<Traffic> = None;
        for route in self.routes().filter(|route| route.service == service) {
            sum.get_or_insert_default().add(&route.traffic);
        }
        sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(cores: Option<f64>, processes: Option<u64>) -> Usage {
        Usage {
            cores,
            processes,
            ..Usage::default()
        }
    }

    #[test]
    fn sum_is_missing_only_if_all_values_are() {
        let mut sum = usage(Some(0.5), None);
        sum.custom.insert("queue".to_owned(), 2.0);
        let mut more = usage(Some(0.25), Some(3));
        more.custom.insert("queue".to_owned(), 5.0);
        sum.add(&more);
        assert_eq!((sum.cores, sum.processes), (Some(0.75), Some(3)));
        assert_eq!((sum.memory_bytes, sum.custom["queue"]), (None, 7.0));
        more.custom.insert("queue".to_owned(), f64::MAX);
        sum.add(&more);
        sum.add(&more);
        assert_eq!(sum.custom["queue"], f64::MAX);
    }

    #[test]
    fn missing_values_are_not_serialized() {
        let load = TaskLoad {
            task: TaskId::from_bits(1),
            usage: usage(Some(0.5), None),
        };
        let json = serde_json::to_string(&load).unwrap();
        assert_eq!(json, r#"{"Task":"0000000000000000000000001","Cores":0.5}"#);
        assert_eq!(serde_json::from_str::<TaskLoad>(&json).unwrap(), load);
    }

    #[test]
    fn implausible_containers_are_dropped() {
        let named = |name: String| ContainerUsage {
            name,
            ..ContainerUsage::default()
        };
        let mut usage = Usage::default();
        usage.containers.push(named("x".repeat(NAME_BYTES_MAX + 1)));
        usage.containers.resize(1000, named("main".to_owned()));
        let task = TaskId::from_bits(1);
        let load = NodeLoad {
            tasks: vec![TaskLoad { task, usage }],
            ..NodeLoad::default()
        };
        let kept = &load.bounded().tasks[0].usage.containers;
        assert_eq!(*kept, vec![named("main".to_owned()); CONTAINERS_MAX - 1]);
    }

    #[test]
    fn histories_of_several_nodes_are_added_step_by_step() {
        let history = |steps: &[Option<f64>]| LoadHistory {
            steps: steps.iter().map(|cores| usage(*cores, None)).collect(),
            ..LoadHistory::default()
        };
        let mut sum = history(&[Some(1.0), None]);
        sum.add(&history(&[None, None, Some(2.0)]));
        assert_eq!(sum, history(&[Some(1.0), None, Some(2.0)]));
    }
}
