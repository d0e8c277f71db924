//! Encodes changes to an nftables table as one netlink batch, and parses the kernel's responses.
//! Pure.
//!
//! The kernel applies a batch atomically.

use super::Address;
use super::element::Edit;

const SUBSYSTEM: u16 = 10;
const BATCH_BEGIN: u16 = 0x10;
const BATCH_END: u16 = 0x11;
const GET_GENERATION: u16 = SUBSYSTEM << 8 | 16;
const NEW_GENERATION: u16 = SUBSYSTEM << 8 | 15;
const NLMSG_ERROR: u16 = 2;

const FLAG_REQUEST: u16 = 0x1;
const FLAG_ACK: u16 = 0x4;
pub(crate) const FLAG_EXCLUSIVE: u16 = 0x200;
pub(crate) const FLAG_CREATE: u16 = 0x400;
pub(crate) const FLAG_APPEND: u16 = 0x800;

const FAMILY_ANY: u8 = 0;

/// The attribute that names the table, in every kind of request.
const TABLE_NAME: u16 = 1;
/// Netlink attribute types for a list of elements (`LIST_*`), for one element (`ELEMENT*`), and for
/// a value.
const LIST_SET: u16 = 2;
const LIST_ELEMENTS: u16 = 3;
const ELEMENT: u16 = 1;
const ELEMENT_KEY: u16 = 1;
const ELEMENT_VALUE: u16 = 2;
const ELEMENT_USERDATA: u16 = 6;
const VALUE: u16 = 1;
const NESTED: u16 = 0x8000;
/// Type of a comment in the user data that `nft` attaches to an element.
const USERDATA_COMMENT: u8 = 0;
const GENERATION_ID: u16 = 1;

/// Sizes of the netlink header and of the netfilter header that follows it.
const HEADER_BYTES: usize = 16;
const NETFILTER_BYTES: usize = 4;

/// Maximum number of element edits in one batch, which must fit in a single send. Larger changes
/// go through the `nft` command.
pub(super) const MAX_EDITS: usize = 1000;

/// The kinds of request, with the kernel's numbers.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Operation {
    NewTable = 0,
    DeleteTable = 2,
    NewChain = 3,
    NewRule = 6,
    DeleteRule = 8,
    NewElement = 12,
    DeleteElement = 14,
}

/// The requests of one transaction on one table.
#[derive(Debug)]
pub(crate) struct Batch {
    family: u8,
    table: &'static str,
    bytes: Vec<u8>,
    requests: u32,
    /// The offset and the flags of the last request.
    last: (usize, u16),
}

/// The kernel's response to a request.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NetlinkResponse {
    /// Acknowledges the edit with this sequence number.
    Done(u32),
    /// The kernel's error number.
    Error(i32),
    /// The nftables generation, which counts changes to the ruleset.
    Generation(u32),
}

impl Batch {
    pub(crate) fn new(family: u8, table: &'static str) -> Self {
        let mut bytes = Vec::new();
        delimiter(&mut bytes, BATCH_BEGIN, 0);
        Self {
            family,
            table,
            bytes,
            requests: 0,
            last: (0, FLAG_REQUEST),
        }
    }

    /// Appends a request. `fill` writes the attributes that follow the table's name.
    pub(crate) fn push(
        &mut self,
        operation: Operation,
        flags: u16,
        fill: impl FnOnce(&mut Vec<u8>),
    ) {
        let kind = SUBSYSTEM << 8 | operation as u16;
        let flags = FLAG_REQUEST | flags;
        self.requests += 1;
        self.last = (self.bytes.len(), flags);
        let family = (self.family, 0);
        let table = self.table;
        message(
            &mut self.bytes,
            kind,
            flags,
            self.requests,
            family,
            |body| {
                text(body, TABLE_NAME, table);
                fill(body);
            },
        );
    }

    pub(super) const fn requests(&self) -> usize {
        self.requests as usize
    }

    pub(super) fn edit<A: Address>(&mut self, edit: &Edit<A>) {
        let element = edit.element();
        let set = element.set().to_string();
        let key = element.key_bytes();
        match edit {
            Edit::Add(_) => self.add(&set, &key, element.value_bytes(), element.comment()),
            Edit::Delete(_) => self.delete(&set, &key),
        }
    }

    pub(super) fn add(
        &mut self,
        set: &str,
        key: &[u8],
        value: Option<Vec<u8>>,
        comment: Option<&str>,
    ) {
        self.push(Operation::NewElement, FLAG_CREATE, |body| {
            list(body, set, key, |body| contents(body, value, comment));
        });
    }

    pub(super) fn delete(&mut self, set: &str, key: &[u8]) {
        self.push(Operation::DeleteElement, 0, |body| {
            list(body, set, key, |_| {})
        });
    }

    /// Returns the encoded batch and the sequence number of its last request, which the kernel
    /// acknowledges once all are applied. There must be at least one.
    pub(super) fn finish(mut self) -> (Vec<u8>, u32) {
        let (start, flags) = self.last;
        self.bytes[start + 6..start + 8].copy_from_slice(&(flags | FLAG_ACK).to_ne_bytes());
        delimiter(&mut self.bytes, BATCH_END, self.requests + 1);
        (self.bytes, self.requests)
    }
}

fn delimiter(bytes: &mut Vec<u8>, kind: u16, number: u32) {
    let subsystem = (FAMILY_ANY, SUBSYSTEM);
    message(bytes, kind, FLAG_REQUEST, number, subsystem, |_| {});
}

/// Encodes a request for the nftables generation.
pub(super) fn generation() -> Vec<u8> {
    let mut bytes = Vec::new();
    message(
        &mut bytes,
        GET_GENERATION,
        FLAG_REQUEST,
        0,
        (FAMILY_ANY, 0),
        |_| {},
    );
    bytes
}

fn list(body: &mut Vec<u8>, set: &str, key: &[u8], fill: impl FnOnce(&mut Vec<u8>)) {
    text(body, LIST_SET, set);
    nested(body, LIST_ELEMENTS, |body| {
        nested(body, ELEMENT, |body| {
            data(body, ELEMENT_KEY, key);
            fill(body);
        });
    });
}

fn contents(body: &mut Vec<u8>, value: Option<Vec<u8>>, comment: Option<&str>) {
    if let Some(value) = value {
        data(body, ELEMENT_VALUE, &value);
    }
    if let Some(comment) = comment {
        // The length fits in a byte because the caller truncates the comment.
        let length = u8::try_from(comment.len() + 1).unwrap_or(u8::MAX);
        let mut userdata = vec![USERDATA_COMMENT, length];
        userdata.extend(comment.as_bytes());
        userdata.push(0);
        attribute(body, ELEMENT_USERDATA, &userdata);
    }
}

fn message(
    bytes: &mut Vec<u8>,
    kind: u16,
    flags: u16,
    number: u32,
    (family, resource): (u8, u16),
    fill: impl FnOnce(&mut Vec<u8>),
) {
    let start = bytes.len();
    bytes.extend(0_u32.to_ne_bytes());
    bytes.extend(kind.to_ne_bytes());
    bytes.extend(flags.to_ne_bytes());
    bytes.extend(number.to_ne_bytes());
    bytes.extend(0_u32.to_ne_bytes());
    bytes.extend([family, 0]);
    bytes.extend(resource.to_be_bytes());
    fill(bytes);
    let length = u32::try_from(bytes.len() - start).unwrap_or(u32::MAX);
    bytes[start..start + 4].copy_from_slice(&length.to_ne_bytes());
}

pub(crate) fn nested(bytes: &mut Vec<u8>, kind: u16, fill: impl FnOnce(&mut Vec<u8>)) {
    let start = bytes.len();
    bytes.extend([0; 2]);
    bytes.extend((kind | NESTED).to_ne_bytes());
    fill(bytes);
    let length = u16::try_from(bytes.len() - start).unwrap_or(u16::MAX);
    bytes[start..start + 2].copy_from_slice(&length.to_ne_bytes());
}

pub(crate) fn data(bytes: &mut Vec<u8>, kind: u16, value: &[u8]) {
    nested(bytes, kind, |bytes| attribute(bytes, VALUE, value));
}

pub(crate) fn text(bytes: &mut Vec<u8>, kind: u16, text: &str) {
    attribute(bytes, kind, &[text.as_bytes(), &[0]].concat());
}

pub(crate) fn attribute(bytes: &mut Vec<u8>, kind: u16, value: &[u8]) {
    let length = u16::try_from(4 + value.len()).unwrap_or(u16::MAX);
    bytes.extend(length.to_ne_bytes());
    bytes.extend(kind.to_ne_bytes());
    bytes.extend(value);
    bytes.resize(bytes.len().next_multiple_of(4), 0);
}

/// Parses the responses in a datagram from the kernel, skipping truncated ones.
pub(super) fn parse_responses(datagram: &[u8]) -> Vec<NetlinkResponse> {
    let mut parse_responses = Vec::new();
    let mut rest = datagram;
    while let Some(length) = number(rest, 0).and_then(|it| usize::try_from(it).ok()) {
        if length < HEADER_BYTES || length > rest.len() {
            break;
        }
        let (message, following) = rest.split_at(length);
        parse_responses.extend(parse_response(message));
        let padding = length.next_multiple_of(4) - length;
        rest = following.get(padding..).unwrap_or_default();
    }
    parse_responses
}

fn parse_response(message: &[u8]) -> Option<NetlinkResponse> {
    let kind = u16::from_ne_bytes(message.get(4..6)?.try_into().ok()?);
    match kind {
        NLMSG_ERROR => {
            let code = i32::from_ne_bytes(message.get(16..20)?.try_into().ok()?);
            Some(match code {
                0 => NetlinkResponse::Done(number(message, 8)?),
                code => NetlinkResponse::Error(-code),
            })
        }
        NEW_GENERATION => {
            let mut attributes = message.get(HEADER_BYTES + NETFILTER_BYTES..)?;
            loop {
                let length = u16::from_ne_bytes(attributes.get(..2)?.try_into().ok()?);
                let kind = u16::from_ne_bytes(attributes.get(2..4)?.try_into().ok()?);
                if kind == GENERATION_ID {
                    let value = attributes.get(4..8)?.try_into().ok()?;
                    return Some(NetlinkResponse::Generation(u32::from_be_bytes(value)));
                }
                let length = usize::from(length).max(4).next_multiple_of(4);
                attributes = attributes.get(length..)?;
            }
        }
        _ => None,
    }
}

fn number(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(bytes.get(at..at + 4)?.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::super::element::Element;
    use super::*;

    fn edits() -> Vec<Edit<Ipv4Addr>> {
        let element = |last| Element::Backend {
            service: Ipv4Addr::new(10, 0, 0, 9),
            place: 1,
            address: Ipv4Addr::new(1, 2, 3, last),
        };
        vec![Edit::Delete(element(4)), Edit::Add(element(5))]
    }

    /// Splits a batch into its messages and strips their headers.
    fn bodies(bytes: &[u8]) -> Vec<&[u8]> {
        let mut bodies = Vec::new();
        let mut rest = bytes;
        while let Some(length) = number(rest, 0) {
            let (message, following) = rest.split_at(usize::try_from(length).unwrap());
            bodies.push(&message[20..]);
            rest = following;
        }
        bodies
    }

    #[test]
    fn an_element_is_named_by_table_set_and_key() {
        let mut batch = Batch::new(2, "swarmr");
        edits().iter().for_each(|edit| batch.edit(edit));
        let (bytes, last) = batch.finish();
        assert_eq!(last, 2);
        let bodies = bodies(&bytes);
        assert_eq!(bodies.len(), 4);
        let mut expected = vec![11, 0, 1, 0];
        expected.extend(b"swarmr\0\0");
        expected.extend([13, 0, 2, 0]);
        expected.extend(b"backends\0\0\0\0");
        expected.extend([24, 0, 3, 0x80, 20, 0, 1, 0x80, 16, 0, 1, 0x80, 12, 0, 1, 0]);
        expected.extend([10, 0, 0, 9]);
        expected.extend(1_u32.to_ne_bytes());
        assert_eq!(bodies[1], expected);
        assert!(bodies[2].ends_with(&[12, 0, 2, 0x80, 8, 0, 1, 0, 1, 2, 3, 5]));
        assert!(bodies[0].is_empty() && bodies[3].is_empty());
    }

    #[test]
    fn responses_are_distinguished() {
        let mut error = Vec::new();
        message(&mut error, NLMSG_ERROR, 0, 7, (0, 0), |_| {});
        // The error number takes the position of the netfilter header.
        assert_eq!(parse_responses(&error), [NetlinkResponse::Done(7)]);
        error[16..20].copy_from_slice(&(-2_i32).to_ne_bytes());
        assert_eq!(parse_responses(&error), [NetlinkResponse::Error(2)]);
        let mut generation = Vec::new();
        message(&mut generation, NEW_GENERATION, 0, 0, (0, 0), |body| {
            attribute(body, 9, &[1]);
            attribute(body, GENERATION_ID, &77_u32.to_be_bytes());
        });
        assert_eq!(
            parse_responses(&generation),
            [NetlinkResponse::Generation(77)]
        );
        assert_eq!(parse_responses(&generation[..20]), []);
        assert_eq!(parse_responses(&[1, 2, 3]), []);
    }
}
