//! A task: one attempt of one slot to run. Its observed state only moves forward.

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
    /// Which of the service's specs it runs: a reference, never a copy.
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
    /// Whether it replaced another task in a rollout. Its slot is in flight until it runs.
    #[serde(default)]
    pub in_rollout: bool,
    /// Whether it replaced another task in a move off a node. Its slot is in flight until it runs.
    /// If the old task's desired state is still running, that task keeps running until then.
    #[serde(default)]
    pub in_move: bool,
    /// When the rollout took its slot, if that was for an earlier task that then lost its node.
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

/// The fate of a task that was replaced because its node was declared down.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Displaced {
    /// Its replacement is not running yet. If the node returns first, the task is kept.
    Revocable,
    Final,
}

impl Task {
    /// Returns whether its desired state is ready or running.
    pub fn is_wanted(&self) -> bool {
        self.desired <= DesiredState::Running
    }

    /// Whether it is kept if its node returns now.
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

    /// Why its node must not prepare it yet. Pulling the image and creating the container are part
    /// of the attempt, so they wait for the restart delay too.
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

    /// The ports that take connections while it is still starting.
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
    /// The only node on which its tasks can be.
    pub const fn node(self) -> Option<NodeId> {
        match self {
            Self::Node(node) | Self::RunOnNode { node, .. } => Some(node),
            Self::Replica(_) | Self::Completion { .. } => None,
        }
    }

    /// Its number, where slots are numbered.
    pub const fn number(self) -> Option<u64> {
        match self {
            Self::Replica(number) | Self::Completion { number, .. } => Some(number),
            Self::Node(_) | Self::RunOnNode { .. } => None,
        }
    }

    /// The run of a job that it belongs to.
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

/// The desired state of a task. It moves only down this list, except when a displaced task is
/// reinstated.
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
    /// When the managers learnt of it; failure windows and monitor times are counted from here.
    pub applied_at: Timestamp,
    /// The step, in Docker's words: `preparing`, `started`, …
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
    /// Whether it also listens over IPv6 on every port that it publishes.
    #[serde(default)]
    pub takes_ipv6: bool,
    /// The published target ports that it listens on while its task still waits for others.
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
    /// The restart delay.
    pub not_before: Option<Timestamp>,
    /// The task of the same slot that must have stopped (stop-first).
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

/// A restart delay, as an agent sees it. The leader ends it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum PreparationDelay {
    Fixed,
    /// The previous attempt was rejected. If a missing image appears in the cluster, the agent
    /// starts preparing, and the leader then ends the delay early.
    UntilImageArrives,
}

/// Earlier attempts of a slot with the same spec, which restart limits count.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Restarts {
    pub count: u64,
    /// When the latest attempts failed, oldest first; kept only for policies with a window.
    pub recent: Vec<Timestamp>,
    /// Number of consecutive attempts that ended before the backoff was reset. The delay grows with
    /// it.
    #[serde(default)]
    pub streak: u64,
    /// How many of the streak's latest attempts were rejected. Counted from level 3 on.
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
    /// No node passes the filters: each reason with the number of nodes it rejects, most first.
    NoSuitableNode(Vec<(NodeRejection, u64)>),
    /// The restart delay runs until then.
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
    /// The node of its volume cannot run it, or it cannot leave that node.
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
    /// When that node will have fenced the task itself.
    pub until: Timestamp,
}

/// A task that keeps exiting.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CrashLoop {
    /// When it is restarted.
    pub until: Timestamp,
    /// The number of that restart in the current streak.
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
