//! Names of services and tasks, for the containers of this host.
//!
//! A resolver answers on each overlay's gateway address. It knows which
//! container asks by the source address and answers only for the networks that
//! this container is on; other queries are relayed to upstream servers ([`forward`]).
//! [`Table`] is what it knows, [`Index::lookup`] what it answers (pure), and
//! [`DnsServer`] the sockets around that.
//!
//! There are two ways to an answer. Plain questions over UDP for names of ours,
//! which are nearly all, are read and answered in place, many with one call of
//! the kernel ([`question`], [`wire`], [`datagrams`]). Everything else takes
//! the long way through hickory ([`handler`]), and gives the same answers.
//!
//! Containers whose name servers do not include a gateway are served inside
//! their own network namespace ([`intercept`]).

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
mod tally;
mod wire;

pub use index::{Answer, Index, Kind};
pub use server::{DnsError, DnsServer, ListenProblem};
pub use table::{ClientConfig, DnsNetwork, Served, StackNames, Table};
pub use tally::Answered;

/// The port that the resolver binds. NAT rules redirect port 53 to it, so that
/// port 53 stays free for containers. It is above the default ephemeral range.
pub const LISTEN_PORT: u16 = 61053;
/// The port that clients send their queries to.
pub(crate) const DNS_PORT: u16 = 53;

/// How long our own names may be kept, in seconds.
const TTL_S: u32 = 1;
/// The largest answer over UDP, in bytes: fits an unfragmented packet on any
/// overlay.
const LARGEST_UDP: u16 = 1232;

/// The longest answer over UDP to somebody whose EDNS says `asked`, in bytes.
fn largest_payload(asked: u16) -> u16 {
    asked.clamp(512, LARGEST_UDP)
}

#[cfg(test)]
mod tests;
