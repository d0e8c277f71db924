//! The input and forward filters, which isolate networks from each other, from the
//! outside and from the host. Pure.
//!
//! Both chains accept established connections early, so the rules in this file see
//! only the first packet of each.

use super::activator::ACTIVATION_PORT;
use super::dispatch::add_dispatch;
use super::element::Set;
use super::marks::{self, FROM_PEER, OWN_SERVICE};
use super::render::declare;
use super::segment::FamilyInputs;
use super::source_routing::add_source_routing;
use super::tunnel_guard::{forward_head, input_head};
use super::{Address, Chain, Family, Ruleset};
use crate::dns::LISTEN_PORT;

pub(super) fn add_filters<A: Address>(inputs: &FamilyInputs<'_, A>, ruleset: &mut Ruleset) {
    let source_routing = add_source_routing(inputs, ruleset);
    add_input(inputs, source_routing.input, ruleset);
    add_overlay_input(inputs, ruleset);
    add_host_input(inputs, ruleset);
    add_forward(inputs, source_routing.forward, ruleset);
    add_invalid(ruleset);
}

/// Adds the chains for packets that conntrack calls invalid, such as a segment outside the window.
/// The kernel does not translate them, so their receiver would know of no such connection, and reset
/// the real one. They belong to no connection, so only their addresses show whether they needed that.
fn add_invalid(ruleset: &mut Ruleset) {
    declare(Set::Local, ruleset);
    let ip = ruleset.family.nft_keyword();
    let input = [
        "iifname @bridges drop".to_owned(),
        format!("{ip} daddr @vip_addresses drop"),
        "meta l4proto . th dport @held drop".to_owned(),
        format!("{ip} daddr . meta l4proto . th dport @held_at drop"),
    ];
    let forward = [
        // A reply to a VIP is translated on its client's host, which sees both directions of all the
        // client's connections. The host of a container that routes for others may see only one, and
        // must pass it although all of it is invalid.
        format!("meta l4proto tcp {ip} daddr @{} drop", Set::Local),
        "iifname . oifname @within return".to_owned(),
        "iifname @bridges drop".to_owned(),
    ];
    ruleset.add_chains([
        ("invalid_input", Chain::plain(input)),
        ("invalid_forward", Chain::plain(forward)),
    ]);
}

/// Adds the input chain. Load-balanced packets are forwarded to a container and never reach this
/// chain, so a packet that arrives here for a published port means that the port has no backends.
/// Over IPv4 that packet is refused. Over IPv6 it is left to the relay.
fn add_input<A: Address>(
    inputs: &FamilyInputs<'_, A>,
    source_routing: Vec<String>,
    ruleset: &mut Ruleset,
) {
    let family = ruleset.family;
    let ip = family.nft_keyword();
    let mut input = input_head(inputs);
    input.extend(source_routing);
    input.extend([
        "ct state invalid jump invalid_input".to_owned(),
        format!("{ip} daddr @gateways goto overlay_input"),
        format!("{ip} daddr @vip_addresses goto overlay_input"),
    ]);
    if family == Family::V4 {
        input.extend([
            "meta l4proto . th dport @held goto refuse".to_owned(),
            "ip daddr . meta l4proto . th dport @held_at goto refuse".to_owned(),
        ]);
    }
    input.push("iifname @bridges goto from_container".to_owned());
    let refuse = [
        "meta l4proto tcp reject with tcp reset".to_owned(),
        format!("reject with {} type port-unreachable", icmp(family)),
    ];
    let hook = "filter hook input priority -10";
    ruleset.add_chains([
        ("input", Chain::hooked(hook, input)),
        ("refuse", Chain::plain(refuse)),
    ]);
}

/// Adds the chains that filter packets to gateways and VIPs. These are addresses of this host, so
/// the kernel would accept packets for them from any interface. The chains admit only packets from
/// the address's own network and from the host itself.
fn add_overlay_input<A: Address>(inputs: &FamilyInputs<'_, A>, ruleset: &mut Ruleset) {
    let family = ruleset.family;
    let ip = family.nft_keyword();
    let icmp = icmp(family);
    let accept = accept_own_service();
    let overlay = [
        add_dispatch("member_input", &inputs.segments, ruleset),
        format!("iifname \"lo\" {ip} daddr @gateways accept"),
        format!("iifname \"lo\" {icmp} type echo-request accept"),
        "goto refuse".to_owned(),
    ];
    let member = [
        match family {
            Family::V4 => format!(
                "ct status dnat meta l4proto {{ tcp, udp }} th dport {LISTEN_PORT} \
                 ip daddr @gateways {accept}"
            ),
            Family::V6 => accept_neighbour_discovery(),
        },
        format!("{icmp} type echo-request {accept}"),
        format!("ct status dnat tcp dport {ACTIVATION_PORT} iifname . {ip} daddr @asleep {accept}"),
    ];
    ruleset.add_chains([
        ("overlay_input", Chain::plain(overlay)),
        ("member_input", Chain::plain(member)),
    ]);
}

/// Adds the chain that filters packets from containers to host addresses other than gateways and
/// VIPs.
fn add_host_input<A: Address>(inputs: &FamilyInputs<'_, A>, ruleset: &mut Ruleset) {
    let family = ruleset.family;
    let ip = family.nft_keyword();
    let accept = accept_own_service();
    let reject = format!("reject with {} type admin-prohibited", icmp(family));
    let mut rules = Vec::new();
    if family == Family::V6 {
        rules.push(accept_neighbour_discovery());
    }
    rules.extend([
        format!("iifname @internal {reject}"),
        // Reject a container on another node that uses this node's gateway as its router.
        format!("meta mark & {FROM_PEER:#x} != 0 {reject}"),
        format!("tcp dport @relayed {accept}"),
        format!("{ip} daddr . tcp dport @relayed_at {accept}"),
    ]);
    if inputs.has_node_backends() {
        rules.push(format!("{} {accept}", through_vip(family)));
    }
    if let Some(redirect) = inputs.redirect {
        let to_port = redirect.port_match();
        for server in &redirect.servers {
            rules.push(format!("{to_port} ip daddr {server} {accept}"));
        }
    }
    if inputs.host_access {
        rules.push(match family {
            Family::V4 => "fib daddr type local accept".to_owned(),
            // The bridge's link-local address acts as a gateway address, so host access excludes it
            // too.
            Family::V6 => "ip6 daddr != fe80::/10 fib daddr type local accept".to_owned(),
        });
    }
    rules.push(reject);
    ruleset.add_chains([("from_container", Chain::plain(rules))]);
}

/// Adds the forward chain. A container may receive connections from its own network, and
/// connections that the load balancer or the engine has translated with DNAT. The engine's filter
/// cannot enforce this, because swarmr adds accept rules to it for translated connections, and a
/// firewall reload removes it.
fn add_forward<A: Address>(
    inputs: &FamilyInputs<'_, A>,
    source_routing: Vec<String>,
    ruleset: &mut Ruleset,
) {
    let mut rules = forward_head(inputs);
    rules.extend([
        "ct state invalid jump invalid_forward".to_owned(),
        "iifname . oifname @within accept".to_owned(),
    ]);
    rules.extend(source_routing);
    rules.extend([
        "iifname @internal drop".to_owned(),
        // A container's traffic may leave its overlay only through the node that runs the
        // container.
        format!("meta mark & {FROM_PEER:#x} != 0 iifname @bridges drop"),
        "ct status dnat accept".to_owned(),
        "oifname @bridges drop".to_owned(),
    ]);
    let hook = "filter hook forward priority -10";
    ruleset.add_chains([("forward", Chain::hooked(hook, rules))]);
}

/// Returns the match for connections that were addressed to a VIP and have been given a backend.
pub(super) fn through_vip(family: Family) -> String {
    format!(
        "ct status dnat ct original {} daddr @vip_addresses",
        family.nft_keyword()
    )
}

/// Returns the statement that accepts a packet and marks it with `OWN_SERVICE`, so that the host's
/// firewall accepts it too.
fn accept_own_service() -> String {
    format!("{} accept", marks::set(OWN_SERVICE))
}

fn accept_neighbour_discovery() -> String {
    let types = "{ nd-router-solicit, nd-neighbor-solicit, nd-neighbor-advert }";
    format!("icmpv6 type {types} {}", accept_own_service())
}

const fn icmp(family: Family) -> &'static str {
    match family {
        Family::V4 => "icmp",
        Family::V6 => "icmpv6",
    }
}
