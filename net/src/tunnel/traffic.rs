//! Traffic counters of a tunnel.

use serde::{Deserialize, Serialize};

/// Traffic across all peers since the device was created. The kernel tunnel counts the encryption
/// overhead, and the user-space tunnel does not.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    pub peers: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
}
