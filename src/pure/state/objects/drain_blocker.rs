//! Reasons why a task has not yet left a draining node.

use std::fmt;

use serde::{Deserialize, Serialize};
use swarmr_spec::{TaskId, Timestamp};

use super::task::{Slot, Waiting};

/// The reason why a running task has not left its draining node yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DrainBlocker {
    /// No other node can run it, for the given reason. It keeps running until one can, or until the
    /// drain's deadline.
    NowhereElse(Box<Waiting>),
    /// Its service is already replacing as many slots at once as it may, or a rollout will replace
    /// the task.
    Turn,
    /// The given slot of its service is not serving, and the service allows no more slots to be
    /// down at once.
    Down(Slot),
    /// The service is waiting until this time, because of its delay between steps or after a failed
    /// move.
    Delay(Timestamp),
    /// Its replacement is not running yet.
    Successor(TaskId),
    /// It cannot move to another node, so it is stopped last, after the tasks that can move have
    /// left.
    Last,
    /// Its service's disruption budget requires as many available tasks as there are, or more.
    Budget { available: u64, required: u64 },
    /// It is a migration, which is left to finish.
    Migration,
}

impl DrainBlocker {
    /// Whether the task will not leave unless something else changes.
    pub const fn is_blocked(&self) -> bool {
        matches!(self, Self::NowhereElse(_))
    }
}

impl fmt::Display for DrainBlocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NowhereElse(why) => write!(f, "cannot leave its node: {why}"),
            Self::Turn => f.write_str("waiting for its turn to leave its node"),
            Self::Down(slot) => write!(
                f,
                "waiting to leave its node: slot {slot} of its service is not running"
            ),
            Self::Delay(until) => write!(
                f,
                "leaves its node at {} at the earliest",
                until.whole_seconds()
            ),
            Self::Successor(task) => write!(f, "leaves its node once task {task} is running"),
            Self::Migration => f.write_str("stays on its node until the migration has finished"),
            Self::Last => f.write_str("stops once the other tasks have left its node"),
            Self::Budget {
                available,
                required,
            } => write!(
                f,
                "waiting to leave its node: the disruption budget requires {required} available \
                 tasks, and there are {available}"
            ),
        }
    }
}
