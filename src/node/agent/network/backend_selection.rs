//! Selects this node's load-balancing backends from a service's serving addresses, applying local
//! preference and weights.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use swarmr_spec::{NetworkId, NodeId, ServiceId};
use swarmr_state::assignment::{Assignment, NetworkEndpoint, NetworkService};

/// Services, keyed by the network on which they are visible and their ID.
pub(crate) type Services<'a> = BTreeMap<(NetworkId, ServiceId), &'a NetworkService>;

pub(crate) fn services(assignment: &Assignment) -> Services<'_> {
    let networks = assignment.networks.iter();
    let services = networks.flat_map(|network| {
        let services = network.services.iter();
        services.map(|service| ((network.id, service.service), &**service))
    });
    services.collect()
}

/// Returns the backends for connections that originate on node `local_node`. Each of the serving
/// `addresses` is repeated in proportion to its weight.
pub(crate) fn select_backends(
    addresses: Vec<Ipv4Addr>,
    service: &NetworkService,
    local_node: NodeId,
) -> Vec<Ipv4Addr> {
    let has_equal_weights = service
        .endpoints
        .iter()
        .all(|endpoint| endpoint.weight == 1);
    if has_equal_weights && !service.prefer_local {
        return addresses;
    }
    let endpoints: BTreeMap<Ipv4Addr, &NetworkEndpoint> = service
        .endpoints
        .iter()
        .map(|endpoint| (endpoint.address, endpoint))
        .collect();
    let is_local = |address: &Ipv4Addr| {
        endpoints
            .get(address)
            .is_some_and(|it| it.node == local_node)
    };
    let mut chosen = addresses;
    if service.prefer_local && chosen.iter().any(is_local) {
        chosen.retain(is_local);
    }
    let weight = |address: &Ipv4Addr| {
        let weight = endpoints.get(address).map_or(1, |it| it.weight);
        usize::from(weight.max(1))
    };
    // Use the fewest entries that keep the proportions.
    let common = chosen.iter().map(weight).fold(0, gcd).max(1);
    let repeat_by_weight =
        |address: Ipv4Addr| std::iter::repeat_n(address, weight(&address) / common);
    chosen.iter().copied().flat_map(repeat_by_weight).collect()
}

fn gcd(one: usize, other: usize) -> usize {
    match other {
        0 => one,
        _ => gcd(other, one % other),
    }
}
