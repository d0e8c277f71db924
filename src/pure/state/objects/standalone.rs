//! Standalone containers (those that are not tasks) on attachable networks.
//!
//! A node first reserves an address, then creates the container, and finally reports the container
//! and releases the reservation. The node's engine is the source of truth: the address stays
//! allocated until the node reports that the container is gone.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};
use swarmr_spec::{NetworkId, NodeId, RequestId};

use crate::State;

/// The most containers and reservations that one node may have on attachable networks.
pub const ATTACHMENTS_PER_NODE_MAX: usize = 2_048;
/// The most DNS names of one container on one network.
pub const NAMES_MAX: usize = 32;
/// The longest DNS name, in bytes.
pub const NAME_BYTES_MAX: usize = 253;
/// The most containers in one [`AttachmentChanges`], so that it fits into a worker's request.
pub const CHANGES_MAX: usize = 6;

/// The reservations and containers of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAttachments {
    pub node: NodeId,
    pub reservations: Vec<Reservation>,
    pub containers: Vec<AttachedContainer>,
}

/// A node's request to attach a container to a network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttachRequest {
    /// An ID that the node chooses, so that a retried request reserves only one address.
    pub id: RequestId,
    /// The network's name or id.
    pub network: String,
    /// The fixed addresses that the user requested.
    pub address: Option<Ipv4Addr>,
    pub address6: Option<Ipv6Addr>,
}

/// An address that is held for a container that does not exist yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reservation {
    pub id: RequestId,
    pub network: NetworkId,
    /// `None` on a node-local network.
    pub address: Option<Ipv4Addr>,
}

/// One container on one network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttachedContainer {
    pub id: String,
    pub network: NetworkId,
    /// `None` on a node-local network.
    pub address: Option<Ipv4Addr>,
    /// The container's MAC address, if it differs from the one that is derived from its IP address.
    pub mac: Option<[u8; 6]>,
    /// The container's name, followed by its short id, host name and aliases.
    pub names: Vec<String>,
    pub running: bool,
}

/// The differences between a node's engine and the cluster's record of it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AttachmentChanges {
    /// New and changed containers.
    pub updated: Vec<AttachedContainer>,
    /// The containers that were removed or detached, by network and container ID.
    pub removed: Vec<(NetworkId, String)>,
    pub released: Vec<RequestId>,
}

impl AttachedContainer {
    pub fn name(&self) -> &str {
        self.names.first().unwrap_or(&self.id)
    }
}

impl AttachmentChanges {
    pub const fn is_empty(&self) -> bool {
        self.updated.is_empty() && self.removed.is_empty() && self.released.is_empty()
    }

    /// Returns whether the changes are within the size limits, which a well-behaved agent never
    /// exceeds.
    pub fn is_within_limits(&self) -> bool {
        let fits = |container: &AttachedContainer| {
            let mut texts = container.names.iter().chain([&container.id]);
            container.names.len() <= NAMES_MAX && texts.all(|it| it.len() <= NAME_BYTES_MAX)
        };
        self.updated.len() + self.removed.len() <= CHANGES_MAX && self.updated.iter().all(fits)
    }
}

impl NodeAttachments {
    pub const fn new(node: NodeId) -> Self {
        Self {
            node,
            reservations: Vec::new(),
            containers: Vec::new(),
        }
    }

    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub const fn len(&self) -> usize {
        self.reservations.len() + self.containers.len()
    }

    /// Returns the networks of the node's reservations and containers, possibly with duplicates.
    pub fn networks(&self) -> impl Iterator<Item = NetworkId> {
        let reserved = self.reservations.iter().map(|it| it.network);
        reserved.chain(self.containers.iter().map(|it| it.network))
    }

    /// Returns the overlay addresses of the node's reservations and containers.
    pub fn addresses(&self) -> BTreeSet<(NetworkId, Ipv4Addr)> {
        let reserved = self.reservations.iter().map(|it| (it.network, it.address));
        let used = self.containers.iter().map(|it| (it.network, it.address));
        let all = reserved.chain(used);
        all.filter_map(|(network, address)| Some((network, address?)))
            .collect()
    }
}

impl State {
    /// The standalone containers on a network, with their nodes.
    pub fn attached_to(
        &self,
        network: NetworkId,
    ) -> impl Iterator<Item = (NodeId, &AttachedContainer)> {
        self.attachments.values().flat_map(move |node| {
            let containers = node.containers.iter();
            let containers = containers.filter(move |it| it.network == network);
            containers.map(|container| (node.node, container))
        })
    }

    /// Returns a description of a standalone container that prevents the removal of a network, if
    /// there is one. As in Docker Swarm, stopped containers do not prevent it.
    pub fn standalone_user_of(&self, network: NetworkId) -> Option<String> {
        self.attachments.values().find_map(|attachments| {
            let node = self.node(attachments.node)?;
            let hostname = &node.description.hostname;
            let mut containers = attachments.containers.iter();
            let mut reservations = attachments.reservations.iter();
            match containers.find(|it| it.network == network && it.running) {
                Some(container) => {
                    Some(format!("container {} on node {hostname}", container.name()))
                }
                None => reservations
                    .any(|it| it.network == network)
                    .then(|| format!("a container that is being created on node {hostname}")),
            }
        })
    }

    /// Whether a node has a standalone container or a reservation on a network.
    pub(crate) fn is_attached(&self, node: NodeId, network: NetworkId) -> bool {
        let attachments = self.attachments.get(&node);
        attachments.is_some_and(|it| it.networks().any(|used| used == network))
    }
}
