//! Limits a node to sending each layer to one peer at a time.
//!
//! Other peers fetch the layer from nodes that already have all or part of it, so it travels along
//! a chain.

use std::time::Duration;

use swarmr_spec::NodeId;
use tokio::time::Instant;

/// The lease expires if its holder requests nothing for this long.
const LEASE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Lease {
    holder: Option<(NodeId, Instant)>,
    served: u32,
}

impl Lease {
    /// Acquires or renews the lease for one chunk, unless another node holds it. The last chunk
    /// releases it.
    pub(super) fn take(&mut self, to: NodeId, now: Instant, is_last: bool) -> bool {
        if self.is_held_by_other(to, now) {
            return false;
        }
        self.holder = (!is_last).then_some((to, now));
        self.served += u32::from(is_last);
        true
    }

    pub(super) fn is_held_by_other(&self, to: NodeId, now: Instant) -> bool {
        self.holder.is_some_and(|(node, at)| {
            node != to && now.saturating_duration_since(at) < LEASE_TIMEOUT
        })
    }

    /// Returns the number of nodes that have received the last chunk.
    pub(super) const fn served(&self) -> u32 {
        self.served
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_node_holds_the_lease_until_done_or_unresponsive() {
        let one = NodeId::from_bits(1);
        let two = NodeId::from_bits(2);
        let mut lease = Lease::default();
        let now = Instant::now();
        assert!(lease.take(one, now, false));
        assert!(!lease.take(two, now, false));
        assert!(lease.take(one, now, true));
        assert!(lease.take(two, now, false) && lease.served() == 1);
        assert!(!lease.take(one, now, false));
        assert!(lease.take(one, now + LEASE_TIMEOUT, false));
    }
}
