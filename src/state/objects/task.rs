//! Tasks. A task is one attempt to run a container for a slot. Its observed state only moves
//! forward.

use std::fmt;
use std::net::Ipv4Addr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::is_default;
use swarmr_spec::service::Protocol;
use swarmr_spec::{NetworkId, NodeId, ServiceId, TaskId, Timestamp};

use super::container::ContainerId;
use super::dependency::Unmet;
use super::drain_blocker::DrainBlocker;
use super::meta::Meta;
use super::volume::VolumeWait;
use crate::encoding::rare::{DefaultBox, SharedDefault};
use crate::encoding::text::Text;
use crate::objects::claims::Claims;
use crate::objects::usage::Reserved;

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
            Some(Waiting::Predecessor(_) | Waiting::Fence(_) | Waiting::Dependency(_))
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
        self.desired == DesiredState::Running && self.status.state == TaskState::Running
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
    /// When the managers learned of the state. Failure windows and monitor periods are measured
    /// from this time.
    pub applied_at: Timestamp,
    /// The status message, in Docker's wording, such as `preparing` or `started`.
    pub message: Text,
    /// The error message, or empty if there is none.
    pub err: Text,
    pub container: Option<Box<ContainerStatus>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ContainerStatus {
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

/// Why a task waits. Shown by `service ps`, the API's `Status.Err` and `status`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Waiting {
    /// No node passes the filters. Lists each reason with the number of nodes that it rejects,
    /// highest count first.
    NoSuitableNode(Vec<(NodeRejection, u64)>),
    /// The task is in a restart delay until this time.
    RestartDelay(Timestamp),
    /// The slot's previous task has not stopped yet.
    Predecessor(TaskId),
    /// The network has no free address.
    AddressesExhausted(NetworkId),
    /// A dependency has not reached the required state.
    Dependency(Box<Unmet>),
    /// It is running, but has to leave its node.
    Leaving(DrainBlocker),
    /// It is in a restart delay after several consecutive restarts.
    CrashLoop(Box<CrashLoop>),
    /// The previous task of its strict service may still be running on an unresponsive node.
    Fence(Box<Fence>),
    /// The node that holds the task's volume cannot run the task, or the volume keeps the task from
    /// leaving that node.
    Volume(Box<VolumeWait>),
    /// Its node is down, and it has not been replaced.
    NodeDown(Replacement),
}

/// When a task on a node that is down will be replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Replacement {
    At(Timestamp),
    /// When another node can run it.
    WhenPossible,
    Never,
}

/// A task that may still be running on an unresponsive node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    pub task: TaskId,
    pub node: NodeId,
    /// The time by which the node will have stopped the task on its own (self-fencing).
    pub until: Timestamp,
}

/// A task that keeps exiting.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CrashLoop {
    /// When it is restarted.
    pub until: Timestamp,
    /// The ordinal number of the upcoming restart in the current series of consecutive restarts.
    pub restart: u64,
    /// How the last attempt ended.
    pub last: String,
}

/// The reason why a node is not eligible for a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum NodeRejection {
    NotAvailable,
    InsufficientResources,
    DeviceUnavailable,
    MissingPlugin,
    ConstraintNotSatisfied,
    UnsupportedPlatform,
    HostPortInUse,
    MaxReplicasPerNode,
    AffinityNotSatisfied,
    AntiAffinity,
    NetworkConflict,
    NodeTooOld,
}

impl fmt::Display for NodeRejection {
    /// Uses Docker's wording, without the node count, because clients show it verbatim.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotAvailable => "not available for new tasks",
            Self::InsufficientResources => "insufficient resources",
            Self::DeviceUnavailable => "device missing or in use",
            Self::MissingPlugin => "missing plugin",
            Self::ConstraintNotSatisfied => "scheduling constraints not satisfied",
            Self::UnsupportedPlatform => "unsupported platform",
            Self::HostPortInUse => "host-mode port already in use",
            Self::MaxReplicasPerNode => "max replicas per node limit exceed",
            Self::AffinityNotSatisfied => "affinity not satisfied",
            Self::AntiAffinity => "anti-affinity not satisfied",
            Self::NetworkConflict => "network subnet conflicts with the host",
            Self::NodeTooOld => "swarmr too old for the service's networks",
        })
    }
}

impl fmt::Display for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoSuitableNode(rejections) if rejections.is_empty() => {
                f.write_str("no suitable node (the cluster has no node)")
            }
            Self::NoSuitableNode(rejections) => {
                f.write_str("no suitable node (")?;
                for (place, (rejection, count)) in rejections.iter().enumerate() {
                    let comma = if place == 0 { "" } else { "; " };
                    let plural = if *count == 1 { "" } else { "s" };
                    match rejection {
                        NodeRejection::NotAvailable => {
                            write!(f, "{comma}{count} node{plural} {rejection}")?;
                        }
                        _ => write!(f, "{comma}{rejection} on {count} node{plural}")?,
                    }
                }
                f.write_str(")")
            }
            Self::Dependency(unmet) => unmet.fmt(f),
            Self::Leaving(stay) => stay.fmt(f),
            Self::Volume(wait) => wait.fmt(f),
            Self::NodeDown(Replacement::At(at)) => {
                let at = at.whole_seconds();
                write!(
                    f,
                    "its node is down; it is replaced at {at} unless the node returns"
                )
            }
            Self::NodeDown(Replacement::WhenPossible) => {
                f.write_str("its node is down, and no other node can run it")
            }
            Self::NodeDown(Replacement::Never) => {
                f.write_str("its node is down, and the service has --replace-after never")
            }
            Self::RestartDelay(until) => write!(f, "restart delay until {until}"),
            Self::CrashLoop(crash_loop) => crash_loop.fmt(f),
            Self::Predecessor(task) => write!(f, "waiting for task {task} to stop"),
            Self::Fence(fence) => {
                let Fence { task, node, until } = &**fence;
                let until = until.whole_seconds();
                write!(
                    f,
                    "task {task} may still run on node {node}, which is unreachable and will stop it by {until}"
                )
            }
            Self::AddressesExhausted(network) => {
                write!(
                    f,
                    "no free address in network {network}: remove services from it or create a larger one"
                )
            }
        }
    }
}

impl fmt::Display for CrashLoop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (restart, th) = (self.restart, ordinal(self.restart));
        let until = self.until.whole_seconds();
        write!(f, "restarting at {until}, {restart}{th} time in a row")?;
        if self.last.is_empty() {
            Ok(())
        } else {
            write!(f, ", last exit: {}", self.last)
        }
    }
}

const fn ordinal(number: u64) -> &'static str {
    match (number % 10, number % 100) {
        (_, 11..=13) => "th",
        (1, _) => "st",
        (2, _) => "nd",
        (3, _) => "rd",
        _ => "th",
    }
}
