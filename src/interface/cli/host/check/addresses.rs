//! The check that the host has an IPv4 address, which all traffic between nodes needs.

use std::net::IpAddr;

use nix::ifaddrs::getifaddrs;
use swarmr_net_core::Address;

use super::evaluate::Finding;

pub(super) fn gather() -> Vec<Address> {
    let interfaces = getifaddrs().into_iter().flatten();
    let addresses = interfaces.filter_map(|interface| {
        let socket = interface.address?;
        let v4 = socket.as_sockaddr_in().map(|it| IpAddr::from(it.ip()));
        let v6 = socket.as_sockaddr_in6().map(|it| IpAddr::from(it.ip()));
        Some(Address {
            address: v4.or(v6)?,
            device: interface.interface_name,
        })
    });
    addresses.collect()
}

/// A host without any external address passes, because it can still be a cluster of one node.
pub(super) fn ipv6_only(addresses: &[Address]) -> Option<Finding> {
    let external = || addresses.iter().filter(|it| is_external(it));
    if external().any(|it| it.address.is_ipv4()) {
        return None;
    }
    let Address { address, device } = external().next()?;
    Some(Finding::failed(
        "addresses",
        format!("only IPv6 ({address} on {device})"),
        "an IPv4 address, because IPv6-only hosts are unsupported",
        "add one that the other nodes can reach; a private network or a mesh VPN is enough",
    ))
}

fn is_external(Address { address, device }: &Address) -> bool {
    let is_engine_network = device
        .strip_prefix("br-")
        .is_some_and(|id| id.len() == 12 && id.bytes().all(|it| it.is_ascii_hexdigit()));
    let is_for_containers =
        is_engine_network || ["docker", "swr-"].iter().any(|it| device.starts_with(it));
    let is_local = match address {
        // 464XLAT gives an IPv6-only host an address in 192.0.0.0/29, for outbound connections.
        IpAddr::V4(it) => it.is_link_local() || matches!(it.octets(), [192, 0, 0, 0..8]),
        IpAddr::V6(it) => it.is_unicast_link_local(),
    };
    !is_for_containers && !is_local && !address.is_loopback()
}
