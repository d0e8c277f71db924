//! Member IDs and addresses.

use serde::{Deserialize, Serialize};

/// A member's ID. Never reused: a host that joins again gets a new one.
pub type MemberId = u64;

/// A member of the cluster, voter or learner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: MemberId,
    /// The application's name for the member (its node ID). Opaque to this crate.
    pub label: String,
    /// `host:port`, passed unchanged to the [`Transport`](crate::Transport).
    pub addr: String,
}
