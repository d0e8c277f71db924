//! Rules that check whether a packet's destination is in the subnet of the bridge on which the
//! packet arrived. Pure.

use super::render::quoted;
use super::segment::Segment;
use super::{Address, Chain, Collection, Ruleset};

/// Returns a rule that jumps to the chain `target` if a packet's destination is in the subnet of
/// its input bridge, and adds the map and chains that the rule needs to `ruleset`. The check costs
/// one lookup and one comparison, however many networks there are.
pub(super) fn add_dispatch<A: Address>(
    target: &str,
    segments: &[Segment<A>],
    ruleset: &mut Ruleset,
) -> String {
    let ip = ruleset.family.nft_keyword();
    let mut by_bridge = Collection::new("type ifname : verdict");
    for segment in segments {
        let name = format!("{target}_{}", segment.vni);
        by_bridge.map(quoted(&segment.bridge), format!("jump {name}"));
        let rule = format!("{ip} daddr {} goto {target}", segment.subnet);
        ruleset.chains.insert(name, Chain::plain([rule]));
    }
    let map = format!("{target}_by_bridge");
    let rule = format!("iifname vmap @{map}");
    ruleset.collections.insert(map, by_bridge);
    rule
}
