//! Checks that firewalls admit the ports in use: this host's by its rules, and other nodes' by
//! connecting to them.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::SocketAddr;

use futures::StreamExt as _;
use swarmr_net::host_firewall::{HostFirewall, Port};
use swarmr_spec::service::Protocol;
use swarmr_spec::{NodeId, Role};
use swarmr_state::assignment::Assignment;
use swarmr_state::objects::host_network::HostAddress;

use super::probes::{CONCURRENT_CONNECTIONS, Prober};
use crate::network::desired::net_protocol;

/// The ports on which a node accepts connections from other machines.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct PortsInUse {
    /// With the purpose of each.
    ports: BTreeMap<Port, &'static str>,
    /// Those of them on which clients reach the routes.
    routes: Vec<Port>,
    /// The published ports that the kernel forwards, with their targets and each interface of the
    /// entry point.
    forwarded: BTreeSet<(u16, Port, String)>,
    /// The VXLAN port inside the encrypted tunnel, if the node has peers there.
    tunnelled: Option<u16>,
    /// Whether the node shares a floating IP address with other candidates.
    uses_vrrp: bool,
}

impl PortsInUse {
    /// The published ports that the kernel forwards are not input. `host` are this host's addresses.
    fn of(assignment: &Assignment, tunnel_port: u16, host: &[HostAddress]) -> Self {
        let mut ports = BTreeMap::new();
        let networks = || assignment.networks.iter();
        let has_peers =
            |encrypted| networks().any(|it| it.encrypted == encrypted && !it.peers.is_empty());
        let members = &assignment.members.0;
        let own = members.iter().find(|it| it.node == assignment.node);
        if let Some(address) = own.and_then(|it| it.addr).filter(|_| members.len() > 1) {
            ports.insert(Port::udp(address.port()), "control plane");
        }
        if has_peers(true) {
            ports.insert(Port::udp(tunnel_port), "encrypted networks");
        }
        if has_peers(false) {
            ports.insert(Port::udp(assignment.data_path_port), "unencrypted networks");
        }
        let is_manager = assignment.role == Role::Manager;
        let served = served_ports(assignment, is_manager);
        ports.extend(served.map(|(number, purpose)| (Port::tcp(number), purpose)));
        if let Some(number) = assignment.manager_ports.api.filter(|_| is_manager) {
            ports.insert(Port::tcp(number), "remote API");
        }
        // Other nodes do not probe it, because a firewall may admit only the load balancer.
        let entry_point = &assignment.routing.entry_point;
        if let Some(number) = entry_point.ready_port {
            ports.insert(Port::tcp(number), "readiness endpoint");
        }
        let services = networks().flat_map(|network| &network.services);
        let waking = BTreeSet::from_iter(services.filter(|it| it.wakes).map(|it| it.service));
        let entrances = entrances(assignment, host);
        let mut forwarded = BTreeSet::new();
        for port in &assignment.published {
            let is_relayed = port.proxy_protocol.is_some() || waking.contains(&port.service);
            let is_loopback =
                !port.host_ips.is_empty() && port.host_ips.iter().all(|it| it.is_loopback());
            if is_relayed && !is_loopback && port.protocol == Protocol::Tcp {
                ports.insert(Port::tcp(port.published), "published port");
            }
            let target = Port {
                protocol: net_protocol(port.protocol),
                number: port.target,
            };
            for entrance in entrances.iter().filter(|_| !is_relayed) {
                if port.host_ips.is_empty() || port.host_ips.contains(&entrance.address) {
                    forwarded.insert((port.published, target, entrance.device.clone()));
                }
            }
        }
        let routing = assignment.routing.settings.iter();
        let routes = routing.flat_map(|it| [it.http_port(), it.https_port()]);
        Self {
            ports,
            routes: routes.map(Port::tcp).collect(),
            forwarded,
            tunnelled: has_peers(true).then_some(assignment.data_path_port),
            uses_vrrp: (entry_point.floating_ips.iter()).any(|it| it.candidates.len() > 1),
        }
    }

    pub(crate) fn are_routes_blocked_by(&self, firewall: &HostFirewall) -> bool {
        !firewall.closed_ports(&self.routes).is_empty()
    }

    pub(crate) fn is_forwarding_blocked_by(&self, firewall: &HostFirewall) -> bool {
        let mut forwarded = self.forwarded.iter();
        forwarded.any(|(port, target, device)| firewall.drops_published(*port, *target, device))
    }

    /// Describes what `firewall` blocks, with the commands that open it.
    pub(crate) fn blocked_by(&self, firewall: &HostFirewall) -> Vec<String> {
        let ports = Vec::from_iter(self.ports.keys().copied());
        let closed = firewall.closed_ports(&ports).into_iter().map(|closed| {
            let named = closed
                .ports
                .iter()
                .map(|port| format!("{port} ({})", self.ports[port]));
            format!(
                "the host's firewall blocks port {}: allow it with {}",
                Vec::from_iter(named).join(", "),
                closed.frontend.open_command(&closed.ports)
            )
        });
        let tunnel = self.tunnelled.into_iter().flat_map(|port| {
            firewall.closed_tunnel(port).into_iter().map(move |frontend| {
                format!(
                    "the host's firewall blocks port {port}/udp inside the encrypted tunnel: allow it with {}",
                    frontend.open_tunnel_command(port)
                )
            })
        });
        let vrrp = self.uses_vrrp.then(|| firewall.closed_vrrp());
        let vrrp = vrrp.into_iter().flatten().map(|frontend| {
            format!(
                "the host's firewall blocks VRRP (floating IP addresses): allow it with {}",
                frontend.open_vrrp_command()
            )
        });
        closed.chain(tunnel).chain(vrrp).collect()
    }
}

/// Returns where the clients of the entry point arrive: at this node's floating addresses, or else,
/// with a readiness port, at its data path address.
fn entrances(assignment: &Assignment, host: &[HostAddress]) -> Vec<HostAddress> {
    let entry_point = &assignment.routing.entry_point;
    let mut found = Vec::new();
    for floating in &entry_point.floating_ips {
        let mut candidates = floating.candidates.iter();
        let own = candidates.find(|it| it.node == assignment.node);
        found.extend(own.map(|it| HostAddress {
            address: floating.address,
            device: it.device.clone(),
        }));
    }
    if found.is_empty() && entry_point.ready_port.is_some() {
        let own = host
            .iter()
            .find(|it| it.address == assignment.data_path_addr);
        found.extend(own.cloned());
    }
    found
}

/// Returns the TCP ports that a node serves to other nodes, with their purposes.
fn served_ports(
    assignment: &Assignment,
    is_manager: bool,
) -> impl Iterator<Item = (u16, &'static str)> {
    let routing = assignment.routing.settings.iter();
    let routes = routing.flat_map(|it| {
        [
            (it.http_port(), "HTTP routes"),
            (it.https_port(), "HTTPS routes"),
        ]
    });
    let kubernetes = assignment.manager_ports.kubernetes.filter(|_| is_manager);
    routes.chain(kubernetes.map(|port| (port, "Kubernetes API")))
}

/// A TCP port of another node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RemotePort {
    /// `None` for a floating address.
    node: Option<NodeId>,
    address: SocketAddr,
    purpose: &'static str,
}

/// Returns the routes' ports at the floating addresses on this node's subnets. Firewalls often treat
/// that interface differently from the one between the nodes.
fn floating_ports(assignment: &Assignment) -> impl Iterator<Item = RemotePort> {
    let entry_point = &assignment.routing.entry_point;
    let on_link = entry_point.floating_ips.iter().filter(|floating| {
        let mut candidates = floating.candidates.iter();
        entry_point.command.is_none() && candidates.any(|it| it.node == assignment.node)
    });
    on_link.flat_map(|floating| {
        served_ports(assignment, false).map(|(port, purpose)| RemotePort {
            node: None,
            address: SocketAddr::new(floating.address, port),
            purpose,
        })
    })
}

impl Prober {
    pub(crate) fn ports_in_use(&self) -> PortsInUse {
        let assignment = self.assignment.borrow().clone();
        let host = self
            .node_description
            .borrow()
            .host_network
            .addresses
            .clone();
        assignment
            .map(|it| PortsInUse::of(&it, self.tunnel_port, &host))
            .unwrap_or_default()
    }

    /// Returns the ports of the `count` nodes that follow this one in the list of members, and
    /// those of the floating addresses.
    pub(crate) fn remote_ports(&self, count: usize) -> Vec<RemotePort> {
        let Some(assignment) = self.assignment.borrow().clone() else {
            return Vec::new();
        };
        let mut targets = Vec::new();
        for peer in self.following_members(&assignment, count) {
            let is_manager = assignment.managers.iter().any(|it| it.node == peer.node);
            targets.extend(
                served_ports(&assignment, is_manager).filter_map(|(port, purpose)| {
                    let address = SocketAddr::new(peer.addr?.ip(), port);
                    Some(RemotePort {
                        node: Some(peer.node),
                        address,
                        purpose,
                    })
                }),
            );
        }
        targets.extend(floating_ports(&assignment));
        targets
    }

    /// Describes the targets that a firewall keeps this node from. The suggested command is for
    /// this host's `firewall`, because the hosts of a cluster are usually set up alike.
    pub(crate) async fn probe_remote_ports(
        &self,
        targets: Vec<RemotePort>,
        firewall: &HostFirewall,
    ) -> Vec<String> {
        let probes = targets
            .into_iter()
            .map(|target| self.probe_remote_port(target, firewall));
        let results =
            futures::stream::iter(Vec::from_iter(probes)).buffered(CONCURRENT_CONNECTIONS);
        results.filter_map(std::future::ready).collect().await
    }

    async fn probe_remote_port(
        &self,
        target: RemotePort,
        firewall: &HostFirewall,
    ) -> Option<String> {
        let error = self.driver.connect(target.address).await?.err()?;
        // A node whose listener is not running refuses the connection, and reports that itself.
        if error.kind() == ErrorKind::ConnectionRefused {
            return None;
        }
        let port = Port::tcp(target.address.port());
        let command = firewall
            .active_frontend()
            .map(|it| it.open_command(&[port]));
        let example = command
            .map(|it| format!(", for example with {it}"))
            .unwrap_or_default();
        let owner = match target.node {
            Some(node) => format!("node {node}"),
            // An address without a holder has an alert of its own.
            None if error.kind() == ErrorKind::HostUnreachable => return None,
            None => format!("the floating address {}", target.address.ip()),
        };
        Some(format!(
            "a firewall blocks port {port} ({}) of {owner}: open it to clients and to the other nodes{example}",
            target.purpose
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_blocked_port_of_the_routes_counts_against_the_floating_addresses() {
        let in_use = PortsInUse {
            ports: BTreeMap::from([
                (Port::tcp(80), "HTTP routes"),
                (Port::tcp(443), "HTTPS routes"),
                (Port::tcp(8099), "readiness endpoint"),
            ]),
            routes: vec![Port::tcp(80), Port::tcp(443)],
            ..PortsInUse::default()
        };
        for (port, expected) in [(80, true), (443, true), (8099, false), (22, false)] {
            let rules = format!("-P INPUT ACCEPT\n-A INPUT -p tcp -m tcp --dport {port} -j DROP\n");
            let firewall = HostFirewall::parse(&rules, "");
            assert_eq!(in_use.are_routes_blocked_by(&firewall), expected, "{port}");
        }
    }
}
