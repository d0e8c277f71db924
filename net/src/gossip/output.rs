//! The actions and events that the state machine emits.

use super::fact::Change;
use super::message::Reason;
use super::node::NodeId;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Send a datagram of at most [`DATAGRAM_BYTES`](super::DATAGRAM_BYTES) over a mutually
    /// authenticated connection.
    Send {
        to: NodeId,
        datagram: Vec<u8>,
    },
    /// Probe the node's kernel with a TCP connection attempt. A refusal counts as an answer. If the
    /// kernel answers, call [`Gossip::kernel_answered`](super::Gossip::kernel_answered). Otherwise
    /// do nothing.
    AskKernel {
        node: NodeId,
    },
    Event(Event),
}

/// A change in the local node's view of the other members. Changes to the local node's own facts
/// cause no events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// The node may be dead and should get no new traffic.
    Suspect(NodeId),
    Dead {
        node: NodeId,
        reason: Reason,
    },
    /// The node refuted a suspicion or came back.
    Alive(NodeId),
    /// The node changed one of its facts.
    Changed {
        node: NodeId,
        change: Change,
    },
}
