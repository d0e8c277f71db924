//! Facts that a node announces about itself.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

/// One fact that a node announces about itself. It has at most one per [`FactKey`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fact {
    /// The address at which the node is dialled.
    Address(SocketAddr),
    /// The public key of the node's encrypted tunnel.
    TunnelKey([u8; 32]),
    /// The node's load, from 0 to 255. Sent infrequently and at low priority.
    Load(u8),
    Task(TaskId, Phase),
}

/// The ID of a task on the node: 128 bits chosen by the caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TaskId(pub u128);

/// Whether a task accepts connections. A task that is not announced accepts none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    Serving,
    /// The task keeps its existing connections and accepts no new ones.
    Draining,
}

/// The key of a fact.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum FactKey {
    Address,
    TunnelKey,
    Load,
    Task(TaskId),
}

/// An update or a removal of a fact.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    Set(Fact),
    Gone(FactKey),
}

impl Fact {
    pub const fn key(&self) -> FactKey {
        match self {
            Self::Address(_) => FactKey::Address,
            Self::TunnelKey(_) => FactKey::TunnelKey,
            Self::Load(_) => FactKey::Load,
            Self::Task(task, _) => FactKey::Task(*task),
        }
    }
}

impl Change {
    pub const fn key(&self) -> FactKey {
        match self {
            Self::Set(fact) => fact.key(),
            Self::Gone(key) => *key,
        }
    }

    pub(super) const fn fact(&self) -> Option<&Fact> {
        match self {
            Self::Set(fact) => Some(fact),
            Self::Gone(_) => None,
        }
    }
}
