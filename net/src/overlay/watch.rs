//! Watches link, address and route events, so that a new bridge or container port is configured
//! immediately instead of at the next periodic check.

use std::net::IpAddr;

use futures::StreamExt as _;
use rtnetlink::packet_core::NetlinkPayload;
use rtnetlink::packet_route::address::AddressMessage;
use rtnetlink::packet_route::link::{InfoKind, LinkInfo, LinkMessage};
use rtnetlink::packet_route::route::RouteProtocol;
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};
use rtnetlink::{MulticastGroup, new_multicast_connection};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::observe::{address_of, controller_of, infos_of, is_hairpin, name_of, read_bridge};
use super::{NetlinkError, ObservedBridge};

/// Maximum number of queued events. More are replaced by one [`LinkEvent::Other`].
const QUEUE_MAX: usize = 1024;
/// The start of the names that engines give to the host's end of a container's interface.
pub(super) const CONTAINER_PORT_PREFIX: &str = "veth";

/// A change of a device, as the kernel announced it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LinkEvent {
    /// A container's interface is a port of the bridge with the index `bridge`.
    PortAttached {
        name: String,
        index: u32,
        bridge: u32,
        is_hairpin: bool,
    },
    /// A container's interface is gone, or is not a port.
    PortDetached { name: String },
    /// A bridge's own settings, which the kernel repeats whenever a port comes or goes.
    Bridge {
        name: String,
        settings: Box<ObservedBridge>,
    },
    Address {
        device: u32,
        address: IpAddr,
        prefix: u8,
        exists: bool,
    },
    /// Anything else, including lost events.
    Other,
}

/// The queue of events that have not been handled.
#[derive(Debug)]
pub(crate) struct LinkEvents {
    queue: watch::Sender<Vec<LinkEvent>>,
    _connection: AbortOnDropHandle<()>,
    _reader: AbortOnDropHandle<()>,
}

impl LinkEvents {
    pub(crate) fn open() -> Result<Self, NetlinkError> {
        let groups = [
            MulticastGroup::Link,
            MulticastGroup::Ipv4Ifaddr,
            MulticastGroup::Ipv6Ifaddr,
            MulticastGroup::Ipv4Route,
        ];
        let opened = new_multicast_connection(&groups);
        let (connection, _, mut messages) = opened.map_err(NetlinkError::Socket)?;
        let connection = AbortOnDropHandle::new(tokio::spawn(connection));
        let queue = watch::Sender::new(Vec::new());
        let sender = queue.clone();
        let reader = tokio::spawn(async move {
            while let Some((message, _)) = messages.next().await {
                if let Some(event) = classify(&message.payload) {
                    sender.send_modify(|queue| enqueue(queue, event));
                }
            }
        });
        Ok(Self {
            queue,
            _connection: connection,
            _reader: AbortOnDropHandle::new(reader),
        })
    }

    /// Waits until the queue has an event.
    pub(crate) async fn changed(&self) {
        let mut queue = self.queue.subscribe();
        // This cannot fail, because `self` holds a sender.
        let _ = queue.wait_for(|events| !events.is_empty()).await;
    }

    /// Empties the queue, and returns its events in order.
    pub(crate) fn take(&self) -> Vec<LinkEvent> {
        self.queue.send_replace(Vec::new())
    }
}

fn enqueue(queue: &mut Vec<LinkEvent>, event: LinkEvent) {
    if queue.len() < QUEUE_MAX {
        queue.push(event);
    } else {
        *queue = vec![LinkEvent::Other];
    }
}

/// Returns `None` for a message that cannot concern an overlay.
fn classify(payload: &NetlinkPayload<RouteNetlinkMessage>) -> Option<LinkEvent> {
    let message = match payload {
        NetlinkPayload::InnerMessage(message) => message,
        NetlinkPayload::Overrun(_) => return Some(LinkEvent::Other),
        _ => return None,
    };
    match message {
        RouteNetlinkMessage::NewLink(link) => changed_link(link),
        RouteNetlinkMessage::DelLink(link) => Some(match container_port(link) {
            Some(name) => LinkEvent::PortDetached { name },
            None => LinkEvent::Other,
        }),
        RouteNetlinkMessage::NewAddress(message) => changed_address(message, true),
        RouteNetlinkMessage::DelAddress(message) => changed_address(message, false),
        // Overlays have only the routes that the kernel derives from their addresses.
        RouteNetlinkMessage::DelRoute(route) => {
            (route.header.protocol == RouteProtocol::Kernel).then_some(LinkEvent::Other)
        }
        _ => None,
    }
}

fn container_port(link: &LinkMessage) -> Option<String> {
    let name = name_of(link).filter(|name| name.starts_with(CONTAINER_PORT_PREFIX));
    name.map(str::to_owned)
}

fn changed_link(link: &LinkMessage) -> Option<LinkEvent> {
    if let Some(name) = container_port(link) {
        // The bridge repeats each change of a port in a message of its own family.
        if link.header.interface_family == AddressFamily::Bridge {
            return None;
        }
        return Some(match controller_of(link) {
            Some(bridge) => LinkEvent::PortAttached {
                name,
                index: link.header.index,
                bridge,
                is_hairpin: is_hairpin(link),
            },
            None => LinkEvent::PortDetached { name },
        });
    }
    let is_bridge = infos_of(link).contains(&LinkInfo::Kind(InfoKind::Bridge));
    Some(match name_of(link).filter(|_| is_bridge) {
        Some(name) => LinkEvent::Bridge {
            name: name.to_owned(),
            settings: Box::new(read_bridge(link)),
        },
        None => LinkEvent::Other,
    })
}

fn changed_address(message: &AddressMessage, exists: bool) -> Option<LinkEvent> {
    match address_of(message) {
        // The kernel gives one to every interface.
        Some(IpAddr::V6(address)) if address.is_unicast_link_local() => None,
        Some(address) => Some(LinkEvent::Address {
            device: message.header.index,
            address,
            prefix: message.header.prefix_len,
            exists,
        }),
        None => Some(LinkEvent::Other),
    }
}

#[cfg(test)]
mod tests {
    use rtnetlink::packet_route::link::LinkAttribute;

    use super::*;

    fn link(name: &str) -> LinkMessage {
        let mut link = LinkMessage::default();
        link.header.index = 9;
        link.attributes = vec![
            LinkAttribute::IfName(name.to_owned()),
            LinkAttribute::Controller(4),
        ];
        link
    }

    #[test]
    fn only_the_interfaces_of_containers_are_ports() {
        let attached = LinkEvent::PortAttached {
            name: "veth1".to_owned(),
            index: 9,
            bridge: 4,
            is_hairpin: false,
        };
        assert_eq!(changed_link(&link("veth1")), Some(attached));
        assert_eq!(changed_link(&link("swx-app")), Some(LinkEvent::Other));
        let deleted = RouteNetlinkMessage::DelLink(link("swx-app"));
        let deleted = NetlinkPayload::InnerMessage(deleted);
        assert_eq!(classify(&deleted), Some(LinkEvent::Other));
    }

    #[test]
    fn lost_events_leave_a_trace() {
        let overrun = NetlinkPayload::Overrun(Vec::new());
        assert_eq!(classify(&overrun), Some(LinkEvent::Other));
        let mut queue = Vec::new();
        for number in 0..=QUEUE_MAX {
            let name = format!("veth{number}");
            enqueue(&mut queue, LinkEvent::PortDetached { name });
        }
        assert_eq!(queue, [LinkEvent::Other]);
    }
}
