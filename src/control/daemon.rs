//! What the API needs of the daemon: a trait, so that the API knows neither the manager nor Raft.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use async_trait::async_trait;
use swarmr_api_types::doctor::DriftReport;
use swarmr_api_types::planning::{DryRun, Explanation};
use swarmr_api_types::service::Settled;
use swarmr_io::http::Target;
use swarmr_io::pipe::Pipe;
use swarmr_protocol::attachment::{AttachError, OverlayAddress, ReservedAttachment};
use swarmr_protocol::image::{HeldImage, ImageHolder};
use swarmr_protocol::load::{HistoryQuery, LoadHistory, Loads};
use swarmr_protocol::status::{Consensus, Lag, LocalNodeState, ProposeError, Unavailable};
use swarmr_protocol::volume::HeldVolume;
use swarmr_spec::network::Subnet;
use swarmr_spec::{Availability, ClusterSpec, NodeId, ServiceId, TaskId, Timestamp, UnlockKey};
use swarmr_state::assignment::Assignment;
use swarmr_state::backup::Backup;
use swarmr_state::objects::standalone::AttachRequest;
use swarmr_state::{Op, Origin, Rejected, Reply, Service, State};
use tokio::sync::watch;

use crate::metrics::values::NodeMetrics;

/// The daemon as the API sees it.
#[async_trait]
pub trait Control: Send + Sync + std::fmt::Debug + 'static {
    /// This node's part in a cluster, from memory.
    fn standing(&self) -> LocalNodeState;

    /// Where this node listens for others, and so for clients from elsewhere; `None` outside of a
    /// cluster.
    fn listen_ip(&self) -> Option<IpAddr>;

    /// The newest state this manager has applied, without asking anybody; empty on a worker.
    fn local_state(&self) -> Arc<State>;

    /// Every state that this manager applies from now on, newest only.
    fn watch_state(&self) -> watch::Receiver<Arc<State>>;

    /// A state that holds every write acknowledged before the call, from any manager.
    async fn read(&self) -> Result<Arc<State>, Unavailable>;

    /// How far `local_state` may be behind.
    fn lag(&self) -> Lag;

    /// Proposes a change from any manager, for whom it was asked. When it returns `Ok`, the change is
    /// durable on a majority and `local_state` shows it. The same operation is done once.
    async fn propose(&self, op: Op, origin: Option<Origin>) -> Result<Reply, ProposeError>;

    /// The part of the audit trail that this manager has on its disk, as `state::audit` writes it.
    async fn written_trail(&self) -> Result<String, String>;

    /// Makes a cluster of this one node.
    async fn init(&self, request: InitRequest) -> Result<NodeId, LifecycleError>;

    /// Joins a cluster.
    async fn join(&self, request: JoinRequest) -> Result<NodeId, LifecycleError>;

    /// Leaves the cluster and forgets it.
    async fn leave(&self, force: bool) -> Result<(), LifecycleError>;

    /// Makes a cluster of this node that goes on from a backup.
    async fn restore(&self, request: RestoreRequest) -> Result<NodeId, LifecycleError>;

    /// Lets a locked manager take up its place in the cluster.
    async fn unlock(&self, key: UnlockKey) -> Result<(), LifecycleError>;

    /// Lets that manager lead.
    async fn hand_over(&self, to: NodeId) -> Result<(), Unavailable>;

    /// New join tokens for a role, in written form (the secret is fresh, the digest the cluster's).
    fn fresh_token(&self) -> Result<String, Unavailable>;

    /// 128 fresh random bits, for the id of a new object.
    fn fresh_id(&self) -> u128;

    /// The wall clock.
    fn now(&self) -> Timestamp;

    /// Why a service's tasks wait, and what would let them run.
    fn explain(&self, state: &State, service: &Service) -> Explanation;

    /// The tasks that a client waits for. The default compares only versions, so it misses the tasks
    /// that an update leaves running.
    fn current_tasks(&self, state: &State, service: &Service) -> BTreeSet<TaskId> {
        let tasks = state.tasks_of(service.id);
        let current = tasks.filter(|task| match (&service.job, task.slot.run()) {
            (Some(job), Some(run)) => run == job.iteration,
            _ => service.spec_version == task.spec_version,
        });
        current.map(|task| task.id).collect()
    }

    /// Why a service stays as it is although not all of its tasks run.
    fn settled(&self, _state: &State, _service: &Service) -> Option<Settled> {
        None
    }

    /// What a change of a service would do, by its id and name. Nothing is done.
    fn rehearse(
        &self,
        state: &State,
        op: Op,
        service: (ServiceId, &str),
    ) -> Result<DryRun, Rejected>;

    /// How a node's networks compare with what is wanted of them, after mending if it is to; else why
    /// that is not known.
    async fn examine(&self, node: NodeId, addr: &str, mend: bool) -> Result<DriftReport, String>;

    /// A connection on which another node's engine is asked about the containers of tasks, within a few
    /// seconds; else why there is none.
    async fn reach_engine(&self, node: NodeId, addr: &str) -> Result<Pipe, String>;

    /// This node's current assignment. It is all that a worker knows of the cluster's networks.
    fn assignment(&self) -> Option<Arc<Assignment>> {
        None
    }

    /// Attaches this node's standalone containers; `None` outside a cluster.
    fn standalone(&self) -> Option<Arc<dyn StandaloneControl>> {
        None
    }

    /// The images of a node's engine; else why they are not known.
    async fn images(&self, node: NodeId, addr: &str) -> Result<Vec<HeldImage>, String>;

    /// The nodes that have an image under this reference. Nodes that do not answer within a few
    /// seconds are left out.
    async fn image_holders(&self, _reference: &str) -> Vec<ImageHolder> {
        Vec::new()
    }

    /// Which of these paths a node's machine lacks; else why that is not known.
    async fn missing_paths(
        &self,
        node: NodeId,
        addr: &str,
        paths: Vec<String>,
    ) -> Result<Vec<String>, String>;

    /// What these nodes and their tasks use, as of a few seconds ago. Waits 2 s at most for those that do not
    /// answer.
    async fn loads(&self, nodes: &[NodeId]) -> Result<Loads, Unavailable>;

    /// What becomes of the number of a service's tasks that it changes by itself, and why: a line for each figure.
    async fn scaling(&self, _state: &State, _service: &Service) -> Vec<String> {
        Vec::new()
    }

    /// What a node or tasks on it have used; else why that is not known.
    async fn load_history(
        &self,
        node: NodeId,
        addr: &str,
        want: HistoryQuery,
    ) -> Result<LoadHistory, String>;

    /// Takes an image, or a name of it, away from a node; else says why it stays.
    async fn remove_image(&self, node: NodeId, addr: &str, image: &str) -> Result<(), String>;

    /// The named volumes of a node's engine, with their sizes; else why they are not known.
    async fn volumes_of(&self, _node: NodeId) -> Result<Vec<HeldVolume>, String> {
        Ok(Vec::new())
    }

    /// Removes a volume from a node, with the containers of ended tasks that mount it; else says why
    /// it stays. A volume that does not exist is success.
    async fn remove_volume(&self, _node: NodeId, _name: &str) -> Result<(), String> {
        Ok(())
    }

    /// A stream to a node for one backup or restore of a volume; else why there is none.
    async fn reach_volumes(&self, _node: NodeId) -> Result<Pipe, String> {
        Err("this daemon has no volumes".to_owned())
    }

    /// Leadership and membership as this manager sees them now; works without a quorum.
    fn consensus(&self) -> Consensus;

    /// How far the cluster is with the managers that it chooses itself; `None` where users do.
    fn autopilot(&self, _state: &State) -> Option<String> {
        None
    }

    /// What this node counts. What does not answer within a second or two is left out.
    async fn figures(&self) -> NodeMetrics {
        NodeMetrics::default()
    }

    /// Where `/metrics` is answered to anybody, if it is.
    fn metrics_address(&self) -> Option<SocketAddr> {
        None
    }

    /// Who is told how long requests take, if anybody is.
    fn traces(&self) -> Option<Target> {
        None
    }

    /// Whether the daemon runs with `--alongside-swarm`.
    fn is_alongside_swarm(&self) -> bool {
        false
    }

    /// Why this node cannot renew its certificate although it is time.
    fn certificate_trouble(&self) -> Option<String> {
        None
    }
}

/// Attaches containers that are not tasks to the cluster's networks.
#[async_trait]
pub trait StandaloneControl: Send + Sync {
    /// Reserves an address, and returns when the network is installed on this node.
    async fn reserve(&self, request: AttachRequest) -> Result<ReservedAttachment, AttachError>;

    /// The name servers for a new container on `overlay` whose user asked for `requested`.
    fn name_servers(&self, overlay: &OverlayAddress, requested: &[String]) -> Vec<String>;

    /// Waits a few seconds at most until the resolver and the managers know the engine's current
    /// standalone containers.
    async fn refresh(&self);
}

#[derive(Debug, Clone, PartialEq)]
pub struct InitRequest {
    /// `ADDR:PORT` or interface, empty for the default 0.0.0.0:2377.
    pub listen_addr: String,
    /// Empty: chosen when there is exactly one candidate.
    pub advertise_addr: String,
    pub data_path_addr: String,
    /// 0 for 4789.
    pub data_path_port: u16,
    /// Empty for 10.0.0.0/8.
    pub address_pools: Vec<Subnet>,
    /// 0 for 20, or for 24 in pools that are named.
    pub subnet_prefix: u8,
    pub availability: Availability,
    pub force_new_cluster: bool,
    pub spec: ClusterSpec,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinRequest {
    pub listen_addr: String,
    pub advertise_addr: String,
    pub data_path_addr: String,
    pub remote_addrs: Vec<String>,
    pub token: String,
    pub availability: Availability,
}

/// How this node takes up a cluster that was written down.
#[derive(Debug)]
pub struct RestoreRequest {
    pub backup: Backup,
    /// What is in it.
    pub state: State,
    /// `ADDR:PORT` or interface, empty for the default 0.0.0.0:2377.
    pub listen_addr: String,
    pub advertise_addr: String,
    pub data_path_addr: String,
    /// The manager in the backup whose place it takes; `None` for the one that had its address, or else
    /// for a node of its own.
    pub instead_of: Option<NodeId>,
}

/// Why this node could not enter or leave a cluster: each names what, got, allowed, what next.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LifecycleError {
    #[error(
        "This node is already part of a swarm. Use \"swarmr leave\" to leave this swarm and join another one."
    )]
    AlreadyMember,
    #[error("This node is not part of a swarm")]
    NotMember,
    #[error("swarm is not locked")]
    NotLocked,
    #[error("swarm could not be unlocked: invalid key provided")]
    WrongKey,
    /// A bad argument: nothing was tried.
    #[error("{0}")]
    Invalid(String),
    /// The token was refused.
    #[error("{0}")]
    Denied(String),
    /// The other side, or a port, cannot be reached.
    #[error("{0}")]
    Unreachable(String),
    /// Refused, for it would harm the cluster; `--force` does it all the same.
    #[error("{0}")]
    Unsafe(String),
    /// This machine is not fit, or its disk failed.
    #[error("{0}")]
    Failed(String),
}
