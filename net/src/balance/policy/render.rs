//! The nftables table of network policies. Pure.
//!
//! Its filter chains run after DNAT and before SNAT, so they see the real client and the chosen
//! backend. Each direction has its own base chains, because an accept ends only one base chain and
//! a connection between two local containers needs both. Containers' addresses appear only in sets.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};

use sha2::{Digest, Sha256};

use super::{
    AddressBlock, DesiredPartition, DesiredPolicies, DesiredPolicy, DesiredRule, PortRange,
};
use crate::balance::activator::ACTIVATION_PORT;
use crate::balance::marks::FROM_PEER;
use crate::balance::render::quoted;
use crate::balance::segment::Ipv6Mapping;
use crate::balance::{Chain, Collection, Family, Ruleset};
use crate::dns::LISTEN_PORT;
use crate::overlay::{DesiredOverlay, mac_of};

const FAMILIES: [Family; 2] = [Family::V4, Family::V6];
/// Maximum length of the part of a set's name that comes from its policy's name.
const NAME_CHARS: usize = 40;

/// The first rules of every base chain: replies, and the messages without which IPv6 does not work.
const ALWAYS_ALLOWED: [&str; 2] = [
    "ct state established,related accept",
    "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert, mld-listener-query, \
     mld-listener-report, mld2-listener-report } accept",
];

/// The match for frames that a bridge sends to all its ports.
const FLOODED: &str = "meta pkttype { broadcast, multicast }";

/// The direction of a connection, seen from the selected container.
#[derive(Debug, Clone, Copy)]
pub(super) struct Direction {
    pub(super) name: &'static str,
    /// The header fields that hold the container's address and its peer's.
    own: &'static str,
    peer: &'static str,
    /// The hook that connections with this host itself pass.
    local_hook: &'static str,
    rules: fn(&DesiredPolicy) -> Option<&[DesiredRule]>,
}

pub(super) const INGRESS: Direction = Direction {
    name: "ingress",
    own: "daddr",
    peer: "saddr",
    local_hook: "output",
    rules: |policy| policy.ingress.as_deref(),
};

pub(super) const EGRESS: Direction = Direction {
    name: "egress",
    own: "saddr",
    peer: "daddr",
    local_hook: "input",
    rules: |policy| policy.egress.as_deref(),
};

/// The rules that accept one direction's connections.
#[derive(Default)]
struct Allowances {
    /// For peers that are not nodes.
    others: Vec<String>,
    nodes: Vec<String>,
}

struct Renderer<'a> {
    overlay: &'a DesiredOverlay,
    ipv6: Ipv6Mapping<'a>,
    ruleset: Ruleset,
}

pub(super) fn render(overlay: &DesiredOverlay, desired: &DesiredPolicies) -> Ruleset {
    let mut renderer = Renderer {
        overlay,
        ipv6: Ipv6Mapping::of(overlay.networks.iter()),
        ruleset: Ruleset::default(),
    };
    if let Some(partition) = &desired.partition {
        renderer.add_partition(partition);
    }
    if desired.policies.is_empty() {
        return renderer.ruleset;
    }
    renderer.add_nodes(&desired.node_addresses);
    renderer.add_own_connections(desired);
    let names = set_names(&desired.policies);
    for direction in [INGRESS, EGRESS] {
        let mut allowances = Allowances::default();
        let mut isolated = Vec::new();
        for (policy, name) in desired.policies.iter().zip(&names) {
            if let Some(rules) = (direction.rules)(policy) {
                isolated.extend(&policy.addresses);
                renderer.add_addresses(name, &policy.addresses);
                renderer.add_rules(direction, name, rules, &mut allowances);
            }
        }
        renderer.add_isolated(direction, &isolated);
        renderer.add_base_chains(direction);
        renderer.add_checks(direction, allowances);
    }
    renderer.ruleset
}

impl Renderer<'_> {
    /// Adds the sets `NAME_ip` and `NAME_ip6`, with `addresses` and those derived from them.
    fn add_addresses(&mut self, name: &str, addresses: &[Ipv4Addr]) {
        let derived = self.ipv6.all(addresses).into_iter().map(IpAddr::from);
        let all = addresses.iter().copied().map(IpAddr::from).chain(derived);
        self.add_sets(name, all.collect());
    }

    fn add_sets(&mut self, name: &str, addresses: Vec<IpAddr>) {
        for family in FAMILIES {
            let mut set = Collection::new(&format!("type {}", family.kind()));
            let own = addresses.iter().filter(|it| family_of(**it) == family);
            own.for_each(|address| set.insert(address));
            self.add_set(format!("{name}_{}", family.nft_keyword()), set);
        }
    }

    fn add_set(&mut self, name: String, set: Collection) {
        self.ruleset.collections.insert(name, set);
    }

    /// Adds the chains that keep a network's groups apart. They run on the sender's host, because
    /// only that can distinguish a connection to a published port from a direct one.
    fn add_partition(&mut self, partition: &DesiredPartition) {
        let mut networks = self.overlay.networks.iter();
        let Some(network) = networks.find(|it| it.id == partition.network) else {
            return;
        };
        let bridge = quoted(&network.bridge);
        let subnet6 = network.subnet6.map(|subnet| ("ip6", subnet.to_string()));
        let subnets = [("ip", network.subnet.to_string())]
            .into_iter()
            .chain(subnet6);
        let mut rules = ALWAYS_ALLOWED.map(str::to_owned).to_vec();
        rules.push(format!("meta mark & {FROM_PEER:#x} != 0 accept"));
        // A published port is addressed to a node, and a VIP is in the subnet.
        rules.extend(subnets.map(|(ip, subnet)| {
            format!("ct status dnat ct original {ip} daddr != {subnet} accept")
        }));
        for (group, addresses) in &partition.groups {
            let digest = Sha256::digest(group);
            let set = format!("group_{:.16}", hex::encode(digest));
            self.add_addresses(&set, addresses);
            rules.extend(both(|ip| {
                format!("{ip} saddr @{set}_{ip} {ip} daddr @{set}_{ip} accept")
            }));
        }
        rules.push("drop".to_owned());
        let forward = [format!("iifname {bridge} oifname {bridge} goto partition")];
        // This host relays the connections to a service that is scaled to zero.
        let input = [format!(
            "tcp dport {ACTIVATION_PORT} iifname {bridge} goto partition"
        )];
        self.ruleset.add_chains([
            ("partition", Chain::plain(rules)),
            (
                "partition_forward",
                Chain::hooked("filter hook forward priority -20", forward),
            ),
            (
                "partition_input",
                Chain::hooked("filter hook input priority -20", input),
            ),
        ]);
    }

    fn add_nodes(&mut self, addresses: &[IpAddr]) {
        let mut all = addresses.to_vec();
        for network in &self.overlay.networks {
            let peers = network.peers.iter().map(|peer| peer.gateway);
            let gateways = peers.chain([network.gateway]);
            all.extend(gateways.flat_map(|gateway| network.both(gateway)));
        }
        self.add_sets("nodes", all);
    }

    /// Adds the address pairs of connections that load balancing leads back to their source.
    fn add_own_connections(&mut self, desired: &DesiredPolicies) {
        let selected = desired.policies.iter().flat_map(|it| &it.addresses);
        let multihomed = desired.multihomed.iter().map(Vec::as_slice);
        let containers = selected.map(std::slice::from_ref).chain(multihomed);
        let [mut v4, mut v6] =
            FAMILIES.map(|it| Collection::new(&format!("type {0} . {0}", it.kind())));
        for addresses in containers {
            add_pairs(&mut v4, addresses);
            add_pairs(&mut v6, &self.ipv6.all(addresses));
        }
        self.add_set("self_ip".to_owned(), v4);
        self.add_set("self_ip6".to_owned(), v6);
    }

    /// Adds the sets that identify the containers whose `direction` is restricted.
    fn add_isolated(&mut self, direction: Direction, addresses: &[Ipv4Addr]) {
        let name = direction.name;
        self.add_addresses(name, addresses);
        let mut macs = Collection::new("type ether_addr");
        addresses.iter().for_each(|it| macs.insert(mac_of(*it)));
        self.add_set(format!("{name}_macs"), macs);
        if direction.name == INGRESS.name {
            let mut bridges = Collection::new("type ifname");
            for network in &self.overlay.networks {
                if addresses.iter().any(|it| network.subnet.contains(*it)) {
                    bridges.insert(quoted(&network.bridge));
                }
            }
            self.add_set(format!("{name}_bridges"), bridges);
        }
    }

    fn add_rules(
        &mut self,
        direction: Direction,
        policy: &str,
        rules: &[DesiredRule],
        allowances: &mut Allowances,
    ) {
        let Direction {
            name, own, peer, ..
        } = direction;
        for (number, rule) in rules.iter().enumerate() {
            let set = format!("{policy}_{name}{number}");
            if !rule.any_peer {
                self.add_addresses(&set, &rule.addresses);
            }
            let ports = port_matches(&rule.ports);
            for family in FAMILIES {
                let ip = family.nft_keyword();
                let accept = |rules: &mut Vec<String>, peer: &str| {
                    let start = format!("{ip} {own} @{policy}_{ip} {peer}");
                    rules.extend(ports.iter().map(|ports| format!("{start}{ports}accept")));
                };
                if rule.any_peer || rule.nodes {
                    accept(&mut allowances.nodes, "");
                }
                if rule.any_peer {
                    accept(&mut allowances.others, "");
                    continue;
                }
                accept(&mut allowances.others, &format!("{ip} {peer} @{set}_{ip} "));
                for block in &rule.blocks {
                    if family_of(block.range.addr()) == family {
                        let matches = block_match(&format!("{ip} {peer}"), block);
                        accept(&mut allowances.others, &matches);
                        if rule.blocks_match_nodes {
                            accept(&mut allowances.nodes, &matches);
                        }
                    }
                }
            }
        }
    }

    /// Adds the chains that lead the first packet of an isolated container's connection to the
    /// checks.
    fn add_base_chains(&mut self, direction: Direction) {
        let Direction { name, own, .. } = direction;
        let isolated = |target: &str| both(|ip| format!("{ip} {own} @{name}_{ip} goto {target}"));
        // A container has more addresses than those it was given, such as link-local ones. Without
        // raw sockets it has only one MAC address.
        let other_addresses = both(|ip| {
            format!("ether {own} @{name}_macs {ip} {own} != @{name}_{ip} goto {name}_drop")
        });
        let mut forward = isolated(name).to_vec();
        forward.extend(other_addresses.clone());
        let mut local = Vec::new();
        if direction.name == INGRESS.name {
            // The bridge floods these to all its ports, and the rules cannot see the port.
            forward.push(format!(
                "oifname @{name}_bridges {FLOODED} goto {name}_drop"
            ));
            // This host sends one to reset a connection to a lost backend. It cannot open any.
            local.push("ct state invalid tcp flags & (syn | ack) == syn | ack accept".to_owned());
        } else {
            local.push(format!(
                "ct status dnat meta l4proto {{ tcp, udp }} th dport {LISTEN_PORT} accept"
            ));
            local.extend(other_addresses);
        }
        local.extend(isolated(&format!("{name}_nodes")));
        for (hook, rules) in [("forward", forward), (direction.local_hook, local)] {
            let rules = ALWAYS_ALLOWED.map(str::to_owned).into_iter().chain(rules);
            let chain = Chain::hooked(&format!("filter hook {hook} priority -20"), rules);
            self.ruleset.chains.insert(format!("{name}_{hook}"), chain);
        }
    }

    fn add_checks(&mut self, direction: Direction, allowances: Allowances) {
        let Direction {
            name, own, peer, ..
        } = direction;
        // The sets may change while a packet is evaluated. Looking the container up again keeps a
        // packet from being dropped in the moment when its last policy stops selecting it.
        let deny = both(|ip| format!("{ip} {own} @{name}_{ip} goto {name}_drop"));
        let mut others = both(|ip| format!("{ip} saddr . {ip} daddr @self_{ip} accept")).to_vec();
        // These addresses could stand for any neighbour, including one that a block excepts.
        others.push(format!("ip6 {peer} fe80::/10 goto {name}_drop"));
        others.push(format!("{FLOODED} goto {name}_drop"));
        others.extend(both(|ip| {
            format!("{ip} {peer} @nodes_{ip} goto {name}_nodes")
        }));
        others.extend(allowances.others.into_iter().chain(deny.clone()));
        let nodes = allowances.nodes.into_iter().chain(deny);
        self.ruleset.add_chains([
            (name, Chain::plain(others)),
            (&format!("{name}_nodes"), Chain::plain(nodes)),
            (&format!("{name}_drop"), Chain::plain(["counter drop"])),
        ]);
    }
}

/// Returns one rule for each address family.
fn both(rule: impl Fn(&str) -> String) -> [String; 2] {
    FAMILIES.map(|family| rule(family.nft_keyword()))
}

const fn family_of(address: IpAddr) -> Family {
    match address {
        IpAddr::V4(_) => Family::V4,
        IpAddr::V6(_) => Family::V6,
    }
}

fn add_pairs(set: &mut Collection, addresses: &[impl std::fmt::Display]) {
    for one in addresses {
        for other in addresses {
            set.insert(format!("{one} . {other}"));
        }
    }
}

/// Returns a distinct prefix for the sets of each policy. It depends on everything but the
/// addresses in the sets. A set therefore never changes its meaning, which matters to a packet that
/// meets the old rules and the new elements.
fn set_names(policies: &[DesiredPolicy]) -> Vec<String> {
    let mut taken = BTreeSet::new();
    let names = policies.iter().map(|policy| {
        let mut hash = Sha256::new_with_prefix(&policy.name);
        for direction in [INGRESS, EGRESS] {
            hash.update(direction.name);
            for rule in (direction.rules)(policy).into_iter().flatten() {
                let shape = (rule.any_peer, rule.nodes, &rule.blocks, &rule.ports);
                hash.update(format!("{shape:?}"));
            }
        }
        let plain = |it: char| if it.is_ascii_alphanumeric() { it } else { '_' };
        let name: String = policy.name.chars().take(NAME_CHARS).map(plain).collect();
        loop {
            let digest = hash.clone().finalize();
            let number = u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]);
            let name = format!("policy_{name}_{number:08x}");
            if taken.insert(name.clone()) {
                return name;
            }
            hash.update("+");
        }
    });
    names.collect()
}

/// Returns a match on `field`, followed by a space.
fn block_match(field: &str, block: &AddressBlock) -> String {
    let except: Vec<String> = block.except.iter().map(ToString::to_string).collect();
    if except.is_empty() {
        format!("{field} {} ", block.range)
    } else {
        let except = except.join(", ");
        format!("{field} {} {field} != {{ {except} }} ", block.range)
    }
}

/// Returns one match for each protocol, followed by a space. Ranges are merged, because `nft`
/// refuses overlaps in a set.
fn port_matches(ports: &[PortRange]) -> Vec<String> {
    if ports.is_empty() {
        return vec![String::new()];
    }
    let mut merged: Vec<PortRange> = ports.to_vec();
    merged.retain(|it| it.first <= it.last);
    merged.sort_unstable();
    merged.dedup_by(|next, kept| {
        let joins = next.protocol == kept.protocol && next.first <= kept.last.saturating_add(1);
        if joins {
            kept.last = kept.last.max(next.last);
        }
        joins
    });
    let protocols = merged.chunk_by(|one, other| one.protocol == other.protocol);
    let matches = protocols.map(|ranges| {
        let text = |it: &PortRange| {
            if it.first == it.last {
                it.first.to_string()
            } else {
                format!("{}-{}", it.first, it.last)
            }
        };
        let listed: Vec<String> = ranges.iter().map(text).collect();
        format!("{} dport {{ {} }} ", ranges[0].protocol, listed.join(", "))
    });
    matches.collect()
}
