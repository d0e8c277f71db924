//! The replicated objects and the one function that changes them.
//!
//! Every manager builds an identical `State` by passing the log's commands to `State::apply` in
//! order. The tables are persistent maps that share structure, so readers, the planner and
//! snapshots work on cheap clones and take no locks.
//!
//! `objects` defines the objects, `store` their tables, and `command` the operations. `apply`
//! executes these, with addresses and ports from `allocate`. `assignment` computes what each node is
//! sent, and `judge` how services and releases are doing. `encoding`, `audit` and `backup` are formats.

mod allocate;
mod apply;
pub mod assignment;
pub mod audit;
pub mod backup;
pub mod command;
pub mod encoding;
pub mod judge;
pub mod objects;
pub mod store;
#[doc(hidden)]
pub mod testing;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use swarmr_spec::file::FileId;
use swarmr_spec::{
    Autopilot, ClientId, ConfigId, ConfigSpec, NetworkId, NodeId, OperationId, SecretId,
    SecretSpec, ServiceId, ServiceSpec, TaskId, Timestamp,
};

use self::objects::alert::AlertKey;
use self::objects::dependency::DependencyIndex;
use self::objects::drill::Drill;
use self::objects::history::History;
use self::objects::oidc::{OidcProvider, OidcSession};
use self::objects::protection::{Destination, VolumeProtection};
use self::objects::release::StackHistory;
use self::objects::release_progress::StagedCommit;
use self::objects::routing::RouteCertificates;
use self::objects::stack_snapshot::KeptSnapshots;
use self::objects::standalone::NodeAttachments;
use self::objects::tunnel::UsedAddresses;
use self::objects::volume::{Volume, VolumeMove, VolumeOperation};

pub use audit::log::AuditLog;
pub use audit::record::Record;
pub use command::origin::Origin;
pub use command::{Change, Command, DocumentChange, DocumentWrite, Op, Reply};
pub use objects::alert::Alert;
pub use objects::client::Client;
pub use objects::cluster::Cluster;
pub use objects::document::{
    Document, DocumentContent, DocumentKey, DocumentScope, TaskMetadata, run_job_name, run_job_uid,
    token_key_document,
};
pub use objects::feature::Feature;
use objects::files::Files;
pub use objects::files::{Config, File, FileSpec, Secret};
pub use objects::job::Job;
pub use objects::level::ClusterVersion;
pub use objects::local_network::LocalNetwork;
pub use objects::meta::Meta;
pub use objects::namespace::Namespace;
pub use objects::network::Network;
pub use objects::network_policy::NetworkPolicy;
pub use objects::node::Node;
pub use objects::quota::{NamespaceUsage, QuotaWait};
pub use objects::registry::Registry;
pub use objects::registry_auth::RegistryAuth;
pub use objects::rejected::Rejected;
pub use objects::selector::SelectorService;
pub use objects::service::Service;
pub use objects::task::Task;
pub use objects::usage::Usage;
pub use objects::user::{Session, User};
pub use objects::webhook::Webhook;
pub use store::difference::Difference;
use store::document_users::DocumentUsers;
use store::documents::Documents;
pub use store::find::{AnyNetwork, FindError, Named};
use store::lookup::Lookups;
use store::namespace_index::NamespaceIndex;
use store::route_index::RouteIndex;
pub use store::route_index::RouteOwner;
use store::selector_index::SelectorIndex;
pub use store::service_features::ServiceFeature;
use store::service_index::ServiceIndex;
use store::tasks::Tasks;
pub use store::touched::Touched;

/// A table of the state. Clones are cheap and share their contents.
pub type Table<K, V> = OrdMap<K, Arc<V>>;

/// Everything the managers agree on, as of one log entry.
#[derive(Debug, Clone, Default)]
pub struct State {
    /// The log index of the last command applied.
    index: u64,
    /// The time of the last command that was accepted or left an audit record.
    clock: Timestamp,
    cluster: Option<Arc<Cluster>>,
    nodes: Table<NodeId, Node>,
    services: Table<ServiceId, Service>,
    /// Removed services that still have tasks. Their specs define how those tasks are stopped.
    departed: Table<ServiceId, Service>,
    tasks: Tasks,
    networks: Table<NetworkId, Network>,
    local_networks: Table<NetworkId, LocalNetwork>,
    /// Standalone containers on attachable networks.
    attachments: Table<NodeId, NodeAttachments>,
    secrets: Files<SecretSpec>,
    configs: Files<ConfigSpec>,
    clients: Table<ClientId, Client>,
    /// Keyed by name.
    registries: Table<String, Registry>,
    alerts: Table<AlertKey, Alert>,
    /// Keyed by name.
    webhooks: Table<String, Webhook>,
    /// Keyed by name.
    volumes: Table<String, Volume>,
    volume_moves: Table<u64, VolumeMove>,
    /// Keyed by name.
    destinations: Table<String, Destination>,
    /// Keyed by the volume's name.
    protections: Table<String, VolumeProtection>,
    /// Keyed by the stack's name.
    releases: Table<String, StackHistory>,
    /// Keyed by the stack's name.
    drills: Table<String, Drill>,
    /// Keyed by the stack's name.
    stack_snapshots: Table<String, KeptSnapshots>,
    operations: Table<u64, VolumeOperation>,
    ended_operations: Table<u64, VolumeOperation>,
    /// The stacks whose maintenance page a user has turned on.
    maintenance: OrdSet<String>,
    /// Keyed by the stack's name.
    unprepared_copies: Table<String, objects::volume::UnpreparedCopy>,
    staged_commits: Table<OperationId, StagedCommit>,
    certificates: RouteCertificates,
    /// Keyed by name.
    users: Table<String, User>,
    /// Keyed by ID.
    sessions: Table<String, Session>,
    oidc_provider: Option<Arc<OidcProvider>>,
    /// Keyed by ID.
    oidc_sessions: Table<String, OidcSession>,
    /// Keyed by name. `default` is here only once it has been written.
    namespaces: Table<String, Namespace>,
    /// The namespaces that [`State::restricted_to`] left out. Names still belong to them.
    hidden_namespaces: OrdSet<String>,
    /// Keyed by name.
    selector_services: Table<String, SelectorService>,
    /// Keyed by name.
    network_policies: Table<String, NetworkPolicy>,
    documents: Documents,
    /// Only the tasks that have any.
    task_metadata: Table<TaskId, TaskMetadata>,
    backed_up_at: Option<Timestamp>,
    /// When the cluster was last restored, recovered or rewound, at format level 4 or higher.
    recovered_at: Option<Timestamp>,
    history: History,
    trail: AuditLog,
    /// Nodes that are drained. This field and the following ones are indexes, which are rebuilt
    /// from the tables above and never stored.
    drained: OrdSet<NodeId>,
    /// Nodes that are down or unreachable, or whose engine is down.
    down: OrdSet<NodeId>,
    /// Nodes that cannot install some network.
    blocked: OrdSet<NodeId>,
    tunnel_addrs: UsedAddresses,
    /// Services with anti-affinity rules.
    anti_affinity_services: OrdSet<ServiceId>,
    /// Services with affinity rules.
    affinity_services: OrdSet<ServiceId>,
    service_names: OrdMap<String, ServiceId>,
    service_index: ServiceIndex,
    route_index: RouteIndex,
    selector_index: SelectorIndex,
    namespace_index: NamespaceIndex,
    lookups: Arc<Lookups>,
    /// Services, including removed ones, with a spec whose tasks keep needing secrets and configs.
    file_followers: OrdSet<ServiceId>,
    /// Those of them that refer to a secret or config by name.
    name_followers: OrdSet<ServiceId>,
    document_users: DocumentUsers,
    /// Services whose tasks are to be rebalanced across the nodes.
    balanced: OrdSet<ServiceId>,
    dependency_index: DependencyIndex,
    network_names: OrdMap<String, NetworkId>,
    /// For each volume name, the nodes that report a volume with that name, and whether that node's
    /// volume is network storage.
    volume_copies: OrdMap<String, OrdMap<NodeId, bool>>,
    /// For superseded secrets and configs, the service that was last found to use each. This is only
    /// a hint for where to look first.
    file_users: OrdMap<FileId, ServiceId>,
    touched: Touched,
}

impl State {
    /// The log index of the last command applied.
    pub const fn index(&self) -> u64 {
        self.index
    }

    /// Returns the time of the last command that was accepted or left an audit record. Each command
    /// is at least a nanosecond later than the previous one, so the timestamps of tasks and rollouts
    /// also define an order. When the clock is set back, they all move with it.
    pub const fn clock(&self) -> Timestamp {
        self.clock
    }

    /// Returns the cluster, once `init` has created it.
    pub fn cluster(&self) -> Option<&Arc<Cluster>> {
        self.cluster.as_ref()
    }

    /// Returns the root certificates that a client must trust, in PEM.
    pub fn cluster_ca(&self) -> String {
        self.cluster()
            .map(|it| it.trusted_roots())
            .unwrap_or_default()
    }

    /// Returns the host paths that operators may mount.
    pub fn operator_mounts(&self) -> &[String] {
        let cluster = self.cluster.as_ref();
        cluster.map_or(&[], |cluster| cluster.spec.operator_mounts())
    }

    /// Returns the autopilot settings, if managers are chosen automatically.
    pub fn autopilot(&self) -> Option<&Autopilot> {
        self.cluster.as_ref()?.spec.autopilot()
    }

    pub fn node(&self, id: NodeId) -> Option<&Arc<Node>> {
        self.nodes.get(&id)
    }

    /// All nodes, by id.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = &Arc<Node>> {
        self.nodes.values()
    }

    pub fn service(&self, id: ServiceId) -> Option<&Arc<Service>> {
        self.services.get(&id)
    }

    pub fn service_named(&self, name: &str) -> Option<&Arc<Service>> {
        self.services.get(self.service_names.get(name)?)
    }

    /// All services, by id.
    pub fn services(&self) -> impl ExactSizeIterator<Item = &Arc<Service>> {
        self.services.values()
    }

    pub fn task(&self, id: TaskId) -> Option<&Arc<Task>> {
        self.tasks.get(id)
    }

    /// All tasks, by service and id.
    pub fn tasks(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks.iter()
    }

    pub fn task_count(&self) -> usize {
        self.tasks.len()
    }

    /// Returns the tasks of a service, including finished ones.
    pub fn tasks_of(&self, service: ServiceId) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks.of(service)
    }

    /// Returns the tasks assigned to a node, including finished ones.
    pub fn tasks_on(&self, node: NodeId) -> impl Iterator<Item = &Arc<Task>> {
        self.tasks.on(node)
    }

    /// Returns the tasks that wait for a node.
    pub fn unassigned(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.services_waiting_for_nodes()
            .flat_map(|service| self.tasks_of(service))
            .filter(|task| task.is_unplaced())
    }

    /// Returns the services with tasks that wait for a node, each once.
    pub fn services_waiting_for_nodes(&self) -> impl Iterator<Item = ServiceId> {
        self.tasks.services_waiting()
    }

    /// Returns the services that may have to move tasks: those with unfinished tasks on drained
    /// nodes, or with tasks that have not been replaced although their node is down.
    pub fn services_leaving_nodes(&self) -> BTreeSet<ServiceId> {
        let kept = self.down.iter().flat_map(|node| self.tasks_on(*node));
        let kept = kept.filter(|task| task.is_wanted() && task.slot.node().is_none());
        self.drained
            .iter()
            .flat_map(|node| self.tasks_on(*node))
            .chain(kept)
            .filter(|task| !task.has_ended())
            .map(|task| task.service)
            .collect()
    }

    /// Returns whether a node is neither drained nor down, and has a working engine, so that its tasks do
    /// not have to move.
    pub fn is_steady(&self, node: NodeId) -> bool {
        !self.drained.contains(&node) && !self.down.contains(&node)
    }

    /// Returns the services with affinity rules that have tasks waiting for a node.
    pub fn services_waiting_for_neighbours(&self) -> impl Iterator<Item = ServiceId> {
        let some = !self.affinity_services.is_empty();
        let waiting = some.then(|| self.services_waiting_for_nodes());
        let waiting = waiting.into_iter().flatten();
        waiting.filter(|service| self.affinity_services.contains(service))
    }

    /// Returns the services with anti-affinity rules.
    pub fn services_keeping_apart(&self) -> impl Iterator<Item = &Service> {
        self.anti_affinity_services
            .iter()
            .filter_map(|id| self.services.get(id).map(|service| service.as_ref()))
    }

    /// Returns the resources that tasks occupy on a node.
    pub fn usage(&self, node: NodeId) -> &Usage {
        self.tasks.usage(node)
    }

    pub fn network(&self, id: NetworkId) -> Option<&Arc<Network>> {
        self.networks.get(&id)
    }

    /// All networks of the cluster, by id.
    pub fn networks(&self) -> impl ExactSizeIterator<Item = &Arc<Network>> {
        self.networks.values()
    }

    /// All node-local networks, by id.
    pub fn local_networks(&self) -> impl ExactSizeIterator<Item = &Arc<LocalNetwork>> {
        self.local_networks.values()
    }

    /// Whether any node cannot install some network.
    pub fn has_blocked_networks(&self) -> bool {
        !self.blocked.is_empty()
    }

    /// Returns the spec that a task runs, even if its service has been removed.
    pub fn spec_of(&self, task: &Task) -> Option<&Arc<ServiceSpec>> {
        self.service_or_departed(task.service)?
            .spec_at(task.spec_version)
    }

    /// Returns a service, even if it has been removed and only its tasks remain.
    pub fn service_or_departed(&self, id: ServiceId) -> Option<&Arc<Service>> {
        self.services.get(&id).or_else(|| self.departed.get(&id))
    }

    /// Returns all services, followed by the removed ones that still have tasks.
    pub fn services_and_departed(&self) -> impl Iterator<Item = &Arc<Service>> {
        self.services.values().chain(self.departed.values())
    }

    /// Returns the log index at which a service or one of its tasks last changed, or that of the snapshot
    /// from which this state was loaded.
    pub fn service_changed(&self, id: ServiceId) -> u64 {
        self.touched.last_change(id)
    }

    /// Returns a service's current spec and the specs of its unfinished tasks.
    pub fn specs_in_use<'a>(&self, service: &'a Service) -> Vec<&'a ServiceSpec> {
        let mut versions = BTreeSet::from([service.spec_version]);
        if service.specs.len() > 1 {
            let live = self.tasks_of(service.id).filter(|task| !task.has_ended());
            versions.extend(live.map(|task| task.spec_version));
        }
        let specs = versions.into_iter().filter_map(|it| service.spec_at(it));
        specs.map(Arc::as_ref).collect()
    }

    /// Returns the config with this ID, even if a newer version has superseded it.
    pub fn config(&self, id: ConfigId) -> Option<&Arc<Config>> {
        self.configs.all.get(&id)
    }

    /// The newest version of each config, by id.
    pub fn configs(&self) -> impl Iterator<Item = &Arc<Config>> {
        self.configs.newest()
    }

    /// Returns the secret with this ID, even if a newer version has superseded it.
    pub fn secret(&self, id: SecretId) -> Option<&Arc<Secret>> {
        self.secrets.all.get(&id)
    }

    /// The newest version of each secret, by id.
    pub fn secrets(&self) -> impl Iterator<Item = &Arc<Secret>> {
        self.secrets.newest()
    }

    /// Returns the number of secrets and configs, including superseded versions.
    pub fn file_count(&self) -> usize {
        self.secrets.all.len() + self.configs.all.len()
    }

    /// Returns the total [`FileSpec::size`] of secrets and configs, including superseded versions.
    pub const fn file_bytes(&self) -> usize {
        self.secrets.bytes + self.configs.bytes
    }

    /// Returns a remote client, unless it has been revoked.
    pub fn client(&self, id: ClientId) -> Option<&Arc<Client>> {
        self.clients.get(&id)
    }

    /// Returns all remote clients, ordered by ID.
    pub fn clients(&self) -> impl ExactSizeIterator<Item = &Arc<Client>> {
        self.clients.values()
    }

    /// Returns the registries for which the cluster has credentials, ordered by name.
    pub fn registries(&self) -> impl ExactSizeIterator<Item = &Arc<Registry>> {
        self.registries.values()
    }

    /// Returns all webhooks, ordered by name.
    pub fn webhooks(&self) -> impl Iterator<Item = &Arc<Webhook>> {
        self.webhooks.values()
    }

    pub fn webhook(&self, name: &str) -> Option<&Arc<Webhook>> {
        self.webhooks.get(name)
    }

    /// Returns the recent records of the audit log.
    pub const fn trail(&self) -> &AuditLog {
        &self.trail
    }

    /// Returns the index of recent changes, for incremental consumers.
    pub const fn touched(&self) -> &Touched {
        &self.touched
    }
}
