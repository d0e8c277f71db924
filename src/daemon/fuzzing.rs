//! Fuzzing entry points for a node's settings and keys.

use super::disk::Settings;
use crate::fuzzing::again_in_json;

pub use super::keyring::fuzzing::node_keys;

pub fn settings(bytes: &[u8]) -> Option<()> {
    let settings: Settings = serde_json::from_slice(bytes).ok()?;
    again_in_json(&settings);
    Some(())
}
