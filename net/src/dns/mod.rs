//! The DNS server that resolves service and task names for this host's containers.
//!
//! It listens on each overlay's gateway address, identifies the container by its source address,
//! and answers only for the networks that the container is on. Other queries are relayed to
//! upstream servers ([`forward`]). [`Table`] holds the names, [`Index::lookup`] resolves them
//! (pure), and [`DnsServer`] owns the sockets.
//!
//! Nearly all queries are plain UDP queries for cluster names. They take a fast path that parses
//! and answers them in place, with batched system calls ([`question`], [`wire`], [`datagrams`]).
//! Everything else takes the slow path through hickory ([`handler`]), which gives the same answers.
//!
//! Containers whose name servers do not include a gateway are served inside their own network
//! namespace ([`intercept`]).

mod alias;
mod counters;
mod datagrams;
mod forward;
pub(crate) mod fuzzing;
mod handler;
mod index;
mod intercept;
mod listener;
mod question;
mod reverse;
mod server;
mod slots;
mod streams;
mod table;
mod wire;

pub use counters::Answered;
pub use index::{Answer, Index, Kind};
pub use server::{DnsError, DnsServer, ListenProblem};
pub use table::{
    ClientConfig, DnsNetwork, NamespaceNames, RecordMap, Served, StackNames, Table, Zone,
};

/// The port that the resolver binds. NAT rules redirect port 53 to it, so that
/// port 53 stays free for containers. It is above the default ephemeral range.
pub const LISTEN_PORT: u16 = 61053;
/// The port that clients send their queries to.
pub(crate) const DNS_PORT: u16 = 53;

/// TTL of cluster names, in seconds.
const TTL_S: u32 = 1;
/// Maximum size of a UDP response, in bytes. It fits in an unfragmented packet on any overlay.
const MAX_UDP_PAYLOAD: u16 = 1232;

/// Returns the maximum UDP response size, in bytes, for a client that advertises `requested` with EDNS.
fn clamp_payload(requested: u16) -> u16 {
    requested.clamp(512, MAX_UDP_PAYLOAD)
}

#[cfg(test)]
mod tests;
