//! The leader's queries about a release, for the facts that are not in the replicated state.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarmr_spec::extension::PortBinding;
use swarmr_spec::{ServiceId, TaskId};

use crate::load::TaskRequests;

/// How long a task may take to answer a [`RouteRequest`].
pub const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReleaseQuery {
    /// Which of these tasks, which were reported as running, have exited.
    Exits(Vec<TaskId>),
    /// How a task answers a request.
    Response { task: TaskId, request: RouteRequest },
    /// How many requests the node's proxy has sent to each task of these services.
    Traffic(Vec<ServiceId>),
    /// Which of these ports something outside the cluster holds.
    Ports(Vec<PortClaim>),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReleaseFacts {
    /// The node cannot tell yet.
    Pending,
    Exited(Vec<TaskId>),
    Status(u16),
    /// Why the task has sent no response.
    NoResponse(String),
    Traffic(Vec<TaskRequests>),
    PortConflicts(Vec<PortConflict>),
}

/// A `GET` as the proxy would forward it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteRequest {
    pub port: u16,
    pub tls: bool,
    pub path: String,
    pub headers: BTreeMap<String, String>,
}

/// A port that a release needs on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortClaim {
    pub service: ServiceId,
    pub binding: PortBinding,
    pub purpose: PortPurpose,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PortPurpose {
    /// The routing mesh publishes it.
    Mesh,
    /// A task publishes it in host mode.
    Task,
    /// The proxy serves routes on it.
    Routes,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PortConflict {
    pub claim: PortClaim,
    pub holder: PortHolder,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PortHolder {
    /// The name of a running container that publishes the port.
    Container(String),
    /// The node's last attempt to bind the port has failed. Describes the process, if it is visible.
    Process(Option<String>),
}
