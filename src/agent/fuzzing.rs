//! Fuzzing entry points for the agent's state files and for image archives.

use super::store::KeptFacts;
use super::tunnel_keys::TunnelKeys;
use crate::fuzzing::again;

pub use super::images::fuzzing::{image_archive, image_description};

pub fn kept_tasks(bytes: &[u8]) -> Option<()> {
    again::<KeptFacts>(bytes)
}

pub fn tunnel_keys(bytes: &[u8]) -> Option<()> {
    again::<TunnelKeys>(bytes)
}
