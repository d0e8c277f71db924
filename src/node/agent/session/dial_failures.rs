//! The managers that do not answer a node that has had no session for a long time.

use std::collections::BTreeSet;
use std::time::Duration;

use swarmr_spec::NodeId;
use tokio::time::Instant;

/// Longer than an election, and shorter than the time after which the leader replaces the node's tasks.
const GRACE: Duration = Duration::from_secs(15);
/// The new leader of a large cluster may be too busy to answer for this much longer.
const GRACE_PER_NODE: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct DialFailures {
    /// The end of the last session.
    since: Instant,
    managers: BTreeSet<NodeId>,
}

impl DialFailures {
    pub(super) const fn new(since: Instant) -> Self {
        Self {
            since,
            managers: BTreeSet::new(),
        }
    }

    pub(super) fn record(&mut self, manager: NodeId, has_answered: bool) {
        if has_answered {
            self.managers.remove(&manager);
        } else {
            self.managers.insert(manager);
        }
    }

    /// Returns no manager until the grace period of a cluster of `nodes` nodes has ended.
    pub(super) fn unreachable_managers(&self, nodes: usize, now: Instant) -> BTreeSet<NodeId> {
        let grace = GRACE + GRACE_PER_NODE * u32::try_from(nodes).unwrap_or(u32::MAX);
        if now - self.since < grace {
            return BTreeSet::new();
        }
        self.managers.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manager_is_unreachable_after_the_grace_period_until_it_answers() {
        let manager = NodeId::from_bits(1);
        let start = Instant::now();
        let later = start + 2 * GRACE;
        let mut failures = DialFailures::new(start);
        failures.record(manager, false);
        assert!(failures.unreachable_managers(3, start).is_empty());
        assert!(failures.unreachable_managers(1_000, later).is_empty());
        assert_eq!(failures.unreachable_managers(3, later), [manager].into());
        failures.record(manager, true);
        assert!(failures.unreachable_managers(3, later).is_empty());
    }
}
