//! The errors of rejected commands. A rejection is part of the reply and leaves the state untouched.
//!
//! `apply` stores the text of an error that prevents an automatic rollback or aborts a volume move.
//! Managers of different releases must therefore render these variants identically: `NotFound`,
//! `PortTaken`, `PortsExhausted`, `AddressesExhausted`, `NoPreviousSpec`, `Invalid`, `Volume`,
//! `QuotaExceeded` and `Conflict`.

use serde::{Deserialize, Serialize};
use swarmr_spec::network::Subnet;
use swarmr_spec::subnet6::Subnet6;
use swarmr_spec::{OperationId, TaskId};

use super::level::ClusterVersion;
use super::quota::QuotaWait;

/// The reason why a command was rejected, with the remedy if the state can determine one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejected {
    #[error("this node is not part of a swarm: run swarmr init or swarmr join")]
    NoCluster,
    #[error("the cluster is already initialized")]
    ClusterExists,
    #[error("{kind} {name} not found")]
    NotFound { kind: Kind, name: String },
    #[error("name conflicts with an existing object: {kind} {name} already exists")]
    NameTaken { kind: Kind, name: String },
    #[error(
        "update out of sequence: {kind} {name} is at version {current}, got {sent}; read it again and retry"
    )]
    Stale {
        kind: Kind,
        name: String,
        current: u64,
        sent: u64,
    },
    #[error("{kind} {name} is in use by {by}; remove that first")]
    InUse {
        kind: Kind,
        name: String,
        by: String,
    },
    #[error("{kind} '{name}' is in use by the following {}", users(.services))]
    FileInUse {
        kind: Kind,
        name: String,
        services: Vec<String>,
    },
    #[error(
        "port {port} is already in use by service {by}; choose another published port, or another \
         host-ip for each"
    )]
    PortTaken { port: String, by: String },
    #[error("no free port between 30000 and 32767 for protocol {protocol}")]
    PortsExhausted { protocol: String },
    #[error("subnet {subnet} overlaps network {by} ({taken}); choose another subnet")]
    SubnetOverlaps {
        subnet: Subnet,
        by: String,
        taken: Subnet,
    },
    #[error("subnet {subnet} overlaps network {by} ({taken}); choose another subnet")]
    Subnet6Overlaps {
        subnet: Subnet6,
        by: String,
        taken: Subnet6,
    },
    #[error(
        "no free subnet of length {prefix} in the address pools ({pools}); remove a network, or specify --subnet"
    )]
    PoolExhausted { prefix: u8, pools: String },
    #[error("no free address in network {network} ({subnet})")]
    AddressesExhausted { network: String, subnet: Subnet },
    #[error(
        "attempting to demote the last manager of the swarm, or to remove it: node {name} is a cluster manager \
         and no other node is; promote another node first"
    )]
    LastManager { name: String },
    #[error("node {name} is a cluster manager: demote it first, or use --force")]
    StillManager { name: String },
    #[error("node {name} is not down and can't be removed: stop it first, or use --force")]
    NodeNotDown { name: String },
    #[error(
        "node {name} may still run task {task} of service {service}, which must never run twice: \
         drain the node, or stop it and wait until it has been down for 15 s"
    )]
    NodeNotFenced {
        name: String,
        task: TaskId,
        service: String,
    },
    #[error("service {name} does not have a previous spec to roll back to")]
    NoPreviousSpec { name: String },
    #[error("service {name}: {problem}")]
    NotNow { name: String, problem: String },
    #[error("service {name} has no revision {revision}; swarmr service history {name} lists them")]
    NoSuchRevision { name: String, revision: u64 },
    #[error(
        "service {name} is not a job, so it cannot be run; \
         \"swarmr service update --force {name}\" replaces its tasks"
    )]
    NotAJob { name: String },
    #[error(
        "run {run} of {name} is still in progress, and its schedule forbids concurrent runs: \
         wait until it has finished, or update the job with a different --concurrency"
    )]
    RunGoesOn { name: String, run: u64 },
    #[error(
        "{}service {name}: {what} cannot be changed by an update; remove the service and create it again",
        docker_phrase(.what)
    )]
    Unchangeable { name: String, what: String },
    #[error(
        "only updates to Labels are allowed: {kind} {name} is immutable; \
         use \"swarmr {kind} update {name} FILE\" to replace it"
    )]
    Immutable { kind: Kind, name: String },
    #[error("invalid {field}: {problem}")]
    Invalid { field: String, problem: String },
    #[error("service {name} has a dependency cycle: {circle}: remove one of these dependencies")]
    DependencyCircle { name: String, circle: String },
    #[error("this leader's term {term} has ended")]
    OldTerm { term: u64 },
    #[error("ingress network ({name}) is already present: remove it first")]
    IngressPresent { name: String },
    #[error("the join token is not valid: {problem}; create a new one with swarmr token create")]
    TokenSpent { problem: String },
    #[error("this operation needs level {needs}, but the cluster is at level {level}: {why}")]
    LevelTooLow {
        needs: ClusterVersion,
        level: ClusterVersion,
        why: String,
    },
    #[error(
        "swarmr on node {name} is too old for a manager of this cluster: it supports level {known}, \
         but the cluster is at level {level}; upgrade it there, then try again"
    )]
    ManagerTooOld {
        name: String,
        known: ClusterVersion,
        level: ClusterVersion,
    },
    #[error(
        "the Idempotency-Key was already used for a different request (see swarmr op {operation}): \
         nothing was changed; use a new key for each change"
    )]
    KeyInUse { operation: OperationId },
    #[error("operation {operation} was already applied: nothing was changed")]
    DoneBefore { operation: OperationId },
    #[error("{why}")]
    Denied { why: String },
    #[error(
        "no free subnet in the address pools ({pools}): they overlap {with}. Specify --subnet, or create the cluster \
         with another --default-addr-pool"
    )]
    PoolOverlapsHosts { pools: String, with: String },
    #[error("volume {name}: {problem}")]
    Volume { name: String, problem: String },
    #[error(
        "{kind} {name} changed while the request was being authorized: nothing was changed; try again"
    )]
    ConditionFailed { kind: Kind, name: String },
    /// A route contradicts another one, or the proxy and a service need the same port.
    #[error("{problem}")]
    RouteConflict { problem: String },
    #[error("{0}; remove something, or have an admin raise the quota")]
    QuotaExceeded(Box<QuotaWait>),
    /// A write contradicts a namespace, a selector service or a network policy.
    #[error("{problem}")]
    Conflict { problem: String },
    #[error("{name} changed during the request: nothing was changed; try again")]
    DocumentChanged { name: String },
    #[error("{kind} {name} is managed through the Kubernetes API ({document}): use \"{command}\"")]
    OwnedByDocument {
        kind: Kind,
        name: String,
        document: String,
        command: String,
    },
    #[error(
        "the disruption budget of service {name} needs {required} available tasks, and it has {available}: try again when more are ready"
    )]
    Budget {
        name: String,
        available: u64,
        required: u64,
    },
}

/// Returns Docker's wording for an attempt to change an immutable field. Docker's clients match on
/// this text.
fn docker_phrase(unchangeable: &str) -> &'static str {
    match unchangeable {
        "the name" => "renaming services is not supported: ",
        "the mode" => "service mode change is not allowed: ",
        _ => "",
    }
}

fn users(services: &[String]) -> String {
    let plural = if services.len() == 1 { "" } else { "s" };
    format!("service{plural}: {}", services.join(", "))
}

/// The kinds of replicated objects, as messages name them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    Cluster,
    Node,
    Service,
    Task,
    Network,
    Config,
    Secret,
    Client,
    Token,
    Registry,
    Webhook,
    Volume,
    User,
    Namespace,
    SelectorService,
    NetworkPolicy,
    Document,
    Destination,
}

impl Kind {
    /// Returns the kind's name, as used in Docker's messages and events.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Cluster => "swarm",
            Self::Node => "node",
            Self::Service => "service",
            Self::Task => "task",
            Self::Network => "network",
            Self::Config => "config",
            Self::Secret => "secret",
            Self::Client => "client",
            Self::Token => "token",
            Self::Registry => "registry",
            Self::Webhook => "webhook",
            Self::Volume => "volume",
            Self::User => "user",
            Self::Namespace => "namespace",
            Self::SelectorService => "selector service",
            Self::NetworkPolicy => "network policy",
            Self::Document => "Kubernetes object",
            Self::Destination => "backup destination",
        }
    }
}

impl std::fmt::Display for Kind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.word())
    }
}
