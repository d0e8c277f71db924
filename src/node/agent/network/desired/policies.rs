//! The network policies that this node enforces.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use swarmr_net::balance::{
    AddressBlock, DesiredPartition, DesiredPolicies, DesiredPolicy, DesiredRule, PortRange,
};
use swarmr_state::assignment::{AssignedRule, Assignment, DesiredPhase};

use super::{api_server, net_protocol};

pub(super) fn of(assignment: &Assignment) -> DesiredPolicies {
    if assignment.policies.is_empty() {
        return DesiredPolicies {
            partition: ingress_partition(assignment),
            ..DesiredPolicies::default()
        };
    }
    let rules = |rules: &Vec<AssignedRule>| Vec::from_iter(rules.iter().map(rule));
    let api = assignment.selectors.iter().find(|it| it.api_server);
    let with_api = |mut egress: Vec<DesiredRule>| {
        let implied = api.map(|api| api_server::implied_rules(assignment, api, &egress));
        egress.extend(implied.into_iter().flatten());
        egress
    };
    let policies = assignment.policies.iter().map(|policy| DesiredPolicy {
        name: policy.name.clone(),
        addresses: policy.addresses.clone(),
        ingress: policy.ingress.as_ref().map(rules),
        egress: policy.egress.as_ref().map(rules).map(with_api),
    });
    // A stopped task's addresses may belong to different containers by now.
    let tasks = assignment.tasks.iter();
    let live = tasks.filter(|it| !matches!(it.want, DesiredPhase::Stopped | DesiredPhase::Removed));
    let multihomed = live.filter(|task| task.attachments.len() > 1);
    let v4 = assignment.node_addresses.iter().copied().map(IpAddr::from);
    let v6 = assignment.node_addresses6.iter().copied().map(IpAddr::from);
    DesiredPolicies {
        policies: policies.collect(),
        multihomed: multihomed
            .map(|task| task.attachments.iter().map(|it| it.address).collect())
            .collect(),
        node_addresses: v4.chain(v6).collect(),
        partition: ingress_partition(assignment),
    }
}

/// Keeps namespaces apart on `ingress`. Tasks join it for their routes and published ports, without
/// having chosen to share a network.
fn ingress_partition(assignment: &Assignment) -> Option<DesiredPartition> {
    let ingress = assignment.networks.iter().find(|it| it.ingress)?;
    if !assignment.has_namespaces {
        return None;
    }
    let specs = assignment.specs.iter();
    let namespaces = BTreeMap::from_iter(specs.map(|it| (it.service, &it.namespace)));
    let mut groups: BTreeMap<String, Vec<Ipv4Addr>> = BTreeMap::new();
    // The network does not list the tasks of a removed service, which may still be stopping. An
    // address that is not held may already belong to another task.
    let held = BTreeSet::from_iter(&ingress.held);
    for task in &assignment.tasks {
        let attachment = task.attachments.iter().find(|it| it.network == ingress.id);
        if let Some((attachment, namespace)) = attachment.zip(namespaces.get(&task.service))
            && held.contains(&attachment.address)
        {
            let group = groups.entry((*namespace).clone()).or_default();
            group.push(attachment.address);
        }
    }
    for service in &ingress.services {
        if let Some(group) = groups.get_mut(&service.namespace) {
            group.extend(service.virtual_addresses());
            group.extend(service.endpoints.iter().map(|it| it.address));
        }
    }
    Some(DesiredPartition {
        network: ingress.id.to_string(),
        groups,
    })
}

/// Returns the addresses that a policy of `assignment` selects and that policy in `in_force` does
/// not.
pub(crate) fn unprotected(
    assignment: &Assignment,
    in_force: Option<&DesiredPolicies>,
) -> BTreeSet<Ipv4Addr> {
    let in_force = in_force.into_iter().flat_map(|it| &it.policies);
    let protected =
        in_force.flat_map(|policy| policy.addresses.iter().map(|it| (&policy.name, it)));
    let protected: BTreeSet<(&String, &Ipv4Addr)> = protected.collect();
    let assigned = assignment.policies.iter();
    let selected = assigned.flat_map(|policy| policy.addresses.iter().map(|it| (&policy.name, it)));
    let lacking = selected.filter(|it| !protected.contains(it));
    lacking.map(|(_, address)| *address).collect()
}

fn rule(rule: &AssignedRule) -> DesiredRule {
    // The managers have validated the ranges. One that is invalid anyway allows nothing.
    let blocks = rule.blocks.iter().filter_map(|block| {
        AddressBlock::parse(&block.cidr, &block.except)
            .inspect_err(|error| tracing::warn!(%error, "ignoring a peer of a network policy"))
            .ok()
    });
    let ports = rule.ports.iter().map(|range| PortRange {
        protocol: net_protocol(range.protocol),
        first: range.first,
        last: range.last,
    });
    DesiredRule {
        any_peer: rule.any_peer,
        addresses: rule.addresses.clone(),
        blocks: blocks.collect(),
        blocks_match_nodes: rule.blocks_match_nodes,
        nodes: rule.nodes,
        ports: ports.collect(),
    }
}
