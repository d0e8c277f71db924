//! Rules that protect the ports of VXLAN and of the encrypted tunnel. Pure.
//!
//! A VXLAN socket decapsulates any packet that reaches it, and masquerading makes a container's
//! packet to another node appear to come from the container's host. Containers are therefore
//! blocked from these ports on every node.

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
/// The `nft` expression that reads the VNI of a VXLAN packet.
const VNI: &str = "@th,96,24";

/// Adds the sets of tunnel ports and of container bridges, which both the IPv4 and the IPv6 rules
/// use.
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

/// Adds the rules that filter tunnel packets. Only the IPv4 table needs them, because all tunnels
/// run over IPv4.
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

/// Accepts a network's VXLAN packets only from the network's peers and on its underlay device. The
/// packets bypass conntrack, because every inner flow has its own outer source port and they would
/// fill the conntrack table.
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
        // swarmr's bridges route 127.0.0.0/8 so that the host can reach its published ports through
        // a loopback address. Containers must not be able to use that route.
        "ip saddr 127.0.0.0/8 iifname @bridges drop",
        "ip daddr 127.0.0.0/8 iifname @bridges drop",
    ];
    let mut local = vec!["iifname @container_bridges goto tunnel_port_from_container".to_owned()];
    let by_vni = by_vni.join(", ");
    local.extend(to_vxlan(networks).map(|vxlan| format!("{vxlan} {VNI} vmap {{ {by_vni} }}")));
    let from_container = [
        // Allow packets to a VIP, because a service may use the same port number as a tunnel. The
        // input chain refuses those that are not load-balanced to a backend.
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
    // If the WireGuard device is missing, packets that should be encrypted would leave unencrypted
    // by the default route. Drop them.
    let device = quoted(tunnel::DEVICE);
    let mut rules = vec![format!("ip daddr @sealed_vteps oifname != {device} drop")];
    rules.extend(to_vxlan(networks).map(|vxlan| format!("{vxlan} ip daddr @vteps notrack")));
    let hook = "filter hook output priority -300";
    ruleset.add_chains([("raw_output", Chain::hooked(hook, rules))]);
}

fn add_forwarded(networks: &[DesiredNetwork], ruleset: &mut Ruleset) {
    let mut forwarded = vec![
        "ip daddr @nodes iifname @container_bridges drop".to_owned(),
        // This host may be the router between two other nodes. It then forwards only the encrypted
        // tunnel's packets, because that tunnel authenticates the sender.
        "ip daddr @nodes ip saddr != @nodes drop".to_owned(),
    ];
    let mut from_tunnel = Vec::new();
    if let Some(vxlan) = to_vxlan(networks) {
        let vnis: Vec<_> = networks.iter().map(|it| format!("{:#x}", it.vni)).collect();
        forwarded.extend([
            format!("{vxlan} ip daddr @nodes drop"),
            "iifname . oifname @within return".to_owned(),
            // Match the VNI as well, because a node may have addresses that are not in `@nodes`.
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

/// Returns the rules that the forward chain begins with, up to the one that accepts established
/// connections. Over IPv4, packets to tunnel ports are checked even on established connections,
/// because the VNI may change within one flow.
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
        // The nodes' IPv6 addresses are not known, so treat every destination outside the container
        // bridges as a node.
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
