//! A node's metrics, as its daemon collects them for `/metrics`.

use swarmr_metrics::manager::ManagerMetrics;
use swarmr_net::datapath;
use swarmr_protocol::load::{NodeLoad, Usage};

/// A node's metrics. A field is `None` if its component is absent or did not respond in time.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct NodeMetrics {
    pub manager: Option<ManagerMetrics>,
    pub network: Option<datapath::Stats>,
    pub gossip: Option<GossipMetrics>,
    pub load: Option<NodeLoad>,
    /// The tasks in `load`, with their names.
    pub tasks: Vec<TaskMetrics>,
}

/// Cluster membership as this node's gossip sees it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GossipMetrics {
    pub present: u64,
    pub suspected: u64,
    pub gone: u64,
    pub false_alarms: u64,
}

#[derive(Debug, Clone, PartialEq)]
pub struct TaskMetrics {
    /// The service's name.
    pub service: String,
    /// The task's name, such as `web.1`.
    pub task: String,
    pub usage: Usage,
}
