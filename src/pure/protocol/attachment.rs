//! The result of reserving an address for a standalone container, passed from the agent to the API.

use std::any::Any;
use std::net::{Ipv4Addr, Ipv6Addr};

use swarmr_spec::engine_network::engine_name;
use swarmr_state::Rejected;
use swarmr_state::assignment::Assignment;
use swarmr_state::objects::standalone::Reservation;

/// Why a container cannot be attached to a network.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AttachError {
    /// The cluster has no network of this name. The node's engine may still have one.
    #[error("the cluster has no such network")]
    NoSuchNetwork,
    #[error(transparent)]
    Rejected(Rejected),
    /// No manager answered, or the node could not install the network.
    #[error("{0}")]
    Unavailable(String),
}

/// A reservation for one container on a network that is ready on this node. The reservation is
/// released when this value is dropped, unless a container uses the address by then.
#[derive(Debug)]
pub struct ReservedAttachment {
    pub engine_name: String,
    /// `None` on a node-local network, where the engine assigns the address.
    pub overlay: Option<OverlayAddress>,
    _pending: Box<dyn Any + Send + Sync>,
}

/// A container's address on an overlay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OverlayAddress {
    pub address: Ipv4Addr,
    pub address6: Option<Ipv6Addr>,
    /// The node's address on the overlay, where its resolver listens.
    pub gateway: Ipv4Addr,
    pub internal: bool,
}

impl ReservedAttachment {
    #[doc(hidden)]
    pub fn for_test(engine_name: &str, overlay: Option<OverlayAddress>) -> Self {
        Self {
            engine_name: engine_name.to_owned(),
            overlay,
            _pending: Box::new(()),
        }
    }

    /// Builds the attachment for a reservation. Returns `None` if the assignment lacks the reserved
    /// network. `pending` is kept alive until the returned value is dropped.
    pub fn new(
        assignment: &Assignment,
        reservation: Reservation,
        pending: Box<dyn Any + Send + Sync>,
    ) -> Option<Self> {
        let (engine_name, overlay) = match reservation.address {
            Some(address) => {
                let mut networks = assignment.networks.iter();
                let network = networks.find(|it| it.id == reservation.network)?;
                let overlay = OverlayAddress {
                    address,
                    address6: network.twin(address),
                    gateway: network.gateway,
                    internal: network.internal,
                };
                let name = engine_name(&network.name, network.id, network.internal);
                (name, Some(overlay))
            }
            None => {
                let mut networks = assignment.local_networks.iter();
                let network = networks.find(|it| it.id == reservation.network)?;
                (network.engine_name(), None)
            }
        };
        Some(Self {
            engine_name,
            overlay,
            _pending: pending,
        })
    }
}
