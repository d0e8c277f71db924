//! Tracks which nodes gossip reports as unresponsive, and since when.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarmr_io::clock::Clock;
use swarmr_net::membership::View;
use swarmr_raft::Raft;
use swarmr_spec::{NodeId, Timestamp};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// How long a request waits while a majority of managers is missing.
const NO_MAJORITY_TIMEOUT: Duration = Duration::from_millis(1_800);
/// The minimum wait before a request is refused, counted from the request or the loss of the
/// majority, whichever is later. Gossip may be wrong and retract its report within this time.
const MIN_WAIT: Duration = Duration::from_millis(300);

/// The nodes that are unresponsive.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Missing(BTreeMap<NodeId, MissingSince>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct MissingSince {
    instant: Instant,
    /// The same moment as wall-clock time, for messages.
    time: Timestamp,
}

impl Missing {
    pub fn since(&self, node: NodeId) -> Option<Timestamp> {
        self.0.get(&node).map(|since| since.time)
    }

    /// Replaces the set of missing nodes and returns whether it changed.
    fn take(&mut self, absent: impl Iterator<Item = NodeId>, now: MissingSince) -> bool {
        let before = std::mem::take(&mut self.0);
        self.0 = absent
            .map(|node| (node, before.get(&node).copied().unwrap_or(now)))
            .collect();
        self.0 != before
    }

    /// Returns when a request made at `requested_at` should stop waiting for a leader, or `None`
    /// while a majority of `managers` is present.
    ///
    /// Elections take a fraction of a second, but several may fail on a busy host. With a majority,
    /// a request therefore waits for seconds, and clients do not notice a leader's failure. Without
    /// a majority, waiting is pointless. Gossip reports a manager as missing 1 to 1.5 s after its
    /// last message, so even a request made at the moment when the majority is lost fails within 2
    /// s. Later requests fail sooner, because the loss is already known.
    pub(crate) fn refuse_at(
        &self,
        requested_at: Instant,
        managers: impl FnOnce() -> Vec<NodeId>,
    ) -> Option<Instant> {
        if self.0.is_empty() {
            return None;
        }
        let managers = managers();
        let missing = managers.iter().filter_map(|manager| self.0.get(manager));
        let mut missing: Vec<Instant> = missing.map(|since| since.instant).collect();
        missing.sort_unstable();
        let majority = managers.len() / 2 + 1;
        let tolerated_failures = managers.len().checked_sub(majority)?;
        let lost = *missing.get(tolerated_failures)?;
        Some((lost.min(requested_at) + NO_MAJORITY_TIMEOUT).max(lost.max(requested_at) + MIN_WAIT))
    }
}

/// Updates `missing` from gossip until the manager stops. Each change wakes a quiet Raft group,
/// because the missing node may be its leader, and otherwise needs a live one.
pub(crate) async fn follow(
    mut view: watch::Receiver<Arc<View>>,
    raft: Raft,
    clock: Arc<dyn Clock>,
    missing: watch::Sender<Missing>,
    stop: CancellationToken,
) {
    loop {
        let absent: Vec<NodeId> = {
            let view = view.borrow_and_update();
            let nodes = view.absent.keys();
            nodes.map(|node| NodeId::from_bits(node.0)).collect()
        };
        let now = MissingSince {
            instant: Instant::now(),
            time: clock.now(),
        };
        if missing.send_if_modified(|missing| missing.take(absent.into_iter(), now)) {
            raft.wake();
        }
        tokio::select! {
            () = stop.cancelled() => return,
            changed = view.changed() => if changed.is_err() { return },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn missing(nodes: &[(u128, Instant)]) -> Missing {
        let since = |instant| MissingSince {
            instant,
            time: Timestamp(0),
        };
        let nodes = nodes.iter();
        Missing(
            nodes
                .map(|(node, instant)| (NodeId::from_bits(*node), since(*instant)))
                .collect(),
        )
    }

    fn managers(count: u128) -> impl FnOnce() -> Vec<NodeId> {
        move || (1..=count).map(NodeId::from_bits).collect()
    }

    #[test]
    fn requests_wait_while_a_majority_is_reachable() {
        let now = Instant::now();
        for (count, gone) in [(1, &[][..]), (3, &[2]), (5, &[2, 3]), (3, &[7, 8, 9])] {
            let gone: Vec<_> = gone.iter().map(|node| (*node, now)).collect();
            let refused = missing(&gone).refuse_at(now, managers(count));
            assert_eq!(refused, None, "{count} {gone:?}");
        }
    }

    #[test]
    fn requests_without_a_majority_time_out_and_later_ones_fail_faster() {
        let requested_at = Instant::now();
        let second = Duration::from_secs(1);
        let refused = |second_gone, third_gone, requested_at| {
            let refused = missing(&[(2, second_gone), (3, third_gone)]);
            refused.refuse_at(requested_at, managers(3)).unwrap() - requested_at
        };
        // Losing only the first manager does not lose the majority.
        assert_eq!(
            refused(requested_at, requested_at + second, requested_at),
            NO_MAJORITY_TIMEOUT
        );
        assert_eq!(
            refused(
                requested_at,
                requested_at + second,
                requested_at + 2 * second
            ),
            NO_MAJORITY_TIMEOUT - second
        );
        assert_eq!(
            refused(requested_at, requested_at, requested_at + 60 * second),
            MIN_WAIT
        );
        // The request has already waited a long time when another manager goes missing, perhaps
        // only briefly.
        assert_eq!(
            refused(requested_at, requested_at + 3 * second, requested_at),
            3 * second + MIN_WAIT
        );
        assert!(NO_MAJORITY_TIMEOUT < Duration::from_secs(2));
    }

    #[test]
    fn unresponsive_time_starts_at_the_first_report() {
        let now = Instant::now();
        let node = NodeId::from_bits(2);
        let at = |seconds: i64| MissingSince {
            instant: now,
            time: Timestamp(seconds),
        };
        let mut missing = Missing::default();
        assert!(missing.take([node].into_iter(), at(5)));
        assert!(!missing.take([node].into_iter(), at(9)));
        assert_eq!(missing.since(node), Some(Timestamp(5)));
        assert!(missing.take([].into_iter(), at(10)));
        assert_eq!(missing.since(node), None);
    }
}
