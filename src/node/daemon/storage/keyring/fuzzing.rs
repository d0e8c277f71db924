//! Fuzzing entry point for a node's key file.

use swarmr_state::encoding::round_trip::again;

use super::keys::Stored;

pub fn node_keys(bytes: &[u8]) -> Option<()> {
    again::<Stored>(bytes)
}
