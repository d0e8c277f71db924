//! Ends the connections to the tasks of a node that stays down.
//!
//! The leader has nodes keep those connections until it replaces the task, so that they survive a short
//! outage of a link. It never replaces some tasks, such as global ones, whose clients would hang.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

use swarmr_spec::NodeId;
use swarmr_state::assignment::Assignment;
use tokio::time::Instant;

use super::gossip_health::{GossipHealth, PeerFailure, endpoints};

/// The same as the default delay before a single task is replaced.
const RESET_AFTER: Duration = Duration::from_secs(15);

/// The nodes that gossip has declared dead.
#[derive(Debug, Default)]
pub(super) struct LostNodes {
    /// When each is given up. `None` once it is.
    deadlines: BTreeMap<NodeId, Option<Instant>>,
}

impl LostNodes {
    pub(super) fn update(&mut self, gossip: &GossipHealth, now: Instant) {
        let gone = gossip.nodes.iter().filter(|it| *it.1 == PeerFailure::Gone);
        let deadlines = gone.map(|(node, _)| {
            let known = self.deadlines.get(node).copied();
            let deadline = known.unwrap_or(Some(now + RESET_AFTER));
            (*node, deadline.filter(|at| *at > now))
        });
        self.deadlines = deadlines.collect();
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.values().flatten().copied().min()
    }

    /// Returns the addresses whose connections end. Gossip alone ends none: the leader must have
    /// withdrawn the task too.
    pub(super) fn abandoned(&self, assignment: &Assignment) -> BTreeSet<Ipv4Addr> {
        if self.deadlines.is_empty() {
            return BTreeSet::new();
        }
        endpoints(assignment)
            .filter(|it| !it.serving && it.node != assignment.node)
            .filter(|it| self.deadlines.get(&it.node) == Some(&None))
            .map(|it| it.address)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::desired::tests::assignment;

    #[test]
    fn connections_end_only_after_a_long_outage_that_the_leader_has_seen() {
        let serving = assignment();
        let mut withdrawn = assignment();
        let remote =
            &mut std::sync::Arc::make_mut(&mut withdrawn.networks[0].services[0]).endpoints[1];
        remote.serving = false;
        let address = remote.address;
        let gossip = GossipHealth {
            nodes: [(remote.node, PeerFailure::Gone)].into(),
            ..GossipHealth::default()
        };
        let start = Instant::now();
        let mut lost = LostNodes::default();
        lost.update(&gossip, start);
        assert!(lost.abandoned(&withdrawn).is_empty());
        assert_eq!(lost.next_deadline(), Some(start + RESET_AFTER));

        lost.update(&gossip, start + RESET_AFTER);
        assert_eq!(lost.abandoned(&withdrawn), [address].into());
        assert!(lost.abandoned(&serving).is_empty());
        assert_eq!(lost.next_deadline(), None);

        lost.update(&GossipHealth::default(), start + RESET_AFTER);
        lost.update(&gossip, start + RESET_AFTER);
        assert!(lost.abandoned(&withdrawn).is_empty());
    }
}
