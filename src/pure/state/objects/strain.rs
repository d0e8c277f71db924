//! What a node reports as slow or overloaded. It holds verdicts without figures or the paths of
//! requests, because every change is a write on all managers.

use serde::{Deserialize, Serialize};
use swarmr_spec::{ServiceId, TaskId};

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Strain {
    pub slow_routes: Vec<SlowRoute>,
    pub tasks: Vec<StrainedTask>,
    /// Whether the node's processes keep waiting for a core.
    pub lacks_cpu: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlowRoute {
    pub host: String,
    pub path: String,
    pub service: ServiceId,
    pub has_timeouts: bool,
}

/// A container that uses at least `percent` of one of its limits, or that its CPU limit often throttles.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StrainedTask {
    pub task: TaskId,
    pub container: String,
    pub limit: LimitKind,
    pub percent: u8,
    /// Whether the kernel has lately killed one of its processes. It may use less than `percent` by now.
    pub has_oom_kill: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum LimitKind {
    Memory,
    Cpu,
}
