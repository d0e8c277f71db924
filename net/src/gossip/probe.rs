//! Heartbeats, and probes of silent neighbours.

use std::time::Duration;

use super::link::{ActiveProbe, KERNEL_PAUSE, Link};
use super::message::{Kernel, Message};
use super::rings::MemberIndex;
use super::state::Gossip;
use super::time::Time;

/// A pending request for an indirect probe.
#[derive(Debug)]
pub(super) struct IndirectProbe {
    by: MemberIndex,
    about: MemberIndex,
    until: Time,
}

/// Maximum number of pending requests for indirect probes.
const MAX_INDIRECT_PROBES: usize = 32;
const INDIRECT_PROBE_TTL: Duration = Duration::from_secs(1);
/// Time after a neighbour's last datagram during which it counts as alive without a probe.
const RECENT_CONTACT: Duration = Duration::from_millis(50);
/// How late a neighbour's heartbeat may be before this node stops waiting for it and sends its own.
const HEARTBEAT_SLACK: Duration = Duration::from_millis(30);
/// Number of common neighbours that are asked to probe indirectly.
const RELAYS: usize = 3;
/// Interval at which the local health score improves by one.
const HEALTH_RECOVERY_INTERVAL: Duration = Duration::from_secs(2);

impl Gossip {
    /// Records that a datagram of any kind arrived from `from`.
    pub(super) fn heard(&mut self, from: MemberIndex) {
        let now = self.clock.now();
        let mut was_probed = false;
        if let Some(link) = self.link(from) {
            link.heard = now;
            was_probed = link.active_probe.take().is_some();
        }
        if was_probed {
            self.health.improve();
        }
        self.answer_indirect_probes(from);
        self.notify_suspect(from);
    }

    pub(super) fn record_kernel_reply(&mut self, index: MemberIndex) {
        let mut retract = false;
        if let Some(link) = self.link(index) {
            link.kernel.answers = true;
            link.kernel.probes_left = 0;
            if let Some(probe) = &mut link.active_probe {
                probe.kernel_answered = true;
                retract = probe.accused;
            }
        }
        if retract {
            let life = self.table.get(index).life;
            self.raise_suspicion(index, life, Kernel::Answers);
        }
        if !self.table.is_up(index) {
            self.probe_dead_node(index);
        }
    }

    /// Handles a request from the member `by` to probe the neighbour `about` on its behalf (an
    /// indirect probe).
    pub(super) fn asked(&mut self, by: MemberIndex, about: MemberIndex) {
        let now = self.clock.now();
        let id = self.table.member_rings.id(about);
        let Some(link) = self.link(about) else {
            return;
        };
        if now.since(link.heard) <= RECENT_CONTACT {
            return self.enqueue(by, &Message::Heard { about: id });
        }
        self.enqueue(by, &Message::Trying { about: id });
        self.start_probe(about);
        let known = |it: &IndirectProbe| it.by == by && it.about == about;
        if self.asked.len() < MAX_INDIRECT_PROBES && !self.asked.iter().any(known) {
            let until = now + INDIRECT_PROBE_TTL;
            self.asked.push(IndirectProbe { by, about, until });
        }
    }

    /// Handles the response of `by` to a request for an indirect probe of `about`. `heard` is true
    /// if `by` reached that member, and false if it is still trying.
    pub(super) fn on_indirect_probe_response(
        &mut self,
        by: MemberIndex,
        about: MemberIndex,
        heard: bool,
    ) {
        let now = self.clock.now();
        let Some(link) = self.link(about) else {
            return;
        };
        let Some(probe) = &mut link.active_probe else {
            return;
        };
        if !probe.relays.contains(&by) {
            return;
        }
        probe.relay_answered = true;
        if heard && !probe.accused {
            link.heard = now;
            link.active_probe = None;
            self.answer_indirect_probes(about);
        }
    }

    /// Probes the member `index` if it is dead or a neighbour of the local node. Otherwise requests
    /// a probe from some of that member's own neighbours.
    pub(super) fn verify_liveness(&mut self, index: MemberIndex) {
        if !self.table.is_up(index) {
            return self.probe_dead_node(index);
        }
        if self.link(index).is_some() {
            return self.start_probe(index);
        }
        let about = self.table.member_rings.id(index);
        let up = |index: MemberIndex| self.table.is_up(index);
        let neighbours = self.table.member_rings.neighbours(index, up);
        for neighbour in neighbours.iter().take(RELAYS) {
            self.enqueue(neighbour.index, &Message::Ask { about });
        }
    }

    /// Starts a probe, unless one is running or the node was just heard from.
    pub(super) fn start_probe(&mut self, index: MemberIndex) {
        let now = self.clock.now();
        let shared = self.common_neighbours(index);
        let Some(link) = self.link(index) else {
            return;
        };
        if link.active_probe.is_none() && now.since(link.heard) > RECENT_CONTACT {
            link.active_probe = Some(ActiveProbe::new(now, shared));
        }
    }

    /// Runs everything that is due.
    pub(super) fn tick(&mut self) {
        let now = self.clock.now();
        for at in 0..self.links.len() {
            self.beat(at, now);
            self.first_kernel_probe(at, now);
            let silence = self.health.scale_timeout(self.timing.silence);
            if now >= self.links[at].heard + silence {
                self.start_probe(self.links[at].index);
            }
            self.next_round(at, now);
            self.compare_if_due(at, now);
        }
        self.expire_suspicions(now);
        self.asked.retain(|it| it.until > now);
        self.reconnect_if_due(now);
        if now >= self.health_recovered_at + HEALTH_RECOVERY_INTERVAL {
            self.health_recovered_at = now;
            self.health.improve();
        }
    }

    pub(super) fn next_tick(&self) -> Time {
        let silence = self.health.scale_timeout(self.timing.silence);
        let of_links = self.links.iter().flat_map(|link| {
            let probe = link.active_probe.as_ref();
            [
                Some(link.beat),
                Some(probe.map_or(link.heard + silence, |probe| probe.next)),
                link.differs.map(|(due, _)| due),
                (link.kernel.probes_left > 0).then_some(link.kernel.next),
            ]
        });
        let others = [self.suspicions.next(), self.reconnect_deadline()];
        let next = of_links.chain(others).flatten().min();
        next.unwrap_or(Time::NEVER)
    }

    /// Handles a pause of this process. Others may suspect it, so heartbeats are sent immediately.
    pub(super) fn on_process_pause(&mut self) {
        let now = self.clock.now();
        self.health.degrade();
        for link in &mut self.links {
            link.beat = now - self.timing.beat;
        }
    }

    /// Recomputes the neighbours.
    pub(super) fn recompute_neighbours(&mut self) {
        let now = self.clock.now();
        let neighbours = match self.me {
            Some(me) => {
                let up = |index: MemberIndex| self.table.is_up(index);
                self.table.member_rings.neighbours(me, up)
            }
            None => Vec::new(),
        };
        let mut before = std::mem::take(&mut self.links);
        for neighbour in neighbours {
            let known = before.iter().position(|link| link.index == neighbour.index);
            if let Some(at) = known {
                let mut link = before.swap_remove(at);
                link.adjacent = neighbour.adjacent;
                self.links.push(link);
            } else {
                let first = self.staggered_slot(self.links.len());
                let mut link = Link::new(neighbour, now, first);
                let number = link.ping(now);
                self.links.push(link);
                self.enqueue(neighbour.index, &Message::Ping { number });
            }
        }
    }

    fn beat(&mut self, at: usize, now: Time) {
        let due = self.links[at].beat;
        if now < due {
            return;
        }
        let mut next = self.slot_before(due + self.timing.beat);
        if next <= now {
            // This heartbeat is far too late, and so are those to the other neighbours.
            next = self.staggered_slot(at);
        }
        self.links[at].beat = next;
        let view = self.table.view().to_le_bytes();
        self.enqueue(self.links[at].index, &Message::Heartbeat { view });
    }

    /// Returns one of the next two slots for the link at this position. With heartbeats in both,
    /// one neighbour always has an older heartbeat than the others, and notices a failure of this
    /// node sooner.
    fn staggered_slot(&self, at: usize) -> Time {
        let ahead = if at.is_multiple_of(2) {
            self.timing.beat
        } else {
            self.timing.beat / 2
        };
        self.slot_before(self.clock.now() + ahead)
    }

    /// Returns the latest slot that is not after `time`. Unprompted heartbeats are sent in two
    /// slots per period, so that a node wakes twice for them instead of once for each neighbour.
    pub(super) fn slot_before(&self, time: Time) -> Time {
        let step = ((self.timing.beat / 2).as_micros() as u64).max(1);
        let phase = self.clock.to_real(time).as_micros() % step;
        let since_slot = (phase + step - self.slot_origin.as_micros() % step) % step;
        time - Duration::from_micros(since_slot)
    }

    /// Answers a neighbour's heartbeat with this node's own, if that is due within half a period.
    /// The reply carries the QUIC acknowledgement, which would otherwise need a separate packet of
    /// the same size. This node then delays its next heartbeat slightly, so that the neighbour's
    /// arrives first again and can be answered in the same way.
    pub(super) fn answer_heartbeat(&mut self, from: MemberIndex) {
        let now = self.clock.now();
        let view = self.table.view().to_le_bytes();
        let beat = self.timing.beat;
        if let Some(link) = self.link(from)
            && link.beat <= now + beat / 2
        {
            link.beat = now + beat + HEARTBEAT_SLACK;
            self.enqueue(from, &Message::Heartbeat { view });
        }
    }

    fn first_kernel_probe(&mut self, at: usize, now: Time) {
        let link = &mut self.links[at];
        if link.kernel.probes_left > 0 && now >= link.kernel.next {
            link.kernel.probes_left -= 1;
            link.kernel.next = now + KERNEL_PAUSE;
            let index = link.index;
            self.probe_kernel(index);
        }
    }

    fn next_round(&mut self, at: usize, now: Time) {
        let link = &mut self.links[at];
        let pause = self.health.scale_timeout(link.round(self.timing.round));
        let index = link.index;
        let Some(probe) = &mut link.active_probe else {
            return;
        };
        if now < probe.next {
            return;
        }
        probe.round += 1;
        if probe.round <= self.timing.rounds {
            probe.next = now + pause;
            let probe_kernel = !probe.kernel_answered;
            // Request indirect probes only from the second ping on, because the first ping may just
            // have been lost.
            let relays = match probe.round {
                0 | 1 => Vec::new(),
                _ => probe.relays.clone(),
            };
            let number = link.ping(now);
            self.enqueue(index, &Message::Ping { number });
            if probe_kernel {
                self.probe_kernel(index);
            }
            let about = self.table.member_rings.id(index);
            for relay in relays {
                self.enqueue(relay, &Message::Ask { about });
            }
            return;
        }
        // Keep pinging slowly, to notice if the node comes back.
        probe.next = now + self.timing.beat;
        let first = !std::mem::replace(&mut probe.accused, true);
        let alone = !probe.relays.is_empty() && !probe.relay_answered;
        let answered = probe.kernel_answered;
        let kernel = link.evidence(answered);
        let number = link.ping(now);
        self.enqueue(index, &Message::Ping { number });
        if first {
            if alone {
                self.health.degrade();
            }
            let life = self.table.get(index).life;
            self.raise_suspicion(index, life, kernel);
        }
    }

    /// Returns up to `RELAYS` members that are neighbours of both the local node and the member
    /// `index`.
    fn common_neighbours(&self, index: MemberIndex) -> Vec<MemberIndex> {
        let neighbours = self
            .table
            .member_rings
            .neighbours(index, |index| self.table.is_up(index));
        let mine = |index: MemberIndex| self.links.iter().any(|link| link.index == index);
        let shared = neighbours.iter().map(|it| it.index).filter(|it| mine(*it));
        shared.take(RELAYS).collect()
    }

    fn answer_indirect_probes(&mut self, about: MemberIndex) {
        if self.asked.is_empty() {
            return;
        }
        let id = self.table.member_rings.id(about);
        for asked in std::mem::take(&mut self.asked) {
            if asked.about == about {
                self.enqueue(asked.by, &Message::Heard { about: id });
            } else {
                self.asked.push(asked);
            }
        }
    }
}
