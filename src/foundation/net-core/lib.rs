//! The networking code that clients share with nodes. Unlike `net`, which re-exports it, it needs no
//! Linux kernel.
//!
//! [`tls`] connects to managers and to external servers. [`host_firewall`] finds the traffic that a
//! host's own rules block, and [`command`] runs the tools that list them.

use std::net::IpAddr;

mod causes;
pub mod command;
pub mod host_firewall;
mod protocol;
pub mod tls;

pub use causes::error_chain;
pub use protocol::Protocol;

/// The name of the encrypted tunnel's device on every host.
pub const TUNNEL_DEVICE: &str = "swr-tunnel";

/// An address of an interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    pub address: IpAddr,
    pub device: String,
}
