//! The end of a partition. No heartbeats go to a dead node, and updates that were sent during an
//! outage are lost, so the sides find each other only by retrying.

use super::message::Message;
use super::rings::MemberIndex;
use super::state::Gossip;
use super::time::Time;

/// Maximum number of dead nodes that are pinged per interval. Each ping is a connection attempt.
const MAX_PINGS: usize = 8;

impl Gossip {
    /// Returns when to retry next, or `None` while all members are alive.
    pub(super) fn reconnect_deadline(&self) -> Option<Time> {
        let is_any_absent = self.table.dead() > 0 || self.suspicions.next().is_some();
        is_any_absent.then_some(self.next_reconnect)
    }

    pub(super) fn reconnect_if_due(&mut self, now: Time) {
        if now < self.next_reconnect {
            return;
        }
        let interval = self.timing.knock;
        self.next_reconnect = self.slot_before(now + interval).max(now + interval / 2);
        self.probe_dead_nodes();
        self.repeat_suspicions(now);
    }

    /// Pings a dead node's daemon. Its answer makes this node tell it of its death, which it then
    /// refutes. A kernel probe would be cheaper, but firewalls often drop those.
    pub(super) fn probe_dead_node(&mut self, index: MemberIndex) {
        self.enqueue(index, &Message::Ping { number: 0 });
    }

    fn probe_dead_nodes(&mut self) {
        let Some(me) = self.me else { return };
        let rings = &self.table.member_rings;
        let dead = rings.adjacent_dead(me, |index| self.table.is_up(index));
        for _ in 0..dead.len().min(MAX_PINGS) {
            self.probe_dead_node(dead[self.dead_node_pings % dead.len()]);
            self.dead_node_pings = self.dead_node_pings.wrapping_add(1);
        }
    }

    /// Sends older suspicions along the rings again. A suspect that never learned of one cannot
    /// refute it, and comparisons of views do not cover suspicions.
    fn repeat_suspicions(&mut self, now: Time) {
        for (index, suspicion) in self.suspicions.iter() {
            if now.since(suspicion.since) < self.timing.knock {
                continue;
            }
            let Some((by, kernel)) = suspicion.accusers().first() else {
                continue;
            };
            for link in self.links.iter_mut().filter(|it| it.adjacent) {
                link.queue.add_suspicion(index, *by, *kernel);
            }
        }
    }
}
