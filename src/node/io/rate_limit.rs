//! Token buckets that delay work instead of refusing it. Costs are expressed as time: an event that
//! costs 5 ms can happen 200 times per second.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use swarmr_spec::NodeId;
use tokio::time::Instant;

/// One token bucket.
#[derive(Debug, Clone, Copy)]
pub struct RateLimit {
    /// The total cost that an idle bucket admits without delay.
    burst: Duration,
    /// When everything that was charged so far will have been paid off.
    paid_at: Instant,
}

impl RateLimit {
    pub const fn new(burst: Duration, now: Instant) -> Self {
        Self {
            burst,
            paid_at: now,
        }
    }

    /// Charges `cost`, and returns how long to wait before the next event.
    pub fn charge(&mut self, cost: Duration, now: Instant) -> Duration {
        self.paid_at = now.max(self.paid_at) + cost;
        self.paid_at.duration_since(now).saturating_sub(self.burst)
    }
}

/// A bucket per authenticated node, so that reconnecting does not reset a node's limit.
#[derive(Debug)]
pub struct NodeRateLimits {
    burst: Duration,
    buckets: Mutex<BTreeMap<NodeId, RateLimit>>,
}

impl NodeRateLimits {
    pub const fn new(burst: Duration) -> Self {
        Self {
            burst,
            buckets: Mutex::new(BTreeMap::new()),
        }
    }

    /// Charges `cost` to a node, and waits until the node is within its limit again.
    pub async fn throttle(&self, node: NodeId, cost: Duration) {
        let wait = self.charge(node, cost, Instant::now());
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
    }

    fn charge(&self, node: NodeId, cost: Duration, now: Instant) -> Duration {
        let mut buckets = self.buckets.lock();
        if !buckets.contains_key(&node) {
            // A bucket that is paid off equals a new one, so removed nodes leave nothing behind.
            buckets.retain(|_, bucket| bucket.paid_at + self.burst > now);
        }
        let bucket = buckets.entry(node);
        bucket
            .or_insert(RateLimit::new(self.burst, now))
            .charge(cost, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_throttled_after_its_burst_and_others_are_not() {
        let cost = Duration::from_millis(5);
        let burst = Duration::from_secs(5);
        let limits = NodeRateLimits::new(burst);
        let now = Instant::now();
        let waits = |node: u128, now, count: usize| -> Vec<Duration> {
            let charge = |_| limits.charge(NodeId::from_bits(node), cost, now);
            (0..count).map(charge).collect()
        };
        assert!(waits(1, now, 1_000).iter().all(Duration::is_zero));
        assert_eq!(waits(2, now, 1), [Duration::ZERO]);
        assert_eq!(waits(1, now, 100).last(), Some(&(100 * cost)));
        assert_eq!(waits(1, now + 2 * burst, 1), [Duration::ZERO]);
    }
}
