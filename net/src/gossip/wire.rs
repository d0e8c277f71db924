//! The datagram format: a version byte, then messages until the end.
//!
//! The encoding is bincode, as for Raft's calls. Datagrams do not outlive a connection, whose ALPN
//! fixes the version, and every node sends sixteen heartbeats of ten bytes each second. MessagePack
//! with field names, used for data that outlives a release, would triple that. Messages are
//! concatenated instead of listed, so that a sender can fill a datagram completely.

use bincode::config::{Configuration, Limit, LittleEndian, Varint};

use super::message::Message;

/// Version of the datagram format. Increment it, together with the ALPN, whenever the layout
/// changes.
const VERSION: u8 = 1;

/// Maximum datagram size, which fits in one QUIC packet on any path.
pub const DATAGRAM_BYTES: usize = 1_100;

type Settings = Configuration<LittleEndian, Varint, Limit<DATAGRAM_BYTES>>;

const SETTINGS: Settings = bincode::config::standard().with_limit::<DATAGRAM_BYTES>();

/// A datagram that is being filled.
#[derive(Debug)]
pub(super) struct Packet(Vec<u8>);

impl Packet {
    pub(super) fn new() -> Self {
        let mut bytes = Vec::with_capacity(32);
        bytes.push(VERSION);
        Self(bytes)
    }

    /// Appends a message. If it does not fit, returns the full datagram and starts a new one with
    /// the message.
    pub(super) fn push(&mut self, message: &Message) -> Option<Vec<u8>> {
        let end = self.0.len();
        // Encoding to memory cannot fail, because no message has a map or an unknown length.
        if bincode::serde::encode_into_std_write(message, &mut self.0, SETTINGS).is_err() {
            self.0.truncate(end);
            return None;
        }
        if self.0.len() <= DATAGRAM_BYTES || end == 1 {
            return None;
        }
        let mut next = Self::new();
        next.0.extend_from_slice(&self.0[end..]);
        self.0.truncate(end);
        Some(std::mem::replace(self, next).0)
    }

    pub(super) const fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn into_bytes(self) -> Vec<u8> {
        self.0
    }
}

/// Decodes the messages of a datagram up to the first invalid one. Yields nothing if the datagram
/// has another version or is too long.
pub(super) fn messages(datagram: &[u8]) -> impl Iterator<Item = Message> + '_ {
    let mut rest = match datagram.split_first() {
        Some((&VERSION, rest)) if datagram.len() <= DATAGRAM_BYTES => rest,
        _ => &[],
    };
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        match bincode::serde::decode_from_slice(rest, SETTINGS) {
            Ok((message, read)) => {
                rest = rest.get(read..).unwrap_or_default();
                Some(message)
            }
            Err(_) => {
                rest = &[];
                None
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::bounded_vec::BoundedVec;
    use super::super::fact::{Change, Fact, FactKey, Phase, TaskId};
    use super::super::message::{Kernel, NodeDelta, NodeSummary, Reason, VersionedChange};
    use super::super::node::{Life, NodeId};
    use super::*;

    fn life() -> impl Strategy<Value = Life> {
        any::<(u64, u32)>().prop_map(|(start, refutations)| Life { start, refutations })
    }

    fn change() -> impl Strategy<Value = Change> {
        prop_oneof![
            any::<(std::net::IpAddr, u16)>().prop_map(|it| Change::Set(Fact::Address(it.into()))),
            any::<[u8; 32]>().prop_map(|it| Change::Set(Fact::TunnelKey(it))),
            any::<u8>().prop_map(|it| Change::Set(Fact::Load(it))),
            any::<u128>().prop_map(|it| Change::Set(Fact::Task(TaskId(it), Phase::Serving))),
            any::<u128>().prop_map(|it| Change::Set(Fact::Task(TaskId(it), Phase::Draining))),
            any::<u128>().prop_map(|it| Change::Gone(FactKey::Task(TaskId(it)))),
            Just(Change::Gone(FactKey::TunnelKey)),
        ]
    }

    fn news() -> impl Strategy<Value = Message> {
        let stamped = (any::<u64>(), change())
            .prop_map(|(version, change)| VersionedChange { version, change });
        let changes = prop::collection::vec(stamped, 0..20);
        (any::<u128>(), life(), any::<(bool, u64, u64)>(), changes).prop_map(
            |(node, life, (whole, from, to), changes)| {
                Message::News(NodeDelta {
                    node: NodeId(node),
                    life,
                    whole,
                    from,
                    to,
                    changes: BoundedVec(changes),
                })
            },
        )
    }

    fn summary() -> impl Strategy<Value = NodeSummary> {
        (any::<u128>(), life(), any::<bool>(), any::<u64>()).prop_map(
            |(node, life, dead, version)| NodeSummary {
                node: NodeId(node),
                life,
                dead,
                version,
            },
        )
    }

    fn message() -> impl Strategy<Value = Message> {
        let node = || any::<u128>().prop_map(NodeId);
        prop_oneof![
            any::<[u8; 8]>().prop_map(|view| Message::Heartbeat { view }),
            any::<u32>().prop_map(|number| Message::Ping { number }),
            any::<u32>().prop_map(|number| Message::Ack { number }),
            node().prop_map(|about| Message::Ask { about }),
            node().prop_map(|about| Message::Heard { about }),
            node().prop_map(|about| Message::Trying { about }),
            (node(), life(), node()).prop_map(|(node, life, by)| Message::Suspect {
                node,
                life,
                by,
                kernel: Kernel::Silent
            }),
            (node(), life()).prop_map(|(node, life)| Message::Dead {
                node,
                life,
                reason: Reason::Unresponsive
            }),
            news(),
            prop::collection::vec(any::<[u8; 4]>(), 0..=256).prop_map(|hashes| Message::Buckets {
                hashes: BoundedVec(hashes)
            }),
            prop::collection::vec(summary(), 0..20).prop_map(|briefs| Message::Summary {
                briefs: BoundedVec(briefs)
            }),
            (node(), any::<(u64, u64)>()).prop_map(|(node, (start, since))| Message::Want {
                node,
                start,
                since
            }),
        ]
    }

    proptest! {
        #[test]
        fn packets_round_trip(sent in prop::collection::vec(message(), 0..30)) {
            let mut packet = Packet::new();
            let mut datagrams: Vec<Vec<u8>> =
                sent.iter().filter_map(|message| packet.push(message)).collect();
            datagrams.push(packet.into_bytes());
            for datagram in &datagrams {
                prop_assert!(datagram.len() <= DATAGRAM_BYTES);
            }
            let read: Vec<Message> = datagrams.iter().flat_map(|it| messages(it)).collect();
            prop_assert_eq!(read, sent);
        }

        #[test]
        fn arbitrary_bytes_are_parsed_or_ignored(mut bytes in prop::collection::vec(any::<u8>(), 0..1_200)) {
            let _ = messages(&bytes).count();
            if let Some(first) = bytes.first_mut() {
                *first = VERSION;
            }
            prop_assert!(messages(&bytes).count() <= bytes.len());
        }

        #[test]
        fn corrupt_datagrams_never_panic(sent in message(), at in any::<prop::sample::Index>(), bits in 1u8..) {
            let mut packet = Packet::new();
            prop_assert!(packet.push(&sent).is_none());
            let mut bytes = packet.into_bytes();
            let at = at.index(bytes.len());
            bytes[at] ^= bits;
            let _ = messages(&bytes).count();
            bytes.truncate(at);
            prop_assert!(messages(&bytes).count() <= 1);
        }
    }

    #[test]
    fn a_heartbeat_is_small_and_always_the_same_bytes() {
        let mut packet = Packet::new();
        let view = [1, 2, 3, 4, 5, 6, 7, 8];
        assert!(packet.push(&Message::Heartbeat { view }).is_none());
        assert_eq!(packet.into_bytes(), [1, 0, 1, 2, 3, 4, 5, 6, 7, 8]);
    }

    #[test]
    fn wire_format_is_stable_across_releases() {
        let node = NodeId(1);
        let by = NodeId(2);
        let about = NodeId(3);
        let life = Life {
            start: 5,
            refutations: 1,
        };
        let address = std::net::SocketAddr::from(([192, 0, 2, 1], 2377));
        let changes = [
            Change::Set(Fact::Address(address)),
            Change::Set(Fact::TunnelKey([7; 32])),
            Change::Set(Fact::Load(9)),
            Change::Set(Fact::Task(TaskId(7), Phase::Serving)),
            Change::Set(Fact::Task(TaskId(9), Phase::Draining)),
            Change::Gone(FactKey::Task(TaskId(8))),
        ];
        let changes = changes.into_iter().zip(1..);
        let changes = changes.map(|(change, version)| VersionedChange { version, change });
        let summary = NodeSummary {
            node,
            life,
            dead: true,
            version: 6,
        };
        let sent = [
            Message::Heartbeat { view: [1; 8] },
            Message::Ping { number: 7 },
            Message::Ack { number: 7 },
            Message::Ask { about },
            Message::Heard { about },
            Message::Trying { about },
            Message::Suspect {
                node,
                life,
                by,
                kernel: Kernel::Answers,
            },
            Message::Dead {
                node,
                life,
                reason: Reason::Silent,
            },
            Message::News(NodeDelta {
                node,
                life,
                whole: true,
                from: 0,
                to: 6,
                changes: BoundedVec(changes.collect()),
            }),
            Message::Buckets {
                hashes: BoundedVec(vec![[1; 4], [2; 4]]),
            },
            Message::Summary {
                briefs: BoundedVec(vec![summary]),
            },
            Message::Want {
                node,
                start: 5,
                since: 3,
            },
        ];
        let pack = |sent: Vec<Message>| {
            let mut packet = Packet::new();
            sent.iter()
                .for_each(|it| assert!(packet.push(it).is_none()));
            packet.into_bytes()
        };
        let reencode = |bytes: &[u8]| Ok::<_, String>(pack(messages(bytes).collect()));
        let mut group = golden::Group::open("gossip", golden::Form::Exact);
        for (number, message) in sent.into_iter().enumerate() {
            group.check_sample(&format!("{number:02}"), pack(vec![message]), reencode);
        }
        group.finish();
    }

    #[test]
    fn claimed_length_allocates_nothing() {
        // A `Buckets` message that claims 2^63 hashes and contains none.
        let forged = [VERSION, 9, 253, 0, 0, 0, 0, 0, 0, 0, 128];
        assert_eq!(messages(&forged).count(), 0);
    }

    #[test]
    fn other_versions_are_ignored() {
        assert_eq!(messages(&[VERSION + 1, 1, 7]).count(), 0);
        assert_eq!(messages(&[VERSION, 1, 7]).count(), 1);
    }
}
