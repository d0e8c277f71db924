//! The logs that a node retains of the containers that it has removed.

use serde::{Deserialize, Serialize};
use swarmr_spec::{ServiceId, TaskId, Timestamp};

/// The container that wrote a log. Its task and its service may no longer exist.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogOwner {
    pub container_id: String,
    /// The container's name in its task. Empty if the task had only one.
    pub container_name: String,
    pub task: TaskId,
    /// As in `web.1`.
    pub task_name: String,
    pub service: ServiceId,
    pub service_name: String,
    /// 0 if it is unknown.
    pub revision: u64,
    /// Empty outside a stack.
    pub stack: String,
    /// Empty for `default`.
    pub namespace: String,
}

/// A run of whole entries, each a frame of Docker's multiplexed stream that begins with a timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPart {
    pub number: u32,
    pub first_at: Timestamp,
    pub last_at: Timestamp,
    pub bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetainedLog {
    pub owner: LogOwner,
    /// Oldest first. The beginning of a log may have been deleted.
    pub parts: Vec<LogPart>,
}

/// A selection of a node's retained logs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogFilter {
    All,
    /// The logs of the services and of the stacks that have one of these names.
    Named(Vec<String>),
    Container(String),
}

impl LogFilter {
    pub fn matches(&self, owner: &LogOwner) -> bool {
        match self {
            Self::All => true,
            Self::Named(names) => {
                names.contains(&owner.service_name) || names.contains(&owner.stack)
            }
            Self::Container(id) => *id == owner.container_id,
        }
    }
}
