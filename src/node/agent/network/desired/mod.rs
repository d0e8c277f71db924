//! Computes the desired state of the data path (overlays, load balancing, network policies and DNS)
//! from an assignment.
//!
//! The assignment lists the serving endpoints, and this node removes those that it knows to have
//! failed ([`Exclusions`]). A dead container is removed immediately, before any manager learns of
//! it, and an unresponsive node gets no new connections.

mod api_server;
pub(crate) mod policies;
pub(crate) mod selectors;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use swarmr_net::balance::{
    DesiredBalancing, DesiredPort, DesiredVip, Protocol as NetProtocol,
    ProxyProtocol as NetProxyProtocol,
};
use swarmr_net::dns::Table;
use swarmr_net::overlay::{
    DesiredNetwork, DesiredOverlay, DesiredPeer, DesiredRemote, Mac, Subnet as NetSubnet,
    Subnet6 as NetSubnet6,
};
use swarmr_net::tunnel::{DEVICE, PrivateKey};
use swarmr_spec::NodeId;
use swarmr_spec::engine_network::bridge_name;
use swarmr_spec::extension::ProxyProtocol;
use swarmr_spec::namespace::short_name;
use swarmr_spec::network::{Subnet, TUNNEL_PORT};
use swarmr_spec::service::Protocol;
use swarmr_spec::subnet6::Subnet6;
use swarmr_state::assignment::{
    AssignedNetwork, Assignment, DesiredPhase, NetworkEndpoint, NetworkService, PublishedPort,
};

use super::gossip_health::{Exclusions, PeerFailure, endpoints, least_failed};
use super::names::NameCache;
use super::{backend_selection, path_mtu, tunnel};
use crate::network_driver::NetworkWants;

/// The path MTU to each node, in bytes.
pub type Paths = BTreeMap<NodeId, u16>;

/// The properties of a node, other than its assignment, that its data path depends on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Underlay {
    /// The MTU of overlays that specify none, in bytes: the underlay's MTU minus 50.
    pub overlay_mtu: u32,
    /// The path MTUs to other nodes, in bytes.
    pub paths: Arc<Paths>,
    /// The interface that receives packets of unencrypted overlays, or `None` for any.
    pub device: Option<String>,
    /// UDP port of the encrypted tunnels.
    pub tunnel_port: u16,
    /// This node's private tunnel keys, newest first.
    pub tunnel_keys: Vec<PrivateKey>,
    /// Whether to use user-space WireGuard even if the kernel supports it.
    pub in_user_space: bool,
    /// The node's advertised address is not on any of its interfaces.
    pub is_behind_nat: bool,
}

impl Default for Underlay {
    fn default() -> Self {
        Self {
            overlay_mtu: 1450,
            paths: Arc::default(),
            device: None,
            tunnel_port: TUNNEL_PORT,
            tunnel_keys: Vec::new(),
            in_user_space: false,
            is_behind_nat: false,
        }
    }
}

/// Removes the IPv6 subnets from an assignment if this host has no IPv6.
pub(crate) fn restrict_to_host(mut assignment: Assignment, ipv6: bool) -> Assignment {
    for network in assignment.networks.iter_mut().filter(|_| !ipv6) {
        network.subnet6 = None;
    }
    assignment
}

/// Returns the desired state of the data path. Endpoints that `exclusions` excludes get no connections,
/// even if the managers still list them as serving.
pub(crate) fn desired_state(
    assignment: &Assignment,
    exclusions: &Exclusions,
    underlay: &Underlay,
    names: &mut NameCache,
) -> NetworkWants {
    let mut balance = balancing(assignment, exclusions, underlay);
    selectors::add_to(&mut balance, assignment, exclusions);
    NetworkWants {
        tunnel: tunnel::want(assignment, underlay),
        overlay: DesiredOverlay {
            networks: assignment
                .networks
                .iter()
                .map(|network| overlay(network, assignment, underlay))
                .collect(),
        },
        balance,
        policies: policies::of(assignment),
        restore_engine_rules: !assignment.networks.is_empty() || !assignment.tasks.is_empty(),
        dns: Table {
            networks: names.update(assignment, exclusions),
            callers: callers(assignment),
            ..Table::default()
        },
    }
}

/// Returns the load balancing of services.
fn balancing(
    assignment: &Assignment,
    exclusions: &Exclusions,
    underlay: &Underlay,
) -> DesiredBalancing {
    let dead = addresses_of(assignment, |endpoint| {
        exclusions.dead.contains(&endpoint.task)
    });
    let unready = addresses_of(assignment, |it| exclusions.unready.contains(&it.task));
    let on_failed_nodes =
        endpoints(assignment).filter_map(|it| Some((it.address, peer_failure(it, exclusions)?)));
    let excluded = ExcludedAddresses {
        unusable: &dead | &unready,
        on_failed_nodes: on_failed_nodes.collect(),
    };
    let services = backend_selection::services(assignment);
    DesiredBalancing {
        vips: assignment
            .networks
            .iter()
            .flat_map(|network| vips(network, assignment.node, exclusions))
            .collect(),
        published: assignment
            .published
            .iter()
            .flat_map(|port| {
                let service = services.get(&(port.network, port.service));
                expand_host_ips(
                    port,
                    published(port, &excluded, service.copied(), assignment.node),
                )
            })
            .collect(),
        switchable: vips_with_failed_nodes(&services, exclusions),
        held: assignment
            .networks
            .iter()
            .flat_map(|network| &network.held)
            .filter(|address| !dead.contains(address) && !exclusions.abandoned.contains(address))
            .copied()
            .collect(),
        waking: assignment
            .networks
            .iter()
            .flat_map(|network| &network.services)
            .filter(|service| service.wakes)
            .flat_map(|service| service.virtual_addresses())
            .collect(),
        proxy_ports: (assignment.routing.settings.iter())
            .flat_map(|settings| [settings.http_port(), settings.https_port()])
            .collect(),
        host_access: assignment.host_access,
        node_addresses: assignment.node_addresses.clone(),
        tunnel_ports: vec![assignment.data_path_port, underlay.tunnel_port],
        redirect: api_server::redirect(assignment, exclusions),
        ..DesiredBalancing::default()
    }
}

/// Returns the VIPs with an endpoint on an unresponsive node. The leader may never replace it, and a
/// UDP sender that never pauses would stay with it.
fn vips_with_failed_nodes(
    services: &backend_selection::Services<'_>,
    exclusions: &Exclusions,
) -> BTreeSet<Ipv4Addr> {
    let has_failed = |endpoint: &NetworkEndpoint| peer_failure(endpoint, exclusions).is_some();
    services
        .values()
        .filter(|service| service.endpoints.iter().any(has_failed))
        .flat_map(|service| service.virtual_addresses())
        .collect()
}

fn addresses_of(
    assignment: &Assignment,
    predicate: impl Fn(&NetworkEndpoint) -> bool,
) -> BTreeSet<Ipv4Addr> {
    endpoints(assignment)
        .filter(|endpoint| predicate(endpoint))
        .map(|endpoint| endpoint.address)
        .collect()
}

fn overlay(
    network: &AssignedNetwork,
    assignment: &Assignment,
    underlay: &Underlay,
) -> DesiredNetwork {
    let vteps: BTreeMap<NodeId, Ipv4Addr> = network
        .peers
        .iter()
        .map(|peer| (peer.node, peer.vtep))
        .collect();
    DesiredNetwork {
        id: network.id.to_string(),
        bridge: bridge_name(network.id),
        vni: network.vni,
        port: assignment.data_path_port,
        local_vtep: local_vtep(network, assignment, underlay),
        peer_sources: network.peer_sources.clone(),
        underlay: if network.encrypted {
            Some(DEVICE.to_owned())
        } else {
            underlay.device.clone()
        },
        mtu: path_mtu::vxlan_mtu(network, underlay),
        path_mtu: path_mtu::narrow_path_mtu(network, underlay),
        subnet: net_subnet(network.subnet),
        subnet6: network.subnet6.map(net_subnet6),
        gateway: network.gateway,
        peers: network
            .peers
            .iter()
            .map(|peer| DesiredPeer {
                vtep: peer.vtep,
                gateway: peer.gateway,
            })
            .collect(),
        remotes: network
            .services
            .iter()
            .flat_map(|service| &service.endpoints)
            .filter_map(|endpoint| {
                let vtep = vteps.get(&endpoint.node)?;
                Some(DesiredRemote::new(endpoint.address, *vtep))
            })
            .chain(network.containers.iter().filter_map(|(node, container)| {
                let remote = DesiredRemote::new(container.address?, *vteps.get(node)?);
                let mac = container.mac.map_or(remote.mac, Mac);
                Some(DesiredRemote { mac, ..remote })
            }))
            .collect(),
        vips: network
            .services
            .iter()
            .flat_map(|service| service.virtual_addresses())
            .chain(selectors::on_network(assignment, network.id).filter_map(|it| it.address))
            .collect(),
        internal: network.internal,
    }
}

/// Returns the local VXLAN address. Without a tunnel, an encrypted network has none and cannot
/// send.
fn local_vtep(network: &AssignedNetwork, assignment: &Assignment, underlay: &Underlay) -> Ipv4Addr {
    match (network.encrypted, &assignment.tunnel) {
        // The kernel chooses the source address, and the NAT translates it.
        (false, _) if underlay.is_behind_nat => Ipv4Addr::UNSPECIFIED,
        (false, _) => assignment.data_path_addr,
        (true, Some(tunnel)) => tunnel.addr,
        (true, None) => Ipv4Addr::UNSPECIFIED,
    }
}

pub(crate) fn net_subnet(subnet: Subnet) -> NetSubnet {
    NetSubnet::new(subnet.base(), subnet.prefix())
        .expect("both subnet types allow prefixes up to 32")
}

pub(crate) const fn net_protocol(protocol: Protocol) -> NetProtocol {
    match protocol {
        Protocol::Tcp => NetProtocol::Tcp,
        Protocol::Udp => NetProtocol::Udp,
        Protocol::Sctp => NetProtocol::Sctp,
    }
}

fn net_subnet6(subnet: Subnet6) -> NetSubnet6 {
    NetSubnet6::new(subnet.base(), subnet.prefix())
        .expect("both subnet types allow prefixes up to 128")
}

/// Returns the failure state of an endpoint's node, or `None` if it is responsive.
pub(crate) fn peer_failure(
    endpoint: &NetworkEndpoint,
    exclusions: &Exclusions,
) -> Option<PeerFailure> {
    exclusions.silent.get(&endpoint.node).copied()
}

pub(crate) fn serving_addresses(
    service: &NetworkService,
    exclusions: &Exclusions,
) -> Vec<Ipv4Addr> {
    let endpoints = service.endpoints.iter();
    let serving = endpoints.filter(|it| it.serving && !exclusions.unready.contains(&it.task));
    let best = exclusions.reachable(serving, |endpoint| (endpoint.task, endpoint.node));
    best.into_iter().map(|endpoint| endpoint.address).collect()
}

/// Returns whether a task is starting or not ready, and still there.
pub(crate) fn is_starting(endpoint: &NetworkEndpoint, exclusions: &Exclusions) -> bool {
    let is_unready = endpoint.serving && exclusions.unready.contains(&endpoint.task);
    (endpoint.starting || is_unready)
        && !exclusions.dead.contains(&endpoint.task)
        && peer_failure(endpoint, exclusions) != Some(PeerFailure::Gone)
}

/// Returns the tasks that a service's name leads to. While none serves, those are the starting ones if
/// the service asks for that, or if the name is their host name too, by which the members of a quorum
/// meet. DNS still answers with the VIP, because a client such as nginx keeps the first address that
/// it gets.
pub(crate) fn named_addresses(service: &NetworkService, exclusions: &Exclusions) -> Vec<Ipv4Addr> {
    let serving = serving_addresses(service, exclusions);
    if !serving.is_empty() || service.wakes || service.is_workload {
        return serving;
    }
    let own = [
        service.name.as_str(),
        short_name(&service.namespace, &service.name),
    ];
    let is_service_name = |hostname: &str| {
        let aliases = service.aliases.iter().map(String::as_str);
        aliases
            .chain(own)
            .any(|it| it.eq_ignore_ascii_case(hostname))
    };
    // Nothing answers at the address of a task that has no container yet.
    let is_named = |it: &NetworkEndpoint| {
        (service.reaches_starting && !it.container.is_empty()) || is_service_name(&it.hostname)
    };
    let endpoints = service.endpoints.iter();
    endpoints
        .filter(|it| is_starting(it, exclusions) && is_named(it))
        .map(|it| it.address)
        .collect()
}

fn vips<'a>(
    network: &'a AssignedNetwork,
    local_node: NodeId,
    exclusions: &'a Exclusions,
) -> impl Iterator<Item = DesiredVip> + 'a {
    network.services.iter().flat_map(move |service| {
        service.virtual_addresses().map(move |address| DesiredVip {
            name: format!("{} on {}", service.name, network.name),
            address,
            backends: backend_selection::select_backends(
                named_addresses(service, exclusions),
                service,
                local_node,
            ),
            sticky: service.sticky,
        })
    })
}

/// [`Exclusions`] by address, for published ports, whose backends name neither task nor node.
struct ExcludedAddresses {
    unusable: BTreeSet<Ipv4Addr>,
    on_failed_nodes: BTreeMap<Ipv4Addr, PeerFailure>,
}

fn published(
    port: &PublishedPort,
    excluded: &ExcludedAddresses,
    service: Option<&NetworkService>,
    local_node: NodeId,
) -> DesiredPort {
    let backends = port.backends.iter().copied();
    let usable = backends.filter(|it| !excluded.unusable.contains(it));
    let best = least_failed(usable, |it| excluded.on_failed_nodes.get(it).copied());
    let backends = match service {
        Some(service) => backend_selection::select_backends(best, service, local_node),
        None => best,
    };
    let takes_ipv6: BTreeSet<&Ipv4Addr> = port.backends6.iter().collect();
    let ipv6_backends = backends.iter().filter(|it| takes_ipv6.contains(it));
    // Relayed connections go through the VIP, which may lead to tasks that are not ready.
    let is_closed = |it: &NetworkService| backends.is_empty() && it.reaches_starting && !it.wakes;
    let relayed_to = service.filter(|it| !is_closed(it));
    DesiredPort {
        name: port.service_name.clone(),
        protocol: net_protocol(port.protocol),
        port: port.published,
        host_ip: None,
        target_port: port.target,
        targets: Vec::new(),
        proxy: port.proxy_protocol.map(|version| match version {
            ProxyProtocol::V1 => NetProxyProtocol::V1,
            ProxyProtocol::V2 => NetProxyProtocol::V2,
        }),
        // Without a VIP, no connections are relayed.
        service: relayed_to
            .and_then(|service| service.virtual_address)
            .unwrap_or(Ipv4Addr::UNSPECIFIED),
        backends6: ipv6_backends.copied().collect(),
        backends,
        sticky: service.is_some_and(|service| service.sticky),
        masquerade: port.masquerade,
    }
}

/// Expands a port that is bound to specific host addresses into one entry per address.
fn expand_host_ips(port: &PublishedPort, desired_port: DesiredPort) -> Vec<DesiredPort> {
    match &port.host_ips[..] {
        [] => vec![desired_port],
        ips => {
            let at = |ip: &IpAddr| DesiredPort {
                host_ip: Some(*ip),
                ..desired_port.clone()
            };
            ips.iter().map(at).collect()
        }
    }
}

/// Maps each address of a local task to all networks that the task is attached to.
fn callers(assignment: &Assignment) -> BTreeMap<Ipv4Addr, Vec<String>> {
    let mut callers = BTreeMap::new();
    // A stopped task stays in the assignment as task history, and a live task may have reused its
    // address. Insert the live tasks last, so that they overwrite such entries.
    let (stopped, live): (Vec<_>, Vec<_>) = assignment
        .tasks
        .iter()
        .partition(|task| matches!(task.want, DesiredPhase::Stopped | DesiredPhase::Removed));
    for task in stopped.into_iter().chain(live) {
        let networks: Vec<String> = task
            .attachments
            .iter()
            .map(|attachment| attachment.network.to_string())
            .collect();
        for attachment in &task.attachments {
            callers.insert(attachment.address, networks.clone());
        }
    }
    callers
}

#[cfg(test)]
pub(crate) mod tests;
