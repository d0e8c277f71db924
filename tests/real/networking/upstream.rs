//! A mock DNS server on the machine outside the cluster.
//!
//! Every name under `example` has an A record with the server's own address, so an answer shows
//! which server gave it, and a TXT record. Other queries get a negative answer with an SOA record.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, UdpSocket};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use anyhow::Result;
use testhosts::Client;

use super::dns::{self, HEADER_BYTES};
use super::echo::Poller;

const TTL: u32 = 77;

#[derive(Debug, Clone, Copy)]
pub(super) enum Behaviour {
    /// Answers after this delay.
    Answer(Duration),
    /// Receives queries and never answers.
    Ignore,
}

pub(super) struct Upstream {
    queried: Arc<Mutex<BTreeSet<String>>>,
    _poller: Poller,
}

impl Upstream {
    /// Gives the client `address`, and serves on it.
    pub(super) fn start(client: &Client, address: Ipv4Addr) -> Result<Self> {
        Self::with(client, address, Behaviour::Answer(Duration::ZERO))
    }

    pub(super) fn with(client: &Client, address: Ipv4Addr, behaviour: Behaviour) -> Result<Self> {
        client
            .sh(&format!("ip addr replace {address}/32 dev eth0"))?
            .ok()?;
        let socket = client.inside(|| Ok(UdpSocket::bind((address, dns::PORT))?))?;
        socket.set_nonblocking(true)?;
        let queried = Arc::new(Mutex::new(BTreeSet::new()));
        let log = Arc::clone(&queried);
        let mut buffer = [0; 1500];
        let poller = Poller::start(move || {
            let Ok((length, from)) = socket.recv_from(&mut buffer) else {
                return false;
            };
            if let Some((name, response)) = respond(&buffer[..length], address) {
                log.lock().unwrap().insert(name);
                if let Behaviour::Answer(delay) = behaviour {
                    thread::sleep(delay);
                    let _ = socket.send_to(&response, from);
                }
            }
            true
        });
        Ok(Self {
            queried,
            _poller: poller,
        })
    }

    pub(super) fn was_queried(&self, name: &str) -> bool {
        self.queried.lock().unwrap().contains(name)
    }
}

/// The name in a query, and the response to it.
fn respond(query: &[u8], address: Ipv4Addr) -> Option<(String, Vec<u8>)> {
    let mut at = HEADER_BYTES;
    let mut labels = Vec::new();
    while let length @ 1.. = usize::from(*query.get(at)?) {
        labels.push(String::from_utf8_lossy(query.get(at + 1..=at + length)?).to_lowercase());
        at += 1 + length;
    }
    let question = query.get(HEADER_BYTES..at + 5)?;
    let exists = labels.last().is_some_and(|label| label == "example");
    let (record_type, data) = match u16::from_be_bytes([query[at + 1], query[at + 2]]) {
        dns::A if exists => (dns::A, address.octets().to_vec()),
        dns::TXT if exists => (dns::TXT, b"\x04text".to_vec()),
        _ => {
            // Both names in the record are the root, which no forwarder can compress.
            let timers = [2024, 3600, 600, 86400, TTL].map(u32::to_be_bytes).concat();
            (dns::SOA, [&[0, 0], &timers[..]].concat())
        }
    };
    let negative = record_type == dns::SOA;
    let code = if exists { 0 } else { dns::NXDOMAIN };
    // An authoritative response with recursion available, and the sizes of its four sections.
    let flags = 0x8580 | u16::from(code);
    let header = [flags, 1, (!negative).into(), negative.into(), 0];
    // The SOA belongs to the root; an answer points at the question's name.
    let owner: &[u8] = if negative { &[0] } else { &[0xc0, 0x0c] };
    let response = [
        &query[..2],
        &header.map(u16::to_be_bytes).concat(),
        question,
        owner,
        &[record_type, 1].map(u16::to_be_bytes).concat(),
        &TTL.to_be_bytes(),
        &u16::try_from(data.len()).ok()?.to_be_bytes(),
        &data,
    ];
    Some((labels.join("."), response.concat()))
}
