//! A minimal DNS client. It shares no code with the resolver under test.

use std::io::{Read as _, Write as _};
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::echo::{self, Protocol};

pub(super) const A: u16 = 1;
pub(super) const SOA: u16 = 6;
pub(super) const TXT: u16 = 16;
pub(super) const AAAA: u16 = 28;
pub(super) const NXDOMAIN: u8 = 3;
pub(super) const PORT: u16 = 53;
pub(super) const HEADER_BYTES: usize = 12;
/// The C library's default.
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) record_type: u16,
    pub(super) ttl: u32,
    pub(super) data: Vec<u8>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Response {
    pub(super) code: u8,
    pub(super) answers: Vec<Record>,
    pub(super) authority: Vec<Record>,
}

impl Response {
    /// The addresses in the A and AAAA answers, sorted.
    pub(super) fn addresses(&self) -> Vec<IpAddr> {
        let address = |record: &Record| match record.record_type {
            A => record.data.first_chunk::<4>().map(|it| IpAddr::from(*it)),
            AAAA => record.data.first_chunk::<16>().map(|it| IpAddr::from(*it)),
            _ => None,
        };
        let mut addresses: Vec<_> = self.answers.iter().filter_map(address).collect();
        addresses.sort();
        addresses
    }

    fn parse(message: &[u8]) -> Option<Self> {
        let mut reader = Reader(message);
        let [_, _, _, flags] = reader.bytes()?;
        let [questions, answers, authority, _] = [(); 4].map(|()| reader.number());
        for _ in 0..questions? {
            reader.skip_name()?;
            reader.take(4)?;
        }
        Some(Self {
            code: flags & 0x0f,
            answers: reader.records(answers?)?,
            authority: reader.records(authority?)?,
        })
    }
}

/// Sends one query from the calling thread's network namespace.
pub(super) fn query(
    protocol: Protocol,
    server: IpAddr,
    name: &str,
    record_type: u16,
) -> Result<Response> {
    // A random id, "recursion desired", and one question.
    let mut message = [rand::random(), 0x0100, 1, 0, 0, 0]
        .map(u16::to_be_bytes)
        .concat();
    for label in name.split('.').chain([""]) {
        message.push(label.len().try_into()?);
        message.extend(label.as_bytes());
    }
    message.extend([record_type, 1].map(u16::to_be_bytes).concat());
    let server = (server, PORT).into();
    let response = match protocol {
        Protocol::Udp => echo::request(server, &message, TIMEOUT)?,
        Protocol::Tcp => {
            let mut stream = echo::connect(server)?;
            let mut length = u16::try_from(message.len())?.to_be_bytes();
            stream.write_all(&[&length[..], &message].concat())?;
            stream.read_exact(&mut length)?;
            let mut response = vec![0; u16::from_be_bytes(length).into()];
            stream.read_exact(&mut response)?;
            response
        }
    };
    Response::parse(&response).with_context(|| format!("malformed response {response:?}"))
}

/// The unread part of a message.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(taken)
    }

    fn bytes<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    fn number(&mut self) -> Option<u16> {
        self.bytes().map(u16::from_be_bytes)
    }

    fn skip_name(&mut self) -> Option<()> {
        loop {
            match self.bytes()? {
                [0] => return Some(()),
                // A compression pointer ends the name.
                [0xc0..=0xff] => return self.take(1).map(drop),
                [length] => self.take(length.into())?,
            };
        }
    }

    fn records(&mut self, count: u16) -> Option<Vec<Record>> {
        let record = |_| {
            self.skip_name()?;
            let record_type = self.number()?;
            let _class = self.number()?;
            let ttl = u32::from_be_bytes(self.bytes()?);
            let length = self.number()?;
            Some(Record {
                record_type,
                ttl,
                data: self.take(length.into())?.to_vec(),
            })
        };
        (0..count).map(record).collect()
    }
}
