//! A durable replicated log of opaque bytes.
//!
//! The application provides a [`Machine`] (its state machine) and a [`Transport`] (its network) and
//! gets a [`Raft`]. `propose` commits an entry to a quorum's disks and returns the machine's reply,
//! `read_barrier` makes a local read linearizable, and `status` reports the leader. Consensus is
//! implemented by openraft. None of its types appears in a public signature, so upgrading it
//! affects only this crate.
//!
//! In reading order:
//! - [`Machine`], [`Transport`], [`Config`], [`Status`] and the errors: the public interface;
//! - `raft`: the handle; `runner`: its threads; `propose`, `read`, `members`: its operations;
//! - `leader_contact` and `election_timer`: leader failure detection and the election timer;
//!   `quorum_contact`: a leader without a quorum; `timing`: the measurements that timeouts follow,
//!   and the slow heartbeats of an idle leader;
//! - `serve` and `network`: the server and client sides of a call between members; `appends`: the
//!   replication stream; `codec`: the wire format;
//! - `integrity`: lost logs and diverged histories;
//! - `driver`: the state machine's thread; `snapshot`: snapshot files; `compaction`: when they are
//!   taken and what is deleted;
//! - `disk`: the file system interface, and a simulated disk for power-cut tests;
//! - `log`: the log on disk, and recovery from torn writes and corruption;
//! - `recovery`: restarting from one member after a permanent loss of quorum;
//! - [`Seal`]: encryption at rest for the log and snapshots; `sealed_file`: encrypted snapshots;
//! - `types`: openraft's type configuration;
//! - `tasks`, `threads` and `clock`: tasks, threads and time, which `tests/sim` replaces.
//!
//! openraft logs through `tracing` under its own target: one `warn` line for every failed heartbeat
//! and several `info` lines for every one that is sent. Applications should filter `openraft` to
//! `error`; [`Status`] has the relevant information.
//!
//! Invariants: no write is acknowledged before it is on a quorum's disks. Votes are on disk before
//! they are granted. A member whose log is damaged refuses to start. One whose log is missing or
//! short catches up before it counts, and one whose history differs from the majority's serves no read.

mod appends;
mod burst_queue;
mod clock;
mod codec;
mod compaction;
mod config;
#[doc(hidden)]
pub mod disk;
mod driver;
mod election_timer;
mod error;
#[doc(hidden)]
pub mod fuzzing;
mod integrity;
mod leader_contact;
mod log;
mod machine;
mod member;
mod members;
mod network;
mod propose;
mod quorum_contact;
mod raft;
mod read;
mod recovery;
mod runner;
mod seal;
mod sealed_file;
mod serve;
mod snapshot;
mod status;
mod store_dir;
mod tasks;
mod threads;
mod timing;
mod transport;
mod types;

#[doc(hidden)]
pub use burst_queue::wake_after_burst;
pub use config::{Config, Timing};
pub use error::{InitializeError, MembershipError, ProposeError, ReadError, StartError, WaitError};
pub use integrity::Integrity;
pub use log::LogStats;
pub use machine::{Machine, SnapshotEncoder};
pub use member::{Member, MemberId};
pub use propose::{Applied, MAX_PROPOSAL_BYTES};
pub use raft::Raft;
pub use recovery::{ERA, Position, create_from_snapshot, salvage};
pub use seal::{Former, Seal, Sealing, Unopened};
pub use status::{Peer, Role, Status};
pub use store_dir::member_of;
pub use transport::{CallKind, Transport, TransportError};

#[cfg(test)]
mod conformance;

#[cfg(test)]
#[path = "../tests/power/mod.rs"]
mod power;

#[cfg(test)]
#[path = "../tests/sim/mod.rs"]
mod sim;
