//! What the API needs of the daemon: a trait, so that the API knows neither the manager nor Raft.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;

use super::figures::Figures;
use super::wire::doctor::Examination;
use super::wire::planning::{Explanation, Rehearsal};
use super::wire::service::Settled;
use crate::backup::Backup;
use crate::message::attachment::{AttachError, OverlayAddress, ReservedAttachment};
use crate::message::image::{HeldImage, ImageHolder};
use crate::message::load::{HistoryWant, LoadHistory, Loads};
use crate::message::volume::HeldVolume;
use crate::post::Target;
use crate::spec::network::Subnet;
use crate::spec::{
    Availability, ClusterId, ClusterSpec, NodeId, Role, ServiceId, TaskId, Timestamp, UnlockKey,
};
use crate::state::assignment::Assignment;
use crate::state::standalone::AttachRequest;
use crate::state::{Alert, Op, Origin, Rejected, Reply, Service, State};

/// A connection that carries bytes both ways.
pub trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

pub type Pipe = Box<dyn Duplex>;

/// The daemon as the API sees it.
#[async_trait]
pub trait Control: Send + Sync + std::fmt::Debug + 'static {
    /// This node's part in a cluster, from memory.
    fn standing(&self) -> Standing;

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
    ) -> Result<Rehearsal, Rejected>;

    /// How a node's networks compare with what is wanted of them, after mending if it is to; else why
    /// that is not known.
    async fn examine(&self, node: NodeId, addr: &str, mend: bool) -> Result<Examination, String>;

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
        want: HistoryWant,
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
    async fn figures(&self) -> Figures {
        Figures::default()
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

/// This node's part in a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Standing {
    /// In no cluster.
    Inactive,
    /// Joining.
    Pending,
    /// A manager that waits for the unlock key.
    Locked,
    /// In no cluster, though it has a copy of a node's disk. The node is another machine, at that address.
    Twin { of: String },
    Member {
        node: NodeId,
        cluster: ClusterId,
        role: Role,
        /// The address that others dial.
        addr: String,
        /// Managers that this node knows.
        managers: Vec<(NodeId, String)>,
    },
}

impl Standing {
    pub const fn is_manager(&self) -> bool {
        matches!(
            self,
            Self::Member {
                role: Role::Manager,
                ..
            }
        )
    }
}

/// How far a manager's own state may be behind that of the cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Lag {
    /// Since it last heard from a leader, or as the leader from a majority; `None`: never since it started.
    /// What was written in this time it may not know.
    pub silence: Option<Duration>,
    /// Changes that it has heard of and not made yet.
    pub changes: u64,
}

/// Who leads and who is missing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Consensus {
    pub term: u64,
    pub leader: Option<NodeId>,
    /// Voting managers.
    pub voters: Vec<NodeId>,
    /// Voters that have not been heard of lately, as the leader (or, without one, this manager) sees it.
    pub unreachable: Vec<NodeId>,
    /// Since when this manager misses nodes.
    #[serde(default)]
    pub missed_since: BTreeMap<NodeId, Timestamp>,
    pub last_log_index: u64,
    pub applied_index: u64,
}

impl Consensus {
    /// Voters that must answer before anything is written.
    pub const fn quorum(&self) -> usize {
        self.voters.len() / 2 + 1
    }
}

/// Why nothing can be read or written here now.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Unavailable {
    #[error(
        "Swarm is encrypted and needs to be unlocked before it can be used. Please use \"swarmr unlock\" to unlock it."
    )]
    Locked,
    #[error(
        "This node is not a swarm manager. Use \"swarmr init\" or \"swarmr join\" to connect this node to swarm and try again."
    )]
    NotInCluster,
    #[error(
        "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. Please run this command on a manager node or promote the current node to a manager."
    )]
    NotManager,
    #[error("{0}")]
    NoQuorum(String),
}

/// Why a proposal did not go through.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
    /// It may or may not take effect.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
    #[error("{0}")]
    TooLarge(String),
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

/// What `GET /swarmr/v1/status` answers: one screen.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StatusReport {
    /// By the clock of the node that answers.
    #[serde(default)]
    pub at: Timestamp,
    pub node: String,
    pub role: String,
    pub cluster: String,
    /// Whether managers need the unlock key when they start; `None` where that is not known.
    #[serde(default)]
    pub locks_managers: Option<bool>,
    pub has_quorum: bool,
    pub leader: Option<String>,
    /// How far the cluster is with the managers that it chooses itself: `wants 3 and has 2: no other ready
    /// node`. `None` where users choose them, or where there is no quorum.
    #[serde(default)]
    pub autopilot: Option<String>,
    pub managers: Vec<StatusNode>,
    pub workers: Vec<StatusNode>,
    /// `web: 4/6 running, update in progress (2 of 6 slots)`.
    pub converging: Vec<String>,
    /// What is wrong, each with what to do next.
    pub problems: Vec<StatusProblem>,
    pub warnings: Vec<String>,
    /// What of it has lasted, most urgent first: for whoever watches the cluster.
    #[serde(default)]
    pub alerts: Vec<Alert>,
}

impl StatusReport {
    /// A manager that was shut down on purpose is not listed as a problem, but it rules out a clean
    /// verdict.
    pub fn are_managers_ready(&self) -> bool {
        self.managers.iter().all(|it| it.state == "ready")
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StatusNode {
    pub id: String,
    pub hostname: String,
    pub addr: String,
    pub state: String,
    pub availability: String,
    pub tasks: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StatusProblem {
    pub what: String,
    pub next: String,
}
