//! Makes the replies of published ports follow routing rules that match the host's address. Pure.
//!
//! The kernel routes a reply while it still has the container's address, and reverses the NAT
//! afterwards. These rules restore the host's address first, so the host's tables need no copy.

use super::render::quoted;
use super::segment::FamilyInputs;
use super::{Address, Chain, Collection, Family, Ruleset};

/// The conntrack mark of such a connection. Those of peers are gateway addresses, which this is not.
const MARK: u32 = 0x53;

/// The rules for the filter chains. They are empty on a host without source routing.
#[derive(Default)]
pub(super) struct FilterRules {
    pub(super) input: Vec<String>,
    pub(super) forward: Vec<String>,
}

/// Extends the chain `reply`, and returns the rules for the first packet of a connection.
pub(super) fn add_source_routing<A: Address>(
    inputs: &FamilyInputs<'_, A>,
    ruleset: &mut Ruleset,
) -> FilterRules {
    let is_v4 = A::FAMILY == Family::V4;
    let mut addresses = Collection::new(&format!("type {}", A::FAMILY.kind()));
    let mut uplinks = Collection::new(&format!("type ifname . {}", A::FAMILY.kind()));
    for (interface, address) in inputs.source_routed {
        if address.is_ipv4() == is_v4 {
            addresses.insert(address);
            uplinks.insert(format!("{} . {address}", quoted(interface)));
        }
    }
    if addresses.elements.is_empty() {
        return FilterRules::default();
    }
    let collections = &mut ruleset.collections;
    collections.insert("source_routed".to_owned(), addresses);
    collections.insert("uplinks".to_owned(), uplinks);
    let ip = A::FAMILY.nft_keyword();
    let restore = format!("{ip} saddr set ct original {ip} daddr accept");
    if let Some(reply) = ruleset.chains.get_mut("reply") {
        reply
            .rules
            .insert(0, format!("ct mark {MARK:#x} {restore}"));
    }
    // The host's own ICMP errors, such as "fragmentation needed", are routed again after this chain.
    // One about a first packet precedes the mark.
    let errors = [format!(
        "ct state related ct direction reply ct status dnat oifname != @container_bridges \
         ct original {ip} daddr @source_routed {restore}"
    )];
    let errors = Chain::hooked("route hook output priority -150", errors);
    ruleset.add_chains([("source_routed_errors", errors)]);
    // The bridges now accept the host's addresses as a source, which containers must not forge.
    let input =
        Vec::from_iter(is_v4.then(|| "iifname @bridges fib saddr type local drop".to_owned()));
    // A connection that the host's own rules have marked is routed by that mark.
    let mark = format!(
        "ct status dnat ct mark 0 oifname @bridges iifname . ct original {ip} daddr @uplinks \
         ct mark set {MARK:#x}"
    );
    let forward = input.iter().cloned().chain([mark]).collect();
    FilterRules { input, forward }
}
