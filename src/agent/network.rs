//! What an agent needs of the node's data path: the [`NetworkDriver`] trait.
//!
//! Implemented by `net_driver` (the kernel, through the `net` crate) and `network_fake` (records
//! what it is told). Driven by the network keeper; `measure` and the session with the leader listen.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;

/// Overlays, balancing and names of this node: everything that should be. What is not named is
/// removed.
pub use swarmr_net::datapath::Want as NetworkWants;
pub use swarmr_net::datapath::{Comparison, Figures};
use swarmr_net::fence::FenceWant;
use swarmr_net::probe::Echo;
use tokio::sync::watch;

/// The data path of this node.
#[async_trait]
pub trait NetworkDriver: Send + Sync + fmt::Debug {
    /// Makes the data path be `wants`. When it returns `Ok`, new connections and names follow
    /// `wants`, except for what the problems say.
    async fn apply(&self, wants: NetworkWants) -> Result<Vec<NetworkProblem>, NetworkError>;

    /// Compares with the kernel at once and repairs: for after the engine was restarted.
    async fn reconcile(&self) -> Result<Vec<NetworkProblem>, NetworkError>;

    /// Ends containers when a moment has come, whatever has become of this process by then.
    async fn fence(&self, want: FenceWant) -> Result<(), NetworkError>;

    /// Compares with the kernel and leaves it as it is.
    async fn compare(&self) -> Result<Comparison, NetworkError>;

    /// What the data path holds and has done; `None` where there is none.
    async fn figures(&self) -> Option<Figures>;

    /// The addresses of services that have no task and that somebody waits for.
    fn called(&self) -> watch::Receiver<BTreeSet<Ipv4Addr>>;

    /// How many connections others have to each of these containers, or had within the last two minutes; `None`
    /// where that cannot be seen.
    async fn callers(&self, containers: BTreeSet<IpAddr>) -> Option<BTreeMap<IpAddr, u64>>;

    /// The current faults of the data path, including those found since the last `apply`.
    fn problems(&self) -> Vec<String> {
        Vec::new()
    }

    /// Sends echo requests across the overlays and returns which were answered. `None` if this
    /// driver carries no packets or cannot probe.
    async fn echo(&self, _requests: &[Echo]) -> Option<Vec<bool>> {
        None
    }

    /// Opens and closes a TCP connection. `None` if this driver carries no packets.
    async fn connect(&self, _to: SocketAddr) -> Option<io::Result<()>> {
        None
    }
}

/// What a problem is a problem of.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Concern {
    /// The network with that bridge.
    Bridge(String),
    /// All encrypted networks.
    Encrypted,
    /// No network in particular.
    Node,
}

/// Something is not as wanted; the rest is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkProblem {
    pub concerns: Concern,
    pub message: String,
}

/// Balancing and names are not as wanted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NetworkError(pub String);

/// Records what it is told: for nodes whose containers are not real either, and for tests.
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
    /// The wants in force.
    pub fn applied(&self) -> Option<NetworkWants> {
        self.state().applied.clone()
    }

    /// How many times wants were applied.
    pub fn applies(&self) -> u64 {
        self.state().applies
    }

    /// Lets every call fail, or no longer.
    pub fn set_failing(&self, fails: bool) {
        self.state().fails = fails;
    }

    /// Lets wants wait until it is told that there is time for them.
    pub fn set_busy(&self, is_busy: bool) {
        self.is_busy.send_replace(is_busy);
    }

    /// Lets somebody wait for the services of these addresses, and for no others.
    pub fn call(&self, services: BTreeSet<Ipv4Addr>) {
        self.called.send_replace(services);
    }

    fn state(&self) -> std::sync::MutexGuard<'_, FakeState> {
        // Nothing panics while holding it; were it so, the record would still be whole.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl NetworkDriver for FakeNetworkDriver {
    async fn apply(&self, wants: NetworkWants) -> Result<Vec<NetworkProblem>, NetworkError> {
        // The sender is here.
        let _ = self.is_busy.subscribe().wait_for(|is_busy| !is_busy).await;
        let mut state = self.state();
        if state.fails {
            return Err(NetworkError("told to fail".to_owned()));
        }
        state.applies += 1;
        state.applied = Some(wants);
        Ok(Vec::new())
    }

    async fn reconcile(&self) -> Result<Vec<NetworkProblem>, NetworkError> {
        match self.state().fails {
            true => Err(NetworkError("told to fail".to_owned())),
            false => Ok(Vec::new()),
        }
    }

    /// There is no process to be killed: the workers stop what must not run.
    async fn fence(&self, _: FenceWant) -> Result<(), NetworkError> {
        match self.state().fails {
            true => Err(NetworkError("told to fail".to_owned())),
            false => Ok(()),
        }
    }

    async fn compare(&self) -> Result<Comparison, NetworkError> {
        match self.state().fails {
            true => Err(NetworkError("told to fail".to_owned())),
            false => Ok(Comparison::default()),
        }
    }

    async fn figures(&self) -> Option<Figures> {
        None
    }

    fn called(&self) -> watch::Receiver<BTreeSet<Ipv4Addr>> {
        self.called.subscribe()
    }

    /// Nobody calls what is not there.
    async fn callers(&self, containers: BTreeSet<IpAddr>) -> Option<BTreeMap<IpAddr, u64>> {
        Some(containers.into_iter().map(|it| (it, 0)).collect())
    }
}
