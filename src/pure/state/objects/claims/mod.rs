//! Allocation of a node's generic resources and devices to tasks. The planner and `apply` share
//! this code, so that they agree.

mod claimed;
mod request;

use serde::{Deserialize, Serialize};
use swarmr_spec::generic::GenericResource;

pub use claimed::ClaimedResources;
pub use request::{ResourceRequest, Shortage};

/// The node resources that were allocated to a task when it was placed.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Claims {
    /// The generic resources: one entry for each named resource, and one with the amount for each
    /// counted kind.
    pub generic: Vec<GenericResource>,
    pub devices: Vec<ClaimedDevice>,
}

/// A device that was allocated to a task.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClaimedDevice {
    pub kind: String,
    pub id: String,
    /// Index of the device request that it satisfies, or `None` for a device that the spec maps by
    /// path.
    pub request: Option<usize>,
}

impl Claims {
    pub fn is_empty(&self) -> bool {
        self.generic.is_empty() && self.devices.is_empty()
    }
}
