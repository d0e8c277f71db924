//! The states in which a container counts as running for its engine, but serves no client.

use std::fmt;
use std::net::Ipv4Addr;

use swarmr_state::objects::task::ContainerStatus;

/// A running container to check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunningContainer {
    pub status: ContainerStatus,
    /// Empty unless the container owns the task's network namespace.
    pub overlays: Vec<OverlayAddress>,
}

/// A container's address on an overlay, and this node's address there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OverlayAddress {
    pub address: Ipv4Addr,
    pub gateway: Ipv4Addr,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disruption {
    /// Its cgroup is frozen, through the engine or directly.
    Frozen,
    /// A signal has stopped its main process.
    Stopped,
    /// No interface connects this address to its network.
    Disconnected(Ipv4Addr),
}

impl fmt::Display for Disruption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Frozen => f.write_str("the container was paused from outside"),
            Self::Stopped => f.write_str("the container's process was stopped by a signal"),
            Self::Disconnected(address) => {
                write!(
                    f,
                    "the container was disconnected from the network of {address}"
                )
            }
        }
    }
}
