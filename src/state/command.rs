//! THE list of everything that can change the cluster.
//!
//! A shipped variant is frozen: nodes of two versions replay one log. New behaviour is a new
//! variant or a field with a default.

mod change;

use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use super::alert::{Alert, AlertKey};
use super::cluster::{Authority, JoinTokens};
use super::level::Level;
use super::login::Login;
use super::node::{NodeDescription, NodeState};
use super::origin::{Origin, Refusal};
use super::registry::Credential;
use super::rejected::Rejected;
use super::rotation::RootChange;
use super::scaling::Peak;
use super::standalone::{AttachRequest, AttachmentChanges};
use super::task::{ContainerStatus, TaskState};
use super::token::JoinToken;
use super::volume::{TransferReport, VolumeAction};
use super::webhook::{Delivered, WebhookWant};
use crate::spec::local_network::LocalNetworkSpec;
use crate::spec::network::Subnet;
use crate::spec::remote::ClientRole;
use crate::spec::{
    ClientId, ClusterId, ClusterSpec, ConfigId, ConfigSpec, Nanos, NetworkId, NetworkSpec, NodeId,
    NodeSpec, RequestId, Role, SecretId, SecretSpec, ServiceId, ServiceSpec, TaskId, Timestamp,
    TokenId, UnlockKey,
};

pub use change::{Change, NewTask};

/// One replicated log entry.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Command {
    /// The leader's clock when it proposed; never behind an earlier command's by `apply`.
    pub at: Timestamp,
    pub op: Op,
    /// Who asked for it; nobody where the managers act by themselves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Box<Origin>>,
}

impl Command {
    /// What managers do by themselves.
    pub const fn new(at: Timestamp, op: Op) -> Self {
        Self {
            at,
            op,
            origin: None,
        }
    }
}

/// A user's intent, a node's report, or the planner's changes. Ids are minted by whoever builds it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Op {
    InitCluster(Box<InitCluster>),
    UpdateCluster {
        version: u64,
        spec: Box<ClusterSpec>,
        /// The token that replaces the worker's, if it is to be rotated.
        worker_token: Option<String>,
        manager_token: Option<String>,
        /// Locks the managers from now on, if the spec wants them locked; `None` leaves the key that
        /// there is.
        #[serde(default)]
        unlock_key: Option<UnlockKey>,
    },
    /// A node that has proved its token and answers on its address.
    AddNode(Box<AddNode>),
    UpdateNode {
        id: NodeId,
        version: u64,
        spec: NodeSpec,
        /// For how long tasks may take to leave a node that is drained; what is left then is
        /// stopped. Zero is at once, `None` leaves what was said before.
        #[serde(default)]
        drain_limit: Option<Nanos>,
    },
    RemoveNode {
        id: NodeId,
        force: bool,
    },
    /// What the leader has seen of nodes.
    ObserveNodes(Vec<NodeObservation>),
    /// A node that is down since then has had the time in which it stops what must not run twice.
    /// Means nothing if it has been heard of since.
    NodeFenced {
        node: NodeId,
        since: Timestamp,
    },
    /// A manager got its place in the Raft group, or lost it.
    SetMember {
        node: NodeId,
        raft_id: Option<u64>,
    },

    CreateService {
        id: ServiceId,
        spec: Box<ServiceSpec>,
        /// For the registry of its image.
        #[serde(default)]
        login: Option<Login>,
    },
    UpdateService {
        id: ServiceId,
        version: u64,
        change: Box<ServiceChange>,
        /// Replaces the one that is kept for that registry.
        #[serde(default)]
        login: Option<Login>,
    },
    RemoveService {
        id: ServiceId,
    },
    /// Runs a job now.
    RunJob {
        id: ServiceId,
        request: RequestId,
    },

    CreateNetwork {
        id: NetworkId,
        spec: Box<NetworkSpec>,
    },
    RemoveNetwork {
        id: NetworkId,
    },

    CreateConfig {
        id: ConfigId,
        spec: Box<ConfigSpec>,
    },
    UpdateConfig {
        id: ConfigId,
        version: u64,
        spec: Box<ConfigSpec>,
    },
    RemoveConfig {
        id: ConfigId,
    },
    /// Another payload: a version with an id of its own, to which the services of the former move.
    RenewConfig {
        former: ConfigId,
        version: u64,
        id: ConfigId,
        spec: Box<ConfigSpec>,
    },

    CreateSecret {
        id: SecretId,
        spec: Box<SecretSpec>,
    },
    UpdateSecret {
        id: SecretId,
        version: u64,
        spec: Box<SecretSpec>,
    },
    RemoveSecret {
        id: SecretId,
    },
    RenewSecret {
        former: SecretId,
        version: u64,
        id: SecretId,
        spec: Box<SecretSpec>,
    },

    /// Lets the holder of a certificate in until then.
    CreateClient {
        id: ClientId,
        name: String,
        role: ClientRole,
        expires_at: Timestamp,
    },
    /// Locks it out.
    RemoveClient {
        id: ClientId,
    },

    /// Steers a service without changing what it is to be.
    SteerService {
        id: ServiceId,
        steer: Steer,
    },
    /// Moves a service's tasks until its nodes are even, once.
    Rebalance {
        service: ServiceId,
    },

    /// What agents report of their tasks, many in one entry.
    Report(Vec<TaskReport>),
    /// What the planner decided.
    Plan(Vec<Change>),

    /// The first entry after a quorum was lost for good: one manager goes on alone.
    Recover(Box<Recovery>),
    /// A manager of the group that was lost knows that it is over.
    FormerManagerTold {
        node: NodeId,
    },

    /// Settings of the cluster together with another root for its certificates.
    ChangeRoot {
        version: u64,
        spec: Box<ClusterSpec>,
        change: Box<RootChange>,
    },
    /// Every node has a certificate under the new root. `since` tells which rotation is meant, `digest`
    /// is the new root's, as join tokens have it.
    EndRotation {
        since: u64,
        digest: String,
    },
    CreateToken(Box<JoinToken>),
    RemoveToken {
        id: TokenId,
    },
    /// A node that came with one of those tokens.
    AddNodeByToken {
        token: TokenId,
        node: Box<AddNode>,
    },

    /// Who the cluster is at a registry, instead of what was known.
    SetRegistry {
        name: String,
        credential: Credential,
    },
    RemoveRegistry {
        name: String,
    },

    /// All managers understand more than the cluster has used so far.
    RaiseLevel(Box<RaiseLevel>),
    /// Requests that were refused for their clients' roles, for the audit trail.
    NoteRefusals(Vec<Refusal>),
    /// What the leader found of services that scale by themselves.
    ScaleServices(Vec<ServiceScaling>),

    /// What the leader found to be wrong, and what to be well again.
    ChangeAlerts {
        raised: Vec<Alert>,
        ended: Vec<AlertKey>,
    },
    /// All that was written up to now is in a backup.
    NoteBackup,
    CreateWebhook {
        name: String,
        want: WebhookWant,
    },
    RemoveWebhook {
        name: String,
    },
    /// How far deliveries are, by the names of webhooks.
    NoteDeliveries(Vec<(String, Delivered)>),

    /// A node's machine is being shut down, as it says itself. Its tasks have so long to go elsewhere, each in its
    /// turn; what is left then stops at once.
    NodeShutsDown {
        node: NodeId,
        limit: Nanos,
    },
    CreateLocalNetwork {
        id: NetworkId,
        spec: Box<LocalNetworkSpec>,
    },
    /// Reserves an address for a standalone container that a node is about to attach.
    ReserveAttachment {
        node: NodeId,
        request: Box<AttachRequest>,
    },
    /// A node's report of its standalone containers.
    ChangeAttachments {
        node: NodeId,
        changes: Box<AttachmentChanges>,
    },
    ChangeVolume {
        name: String,
        action: VolumeAction,
    },
    /// The progress of a volume move, from its target.
    ReportTransfer {
        node: NodeId,
        report: Box<TransferReport>,
    },
    /// How long nodes had been silent when they were declared down.
    NoteSilences(Vec<(NodeId, Nanos)>),
}

/// How a user changes a service.
#[expect(clippy::large_enum_variant, reason = "always behind a box")]
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ServiceChange {
    Spec(ServiceSpec),
    /// Back to the previous spec, by the rollback policy.
    RollBack,
}

/// What a user asks of a service's rollout or tasks. None needs a version: each is refused where it
/// means nothing, and doing it twice does it once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Steer {
    /// Goes on from that step of an update that waits for it, to the next one or to the end.
    Promote {
        from: u64,
        to_the_end: bool,
    },
    /// Lets a rollout rest.
    Pause,
    /// Lets a paused rollout go on; what has failed so far is forgiven.
    Resume,
    /// Back to an earlier spec, by the rollback policy.
    RollBackTo {
        revision: u64,
    },
    /// Replaces all tasks by the update policy. The index at which it was read makes it happen
    /// once: a restart that began since does.
    Restart {
        seen: u64,
    },
    Stop,
    Start,
}

/// What there is to remember of a service that scales by itself. Skipped if that was written otherwise since.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceScaling {
    pub service: ServiceId,
    /// `Scaling::written`, as it was decided upon.
    pub seen: u64,
    pub peaks: Vec<Peak>,
    /// Another number of tasks, and why.
    pub scale: Option<(u64, String)>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct InitCluster {
    pub id: ClusterId,
    pub spec: ClusterSpec,
    pub authority: Authority,
    pub join_tokens: JoinTokens,
    #[serde(default)]
    pub unlock_key: Option<UnlockKey>,
    pub address_pools: Vec<Subnet>,
    pub subnet_prefix: u8,
    pub data_path_port: u16,
    pub seed: u64,
    pub ingress: NetworkId,
    pub first_node: AddNode,
    pub first_raft_id: u64,
}

/// Another level for the cluster. Refused if a node has changed since the leader asked the managers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RaiseLevel {
    pub level: Level,
    /// The log index at which it asked.
    pub seen: u64,
    /// All nodes, as it knows them: managers of the level before have kept less of what they said.
    pub nodes: Vec<(NodeId, NodeDescription)>,
}

/// The manager that a cluster goes on with; a node that it does not know yet is added.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Recovery {
    pub node: AddNode,
    pub raft_id: u64,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AddNode {
    pub id: NodeId,
    pub role: Role,
    pub availability: crate::spec::Availability,
    pub addr: String,
    pub data_path_addr: Ipv4Addr,
    pub description: NodeDescription,
}

/// News of one node; what is `None` has not changed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NodeObservation {
    pub node: NodeId,
    pub state: Option<(NodeState, String)>,
    pub description: Option<NodeDescription>,
    pub addr: Option<String>,
}

/// News of one task from the node that runs it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskReport {
    /// Who says so; a report for another node's task is ignored.
    pub node: NodeId,
    pub task: TaskId,
    pub state: TaskState,
    pub at: Timestamp,
    pub message: String,
    pub err: String,
    pub container: Option<ContainerStatus>,
}

/// What a command did.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    Done,
    /// The object's version after the write.
    Written {
        version: u64,
    },
    /// How many of a plan's changes were taken.
    Planned {
        taken: u64,
        skipped: u64,
    },
    Rejected(Rejected),
}
