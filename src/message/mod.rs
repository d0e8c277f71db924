//! What nodes say to each other over the one door: plain data, one file per protocol. Who may ask for what is
//! in one table, [`access::nodes`](crate::access::nodes). Layer: pure.
//!
//! | ALPN                | what it carries                                           |
//! |---------------------|-----------------------------------------------------------|
//! | `swarmr/join/1`     | a certificate request with a token, answered once         |
//! | `swarmr/admit/1`    | "dial me back and take me in"                             |
//! | `swarmr/return/1`   | a member whose certificate has expired                    |
//! | `swarmr/control/1`  | calls: proposals, renewals, goodbyes                      |
//! | `swarmr/session/1`  | the agent's long-lived stream with the leader             |
//! | `swarmr/gossip/1`   | datagrams of `net/gossip`, no streams                     |
//! | `swarmr/path/1`     | datagrams that only show how large they may be            |
//! | `swarmr/engine/1`   | HTTP/1.1 to the node's engine: tasks' containers          |
//! | `swarmr/image/1`    | calls: who has an image, and pieces of its layers         |
//! | `swarmr/volume/1`   | a stream for each round of a volume move                  |
//! | `swarmr/archive/1`  | a stream for each backup or restore of a volume           |
//! | `swarmr/raft/1`     | Raft, in the bytes of the `raft` crate                    |

pub mod attachment;
pub mod control;
pub mod engine;
pub mod examination;
pub mod image;
pub mod join;
pub mod load;
pub mod session;
pub mod volume;

pub const JOIN: &str = "swarmr/join/1";
pub const ADMIT: &str = "swarmr/admit/1";
pub const RETURN: &str = "swarmr/return/1";
pub const CONTROL: &str = "swarmr/control/1";
pub const SESSION: &str = "swarmr/session/1";
pub const GOSSIP: &str = "swarmr/gossip/1";
pub const PATH: &str = "swarmr/path/1";
pub const ENGINE: &str = "swarmr/engine/1";
pub const IMAGE: &str = "swarmr/image/1";
pub const VOLUME: &str = "swarmr/volume/1";
pub const ARCHIVE: &str = "swarmr/archive/1";
pub const RAFT: &str = "swarmr/raft/1";

/// The largest frame of a session: an assignment of a few thousand tasks with their specs.
pub const FRAME_BYTES_MAX: usize = 64 << 20;
/// The largest answer to a control call.
pub const ANSWER_BYTES_MAX: usize = 4 << 20;
