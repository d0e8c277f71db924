//! The overlay networks in a node's assignment, with their peer nodes and the names, virtual IPs
//! and endpoints of their services.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::network::Subnet;
use swarmr_spec::nullable::is_default;
use swarmr_spec::service::{PortConfig, Protocol};
use swarmr_spec::subnet6::Subnet6;
use swarmr_spec::template::{TemplateFields, expand};
use swarmr_spec::{NetworkId, NetworkSpec, NodeId, ServiceId, TaskId};

use super::network_tables::NetworkMember;
use crate::objects::meta::Meta;
use crate::objects::network::{Held, Holder, Network};
use crate::objects::node::Node;
use crate::objects::service::Service;
use crate::objects::standalone::{AttachedContainer, NAME_BYTES_MAX};
use crate::objects::task::{DesiredState, Slot, Task, TaskState};
use crate::{Feature, State};

/// Length of a short container ID, which Docker displays and resolves in DNS.
pub const SHORT_ID: usize = 12;

/// One network that this node takes part in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedNetwork {
    pub id: NetworkId,
    pub name: String,
    pub vni: u32,
    pub subnet: Subnet,
    /// The IPv6 subnet, if any. Each IPv4 address has a derived address in it, at the same offset.
    #[serde(default)]
    pub subnet6: Option<Subnet6>,
    /// This node's address on the network, which is the gateway of its local containers.
    pub gateway: Ipv4Addr,
    pub internal: bool,
    pub attachable: bool,
    /// Whether it is the ingress network.
    #[serde(default)]
    pub ingress: bool,
    pub mtu: Option<u16>,
    /// Whether its traffic between nodes must use the encrypted tunnels.
    #[serde(default)]
    pub encrypted: bool,
    pub peers: Vec<Peer>,
    pub services: Vec<Arc<NetworkService>>,
    /// The addresses of tasks that have not ended and may still be reachable. Established
    /// connections to these tasks are kept, even if the tasks accept no new ones.
    pub held: Vec<Ipv4Addr>,
    /// Running standalone containers on nodes that are not down.
    #[serde(default, skip_serializing_if = "is_default")]
    pub containers: Vec<(NodeId, AttachedContainer)>,
    /// The interface addresses of peers that are behind a NAT. A peer's packets have one of these
    /// source addresses when their route bypasses the NAT.
    #[serde(default, skip_serializing_if = "is_default")]
    pub peer_sources: Vec<Ipv4Addr>,
    /// The network's definition, so that workers can answer `network inspect`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub definition: Option<(Meta, NetworkSpec)>,
    /// Empty for `default`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub namespace: String,
}

impl AssignedNetwork {
    /// Builds a `Network` from the data in the assignment. Its table of allocated addresses is
    /// empty, because the assignment does not include it.
    pub fn to_network(&self) -> Network {
        let (meta, spec) = self.definition.clone().unwrap_or_else(|| {
            let spec = NetworkSpec {
                name: self.name.clone(),
                internal: self.internal,
                attachable: self.attachable,
                ingress: self.ingress,
                ..NetworkSpec::default()
            };
            (Meta::default(), spec)
        });
        Network {
            id: self.id,
            meta,
            spec,
            subnet: self.subnet,
            subnet6: self.subnet6,
            vni: self.vni,
            held: Held::default(),
            next_offset: 0,
            layout: None,
            former_gateways: imbl::OrdMap::new(),
            former_services: imbl::OrdMap::new(),
        }
    }

    /// Returns the IPv6 address that is derived from an IPv4 address of this network.
    pub fn twin(&self, address: Ipv4Addr) -> Option<Ipv6Addr> {
        Some(self.subnet6?.host(self.subnet.offset(address)?))
    }
}

/// Another node on a network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    pub node: NodeId,
    /// Its VXLAN endpoint address, inside or outside the encrypted tunnels.
    pub vtep: Ipv4Addr,
    pub gateway: Ipv4Addr,
}

/// A service's names, virtual IP and endpoints on one network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkService {
    pub service: ServiceId,
    pub name: String,
    pub aliases: Vec<String>,
    /// `None` for `dnsrr`.
    pub virtual_address: Option<Ipv4Addr>,
    pub endpoints: Vec<NetworkEndpoint>,
    /// The target ports of its published ports.
    #[serde(default)]
    pub ports: Vec<ServicePort>,
    /// Whether each client is always routed to the same endpoint.
    #[serde(default)]
    pub sticky: bool,
    /// Whether remote endpoints are left out while a local one is serving.
    #[serde(default)]
    pub prefer_local: bool,
    /// Whether the service can scale to zero. While it has no tasks, new connections are held until
    /// one starts.
    #[serde(default, skip_serializing_if = "is_default")]
    pub wakes: bool,
    /// The stack that it belongs to.
    #[serde(default, skip_serializing_if = "is_default")]
    pub stack: Option<String>,
    /// Empty for `default`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub namespace: String,
    /// Whether its tasks are Kubernetes pods, which have no DNS names except through Services.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_workload: bool,
    /// The ports on which the specs of routes ask it for authentication, even if those routes are not in effect yet.
    #[serde(default, skip_serializing_if = "is_default")]
    pub auth_ports: Vec<u16>,
    /// The virtual IPs of the services that it has replaced.
    #[serde(default, skip_serializing_if = "is_default")]
    pub inherited_addresses: Vec<Ipv4Addr>,
    /// Whether its names lead to its starting tasks while none is serving, and each of those to itself.
    #[serde(default, skip_serializing_if = "is_default")]
    pub reaches_starting: bool,
}

impl NetworkService {
    /// Returns every address that is balanced over its tasks.
    pub fn virtual_addresses(&self) -> impl Iterator<Item = Ipv4Addr> {
        self.virtual_address
            .iter()
            .chain(&self.inherited_addresses)
            .copied()
    }
}

/// A port of a service's tasks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServicePort {
    /// The port's name. May be empty.
    pub name: String,
    pub protocol: Protocol,
    pub target: u16,
}

/// A task's endpoint on one network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkEndpoint {
    pub task: TaskId,
    pub slot: Slot,
    pub address: Ipv4Addr,
    pub node: NodeId,
    /// Whether it accepts new connections: it is running as desired and ready, on a live host.
    pub serving: bool,
    /// Its relative share of new connections.
    #[serde(default = "one")]
    pub weight: u8,
    /// Whether the task is starting or not ready: it should run and its node is up, but it does not
    /// serve.
    #[serde(default, skip_serializing_if = "is_default")]
    pub starting: bool,
    /// The host name from its spec, with placeholders expanded; empty if the spec has none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hostname: String,
    /// The short id of its container; empty until the container is created.
    #[serde(default, skip_serializing_if = "is_default")]
    pub container: String,
}

impl State {
    /// Returns the nodes that have an address on a network.
    pub(super) fn network_members(&self, network: &Network) -> Vec<NetworkMember> {
        let encrypted = network.spec.is_encrypted();
        let members = network.gateways().filter_map(|(id, gateway)| {
            let node = self.node(id)?;
            let host = &node.description.host_network;
            Some(NetworkMember {
                node: id,
                vtep: if encrypted {
                    node.tunnel_addr
                } else {
                    node.data_path_addr
                },
                gateway,
                is_blocked: !self.is_installed_on(node, network.id),
                sources: if !encrypted && host.lacks(node.data_path_addr) {
                    host.external_addresses().collect()
                } else {
                    Vec::new()
                },
            })
        });
        members.collect()
    }

    /// Returns a network without a gateway and with empty lists.
    pub(super) fn network_settings(&self, network: &Network) -> AssignedNetwork {
        AssignedNetwork {
            id: network.id,
            name: network.name().to_owned(),
            namespace: self.assigned_namespace(network.name()),
            vni: network.vni,
            subnet: network.subnet,
            subnet6: network.subnet6,
            gateway: Ipv4Addr::UNSPECIFIED,
            internal: network.spec.internal,
            attachable: network.spec.attachable,
            ingress: network.spec.ingress,
            mtu: network
                .spec
                .options
                .get("com.docker.network.driver.mtu")
                .and_then(|mtu| mtu.parse::<u16>().ok())
                .filter(|mtu| *mtu > 0),
            encrypted: network.spec.is_encrypted(),
            peer_sources: Vec::new(),
            containers: Vec::new(),
            definition: self
                .supports(Feature::StandaloneContainers)
                .then(|| (network.meta, network.spec.clone())),
            peers: Vec::new(),
            services: Vec::new(),
            held: Vec::new(),
        }
    }

    /// Returns whether a node has a network installed. If the network conflicts with the host's
    /// addresses, the node keeps it only while containers that were already attached still use it.
    fn is_installed_on(&self, node: &Node, network: NetworkId) -> bool {
        !node.blocked_networks.contains_key(&network)
            || self.is_attached(node.id, network)
            || self.tasks.uses_network(node.id, network)
    }

    pub(super) fn running_containers(
        &self,
        network: NetworkId,
    ) -> Vec<(NodeId, AttachedContainer)> {
        let is_up = |node| self.node(node).is_some_and(|node| !node.is_down());
        self.attached_to(network)
            .filter(|(node, container)| container.running && is_up(*node))
            .map(|(node, container)| (node, container.clone()))
            .collect()
    }

    /// Returns the host name from a task's spec, with placeholders expanded. Returns `None` for an
    /// invalid template, which makes the task fail on its node.
    pub(super) fn hostname_of(&self, task: &Task, node: NodeId) -> Option<String> {
        let spec = self.spec_of(task)?;
        if spec.is_workload() {
            return Some(self.pod_hostname(task));
        }
        let template = spec.hostname_template();
        let node = self.node(node).filter(|_| !template.is_empty())?;
        if !template.contains("{{") {
            return (template.len() <= NAME_BYTES_MAX).then(|| template.into_owned());
        }
        let fields = TemplateFields {
            service_id: task.service.to_string(),
            service_name: spec.name.clone(),
            service_labels: spec.labels.clone(),
            node_id: node.id.to_string(),
            node_hostname: node.description.hostname.clone(),
            node_os: node.description.os.clone(),
            node_architecture: node.description.architecture.clone(),
            task_id: task.id.to_string(),
            task_name: format!("{}.{}.{}", spec.name, task.slot, task.id),
            task_slot: task.slot.to_string(),
        };
        let hostname = expand(&template, &fields).ok();
        hostname.filter(|hostname| hostname.len() <= NAME_BYTES_MAX)
    }

    /// Returns whether established connections to a task are kept. A node that is down may only have
    /// lost its link for a moment, so its tasks keep theirs until they are replaced for good.
    pub(super) fn keeps_connections(&self, task: &Task) -> bool {
        let may_return = || {
            let node = task.node.and_then(|node| self.node(node));
            node.is_some_and(|it| it.is_down())
                && task.status.state == TaskState::Running
                && (task.is_wanted() || task.may_be_reinstated())
        };
        !task.has_ended() && (self.is_reachable(task) || may_return())
    }

    pub(super) fn live_task_addresses_on(&self, network: &Network) -> Vec<Ipv4Addr> {
        let held = network.held.iter().filter(|(_, holder)| match holder {
            Holder::Task(id) => self.task(*id).is_some_and(|it| self.keeps_connections(it)),
            _ => false,
        });
        held.filter_map(|(offset, _)| network.subnet.host(*offset))
            .collect()
    }

    /// Returns the services of a network as they are sent to its nodes, with their names and endpoints.
    pub fn services_on(&self, network: &Network) -> Vec<NetworkService> {
        let mut tasks: BTreeMap<ServiceId, Vec<(&Task, Ipv4Addr)>> = BTreeMap::new();
        for (offset, holder) in &network.held {
            let Holder::Task(id) = holder else { continue };
            if let (Some(task), Some(address)) = (self.task(*id), network.subnet.host(*offset)) {
                tasks
                    .entry(task.service)
                    .or_default()
                    .push((&**task, address));
            }
        }
        self.services()
            .filter(|service| self.service_networks(service).contains(&network.id))
            .map(|service| {
                let tasks = tasks.remove(&service.id).unwrap_or_default();
                self.network_service(network, service, &tasks)
            })
            .collect()
    }

    /// Returns one service's entry on a network. `tasks` are its tasks that have an address there,
    /// ordered by that address.
    pub(super) fn network_service(
        &self,
        network: &Network,
        service: &Service,
        tasks: &[(&Task, Ipv4Addr)],
    ) -> NetworkService {
        // The DNS names that the third level adds depend on the cluster's level. Otherwise they
        // would appear and disappear whenever a manager of another release became the leader.
        let has_new_names = self.supports(Feature::ExtendedDns);
        // Relayed published ports are reached through the virtual IP. If no task of a service
        // listens on all of its ports yet, use the tasks that listen on some of them as its
        // backends.
        let is_served = tasks.iter().any(|(task, _)| self.is_backend(task));
        let endpoints = tasks.iter().filter_map(|&(task, address)| {
            let node = task.node?;
            let starting = task.desired == DesiredState::Running
                && task.status.state <= TaskState::Running
                && !task.is_serving()
                && self.is_on_live_node(task);
            let named = has_new_names.then_some(task);
            let hostname = named.and_then(|task| self.hostname_of(task, node));
            Some(NetworkEndpoint {
                task: task.id,
                slot: task.slot,
                address,
                node,
                serving: if is_served {
                    self.is_backend(task)
                } else {
                    starting && !task.open_ports().is_empty()
                },
                weight: self.weight(task, node),
                starting: starting && has_new_names,
                hostname: hostname.unwrap_or_default(),
                container: named.map(short_container_id).unwrap_or_default(),
            })
        });
        let connections = service.spec.connections();
        NetworkService {
            service: service.id,
            name: service.name().to_owned(),
            namespace: self.assigned_namespace(service.name()),
            aliases: aliases(service, network),
            virtual_address: service.endpoint.virtual_addresses.get(&network.id).copied(),
            endpoints: endpoints.collect(),
            ports: service.endpoint.ports.iter().map(service_port).collect(),
            sticky: connections.is_some_and(|it| it.sticky),
            prefer_local: connections.is_some_and(|it| it.prefer_local),
            wakes: service.wakes(),
            reaches_starting: service.spec.readiness().is_some(),
            is_workload: service.spec.is_workload(),
            auth_ports: self.auth_ports_of(service),
            inherited_addresses: service
                .endpoint
                .inherited_addresses
                .iter()
                .filter(|(id, _)| *id == network.id)
                .map(|(_, address)| *address)
                .collect(),
            stack: service
                .spec
                .stack()
                .filter(|_| has_new_names)
                .map(str::to_owned),
        }
    }

    /// Returns a task's load-balancing weight, which is derived from its node's labels.
    pub(super) fn weight(&self, task: &Task, node: NodeId) -> u8 {
        let service = self.services.get(&task.service);
        let connections = service.and_then(|service| service.spec.connections());
        let Some((connections, node)) = connections.zip(self.node(node)) else {
            return one();
        };
        connections.weight(&node.spec.labels)
    }
}

const fn one() -> u8 {
    1
}

fn short_container_id(task: &Task) -> String {
    let container = task.status.container.as_ref();
    let id = container.map(|it| it.id.to_string()).unwrap_or_default();
    id.chars().take(SHORT_ID).collect()
}

fn service_port(port: &PortConfig) -> ServicePort {
    ServicePort {
        name: port.name.clone(),
        protocol: port.protocol,
        target: port.target_port,
    }
}

fn aliases(service: &Service, network: &Network) -> Vec<String> {
    let id = network.id.to_string();
    // On a network that the service is leaving, it keeps the aliases that it last had there.
    std::iter::once(&service.spec)
        .chain(service.specs.values().rev())
        .find(|spec| spec.networks().iter().any(|it| it.target == id))
        .unwrap_or(&service.spec)
        .networks()
        .iter()
        .filter(|attached| attached.target == id)
        .flat_map(|attached| attached.aliases.iter().cloned())
        .collect()
}
