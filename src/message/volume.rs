//! Messages about volumes: a node's list of them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::spec::TaskId;

/// A named volume in a node's engine.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldVolume {
    pub name: String,
    pub driver: String,
    /// Network storage: the data is not on this node.
    pub shared: bool,
    pub mountpoint: String,
    pub labels: BTreeMap<String, String>,
    /// The bytes in its files. `None` if the node cannot read it, or could not add them up in time.
    pub size: Option<u64>,
    /// The containers that mount it, stopped ones included.
    pub containers: Vec<VolumeUser>,
}

/// A container that mounts a volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeUser {
    pub id: String,
    pub name: String,
    /// `None` for a standalone container.
    pub task: Option<TaskId>,
    /// Also while it is paused or restarting.
    pub running: bool,
}
