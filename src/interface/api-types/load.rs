//! Resource usage: `GET /swarmr/v1/load`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::image::NodeError;
pub use swarmr_protocol::load::{ContainerUsage, DiskLoad, LoadHistory, NodeLoad, Traffic, Usage};
use swarmr_spec::{NodeId, ServiceId, TaskId};

/// Resource usage of nodes, services and tasks. An absent value is unknown.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct LoadReport {
    pub nodes: Vec<NodeUsage>,
    pub services: Vec<ServiceUsage>,
    pub tasks: Vec<TaskUsage>,
    /// Nodes that did not report their own usage or that of their tasks.
    pub errors: Vec<NodeError>,
    /// Usage history of the selected object. Present if `since` was given.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<LoadHistory>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct NodeUsage {
    #[serde(rename = "ID")]
    pub id: NodeId,
    pub hostname: String,
    /// The node's usage. Its tasks are listed in the report's `Tasks`.
    #[serde(flatten)]
    pub load: NodeLoad,
}

/// The total usage of a service's tasks in the report.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceUsage {
    #[serde(rename = "ID")]
    pub id: ServiceId,
    pub name: String,
    /// Number of tasks.
    pub tasks: u64,
    #[serde(flatten)]
    pub usage: Usage,
    /// The requests to the service's routes, through all nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traffic: Option<Traffic>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct TaskUsage {
    #[serde(rename = "ID")]
    pub id: TaskId,
    /// The task's name: `web.1`, or `web.NODE` for a global service.
    pub name: String,
    /// The service's name.
    pub service: String,
    /// The node's host name.
    pub node: String,
    /// CPU limit in cores. Absent if unlimited, as is the memory limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cores_limit: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_limit_bytes: Option<u64>,
    #[serde(flatten)]
    pub usage: Usage,
}
