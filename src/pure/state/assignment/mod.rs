//! The complete desired state of one node: its tasks, its networks and the backends of services.
//!
//! An assignment is a pure view of the state, stamped with (term, revision). An agent ignores
//! assignments that are older than its current one. Each session starts with a complete assignment,
//! except for the tables that the agent still has (`shared_tables`), and continues with differences
//! (`delta`).

mod cache;
mod certificate_handover;
pub(crate) mod changes;
mod delta;
mod entry_point;
mod files;
mod forward_auth;
mod label_groups;
mod logins;
mod maintenance;
mod map_delta;
mod network_cache;
mod network_tables;
mod networks;
mod node_lists;
pub(crate) mod offers;
mod parts;
mod pods;
mod policies;
mod policy_tables;
mod published;
mod pull_secrets;
mod recovery;
mod request_share;
mod route_table;
mod routing;
mod routing_tables;
mod selector_tables;
mod selectors;
mod shared_lists;
mod shared_tables;
mod spec_counts;
mod splice;
mod tasks;
mod volume_cache;
mod volume_changes;
mod volume_tables;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::is_default;
use swarmr_spec::service::LogDriver;
use swarmr_spec::{ClusterId, NetworkId, NodeId, Role, ServiceId, TaskId};

use crate::objects::certificate::AssignedTrust;
use crate::objects::level::ClusterVersion;
use crate::objects::local_network::LocalNetwork;
use crate::objects::members::ClusterMembers;
use crate::objects::node::Node;
use crate::objects::protection::AssignedProtection;
use crate::objects::stack_snapshot::AssignedSnapshot;
use crate::objects::standalone::NodeAttachments;
use crate::objects::task::Task;
use crate::objects::tunnel::AssignedTunnel;
use crate::objects::volume::{AssignedTransfer, AssignedVolume};
use crate::{Feature, State};
use network_tables::NetworkTables;
use spec_counts::SpecCounts;
use tasks::can_be_omitted;
use volume_cache::{NodeVolumes, VolumeCache};

pub use cache::AssignmentCache;
pub use delta::{AssignmentDelta, DeltaMismatch};
pub use entry_point::{AssignedCommand, AssignedEntryPoint, AssignedFloatingIp, Candidate};
pub use files::{AssignedFile, NamedFile};
pub use logins::AssignedLogin;
pub use networks::{AssignedNetwork, NetworkEndpoint, NetworkService, Peer, SHORT_ID, ServicePort};
pub use parts::AssignmentParts;
pub use pods::AssignedPod;
pub use policies::{AddressBlock, AssignedPolicy, AssignedRule, PortRange};
pub use published::PublishedPort;
pub use routing::{AssignedCertificate, AssignedRoute, AssignedRouting, RouteBackend};
pub use selectors::{AssignedSelector, AssignedSelectorPort, SelectorMember};
pub use shared_lists::{ListChanges, SplitAssignment};
pub use shared_tables::{SharedTables, TableVersion};
pub use tasks::{AssignedDevice, AssignedSpec, AssignedTask, DesiredPhase};
pub use volume_changes::{ChangeExtent, VolumeChanges, VolumeWatch};

/// Orders assignments by the leader's term, then by revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub struct Stamp {
    pub term: u64,
    pub revision: u64,
}

/// The desired state of one node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Assignment {
    pub stamp: Stamp,
    pub cluster: ClusterId,
    pub node: NodeId,
    /// The node's role. A node whose certificate has another role requests a new certificate.
    pub role: Role,
    /// The addresses of the managers.
    pub managers: Vec<ManagerAddr>,
    /// The specs that `tasks` refer to.
    pub specs: Vec<AssignedSpec>,
    /// The secrets and configs of tasks whose containers have not been created yet, and of unfinished
    /// tasks that have a sandbox or refer to some by name.
    #[serde(default)]
    pub files: Vec<AssignedFile>,
    /// Registry credentials for the images of those tasks.
    #[serde(default)]
    pub logins: Vec<AssignedLogin>,
    pub tasks: Vec<AssignedTask>,
    pub networks: Vec<AssignedNetwork>,
    /// The ports that this node serves for the routing mesh.
    pub published: Vec<PublishedPort>,
    pub data_path_port: u16,
    /// This node's tunnel endpoint.
    pub data_path_addr: Ipv4Addr,
    pub hostname: String,
    /// The settings of this node's encrypted tunnels. `None` if the node is on no encrypted
    /// network.
    #[serde(default)]
    pub tunnel: Option<AssignedTunnel>,
    /// All nodes of the cluster, which form the gossip membership.
    #[serde(default)]
    pub members: ClusterMembers,
    #[serde(default)]
    pub trust: AssignedTrust,
    /// The cluster's format level, which determines the node's on-disk format.
    #[serde(default)]
    pub level: ClusterVersion,
    /// Whether tasks may connect to the node's own addresses.
    #[serde(default, skip_serializing_if = "is_default")]
    pub host_access: bool,
    /// The known IPv4 addresses of all nodes. Containers are blocked from reaching the tunnel ports
    /// at these addresses.
    #[serde(default, skip_serializing_if = "is_default")]
    pub node_addresses: Vec<Ipv4Addr>,
    /// The node-local networks of this node's tasks and standalone containers.
    #[serde(default, skip_serializing_if = "is_default")]
    pub local_networks: Vec<Arc<LocalNetwork>>,
    /// This node's standalone containers on attachable networks, and the addresses reserved for
    /// them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub attachments: Option<Arc<NodeAttachments>>,
    /// The volumes that this node sends or receives.
    #[serde(default, skip_serializing_if = "is_default")]
    pub volume_transfers: Vec<AssignedTransfer>,
    /// This node's copies of bound volumes and of claims. Empty below format level 4.
    #[serde(default, skip_serializing_if = "is_default")]
    pub volumes: Vec<AssignedVolume>,
    /// How long the node keeps the data of deleted volumes. `None` below format level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume_retention: Option<swarmr_spec::Nanos>,
    /// The log settings of services that have none of their own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_log_driver: Option<LogDriver>,
    /// The HTTP routes that this node serves, and its part in the entry point.
    #[serde(default, skip_serializing_if = "is_default")]
    pub routing: AssignedRouting,
    /// The newest versions of the secrets and configs that tasks refer to by name. One that is not
    /// listed does not exist.
    #[serde(default, skip_serializing_if = "is_default")]
    pub named_files: Vec<NamedFile>,
    /// The selector services on this node's networks, ordered by network and name.
    #[serde(default, skip_serializing_if = "is_default")]
    pub selectors: Vec<Arc<AssignedSelector>>,
    /// The network policies that select unfinished tasks of this node, ordered by name.
    #[serde(default, skip_serializing_if = "is_default")]
    pub policies: Vec<Arc<AssignedPolicy>>,
    /// Whether the cluster has any network policy.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_policies: bool,
    /// The IPv6 addresses of all nodes. They are sent only while network policies exist.
    #[serde(default, skip_serializing_if = "is_default")]
    pub node_addresses6: Vec<Ipv6Addr>,
    /// The managers' listeners for the Kubernetes API, if this node is on the pods' network.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kubernetes_api: Vec<SocketAddr>,
    /// The overlays that this node has left, and on which it would get its previous gateway address
    /// again. It may keep their devices for its next task.
    #[serde(default, skip_serializing_if = "is_default")]
    pub former_networks: Vec<NetworkId>,
    /// Whether the cluster has a namespace other than `default`. Never below format level 4.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_namespaces: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub manager_ports: ManagerPorts,
    /// The replicas and backups that this node takes part in.
    #[serde(default, skip_serializing_if = "is_default")]
    pub protection: AssignedProtection,
}

/// The TCP ports on which managers serve clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ManagerPorts {
    pub api: Option<u16>,
    pub kubernetes: Option<u16>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagerAddr {
    pub node: NodeId,
    pub addr: String,
}

/// The small parts of assignments that take a scan of the cluster, and are therefore computed once
/// for all nodes.
#[derive(Debug, Default)]
struct ClusterSettings {
    managers: Vec<ManagerAddr>,
    trust: AssignedTrust,
    kubernetes_api: Vec<SocketAddr>,
    snapshots: BTreeMap<NodeId, Vec<AssignedSnapshot>>,
    entry_point: AssignedEntryPoint,
    missing_host_services: BTreeMap<NodeId, u8>,
    maintenance: BTreeSet<ServiceId>,
}

impl ClusterSettings {
    fn entry_point_of(&self, node: NodeId) -> AssignedEntryPoint {
        let missing = self.missing_host_services.get(&node).copied();
        self.entry_point.for_node(node, missing.unwrap_or(0))
    }
}

impl Assignment {
    /// Returns the tasks of strict services (`--strict-single`).
    pub fn strict_tasks(&self) -> impl Iterator<Item = TaskId> + '_ {
        let strict = self.specs.iter().filter(|it| it.spec.is_strict_single());
        let strict: BTreeSet<_> = strict.map(|it| (it.service, it.spec_version)).collect();
        let tasks = self.tasks.iter();
        tasks
            .filter(move |task| strict.contains(&(task.service, task.spec_version)))
            .map(|task| task.id)
    }

    /// Returns the services whose virtual IPs are among `addresses`.
    pub fn services_at(&self, addresses: &BTreeSet<Ipv4Addr>) -> BTreeSet<ServiceId> {
        let services = self.networks.iter().flat_map(|network| &network.services);
        let matching = services.filter(|service| {
            service
                .virtual_addresses()
                .any(|address| addresses.contains(&address))
        });
        matching.map(|service| service.service).collect()
    }
}

impl State {
    /// Computes the assignment of `node`, or `None` if it is not in the cluster. `drained` lists
    /// the tasks whose removal from load balancing has been confirmed by every node.
    pub fn assignment(
        &self,
        node: NodeId,
        stamp: Stamp,
        drained: &BTreeSet<TaskId>,
    ) -> Option<Assignment> {
        let this = self.node(node)?;
        let tasks: Vec<&Arc<Task>> = self
            .tasks_on(node)
            .filter(|task| !can_be_omitted(task))
            .collect();
        let mut specs = SpecCounts::default();
        tasks.iter().for_each(|task| specs.add(task));
        for key in Vec::from_iter(specs.live()) {
            specs.classify(self, key);
        }
        let joined = self.networks().filter(|it| it.gateway(node).is_some());
        let joined: Vec<_> = joined.collect();
        let has_tunnel = joined.iter().any(|it| it.spec.is_encrypted());
        let shared = self.cluster_settings();
        let mut volumes = VolumeCache::default();
        volumes.update(self);
        let volumes = volumes.of_node(node);
        let mut rest =
            self.assignment_without_tables(node, &specs, &volumes, &shared, has_tunnel)?;
        volumes.tables.append_to(&mut rest);
        let pods = self.pod_context();
        let mut assignment = Assignment {
            stamp,
            specs: specs
                .all()
                .filter_map(|it| self.assigned_spec(it))
                .collect(),
            tasks: tasks
                .iter()
                .map(|task| self.assigned_task(task, this, drained, &pods))
                .collect(),
            published: self.published_ports(),
            routing: AssignedRouting {
                entry_point: shared.entry_point_of(node),
                maintenance: shared.maintenance.clone(),
                ..self.assigned_routing(this)
            },
            policies: self.assigned_policies(node),
            members: self.cluster_members(),
            node_addresses: self.node_addresses(),
            node_addresses6: self.node_addresses6(),
            former_networks: (self.networks())
                .filter(|network| network.former_nodes().any(|it| it == node))
                .map(|network| network.id)
                .collect(),
            ..rest
        };
        if let Some(tunnel) = &mut assignment.tunnel {
            tunnel.peers = self.tunnel_peers(node);
        }
        for network in joined {
            let mut tables = NetworkTables::default();
            tables.update(self, network);
            assignment.networks.push(AssignedNetwork {
                services: Vec::from_iter(self.services_on(network).into_iter().map(Arc::new)),
                held: self.live_task_addresses_on(network),
                ..tables.assemble(node)?
            });
            let selectors = self
                .selector_services()
                .filter(|it| it.network == network.id);
            let selectors = selectors.filter_map(|it| self.assigned_selector(it));
            assignment.selectors.extend(selectors.map(Arc::new));
        }
        Some(assignment)
    }

    fn cluster_settings(&self) -> ClusterSettings {
        let listeners = self.kubernetes_listeners().into_iter();
        ClusterSettings {
            managers: self.manager_addrs(),
            trust: self.cluster().map(|it| it.trust(self)).unwrap_or_default(),
            kubernetes_api: listeners.map(|it| it.1).collect(),
            snapshots: self.assigned_snapshots(),
            entry_point: self.assigned_entry_point(),
            missing_host_services: self.missing_host_services(),
            maintenance: self.services_in_maintenance(),
        }
    }

    /// Computes an assignment without its stamp, and without the tables that [`AssignmentCache`]
    /// keeps. `specs` counts the node's tasks. Its cost must not depend on the number of nodes,
    /// because every pass calls it for each of them.
    fn assignment_without_tables(
        &self,
        node: NodeId,
        specs: &SpecCounts,
        volumes: &NodeVolumes,
        shared: &ClusterSettings,
        has_tunnel: bool,
    ) -> Option<Assignment> {
        let cluster = self.cluster()?;
        let this = self.node(node)?;
        let supports_host_access = cluster.level.supports(Feature::HostAccess);
        Some(Assignment {
            // Host access stays disabled below the third level, where managers can still be
            // downgraded, because the cluster setting that disables it also requires that level.
            host_access: supports_host_access && !cluster.spec.denies_task_host_access(),
            node_addresses: Vec::new(),
            local_networks: self.assigned_local_networks(node, specs),
            attachments: self.attachments.get(&node).cloned(),
            volume_transfers: self.assigned_transfers(node),
            volumes: Vec::new(),
            protection: AssignedProtection {
                backups: self.assigned_backups(node, volumes.due.iter()),
                snapshots: shared.snapshots.get(&node).cloned().unwrap_or_default(),
                ..AssignedProtection::default()
            },
            volume_retention: cluster
                .level
                .supports(Feature::VolumeRetention)
                .then(|| cluster.spec.volume_retention()),
            default_log_driver: cluster.spec.default_log_driver(),
            routing: AssignedRouting {
                settings: self.routing_settings(this),
                entry_point: shared.entry_point_of(node),
                maintenance: shared.maintenance.clone(),
                ..AssignedRouting::default()
            },
            stamp: Stamp::default(),
            cluster: cluster.id,
            node,
            role: this.spec.role,
            managers: shared.managers.clone(),
            specs: Vec::new(),
            files: self.assigned_files(specs),
            named_files: self.assigned_named_files(specs),
            selectors: Vec::new(),
            policies: Vec::new(),
            has_policies: !self.network_policies.is_empty(),
            has_namespaces: cluster.level.supports(Feature::IngressIsolation)
                && self.namespaces().nth(1).is_some(),
            manager_ports: ManagerPorts {
                api: cluster.spec.remote_api().map(|it| it.port),
                kubernetes: cluster.spec.kubernetes_api().map(|it| it.port),
            },
            node_addresses6: Vec::new(),
            logins: self.assigned_logins(node, specs, volumes),
            former_networks: Vec::new(),
            kubernetes_api: if self.is_on_pod_network(node) {
                shared.kubernetes_api.clone()
            } else {
                Vec::new()
            },
            tasks: Vec::new(),
            networks: Vec::new(),
            published: Vec::new(),
            data_path_port: cluster.data_path_port,
            data_path_addr: this.data_path_addr,
            hostname: this.description.hostname.clone(),
            tunnel: has_tunnel.then(|| own_tunnel(this)),
            members: ClusterMembers::default(),
            trust: shared.trust.clone(),
            level: cluster.level,
        })
    }

    /// Returns the addresses of the managers.
    pub fn manager_addrs(&self) -> Vec<ManagerAddr> {
        self.nodes()
            .filter(|node| node.member.is_some())
            .map(|node| ManagerAddr {
                node: node.id,
                addr: node.addr.clone(),
            })
            .collect()
    }

    /// Returns whether new connections are sent to a task.
    fn is_backend(&self, task: &Task) -> bool {
        task.is_serving() && self.is_reachable(task)
    }

    /// Unlike [`Self::is_backend`], it includes a task that listens on only some of its published ports.
    fn takes_connections(&self, task: &Task) -> bool {
        (task.is_serving() || !task.open_ports().is_empty()) && self.is_reachable(task)
    }

    fn is_reachable(&self, task: &Task) -> bool {
        self.is_on_live_node(task) || self.outlives_daemon(task)
    }

    /// Returns whether a task keeps its traffic although its node is down, because only the daemon is
    /// missing and nothing has replaced the task.
    fn outlives_daemon(&self, task: &Task) -> bool {
        let node = task.node.and_then(|node| self.node(node));
        let Some(node) = node.filter(|it| it.status.is_only_daemon_down()) else {
            return false;
        };
        let outage = node.description.condition.engine_outage.as_ref();
        // A global task is never replaced, but unless it has data, the others do its work.
        let is_needed = task.slot.node().is_none()
            || self.spec_of(task).is_some_and(|it| it.has_named_volumes());
        is_needed
            && task.is_serving()
            && !task.is_paused()
            && !self.is_strict(task)
            && outage.is_none_or(|it| it.running_tasks.contains(&task.id))
    }

    fn assigned_local_networks(&self, node: NodeId, specs: &SpecCounts) -> Vec<Arc<LocalNetwork>> {
        if self.local_networks.is_empty() {
            return Vec::new();
        }
        let live = specs.live().filter_map(|key| self.spec_by_key(key));
        let used = live.flat_map(|spec| self.local_networks_of(spec));
        let used: BTreeSet<_> = used.map(|network| network.id).collect();
        let is_used =
            |it: &&Arc<LocalNetwork>| used.contains(&it.id) || self.is_attached(node, it.id);
        self.local_networks().filter(is_used).cloned().collect()
    }
}

/// Returns a node's end of the encrypted tunnels, without its peers.
fn own_tunnel(node: &Node) -> AssignedTunnel {
    let end = node.description.tunnel.as_ref();
    AssignedTunnel {
        addr: node.tunnel_addr,
        keys: end.map_or_else(Vec::new, |end| end.keys.clone()),
        peers: Vec::new(),
    }
}
