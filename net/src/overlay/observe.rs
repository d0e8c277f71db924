//! Reads the kernel's tables into [`ObservedOverlay`].

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use futures::TryStreamExt;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::address::{AddressAttribute, AddressMessage};
use rtnetlink::packet_route::link::{
    InfoBridgePort, InfoData, InfoKind, InfoPortData, InfoVxlan, LinkAttribute, LinkFlags,
    LinkInfo, LinkMessage,
};
use rtnetlink::packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState,
};

use super::diff::TUNNEL_PREFIX;
use super::kernel::{Kernel, NetlinkError};
use super::{Mac, ObservedBridge, ObservedOverlay, ObservedTunnel};

/// Deadline for reading all tables.
const DEADLINE: Duration = Duration::from_secs(10);

/// The kernel's tables as raw netlink messages.
struct Tables {
    links: Vec<LinkMessage>,
    addresses: Vec<AddressMessage>,
    neighbours: Vec<NeighbourMessage>,
    neighbours6: Vec<NeighbourMessage>,
    forwards: Vec<NeighbourMessage>,
}

/// Reads the state of `bridges` and of swarmr's VXLAN devices, and caches the indexes of all
/// devices.
pub(super) async fn observe(
    kernel: &mut Kernel,
    bridges: &BTreeSet<String>,
) -> Result<ObservedOverlay, NetlinkError> {
    let tables = tokio::time::timeout(DEADLINE, read(kernel)).await;
    let tables = tables.map_err(|_| NetlinkError::TimedOut)??;
    kernel.indexes = tables
        .links
        .iter()
        .filter_map(|link| Some((name_of(link)?.to_owned(), link.header.index)))
        .collect();
    Ok(collect(&tables, bridges))
}

/// Returns the indexes of the devices that are attached to one of `bridges`, which are indexes too.
pub(crate) async fn bridge_ports(bridges: &BTreeSet<u32>) -> Result<BTreeSet<u32>, NetlinkError> {
    let kernel = Kernel::open()?;
    let links = kernel.handle.link().get().execute().try_collect();
    let links = tokio::time::timeout(DEADLINE, links).await;
    let links: Vec<LinkMessage> = links.map_err(|_| NetlinkError::TimedOut)??;
    let ports = links
        .iter()
        .filter(|link| controller_of(link).is_some_and(|it| bridges.contains(&it)));
    Ok(ports.map(|link| link.header.index).collect())
}

async fn read(kernel: &Kernel) -> Result<Tables, NetlinkError> {
    let handle = &kernel.handle;
    let neighbours = |family| {
        handle
            .neighbours()
            .get()
            .set_address_family(family)
            .execute()
            .try_collect()
    };
    Ok(Tables {
        links: handle.link().get().execute().try_collect().await?,
        addresses: handle.address().get().execute().try_collect().await?,
        neighbours: neighbours(AddressFamily::Inet).await?,
        neighbours6: neighbours(AddressFamily::Inet6).await?,
        forwards: neighbours(AddressFamily::Bridge).await?,
    })
}

fn collect(tables: &Tables, bridges: &BTreeSet<String>) -> ObservedOverlay {
    let names: BTreeMap<u32, &str> = tables
        .links
        .iter()
        .filter_map(|link| Some((link.header.index, name_of(link)?)))
        .collect();
    let mut observed = ObservedOverlay::default();
    let mut relevant = bridges.clone();
    for link in &tables.links {
        if let Some((name, tunnel)) = read_tunnel(link, &names) {
            relevant.extend(tunnel.bridge.clone());
            observed.tunnels.insert(name.to_owned(), tunnel);
        }
    }
    for link in &tables.links {
        if let Some(name) = name_of(link).filter(|name| relevant.contains(*name)) {
            observed.bridges.insert(name.to_owned(), read_bridge(link));
        }
    }
    read_ports(tables, &names, &mut observed);
    read_addresses(tables, &names, &mut observed);
    read_neighbours(tables, &names, &mut observed);
    read_forwards(tables, &names, &mut observed);
    observed
}

pub(super) fn name_of(link: &LinkMessage) -> Option<&str> {
    link.attributes.iter().find_map(|it| match it {
        LinkAttribute::IfName(name) => Some(name.as_str()),
        _ => None,
    })
}

pub(super) fn controller_of(link: &LinkMessage) -> Option<u32> {
    link.attributes.iter().find_map(|it| match it {
        LinkAttribute::Controller(index) => Some(*index),
        _ => None,
    })
}

fn mtu_of(link: &LinkMessage) -> u32 {
    let mtu = link.attributes.iter().find_map(|it| match it {
        LinkAttribute::Mtu(mtu) => Some(*mtu),
        _ => None,
    });
    mtu.unwrap_or(0)
}

pub(super) fn infos_of(link: &LinkMessage) -> &[LinkInfo] {
    let infos = link.attributes.iter().find_map(|it| match it {
        LinkAttribute::LinkInfo(infos) => Some(infos.as_slice()),
        _ => None,
    });
    infos.unwrap_or(&[])
}

fn port_of(link: &LinkMessage) -> &[InfoBridgePort] {
    let port = infos_of(link).iter().find_map(|it| match it {
        LinkInfo::PortData(InfoPortData::BridgePort(port)) => Some(port.as_slice()),
        _ => None,
    });
    port.unwrap_or(&[])
}

pub(super) fn is_hairpin(link: &LinkMessage) -> bool {
    port_of(link).contains(&InfoBridgePort::HairpinMode(true))
}

/// Reads a bridge's own settings, without its addresses, ports and neighbours.
pub(super) fn read_bridge(link: &LinkMessage) -> ObservedBridge {
    let mac = link.attributes.iter().find_map(|it| match it {
        LinkAttribute::Address(bytes) => mac_from(bytes),
        _ => None,
    });
    ObservedBridge {
        mac: mac.unwrap_or(Mac::UNKNOWN),
        mtu: mtu_of(link),
        up: link.header.flags.contains(LinkFlags::Up),
        addresses: BTreeSet::new(),
        ports: BTreeMap::new(),
        neighbours: BTreeMap::new(),
    }
}

fn read_tunnel<'a>(
    link: &'a LinkMessage,
    names: &BTreeMap<u32, &str>,
) -> Option<(&'a str, ObservedTunnel)> {
    let name = name_of(link).filter(|name| name.starts_with(TUNNEL_PREFIX))?;
    let infos = infos_of(link);
    if !infos.contains(&LinkInfo::Kind(InfoKind::Vxlan)) {
        return None;
    }
    let bridge = controller_of(link).and_then(|index| names.get(&index));
    let mut tunnel = ObservedTunnel {
        vni: 0,
        port: 0,
        local_vtep: None,
        mtu: mtu_of(link),
        up: link.header.flags.contains(LinkFlags::Up),
        learning: true,
        udp_checksum: true,
        bridge: bridge.map(|name| (*name).to_owned()),
        suppresses: port_of(link).contains(&InfoBridgePort::NeighSupress(true)),
        floods: BTreeSet::new(),
        forwards: BTreeMap::new(),
        entries: BTreeSet::new(),
    };
    let data = infos.iter().find_map(|it| match it {
        LinkInfo::Data(InfoData::Vxlan(data)) => Some(data.as_slice()),
        _ => None,
    });
    for attribute in data.unwrap_or(&[]) {
        match attribute {
            InfoVxlan::Id(vni) => tunnel.vni = *vni,
            InfoVxlan::Port(port) => tunnel.port = *port,
            InfoVxlan::Local(address) => tunnel.local_vtep = Some(*address),
            InfoVxlan::Learning(on) => tunnel.learning = *on,
            InfoVxlan::UDPCsum(on) => tunnel.udp_checksum = *on,
            _ => {}
        }
    }
    Some((name, tunnel))
}

fn read_ports(tables: &Tables, names: &BTreeMap<u32, &str>, observed: &mut ObservedOverlay) {
    for link in &tables.links {
        let bridge = controller_of(link).and_then(|index| names.get(&index));
        let (Some(bridge), Some(port)) = (bridge, name_of(link)) else {
            continue;
        };
        if observed.tunnels.contains_key(port) {
            continue;
        }
        if let Some(bridge) = observed.bridges.get_mut(*bridge) {
            bridge.ports.insert(port.to_owned(), is_hairpin(link));
        }
    }
}

fn read_addresses(tables: &Tables, names: &BTreeMap<u32, &str>, observed: &mut ObservedOverlay) {
    for message in &tables.addresses {
        let Some(bridge) = bridge_at(message.header.index, names, observed) else {
            continue;
        };
        if let Some(address) = address_of(message) {
            let prefix = message.header.prefix_len;
            bridge.addresses.insert((address, prefix));
        }
    }
}

pub(super) fn address_of(message: &AddressMessage) -> Option<IpAddr> {
    // The kernel reports an IPv4 address as `Local`, and an IPv6 address only as `Address`.
    message.attributes.iter().find_map(|it| match it {
        AddressAttribute::Local(address) | AddressAttribute::Address(address @ IpAddr::V6(_)) => {
            Some(*address)
        }
        _ => None,
    })
}

fn read_neighbours(tables: &Tables, names: &BTreeMap<u32, &str>, observed: &mut ObservedOverlay) {
    for message in tables.neighbours.iter().chain(&tables.neighbours6) {
        if message.header.state != NeighbourState::Permanent {
            continue;
        }
        let (Some(ip), Some(mac)) = (destination_of(message), mac_in(message)) else {
            continue;
        };
        if let Some(bridge) = bridge_at(message.header.ifindex, names, observed) {
            bridge.neighbours.insert(ip, mac);
        }
    }
}

fn read_forwards(tables: &Tables, names: &BTreeMap<u32, &str>, observed: &mut ObservedOverlay) {
    for message in &tables.forwards {
        let tunnel = names.get(&message.header.ifindex);
        let tunnel = tunnel.and_then(|name| observed.tunnels.get_mut(*name));
        let (Some(tunnel), Some(mac)) = (tunnel, mac_in(message)) else {
            continue;
        };
        if message.header.flags.contains(NeighbourFlags::Own) {
            match destination_of(message) {
                Some(IpAddr::V4(vtep)) if mac == Mac::UNKNOWN => {
                    tunnel.floods.insert(vtep);
                }
                Some(IpAddr::V4(vtep)) => {
                    tunnel.forwards.insert(mac, vtep);
                }
                _ => {}
            }
        } else if message.header.state == NeighbourState::Noarp {
            tunnel.entries.insert(mac);
        }
    }
}

fn bridge_at<'a>(
    index: u32,
    names: &BTreeMap<u32, &str>,
    observed: &'a mut ObservedOverlay,
) -> Option<&'a mut ObservedBridge> {
    names
        .get(&index)
        .and_then(|name| observed.bridges.get_mut(*name))
}

fn destination_of(message: &NeighbourMessage) -> Option<IpAddr> {
    message.attributes.iter().find_map(|it| match it {
        NeighbourAttribute::Destination(NeighbourAddress::Inet(ip)) => Some((*ip).into()),
        NeighbourAttribute::Destination(NeighbourAddress::Inet6(ip)) => Some((*ip).into()),
        // The kernel puts a bare IPv4 address into entries of the bridge family.
        NeighbourAttribute::Destination(NeighbourAddress::Other(bytes)) => {
            let bytes: [u8; 4] = bytes.as_slice().try_into().ok()?;
            Some(Ipv4Addr::from(bytes).into())
        }
        _ => None,
    })
}

fn mac_in(message: &NeighbourMessage) -> Option<Mac> {
    message.attributes.iter().find_map(|it| match it {
        NeighbourAttribute::LinkLayerAddress(bytes) => mac_from(bytes),
        _ => None,
    })
}

fn mac_from(bytes: &[u8]) -> Option<Mac> {
    bytes.try_into().ok().map(Mac)
}
