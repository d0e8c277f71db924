//! The entry point to a host's data path: overlays, load balancing, network policies and DNS.
//!
//! The agent supplies the desired state, and a dedicated task applies it in an order that loses no
//! packets: a path is built before the load balancer uses it, and removed only afterwards. The task
//! checks for drift and repairs it every 30 s, when network devices appear or disappear, and within
//! 5 s after another program changes the nftables ruleset.

mod conntrack_cleanup;
mod conntrack_table;
mod default_route;
mod drift;
mod problem;
mod stats;
mod tunnel_backend;
mod worker;

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr};

use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::task::AbortOnDropHandle;

use crate::balance::{DesiredBalancing, DesiredPolicies, EngineRulesCache};
use crate::critical::exit_on_panic;
use crate::dataplane::{Launch, Plane, PlaneHandle, Remote};
use crate::dns::Table;
use crate::fence::DesiredFence;
use crate::overlay::{DesiredOverlay, NetlinkError};
use crate::thaw::DesiredThaw;
use crate::tunnel::DesiredTunnel;

pub(crate) use default_route::default_source;
pub use default_route::{LOST_DEFAULT_ROUTE, lacks_default_route};
pub use drift::{Comparison, Drift, Part, Repair};
pub use problem::Problem;
pub use stats::Stats;
pub use tunnel_backend::Carried;
use worker::{Request, Worker};

/// Capacity of the request queue. Further callers wait.
const QUEUE_CAPACITY: usize = 64;

/// The desired state of the data path. Anything not listed is removed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DesiredState {
    /// The tunnel that carries encrypted networks.
    pub tunnel: Option<DesiredTunnel>,
    pub overlay: DesiredOverlay,
    pub balance: DesiredBalancing,
    #[serde(default)]
    pub policies: DesiredPolicies,
    pub dns: Table,
    /// Keep a copy of the Docker engine's iptables rules, and put them back after
    /// a firewall reload has removed them.
    #[serde(default)]
    pub restore_engine_rules: bool,
}

/// The data path cannot be started.
#[derive(Debug, Error)]
pub enum StartError {
    #[error("cannot access the kernel's network tables")]
    Netlink(#[from] NetlinkError),
}

/// The data path was closed, or its task died.
#[derive(Debug, Error)]
#[error("cannot configure container networking: this node's data path has been shut down")]
pub struct Closed;

/// The data path of this host. Dropping it stops the task and closes its sockets. The kernel's
/// configuration stays and keeps working.
#[derive(Debug)]
pub struct DataPath {
    requests: mpsc::Sender<Request>,
    problems: watch::Receiver<Vec<String>>,
    drops_forwarding: watch::Receiver<bool>,
    awaited_services: watch::Receiver<BTreeSet<Ipv4Addr>>,
    _worker: AbortOnDropHandle<()>,
}

impl DataPath {
    /// Starts the task in the network namespace of the calling thread. Nothing in the kernel
    /// changes before the first [`apply`](Self::apply). `upstreams` are the DNS servers for
    /// external names. This process serves DNS and holds the ports.
    pub fn start(upstreams: &[SocketAddr]) -> Result<Self, StartError> {
        let plane = PlaneHandle::InProcess {
            plane: Plane::default(),
            upstreams: upstreams.to_vec(),
        };
        Self::start_with(plane, None)
    }

    /// Like [`start`](Self::start), but a separate process that outlives this one serves DNS and
    /// holds the ports.
    pub fn start_beside(upstreams: &[SocketAddr], launch: Launch) -> Result<Self, StartError> {
        Self::start_with_cache(upstreams, launch, None)
    }

    /// Like [`start_beside`](Self::start_beside), and uses `cache` to restore engine rules that were
    /// flushed while no data path was running.
    pub fn start_with_cache(
        upstreams: &[SocketAddr],
        launch: Launch,
        cache: Option<EngineRulesCache>,
    ) -> Result<Self, StartError> {
        let remote = Remote::new(launch, upstreams.to_vec());
        Self::start_with(PlaneHandle::Subprocess(remote), cache)
    }

    fn start_with(
        services: PlaneHandle,
        cache: Option<EngineRulesCache>,
    ) -> Result<Self, StartError> {
        let (problems_tx, problems) = watch::channel(Vec::new());
        let (activations_tx, awaited_services) = watch::channel(BTreeSet::new());
        let worker = Worker::new(services, cache, problems_tx, activations_tx)?;
        let (requests, inbox) = mpsc::channel(QUEUE_CAPACITY);
        Ok(Self {
            requests,
            problems,
            drops_forwarding: worker.drops_forwarding.subscribe(),
            awaited_services,
            _worker: AbortOnDropHandle::new(tokio::spawn(exit_on_panic(worker.run(inbox)))),
        })
    }

    /// Applies `desired` and returns the problems encountered. Once it returns, new connections
    /// follow `desired`. Connections to containers that are neither backends nor listed in
    /// `DesiredBalancing::held` are deleted right afterwards (see [`settle`](Self::settle)). Calls
    /// are applied one at a time, in order.
    pub async fn apply(&self, desired: DesiredState) -> Result<Vec<Problem>, Closed> {
        self.send_request(|reply| Request::Apply(Box::new(desired), reply))
            .await
    }

    /// Waits for the conntrack cleanup after earlier applies, which deletes connections to
    /// containers that are neither backends nor listed in `DesiredBalancing::held`.
    pub async fn settle(&self) -> Result<(), Closed> {
        self.send_request(Request::Settle).await
    }

    /// Arranges for the containers in `desired` to be killed if this node's lease expires without
    /// being extended. The fence is in effect if this returns `Ok(None)`.
    pub async fn fence(&self, desired: DesiredFence) -> Result<Option<Problem>, Closed> {
        self.send_request(|reply| Request::Fence(desired, reply))
            .await
    }

    /// Arranges for the containers in `desired` to be thawed after a time, in place of earlier ones.
    /// The timer runs if this returns `Ok(None)`.
    pub async fn schedule_thaw(&self, desired: DesiredThaw) -> Result<Option<Problem>, Closed> {
        self.send_request(|reply| Request::Thaw(desired, reply))
            .await
    }

    /// Checks for drift immediately and repairs it. Call it after the container engine has
    /// restarted.
    pub async fn reconcile(&self) -> Result<Vec<Problem>, Closed> {
        self.send_request(Request::Reconcile).await
    }

    /// Compares the kernel and the data plane process with the last applied state. Repairs nothing.
    pub async fn compare(&self) -> Result<Comparison, Closed> {
        self.send_request(Request::Compare).await
    }

    /// Returns the data path's metrics.
    pub async fn figures(&self) -> Result<Stats, Closed> {
        self.send_request(Request::GetStats).await
    }

    /// Subscribes to the descriptions of the current problems. Each drift check updates them too.
    pub fn problems(&self) -> watch::Receiver<Vec<String>> {
        self.problems.clone()
    }

    /// Returns whether another firewall of the host drops the traffic to and from containers.
    pub fn drops_forwarding(&self) -> bool {
        *self.drops_forwarding.borrow()
    }

    /// Subscribes to the VIPs of scaled-to-zero services that have a waiting connection.
    pub fn awaited_services(&self) -> watch::Receiver<BTreeSet<Ipv4Addr>> {
        self.awaited_services.clone()
    }

    /// Stops the task. The kernel's configuration and a separate data plane process keep working.
    pub async fn close(self) -> Result<(), Closed> {
        self.send_request(Request::Close).await
    }

    /// Removes everything from the kernel and stops.
    pub async fn remove(self) -> Result<Vec<Problem>, Closed> {
        self.send_request(Request::Remove).await
    }

    async fn send_request<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> Request,
    ) -> Result<T, Closed> {
        let (reply, response) = oneshot::channel();
        let sent = self.requests.send(request(reply)).await;
        sent.map_err(|_| Closed)?;
        response.await.map_err(|_| Closed)
    }
}
