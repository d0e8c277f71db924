//! Floating IP addresses: the nodes that may hold one, and their reports.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use swarmr_spec::entry_point::{CANDIDATE_LABEL, CANDIDATES_MAX};
use swarmr_spec::nullable::is_default;

use super::host_network::{HostAddress, HostNetwork, Prefix};
use super::node::Node;
use crate::{Feature, State};

/// A node's report about the cluster's floating IP addresses. Empty while there are none.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct FloatingIpReport {
    /// The addresses that are on the node's interfaces.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub held: Vec<IpAddr>,
    #[serde(skip_serializing_if = "is_default")]
    pub lacks_keepalived: bool,
    /// Why keepalived does not run, or the cluster's command has not succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// A number that changes whenever the node gives up an address, if the cluster has a command.
    #[serde(skip_serializing_if = "is_default")]
    pub release_mark: u64,
}

/// A node whose network and labels let it hold an address.
#[derive(Debug, Clone, Copy)]
pub struct EligibleNode<'a> {
    pub node: &'a Node,
    /// The address from which it sends VRRP advertisements, and the interface for the floating one.
    pub source: &'a HostAddress,
}

impl EligibleNode<'_> {
    /// Returns whether the node has the programs for it.
    pub fn is_equipped(&self) -> bool {
        let description = &self.node.description;
        description.supports(Feature::FloatingIps)
            && !description.condition.floating_ips.lacks_keepalived
    }
}

impl HostNetwork {
    /// Returns the host's subnet that contains `address`, with the host's own address in it.
    pub fn subnet_of(&self, address: IpAddr) -> Option<(Prefix, &HostAddress)> {
        let own = self.addresses.iter();
        let mut own = own.filter(|it| it.address != address && it.is_external());
        own.find_map(|own| {
            // Shorter routes that contain the host's address lead through a gateway.
            let routes = self.routes.iter().filter(|it| it.device == own.device);
            let subnets = routes.map(|it| it.destination).filter(|it| {
                let (first, last) = it.bounds();
                first != last && it.contains(own.address)
            });
            let subnet = subnets.max_by_key(|it| it.length)?;
            subnet.contains(address).then_some((subnet, own))
        })
    }
}

impl State {
    /// Returns the nodes that could hold `address`, oldest first.
    pub fn eligible_nodes(&self, address: IpAddr) -> Vec<EligibleNode<'_>> {
        let present = || self.nodes().filter(|it| !it.status.has_left());
        let has_label = |node: &Node, value: &str| {
            let label = node.spec.labels.get(CANDIDATE_LABEL);
            label.is_some_and(|it| it == value)
        };
        let is_any_chosen = present().any(|it| has_label(it, "true"));
        // A provider can route an address to a node of any subnet.
        let is_routed = (self.cluster()).is_some_and(|it| it.spec.entry_point().command.is_some())
            && present().all(|it| it.description.host_network.subnet_of(address).is_none());
        let allowed = present().filter(|node| {
            has_label(node, "true") || (!is_any_chosen && !has_label(node, "false"))
        });
        let mut eligible = Vec::from_iter(allowed.filter_map(|node| {
            let source = if is_routed {
                data_path_source(node, address)?
            } else {
                node.description.host_network.subnet_of(address)?.1
            };
            Some(EligibleNode { node, source })
        }));
        eligible.sort_by_key(|it| (it.node.meta.created_at, it.node.id));
        eligible
    }

    /// Returns the nodes that run VRRP for `address`. Liveness plays no part: a node that is cut off
    /// cannot learn that it was replaced, and would claim the address beside the others.
    pub fn candidates(&self, address: IpAddr) -> Vec<EligibleNode<'_>> {
        let mut candidates = self.eligible_nodes(address);
        candidates.retain(EligibleNode::is_equipped);
        candidates.truncate(CANDIDATES_MAX);
        candidates
    }

    pub fn floating_ips(&self) -> &[IpAddr] {
        let cluster = self.cluster();
        cluster.map_or(&[], |it| &it.spec.entry_point().floating_ips)
    }

    /// Returns the name of the secret for the command that moves floating IP addresses.
    pub fn floating_ip_secret(&self) -> Option<&str> {
        self.cluster()?.spec.entry_point().secret.as_deref()
    }
}

/// Returns a node's address of the same family as `address` on the interface of its data path.
fn data_path_source(node: &Node, address: IpAddr) -> Option<&HostAddress> {
    let own = &node.description.host_network.addresses;
    let data_path = own.iter().find(|it| it.address == node.data_path_addr)?;
    if address.is_ipv4() {
        return Some(data_path);
    }
    let mut beside = own.iter().filter(|it| it.device == data_path.device);
    beside.find(|it| it.address.is_ipv6())
}
