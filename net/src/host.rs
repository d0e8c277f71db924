//! The host's own addresses and routes, read through netlink.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _};
use rtnetlink::packet_core::NetlinkPayload;
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::address::{AddressAttribute, AddressMessage};
use rtnetlink::packet_route::link::{LinkAttribute, LinkMessage};
use rtnetlink::packet_route::route::{RouteAddress, RouteAttribute, RouteMessage, RouteType};
use rtnetlink::{Handle, MulticastGroup, RouteMessageBuilder};
pub use swarmr_net_core::Address;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use crate::overlay::NetlinkError;

const DEADLINE: Duration = Duration::from_secs(10);
/// Maximum number of routes kept per address family. A BGP router has far more, but those are
/// public ranges, which do not conflict with overlay subnets.
const ROUTES_MAX: usize = 16_384;
/// Name prefixes of the bridges, tunnels and VXLAN devices of the overlays.
const OVERLAY_DEVICES: [&str; 2] = ["swr-", "swx-"];

/// A route of any routing table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    /// `None` for a default route.
    pub destination: Option<(IpAddr, u8)>,
    pub gateways: Vec<IpAddr>,
    /// Empty for a route with several next hops or none.
    pub device: String,
}

/// The host's addresses and routes, without those of the overlays' devices.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostTables {
    pub addresses: Vec<Address>,
    pub routes: Vec<Route>,
}

/// Reads the tables of the calling thread's network namespace, and notices when they change.
#[derive(Debug)]
pub struct HostMonitor {
    handle: Handle,
    changes: watch::Receiver<()>,
    _tasks: [AbortOnDropHandle<()>; 3],
}

impl HostMonitor {
    /// Must be called in a tokio runtime.
    pub fn open() -> Result<Self, NetlinkError> {
        let (requests, handle, _) = rtnetlink::new_connection().map_err(NetlinkError::Socket)?;
        // IPv6 events are left out: every container interface causes several.
        let groups = [MulticastGroup::Ipv4Ifaddr, MulticastGroup::Ipv4Route];
        let events = rtnetlink::new_multicast_connection(&groups);
        let (events, _, mut messages) = events.map_err(NetlinkError::Socket)?;
        let (changed, changes) = watch::channel(());
        let reader = async move {
            while let Some((message, _)) = messages.next().await {
                if !is_left_out(&message.payload) {
                    changed.send_replace(());
                }
            }
        };
        let tasks = [
            tokio::spawn(requests),
            tokio::spawn(events),
            tokio::spawn(reader),
        ];
        Ok(Self {
            handle,
            changes,
            _tasks: tasks.map(AbortOnDropHandle::new),
        })
    }

    /// Waits until an IPv4 address or route has changed since the last [`read`](Self::read).
    pub async fn changed(&mut self) {
        if self.changes.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    pub async fn read(&mut self) -> Result<HostTables, NetlinkError> {
        self.changes.mark_unchanged();
        let read = tokio::time::timeout(DEADLINE, read_tables(&self.handle)).await;
        read.map_err(|_| NetlinkError::TimedOut)?
    }
}

/// Returns whether an event is about something that [`HostTables`] leaves out, such as the VIP of a
/// new service and its local route.
fn is_left_out(event: &NetlinkPayload<RouteNetlinkMessage>) -> bool {
    use RouteNetlinkMessage::{DelAddress, DelRoute, NewAddress, NewRoute};
    match event {
        NetlinkPayload::InnerMessage(NewAddress(address) | DelAddress(address)) => {
            let mut attributes = address.attributes.iter();
            attributes.any(|it| matches!(it, AddressAttribute::Label(name) if is_overlay(name)))
        }
        NetlinkPayload::InnerMessage(NewRoute(route) | DelRoute(route)) => {
            route.header.kind == RouteType::Local
        }
        _ => false,
    }
}

pub(crate) fn is_overlay(device: &str) -> bool {
    OVERLAY_DEVICES.iter().any(|it| device.starts_with(it))
}

async fn read_tables(handle: &Handle) -> Result<HostTables, NetlinkError> {
    let links: Vec<LinkMessage> = handle.link().get().execute().try_collect().await?;
    let names: BTreeMap<u32, &str> = links.iter().filter_map(name_of).collect();
    let addresses: Vec<_> = handle.address().get().execute().try_collect().await?;
    let addresses = addresses.iter().filter_map(|it| address(it, &names));
    let mut routes = Vec::new();
    for family in [
        RouteMessageBuilder::<Ipv4Addr>::new().build(),
        RouteMessageBuilder::<Ipv6Addr>::new().build(),
    ] {
        let mut messages = handle.route().get(family).execute();
        let max_routes = routes.len() + ROUTES_MAX;
        // The dump is read to its end, so that the socket is free for the next request.
        while let Some(message) = messages.try_next().await? {
            if routes.len() < max_routes {
                routes.extend(route(&message, &names));
            }
        }
    }
    Ok(HostTables {
        addresses: addresses.collect(),
        routes,
    })
}

fn name_of(link: &LinkMessage) -> Option<(u32, &str)> {
    link.attributes.iter().find_map(|it| match it {
        LinkAttribute::IfName(name) => Some((link.header.index, name.as_str())),
        _ => None,
    })
}

/// Returns the name of the device at `index`. Returns `None` for an overlay's device, and for a
/// device that appeared after the links were read.
fn host_device(index: u32, names: &BTreeMap<u32, &str>) -> Option<String> {
    let name = names.get(&index)?;
    (!is_overlay(name)).then(|| (*name).to_owned())
}

fn address(message: &AddressMessage, names: &BTreeMap<u32, &str>) -> Option<Address> {
    // On a point-to-point IPv4 link, `Address` is the other end.
    let address = message.attributes.iter().find_map(|it| match it {
        AddressAttribute::Local(address) | AddressAttribute::Address(address @ IpAddr::V6(_)) => {
            Some(*address)
        }
        _ => None,
    })?;
    let device = host_device(message.header.index, names)?;
    Some(Address { address, device })
}

fn route(message: &RouteMessage, names: &BTreeMap<u32, &str>) -> Option<Route> {
    // Other route types describe the host's own addresses, or ranges that the host cannot reach
    // anyway.
    if message.header.kind != RouteType::Unicast {
        return None;
    }
    let mut route = Route {
        destination: None,
        gateways: Vec::new(),
        device: String::new(),
    };
    for attribute in &message.attributes {
        match attribute {
            RouteAttribute::Destination(address) => {
                route.destination = Some((ip(address)?, message.header.destination_prefix_length));
            }
            RouteAttribute::Oif(index) => route.device = host_device(*index, names)?,
            RouteAttribute::MultiPath(hops) => {
                let attributes = hops.iter().flat_map(|hop| &hop.attributes);
                route.gateways.extend(attributes.filter_map(gateway));
            }
            other => route.gateways.extend(gateway(other)),
        }
    }
    Some(route)
}

fn gateway(attribute: &RouteAttribute) -> Option<IpAddr> {
    match attribute {
        RouteAttribute::Gateway(address) => ip(address),
        _ => None,
    }
}

fn ip(address: &RouteAddress) -> Option<IpAddr> {
    match address {
        RouteAddress::Inet(address) => Some((*address).into()),
        RouteAddress::Inet6(address) => Some((*address).into()),
        _ => None,
    }
}
