//! IPv4 forwarding of single interfaces. The kernel forwards a packet only if the interface that
//! received it allows that, and network managers turn it off when they configure an interface.
//! IPv6 has only the host-wide setting.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::net::Ipv4Addr;

use nix::ifaddrs::getifaddrs;

use super::DesiredOverlay;
use super::diff::TUNNEL_PREFIX;
use super::watch::CONTAINER_PORT_PREFIX;
use crate::tunnel;

/// The bridge of the engine's default network, which tasks without an overlay are on.
const DEFAULT_BRIDGE: &str = "docker0";

/// Returns the interfaces that do not forward although containers' traffic arrives on them: the
/// bridges, and those with a default route or a node's address. On any other, the operator may have
/// turned it off to keep published ports from a network.
pub(super) fn blocked_interfaces(
    desired: &DesiredOverlay,
    node_addresses: &[Ipv4Addr],
) -> Vec<String> {
    let mut blocked = interfaces_without_forwarding();
    if blocked.is_empty() {
        return blocked;
    }
    let mut needed = with_default_route();
    needed.insert(DEFAULT_BRIDGE.to_owned());
    needed.extend(desired.networks.iter().map(|it| it.bridge.clone()));
    for interface in getifaddrs().into_iter().flatten() {
        let address = interface
            .address
            .as_ref()
            .and_then(|it| it.as_sockaddr_in());
        let is_own = |address: Ipv4Addr| {
            let mut networks = desired.networks.iter();
            node_addresses.contains(&address) || networks.any(|it| it.local_vtep == address)
        };
        if address.is_some_and(|it| is_own(it.ip())) {
            needed.insert(interface.interface_name);
        }
    }
    blocked.retain(|name| needed.contains(name));
    blocked
}

fn interfaces_without_forwarding() -> Vec<String> {
    let entries = fs::read_dir("/proc/sys/net/ipv4/conf")
        .into_iter()
        .flatten();
    let is_off = entries.flatten().filter_map(|entry| {
        let name = entry.file_name().into_string().ok()?;
        // The ports of bridges route nothing, and there are many.
        let is_irrelevant = name.starts_with(CONTAINER_PORT_PREFIX)
            || name.starts_with(TUNNEL_PREFIX)
            || ["all", "default", "lo", tunnel::DEVICE].contains(&name.as_str());
        if is_irrelevant {
            return None;
        }
        let value = fs::read_to_string(entry.path().join("forwarding")).ok()?;
        (value.trim() == "0").then_some(name)
    });
    is_off.collect()
}

fn with_default_route() -> BTreeSet<String> {
    let Ok(table) = File::open("/proc/thread-self/net/route") else {
        return BTreeSet::new();
    };
    // The table is sorted by destination, and may be huge on a router.
    let routes = BufReader::new(table).lines().skip(1).map_while(|line| {
        let line = line.ok()?;
        let mut fields = line.split_whitespace();
        let interface = fields.next()?;
        (fields.next()? == "00000000").then(|| interface.to_owned())
    });
    routes.collect()
}
