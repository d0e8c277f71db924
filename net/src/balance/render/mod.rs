//! Renders the desired state as an nftables table. Pure.

use std::collections::BTreeSet;

use super::activator::ACTIVATION_PORT;
use super::dispatch::add_dispatch;
use super::element::{Class, Scope, Set};
use super::filters::add_filters;
use super::return_path::{
    add_hairpin_nat, add_masqueraded, add_mss_clamping, add_outbound_nat, add_return_path,
};
use super::segment::{FamilyInputs, Segment};
use super::tunnel_guard::{add_tunnel_ports, add_tunnels};
use super::{Address, Chain, Collection, Family, PortBinding, Ruleset};
use crate::dns::LISTEN_PORT;

/// How many numbers the rules of [`Class::LARGE`] try below each power of two. A backend's share of
/// the connections is then within 1 % of the even share.
const ATTEMPTS: usize = 4;
/// Seed of the hash that picks a client's slot for sticky services. It is the same on every host,
/// so a client gets the same slot through any of them.
const STICKY_SEED: u32 = 0x5357_524d;
/// IPv6 loopback and link-local addresses. The kernel does not load-balance published ports on
/// them, because a container's reply could not reach the client. The host's relay accepts these
/// connections instead.
const LOCAL_V6_RANGES: &str = "{ ::1, fe80::/10 }";

/// Renders the table for one address family, without the elements that
/// [`BackendSlots`](super::slots::BackendSlots) manages. `services` and `ports` are the classes in use.
pub(super) fn render<A: Address>(
    inputs: &FamilyInputs<'_, A>,
    (services, ports): (&BTreeSet<Class>, &BTreeSet<Class>),
) -> Ruleset {
    let mut ruleset = Ruleset {
        family: A::FAMILY,
        ..Ruleset::default()
    };
    add_local_sets(&inputs.segments, &mut ruleset);
    add_services(services, &mut ruleset);
    for scope in [Scope::Port, Scope::Address] {
        add_ports(scope, ports, &mut ruleset);
        declare(Set::Held(scope), &mut ruleset);
    }
    add_relayed(&inputs.relayed, &mut ruleset);
    add_scaled_to_zero(&inputs.asleep, &inputs.segments, &mut ruleset);
    add_balancing(&inputs.segments, &mut ruleset);
    if let Some(redirect) = inputs.redirect {
        redirect.add_to(&mut ruleset);
    }
    add_hairpin_nat(&mut ruleset);
    add_masqueraded(&inputs.published, &mut ruleset);
    add_return_path(&inputs.segments, &mut ruleset);
    add_mss_clamping(&inputs.segments, &mut ruleset);
    add_outbound_nat(inputs, &mut ruleset);
    add_tunnel_ports(inputs, &mut ruleset);
    if A::FAMILY == Family::V4 {
        add_tunnels(inputs, &mut ruleset);
    }
    add_filters(inputs, &mut ruleset);
    ruleset
}

/// Adds the sets of this host's bridges and addresses on the overlays.
fn add_local_sets<A: Address>(segments: &[Segment<A>], ruleset: &mut Ruleset) {
    let mut bridges = Collection::new("type ifname");
    let mut internal = Collection::new("type ifname");
    let mut within = Collection::new("type ifname . ifname");
    let mut gateways = Collection::new(&format!("type {}", A::FAMILY.kind()));
    for segment in segments {
        bridges.insert(quoted(&segment.bridge));
        within.insert([quoted(&segment.bridge), quoted(&segment.bridge)].join(" . "));
        if segment.internal {
            internal.insert(quoted(&segment.bridge));
        }
        gateways.insert(segment.gateway);
    }
    let named = [
        ("bridges", bridges),
        ("internal", internal),
        ("within", within),
        ("gateways", gateways),
    ];
    for (name, collection) in named {
        ruleset.collections.insert(name.to_owned(), collection);
    }
    declare(Set::VipAddresses, ruleset);
}

/// Adds the rules that pick a backend slot for a VIP. No rule belongs to one service, because the
/// kernel validates every rule of a table when one changes.
fn add_services(classes: &BTreeSet<Class>, ruleset: &mut Ruleset) {
    let ip = ruleset.family.nft_keyword();
    let mut rules = Vec::new();
    for class in with_preallocated(classes) {
        let set = Set::Services(class);
        let dnat = |number: &str| format!("dnat to {ip} daddr . {number} map @{}", Set::Backends);
        let action = add_class(set, class, dnat, ruleset);
        rules.push(format!("{ip} daddr @{set} {action}"));
    }
    declare(Set::Backends, ruleset);
    let chains = &mut ruleset.chains;
    chains.insert("services".to_owned(), Chain::plain(rules));
}

/// Adds the rules that pick a backend slot for a port of a VIP, if any VIP has mapped ports.
pub(super) fn add_vip_ports(classes: &BTreeSet<Class>, ruleset: &mut Ruleset) {
    if classes.is_empty() {
        return;
    }
    add_ports(Scope::Vip, classes, ruleset);
    if let Some(services) = ruleset.chains.get_mut("services") {
        services.rules.push(format!("goto ports{}", Scope::Vip));
    }
}

/// Adds the rules that pick a backend slot for a port.
fn add_ports(scope: Scope, classes: &BTreeSet<Class>, ruleset: &mut Ruleset) {
    let ip = ruleset.family.nft_keyword();
    let key = scope.key(ip);
    let mut rules = Vec::new();
    for class in with_preallocated(classes) {
        let set = Set::Ports(scope, class);
        let map = Set::PortBackends(scope);
        let dnat = |number: &str| format!("dnat {ip} to {key} . {number} map @{map}");
        let action = add_class(set, class, dnat, ruleset);
        rules.push(format!("{key} @{set} {action}"));
    }
    declare(Set::PortBackends(scope), ruleset);
    let chains = &mut ruleset.chains;
    chains.insert(format!("ports{scope}"), Chain::plain(rules));
}

/// Declares a class's set, and returns the statement that translates its members' connections.
/// `dnat` renders the translation for an expression that picks a slot.
fn add_class(
    set: Set,
    class: Class,
    dnat: impl Fn(&str) -> String,
    ruleset: &mut Ruleset,
) -> String {
    declare(set, ruleset);
    let ip = ruleset.family.nft_keyword();
    let pick = |slots| dnat(&slot_expression(Class { slots, ..class }, ip));
    if class != Class::LARGE {
        return pick(class.slots);
    }
    let chain = Chain::plain(large_moduli().map(pick));
    ruleset.chains.insert(set.to_string(), chain);
    format!("goto {set}")
}

/// Returns the modulus of each rule of [`Class::LARGE`]. This is rejection sampling: a rule that
/// picks a missing slot does not match, and every modulus above the slot count picks evenly.
fn large_moduli() -> impl Iterator<Item = u32> {
    let largest = Class::LARGE.slots;
    let halves = std::iter::successors(Some(largest), |modulus| Some(modulus / 2));
    // The largest modulus comes twice, because no larger one has tried before it.
    std::iter::once(largest)
        .chain(halves.take_while(|modulus| *modulus > Class::MAX_SMALL))
        .flat_map(|modulus| [modulus; ATTEMPTS])
        .chain([Class::LARGE.required_slots()])
}

/// Adds the classes that always have rules. `nft` cannot add a rule for an existing map of
/// ports, so a new class of ports has the whole table rewritten.
fn with_preallocated(classes: &BTreeSet<Class>) -> BTreeSet<Class> {
    let prepared = (1..=Class::MAX_SMALL).map(|slots| Class {
        sticky: false,
        slots,
    });
    prepared
        .chain([Class::LARGE])
        .chain(classes.iter().copied())
        .collect()
}

/// Returns the expression that picks a slot. It is not round robin, because a client that
/// alternates between two services would always get the same slot of each.
fn slot_expression(class: Class, ip: &str) -> String {
    let slots = class.slots;
    if class.sticky {
        format!("jhash {ip} saddr mod {slots} seed {STICKY_SEED:#x}")
    } else {
        format!("numgen random mod {slots}")
    }
}

/// Adds the sets of published ports whose connections this host relays in user space. The input
/// filter lets containers connect to these ports too.
fn add_relayed(relayed: &[PortBinding], ruleset: &mut Ruleset) {
    let mut everywhere = Collection::new("type inet_service");
    let mut at = Collection::new(&format!("type {} . inet_service", ruleset.family.kind()));
    for binding in relayed {
        match binding.address() {
            None => everywhere.insert(binding.port),
            Some(address) => at.insert(format!("{address} . {}", binding.port)),
        }
    }
    let collections = &mut ruleset.collections;
    collections.insert("relayed".to_owned(), everywhere);
    collections.insert("relayed_at".to_owned(), at);
}

/// Adds the set of VIPs of services that are scaled to zero, whose connections this host accepts
/// itself. Each VIP is paired with its network's bridge to keep other networks out, because relayed
/// traffic bypasses the isolation rules.
fn add_scaled_to_zero<A: Address>(asleep: &[A], segments: &[Segment<A>], ruleset: &mut Ruleset) {
    let mut addresses = Collection::new(&format!("type ifname . {}", A::FAMILY.kind()));
    for address in asleep {
        let has = |segment: &&Segment<A>| (segment.first..=segment.last).contains(address);
        if let Some(segment) = segments.iter().find(has) {
            let bridge = quoted(&segment.bridge);
            addresses.insert(format!("{bridge} . {address}"));
        }
    }
    let collections = &mut ruleset.collections;
    collections.insert("asleep".to_owned(), addresses);
}

pub(super) fn declare(set: Set, ruleset: &mut Ruleset) {
    let collection = Collection::new(&set.kind(ruleset.family));
    ruleset.collections.insert(set.to_string(), collection);
}

/// Adds the NAT chains that lead to a backend, for incoming packets and for the host's own, which
/// use a different hook.
fn add_balancing<A: Address>(segments: &[Segment<A>], ruleset: &mut Ruleset) {
    let ip = ruleset.family.nft_keyword();
    let exclude_local = match ruleset.family {
        Family::V4 => String::new(),
        Family::V6 => format!("{ip} daddr != {LOCAL_V6_RANGES} "),
    };
    let balance = Chain::plain([
        format!("{ip} daddr @vip_addresses meta l4proto {{ tcp, udp, sctp }} goto services"),
        format!(
            "{} @{} fib daddr type local {exclude_local}goto ports{}",
            Scope::Address.key(ip),
            Set::Held(Scope::Address),
            Scope::Address
        ),
        // Only the host's external addresses: a published port 53 must not shadow the resolver on a
        // gateway.
        format!(
            "meta l4proto . th dport @held fib daddr type local {ip} daddr != @gateways \
             {exclude_local}goto ports"
        ),
    ]);
    // Redirect DNS queries to the resolver's own port. The resolver does not bind port 53, so that
    // containers can bind it on the host.
    let resolver = (ruleset.family == Family::V4).then(|| {
        format!("ip daddr @gateways meta l4proto {{ tcp, udp }} th dport 53 dnat to :{LISTEN_PORT}")
    });
    let member = resolver.clone().into_iter().chain([
        format!("{ip} daddr @vip_addresses jump balance"),
        // Redirect connections to any port of a service that is scaled to zero to the local
        // listener. Connections from the host itself are refused instead, because the relay's own
        // connections would otherwise loop back to the relay.
        format!("iifname . {ip} daddr @asleep meta l4proto tcp dnat to :{ACTIVATION_PORT}"),
    ]);
    let overlay = [
        add_dispatch("member_nat", segments, ruleset),
        // A DNAT to the unchanged address makes the kernel skip later NAT chains. The engine would
        // otherwise serve its published ports on gateways and VIPs.
        format!("dnat to {ip} daddr"),
    ];
    // Do not load-balance a packet that another host addressed to a loopback address. The kernel
    // drops that packet as long as it is not translated.
    let loopback = (ruleset.family == Family::V4).then(|| "ip daddr 127.0.0.0/8 accept".to_owned());
    let prerouting = loopback.into_iter().chain([
        format!("{ip} daddr @vip_addresses goto overlay_nat"),
        format!("{ip} daddr @gateways goto overlay_nat"),
        "iifname != @internal goto balance".to_owned(),
    ]);
    let output = resolver.into_iter().chain(["goto balance".to_owned()]);
    ruleset.add_chains([
        ("balance", balance),
        ("member_nat", Chain::plain(member)),
        ("overlay_nat", Chain::plain(overlay)),
        (
            "prerouting",
            Chain::hooked("nat hook prerouting priority -101", prerouting),
        ),
        (
            "output",
            Chain::hooked("nat hook output priority -101", output),
        ),
    ]);
}

pub(super) fn quoted(name: &str) -> String {
    // Device names come from the caller; a quote would end the string.
    let plain: String = name.chars().filter(|it| *it != '"').collect();
    format!("\"{plain}\"")
}

#[cfg(test)]
pub(super) mod tests;
