//! Tracks hosts that run with a copy of a node's disk (cloned nodes), for as long as they keep
//! reporting.

use std::collections::BTreeMap;
use std::time::Duration;

use swarmr_spec::NodeId;
use swarmr_state::State;
use tokio::time::Instant;

/// How long a clone is remembered. Clones report every 10 s.
const CLONE_TTL: Duration = Duration::from_secs(35);

/// For each cloned node, the clone's host name and address, and the time of its last report.
#[derive(Debug, Default)]
pub(super) struct CloneTracker(BTreeMap<NodeId, (String, Instant)>);

impl CloneTracker {
    pub(super) fn heard(&mut self, node: NodeId, twin: String, now: Instant) {
        self.0.insert(node, (twin, now));
    }

    /// Returns the status message for a node that has a clone.
    pub(super) fn status_message(
        &self,
        state: &State,
        node: NodeId,
        now: Instant,
    ) -> Option<String> {
        let (twin, heard) = self.0.get(&node)?;
        let addr = &state.node(node)?.addr;
        (now - *heard < CLONE_TTL).then(|| {
            format!(
                "two hosts share this node's identity: the one at {addr}, and {twin}, which has a copy of its disk and \
                 is assigned no tasks. On the clone, run swarmr leave, then swarmr join"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::{Role, Timestamp};
    use swarmr_state::testing::{add_node, begun_by};
    use swarmr_state::{Command, Op};

    use super::*;

    #[test]
    fn status_names_both_hosts_until_the_clone_expires() {
        let node = NodeId::from_bits(1);
        let now = Instant::now();
        let mut state = State::default();
        let init = Op::InitCluster(Box::new(begun_by(add_node(1, Role::Manager))));
        state.apply(1, Command::new(Timestamp(1), init));
        let mut clones = CloneTracker::default();
        assert_eq!(clones.status_message(&state, node, now), None);
        clones.heard(node, "h1 at 10.0.0.9".to_owned(), now);
        let message = clones.status_message(&state, node, now).unwrap();
        assert!(
            message.contains("192.0.2.1:2377") && message.contains("10.0.0.9"),
            "{message}"
        );
        assert_eq!(clones.status_message(&state, node, now + CLONE_TTL), None);
    }
}
