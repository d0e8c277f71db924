//! The daemon's interface for front ends. It is a trait, so that they depend on neither the manager nor Raft.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use swarmr_api_types::doctor::DriftReport;
use swarmr_api_types::planning::{DrainPlan, DryRun, Explanation};
use swarmr_api_types::service::Assessment;
use swarmr_io::http::Target;
use swarmr_io::pipe::Pipe;
use swarmr_protocol::attachment::{AttachError, OverlayAddress, ReservedAttachment};
use swarmr_protocol::image::copies::StrandedImage;
use swarmr_protocol::image::{HeldImage, ImageHolder};
use swarmr_protocol::import::ImportRequest;
use swarmr_protocol::load::{HistoryQuery, LoadHistory, Loads};
use swarmr_protocol::logs::{LogFilter, RetainedLog};
use swarmr_protocol::slot::{SlotRequest, SlotResponse};
use swarmr_protocol::status::{
    Consensus, FailingLoop, Lag, LocalNodeState, ProposeError, Unavailable,
};
use swarmr_protocol::upgrade::{ArtifactChunk, DaemonHealth, UpgradeReport, UpgradeStep};
use swarmr_protocol::volume::{DeletionRequest, HeldVolume};
use swarmr_spec::import::ComposeProject;
use swarmr_spec::network::Subnet;
use swarmr_spec::{
    Availability, ClusterSpec, NodeId, Role, ServiceId, ServiceSpec, TaskId, Timestamp, UnlockKey,
};
use swarmr_state::assignment::Assignment;
use swarmr_state::backup::Backup;
use swarmr_state::objects::condition::Condition;
use swarmr_state::objects::protection::FailoverPlan;
use swarmr_state::objects::registry::Credential;
use swarmr_state::objects::standalone::AttachRequest;
use swarmr_state::{Node, Op, Origin, Rejected, Reply, Service, State};
use tokio::sync::watch;

use crate::node_metrics::NodeMetrics;

/// The operations that the daemon provides to the API.
///
/// A new operation goes into a trait for its subject, such as [`ImageControl`]. A provided method
/// returns that trait, because a supertrait would break existing implementations.
#[async_trait]
pub trait Control: Send + Sync + std::fmt::Debug + 'static {
    /// Returns this node's cluster membership, without any I/O.
    fn standing(&self) -> LocalNodeState;

    /// Returns this node's ID and role, if it is a member of a cluster. Every request needs them,
    /// and [`Self::standing`] copies much more.
    fn member(&self) -> Option<(NodeId, Role)> {
        match self.standing() {
            LocalNodeState::Member { node, role, .. } => Some((node, role)),
            LocalNodeState::Inactive
            | LocalNodeState::Pending
            | LocalNodeState::Locked
            | LocalNodeState::Twin { .. } => None,
        }
    }

    /// Returns the address on which this node listens for other nodes and remote clients; `None`
    /// outside a cluster.
    fn listen_ip(&self) -> Option<IpAddr>;

    /// Returns the directory of this node's certificates, if it has one.
    fn certificate_directory(&self) -> Option<PathBuf> {
        None
    }

    /// Returns the latest state that this manager has applied, which may be stale. Empty on a worker.
    fn local_state(&self) -> Arc<State>;

    /// Subscribes to the states that this manager applies. A slow receiver sees only the latest.
    fn watch_state(&self) -> watch::Receiver<Arc<State>>;

    /// Returns the newest state whose log index is at most `index`, followed by up to 256 later ones, one
    /// for each entry. Returns `None` if this manager's history does not reach back that far.
    fn states_since(&self, _index: u64) -> Option<Vec<Arc<State>>> {
        None
    }

    /// Performs a linearizable read: the state contains every write acknowledged before the call.
    async fn read(&self) -> Result<Arc<State>, Unavailable>;

    /// Returns how stale `local_state` may be.
    fn lag(&self) -> Lag;

    /// Proposes a change from any manager, on behalf of `origin`. On `Ok`, the change is durable on a
    /// majority and visible in `local_state`. An operation ID is applied at most once.
    async fn propose(&self, op: Op, origin: Option<Origin>) -> Result<Reply, ProposeError>;

    /// Returns the contents of the audit log on this manager's disk.
    async fn written_trail(&self) -> Result<String, String>;

    /// Initializes a new single-node cluster.
    async fn init(&self, request: InitRequest) -> Result<NodeId, LifecycleError>;

    /// Joins a cluster.
    async fn join(&self, request: JoinRequest) -> Result<NodeId, LifecycleError>;

    /// Leaves the cluster and deletes its local state.
    async fn leave(&self, force: bool) -> Result<(), LifecycleError>;

    /// Restores a cluster from a backup, with this node as its manager.
    async fn restore(&self, request: RestoreRequest) -> Result<NodeId, LifecycleError>;

    /// Returns whether this node's state directory was lost while the daemon ran. A backup may then
    /// be restored although the node is still a member of a cluster.
    fn has_lost_state(&self) -> bool {
        false
    }

    /// Unlocks this manager, so that it rejoins its cluster.
    async fn unlock(&self, key: UnlockKey) -> Result<(), LifecycleError>;

    /// Transfers the leadership to a manager.
    async fn hand_over(&self, to: NodeId) -> Result<(), Unavailable>;

    /// Generates an encoded join token from a new secret and the cluster's CA digest.
    fn fresh_token(&self) -> Result<String, Unavailable>;

    /// Generates 128 random bits for the ID of a new object.
    fn fresh_id(&self) -> u128;

    /// Returns the wall-clock time.
    fn now(&self) -> Timestamp;

    /// Returns the current time on the scale of the timestamps in `state`. It differs from the
    /// wall-clock time if this host's clock is not the leader's, or has just jumped.
    fn cluster_time(&self, _state: &State) -> Timestamp {
        self.now()
    }

    /// Explains why a service's tasks are pending, and suggests fixes.
    fn explain(&self, state: &State, service: &Service) -> Explanation;

    /// Returns the tasks of the service's current spec or job run, which a client waits for. The
    /// default implementation compares only spec versions, so it misses older tasks that an update
    /// leaves running.
    fn current_tasks(&self, state: &State, service: &Service) -> BTreeSet<TaskId> {
        let tasks = state.tasks_of(service.id);
        let current = tasks.filter(|task| match (&service.job, task.slot.run()) {
            (Some(job), Some(run)) => run == job.iteration,
            _ => service.spec_version == task.spec_version,
        });
        current.map(|task| task.id).collect()
    }

    /// Assesses a service for a client that waits for it.
    fn assess(&self, _state: &State, _service: &Service) -> Option<Assessment> {
        None
    }

    /// Returns the nodes that could run the first task of a spec now. The default implementation
    /// ignores what the spec needs.
    fn eligible_nodes(&self, state: &State, _spec: &ServiceSpec) -> BTreeSet<NodeId> {
        let available = state.nodes().filter(|node| node.takes_tasks());
        available.map(|node| node.id).collect()
    }

    /// Simulates a change to the service with this ID and name (a dry run).
    fn rehearse(
        &self,
        state: &State,
        op: Op,
        service: (ServiceId, &str),
    ) -> Result<DryRun, Rejected>;

    /// Simulates a drain, which stops the remaining tasks after `limit`.
    fn rehearse_drain(
        &self,
        state: &State,
        node: &Node,
        limit: Option<swarmr_spec::Nanos>,
    ) -> Result<DrainPlan, Rejected>;

    /// Compares a node's networks with their desired state, after repairing them if `mend` is set.
    async fn examine(&self, node: NodeId, addr: &str, mend: bool) -> Result<DriftReport, String>;

    /// Connects to another node's engine, for requests about task containers. Times out after a few
    /// seconds.
    async fn reach_engine(&self, node: NodeId, addr: &str) -> Result<Pipe, String>;

    /// Resumes the task of a container on this node, if it is paused because it is idle.
    async fn wake_for_command(&self, _container: &str) {}

    /// Returns this node's current assignment, which is a worker's only source of information about
    /// the cluster's networks.
    fn assignment(&self) -> Option<Arc<Assignment>> {
        None
    }

    /// Returns the interface that attaches this node's standalone containers to networks; `None`
    /// outside a cluster.
    fn standalone(&self) -> Option<Arc<dyn StandaloneControl>> {
        None
    }

    /// Lists the images of a node's engine.
    async fn images(&self, node: NodeId, addr: &str) -> Result<Vec<HeldImage>, String>;

    /// Returns the nodes that have an image with this reference. Nodes that do not respond within a
    /// few seconds are omitted.
    async fn image_holders(&self, _reference: &str) -> Vec<ImageHolder> {
        Vec::new()
    }

    /// Returns whether the registry serves an image with one of these credentials, or with none.
    async fn may_pull(&self, _reference: &str, _credentials: Vec<Credential>) -> bool {
        false
    }

    /// Returns the operations on built images.
    fn built_images(&self) -> &dyn ImageControl {
        &Defaults
    }

    /// Returns the requests with which a release keeps the data of slots.
    fn slots(&self) -> &dyn SlotControl {
        &Defaults
    }

    /// Returns those of `paths` that do not exist on a node.
    async fn missing_paths(
        &self,
        node: NodeId,
        addr: &str,
        paths: Vec<String>,
    ) -> Result<Vec<String>, String>;

    /// Returns the resource usage of these nodes and their tasks, as of a few seconds ago. Waits at
    /// most 2 s for unresponsive nodes.
    async fn loads(&self, nodes: &[NodeId]) -> Result<Loads, Unavailable>;

    /// Explains the autoscaler's current decision for a service, one line per metric.
    async fn scaling(&self, _state: &State, _service: &Service) -> Vec<String> {
        Vec::new()
    }

    /// Returns the usage history of a node or of tasks on it.
    async fn load_history(
        &self,
        node: NodeId,
        addr: &str,
        want: HistoryQuery,
    ) -> Result<LoadHistory, String>;

    /// Removes or untags an image on a node.
    async fn remove_image(&self, node: NodeId, addr: &str, image: &str) -> Result<(), String>;

    /// Has a node remove the images that the cluster has brought there and no longer needs, and returns
    /// them. With `dry_run`, only returns them.
    async fn prune_images(
        &self,
        _node: &Node,
        _dry_run: bool,
    ) -> Result<Vec<HeldImage>, NodeRequestError> {
        Ok(Vec::new())
    }

    /// Performs a step of importing a Docker Compose project on a node.
    async fn import(
        &self,
        _node: &Node,
        _request: ImportRequest,
        _time_limit: std::time::Duration,
    ) -> Result<ComposeProject, NodeRequestError> {
        Err(NodeRequestError::new("this daemon imports no projects"))
    }

    /// Lists the logs that a node has retained of removed containers.
    async fn retained_logs(
        &self,
        _node: &Node,
        _filter: LogFilter,
    ) -> Result<Vec<RetainedLog>, NodeRequestError> {
        Ok(Vec::new())
    }

    /// Returns the entries of one part of such a log.
    async fn retained_log_part(
        &self,
        _node: &Node,
        _container: String,
        _number: u32,
    ) -> Result<Bytes, NodeRequestError> {
        Err(NodeRequestError::new("this daemon retains no logs"))
    }

    /// Performs a step of a node's upgrade. An artifact that the node lacks is sent from this one.
    async fn upgrade_node(
        &self,
        _node: &Node,
        _step: UpgradeStep,
    ) -> Result<UpgradeReport, NodeRequestError> {
        Err(NodeRequestError::new(
            "this daemon does not support upgrades",
        ))
    }

    /// Stores a part of an artifact on this node.
    async fn store_artifact(&self, _chunk: ArtifactChunk) -> Result<(), NodeRequestError> {
        Err(NodeRequestError::new(
            "this daemon does not support upgrades",
        ))
    }

    /// Returns whether this daemon has started completely.
    fn health(&self) -> DaemonHealth {
        DaemonHealth::default()
    }

    /// Lists the named volumes of a node's engine, with their sizes.
    async fn volumes_of(&self, _node: NodeId) -> Result<Vec<HeldVolume>, String> {
        Ok(Vec::new())
    }

    /// Removes a volume from a node, with the containers of terminated tasks that mount it. Succeeds
    /// if the volume does not exist.
    async fn remove_volume(&self, _node: NodeId, _name: &str) -> Result<(), String> {
        Ok(())
    }

    /// Has a node make the deletion of a volume final, or undo it.
    async fn volume_deletion(
        &self,
        _node: NodeId,
        _request: DeletionRequest,
    ) -> Result<(), String> {
        Err("this daemon does not keep deleted volumes".to_owned())
    }

    /// Returns this node's volumes that are or were bound or claimed. They must be removed with
    /// [`Self::remove_volume`], which sets their data aside.
    fn managed_volumes(&self) -> BTreeSet<String> {
        BTreeSet::new()
    }

    /// Returns this node's volumes that must not be removed, each with what uses it.
    fn protected_volumes(&self) -> BTreeMap<String, String> {
        BTreeMap::new()
    }

    /// Checks that the scheduler would run a volume's tasks on `to` after a move.
    fn check_move(&self, _state: &State, _name: &str, _to: NodeId) -> Result<(), Rejected> {
        Ok(())
    }

    /// Checks that the scheduler would run the tasks of `plan`'s volumes on its node.
    fn check_failover(&self, _state: &State, _plan: &FailoverPlan) -> Result<(), Rejected> {
        Ok(())
    }

    /// Opens a stream to a node for one backup or restore of a volume.
    async fn reach_volumes(&self, _node: NodeId) -> Result<Pipe, String> {
        Err("this daemon does not support volumes".to_owned())
    }

    /// Returns this manager's current view of leadership and membership. Works without a quorum.
    fn consensus(&self) -> Consensus;

    /// Returns the status of autopilot; `None` if it is disabled.
    fn autopilot(&self, _state: &State) -> Option<String> {
        None
    }

    /// Returns the record of this node's own problems.
    fn conditions(&self) -> &dyn ConditionControl {
        &Defaults
    }

    /// Returns the loops that keep failing, if this node is the leader.
    fn failing_loops(&self) -> Vec<FailingLoop> {
        Vec::new()
    }

    /// Collects this node's metrics. Components that do not respond within a second or two are omitted.
    async fn figures(&self) -> NodeMetrics {
        NodeMetrics::default()
    }

    /// Returns the address of the unauthenticated `/metrics` listener, if there is one.
    fn metrics_address(&self) -> Option<SocketAddr> {
        None
    }

    /// Returns the election timeout that this node's manager uses now, if it runs one.
    fn election_timeout(&self) -> Option<std::time::Duration> {
        None
    }

    /// Returns the trace collector, if one is configured.
    fn traces(&self) -> Option<Target> {
        None
    }

    /// Whether the daemon runs with `--alongside-swarm`.
    fn is_alongside_swarm(&self) -> bool {
        false
    }

    /// Returns the error, if a due renewal of this node's certificate is failing.
    fn certificate_trouble(&self) -> Option<String> {
        None
    }
}

/// A request that a node has refused, or that did not reach it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct NodeRequestError {
    reason: String,
}

impl NodeRequestError {
    pub fn new(reason: impl ToString) -> Self {
        Self {
            reason: reason.to_string(),
        }
    }
}

/// Returns whether this node is the leader.
pub(crate) fn is_leader(consensus: &Consensus, standing: &LocalNodeState) -> bool {
    matches!(standing, LocalNodeState::Member { node, .. } if consensus.leader == Some(*node))
}

/// Makes room for built images, and copies them to other nodes and to backups.
#[async_trait]
pub trait ImageControl: Send + Sync {
    /// Returns whether this node's engine has real images, which the fake one does not.
    fn shares_images(&self) -> bool {
        false
    }

    /// Returns an unnamed file with the verified archive of the image of `source`, one of `holders`.
    async fn image_archive(
        &self,
        _source: &ImageHolder,
        _holders: &[ImageHolder],
    ) -> std::io::Result<std::fs::File> {
        Err(std::io::ErrorKind::Unsupported.into())
    }

    /// Loads a build that no node has from a backup, or waits for the download in progress. A failure is
    /// only logged.
    async fn restore_image(&self, _state: &State, _reference: &str) {}

    /// Returns whether a node answers within seconds. A frozen one counts as ready for longer.
    async fn is_reachable(&self, _node: &Node) -> bool {
        true
    }

    /// Has a node make room for a build of the image `name`. The build is worth trying even if that fails.
    async fn prepare_build(&self, _node: &Node, _name: &str) {}

    /// Returns once a second node has a namespace's new build, unless the cluster has only one.
    /// `progress` gets a line for the user every few seconds.
    async fn copy_build(
        &self,
        _reference: &str,
        _namespace: &str,
        _progress: watch::Sender<String>,
    ) -> Result<(), NodeRequestError> {
        Ok(())
    }

    /// Copies the images that services need and that only `node` has to other nodes. Returns, within
    /// seconds, those that would still be lost with it.
    async fn hand_over_images(
        &self,
        _node: NodeId,
    ) -> Result<Vec<StrandedImage>, NodeRequestError> {
        Ok(Vec::new())
    }
}

/// Asks nodes about images and containers, and has them adopt anonymous volumes.
#[async_trait]
pub trait SlotControl: Send + Sync {
    /// A node of an older release refuses every request.
    async fn ask(
        &self,
        _node: &Node,
        _request: SlotRequest,
    ) -> Result<SlotResponse, NodeRequestError> {
        Err(NodeRequestError::new("this daemon has no agent"))
    }
}

/// Records and reports this node's own problems.
pub trait ConditionControl: Send + Sync {
    /// Records the outcome of an attempt of a background activity. An error is a problem of this node
    /// until an attempt succeeds. `activity` completes the phrase "it keeps failing at".
    fn record_attempt(&self, _activity: &str, _error: Option<&str>) {}

    /// Returns this node's own problems, which the cluster may not have been able to record.
    fn condition(&self) -> Condition {
        Condition::default()
    }
}

/// The defaults, for a [`Control`] that does not implement a subject.
struct Defaults;

impl ImageControl for Defaults {}

impl SlotControl for Defaults {}

impl ConditionControl for Defaults {}

/// Attaches containers that are not tasks to the cluster's networks.
#[async_trait]
pub trait StandaloneControl: Send + Sync {
    /// Reserves an address, and returns when the network is installed on this node.
    async fn reserve(&self, request: AttachRequest) -> Result<ReservedAttachment, AttachError>;

    /// Returns the name servers for a new container on `overlay`. `requested` holds the servers
    /// that the user specified.
    fn name_servers(&self, overlay: &OverlayAddress, requested: &[String]) -> Vec<String>;

    /// Waits a few seconds at most until the resolver and the managers know the engine's current
    /// standalone containers.
    async fn refresh(&self);
}

#[derive(Debug, Clone, PartialEq)]
pub struct InitRequest {
    /// `ADDR:PORT` or interface, empty for the default 0.0.0.0:2377.
    pub listen_addr: String,
    /// The address that other nodes connect to. If empty, it is detected, provided that there is
    /// exactly one candidate.
    pub advertise_addr: String,
    pub data_path_addr: String,
    /// The UDP port for overlay traffic; 0 for the default 4789.
    pub data_path_port: u16,
    /// The pools from which network subnets are allocated; empty for the default 10.0.0.0/8.
    pub address_pools: Vec<Subnet>,
    /// The prefix length of allocated subnets; 0 for the default: 20, or 24 if pools are specified.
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

/// Parameters for restoring a cluster from a backup.
#[derive(Debug)]
pub struct RestoreRequest {
    pub backup: Backup,
    /// The state that the backup contains.
    pub state: State,
    /// `ADDR:PORT` or interface, empty for the default 0.0.0.0:2377.
    pub listen_addr: String,
    pub advertise_addr: String,
    pub data_path_addr: String,
    /// The manager in the backup that this node replaces. If `None`, this node replaces the manager
    /// that had the same address, or becomes a new node if there was none.
    pub instead_of: Option<NodeId>,
}

/// The reason why this node could not join or leave a cluster. Each message includes a remedy.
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
    /// An argument is invalid. Nothing was attempted.
    #[error("{0}")]
    Invalid(String),
    /// The join token was rejected.
    #[error("{0}")]
    Denied(String),
    /// The peer or a port is unreachable.
    #[error("{0}")]
    Unreachable(String),
    /// Rejected because it would harm the cluster. `--force` overrides this.
    #[error("{0}")]
    Unsafe(String),
    /// The host does not meet the requirements, or its disk failed.
    #[error("{0}")]
    Failed(String),
}
