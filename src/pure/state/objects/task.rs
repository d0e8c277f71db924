//! Tasks. A task is one attempt to run a container for a slot. Its observed state only moves
//! forward.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::is_default;
use swarmr_spec::service::Protocol;
use swarmr_spec::{NetworkId, NodeId, ServiceId, TaskId, Timestamp};

use super::container::ContainerId;
use super::meta::Meta;
use crate::encoding::messages::ReportedReason;
use crate::encoding::rare::{DefaultBox, SharedDefault};
use crate::encoding::text::Text;
use crate::objects::claims::Claims;
use crate::objects::usage::Reserved;
use crate::{Feature, State};

pub use super::quota::QuotaWait;
pub use super::task_detail::{ContainerPhase, ContainerReport, PreviousContainer, TaskDetail};
pub use super::waiting::{CrashLoop, Fence, NodeRejection, Replacement, Waiting};
pub use crate::encoding::messages::{
    AWAITING_PORT, EVICTED, PAUSED, PREPARED, PULL_FAILED, UNUSABLE_REPLICA,
};

/// One task.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    pub id: TaskId,
    pub meta: Meta,
    pub service: ServiceId,
    pub slot: Slot,
    /// The version of the service's spec that the task runs. Tasks do not store a copy of the spec.
    pub spec_version: u64,
    pub node: Option<NodeId>,
    pub desired: DesiredState,
    pub status: TaskStatus,
    /// Its addresses, in the order of the service's networks. Allocated at placement.
    pub attachments: Box<[Attachment]>,
    /// The resources that it reserves on its node. Set at placement.
    #[serde(default)]
    pub reserved: Reserved,
    /// Its allocated generic resources and devices. `None` for most tasks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claims: Option<Box<Claims>>,
    /// When the managers learned that it was running, if they ever did.
    #[serde(default)]
    pub running_since: Option<Timestamp>,
    /// The conditions for starting a prepared task.
    pub gate: DefaultBox<Gate>,
    /// Whether the task replaced another task in a rollout. Until it runs, its slot counts as in
    /// flight, that is, as being replaced.
    #[serde(default)]
    pub in_rollout: bool,
    /// Whether the task replaced another task in order to move its slot off a node. Until it runs,
    /// its slot counts as in flight, and the old task keeps running if its desired state is still
    /// running.
    #[serde(default)]
    pub in_move: bool,
    /// When a rollout or a move began to replace this slot, if that was before this task was
    /// created. This happens when the first replacement loses its node. Progress deadlines are
    /// measured from this time.
    #[serde(default)]
    pub taken_at: Option<Timestamp>,
    /// Earlier attempts of the same slot at the same spec.
    pub restarts: DefaultBox<Restarts>,
    /// The reason why it is not progressing, if there is one.
    pub waiting: Option<Box<Waiting>>,
    /// Set if it was replaced because its node was declared down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub displaced: Option<Displaced>,
    /// The service of higher priority for which it was stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preempted_by: Option<Box<ServiceId>>,
    /// Set if a client deleted a job's task before it had ended. Recorded from format level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deletion: Option<Deletion>,
    /// Whether a client deleted it without waiting for it to stop, so that it is no longer shown as a
    /// pod. Recorded from format level 4.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_force_deleted: bool,
}

/// The way in which a client deleted a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Deletion {
    Deleted,
    Evicted,
}

/// Whether the replacement of a task whose node was declared down can still be undone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Displaced {
    /// The replacement is not running yet. If the node returns first, the original task is kept.
    Revocable,
    Final,
}

impl Task {
    /// Returns whether its desired state is ready or running.
    pub fn is_wanted(&self) -> bool {
        self.desired <= DesiredState::Running
    }

    /// Returns whether the task, which was replaced because its node is down, would be kept if that
    /// node returned now.
    pub fn may_be_reinstated(&self) -> bool {
        self.displaced == Some(Displaced::Revocable)
            && self.desired == DesiredState::Shutdown
            && !self.has_ended()
    }

    /// Returns whether it is waiting for a node.
    pub fn is_unplaced(&self) -> bool {
        self.node.is_none() && self.is_wanted() && !self.has_ended()
    }

    /// Returns whether it is in a terminal state.
    pub fn has_ended(&self) -> bool {
        self.status.state > TaskState::Running
    }

    /// Returns whether it completed or failed without being stopped.
    pub const fn ended_by_itself(&self) -> bool {
        matches!(self.status.state, TaskState::Complete) || self.has_failed()
    }

    /// Returns whether it failed or was rejected.
    pub const fn has_failed(&self) -> bool {
        matches!(self.status.state, TaskState::Failed | TaskState::Rejected)
    }

    /// Returns whether it holds reservations, ports and addresses on a node.
    pub fn occupies_node(&self) -> bool {
        self.node.is_some() && !self.has_ended()
    }

    /// Returns whether it is the first task in its slot after a rollout step or a move.
    pub fn came_by_a_step(&self) -> bool {
        self.in_move || (self.in_rollout && self.restarts.count == 0)
    }

    /// Returns whether its service's dependencies are holding back its start.
    pub fn waits_for_dependencies(&self) -> bool {
        self.gate.dependencies && self.desired == DesiredState::Ready
    }

    /// Returns the restart delay that keeps the agent from preparing the task, if there is one.
    /// Pulling the image and creating the container are part of the attempt, so they wait for the
    /// restart delay too.
    pub fn preparation_delay(&self) -> Option<PreparationDelay> {
        let has_elapsed = matches!(
            self.waiting.as_deref(),
            Some(
                Waiting::Predecessor(_)
                    | Waiting::Fence(_)
                    | Waiting::Dependency(_)
                    | Waiting::Ordered(_)
                    | Waiting::Recreate
            )
        );
        let is_delayed =
            self.desired == DesiredState::Ready && self.gate.not_before.is_some() && !has_elapsed;
        is_delayed.then(|| match self.restarts.rejections {
            0 => PreparationDelay::Fixed,
            _ => PreparationDelay::UntilImageArrives,
        })
    }

    /// Returns the ports on which the task already accepts connections while it is still starting.
    pub fn open_ports(&self) -> &[(Protocol, u16)] {
        let is_starting =
            self.desired == DesiredState::Running && self.status.state == TaskState::Starting;
        let container = self.status.container.as_ref().filter(|_| is_starting);
        container.map_or(&[], |container| &container.open_ports)
    }

    /// Returns whether it is serving requests, according to its agent's last report.
    pub fn is_serving(&self) -> bool {
        self.desired == DesiredState::Running
            && self.status.state == TaskState::Running
            && self.is_ready()
    }

    /// Returns whether its node has paused it because it is idle. It stays a backend, because a
    /// connection is what resumes it.
    pub fn is_paused(&self) -> bool {
        self.status.state == TaskState::Running && self.status.message.as_str() == PAUSED
    }

    /// Returns whether its node has reported that only its start is left.
    pub fn is_reported_prepared(&self) -> bool {
        self.status.message.as_str() == PREPARED
    }

    /// Returns what its node's error means, if a program needs to know.
    pub fn reported_reason(&self) -> Option<ReportedReason> {
        ReportedReason::decode(&self.status.err)
    }

    /// Returns whether it passed its readiness checks. A task that reports none counts as ready.
    pub fn is_ready(&self) -> bool {
        self.detail().is_none_or(|detail| detail.ready)
    }

    /// Returns its readiness and the status of each container, if its agent reports them.
    pub fn detail(&self) -> Option<&TaskDetail> {
        self.status.container.as_ref()?.detail.as_deref()
    }
}

impl State {
    /// Returns whether a task accepts new connections: it is running as desired and ready, and
    /// was not lost with its node or its engine.
    pub fn is_serving(&self, task: &Task) -> bool {
        task.is_serving() && self.is_on_live_node(task)
    }

    /// Whether a task has a node, and was not lost with that node or its engine.
    pub fn is_on_live_node(&self, task: &Task) -> bool {
        let node = task.node.and_then(|node| self.node(node));
        node.is_some_and(|node| !node.has_lost(task.id))
    }

    /// Returns the newest task of each of a service's slots. One that is desired comes before all others.
    pub fn newest_tasks(&self, service: ServiceId) -> BTreeMap<Slot, &Task> {
        // One plan can create a task and replace it at once, which gives both the same time.
        let breaks_ties = self.supports(Feature::NewestTaskTieBreak);
        let rank = |task: &Task| {
            (
                task.is_wanted(),
                task.meta.created_at,
                breaks_ties && task.ended_by_itself(),
            )
        };
        let mut newest: BTreeMap<Slot, &Task> = BTreeMap::new();
        for task in self.tasks_of(service) {
            let known = newest.entry(task.slot).or_insert(task);
            if rank(task) > rank(known) {
                *known = task;
            }
        }
        newest
    }
}

/// The position in a service that a task fills.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Slot {
    /// The n-th replica, from 1.
    Replica(u64),
    /// The one task of a global service on that node.
    Node(NodeId),
    /// One of the completions that a run of a replicated job requires, from 0.
    Completion { run: u64, number: u64 },
    /// The one task of a run of a global job on that node.
    RunOnNode { run: u64, node: NodeId },
}

impl Slot {
    /// Returns the node that the slot belongs to, for global services and global jobs.
    pub const fn node(self) -> Option<NodeId> {
        match self {
            Self::Node(node) | Self::RunOnNode { node, .. } => Some(node),
            Self::Replica(_) | Self::Completion { .. } => None,
        }
    }

    /// Returns the slot's number, for replicated services and replicated jobs.
    pub const fn number(self) -> Option<u64> {
        match self {
            Self::Replica(number) | Self::Completion { number, .. } => Some(number),
            Self::Node(_) | Self::RunOnNode { .. } => None,
        }
    }

    /// Returns the number of the job run that the slot belongs to, or `None` if the service is not
    /// a job.
    pub const fn run(self) -> Option<u64> {
        match self {
            Self::Completion { run, .. } | Self::RunOnNode { run, .. } => Some(run),
            Self::Replica(_) | Self::Node(_) => None,
        }
    }
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Replica(number) | Self::Completion { number, .. } => write!(f, "{number}"),
            Self::Node(node) | Self::RunOnNode { node, .. } => write!(f, "{node}"),
        }
    }
}

/// The desired state of a task. It only advances in the order of these variants, except when a task
/// is reinstated because its node has returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DesiredState {
    /// Prepared, but not started.
    Ready,
    Running,
    /// Stopped; kept for its history.
    Shutdown,
    /// Stopped, then deleted.
    Remove,
}

/// The observed state of a task, in Docker's order. A later state takes precedence, regardless of
/// the order in which reports arrive.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum TaskState {
    New,
    Pending,
    Assigned,
    Accepted,
    Preparing,
    Ready,
    Starting,
    Running,
    Complete,
    Shutdown,
    Failed,
    Rejected,
    Orphaned,
}

/// A task's observed state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskStatus {
    pub state: TaskState,
    /// When the state was reached, by the clock of the node that observed it.
    pub at: Timestamp,
    /// When the managers learned of the state, or of the last change of readiness within it. Failure
    /// windows and monitor periods are measured from this time.
    pub applied_at: Timestamp,
    /// The status message, in Docker's wording, such as `preparing` or `started`.
    pub message: Text,
    /// The error message, or empty if there is none.
    pub err: Text,
    pub container: Option<Box<ContainerStatus>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ContainerStatus {
    /// The ID of the main container. Empty until it exists.
    pub id: ContainerId,
    pub pid: i64,
    pub exit_code: i64,
    /// Whether the container also listens over IPv6 on every port that it publishes.
    #[serde(default)]
    pub takes_ipv6: bool,
    /// The published target ports on which the container already listens, while its task is still
    /// waiting for the remaining ports to open.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub open_ports: Vec<(Protocol, u16)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<Box<TaskDetail>>,
}

/// A task's address on one network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attachment {
    pub network: NetworkId,
    pub address: Ipv4Addr,
}

/// The conditions for starting a prepared task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Gate {
    /// The end of the restart delay.
    pub not_before: Option<Timestamp>,
    /// The previous task of the same slot, which must stop before this one starts (stop-first
    /// order).
    pub after: Option<TaskId>,
    /// Whether the service's dependencies must be met.
    #[serde(default)]
    pub dependencies: bool,
}

impl SharedDefault for Gate {
    const USUAL: &'static Self = &Self {
        not_before: None,
        after: None,
        dependencies: false,
    };
}

/// A restart delay, as sent to the agent. It has no end time, because the leader decides when it
/// ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PreparationDelay {
    Fixed,
    /// The previous attempt was rejected. If a missing image appears in the cluster, the agent
    /// starts preparing, and the leader then ends the delay early.
    UntilImageArrives,
}

/// Earlier attempts of a slot with the same spec. They count towards the restart policy's limits.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Restarts {
    pub count: u64,
    /// When the latest attempts failed, oldest first; kept only for policies with a window.
    pub recent: Vec<Timestamp>,
    /// Number of consecutive attempts that ended too soon to reset the restart backoff. The restart
    /// delay grows with this number.
    #[serde(default)]
    pub streak: u64,
    /// How many of the latest attempts in `streak` were rejected. Counted only at format level 3 or
    /// higher.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rejections: u64,
}

impl SharedDefault for Restarts {
    const USUAL: &'static Self = &Self {
        count: 0,
        recent: Vec::new(),
        streak: 0,
        rejections: 0,
    };
}
