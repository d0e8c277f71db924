//! Fuzzing entry point for a node's key file.

use super::keys::Stored;
use crate::fuzzing::again;

pub fn node_keys(bytes: &[u8]) -> Option<()> {
    again::<Stored>(bytes)
}
