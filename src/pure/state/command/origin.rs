//! The origin of a change: the client that requested it, and its operation ID.

use serde::{Deserialize, Serialize};
use swarmr_spec::{NodeId, OperationId};

use crate::encoding::messages::NOT_REFUSED;

/// A client's request to a manager. Internal operations have no origin.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub operation: OperationId,
    /// A digest of the request if the client supplied an idempotency key, to detect reuse of that
    /// key for a different request. Otherwise 0.
    pub digest: u64,
    /// The name in the client's certificate, `uid:0` for a client of the manager's Unix socket, or
    /// `token:worker` for a joining node.
    pub by: String,
    /// The client's address, or `socket` for the manager's Unix socket.
    pub from: String,
    /// The manager that received the request.
    pub manager: NodeId,
}

/// A request that was denied because of the client's role, and that therefore changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    pub origin: Origin,
    /// The request's method and path, such as `POST /services/create`.
    pub request: String,
    pub why: String,
}

/// A request that has entered a container, which changes nothing in the state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Access {
    pub origin: Origin,
    /// One word, such as `exec`.
    pub action: String,
    /// The container and its node, with the program, path or port.
    pub name: String,
}

impl Access {
    /// Returns the form for format level 5, where only a refusal can have any action.
    /// [`crate::Record::lowered_access`] reads it back.
    pub fn lowered(self) -> Refusal {
        Refusal {
            origin: self.origin,
            request: format!("{} {}", self.action, self.name),
            why: NOT_REFUSED.to_owned(),
        }
    }
}
