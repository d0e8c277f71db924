//! What the planner decides, change by change. Shipped variants are frozen, as all of a command is.

use serde::{Deserialize, Serialize};

use crate::spec::{NodeId, ServiceId, TaskId, Timestamp};
use crate::state::job::Job;
use crate::state::rare::Rare;
use crate::state::service::Rollout;
use crate::state::task::{DesiredState, Displaced, Gate, Restarts, Slot, TaskState, Waiting};

/// The smallest edits of the planner. Each is checked against the state it lands on, and skipped
/// when that has moved on in the meantime; the planner looks again then. What must hold together
/// is one variant.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Change {
    /// A new task for a slot. Skipped if the service or that version of its spec is gone.
    CreateTask(NewTask),
    /// Replaces a slot's task: the old one is told to stop (or, start-first, goes on until a later
    /// `SetDesired`), the new one is made. Skipped whole if the old one is gone.
    ReplaceTask {
        old: TaskId,
        old_desired: DesiredState,
        new: NewTask,
    },
    /// Puts a waiting task on a node and gives it its addresses. Skipped if the task is no longer
    /// waiting or the node takes no tasks.
    Assign { task: TaskId, node: NodeId },
    /// Moves what is wanted of a task; never backwards.
    SetDesired { task: TaskId, desired: DesiredState },
    /// The managers' own verdict on a task (its node is gone, its constraints no longer hold).
    /// Never moves a state backwards.
    SetState {
        task: TaskId,
        state: TaskState,
        message: String,
        err: String,
    },
    SetWaiting {
        task: TaskId,
        waiting: Option<Box<Waiting>>,
    },
    /// Forgets a task: history beyond its limit, or a stopped task that was to be removed.
    DeleteTask { task: TaskId },
    /// Progress of an update. Skipped if the service has moved to another spec version.
    SetRollout {
        service: ServiceId,
        spec_version: u64,
        rollout: Box<Rollout>,
    },
    /// Runs of a job that were started, ended or passed over. Skipped if they have changed since
    /// `revision`.
    SetJob {
        service: ServiceId,
        revision: u64,
        job: Box<Job>,
    },
    /// The service's tasks are as even as they can be.
    EndRebalance { service: ServiceId },
    /// The automatic rollback. Skipped if the service has moved to another spec version.
    RollBack {
        service: ServiceId,
        spec_version: u64,
        message: String,
    },
    /// Binds the unbound volumes of a placed task to its node.
    BindVolumes { task: TaskId },
    /// Records that a task was replaced because its node is down. Never moves backwards.
    SetDisplaced { task: TaskId, displaced: Displaced },
    /// Keeps a displaced task whose node has returned, and removes the newer tasks of its slot. Skipped
    /// if one of those has run.
    Reinstate { task: TaskId },
}

impl Change {
    /// The node that a task is put on.
    pub const fn placed_on(&self) -> Option<NodeId> {
        match self {
            Self::Assign { node, .. } => Some(*node),
            Self::CreateTask(new) | Self::ReplaceTask { new, .. } => new.node,
            _ => None,
        }
    }

    /// Whether a task is not to stay on its node, perhaps because that does not suit it any more.
    pub const fn rejects(&self) -> bool {
        matches!(
            self,
            Self::SetState {
                state: TaskState::Rejected,
                ..
            } | Self::SetDesired {
                desired: DesiredState::Shutdown,
                ..
            }
        )
    }
}

/// A task that the planner makes.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NewTask {
    pub id: TaskId,
    pub service: ServiceId,
    pub slot: Slot,
    pub spec_version: u64,
    /// Where it is put at once, as by `Assign`; where that cannot be done it waits for a node.
    #[serde(default)]
    pub node: Option<NodeId>,
    pub desired: DesiredState,
    pub gate: Rare<Gate>,
    #[serde(default)]
    pub in_rollout: bool,
    #[serde(default)]
    pub in_move: bool,
    #[serde(default)]
    pub taken_at: Option<Timestamp>,
    pub restarts: Rare<Restarts>,
}
