//! The changes that the planner can make. Released variants are frozen, like every part of a
//! command.

use serde::{Deserialize, Serialize};
use swarmr_spec::{NodeId, ServiceId, TaskId, Timestamp};

use crate::encoding::rare::DefaultBox;
use crate::objects::job::Job;
use crate::objects::service::Rollout;
use crate::objects::task::{DesiredState, Displaced, Gate, Restarts, Slot, TaskState, Waiting};

/// An atomic edit by the planner. Each is validated against the current state and skipped if it is
/// stale, after which the planner reconciles again. Edits that must apply together are a single
/// variant.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Change {
    /// A new task for a slot. Skipped if the service or that version of its spec is gone.
    CreateTask(NewTask),
    /// Replaces a slot's task. The new task is created, and the old one is stopped (or, with
    /// start-first, runs until a later `SetDesired`). Skipped entirely if the old task is gone.
    ReplaceTask {
        old: TaskId,
        old_desired: DesiredState,
        new: NewTask,
    },
    /// Assigns a pending task to a node and allocates its addresses. Skipped if the task is no
    /// longer pending or the node accepts no tasks.
    Assign { task: TaskId, node: NodeId },
    /// Advances a task's desired state. Never moves it backwards.
    SetDesired { task: TaskId, desired: DesiredState },
    /// Sets a task's observed state on the managers' behalf, because its node is gone or its
    /// constraints no longer hold. Never moves the state backwards.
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
    /// Deletes a task that exceeds the history limit, or that was marked for removal and has
    /// stopped.
    DeleteTask { task: TaskId },
    /// Records the progress of a rollout. Skipped if the service has moved to another spec version.
    SetRollout {
        service: ServiceId,
        spec_version: u64,
        rollout: Box<Rollout>,
    },
    /// Records the runs of a job that were started, finished or skipped. The change is skipped if
    /// the job's state has been written since `revision`.
    SetJob {
        service: ServiceId,
        revision: u64,
        job: Box<Job>,
    },
    /// Ends a rebalance, because the service's tasks are as balanced as possible.
    EndRebalance { service: ServiceId },
    /// Rolls a failed update back automatically. Skipped if the service has moved to another spec
    /// version.
    RollBack {
        service: ServiceId,
        spec_version: u64,
        message: String,
    },
    /// Binds the unbound volumes of a placed task to its node.
    BindVolumes { task: TaskId },
    /// Records that a task was replaced because its node is down. The task's `Displaced` state only
    /// advances.
    SetDisplaced { task: TaskId, displaced: Displaced },
    /// Keeps a task that was replaced while its node was down, after that node has returned, and
    /// removes the newer tasks of its slot. Skipped if one of those newer tasks has run.
    Reinstate { task: TaskId },
    /// Stops a task to make room for a service of higher priority. Skipped unless
    /// [`crate::State::is_preemptible`] holds, or if that service is gone.
    Preempt { task: TaskId, by: ServiceId },
}

impl Change {
    /// Returns the node on which this change places a task.
    pub const fn placed_on(&self) -> Option<NodeId> {
        match self {
            Self::Assign { node, .. } => Some(*node),
            Self::CreateTask(new) | Self::ReplaceTask { new, .. } => new.node,
            _ => None,
        }
    }

    /// Returns whether this change evicts a task from its node, possibly because the node is no
    /// longer eligible.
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

/// A task that the planner creates.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NewTask {
    pub id: TaskId,
    pub service: ServiceId,
    pub slot: Slot,
    pub spec_version: u64,
    /// The node to assign it to immediately, as with `Assign`. If that fails, the task stays
    /// pending.
    #[serde(default)]
    pub node: Option<NodeId>,
    pub desired: DesiredState,
    pub gate: DefaultBox<Gate>,
    #[serde(default)]
    pub in_rollout: bool,
    #[serde(default)]
    pub in_move: bool,
    #[serde(default)]
    pub taken_at: Option<Timestamp>,
    pub restarts: DefaultBox<Restarts>,
}
