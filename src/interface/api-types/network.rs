//! Network types: the response to `GET /networks`, and the body and response of `POST
//! /networks/create`.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::local_network::LocalNetworkSpec;
use swarmr_spec::nullable::{is_default, nullable};
use swarmr_spec::service::{Labels, PortConfig};
use swarmr_spec::{NetworkId, NodeId, Timestamp};
use swarmr_state::assignment::{AssignedNetwork, Assignment};
use swarmr_state::{AnyNetwork, LocalNetwork, State};

use crate::host_of;

/// The option that holds a network's VXLAN identifier.
pub const VNI_OPTION: &str = "com.docker.network.driver.overlay.vxlanid_list";

/// One network, of the cluster or of the local engine.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Network {
    pub name: String,
    pub id: String,
    pub created: Timestamp,
    /// `swarm` or `local`.
    pub scope: String,
    pub driver: String,
    #[serde(rename = "EnableIPv4", default = "yes")]
    pub enable_ipv4: bool,
    #[serde(rename = "EnableIPv6", default)]
    pub enable_ipv6: bool,
    #[serde(rename = "IPAM", default, deserialize_with = "nullable")]
    pub ipam: NetworkIpam,
    #[serde(default)]
    pub internal: bool,
    #[serde(default)]
    pub attachable: bool,
    #[serde(default)]
    pub ingress: bool,
    #[serde(default, deserialize_with = "nullable")]
    pub config_from: ConfigFrom,
    #[serde(default)]
    pub config_only: bool,
    /// The attached containers, by container ID. `null` in network lists.
    #[serde(default)]
    pub containers: Option<BTreeMap<String, EndpointResource>>,
    #[serde(default, deserialize_with = "nullable")]
    pub options: Labels,
    /// The network's labels, or `null` if it has none, as in Docker.
    #[serde(default)]
    pub labels: Option<Labels>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peers: Option<Vec<Peer>>,
    /// Present only if requested with `verbose=true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub services: Option<BTreeMap<String, ServiceInfo>>,
    /// Present when an overlay is inspected on a manager, from API 1.52.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<NetworkUsage>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkUsage {
    #[serde(rename = "IPAM", default)]
    pub ipam: IpamUsage,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct IpamUsage {
    #[serde(rename = "Subnets", default, deserialize_with = "nullable")]
    pub subnets: BTreeMap<String, SubnetUsage>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SubnetUsage {
    /// Includes the subnet's own address and its broadcast address.
    #[serde(rename = "IPsInUse", default)]
    pub in_use: u64,
    #[serde(rename = "DynamicIPsAvailable", default)]
    pub available: u64,
}

impl NetworkUsage {
    /// Covers only the IPv4 subnet, because IPv6 addresses are derived from it.
    pub fn of(network: &swarmr_state::Network) -> Self {
        let usage = SubnetUsage {
            in_use: network.held.len() as u64 + 2,
            available: network.free(),
        };
        let subnets = [(network.subnet.to_string(), usage)].into();
        Self {
            ipam: IpamUsage { subnets },
        }
    }
}

const fn yes() -> bool {
    true
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct NetworkIpam {
    #[serde(deserialize_with = "nullable")]
    pub driver: String,
    pub options: Option<Labels>,
    #[serde(deserialize_with = "nullable")]
    pub config: Vec<IpamConfig>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct IpamConfig {
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub subnet: String,
    #[serde(
        rename = "IPRange",
        deserialize_with = "nullable",
        skip_serializing_if = "is_default"
    )]
    pub ip_range: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub gateway: String,
    #[serde(
        rename = "AuxiliaryAddresses",
        deserialize_with = "nullable",
        skip_serializing_if = "is_default"
    )]
    pub auxiliary_addresses: Labels,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ConfigFrom {
    #[serde(deserialize_with = "nullable")]
    pub network: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct EndpointResource {
    pub name: String,
    #[serde(rename = "EndpointID")]
    pub endpoint_id: String,
    pub mac_address: String,
    #[serde(rename = "IPv4Address")]
    pub ipv4_address: String,
    #[serde(rename = "IPv6Address")]
    pub ipv6_address: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Peer {
    pub name: String,
    #[serde(rename = "IP")]
    pub ip: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceInfo {
    #[serde(rename = "VIP")]
    pub vip: String,
    pub ports: Vec<String>,
    #[serde(rename = "LocalLBIndex")]
    pub local_lb_index: u64,
    pub tasks: Vec<TaskInfo>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct TaskInfo {
    pub name: String,
    #[serde(rename = "EndpointID")]
    pub endpoint_id: String,
    #[serde(rename = "EndpointIP")]
    pub endpoint_ip: String,
    pub info: Labels,
}

/// The body of `POST /networks/create`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct NetworkCreate {
    #[serde(deserialize_with = "nullable")]
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub check_duplicate: bool,
    #[serde(deserialize_with = "nullable")]
    pub driver: String,
    #[serde(deserialize_with = "nullable")]
    pub scope: String,
    #[serde(rename = "EnableIPv4", skip_serializing_if = "Option::is_none")]
    pub enable_ipv4: Option<bool>,
    #[serde(rename = "EnableIPv6", deserialize_with = "nullable")]
    pub enable_ipv6: bool,
    #[serde(rename = "IPAM", skip_serializing_if = "Option::is_none")]
    pub ipam: Option<NetworkIpam>,
    #[serde(deserialize_with = "nullable")]
    pub internal: bool,
    #[serde(deserialize_with = "nullable")]
    pub attachable: bool,
    #[serde(deserialize_with = "nullable")]
    pub ingress: bool,
    #[serde(deserialize_with = "nullable")]
    pub config_only: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config_from: Option<ConfigFrom>,
    #[serde(deserialize_with = "nullable")]
    pub options: Labels,
    #[serde(deserialize_with = "nullable")]
    pub labels: Labels,
}

/// The response to creating a network.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct NetworkCreated {
    pub id: String,
    #[serde(deserialize_with = "nullable")]
    pub warning: String,
}

/// Converts an overlay network to the form used in network lists.
pub fn render(network: &swarmr_state::Network) -> Network {
    let mut options = network.spec.options.clone();
    options.insert(VNI_OPTION.to_owned(), network.vni.to_string());
    Network {
        name: network.name().to_owned(),
        id: network.id.to_string(),
        created: network.meta.created_at,
        scope: "swarm".to_owned(),
        driver: "overlay".to_owned(),
        enable_ipv4: true,
        enable_ipv6: network.subnet6.is_some(),
        ipam: NetworkIpam {
            driver: "default".to_owned(),
            options: None,
            config: ipam_configs(network),
        },
        internal: network.spec.internal,
        attachable: network.spec.attachable,
        ingress: network.spec.ingress,
        config_from: ConfigFrom::default(),
        config_only: false,
        containers: None,
        options,
        labels: (!network.spec.labels.is_empty()).then(|| network.spec.labels.clone()),
        peers: None,
        services: None,
        status: None,
    }
}

/// Converts a network to the form that `inspect` shows on node `local_node`. It includes the containers
/// on that node, the nodes on the network and, if `verbose`, the services with their virtual IPs
/// and tasks.
pub fn render_whole(
    network: &swarmr_state::Network,
    state: &State,
    local_node: Option<NodeId>,
    verbose: bool,
) -> Network {
    Network {
        containers: Some(containers(network, state, local_node)),
        peers: Some(peers(network, state)),
        services: verbose.then(|| services(network, state)),
        ..render(network)
    }
}

/// Converts an overlay network to the form that `inspect` shows on a worker, using that node's
/// assignment.
pub fn render_assigned(
    network: &swarmr_state::Network,
    assignment: &Assignment,
    verbose: bool,
) -> Network {
    let assigned = assignment.networks.iter().find(|it| it.id == network.id);
    let hosts = assigned.map(|it| hosts(it, assignment)).unwrap_or_default();
    let peers = hosts.iter().map(|(node, address)| Peer {
        name: node.to_string(),
        ip: address.to_string(),
    });
    let services = assigned.filter(|_| verbose);
    Network {
        peers: Some(peers.collect()),
        services: services.map(|it| assigned_services(it, &hosts)),
        ..render(network)
    }
}

/// Converts an overlay or node-local network to the form used in network lists.
pub fn render_any(network: &AnyNetwork) -> Network {
    match network {
        AnyNetwork::Overlay(overlay) => render(overlay),
        AnyNetwork::Local(local) => render_local(local),
    }
}

/// Describes `host`, `bridge` or `none` as a network that services can use. Its name serves as its
/// ID, because each engine has a different ID for it.
pub fn render_predefined(name: &str) -> Network {
    let network = LocalNetwork {
        id: NetworkId::from_bits(0),
        meta: swarmr_state::Meta::default(),
        spec: LocalNetworkSpec {
            name: name.to_owned(),
            driver: if name == "none" { "null" } else { name }.to_owned(),
            ..LocalNetworkSpec::default()
        },
    };
    Network {
        id: name.to_owned(),
        ..render_local(&network)
    }
}

fn render_local(network: &LocalNetwork) -> Network {
    let spec = network.spec.clone();
    let config = spec.pools.into_iter().map(|pool| IpamConfig {
        subnet: pool.subnet,
        ip_range: pool.ip_range,
        gateway: pool.gateway,
        auxiliary_addresses: pool.auxiliary_addresses,
    });
    Network {
        name: spec.name,
        id: network.id.to_string(),
        created: network.meta.created_at,
        scope: "swarm".to_owned(),
        driver: spec.driver,
        enable_ipv4: true,
        enable_ipv6: spec.enable_ipv6,
        ipam: NetworkIpam {
            driver: spec.ipam_driver,
            options: (!spec.ipam_options.is_empty()).then_some(spec.ipam_options),
            config: config.collect(),
        },
        internal: spec.internal,
        attachable: spec.attachable,
        ingress: false,
        config_from: ConfigFrom {
            network: spec.config_from,
        },
        config_only: false,
        containers: None,
        options: spec.options,
        labels: (!spec.labels.is_empty()).then_some(spec.labels),
        peers: None,
        services: None,
        status: None,
    }
}

/// The data path addresses of the nodes on a network, this one included.
fn hosts(network: &AssignedNetwork, assignment: &Assignment) -> BTreeMap<NodeId, Ipv4Addr> {
    let tunnel_peers = assignment.tunnel.iter().flat_map(|tunnel| &tunnel.peers);
    let outer: BTreeMap<_, _> = tunnel_peers
        .map(|it| (it.node, it.data_path_addr))
        .collect();
    let peers = network.peers.iter();
    let peers = peers.map(|peer| (peer.node, *outer.get(&peer.node).unwrap_or(&peer.vtep)));
    peers
        .chain([(assignment.node, assignment.data_path_addr)])
        .collect()
}

fn assigned_services(
    network: &AssignedNetwork,
    hosts: &BTreeMap<NodeId, Ipv4Addr>,
) -> BTreeMap<String, ServiceInfo> {
    let services = network.services.iter().map(|service| {
        let serving = service.endpoints.iter().filter(|it| it.serving);
        let tasks = serving.map(|endpoint| {
            let host = hosts.get(&endpoint.node).into_iter();
            TaskInfo {
                name: format!("{}.{}.{}", service.name, endpoint.slot, endpoint.task),
                endpoint_id: endpoint.task.to_string(),
                endpoint_ip: endpoint.address.to_string(),
                info: host
                    .map(|it| ("Host IP".to_owned(), it.to_string()))
                    .collect(),
            }
        });
        let vip = service.virtual_address.map(|it| it.to_string());
        let info = ServiceInfo {
            vip: vip.unwrap_or_default(),
            // Left empty: a worker's assignment lists published ports for the routing mesh, not per
            // network and service.
            ports: Vec::new(),
            local_lb_index: u64::from(network.vni),
            tasks: tasks.collect(),
        };
        (service.name.clone(), info)
    });
    services.collect()
}

/// Returns the network's address pools. The IPv4 pool comes first, because some clients read only
/// the first.
pub(crate) fn ipam_configs(network: &swarmr_state::Network) -> Vec<IpamConfig> {
    let gateway = network.subnet.host(network.gateway_offset());
    let config = IpamConfig {
        subnet: network.subnet.to_string(),
        gateway: gateway
            .map(|gateway| gateway.to_string())
            .unwrap_or_default(),
        ip_range: network.range().map(|it| it.to_string()).unwrap_or_default(),
        ..IpamConfig::default()
    };
    let config6 = network.subnet6.map(|subnet| IpamConfig {
        subnet: subnet.to_string(),
        gateway: subnet.host(1).to_string(),
        ..IpamConfig::default()
    });
    std::iter::once(config).chain(config6).collect()
}

/// Returns a task's addresses on a network in CIDR notation, with the IPv4 address first.
pub(crate) fn addresses(network: &swarmr_state::Network, address: Ipv4Addr) -> Vec<String> {
    let ipv6 = network.twin(address).zip(network.subnet6);
    let ipv6 = ipv6.map(|(ipv6, subnet)| format!("{ipv6}/{}", subnet.prefix()));
    let address = format!("{address}/{}", network.subnet.prefix());
    std::iter::once(address).chain(ipv6).collect()
}

fn containers(
    network: &swarmr_state::Network,
    state: &State,
    local_node: Option<NodeId>,
) -> BTreeMap<String, EndpointResource> {
    local_node
        .into_iter()
        .flat_map(|node| state.tasks_on(node))
        .filter(|task| !task.has_ended())
        .filter_map(|task| {
            let container = task.status.container.as_ref()?;
            let address = address_on(task, network.id)?;
            let mut addresses = addresses(network, address).into_iter();
            let endpoint = EndpointResource {
                name: crate::task::name(task, state),
                endpoint_id: task.id.to_string(),
                mac_address: String::new(),
                ipv4_address: addresses.next().unwrap_or_default(),
                ipv6_address: addresses.next().unwrap_or_default(),
            };
            Some((container.id.to_string(), endpoint))
        })
        .collect()
}

fn peers(network: &swarmr_state::Network, state: &State) -> Vec<Peer> {
    network
        .gateways()
        .filter_map(|(node, _)| state.node(node))
        .map(|node| Peer {
            name: node.id.to_string(),
            ip: host_of(&node.addr).to_owned(),
        })
        .collect()
}

fn services(network: &swarmr_state::Network, state: &State) -> BTreeMap<String, ServiceInfo> {
    state
        .services_that_may_use_network(network.id)
        .filter(|service| state.networks_of(&service.spec).contains(&network.id))
        .map(|service| {
            let tasks = state
                .tasks_of(service.id)
                .filter(|task| state.is_serving(task))
                .filter_map(|task| task_info(task, network.id, state))
                .collect();
            let info = ServiceInfo {
                vip: service
                    .endpoint
                    .virtual_addresses
                    .get(&network.id)
                    .map(ToString::to_string)
                    .unwrap_or_default(),
                ports: service.endpoint.ports.iter().map(port).collect(),
                local_lb_index: u64::from(network.vni),
                tasks,
            };
            (service.name().to_owned(), info)
        })
        .collect()
}

/// Formats a published port as Docker's `network inspect --verbose` does.
fn port(port: &PortConfig) -> String {
    format!(
        "Target: {}, Publish: {}",
        port.target_port, port.published_port
    )
}

fn task_info(task: &swarmr_state::Task, network: NetworkId, state: &State) -> Option<TaskInfo> {
    let node = task.node.and_then(|node| state.node(node))?;
    Some(TaskInfo {
        name: crate::task::name(task, state),
        endpoint_id: task.id.to_string(),
        endpoint_ip: address_on(task, network)?.to_string(),
        info: [("Host IP".to_owned(), host_of(&node.addr).to_owned())].into(),
    })
}

fn address_on(task: &swarmr_state::Task, network: NetworkId) -> Option<Ipv4Addr> {
    task.attachments
        .iter()
        .find(|attachment| attachment.network == network)
        .map(|attachment| attachment.address)
}

#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Pruned {
    pub networks_deleted: Vec<String>,
}
