//! Loops that watch the node's engine, disks, memory and routes. They report in the node's description,
//! and `eviction` ends the tasks that use too much disk space.

pub(crate) mod engine;
pub(crate) mod eviction;
pub(crate) mod resources;
pub(crate) mod routes;
mod writable;

use swarmr_state::objects::condition::Condition;
use swarmr_state::objects::node::NodeDescription;
use tokio::sync::watch;

/// Changes the host problems in a description, and notifies its subscribers only if they differ.
pub(crate) fn update(
    description: &watch::Sender<NodeDescription>,
    change: impl FnOnce(&mut Condition),
) {
    description.send_if_modified(|description| {
        let before = description.condition.clone();
        change(&mut description.condition);
        description.condition != before
    });
}
