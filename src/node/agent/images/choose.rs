//! Selects the node to download a layer from.

use std::collections::BTreeSet;

use swarmr_protocol::image::LayerOffer;
use swarmr_spec::NodeId;

/// Selects the node to download the rest of a layer from. This node already has the first `local_bytes`
/// bytes.
///
/// The source must be idle and have more of the layer than this node, so that nodes never wait for
/// each other in a cycle. The node that has served the layer to the fewest others is preferred, so
/// that the original holder sends it only once. Nodes in `tried` recently had nothing more to send,
/// and come last.
pub(super) fn choose_source(
    offers: &[(NodeId, LayerOffer)],
    local_bytes: u64,
    tried: &BTreeSet<NodeId>,
) -> Option<NodeId> {
    let candidates = offers
        .iter()
        .filter(|(_, offer)| !offer.is_busy && (offer.is_whole || offer.bytes > local_bytes));
    candidates
        .min_by_key(|(node, offer)| (tried.contains(node), offer.served, !offer.is_whole, *node))
        .map(|(node, _)| *node)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn least_used_layer_source_is_chosen() {
        let offer = |node: u8, bytes, is_whole, is_busy, served| {
            let offer = LayerOffer {
                bytes,
                is_whole,
                is_busy,
                served,
            };
            (NodeId::from_bits(node.into()), offer)
        };
        let source = |offers: &[_], local_bytes, tried: &[u8]| {
            let tried = tried.iter().map(|node| NodeId::from_bits((*node).into()));
            choose_source(offers, local_bytes, &tried.collect()).map(|node| node.bits())
        };
        let first = offer(1, 9, true, false, 0);
        assert_eq!(source(&[first], 0, &[]), Some(1));
        let busy = offer(1, 9, true, true, 0);
        let behind = offer(2, 3, false, false, 0);
        assert_eq!(source(&[busy, behind], 0, &[]), Some(2), "along a chain");
        assert_eq!(
            source(&[busy, behind], 3, &[]),
            None,
            "it has no more than we have"
        );
        let already_served = offer(1, 9, true, false, 1);
        assert_eq!(
            source(&[already_served, offer(2, 9, true, false, 0)], 0, &[]),
            Some(2)
        );
        assert_eq!(
            source(&[already_served, behind], 0, &[2]),
            Some(1),
            "a source with no more layers is not chosen"
        );
    }
}
