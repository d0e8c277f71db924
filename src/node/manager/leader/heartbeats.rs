//! The agents' heartbeats. Sessions record them here instead of sending an event, so that a
//! thousand idle nodes do not wake the leader's loop thousands of times per second.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use swarmr_spec::NodeId;
use tokio::time::Instant;

use super::sessions::{SessionId, Sessions};

type Arrivals = BTreeMap<(NodeId, SessionId), Instant>;

/// The arrival time of each session's latest heartbeat, until the loop takes it. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Heartbeats(Arc<Mutex<Arrivals>>);

impl Heartbeats {
    pub(crate) fn record(&self, node: NodeId, session: SessionId, at: Instant) {
        self.0.lock().insert((node, session), at);
    }

    /// Removes all heartbeats, and returns those of the nodes' current sessions.
    pub(super) fn take(&self, sessions: &Sessions) -> Vec<(NodeId, Instant)> {
        let arrivals = std::mem::take(&mut *self.0.lock()).into_iter();
        let current = arrivals.filter(|((node, id), _)| sessions.is_current(*node, *id));
        current.map(|((node, _), at)| (node, at)).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::leader::Outbox;

    #[test]
    fn only_the_latest_heartbeat_of_a_current_session_counts() {
        let node = NodeId::from_bits(1);
        let dropped = NodeId::from_bits(2);
        let heartbeats = Heartbeats::default();
        let mut sessions = Sessions::default();
        sessions.open(node, 2, 1, Outbox::default());
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        heartbeats.record(node, 2, at(1));
        heartbeats.record(node, 2, at(2));
        heartbeats.record(node, 1, at(3));
        heartbeats.record(dropped, 3, at(4));
        assert_eq!(heartbeats.take(&sessions), [(node, at(2))]);
        assert!(heartbeats.take(&sessions).is_empty());
    }
}
