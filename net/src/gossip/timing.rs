//! Intervals and timeouts of gossip. The defaults suit networks with latencies of milliseconds.

use std::time::Duration;

/// Settings that all nodes of a cluster share.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// Interval between heartbeats to one neighbour.
    pub beat: Duration,
    /// Silence after which a neighbour is probed.
    pub silence: Duration,
    /// Interval between the pings of a probe. A long round-trip time increases it.
    pub round: Duration,
    /// Number of unanswered pings that raise a suspicion. Each is accompanied by a kernel probe.
    pub rounds: u32,
    /// Number of a node's neighbours that must find both its daemon and its kernel unresponsive for
    /// the node to be declared dead immediately.
    pub confirmers: usize,
    /// Suspicion timeout once enough neighbours agree, for a node whose kernel answers or has never
    /// answered.
    pub patience: Duration,
    /// Suspicion timeout while no other neighbour agrees.
    pub lone_timeout: Duration,
    /// Interval between attempts to reach dead nodes, and between repetitions of a suspicion.
    pub knock: Duration,
    /// Time for which a neighbour's view hash may differ before the views are compared. This lets
    /// updates in flight arrive.
    pub settle: Duration,
    /// Minimum interval between view comparisons that this node starts.
    pub compare: Duration,
    /// Lifetime of the tombstone of a removed fact, for nodes that missed the removal.
    pub remember: Duration,
    /// Minimum interval between a node's load announcements, per cluster member. It is multiplied
    /// by the cluster size, and the result is at least five seconds.
    pub load: Duration,
    /// Sustained rate limit for updates and comparisons, in bytes per second.
    pub bytes_per_second: u32,
    /// Burst size of that limit, in bytes.
    pub burst_bytes: u32,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            beat: Duration::from_millis(500),
            silence: Duration::from_millis(1_050),
            round: Duration::from_millis(40),
            rounds: 8,
            confirmers: 3,
            patience: Duration::from_secs(5),
            lone_timeout: Duration::from_secs(10),
            knock: Duration::from_secs(1),
            settle: Duration::from_millis(50),
            compare: Duration::from_millis(250),
            remember: Duration::from_secs(60),
            load: Duration::from_millis(100),
            bytes_per_second: 128 << 10,
            burst_bytes: 64 << 10,
        }
    }
}
