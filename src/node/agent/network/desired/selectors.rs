//! The VIPs and published ports of selector services.

use std::net::Ipv4Addr;

use swarmr_net::balance::{DesiredBalancing, DesiredPort, DesiredVip, DesiredVipPort};
use swarmr_spec::NetworkId;
use swarmr_spec::service::Protocol;
use swarmr_state::assignment::{AssignedNetwork, AssignedSelector, Assignment, SelectorMember};

use super::{api_server, net_protocol};
use crate::network::gossip_health::Exclusions;
use crate::network::manual_endpoints::EndpointFilter;
use crate::network::resolver::DNS_PORT;

pub(crate) fn on_network(
    assignment: &Assignment,
    network: NetworkId,
) -> impl Iterator<Item = &AssignedSelector> {
    let selectors = assignment.selectors.iter().map(|it| &**it);
    selectors.filter(move |it| it.network == network)
}

/// Returns the members that get new connections, on the port at position `port` if one is given.
pub(crate) fn serving_members<'a>(
    selector: &'a AssignedSelector,
    port: Option<usize>,
    exclusions: &Exclusions,
) -> Vec<&'a SelectorMember> {
    let serving = selector.members.iter().filter(|member| {
        member.serving
            && (selector.publish_not_ready || !exclusions.unready.contains(&member.task))
            && port.is_none_or(|port| target(member, port).is_some())
    });
    exclusions.reachable(serving, |member| (member.task, member.node))
}

/// Adds the selector services of the assigned networks to `balance`.
pub(super) fn add_to(
    balance: &mut DesiredBalancing,
    assignment: &Assignment,
    exclusions: &Exclusions,
) {
    for network in &assignment.networks {
        for selector in on_network(assignment, network.id) {
            let name = format!("{} on {}", selector.name, network.name);
            for position in 0..selector.ports.len() {
                add_port(
                    balance,
                    (selector, position),
                    &name,
                    (assignment, network),
                    exclusions,
                );
            }
            let Some(address) = selector.address else {
                continue;
            };
            let mut backends = Vec::new();
            if selector.ports.is_empty() && !selector.kubernetes {
                backends.extend(
                    serving_members(selector, None, exclusions)
                        .iter()
                        .map(|it| it.address),
                );
            }
            balance.switchable.insert(address);
            balance.vips.push(DesiredVip {
                name,
                address,
                backends,
                sticky: selector.sticky,
            });
        }
    }
}

fn add_port(
    balance: &mut DesiredBalancing,
    (selector, position): (&AssignedSelector, usize),
    name: &str,
    (assignment, network): (&Assignment, &AssignedNetwork),
    exclusions: &Exclusions,
) {
    let port = &selector.ports[position];
    let protocol = net_protocol(port.protocol);
    let members = serving_members(selector, Some(position), exclusions);
    let targets = members.iter();
    let targets = targets.filter_map(|it| Some((it.address, target(it, position)?)));
    let manual = EndpointFilter::new(assignment, selector, exclusions).backends(position);
    let targets: Vec<(Ipv4Addr, u16)> = if selector.api_server {
        api_server::backends(assignment, exclusions)
    } else if selector.cluster_dns && port.port == DNS_PORT {
        vec![(network.gateway, swarmr_net::dns::LISTEN_PORT)]
    } else {
        targets.chain(manual.iter().copied()).collect()
    };
    let to_nodes = selector.api_server
        || selector.members.iter().any(|it| it.on_host)
        || manual
            .iter()
            .any(|(address, _)| !network.subnet.contains(*address));
    if let Some(published) = port.published {
        // The engine's firewall would drop packets that the kernel forwards between two hosts.
        if to_nodes && port.protocol == Protocol::Tcp {
            balance.relayed_ports.insert(published);
        }
        // Only for TCP is it known whether a task listens on IPv6.
        let takes_ipv6 = |member: &&&SelectorMember| {
            network.subnet6.is_some() && (member.takes_ipv6 || port.protocol != Protocol::Tcp)
        };
        balance.published.push(DesiredPort {
            name: selector.name.clone(),
            protocol,
            port: published,
            host_ip: None,
            target_port: port.port,
            targets: targets.clone(),
            proxy: None,
            // Without a VIP, no connections are relayed.
            service: selector.address.unwrap_or(Ipv4Addr::UNSPECIFIED),
            backends: (members.iter().map(|it| it.address))
                .chain(manual.iter().map(|(address, _)| *address))
                .collect(),
            backends6: members
                .iter()
                .filter(takes_ipv6)
                .map(|it| it.address)
                .collect(),
            sticky: selector.sticky,
            masquerade: port.masquerade,
        });
    }
    if let Some(address) = selector.address {
        balance.vip_ports.push(DesiredVipPort {
            name: name.to_owned(),
            address,
            protocol,
            port: port.port,
            backends: targets,
            to_nodes,
            sticky: selector.sticky,
        });
    }
}

/// Returns a member's port for the selector's port at `position`, or `None` if its spec does not
/// have the port's name.
pub(crate) fn target(member: &SelectorMember, position: usize) -> Option<u16> {
    member.targets.get(position).copied().flatten()
}
