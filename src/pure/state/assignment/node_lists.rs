//! The lists in an assignment that have an entry for each node of the cluster.
//!
//! They are the same for all nodes, so the leader computes and keeps each once. A node that joins
//! costs every other node one entry.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::NodeId;

use super::Assignment;
use super::splice::{SharedList, Splice, diff_shared, patch_shared, replace_shared};
use crate::objects::members::{ClusterMember, ClusterMembers};
use crate::objects::tunnel::TunnelPeer;
use crate::{Feature, State};

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct NodeLists {
    members: SharedList<ClusterMember>,
    addresses: SharedList<Ipv4Addr>,
    addresses6: SharedList<Ipv6Addr>,
    revoked: SharedList<NodeId>,
    /// The nodes that are on any encrypted network.
    tunnels: SharedList<TunnelPeer>,
}

impl NodeLists {
    /// Updates the lists to `state`, in which `revoked` are the nodes to reject.
    pub(super) fn update(&mut self, state: &State, revoked: Vec<NodeId>) {
        replace_shared(&mut self.members, state.cluster_members().0);
        replace_shared(&mut self.addresses, state.node_addresses());
        replace_shared(&mut self.addresses6, state.node_addresses6());
        replace_shared(&mut self.revoked, revoked);
        let encrypted = state.networks().filter(|it| it.spec.is_encrypted());
        let mut nodes = BTreeSet::new();
        nodes.extend(encrypted.flat_map(|it| it.gateways()).map(|it| it.0));
        let tunnels = nodes.into_iter().filter_map(|it| state.tunnel_peer(it));
        replace_shared(&mut self.tunnels, tunnels.collect());
    }

    /// Returns the lists for a node that is on no encrypted network.
    pub(super) fn without_tunnels(&self) -> Self {
        Self {
            tunnels: Arc::default(),
            ..self.clone()
        }
    }

    /// Copies the lists into `assignment`. `tunnel_peers` share an encrypted network with its node.
    pub(super) fn fill(&self, assignment: &mut Assignment, tunnel_peers: &BTreeSet<NodeId>) {
        assignment.members = ClusterMembers(self.members.to_vec());
        assignment.node_addresses = self.addresses.to_vec();
        assignment.node_addresses6 = self.addresses6.to_vec();
        assignment.trust.revoked = self.revoked.to_vec();
        if let Some(tunnel) = &mut assignment.tunnel {
            let all = self.tunnels.iter();
            let peers = all.filter(|it| tunnel_peers.contains(&it.node));
            tunnel.peers = peers.cloned().collect();
        }
    }
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct NodeListsDelta {
    /// Each entry is a list of one member, because that is encoded compactly.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    members: Vec<Splice<ClusterMembers>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    addresses: Vec<Splice<Ipv4Addr>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    addresses6: Vec<Splice<Ipv6Addr>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    revoked: Vec<Splice<NodeId>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tunnels: Vec<Splice<TunnelPeer>>,
}

impl NodeListsDelta {
    pub(super) fn between(old: &NodeLists, new: &NodeLists) -> Self {
        let encode_member = |it: &ClusterMember| ClusterMembers(vec![*it]);
        Self {
            members: diff_shared(&old.members, &new.members, |it| it.node, encode_member),
            addresses: diff_shared(&old.addresses, &new.addresses, |it| *it, Clone::clone),
            addresses6: diff_shared(&old.addresses6, &new.addresses6, |it| *it, Clone::clone),
            revoked: diff_shared(&old.revoked, &new.revoked, |it| *it, Clone::clone),
            tunnels: diff_shared(&old.tunnels, &new.tunnels, |it| it.node, Clone::clone),
        }
    }

    pub(super) fn patch(self, old: &NodeLists) -> Option<NodeLists> {
        Some(NodeLists {
            members: patch_shared(&old.members, self.members, |mut it| it.0.pop())?,
            addresses: patch_shared(&old.addresses, self.addresses, Some)?,
            addresses6: patch_shared(&old.addresses6, self.addresses6, Some)?,
            revoked: patch_shared(&old.revoked, self.revoked, Some)?,
            tunnels: patch_shared(&old.tunnels, self.tunnels, Some)?,
        })
    }
}

impl State {
    pub(super) fn cluster_members(&self) -> ClusterMembers {
        ClusterMembers::of(self.nodes().map(Arc::as_ref))
    }

    pub(super) fn node_addresses(&self) -> Vec<Ipv4Addr> {
        if !self.supports(Feature::HostAccess) {
            return Vec::new();
        }
        let addresses = self.nodes().flat_map(|node| {
            let reported = node.description.host_network.external_addresses();
            reported.chain([node.data_path_addr])
        });
        let floating = self.floating_ips().iter().filter_map(|it| match it {
            IpAddr::V4(address) => Some(*address),
            IpAddr::V6(_) => None,
        });
        let addresses: BTreeSet<Ipv4Addr> = addresses.chain(floating).collect();
        addresses.into_iter().collect()
    }

    pub(super) fn node_addresses6(&self) -> Vec<Ipv6Addr> {
        if self.network_policies.is_empty() {
            return Vec::new();
        }
        let reported = self
            .nodes()
            .flat_map(|it| &it.description.host_network.addresses);
        let floating = self.floating_ips().iter().copied();
        let all = reported.map(|it| it.address).chain(floating);
        let addresses = all.filter_map(|it| match it {
            IpAddr::V6(address) => Some(address),
            IpAddr::V4(_) => None,
        });
        let addresses: BTreeSet<Ipv6Addr> = addresses.collect();
        addresses.into_iter().collect()
    }

    /// Returns the other nodes that share an encrypted network with `node`.
    pub(super) fn tunnel_peers(&self, node: NodeId) -> Vec<TunnelPeer> {
        let encrypted = self.networks().filter(|it| it.spec.is_encrypted());
        let shared = encrypted.filter(|network| network.gateway(node).is_some());
        let peers: BTreeSet<NodeId> = shared
            .flat_map(|network| network.gateways())
            .map(|(peer, _)| peer)
            .filter(|peer| *peer != node)
            .collect();
        let peers = peers.into_iter();
        peers.filter_map(|peer| self.tunnel_peer(peer)).collect()
    }

    fn tunnel_peer(&self, id: NodeId) -> Option<TunnelPeer> {
        let node = self.node(id)?;
        Some(TunnelPeer {
            node: id,
            addr: node.tunnel_addr,
            data_path_addr: node.data_path_addr,
            end: node.description.tunnel.clone(),
        })
    }
}
