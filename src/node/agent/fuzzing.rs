//! Fuzzing entry points for the agent's state files, for image archives and for responses to probes.

use swarmr_state::encoding::round_trip::again;

use crate::store::PersistedTasks;
use crate::store::tunnel_keys::TunnelKeys;

pub use crate::images::fuzzing::{image_archive, image_description};

pub fn grpc_health(bytes: &[u8]) -> Option<()> {
    swarmr_io::probe::grpc::serving_status(bytes).map(drop)
}

pub fn kept_tasks(bytes: &[u8]) -> Option<()> {
    again::<PersistedTasks>(bytes)
}

pub fn tunnel_keys(bytes: &[u8]) -> Option<()> {
    again::<TunnelKeys>(bytes)
}
