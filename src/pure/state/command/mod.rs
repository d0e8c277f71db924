//! The complete list of operations that can change the cluster.
//!
//! A released variant is frozen, because nodes of two versions replay one log. New behaviour needs
//! a new variant or a field with a default.

mod build;
mod change;
mod documents;
mod oidc;
pub mod origin;
mod release;
mod upgrade;

use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};
use swarmr_spec::local_network::LocalNetworkSpec;
use swarmr_spec::namespace::{NamespaceRoles, NamespaceSpec};
use swarmr_spec::network::Subnet;
use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::{
    ClientId, ClusterId, ClusterSpec, ConfigId, ConfigSpec, Nanos, NetworkId, NetworkSpec, NodeId,
    NodeSpec, RequestId, Role, SecretId, SecretSpec, ServiceId, ServiceSpec, TaskId, Timestamp,
    TokenId, UnlockKey,
};

use self::origin::{Access, Origin, Refusal};
use crate::objects::alert::{Alert, AlertKey};
use crate::objects::cluster::{Authority, JoinTokens};
use crate::objects::document::TaskMetadata;
use crate::objects::job::Removal;
use crate::objects::level::ClusterVersion;
use crate::objects::node::{NodeDescription, NodeState};
use crate::objects::protection::ProtectionChange;
use crate::objects::registry::Credential;
use crate::objects::registry_auth::RegistryAuth;
use crate::objects::rejected::Rejected;
use crate::objects::release::ReleaseChange;
use crate::objects::rotation::RootChange;
use crate::objects::routing::CertificateChange;
use crate::objects::scaling::Peak;
use crate::objects::standalone::{AttachRequest, AttachmentChanges};
use crate::objects::task::{ContainerStatus, TaskState};
use crate::objects::token::JoinToken;
use crate::objects::user::Session;
use crate::objects::volume::{OperationChange, TransferReport, VolumeAction};
use crate::objects::webhook::{Delivered, WebhookSpec};

pub use build::BuildStage;
pub use change::{Change, NewTask};
pub use documents::{DocumentChange, DocumentWrite};
pub use oidc::{OidcChange, SessionEnd};
pub use release::{ReleaseCommit, ReleaseStep, ReleaseVerdict};
pub use upgrade::UpgradeStage;

/// One replicated log entry.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Command {
    /// The steady time when the leader proposed the command; see [`crate::objects::clock`]. `apply`
    /// advances this time if necessary, so that it is later than the times of earlier commands.
    pub at: Timestamp,
    pub op: Op,
    /// The client request behind the command. `None` for the managers' internal commands.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Box<Origin>>,
}

impl Command {
    /// Creates an internal command, which has no origin.
    pub const fn new(at: Timestamp, op: Op) -> Self {
        Self {
            at,
            op,
            origin: None,
        }
    }
}

/// A user's request, a node's report or the planner's changes. The proposer generates any new IDs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Op {
    InitCluster(Box<InitCluster>),
    UpdateCluster {
        version: u64,
        spec: Box<ClusterSpec>,
        /// The new worker token, if it is being rotated.
        worker_token: Option<String>,
        manager_token: Option<String>,
        /// The new unlock key, if the spec enables autolock. `None` keeps the existing key.
        #[serde(default)]
        unlock_key: Option<UnlockKey>,
    },
    /// Adds a node that has presented a valid token and is reachable at its address.
    AddNode(Box<AddNode>),
    UpdateNode {
        id: NodeId,
        version: u64,
        spec: NodeSpec,
        /// How long tasks may take to leave a drained node before the rest are stopped. Zero stops
        /// them immediately, and `None` keeps the existing deadline.
        #[serde(default)]
        drain_limit: Option<Nanos>,
    },
    RemoveNode {
        id: NodeId,
        force: bool,
    },
    /// The leader's observations of nodes.
    ObserveNodes(Vec<NodeObservation>),
    /// Records that a node has been down since `since` for long enough to have stopped its strict
    /// tasks. Ignored if the node has responded in the meantime.
    NodeFenced {
        node: NodeId,
        since: Timestamp,
    },
    /// Records that a manager has joined or left the Raft group.
    SetMember {
        node: NodeId,
        raft_id: Option<u64>,
    },

    CreateService {
        id: ServiceId,
        spec: Box<ServiceSpec>,
        /// Credentials for the registry of its image.
        #[serde(default)]
        login: Option<RegistryAuth>,
    },
    UpdateService {
        id: ServiceId,
        version: u64,
        change: Box<ServiceChange>,
        /// Replaces the stored credentials for that registry.
        #[serde(default)]
        login: Option<RegistryAuth>,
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
    /// Creates a new version of a config, with a new payload and its own ID. Services that use the
    /// previous version are updated to the new one.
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

    /// Grants access to the holder of a certificate until `expires_at`.
    CreateClient {
        id: ClientId,
        name: String,
        role: ClientRole,
        expires_at: Timestamp,
        #[serde(default, skip_serializing_if = "NamespaceRoles::is_cluster_wide")]
        namespaces: NamespaceRoles,
    },
    /// Revokes a client's access.
    RemoveClient {
        id: ClientId,
    },

    /// Performs a service action that leaves the spec unchanged.
    SteerService {
        id: ServiceId,
        steer: ServiceAction,
    },
    /// Rebalances a service's tasks across the nodes once.
    Rebalance {
        service: ServiceId,
    },

    /// A batch of task status reports from agents.
    Report(Vec<TaskReport>),
    /// The planner's changes.
    Plan(Vec<Change>),

    /// The first entry after recovery from a permanent loss of quorum. One manager continues as the
    /// only member of the Raft group.
    Recover(Box<Recovery>),
    /// Records that a manager of the Raft group that lost its quorum has been notified of the
    /// recovery.
    FormerManagerTold {
        node: NodeId,
    },
    /// Records that `witness` has an assignment from entries that the managers have lost.
    NoteRewind {
        witness: NodeId,
        /// A random number that tells this rewind from others.
        id: u64,
    },

    /// Updates the cluster's settings and changes its root CA.
    ChangeRoot {
        version: u64,
        spec: Box<ClusterSpec>,
        change: Box<RootChange>,
    },
    /// Ends a root rotation once every node has a certificate under the new root. `since`
    /// identifies the rotation, and `digest` is the digest of the new root certificate, as used in
    /// join tokens.
    EndRotation {
        since: u64,
        digest: String,
    },
    CreateToken(Box<JoinToken>),
    RemoveToken {
        id: TokenId,
    },
    /// Adds a node that presented a token from `CreateToken`.
    AddNodeByToken {
        token: TokenId,
        node: Box<AddNode>,
    },

    /// Sets or replaces the cluster's credentials for a registry.
    SetRegistry {
        name: String,
        credential: Credential,
    },
    RemoveRegistry {
        name: String,
    },

    /// Raises the format level once all managers support a newer one.
    RaiseLevel(Box<RaiseLevel>),
    /// Records requests that were denied because of the client's role, for the audit log.
    NoteRefusals(Vec<Refusal>),
    /// The leader's autoscaling decisions.
    ScaleServices(Vec<ServiceScaling>),

    /// The alerts that the leader has raised and resolved.
    ChangeAlerts {
        raised: Vec<Alert>,
        ended: Vec<AlertKey>,
    },
    /// Records that everything written so far has been backed up.
    NoteBackup,
    CreateWebhook {
        name: String,
        want: WebhookSpec,
    },
    RemoveWebhook {
        name: String,
    },
    /// Delivery progress, by webhook name.
    NoteDeliveries(Vec<(String, Delivered)>),

    /// A node's report that its host is shutting down. Its tasks move to other nodes gradually. Any
    /// that remain after `limit` are stopped immediately.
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
    /// The progress of a volume move, as reported by the target node.
    ReportTransfer {
        node: NodeId,
        report: Box<TransferReport>,
    },
    /// How long nodes had been unresponsive when they were declared down.
    NoteSilences(Vec<(NodeId, Nanos)>),
    /// An operation that was authorized against the state at log index `seen`. It is rejected if the
    /// cluster's settings, a namespace, or the spec of a service that it affects, have changed since.
    Conditional {
        seen: u64,
        op: Box<Self>,
    },
    /// Sets how far cluster time is ahead of steady time, because the leader's wall clock jumped.
    /// Pending timers keep their remaining time.
    SetClockOffset(Nanos),

    /// A write of the issuer of the routes' certificates.
    ChangeCertificates(Box<CertificateChange>),
    /// Rolls a service back automatically. Does nothing unless an update to `spec_version` is
    /// unfinished.
    FailRollout {
        id: ServiceId,
        spec_version: u64,
        reason: String,
    },

    CreateUser {
        name: String,
        role: ClientRole,
        password_hash: SecretPayload,
        #[serde(default, skip_serializing_if = "NamespaceRoles::is_cluster_wide")]
        namespaces: NamespaceRoles,
    },
    /// Changes the fields that are `Some`. A new password ends the user's sessions.
    UpdateUser {
        name: String,
        role: Option<ClientRole>,
        password_hash: Option<SecretPayload>,
        /// If this is `None`, a new role applies in each namespace that the user already has.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        namespaces: Option<NamespaceRoles>,
    },
    RemoveUser {
        name: String,
    },
    /// Signs a user in, and drops the sessions that have expired. Rejected if the user is no longer at
    /// `user_version`, against which the password was verified.
    CreateSession {
        session: Session,
        user_version: u64,
    },
    /// Signs a user out. Does nothing if the session has already ended.
    RemoveSession {
        id: String,
    },
    ChangeOidc(Box<OidcChange>),

    /// Creates a namespace if `version` is `None`, and otherwise replaces its spec. `default` accepts
    /// any version until it has been written.
    WriteNamespace {
        version: Option<u64>,
        spec: Box<NamespaceSpec>,
    },
    RemoveNamespace {
        name: String,
    },
    /// Creates a selector service if `version` is `None`, and otherwise replaces its spec.
    WriteSelectorService {
        version: Option<u64>,
        spec: Box<SelectorServiceSpec>,
    },
    RemoveSelectorService {
        name: String,
    },
    /// Creates a network policy if `version` is `None`, and otherwise replaces its spec.
    WriteNetworkPolicy {
        version: Option<u64>,
        spec: Box<NetworkPolicySpec>,
    },
    RemoveNetworkPolicy {
        name: String,
    },
    /// A write of the Kubernetes API.
    WriteDocuments(Box<DocumentWrite>),
    /// Stops and removes a task. The planner fills its slot again.
    DeleteTask {
        task: TaskId,
        /// Whether it is an eviction, which the service's disruption budget may refuse.
        respect_budget: bool,
        /// Whether to stop waiting for the task if its node is down.
        force: bool,
    },
    /// Replaces the labels and annotations that were set on one task.
    SetTaskMetadata {
        task: TaskId,
        metadata: Box<TaskMetadata>,
    },
    /// A change of backup destinations, or of the replicas and backups of volumes.
    ChangeProtection(Box<ProtectionChange>),
    /// From format level 6.
    ChangeOperation(Box<OperationChange>),
    /// Records a release of a stack, or its outcome.
    ChangeRelease(Box<ReleaseChange>),
    /// Changes nothing, but leaves an audit record of a build of `image` on `node`.
    NoteBuild {
        node: NodeId,
        image: String,
        stage: BuildStage,
    },
    /// Changes nothing, but leaves an audit record that `node` is ordered to run another program.
    NoteUpgrade {
        node: NodeId,
        artifact: swarmr_spec::Digest,
        stage: UpgradeStage,
    },
    /// Begins or finishes a release of a stack.
    AdvanceRelease(Box<ReleaseStep>),
    /// Changes nothing, but leaves an audit record of each access to a container.
    NoteAccesses(Vec<Access>),
}

/// How a user changes a service.
#[expect(clippy::large_enum_variant, reason = "always behind a box")]
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ServiceChange {
    Spec(ServiceSpec),
    /// Rolls back to the previous spec, according to the rollback policy.
    RollBack,
}

/// An action on a service's rollout or tasks. Actions carry no object version, because each is
/// idempotent and is rejected if it does not apply to the service's current state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ServiceAction {
    /// Promotes an update that is waiting at step `from`, to the next step or to the end.
    Promote {
        from: u64,
        to_the_end: bool,
    },
    /// Pauses a rollout.
    Pause,
    /// Resumes a paused rollout and resets its failure count.
    Resume,
    /// Rolls back to an earlier revision, according to the rollback policy.
    RollBackTo {
        revision: u64,
    },
    /// Replaces all tasks according to the update policy. `seen` is the index at which the client
    /// read the service. If a restart has begun since then, this one does nothing.
    Restart {
        seen: u64,
    },
    Stop,
    Start,
    /// Stops a running service while `manager` backs up or restores one of its volumes. The service
    /// starts again by itself if that manager restarts or goes down.
    Suspend {
        manager: NodeId,
    },
    /// Starts a service that is suspended. A service that a user has stopped meanwhile stays stopped.
    EndSuspension,
    /// Stops a run of a scheduled job if it is active, and removes its tasks.
    RemoveRun {
        run: u64,
        removal: Removal,
    },
}

/// An update of a service's autoscaling state. Skipped if that state has changed since `seen`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceScaling {
    pub service: ServiceId,
    /// The value of `Scaling::written` on which the decision was based.
    pub seen: u64,
    pub peaks: Vec<Peak>,
    /// The new number of replicas, and the reason.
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

/// A new format level for the cluster. Rejected if a node has changed since the leader queried the
/// managers.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct RaiseLevel {
    pub level: ClusterVersion,
    /// The log index at which the leader queried the managers.
    pub seen: u64,
    /// The leader's descriptions of the nodes. They are sent again because managers of an older
    /// release dropped the fields that they did not know.
    pub nodes: Vec<(NodeId, NodeDescription)>,
}

impl RaiseLevel {
    /// The `level` of an entry that only carries descriptions for which the actual raise has no
    /// room. No cluster is raised to the first level, and older releases ignore such an entry.
    pub const DESCRIPTIONS_ONLY: ClusterVersion = ClusterVersion::FIRST;
}

/// The manager with which a cluster continues after recovery. It is added if it is not a known
/// node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Recovery {
    pub node: AddNode,
    pub raft_id: u64,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AddNode {
    pub id: NodeId,
    pub role: Role,
    pub availability: swarmr_spec::Availability,
    pub addr: String,
    pub data_path_addr: Ipv4Addr,
    pub description: NodeDescription,
}

/// An update about one node. Fields that are `None` have not changed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NodeObservation {
    pub node: NodeId,
    pub state: Option<(NodeState, String)>,
    pub description: Option<NodeDescription>,
    pub addr: Option<String>,
}

/// A task's status, as reported by the node that runs it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskReport {
    /// The reporting node. A report about another node's task is ignored.
    pub node: NodeId,
    pub task: TaskId,
    pub state: TaskState,
    pub at: Timestamp,
    pub message: String,
    pub err: String,
    pub container: Option<ContainerStatus>,
}

impl TaskReport {
    /// Returns the number that orders the reports of one state, if the task reports its readiness.
    pub fn sequence(&self) -> Option<u64> {
        Some(self.container.as_ref()?.detail.as_ref()?.sequence)
    }
}

/// The result of a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    Done,
    /// The object's version after the write.
    Written {
        version: u64,
    },
    /// How many of a plan's changes were applied and skipped.
    Planned {
        taken: u64,
        skipped: u64,
    },
    Rejected(Rejected),
}
