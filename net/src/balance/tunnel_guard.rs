//! Rules that protect the ports of VXLAN and of the encrypted tunnel. Pure.
//!
//! A VXLAN socket decapsulates any packet that reaches it, and masquerading makes a container's
//! packet to another node appear to come from the container's host. Containers are therefore
//! blocked from these ports on every node.
//!
//! Every packet passes the base chains, so their rules begin with comparisons of header fields,
//! which the kernel evaluates inline. Metadata, sets and routes each cost a function call.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use super::marks::{self, FROM_PEER};
use super::render::quoted;
use super::return_path::RAW_PREROUTING;
use super::segment::FamilyInputs;
use super::{Address, Chain, Collection, Family, Ruleset};
use crate::overlay::DesiredNetwork;
use crate::tunnel;

/// The bridge of the engine's default network.
const DEFAULT_BRIDGE: &str = "docker0";
/// The `nft` expression that reads the VNI of a VXLAN packet.
const VNI: &str = "@th,96,24";
/// The VNI and the reserved byte after it. Four bytes are faster to load and to look up than three.
const VNI_WORD: &str = "@th,96,32";
/// The match for a UDP packet's destination port. Without the first part, `nft` would read the
/// protocol from the packet's metadata.
const UDP_PORT: &str = "ip protocol udp udp dport";

/// Adds the sets of tunnel ports and of container bridges, which both the IPv4 and the IPv6 rules
/// use.
pub(super) fn add_tunnel_ports<A: Address>(inputs: &FamilyInputs<'_, A>, ruleset: &mut Ruleset) {
    let mut ports = Collection::new("type inet_service");
    for port in &inputs.tunnel_ports {
        ports.insert(port);
    }
    let mut bridges = Collection::new("type ifname");
    bridges.insert(quoted(DEFAULT_BRIDGE));
    for segment in &inputs.segments {
        bridges.insert(quoted(&segment.bridge));
    }
    let collections = &mut ruleset.collections;
    collections.insert("tunnel_ports".to_owned(), ports);
    collections.insert("container_bridges".to_owned(), bridges);
}

/// Adds the rules that filter tunnel packets. Only the IPv4 table needs them, because all tunnels
/// run over IPv4. Extends the chain [`RAW_PREROUTING`].
pub(super) fn add_tunnels<A: Address>(inputs: &FamilyInputs<'_, A>, ruleset: &mut Ruleset) {
    add_addresses(inputs, ruleset);
    add_inbound(inputs.tunnels, ruleset);
    add_outbound(inputs.tunnels, ruleset);
    add_forwarded(inputs.tunnels, ruleset);
}

fn add_addresses<A: Address>(inputs: &FamilyInputs<'_, A>, ruleset: &mut Ruleset) {
    let networks = || inputs.tunnels.iter();
    let mut nodes = address_set(networks().flat_map(sources));
    for address in inputs.node_addresses {
        nodes.insert(address);
    }
    let named = [
        ("vteps", address_set(networks().flat_map(vteps))),
        ("sealed_vteps", address_set(encrypted_vteps(inputs.tunnels))),
        ("nodes", nodes),
    ];
    for (name, collection) in named {
        ruleset.collections.insert(name.to_owned(), collection);
    }
    if !inputs.tunnel_peers.is_empty() {
        let mut peers = Collection::new("type ipv4_addr : ipv4_addr");
        for (inner, underlay) in inputs.tunnel_peers {
            peers.map(inner, underlay);
        }
        ruleset.collections.insert("tunnel_peers".to_owned(), peers);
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
        rules.push(format!("{} notrack accept", marks::set(FROM_PEER)));
        let chain = format!("tunnel_{vni}");
        by_vni.push(format!("{vni:#x} : goto {chain}"));
        ruleset.chains.insert(chain, Chain::plain(rules));
        let sources = address_set(sources(network));
        ruleset.collections.insert(set, sources);
    }
    let mut prerouting = shortcuts(networks);
    prerouting.extend([
        format!("{UDP_PORT} @tunnel_ports jump tunnel_port"),
        // swarmr's bridges route 127.0.0.0/8 so that the host can reach its published ports through
        // a loopback address. Containers must not be able to use that route.
        "ip saddr 127.0.0.0/8 iifname @bridges drop".to_owned(),
        "ip daddr 127.0.0.0/8 iifname @bridges drop".to_owned(),
    ]);
    if let Some(chain) = ruleset.chains.get_mut(RAW_PREROUTING) {
        chain.rules.splice(..0, prerouting);
    }
    let mut local = vec!["iifname @container_bridges goto tunnel_port_from_container".to_owned()];
    let by_vni = by_vni.join(", ");
    // The sockets also receive broadcasts and multicasts.
    let received = format!("fib daddr type != unicast {VNI} vmap {{ {by_vni} }}");
    local.extend(to_vxlan(networks).map(|vxlan| format!("{vxlan} {received}")));
    // The remaining rules of the base chain concern only packets from bridges.
    local.push("accept".to_owned());
    let from_container = [
        // The forward chain checks packets to other hosts.
        "fib daddr type unicast return",
        // Allow packets to a VIP, because a service may use the same port number as a tunnel. The
        // input chain refuses those that are not load-balanced to a backend.
        "ip daddr @vip_addresses ip saddr != 127.0.0.0/8 return",
        "drop",
    ];
    ruleset.add_chains([
        ("tunnel_port", Chain::plain(local)),
        ("tunnel_port_from_container", Chain::plain(from_container)),
    ]);
}

/// Returns rules that lead VXLAN packets for this host's own VTEPs straight to their network's
/// checks. The chain `tunnel_port` gives the same verdicts, but needs a route lookup for them.
fn shortcuts(networks: &[DesiredNetwork]) -> Vec<String> {
    let mut by_match: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for network in networks {
        let Some(to_vtep) = to_own_vtep(network) else {
            continue;
        };
        let from = match &network.underlay {
            // The network's chain drops packets from any other device.
            Some(_) => "",
            None => " iifname != @container_bridges",
        };
        let vni = network.vni;
        let verdict = format!("{:#x} : goto tunnel_{vni}", vni << 8);
        by_match.entry(to_vtep + from).or_default().push(verdict);
    }
    let rules = by_match.into_iter();
    rules
        .map(|(packet, by_vni)| format!("{packet} {VNI_WORD} vmap {{ {} }}", by_vni.join(", ")))
        .collect()
}

fn add_outbound(networks: &[DesiredNetwork], ruleset: &mut Ruleset) {
    // If the WireGuard device is missing, packets that should be encrypted would leave unencrypted
    // by the default route. Drop them.
    let device = quoted(tunnel::DEVICE);
    let blocks: BTreeSet<u8> = encrypted_vteps(networks).map(|it| it.octets()[0]).collect();
    // The enclosing /8 spares other packets the lookup, and stays the same as nodes come and go.
    let unencrypted =
        |block| format!("ip daddr {block}.0.0.0/8 oifname != {device} ip daddr @sealed_vteps drop");
    let mut rules: Vec<String> = blocks.into_iter().map(unencrypted).collect();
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
pub(super) fn input_head<A: Address>(inputs: &FamilyInputs<'_, A>) -> Vec<String> {
    let established = "ct state established,related accept".to_owned();
    match A::FAMILY {
        Family::V4 => {
            // An untracked packet has not been translated, so it had this destination when
            // `RAW_PREROUTING` checked it.
            let own: BTreeSet<String> = inputs.tunnels.iter().filter_map(to_own_vtep).collect();
            let checked = own
                .iter()
                .map(|it| format!("{it} ct state untracked accept"));
            let device = quoted(tunnel::DEVICE);
            let others = [format!("iifname {device} goto from_tunnel"), established];
            let restored = restore_peer_address(inputs).into_iter();
            restored.chain(checked).chain(others).collect()
        }
        // The kernel's WireGuard listens on IPv6 too.
        Family::V6 => {
            let closed = "udp dport @tunnel_ports iifname @container_bridges drop";
            vec![established, closed.to_owned()]
        }
    }
}

/// Returns rules that give decrypted VXLAN packets the address of the node that sent them. Host
/// firewalls come later and may admit VXLAN only from the nodes, and they do not know the addresses
/// inside the tunnel. The VXLAN device learns nothing from the address.
fn restore_peer_address<A: Address>(inputs: &FamilyInputs<'_, A>) -> BTreeSet<String> {
    if inputs.tunnel_peers.is_empty() {
        return BTreeSet::new();
    }
    let encrypted = inputs.tunnels.iter().filter(|it| is_encrypted(it));
    let packets = encrypted.filter_map(to_own_vtep);
    packets
        .map(|packet| format!("{packet} ip saddr set ip saddr map @tunnel_peers"))
        .collect()
}

fn is_encrypted(network: &DesiredNetwork) -> bool {
    network.underlay.as_deref() == Some(tunnel::DEVICE)
}

/// Returns the rules that the forward chain begins with, up to the one that accepts established
/// connections. Over IPv4, packets to tunnel ports are checked even on established connections,
/// because the VNI may change within one flow.
pub(super) fn forward_head<A: Address>(inputs: &FamilyInputs<'_, A>) -> Vec<String> {
    let established = "ct state established,related accept".to_owned();
    match A::FAMILY {
        Family::V4 if inputs.tunnels.is_empty() => vec![established],
        Family::V4 => {
            let device = quoted(tunnel::DEVICE);
            vec![
                format!("iifname {device} drop"),
                format!("oifname {device} drop"),
                format!("{UDP_PORT} @tunnel_ports jump tunnel_port_forwarded"),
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
    (!ports.is_empty()).then(|| format!("{UDP_PORT} {{ {ports} }}"))
}

/// The match for a network's VXLAN packets to this host's VTEP; `None` if it has no fixed one.
fn to_own_vtep(network: &DesiredNetwork) -> Option<String> {
    let vtep = network.local_vtep;
    let port = network.port;
    (!vtep.is_unspecified()).then(|| format!("ip daddr {vtep} {UDP_PORT} {port}"))
}

/// The peers' VTEPs on encrypted networks.
fn encrypted_vteps(networks: &[DesiredNetwork]) -> impl Iterator<Item = Ipv4Addr> {
    networks
        .iter()
        .filter(|it| is_encrypted(it))
        .flat_map(vteps)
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
