//! The path from pods to the managers' Kubernetes API, through the `kubernetes` Service and the
//! workers' addresses.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use swarmr_net::balance::{AddressBlock, DesiredRedirect, DesiredRule, PortRange, Protocol};
use swarmr_spec::engine_network::bridge_name;
use swarmr_state::assignment::{AssignedSelector, Assignment};

use crate::network::gossip_health::{Exclusions, PeerFailure};

/// Returns the listeners of the managers that are in the best state that any of them is in. Gossip
/// runs in the same process as the API, so it also detects a stopped daemon.
pub(super) fn backends(assignment: &Assignment, exclusions: &Exclusions) -> Vec<(Ipv4Addr, u16)> {
    let rank = |address: Ipv4Addr| {
        let manager = assignment.managers.iter().find(|manager| {
            let parsed = manager.addr.parse::<SocketAddr>();
            parsed.is_ok_and(|it| it.ip() == IpAddr::V4(address))
        });
        match manager.and_then(|it| exclusions.silent.get(&it.node)) {
            None => 0,
            Some(PeerFailure::Suspected) => 1,
            Some(PeerFailure::Gone) => 2,
        }
    };
    let best = listeners(assignment).map(|it| rank(it.0)).min();
    listeners(assignment)
        .filter(|it| Some(rank(it.0)) == best)
        .collect()
}

/// Lets a manager answer at the API's port of each worker, where Prometheus expects a kubelet.
pub(super) fn redirect(
    assignment: &Assignment,
    exclusions: &Exclusions,
) -> Option<DesiredRedirect> {
    let service = assignment
        .selectors
        .iter()
        .find(|selector| selector.api_server)?;
    let (_, port) = listeners(assignment).next()?;
    let nodes = assignment
        .members
        .0
        .iter()
        .filter_map(|member| match member.addr?.ip() {
            IpAddr::V4(address) => Some(address),
            IpAddr::V6(_) => None,
        });
    let workers = nodes.filter(|node| listeners(assignment).all(|(manager, _)| manager != *node));
    let servers = backends(assignment, exclusions).into_iter();
    Some(DesiredRedirect {
        bridge: bridge_name(service.network),
        port,
        addresses: workers.collect(),
        servers: servers.map(|(address, _)| address).collect(),
    })
}

fn listeners(assignment: &Assignment) -> impl Iterator<Item = (Ipv4Addr, u16)> {
    assignment.kubernetes_api.iter().filter_map(|it| match it {
        SocketAddr::V4(it) => Some((*it.ip(), it.port())),
        SocketAddr::V6(_) => None,
    })
}

/// Returns the rules that lead to the managers' API if `egress` allows the address and the port of
/// `service`. Policies see only the translated address and port, which their authors may not know.
pub(super) fn implied_rules(
    assignment: &Assignment,
    service: &AssignedSelector,
    egress: &[DesiredRule],
) -> Vec<DesiredRule> {
    let allows = |rule: &DesiredRule| {
        let has_address = |vip: Ipv4Addr| rule.blocks.iter().any(|it| it.contains(vip.into()));
        let has_port = |range: &PortRange| {
            let mut ports = service.ports.iter();
            range.protocol == Protocol::Tcp
                && ports.any(|it| (range.first..=range.last).contains(&it.port))
        };
        (rule.any_peer || rule.nodes || service.address.is_some_and(has_address))
            && (rule.ports.is_empty() || rule.ports.iter().any(has_port))
    };
    if !egress.iter().any(allows) {
        return Vec::new();
    }
    let rules = listeners(assignment).map(|(address, port)| DesiredRule {
        blocks: vec![AddressBlock::single(address.into())],
        blocks_match_nodes: true,
        ports: vec![PortRange {
            protocol: Protocol::Tcp,
            first: port,
            last: port,
        }],
        ..DesiredRule::default()
    });
    rules.collect()
}
