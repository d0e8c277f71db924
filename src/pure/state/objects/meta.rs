//! Metadata that all replicated objects share.

use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;

/// An object's version, and the times of its creation and last update.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Meta {
    /// The log index of the last write, which Docker calls `Version.Index`. A client must send it
    /// with an update.
    pub version: u64,
    pub created_at: Timestamp,
    pub updated_at: Timestamp,
}

impl Meta {
    pub const fn new(index: u64, at: Timestamp) -> Self {
        Self {
            version: index,
            created_at: at,
            updated_at: at,
        }
    }

    pub const fn write(&mut self, index: u64, at: Timestamp) {
        self.version = index;
        self.updated_at = at;
    }
}
