//! Builds netlink messages for addresses, neighbour entries and forwarding entries. Performs no
//! I/O.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use rtnetlink::AddressMessageBuilder;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::address::{
    AddressAttribute, AddressHeaderFlags, AddressMessage, CacheInfo,
};
use rtnetlink::packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState,
};

use super::Mac;

/// Builds a permanent neighbour entry on the bridge, so that neither the host nor its containers
/// need to resolve `ip`.
pub(super) fn neighbour(bridge: u32, ip: IpAddr, mac: Mac) -> NeighbourMessage {
    let mut message = neighbour_key(bridge, ip);
    message.header.state = NeighbourState::Permanent;
    message.attributes.push(link_layer_address(mac));
    message
}

/// Builds the key that identifies the neighbour entry for `ip`.
pub(super) fn neighbour_key(bridge: u32, ip: IpAddr) -> NeighbourMessage {
    let (family, address) = match ip {
        IpAddr::V4(ip) => (AddressFamily::Inet, NeighbourAddress::Inet(ip)),
        IpAddr::V6(ip) => (AddressFamily::Inet6, NeighbourAddress::Inet6(ip)),
    };
    let mut message = NeighbourMessage::default();
    message.header.family = family;
    message.header.ifindex = bridge;
    message
        .attributes
        .push(NeighbourAttribute::Destination(address));
    message
}

/// Builds a bridge address. An IPv6 VIP is marked deprecated, so that source selection avoids it.
/// Duplicate address detection is off, because every host on the network has the VIP.
pub(super) fn address(bridge: u32, address: IpAddr, prefix: u8) -> AddressMessage {
    match address {
        IpAddr::V4(address) => AddressMessageBuilder::<Ipv4Addr>::new()
            .index(bridge)
            .address(address, prefix)
            .build(),
        IpAddr::V6(address) => {
            let mut message = AddressMessageBuilder::<Ipv6Addr>::new()
                .index(bridge)
                .address(address, prefix)
                .build();
            message.header.flags = AddressHeaderFlags::Nodad;
            let mut lifetime = CacheInfo::default();
            lifetime.ifa_preferred = if prefix == 128 { 0 } else { u32::MAX };
            lifetime.ifa_valid = u32::MAX;
            message
                .attributes
                .push(AddressAttribute::CacheInfo(lifetime));
            message
        }
    }
}

/// Builds the VXLAN device's forwarding entry that sends `mac` to `vtep`.
pub(super) fn forward(tunnel: u32, mac: Mac, vtep: Ipv4Addr) -> NeighbourMessage {
    let mut message = bridge_message(tunnel, mac, NeighbourFlags::Own);
    message.header.state = NeighbourState::Permanent;
    message
        .attributes
        .push(NeighbourAttribute::Destination(NeighbourAddress::Inet(
            vtep,
        )));
    message
}

/// Builds the bridge's forwarding entry that sends `mac` to the VXLAN device. The entry is static,
/// but the kernel moves it if frames from `mac` arrive on another bridge port.
pub(super) fn entry(tunnel: u32, mac: Mac) -> NeighbourMessage {
    let mut message = bridge_message(tunnel, mac, NeighbourFlags::Controller);
    message.header.state = NeighbourState::Noarp;
    message
}

fn bridge_message(tunnel: u32, mac: Mac, flags: NeighbourFlags) -> NeighbourMessage {
    let mut message = NeighbourMessage::default();
    message.header.family = AddressFamily::Bridge;
    message.header.ifindex = tunnel;
    message.header.flags = flags;
    message.attributes.push(link_layer_address(mac));
    message
}

fn link_layer_address(mac: Mac) -> NeighbourAttribute {
    NeighbourAttribute::LinkLayerAddress(mac.0.to_vec())
}
