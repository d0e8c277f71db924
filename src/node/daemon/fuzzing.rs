//! Fuzzing entry points for a node's settings and keys.

use swarmr_state::encoding::round_trip::again_in_json;

use crate::storage::disk::Settings;

pub use crate::storage::keyring::fuzzing::node_keys;

pub fn settings(bytes: &[u8]) -> Option<()> {
    let settings: Settings = serde_json::from_slice(bytes).ok()?;
    again_in_json(&settings);
    Some(())
}
