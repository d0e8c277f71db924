//! Detects overlays that this node must not install, because their subnets would make addresses on
//! the host's own network unreachable.
//!
//! The scheduler does not place an overlay's tasks on a node where it conflicts. The agent checks
//! too, because its host may have changed since the assignment was made, and because older managers
//! do not check.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use swarmr_spec::{NetworkId, TaskId};
use swarmr_state::assignment::{AssignedNetwork, Assignment};
use swarmr_state::objects::host_network::{BlockedNetwork, Prefix};
use swarmr_state::objects::node::NodeDescription;

/// Returns the assigned overlays that conflict with the host, with the reasons.
///
/// An overlay that running containers already use is not listed, because removing it would
/// disconnect them. `is_running` reports whether a task's container has been started and has not
/// exited.
pub(crate) fn refused_networks(
    assignment: &Assignment,
    node: &NodeDescription,
    is_running: impl Fn(TaskId) -> bool,
) -> BTreeMap<NetworkId, String> {
    if assignment.networks.is_empty() {
        return BTreeMap::new();
    }
    let peers = peer_addresses(assignment);
    let is_in_use = |network: &AssignedNetwork| {
        let mut tasks = assignment.tasks.iter();
        let mut containers = network.containers.iter();
        containers.any(|(node, _)| *node == assignment.node)
            || tasks.any(|task| {
                task.attachments.iter().any(|it| it.network == network.id) && is_running(task.id)
            })
    };
    let refused = assignment.networks.iter().filter_map(|network| {
        let conflict = Prefix::of_network(network.subnet, network.subnet6)
            .find_map(|range| node.host_network.conflict(range, &node.engine_dns, &peers))?;
        let blocked = BlockedNetwork {
            name: network.name.clone(),
            conflict: Some(conflict),
        };
        (!is_in_use(network)).then(|| (network.id, blocked.to_string()))
    });
    refused.collect()
}

/// The assignment without the `refused` overlays.
pub(crate) fn without_refused<'a>(
    mut assignment: Cow<'a, Assignment>,
    refused: &BTreeSet<NetworkId>,
) -> Cow<'a, Assignment> {
    if !refused.is_empty() {
        let networks = &mut assignment.to_mut().networks;
        networks.retain(|network| !refused.contains(&network.id));
    }
    assignment
}

fn peer_addresses(assignment: &Assignment) -> Vec<IpAddr> {
    let members = assignment.members.0.iter();
    let control = members.filter_map(|member| Some(member.addr?.ip()));
    let plain = assignment.networks.iter().filter(|it| !it.encrypted);
    let plain = plain.flat_map(|it| &it.peers).map(|peer| peer.vtep);
    let encrypted = assignment.tunnel.iter().flat_map(|tunnel| &tunnel.peers);
    let data = plain.chain(encrypted.map(|peer| peer.data_path_addr));
    let all: BTreeSet<IpAddr> = control.chain(data.map(IpAddr::from)).collect();
    all.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::desired::tests::assignment;

    #[test]
    fn an_overlay_that_covers_the_gateway_is_refused_unless_a_container_runs_on_it() {
        let assignment = assignment();
        let mut node = NodeDescription::default();
        node.host_network.gateways = vec!["10.0.1.254".parse().unwrap()];
        let refused = refused_networks(&assignment, &node, |_| false);
        let reason = "subnet 10.0.1.0/24 of network app contains the node's gateway 10.0.1.254";
        assert_eq!(refused.values().collect::<Vec<_>>(), [reason]);
        let rest = without_refused(Cow::Borrowed(&assignment), &refused.into_keys().collect());
        assert_eq!(rest.networks, assignment.networks[1..]);
        assert!(refused_networks(&assignment, &node, |_| true).is_empty());
    }
}
