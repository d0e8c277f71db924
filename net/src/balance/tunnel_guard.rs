//! Rules that protect the ports of VXLAN and of the encrypted tunnel. Pure.
//!
//! A VXLAN socket decapsulates whatever reaches it, and a container's packet to
//! another node is masqueraded to look like its own node's. So containers must
//! reach these ports on no node.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::marks::{self, FROM_PEER};
use super::render::quoted;
use super::segment::FamilyInputs;
use super::{Address, Chain, Collection, Family, Ruleset};
use crate::overlay::DesiredNetwork;
use crate::tunnel;

/// The bridge of the engine's default network.
const DEFAULT_BRIDGE: &str = "docker0";
/// The VNI of a VXLAN packet.
const VNI: &str = "@th,96,24";

/// The sets that the rules of both families use.
pub(super) fn add_tunnel_ports<A: Address>(side: &FamilyInputs<'_, A>, ruleset: &mut Ruleset) {
    let mut ports = Collection::new("type inet_service");
    for port in &side.tunnel_ports {
        ports.insert(port);
    }
    let mut bridges = Collection::new("type ifname");
    bridges.insert(quoted(DEFAULT_BRIDGE));
    for segment in &side.segments {
        bridges.insert(quoted(&segment.bridge));
    }
    let collections = &mut ruleset.collections;
    collections.insert("tunnel_ports".to_owned(), ports);
    collections.insert("container_bridges".to_owned(), bridges);
}

/// The rules of the IPv4 table, which carries all tunnels.
pub(super) fn add_tunnels<A: Address>(side: &FamilyInputs<'_, A>, ruleset: &mut Ruleset) {
    add_addresses(side, ruleset);
    add_inbound(side.tunnels, ruleset);
    add_outbound(side.tunnels, ruleset);
    add_forwarded(side.tunnels, ruleset);
}

fn add_addresses<A: Address>(side: &FamilyInputs<'_, A>, ruleset: &mut Ruleset) {
    let networks = || side.tunnels.iter();
    let encrypted = networks().filter(|it| it.underlay.as_deref() == Some(tunnel::DEVICE));
    let mut nodes = address_set(networks().flat_map(sources));
    for address in side.node_addresses {
        nodes.insert(address);
    }
    let named = [
        ("vteps", address_set(networks().flat_map(vteps))),
        ("sealed_vteps", address_set(encrypted.flat_map(vteps))),
        ("nodes", nodes),
    ];
    for (name, collection) in named {
        ruleset.collections.insert(name.to_owned(), collection);
    }
}

/// Accepts a network's VXLAN packets only from its peers and by its underlay
/// device. They are not tracked: every inner flow has an outer port of its own
/// and would fill the conntrack table.
fn add_inbound(networks: &[DesiredNetwork], ruleset: &mut Ruleset) {
    let mut by_vni = Vec::new();
    for network in networks {
        let vni = network.vni;
        let set = format!("vteps_{vni}");
        let mut rules = Vec::new();
        if let Some(device) = &network.underlay {
            rules.push(format!("iifname != {} drop", quoted(device)));
        }
        rules.push(format!("ip saddr != @{set} drop"));
        rules.push(format!("{} notrack", marks::set(FROM_PEER)));
        let chain = format!("tunnel_{vni}");
        by_vni.push(format!("{vni:#x} : goto {chain}"));
        ruleset.chains.insert(chain, Chain::plain(rules));
        let sources = address_set(sources(network));
        ruleset.collections.insert(set, sources);
    }
    let prerouting = [
        // The sockets also receive broadcasts and multicasts.
        "udp dport @tunnel_ports fib daddr type != unicast goto tunnel_port",
        // 127.0.0.0/8 is routed on our bridges so that the host can reach its
        // own published ports there; containers must not make use of it.
        "ip saddr 127.0.0.0/8 iifname @bridges drop",
        "ip daddr 127.0.0.0/8 iifname @bridges drop",
    ];
    let mut local = vec!["iifname @container_bridges goto tunnel_port_from_container".to_owned()];
    let by_vni = by_vni.join(", ");
    local.extend(to_vxlan(networks).map(|vxlan| format!("{vxlan} {VNI} vmap {{ {by_vni} }}")));
    let from_container = [
        // A service may use the same port number. The input chain refuses what is
        // not translated.
        "ip daddr @vip_addresses ip saddr != 127.0.0.0/8 accept",
        "drop",
    ];
    let hook = "filter hook prerouting priority -300";
    ruleset.add_chains([
        ("raw_prerouting", Chain::hooked(hook, prerouting)),
        ("tunnel_port", Chain::plain(local)),
        ("tunnel_port_from_container", Chain::plain(from_container)),
    ]);
}

fn add_outbound(networks: &[DesiredNetwork], ruleset: &mut Ruleset) {
    // Without its device, what should be encrypted would leave by the default
    // route.
    let device = quoted(tunnel::DEVICE);
    let mut rules = vec![format!("ip daddr @sealed_vteps oifname != {device} drop")];
    rules.extend(to_vxlan(networks).map(|vxlan| format!("{vxlan} ip daddr @vteps notrack")));
    let hook = "filter hook output priority -300";
    ruleset.add_chains([("raw_output", Chain::hooked(hook, rules))]);
}

fn add_forwarded(networks: &[DesiredNetwork], ruleset: &mut Ruleset) {
    let mut forwarded = vec![
        "ip daddr @nodes iifname @container_bridges drop".to_owned(),
        // This host may be the router between two other nodes. Only the encrypted
        // tunnel passes then, because it authenticates its sender.
        "ip daddr @nodes ip saddr != @nodes drop".to_owned(),
    ];
    let mut from_tunnel = Vec::new();
    if let Some(vxlan) = to_vxlan(networks) {
        let vnis: Vec<_> = networks.iter().map(|it| format!("{:#x}", it.vni)).collect();
        forwarded.extend([
            format!("{vxlan} ip daddr @nodes drop"),
            "iifname . oifname @within return".to_owned(),
            // A node may have addresses that the cluster does not know.
            format!("{vxlan} {VNI} {{ {} }} drop", vnis.join(", ")),
        ]);
        from_tunnel.push(format!("{vxlan} accept"));
    }
    from_tunnel.extend([
        "icmp type echo-request ip daddr != @gateways ip daddr != @vip_addresses accept".to_owned(),
        "drop".to_owned(),
    ]);
    ruleset.add_chains([
        ("tunnel_port_forwarded", Chain::plain(forwarded)),
        ("from_tunnel", Chain::plain(from_tunnel)),
    ]);
}

/// The rules that the input chain begins with, up to the one that accepts
/// established connections.
pub(super) fn input_head(family: Family) -> Vec<String> {
    let established = "ct state established,related accept".to_owned();
    match family {
        Family::V4 => {
            let device = quoted(tunnel::DEVICE);
            vec![format!("iifname {device} goto from_tunnel"), established]
        }
        // The kernel's WireGuard listens on IPv6 too.
        Family::V6 => {
            let closed = "udp dport @tunnel_ports iifname @container_bridges drop";
            vec![established, closed.to_owned()]
        }
    }
}

/// The same for the forward chain. Over IPv4 every packet is checked, because the
/// VNI may change within one flow.
pub(super) fn forward_head<A: Address>(side: &FamilyInputs<'_, A>) -> Vec<String> {
    let established = "ct state established,related accept".to_owned();
    match A::FAMILY {
        Family::V4 if side.tunnels.is_empty() => vec![established],
        Family::V4 => {
            let device = quoted(tunnel::DEVICE);
            vec![
                format!("iifname {device} drop"),
                format!("oifname {device} drop"),
                "udp dport @tunnel_ports jump tunnel_port_forwarded".to_owned(),
                established,
            ]
        }
        // The nodes' IPv6 addresses are not known, so any destination may be one.
        Family::V6 => {
            let closed = "udp dport @tunnel_ports iifname @container_bridges oifname != @container_bridges drop";
            vec![established, closed.to_owned()]
        }
    }
}

/// The match for packets to a VXLAN port; `None` without networks.
fn to_vxlan(networks: &[DesiredNetwork]) -> Option<String> {
    let ports: BTreeSet<String> = networks.iter().map(|it| it.port.to_string()).collect();
    let ports = Vec::from_iter(ports).join(", ");
    (!ports.is_empty()).then(|| format!("udp dport {{ {ports} }}"))
}

fn vteps(network: &DesiredNetwork) -> impl Iterator<Item = Ipv4Addr> {
    network.peers.iter().map(|peer| peer.vtep)
}

/// The addresses that a network's VXLAN packets may come from.
fn sources(network: &DesiredNetwork) -> impl Iterator<Item = Ipv4Addr> {
    vteps(network).chain(network.peer_sources.iter().copied())
}

fn address_set(addresses: impl Iterator<Item = Ipv4Addr>) -> Collection {
    let mut set = Collection::new("type ipv4_addr");
    for address in addresses {
        set.insert(address);
    }
    set
}
