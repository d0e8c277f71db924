//! Reports that this manager was put back to a time before the cluster's present managers, and leads
//! a second cluster. Their leader corrects it only if it still counts it as a manager.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use swarmr_access::nodes::Certified;
use swarmr_net::tick;
use swarmr_spec::NodeId;
use tokio::time::Instant;

use super::Node;

const ACTIVITY: &str = "following the cluster's other managers";
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long a manager is reported after its last connection.
const TTL: Duration = Duration::from_secs(60);

/// The last peer whose certificate shows that it became a manager in changes that this one lacks.
#[derive(Clone, Default)]
pub(crate) struct UnknownManagers(Arc<Mutex<Option<(NodeId, Certified, Instant)>>>);

impl UnknownManagers {
    pub(super) fn record(&self, node: NodeId, certified: Certified) {
        *self.0.lock() = Some((node, certified, Instant::now()));
    }
}

pub(super) async fn follow(node: Weak<Node>) {
    loop {
        tick::sleep(CHECK_INTERVAL).await;
        let Some(node) = node.upgrade() else { return };
        let state = node.states.borrow().clone();
        let last = *node.unknown_managers.0.lock();
        let unknown = last.filter(|(id, certified, at)| {
            at.elapsed() < TTL && certified.is_from_lost_changes(&state, *id)
        });
        if unknown.is_some() {
            // This records it again if it is still connected.
            node.endpoint.recheck();
        }
        let error = unknown.map(|(id, ..)| {
            format!(
                "node {id} became a manager in changes that this one has lost, so there may be two \
                 clusters. If the other one works, run swarmr leave --force here, and join it"
            )
        });
        node.agent.record_attempt(ACTIVITY, error.as_deref());
    }
}
