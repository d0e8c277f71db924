//! Simulates gossip among thousands of nodes, in one process and in virtual time. It runs swarmr's
//! state machine and, as a baseline, one that follows memberlist's published formulas.
//!
//! [`World`] is a discrete-event simulation, so the same seed gives the same run. Packets are
//! delayed, lost or blocked by partitions. Nodes lose power or are paused, in which case their
//! kernels keep responding and buffer some packets. Every packet's size on the wire is counted,
//! including QUIC's overhead.

mod cost;
mod handshake;
mod machine;
mod memberlist;
mod rng;
mod scenario;
mod swarmr;
mod world;

pub use cost::{HANDSHAKE_BYTES, HANDSHAKE_ROUND_TRIPS, Transport};
pub use handshake::Endpoints;
pub use machine::{Action, Machine, MemberEvent, Packet};
pub use memberlist::Memberlist;
pub use rng::SeededRng;
pub use scenario::{
    Detection, Pauses, Protocol, crashes, false_alarms, idle_bytes, quantile, spreads,
};
pub use swarmr::Swarmr;
pub use world::{Network, Path, World};
