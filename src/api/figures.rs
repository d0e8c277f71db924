//! A node's metrics, as its daemon collects them for `/metrics`.

use std::collections::BTreeMap;

use swarmr_net::datapath;

use crate::message::load::{NodeLoad, Usage};
use crate::metrics::Distribution;

/// A node's metrics. A field is `None` if its component is absent or did not respond in time.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Figures {
    pub manager: Option<ManagerFigures>,
    pub network: Option<datapath::Figures>,
    pub gossip: Option<GossipFigures>,
    pub load: Option<NodeLoad>,
    /// The tasks in `load`, with their names.
    pub tasks: Vec<TaskFigures>,
}

/// A manager's metrics since it started.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ManagerFigures {
    /// Raft log indexes: of the last committed entry here, and of the last snapshot below.
    pub committed: u64,
    pub snapshot: u64,
    /// Latency from a proposal to its reply.
    pub proposals: Distribution,
    pub proposals_failed: u64,
    pub flushes: Distribution,
    pub log_bytes: u64,
    /// Durations of the leader's loop, by stage.
    pub stages: BTreeMap<&'static str, Distribution>,
    /// Planner changes that were applied; `changes_skipped` counts the rest.
    pub changes_taken: u64,
    pub changes_skipped: u64,
}

/// Cluster membership as this node's gossip sees it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GossipFigures {
    pub present: u64,
    pub suspected: u64,
    pub gone: u64,
    pub false_alarms: u64,
}

#[derive(Debug, Clone, PartialEq)]
pub struct TaskFigures {
    /// The service's name.
    pub service: String,
    /// The task's name, such as `web.1`.
    pub task: String,
    pub usage: Usage,
}
