//! Reserving and releasing addresses for standalone containers.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use swarmr_spec::{NetworkId, NodeId};

use super::{Applied, not_found};
use crate::State;
use crate::command::Reply;
use crate::objects::network::{Holder, Network};
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::standalone::{
    ATTACHMENTS_PER_NODE_MAX, AttachRequest, AttachmentChanges, NodeAttachments, Reservation,
};
use crate::store::find::FindError;

impl State {
    pub(super) fn reserve_attachment(
        &mut self,
        index: u64,
        node: NodeId,
        request: &AttachRequest,
    ) -> Applied {
        let mut attachments = self.attachments_of(node)?;
        // If the reservation exists, this is a retry of a request whose reply was lost.
        if attachments
            .reservations
            .iter()
            .any(|it| it.id == request.id)
        {
            return Ok(Reply::Done);
        }
        if attachments.len() >= ATTACHMENTS_PER_NODE_MAX {
            return Err(invalid(format!(
                "a node can have at most {ATTACHMENTS_PER_NODE_MAX} container attachments; remove \
                 unused containers"
            )));
        }
        let network = self.attachable_network(node, &request.network)?;
        let address = match self.networks.get(&network) {
            Some(overlay) => {
                let fixed = fixed_address(overlay, request)?;
                Some(self.allocate_container_address(node, network, fixed)?)
            }
            None => None,
        };
        attachments.reservations.push(Reservation {
            id: request.id,
            network,
            address,
        });
        self.store_attachments(index, attachments);
        Ok(Reply::Done)
    }

    pub(super) fn change_attachments(
        &mut self,
        index: u64,
        node: NodeId,
        changes: AttachmentChanges,
    ) -> Applied {
        let mut attachments = self.attachments_of(node)?;
        let reservations = &mut attachments.reservations;
        reservations.retain(|it| !changes.released.contains(&it.id));
        for (network, id) in &changes.removed {
            let containers = &mut attachments.containers;
            containers.retain(|it| (&it.network, &it.id) != (network, id));
        }
        for container in changes.updated {
            let network = container.network;
            let containers = &mut attachments.containers;
            containers.retain(|it| (it.network, &it.id) != (network, &container.id));
            // Normally a reservation already holds the container's address. After the cluster was
            // restored from a backup, the address may instead be free or belong to another
            // container.
            let is_accepted = attachments.len() < ATTACHMENTS_PER_NODE_MAX
                && match (self.networks.get(&network), container.address) {
                    (Some(overlay), fixed @ Some(_)) => {
                        overlay.spec.attachable
                            && self
                                .allocate_container_address(node, network, fixed)
                                .is_ok()
                    }
                    (None, None) => self.local_networks.contains_key(&network),
                    _ => false,
                };
            if is_accepted {
                attachments.containers.push(container);
            }
        }
        self.store_attachments(index, attachments);
        Ok(Reply::Done)
    }

    /// Deletes the container attachments and reservations for which `is_gone` returns `true`.
    /// Called when a node or a network is removed.
    pub(super) fn drop_attachments(&mut self, is_gone: impl Fn(NodeId, NetworkId) -> bool) {
        let all: Vec<_> = self.attachments.values().cloned().collect();
        for attachments in all {
            let mut attachments = Arc::unwrap_or_clone(attachments);
            let node = attachments.node;
            let before = attachments.len();
            let NodeAttachments {
                reservations,
                containers,
                ..
            } = &mut attachments;
            reservations.retain(|it| !is_gone(node, it.network));
            containers.retain(|it| !is_gone(node, it.network));
            if attachments.len() != before {
                self.store_attachments(self.index, attachments);
            }
        }
    }

    fn attachments_of(&self, node: NodeId) -> Result<NodeAttachments, Rejected> {
        if !self.nodes.contains_key(&node) {
            return Err(not_found(Kind::Node, &node));
        }
        let known = self.attachments.get(&node);
        Ok(known.map_or_else(|| NodeAttachments::new(node), |it| (**it).clone()))
    }

    /// Resolves `text` to a network ID. Fails unless standalone containers on `node` may attach to
    /// that network.
    fn attachable_network(&self, node: NodeId, text: &str) -> Result<NetworkId, Rejected> {
        let network = self.find_any_network(text).map_err(|error| match error {
            FindError::NotFound { .. } => not_found(Kind::Network, &text),
            FindError::Ambiguous { .. } => invalid(error.to_string()),
        })?;
        if !network.is_attachable() {
            // Docker's clients match on "not manually attachable".
            let why = format!(
                "network {} not manually attachable; create it with --attachable",
                network.name()
            );
            return Err(Rejected::Denied { why });
        }
        let node = self.nodes.get(&node);
        match node.and_then(|node| node.blocked_networks.get(&network.id())) {
            Some(blocked) => Err(invalid(blocked.to_string())),
            None => Ok(network.id()),
        }
    }

    /// Allocates the address `fixed`, or any free address, to a standalone container on `node`.
    /// Also allocates the node's gateway address on the network if the node has none.
    ///
    /// Containers of one node may share a fixed address: Compose creates the replacement of a
    /// container before it removes the old one, and the engine lets only one of them run.
    fn allocate_container_address(
        &mut self,
        node: NodeId,
        id: NetworkId,
        fixed: Option<Ipv4Addr>,
    ) -> Result<Ipv4Addr, Rejected> {
        let network = self.networks.get_mut(&id);
        let network = network.ok_or_else(|| not_found(Kind::Network, &id))?;
        let name = network.name().to_owned();
        let subnet = network.subnet;
        let holder = Holder::Container(node);
        let offset = fixed.map(|address| {
            let offset = subnet.offset(address);
            let offset = offset.filter(|offset| *offset > 0 && subnet.host(*offset).is_some());
            offset.ok_or_else(|| {
                invalid(format!(
                    "{address} is not a host address in subnet {subnet} of network {name}"
                ))
            })
        });
        let offset = offset.transpose()?;
        match (fixed, offset.and_then(|offset| network.held.get(&offset))) {
            (Some(address), Some(known)) if *known == holder => return Ok(address),
            (Some(address), Some(_)) => {
                return Err(invalid(format!(
                    "address {address} is already in use on network {name}; choose another one"
                )));
            }
            _ => {}
        }
        let exhausted = Rejected::AddressesExhausted {
            network: name,
            subnet,
        };
        if network.free() < network.needed_by(node) {
            return Err(exhausted);
        }
        let network = Arc::make_mut(network);
        let address = match offset {
            Some(offset) => {
                network.allocate_at(offset, holder);
                fixed
            }
            None => network.hold(holder),
        };
        if network.gateway(node).is_none() {
            network.hold(Holder::Gateway(node));
        }
        address.ok_or(exhausted)
    }

    /// Replaces a node's attachment record, and releases the addresses that only the old record
    /// used.
    fn store_attachments(&mut self, index: u64, attachments: NodeAttachments) {
        let node = attachments.node;
        let used = attachments.addresses();
        let before = match attachments.len() {
            0 => self.attachments.remove(&node),
            _ => self.attachments.insert(node, Arc::new(attachments)),
        };
        let allocated = before.map(|it| it.addresses()).unwrap_or_default();
        let mut freed = BTreeSet::new();
        for (network, address) in allocated.difference(&used) {
            self.change_network(*network, |network| network.release(*address));
            freed.insert(*network);
        }
        if !freed.is_empty() {
            self.settle_gateways(&freed);
            self.touch_waiting(index);
        }
        self.touched.mark_all_assignments(index);
    }
}

/// Returns the static IPv4 address that a request specifies, either directly or through the IPv6
/// address at the same offset. Fails if the IPv6 address has no matching IPv4 address.
fn fixed_address(network: &Network, request: &AttachRequest) -> Result<Option<Ipv4Addr>, Rejected> {
    let Some(address6) = request.address6 else {
        return Ok(request.address);
    };
    let derived = network.subnet6.and_then(|subnet6| {
        let offset = address6.to_bits().checked_sub(subnet6.base().to_bits())?;
        network.subnet.host(u32::try_from(offset).ok()?)
    });
    match derived.filter(|derived| request.address.is_none_or(|fixed| fixed == *derived)) {
        Some(address) => Ok(Some(address)),
        None => Err(invalid(format!(
            "{address6} cannot be used on network {}: a container's IPv6 address has the same \
             offset in the IPv6 subnet as its IPv4 address in {}; give only --ip",
            network.name(),
            network.subnet
        ))),
    }
}

fn invalid(problem: String) -> Rejected {
    Rejected::Invalid {
        field: "network attachment".to_owned(),
        problem,
    }
}
