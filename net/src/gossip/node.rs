//! Node IDs and incarnations.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The ID of a node: 128 bits that the caller chooses and never reuses.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId(pub u128);

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

/// Maximum time by which an incarnation's start may be ahead of this node's clock, in milliseconds
/// (200 years). A misconfigured clock is not off by more, so a later start time is treated as
/// forged.
const MAX_CLOCK_LEAD: u64 = 200 * 365 * 24 * 3_600_000;

/// An incarnation of a node. Gossip about a later incarnation overrides gossip about an earlier
/// one, and only the node itself may start a new incarnation.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Life {
    /// The start time of the process in milliseconds. It increases with every start.
    pub start: u64,
    /// Incremented when the node refutes a suspicion (SWIM's incarnation number).
    pub refutations: u32,
}

impl Life {
    pub const fn of_start(start: u64) -> Self {
        Self {
            start,
            refutations: 0,
        }
    }

    /// Returns whether the start time is plausible at `now`. Without this check, a peer could
    /// declare a node dead in the highest possible incarnation, which the node could never refute.
    pub(super) const fn has_plausible_start(self, now: u64) -> bool {
        self.start <= now.saturating_add(MAX_CLOCK_LEAD)
    }

    /// Returns an incarnation later than both `other` and `self`.
    pub(super) fn successor_of(self, other: Self) -> Self {
        let base = self.max(other);
        match base.refutations.checked_add(1) {
            Some(refutations) => Self {
                refutations,
                ..base
            },
            None => Self::of_start(base.start.saturating_add(1)),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::super::message::{Message, Reason};
    use super::super::output::Output;
    use super::super::rings::MemberRings;
    use super::super::state::{Gossip, MemberState};
    use super::super::time::Time;
    use super::super::timing::Timing;
    use super::super::wire::Packet;
    use super::*;

    #[test]
    fn live_node_can_refute_any_claim() {
        let live = NodeId(1);
        let other = NodeId(2);
        let forger = NodeId(3);
        let member_rings = Arc::new(MemberRings::new([live, other, forger]));
        let mut now = Time::from_micros(1_000_000);
        let mut nodes = [live, other].map(|id| {
            let mut gossip = Gossip::new(id, 1, 1, Timing::default(), now);
            gossip.set_members(now, Arc::clone(&member_rings));
            (id, gossip)
        });
        for start in [MAX_CLOCK_LEAD, u64::MAX] {
            let life = Life {
                start,
                refutations: u32::MAX,
            };
            let mut packet = Packet::new();
            packet.push(&Message::Dead {
                node: live,
                life,
                reason: Reason::Silent,
            });
            let forged = packet.into_bytes();
            for (_, gossip) in &mut nodes {
                gossip.receive(now, forger, &forged);
            }
            for _ in 0..50 {
                now += Duration::from_millis(10);
                let mut sent = Vec::new();
                for (from, gossip) in &mut nodes {
                    gossip.wake(now);
                    while let Some(output) = gossip.take() {
                        if let Output::Send { to, datagram } = output {
                            sent.push((*from, to, datagram));
                        }
                    }
                }
                for (from, to, datagram) in sent {
                    let receiver = nodes.iter_mut().find(|(id, _)| *id == to);
                    if let Some((_, gossip)) = receiver {
                        gossip.receive(now, from, &datagram);
                    }
                }
            }
            let state = nodes[1].1.member_state(live);
            assert_eq!(state, Some(MemberState::Alive), "{start}");
        }
    }
}
