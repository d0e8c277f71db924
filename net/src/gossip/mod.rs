//! Failure detection and dissemination of node facts: SWIM membership with Lifeguard's corrections.
//!
//! [`Gossip`] is a pure state machine. It gets the time with every input, a seed in place of
//! randomness, and datagrams from peers that the connection has authenticated. [`Gossip::take`]
//! returns the actions to perform. Raft decides who is a member ([`MemberRings`]), and claims about
//! non-members are ignored. Gossip is only a hint: a manager proposes the consequences of a node's
//! death, and Raft commits them.
//!
//! The protocol:
//! - Each node has eight neighbours ([`rings`]), whatever the size of the cluster, and sends each
//!   a heartbeat every 500 ms over a persistent connection (`probe.rs`).
//! - A neighbour that has been silent for a second is probed for a third of a second: the node
//!   pings it eight times, probes its kernel, and requests indirect probes from common neighbours.
//!   This rules out packet loss before any suspicion is spread.
//! - If there is still no response, the node spreads a suspicion. When three neighbours agree that
//!   both daemon and kernel are silent, the suspect is dead at once. Otherwise it has five seconds,
//!   or ten while no other neighbour agrees (`suspicion.rs`). The suspect is notified too, and
//!   refutes by starting a new incarnation ([`Life`]).
//! - Updates are pushed along both rings as they occur (`update.rs`). Heartbeats carry a hash of
//!   the sender's view. If two hashes still differ after 50 ms, the nodes compare and repair their
//!   views (`compare.rs`).
//! - Every second, a node pings the dead nodes next to it on the rings and repeats its suspicions,
//!   so that a partition of any length ends (`reconnect.rs`).
//! - A process that was paused does not count that time ([`time`]). One that was late or wrongly
//!   suspected uses longer timeouts for a while (`health.rs`).

mod bounded_vec;
mod budget;
mod compare;
mod fact;
mod health;
mod link;
mod message;
mod node;
mod output;
mod probe;
mod reconnect;
mod record;
mod rings;
mod rng;
mod state;
mod suspicion;
mod table;
mod time;
mod timing;
mod update;
mod wire;

pub use fact::{Change, Fact, FactKey, Phase, TaskId};
pub use message::Reason;
pub use node::{Life, NodeId};
pub use output::{Event, Output};
pub use record::MOST_FACTS;
pub use rings::MemberRings;
pub use state::{Gossip, MemberState, TooManyFacts};
pub use time::Time;
pub use timing::Timing;
pub use wire::DATAGRAM_BYTES;
