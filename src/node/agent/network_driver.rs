//! The [`NetworkDriver`] trait, the agent's interface to the node's data path.
//! It is implemented by `network::kernel_driver` (the kernel, through the `net` crate) and by
//! [`FakeNetworkDriver`], which records its input. `network::reconciler` drives it, and `usage` and
//! the session with the leader read from it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use swarmr_net::balance::PortBinding;
use swarmr_net::host_firewall::HostFirewall;

/// The complete desired state of this node's overlays, load balancing, network policies and DNS.
/// Anything not listed is removed.
pub use swarmr_net::datapath::DesiredState as NetworkWants;
pub use swarmr_net::datapath::{Comparison, Stats};
use swarmr_net::fence::DesiredFence;
use swarmr_net::probe::Echo;
use swarmr_net::thaw::DesiredThaw;
use tokio::sync::watch;

/// The data path of this node.
#[async_trait]
pub trait NetworkDriver: Send + Sync + fmt::Debug {
    /// Applies the desired state. After it returns `Ok`, new connections and DNS answers follow
    /// `desired`, except for the returned problems.
    async fn apply(&self, desired: NetworkWants) -> Result<Vec<NetworkProblem>, NetworkError>;

    /// Compares the desired state with the kernel immediately and repairs any drift, as is needed
    /// after an engine restart.
    async fn reconcile(&self) -> Result<Vec<NetworkProblem>, NetworkError>;

    /// Fences containers: arranges for them to be killed at a deadline, even if this process has
    /// exited by then.
    async fn fence(&self, want: DesiredFence) -> Result<(), NetworkError>;

    /// Arranges for frozen containers to be thawed after a time, even if this process has exited by
    /// then. The default implementation is for nodes whose containers have no processes.
    async fn schedule_thaw(&self, _desired: DesiredThaw) -> Result<(), NetworkError> {
        Ok(())
    }

    /// Compares the desired state with the kernel without changing anything.
    async fn compare(&self) -> Result<Comparison, NetworkError>;

    /// Returns the data path's metrics, or `None` if there is no data path.
    async fn figures(&self) -> Option<Stats>;

    /// Subscribes to the virtual IPs of services that are scaled to zero and have clients waiting
    /// to connect.
    fn called(&self) -> watch::Receiver<BTreeSet<Ipv4Addr>>;

    /// Returns the number of inbound connections that each container has, or had within the last
    /// two minutes. Returns `None` if they cannot be counted.
    async fn callers(&self, containers: BTreeSet<IpAddr>) -> Option<BTreeMap<IpAddr, u64>>;

    /// The current faults of the data path, including those found since the last `apply`.
    fn problems(&self) -> Vec<String> {
        Vec::new()
    }

    /// Whether another firewall of the host drops the traffic to and from containers.
    fn drops_forwarding(&self) -> bool {
        false
    }

    /// Sends echo requests across the overlays and returns which were answered. `None` if this
    /// driver carries no packets or cannot probe.
    async fn echo(&self, _requests: &[Echo]) -> Option<Vec<bool>> {
        None
    }

    /// Reads the host's own firewall rules. `None` if this driver carries no packets.
    async fn host_firewall(&self) -> Option<HostFirewall> {
        None
    }

    /// Returns the MTU of this host's route to an address. `None` if there is no route, or this
    /// driver carries no packets.
    fn route_mtu(&self, _to: Ipv4Addr) -> Option<u16> {
        None
    }

    /// Returns the source address of this host's route to an address. `None` if there is no route, or
    /// this driver carries no packets.
    fn route_source(&self, _to: Ipv4Addr) -> Option<IpAddr> {
        None
    }

    /// Tests whether a TCP port answers, unnoticed by its application. `None` if this driver carries
    /// no packets.
    async fn connect(&self, _to: SocketAddr) -> Option<io::Result<()>> {
        None
    }
}

/// The scope of a network problem.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Concern {
    /// The network with that bridge.
    Bridge(String),
    /// All encrypted networks.
    Encrypted,
    /// A published port that is not bound.
    Port(PortBinding),
    /// No network in particular.
    Node,
}

/// A part of the desired state that could not be applied. The rest was applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkProblem {
    pub concerns: Concern,
    pub message: String,
}

/// The desired load balancing and DNS state could not be applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NetworkError(pub String);

/// A driver that only records its input, for nodes with the fake engine and for tests.
#[derive(Debug, Clone, Default)]
pub struct FakeNetworkDriver {
    inner: Arc<Mutex<FakeState>>,
    called: Arc<watch::Sender<BTreeSet<Ipv4Addr>>>,
    is_busy: Arc<watch::Sender<bool>>,
}

#[derive(Debug, Default)]
struct FakeState {
    applied: Option<NetworkWants>,
    applies: u64,
    fails: bool,
}

impl FakeNetworkDriver {
    /// Returns the last applied state.
    pub fn applied(&self) -> Option<NetworkWants> {
        self.state().applied.clone()
    }

    /// Returns how many times a state was applied.
    pub fn applies(&self) -> u64 {
        self.state().applies
    }

    /// Sets whether calls fail.
    pub fn set_failing(&self, fails: bool) {
        self.state().fails = fails;
    }

    /// Blocks `apply` while `is_busy` is set.
    pub fn set_busy(&self, is_busy: bool) {
        self.is_busy.send_replace(is_busy);
    }

    /// Simulates clients waiting for exactly these service addresses.
    pub fn call(&self, services: BTreeSet<Ipv4Addr>) {
        self.called.send_replace(services);
    }

    fn state(&self) -> parking_lot::MutexGuard<'_, FakeState> {
        // Nothing panics while holding the lock, and the record would be consistent anyway.
        self.inner.lock()
    }
}

#[async_trait]
impl NetworkDriver for FakeNetworkDriver {
    async fn apply(&self, desired: NetworkWants) -> Result<Vec<NetworkProblem>, NetworkError> {
        // This cannot fail, because `self` owns the sender.
        let _ = self.is_busy.subscribe().wait_for(|is_busy| !is_busy).await;
        let mut state = self.state();
        if state.fails {
            return Err(NetworkError("simulated failure".to_owned()));
        }
        state.applies += 1;
        state.applied = Some(desired);
        Ok(Vec::new())
    }

    async fn reconcile(&self) -> Result<Vec<NetworkProblem>, NetworkError> {
        if self.state().fails {
            Err(NetworkError("simulated failure".to_owned()))
        } else {
            Ok(Vec::new())
        }
    }

    /// Kills nothing, because there are no processes. The task workers stop the containers.
    async fn fence(&self, _: DesiredFence) -> Result<(), NetworkError> {
        if self.state().fails {
            Err(NetworkError("simulated failure".to_owned()))
        } else {
            Ok(())
        }
    }

    async fn compare(&self) -> Result<Comparison, NetworkError> {
        if self.state().fails {
            Err(NetworkError("simulated failure".to_owned()))
        } else {
            Ok(Comparison::default())
        }
    }

    async fn figures(&self) -> Option<Stats> {
        None
    }

    fn called(&self) -> watch::Receiver<BTreeSet<Ipv4Addr>> {
        self.called.subscribe()
    }

    /// Fake containers have no connections.
    async fn callers(&self, containers: BTreeSet<IpAddr>) -> Option<BTreeMap<IpAddr, u64>> {
        Some(containers.into_iter().map(|it| (it, 0)).collect())
    }
}
