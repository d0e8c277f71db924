//! The reasons why a task waits.

use std::fmt;

use serde::{Deserialize, Serialize};
use swarmr_spec::{NetworkId, NodeId, TaskId, Timestamp};

use super::dependency::Unmet;
use super::drain_blocker::DrainBlocker;
use super::quota::QuotaWait;
use super::task::Slot;
use super::volume::VolumeWait;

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
    /// Placing it would exceed a quota of its namespace.
    Quota(Box<QuotaWait>),
    /// This slot of its ordered service must be ready, or gone, first.
    Ordered(Slot),
    /// The service's old tasks must all stop first.
    Recreate,
    /// Tasks on this node are stopping, and their room is kept for it.
    Preempting { node: NodeId },
    /// This PersistentVolumeClaim does not exist, waits for a PersistentVolume, or is being deleted.
    Claim(String),
    /// It is ready, but counts as available only from this time.
    MinReady(Timestamp),
}

/// When a task on a node that is down will be replaced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Replacement {
    At(Timestamp),
    /// When another node can run it.
    WhenPossible,
    Never,
    /// Not automatically, because the service is ordered and sets no time for it.
    Ordered,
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
    UntoleratedTaint,
    /// The node's release predates a feature that the task needs.
    FeaturesUnsupported,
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
            Self::UntoleratedTaint => "untolerated taint",
            Self::FeaturesUnsupported => "swarmr too old for the service's features",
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
                for (index, (rejection, count)) in rejections.iter().enumerate() {
                    let comma = if index == 0 { "" } else { "; " };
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
            Self::Leaving(blocker) => blocker.fmt(f),
            Self::Volume(wait) => wait.fmt(f),
            Self::Quota(wait) => wait.fmt(f),
            Self::Ordered(slot) => {
                write!(f, "waiting for slot {slot}, because the service is ordered")
            }
            Self::Claim(name) => write!(
                f,
                "waiting for PersistentVolumeClaim {name:?}, which does not exist, is not bound to a volume or is being deleted"
            ),
            Self::MinReady(until) => {
                write!(f, "ready, and available from {}", until.whole_seconds())
            }
            Self::Recreate => f.write_str("waiting for all old tasks to stop"),
            Self::Preempting { node } => {
                write!(f, "waiting for tasks on node {node} to stop and make room")
            }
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
            Self::NodeDown(Replacement::Ordered) => f.write_str(
                "its node is down, and an ordered service replaces it only with --replace-after",
            ),
            Self::RestartDelay(until) => write!(f, "restart delay until {}", until.whole_seconds()),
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
        let restart = self.restart;
        let th = ordinal(self.restart);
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
