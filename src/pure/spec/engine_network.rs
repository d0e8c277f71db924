//! Names of the engine networks that implement the cluster's networks on a node.

use crate::NetworkId;

/// The label of a standalone container whose name servers swarmr has replaced. Its value is the
/// list that the user asked for, separated by spaces.
pub const LABEL_REQUESTED_DNS: &str = "io.swarmr.dns";
/// Maximum number of name servers that an engine's embedded resolver uses.
pub const NAME_SERVERS_MAX: usize = 3;

const PREFIX: &str = "swarmr";
/// Number of leading characters of a network's ID that appear in the names of its bridge and its
/// engine network.
const ID_PREFIX: usize = 10;

// Engines before API 1.48 take a container's default route from the network whose name sorts first.
// These separators follow the prefix in a network's name, and are chosen so that overlays sort
// first, then node-local networks, then internal overlays.
const OVERLAY: char = '-';
const LOCAL: char = '.';
const INTERNAL: char = '_';

/// Returns the name of the engine network that implements an overlay.
///
/// It contains the overlay's name for readability, and part of the ID so that it cannot clash with
/// a user's network or with an earlier overlay of the same name.
pub fn engine_name(name: &str, id: NetworkId, internal: bool) -> String {
    let separator = if internal { INTERNAL } else { OVERLAY };
    format!("{PREFIX}{separator}{name}-{}", id_prefix(id))
}

/// Returns the name of the engine network that instantiates a node-local network.
///
/// The name contains the whole ID. A label cannot hold the ID, because engines refuse labels on
/// networks that use `ConfigFrom`.
pub fn local_engine_name(name: &str, id: NetworkId) -> String {
    format!("{PREFIX}{LOCAL}{name}-{id}")
}

/// Returns the interface name of an overlay's bridge. It uses 14 of the 15 characters that Linux
/// allows.
pub fn bridge_name(id: NetworkId) -> String {
    format!("swr-{}", id_prefix(id))
}

/// Extracts the network ID from a name that [`local_engine_name`] produced. Returns `None` for any
/// other name.
pub fn local_network_id(engine_name: &str) -> Option<NetworkId> {
    let rest = engine_name.strip_prefix(PREFIX)?.strip_prefix(LOCAL)?;
    let (_, text) = rest.rsplit_once('-')?;
    let id: NetworkId = text.parse().ok()?;
    (id.to_string() == text).then_some(id)
}

fn id_prefix(id: NetworkId) -> String {
    let mut text = id.to_string();
    text.truncate(ID_PREFIX);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: NetworkId = NetworkId::from_bits(u128::MAX / 3);

    #[test]
    fn open_overlays_sort_first_and_internal_ones_last() {
        let open = engine_name("z", ID, false);
        let local = local_engine_name("m", ID);
        assert!(open < local && local < engine_name("a", ID, true));
    }

    #[test]
    fn only_local_engine_names_yield_an_id() {
        assert_eq!(local_network_id(&local_engine_name("a-b.c", ID)), Some(ID));
        for name in [&engine_name("a", ID, false), "swarmr.my-net", "lan"] {
            assert_eq!(local_network_id(name), None, "{name}");
        }
    }
}
