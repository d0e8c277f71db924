//! Fuzzing entry points for the agent's state files and for image archives.

use swarmr_state::encoding::round_trip::again;

use crate::store::PersistedTasks;
use crate::store::tunnel_keys::TunnelKeys;

pub use crate::images::fuzzing::{image_archive, image_description};

pub fn kept_tasks(bytes: &[u8]) -> Option<()> {
    again::<PersistedTasks>(bytes)
}

pub fn tunnel_keys(bytes: &[u8]) -> Option<()> {
    again::<TunnelKeys>(bytes)
}
