//! Translates the elements of a [`Ruleset`] from `nft` syntax to the kernel's encoding, so that
//! tasks and peers can come and go without an `nft` process. Pure.

use std::net::{Ipv4Addr, Ipv6Addr};

use super::batch::Batch;
use super::ruleset::without;
use super::{Address, Ruleset, TABLE};

const INTERFACE_NAME_BYTES: usize = 16;

/// Returns the batch that turns `old` into `new`, or `None` if that takes `nft`: they differ in more
/// than elements, or in intervals or verdicts.
pub(super) fn element_changes(family: u8, old: &Ruleset, new: &Ruleset) -> Option<Batch> {
    if old.chains != new.chains || !old.collections.keys().eq(new.collections.keys()) {
        return None;
    }
    let mut batch = Batch::new(family, TABLE);
    for ((name, old), new) in old.collections.iter().zip(new.collections.values()) {
        if old == new {
            continue;
        }
        if old.kind != new.kind {
            return None;
        }
        let (_keyword, types) = new.kind.split_once(' ')?;
        let (key_type, value_type) = types.split_once(" : ").unwrap_or((types, ""));
        for key in without(&old.elements, &new.elements).keys() {
            batch.delete(name, &encode(key_type, key)?);
        }
        for (key, value) in without(&new.elements, &old.elements) {
            let value = match value {
                Some(value) => Some(encode(value_type, &value)?),
                None => None,
            };
            batch.add(name, &encode(key_type, &key)?, value, None);
        }
    }
    Some(batch)
}

/// Encodes a key or a value. Only the fields of a concatenation are padded to four bytes.
fn encode(types: &str, text: &str) -> Option<Vec<u8>> {
    if !types.contains(" . ") {
        return encode_field(types, text);
    }
    let mut bytes = Vec::new();
    for (kind, field) in types.split(" . ").zip(text.split(" . ")) {
        bytes.extend(encode_field(kind, field)?);
        bytes.resize(bytes.len().next_multiple_of(4), 0);
    }
    Some(bytes)
}

/// Header fields are in network byte order, and the kernel's own values in the host's.
fn encode_field(kind: &str, text: &str) -> Option<Vec<u8>> {
    Some(match kind {
        "ipv4_addr" => text.parse::<Ipv4Addr>().ok()?.bytes(),
        "ipv6_addr" => text.parse::<Ipv6Addr>().ok()?.bytes(),
        "inet_proto" => vec![text.parse::<u8>().ok()?],
        "inet_service" => text.parse::<u16>().ok()?.to_be_bytes().to_vec(),
        "ct zone" => text.parse::<u16>().ok()?.to_ne_bytes().to_vec(),
        "mark" => {
            let mark = u32::from_str_radix(text.strip_prefix("0x")?, 16).ok()?;
            mark.to_ne_bytes().to_vec()
        }
        "ether_addr" | "ether saddr" => {
            let octets = text.split(':').map(|octet| u8::from_str_radix(octet, 16));
            octets.collect::<Result<Vec<u8>, _>>().ok()?
        }
        "ifname" => {
            let mut name = text.trim_matches('"').as_bytes().to_vec();
            name.resize(INTERFACE_NAME_BYTES, 0);
            name
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use nix::sched::{CloneFlags, unshare};

    use super::super::nft::DEADLINE;
    use super::super::{Chain, Collection, Family, NftConnection};
    use super::*;
    use crate::command;

    /// Returns a table with an empty set, and the same with `element`.
    fn tables(kind: &str, element: &str) -> [Ruleset; 2] {
        let mut filled = Collection::new(kind);
        match element.split_once(" : ") {
            Some((key, value)) => filled.map(key, value),
            None => filled.insert(element),
        }
        [Collection::new(kind), filled].map(|collection| Ruleset {
            collections: [("example".to_owned(), collection)].into(),
            ..Ruleset::default()
        })
    }

    async fn nft(script: &str) -> String {
        let output = command::run("nft", &["-f", "-"], script, DEADLINE).await;
        output.unwrap()
    }

    #[tokio::test]
    async fn elements_are_encoded_as_by_nft() {
        unshare(CloneFlags::CLONE_NEWNET).expect("the tests run as root");
        let mut connection = NftConnection::default();
        for (kind, element) in [
            ("type ipv4_addr : ipv4_addr", "10.0.1.2 : 10.0.1.3"),
            ("type ipv6_addr . ipv6_addr", "fd00::1 . fd00::2"),
            ("type inet_service", "8080"),
            ("type inet_proto . inet_service", "6 . 8080"),
            ("type ifname", "\"br-app\""),
            ("type mark : ipv6_addr", "0x0a000102 : fd00::1"),
            ("typeof ether saddr : ct zone", "02:42:0a:00:01:02 : 258"),
            (
                "type ifname . ether_addr : mark",
                "\"br-app\" . 02:42:0a:00:01:02 : 0x0a000102",
            ),
            (
                "type ifname . mark : ether_addr",
                "\"br-app\" . 0x0a000102 : 02:42:0a:00:01:02",
            ),
        ] {
            let [empty, filled] = tables(kind, element);
            nft("flush ruleset\n").await;
            nft(&filled.replacement()).await;
            let expected = nft("list ruleset\n").await;
            for (old, new) in [(&filled, &empty), (&empty, &filled)] {
                let batch = element_changes(Family::V4.number(), old, new).unwrap();
                connection.apply(batch).await.unwrap();
            }
            assert_eq!(nft("list ruleset\n").await, expected);
        }
    }

    #[test]
    fn rules_intervals_and_verdicts_are_left_to_nft() {
        let mut with_rule = tables("type ipv4_addr", "10.0.1.2");
        with_rule[1].add_chains([("example", Chain::plain(["drop"]))]);
        for [old, new] in [
            with_rule,
            tables("type ipv4_addr; flags interval", "10.0.1.2"),
            tables("type ifname : verdict", "\"br-app\" : drop"),
        ] {
            assert!(element_changes(Family::V4.number(), &old, &new).is_none());
        }
    }
}
