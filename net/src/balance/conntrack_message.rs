//! Encoding and parsing of conntrack netlink messages. Pure.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Sizes of the netlink header and of the netfilter header that follows it.
const HEADER_BYTES: usize = 16;
const NETFILTER_BYTES: usize = 4;

/// Netlink message types: the conntrack subsystem (1) in the high byte, and the operation in the
/// low byte.
const CONNTRACK_NEW: u16 = 0x100;
const CONNTRACK_GET: u16 = 0x101;
const CONNTRACK_DELETE: u16 = 0x102;
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;

const FAMILY_ANY: u8 = 0;
const FAMILY_V4: u8 = 2;
const FAMILY_V6: u8 = 10;

const FLAG_REQUEST: u16 = 0x1;
const FLAG_ACK: u16 = 0x4;
const FLAG_DUMP: u16 = 0x300;

const TUPLE_ORIGINAL: u16 = 1;
const TUPLE_REPLY: u16 = 2;
const STATUS: u16 = 3;
const PROTOCOL_INFO: u16 = 4;
const ID: u16 = 12;
const ZONE: u16 = 18;
const TUPLE_ADDRESSES: u16 = 1;
const TUPLE_PROTOCOL: u16 = 2;
/// Attribute types of the source and destination addresses, each as `[IPv4, IPv6]`.
const SOURCE: [u16; 2] = [1, 3];
const DESTINATION: [u16; 2] = [2, 4];
const PROTOCOL_NUMBER: u16 = 1;
const SOURCE_PORT: u16 = 2;
const DESTINATION_PORT: u16 = 3;
const INFO_TCP: u16 = 1;
const TCP_STATE: u16 = 1;

/// The TCP state after the handshake, and before either side closes.
const ESTABLISHED: u8 = 3;

/// Status bit: a packet was seen in the reply direction.
const SEEN_REPLY: u32 = 0x2;
/// Status bit: the destination address or port was translated.
const DST_NAT: u32 = 0x20;

/// Masks the "nested" and "network byte order" flags out of an attribute's type.
const TYPE_BITS: u16 = 0x3fff;

/// One conntrack entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Flow {
    /// Source address of the first packet.
    pub(super) source: IpAddr,
    pub(super) source_port: u16,
    /// Original destination address of the first packet.
    pub(super) original_destination: IpAddr,
    pub(super) port: u16,
    /// 6 for TCP, 17 for UDP.
    pub(super) protocol: u8,
    /// Source address of replies. Differs from `original_destination` if the flow was load-balanced.
    pub(super) answers: IpAddr,
    /// Whether a reply has been seen.
    pub(super) seen_reply: bool,
    /// Whether its destination address or port was translated.
    pub(super) dnat: bool,
    /// Whether it is a TCP connection that neither side has begun to close.
    pub(super) is_established: bool,
    /// The raw attributes that identify the entry to the kernel.
    key: Vec<u8>,
}

#[cfg(test)]
impl Flow {
    /// Creates a TCP flow for tests. Its `key` is empty, so it identifies no kernel entry.
    pub(super) fn example(
        original_destination: impl Into<IpAddr>,
        port: u16,
        answers: impl Into<IpAddr>,
        seen_reply: bool,
    ) -> Self {
        Self {
            source: Ipv4Addr::new(198, 51, 100, 7).into(),
            source_port: 40_000,
            original_destination: original_destination.into(),
            port,
            protocol: 6,
            answers: answers.into(),
            seen_reply,
            dnat: false,
            is_established: false,
            key: Vec::new(),
        }
    }
}

/// One parsed netlink message of a response.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NetlinkResponse {
    Flow(Flow),
    /// The end of a dump, or an acknowledgement.
    Done,
    /// The kernel's error number.
    Error(i32),
    /// Any other message.
    Other,
}

/// Encodes a request for all entries of both address families.
pub(super) fn dump() -> Vec<u8> {
    message(CONNTRACK_GET, FLAG_REQUEST | FLAG_DUMP, FAMILY_ANY, &[])
}

/// Encodes a request for the current state of one entry.
pub(super) fn get(flow: &Flow) -> Vec<u8> {
    flow_request(CONNTRACK_GET, flow)
}

/// Encodes a request to delete one entry.
pub(super) fn delete(flow: &Flow) -> Vec<u8> {
    flow_request(CONNTRACK_DELETE, flow)
}

fn flow_request(kind: u16, flow: &Flow) -> Vec<u8> {
    let family = match flow.original_destination {
        IpAddr::V4(_) => FAMILY_V4,
        IpAddr::V6(_) => FAMILY_V6,
    };
    message(kind, FLAG_REQUEST | FLAG_ACK, family, &flow.key)
}

fn message(kind: u16, flags: u16, family: u8, attributes: &[u8]) -> Vec<u8> {
    let length = HEADER_BYTES + NETFILTER_BYTES + attributes.len();
    let mut bytes = Vec::with_capacity(length);
    bytes.extend(u32::try_from(length).unwrap_or(0).to_ne_bytes());
    bytes.extend(kind.to_ne_bytes());
    bytes.extend(flags.to_ne_bytes());
    // Sequence number and port ID. Neither is needed with one request at a time.
    bytes.extend([0; 8]);
    // Version 0, resource 0.
    bytes.extend([family, 0, 0, 0]);
    bytes.extend(attributes);
    bytes
}

/// Splits a datagram into its messages.
pub(super) fn answers(datagram: &[u8]) -> Vec<NetlinkResponse> {
    let mut found = Vec::new();
    let mut rest = datagram;
    while let Some(length) = number::<4>(rest, 0).map(u32::from_ne_bytes) {
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        let Some(message) = rest.get(..length).filter(|it| it.len() >= HEADER_BYTES) else {
            break;
        };
        found.push(parse_response(message));
        rest = rest.get(aligned(length)..).unwrap_or(&[]);
    }
    found
}

fn parse_response(message: &[u8]) -> NetlinkResponse {
    match number(message, 4).map(u16::from_ne_bytes) {
        Some(NLMSG_DONE) => NetlinkResponse::Done,
        Some(NLMSG_ERROR) => match number(message, HEADER_BYTES).map(i32::from_ne_bytes) {
            Some(0) => NetlinkResponse::Done,
            code => NetlinkResponse::Error(code.unwrap_or(0).saturating_abs()),
        },
        Some(CONNTRACK_NEW) => {
            let attributes = message.get(HEADER_BYTES + NETFILTER_BYTES..);
            attributes
                .and_then(flow)
                .map_or(NetlinkResponse::Other, NetlinkResponse::Flow)
        }
        _ => NetlinkResponse::Other,
    }
}

fn flow(attributes: &[u8]) -> Option<Flow> {
    let mut key = Vec::new();
    for attribute in Attributes(attributes) {
        if [TUPLE_ORIGINAL, ID, ZONE].contains(&attribute.kind) {
            key.extend(attribute.whole);
            key.resize(aligned(key.len()), 0);
        }
    }
    let original = find(attributes, TUPLE_ORIGINAL)?;
    let reply = find(attributes, TUPLE_REPLY)?;
    let protocol = find(original, TUPLE_PROTOCOL)?;
    let port = |kind| {
        let bytes = find(protocol, kind).and_then(|it| number(it, 0));
        bytes.map_or(0, u16::from_be_bytes)
    };
    let tcp_state = [PROTOCOL_INFO, INFO_TCP, TCP_STATE]
        .into_iter()
        .try_fold(attributes, find);
    let status = find(attributes, STATUS).and_then(|it| number(it, 0));
    Some(Flow {
        source: address(original, SOURCE)?,
        source_port: port(SOURCE_PORT),
        original_destination: address(original, DESTINATION)?,
        port: port(DESTINATION_PORT),
        protocol: *find(protocol, PROTOCOL_NUMBER)?.first()?,
        answers: address(reply, SOURCE)?,
        seen_reply: u32::from_be_bytes(status.unwrap_or([0; 4])) & SEEN_REPLY != 0,
        dnat: u32::from_be_bytes(status.unwrap_or([0; 4])) & DST_NAT != 0,
        is_established: tcp_state.and_then(<[u8]>::first) == Some(&ESTABLISHED),
        key,
    })
}

fn address(tuple: &[u8], [v4, v6]: [u16; 2]) -> Option<IpAddr> {
    let addresses = find(tuple, TUPLE_ADDRESSES)?;
    match find(addresses, v4) {
        Some(bytes) => Some(Ipv4Addr::from(number::<4>(bytes, 0)?).into()),
        None => Some(Ipv6Addr::from(number::<16>(find(addresses, v6)?, 0)?).into()),
    }
}

fn find(attributes: &[u8], kind: u16) -> Option<&[u8]> {
    let mut attributes = Attributes(attributes);
    let found = attributes.find(|attribute| attribute.kind == kind)?;
    found.whole.get(4..)
}

struct Attribute<'a> {
    kind: u16,
    /// The attribute including its header.
    whole: &'a [u8],
}

struct Attributes<'a>(&'a [u8]);

impl<'a> Iterator for Attributes<'a> {
    type Item = Attribute<'a>;

    fn next(&mut self) -> Option<Attribute<'a>> {
        let length = usize::from(u16::from_ne_bytes(number(self.0, 0)?));
        let kind = u16::from_ne_bytes(number(self.0, 2)?) & TYPE_BITS;
        let whole = self.0.get(..length).filter(|it| it.len() >= 4)?;
        self.0 = self.0.get(aligned(length)..).unwrap_or(&[]);
        Some(Attribute { kind, whole })
    }
}

fn number<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..at.checked_add(N)?)?.try_into().ok()
}

fn aligned(length: usize) -> usize {
    length.saturating_add(3) & !3
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn attribute(kind: u16, content: &[u8]) -> Vec<u8> {
        let length = u16::try_from(content.len() + 4).unwrap();
        let mut bytes = length.to_ne_bytes().to_vec();
        bytes.extend(kind.to_ne_bytes());
        bytes.extend(content);
        bytes.resize(aligned(bytes.len()), 0);
        bytes
    }

    fn tuple(source: [u8; 4], destination: [u8; 4]) -> Vec<u8> {
        tuple_of([attribute(1, &source), attribute(2, &destination)].concat())
    }

    fn tuple_of(addresses: Vec<u8>) -> Vec<u8> {
        let protocol = [
            attribute(1, &[17]),
            attribute(2, &1000_u16.to_be_bytes()),
            attribute(3, &53_u16.to_be_bytes()),
        ]
        .concat();
        // Nested attributes carry a flag beside their type.
        [
            attribute(1 | 0x8000, &addresses),
            attribute(2 | 0x8000, &protocol),
        ]
        .concat()
    }

    fn example() -> (Vec<u8>, Vec<u8>) {
        let original = attribute(1 | 0x8000, &tuple([10, 0, 1, 11], [10, 0, 1, 100]));
        let reply = attribute(2 | 0x8000, &tuple([10, 0, 1, 21], [10, 0, 1, 11]));
        let id = attribute(12, &[1, 2, 3, 4]);
        let status = attribute(3, &0x18a_u32.to_be_bytes());
        let all = [original.clone(), reply, status, id.clone()].concat();
        (
            message(CONNTRACK_NEW, 0, FAMILY_V4, &all),
            [original, id].concat(),
        )
    }

    #[test]
    fn a_balanced_connection_is_read_and_deleted_by_its_key() {
        let (bytes, key) = example();
        let found = answers(&bytes);
        let [NetlinkResponse::Flow(flow)] = found.as_slice() else {
            panic!("one connection was encoded");
        };
        assert_eq!(flow.source, IpAddr::from([10, 0, 1, 11]));
        assert_eq!(flow.original_destination, IpAddr::from([10, 0, 1, 100]));
        assert_eq!(flow.answers, IpAddr::from([10, 0, 1, 21]));
        assert_eq!((flow.protocol, flow.port), (17, 53));
        assert!(flow.seen_reply);
        let deletion = delete(flow);
        assert_eq!(deletion[HEADER_BYTES + NETFILTER_BYTES..], key);
    }

    #[test]
    fn a_connection_over_ipv6_is_deleted_as_one() {
        let ip = |last| Ipv6Addr::new(0xfd00, 1, 0, 0, 0, 0, 0, last);
        let tuple = |source: Ipv6Addr, destination: Ipv6Addr| {
            let source = attribute(3, &source.octets());
            tuple_of([source, attribute(4, &destination.octets())].concat())
        };
        let original = attribute(1 | 0x8000, &tuple(ip(11), ip(100)));
        let reply = attribute(2 | 0x8000, &tuple(ip(21), ip(11)));
        let all = [original, reply].concat();
        let found = answers(&message(CONNTRACK_NEW, 0, FAMILY_V6, &all));
        let [NetlinkResponse::Flow(flow)] = found.as_slice() else {
            panic!("one connection was encoded");
        };
        let ends = [flow.source, flow.original_destination, flow.answers];
        assert_eq!(ends, [ip(11), ip(100), ip(21)].map(IpAddr::from));
        assert_eq!(delete(flow)[HEADER_BYTES], FAMILY_V6);
    }

    #[test]
    fn messages_in_one_datagram_are_split() {
        let (bytes, _) = example();
        let done = message(NLMSG_DONE, 0, FAMILY_ANY, &[]);
        let found = answers(&[bytes.clone(), bytes, done].concat());
        assert_eq!(found.len(), 3);
        assert_eq!(found[2], NetlinkResponse::Done);
    }

    proptest! {
        #[test]
        fn parser_never_panics_on_arbitrary_bytes(
            bytes in prop::collection::vec(any::<u8>(), 0..200),
            cut in 0_usize..200,
        ) {
            let _ = answers(&bytes);
            let (mut whole, _) = example();
            whole.truncate(cut);
            let _ = answers(&whole);
            let (mut whole, _) = example();
            for (at, byte) in bytes.iter().take(20).enumerate() {
                let at = (at * 7 + usize::from(*byte)) % whole.len();
                whole[at] = *byte;
            }
            let _ = answers(&whole);
        }
    }
}
