//! The messages that nodes exchange over their single QUIC endpoint: plain data, one file per
//! protocol. All permissions are in one table, `swarmr_access::nodes`.
//!
//! | ALPN                | Content                                                   |
//! |---------------------|-----------------------------------------------------------|
//! | `swarmr/join/1`     | one certificate request with a join token                 |
//! | `swarmr/admit/1`    | a request for admission, verified by dialling back        |
//! | `swarmr/return/1`   | renewal of a member's expired certificate                 |
//! | `swarmr/control/1`  | calls: proposals, renewals, leaving                       |
//! | `swarmr/session/1`  | the agent's long-lived stream with the leader             |
//! | `swarmr/gossip/1`   | datagrams of `net/gossip`, no streams                     |
//! | `swarmr/path/1`     | datagrams that probe the path MTU                         |
//! | `swarmr/engine/1`   | HTTP/1.1 to the node's engine, for the tasks' containers  |
//! | `swarmr/image/1`    | calls: image lookup and chunks of layers                  |
//! | `swarmr/volume/1`   | a stream for each round of a volume move                  |
//! | `swarmr/replica/1`  | a stream for each snapshot that a replica receives        |
//! | `swarmr/archive/1`  | a stream for each backup or restore of a volume           |
//! | `swarmr/raft/1`     | Raft, in the wire format of the `raft` crate              |

pub mod attachment;
pub mod control;
pub mod engine;
pub mod examination;
pub mod image;
pub mod import;
pub mod join;
pub mod load;
pub mod logs;
pub mod reconnect;
pub mod release;
pub mod replica;
pub mod session;
pub mod slot;
pub mod status;
pub mod upgrade;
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
pub const REPLICA: &str = "swarmr/replica/1";
pub const ARCHIVE: &str = "swarmr/archive/1";
pub const RAFT: &str = "swarmr/raft/1";

/// Maximum size of a session frame from the leader. It limits the assignments of agents below level
/// 3, which receive each in one frame.
pub const FRAME_BYTES_MAX: usize = 64 << 20;
/// Maximum size of a session frame from an agent.
pub const AGENT_FRAME_BYTES_MAX: usize = 4 << 20;
/// Maximum encoded size of an assignment that is sent in chunks.
pub const ASSIGNMENT_BYTES_MAX: usize = 2 << 30;
/// Maximum size of a response to a control call.
pub const ANSWER_BYTES_MAX: usize = 4 << 20;
