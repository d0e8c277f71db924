//! The messages of the gossip protocol.

use serde::{Deserialize, Serialize};

use super::bounded_vec::BoundedVec;
use super::fact::Change;
use super::node::{Life, NodeId};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Message {
    /// A periodic heartbeat. It carries the hash of the sender's view (its records of all members).
    Heartbeat {
        view: [u8; 8],
    },
    /// Requests an immediate `Ack`.
    Ping {
        number: u32,
    },
    Ack {
        number: u32,
    },
    /// Requests an indirect probe of a node.
    Ask {
        about: NodeId,
    },
    /// Responds to `Ask`: the sender has just received a datagram from the node `about`.
    Heard {
        about: NodeId,
    },
    /// Reports that an indirect probe is in progress. This is Lifeguard's nack: it shows that the
    /// relay is alive, whatever the target's state.
    Trying {
        about: NodeId,
    },
    /// `by` suspects this incarnation of the node.
    Suspect {
        node: NodeId,
        life: Life,
        by: NodeId,
        kernel: Kernel,
    },
    /// This incarnation of the node has been declared dead.
    Dead {
        node: NodeId,
        life: Life,
        reason: Reason,
    },
    News(NodeDelta),
    /// The bucket hashes of the sender's view.
    Buckets {
        hashes: BoundedVec<[u8; 4]>,
    },
    /// The sender's summaries of some nodes.
    Summary {
        briefs: BoundedVec<NodeSummary>,
    },
    /// Requests the node's facts after version `since`, for the process that started at `start`.
    Want {
        node: NodeId,
        start: u64,
        since: u64,
    },
}

impl Message {
    /// Returns the incarnation that the message refers to, if any.
    pub(super) const fn life(&self) -> Option<Life> {
        match self {
            Self::Suspect { life, .. } | Self::Dead { life, .. } => Some(*life),
            Self::News(news) => Some(news.life),
            _ => None,
        }
    }
}

/// An update about a node. It states that the node is alive, and lists the changes to the node's
/// facts in a range of versions. Changes that a later version has superseded are left out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NodeDelta {
    pub(super) node: NodeId,
    pub(super) life: Life,
    /// Whether the update is part of a full resend from version 0. The sender resends everything if
    /// it has discarded the tombstones of facts removed since the requested version. The receiver
    /// removes older facts that the resend does not list.
    pub(super) whole: bool,
    /// Exclusive start of the version range.
    pub(super) from: u64,
    /// Inclusive end of the version range. Equal to `from` if there are no changes.
    pub(super) to: u64,
    pub(super) changes: BoundedVec<VersionedChange>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct VersionedChange {
    pub(super) version: u64,
    pub(super) change: Change,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct NodeSummary {
    pub(super) node: NodeId,
    pub(super) life: Life,
    pub(super) dead: bool,
    pub(super) version: u64,
}

/// The result of probing a node's kernel while its daemon is silent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Kernel {
    /// The kernel does not answer, although it did before.
    Silent,
    /// The kernel answers, so the daemon is stopped, restarting or gone.
    Answers,
    /// The kernel has never answered. A firewall may drop the probes.
    Unknown,
}

/// The reason why a node was declared dead.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    /// Several neighbours agree that neither its daemon nor its kernel answers.
    Silent,
    /// It stayed silent until its suspicion timed out.
    Unresponsive,
}
