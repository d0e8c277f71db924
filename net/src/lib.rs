//! Node identity, transport between nodes, and container networking.
//!
//! The crate has two independent halves, and neither knows about workloads:
//! - `identity` and `quic` carry traffic between nodes, and `tls` from clients to managers.
//!   `gossip`, driven by `membership`, detects node failures.
//! - `overlay`, `balance` and `dns`, driven by `datapath`, carry traffic between containers.
//!   `host_firewall` finds the traffic that the host's own rules block.

pub mod arrivals;
pub mod balance;
pub mod critical;
pub mod datapath;
pub mod dataplane;
pub mod dns;
pub mod fence;
#[doc(hidden)]
pub mod fuzzing;
pub mod gossip;
pub mod host;
pub mod identity;
pub mod inside;
pub mod membership;
pub mod overlay;
pub mod probe;
pub mod quic;
pub mod thaw;
pub mod tick;
pub mod tls;
pub mod tunnel;

use swarmr_net_core::command;
pub use swarmr_net_core::{error_chain, host_firewall};
