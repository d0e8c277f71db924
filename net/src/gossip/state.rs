//! The gossip state machine: its inputs, and the processing that follows each of them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::budget::{self, TokenBucket};
use super::fact::{Change, Fact, FactKey};
use super::health::Health;
use super::link::Link;
use super::message::Message;
use super::node::{Life, NodeId};
use super::output::{Event, Output};
use super::probe::IndirectProbe;
use super::rings::{MemberIndex, MemberRings};
use super::rng::SeededRng;
use super::suspicion::Suspicions;
use super::table::Table;
use super::time::{AwakeClock, Time};
use super::timing::Timing;
use super::wire::{self, Packet};

/// One node's view of the cluster and its protocol state. After each input, call [`Self::take`]
/// until it returns `None`, and call [`Self::wake`] at [`Self::wake_at`].
#[derive(Debug)]
pub struct Gossip {
    pub(super) timing: Timing,
    pub(super) clock: AwakeClock,
    pub(super) rng: SeededRng,
    /// An instant on the caller's clock at which heartbeats are sent. See `slot_before`.
    pub(super) slot_origin: Time,
    pub(super) id: NodeId,
    /// The start time of this process on two clocks: as the incarnation's `Life::start` in
    /// milliseconds, and as the state machine's `Time`.
    started_at: (u64, Time),
    /// The local node's index in the member list, or `None` if it is not a member.
    pub(super) me: Option<MemberIndex>,
    pub(super) table: Table,
    pub(super) links: Vec<Link>,
    pub(super) suspicions: Suspicions,
    pub(super) asked: Vec<IndirectProbe>,
    pub(super) health: Health,
    pub(super) health_recovered_at: Time,
    pub(super) budget: TokenBucket,
    pub(super) compared_at: Time,
    /// When to ping dead nodes and repeat suspicions next.
    pub(super) next_reconnect: Time,
    /// The number of pings sent to dead nodes, which selects the next ones.
    pub(super) dead_node_pings: usize,
    /// When the local node last notified each member that the member is suspected or considered
    /// dead.
    pub(super) notified: BTreeMap<MemberIndex, Time>,
    /// A node died or came back, so the neighbours must be recomputed.
    pub(super) neighbours_changed: bool,
    /// The load value that has not been announced yet, if any, and the earliest time to announce
    /// it.
    load: (Option<u8>, Time),
    packets: Vec<(MemberIndex, Packet)>,
    outputs: VecDeque<Output>,
    wake_at: Time,
}

/// The liveness state of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberState {
    Alive,
    Suspect,
    Dead,
}

/// Minimum difference from the last announced load value for a new value to be announced.
const LOAD_STEP: u8 = 16;
const MIN_LOAD_INTERVAL: std::time::Duration = std::time::Duration::from_secs(5);

impl Gossip {
    /// Creates the state machine. `start` is in milliseconds and must increase with every start of
    /// this node's process. `seed` seeds this node's random generator.
    pub fn new(id: NodeId, start: u64, seed: u64, timing: Timing, now: Time) -> Self {
        let alone = Arc::new(MemberRings::new([id]));
        let mut table = Table::new(alone);
        table.change(0, |own| own.advance_incarnation(Life::of_start(start)));
        let mut rng = SeededRng::new(seed);
        let slot_origin = Time::from_micros(rng.below(timing.beat.as_micros() as u64));
        Self {
            timing,
            clock: AwakeClock::new(now),
            rng,
            slot_origin,
            id,
            started_at: (start, now),
            me: Some(0),
            table,
            links: Vec::new(),
            suspicions: Suspicions::default(),
            asked: Vec::new(),
            health: Health::default(),
            health_recovered_at: now,
            budget: TokenBucket::new(timing.bytes_per_second, timing.burst_bytes, now),
            compared_at: Time::ZERO,
            next_reconnect: now + timing.knock,
            dead_node_pings: 0,
            notified: BTreeMap::new(),
            neighbours_changed: false,
            load: (None, now),
            packets: Vec::new(),
            outputs: VecDeque::new(),
            wake_at: Time::NEVER,
        }
    }

    /// Sends heartbeats a whole number of half periods from `origin`, so that they share their
    /// wake-ups with the caller's other timers. By default the origin is random.
    pub(crate) const fn align_heartbeats(&mut self, origin: Time) {
        self.slot_origin = origin;
    }

    /// Replaces the list of members.
    pub fn set_members(&mut self, now: Time, member_rings: Arc<MemberRings>) {
        self.step(now, |gossip| gossip.remap_indexes(member_rings));
    }

    /// Handles a datagram. The caller must have authenticated `from` as its sender.
    pub fn receive(&mut self, now: Time, from: NodeId, datagram: &[u8]) {
        self.step(now, |gossip| {
            let Some(from) = gossip.index(from).filter(|it| Some(*it) != gossip.me) else {
                return;
            };
            gossip.heard(from);
            for message in wire::messages(datagram) {
                gossip.receive_from(from, message);
            }
        });
    }

    /// Reports that the node's kernel answered the probe requested by [`Output::AskKernel`].
    pub fn kernel_answered(&mut self, now: Time, node: NodeId) {
        self.step(now, |gossip| {
            if let Some(index) = gossip.index(node) {
                gossip.record_kernel_reply(index);
            }
        });
    }

    /// Reports evidence from outside gossip that its state of `node` may be wrong. The node is
    /// probed immediately, whether it counts as alive or as dead.
    pub fn doubt(&mut self, now: Time, node: NodeId) {
        self.step(now, |gossip| {
            if let Some(index) = gossip.index(node).filter(|it| Some(*it) != gossip.me) {
                gossip.verify_liveness(index);
            }
        });
    }

    /// Runs the timers that are due.
    pub fn wake(&mut self, now: Time) {
        self.step(now, |_| {});
    }

    /// Announces a fact about this node. Fails if the node already has too many.
    pub fn set(&mut self, now: Time, fact: Fact) -> Result<(), TooManyFacts> {
        self.step(now, |gossip| match fact {
            Fact::Load(load) => {
                gossip.load.0 = Some(load);
                Ok(())
            }
            other => gossip.publish_own(Change::Set(other), true),
        })
    }

    /// Withdraws a fact about this node.
    pub fn unset(&mut self, now: Time, key: FactKey) {
        self.step(now, |gossip| {
            let Some(me) = gossip.me else { return };
            if gossip.table.get(me).fact(key).is_some() {
                // Removing an existing fact cannot exceed the limit.
                let _ = gossip.publish_own(Change::Gone(key), true);
            }
        });
    }

    /// Returns the next action or event.
    pub fn take(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    /// Returns the time at which to call [`Self::wake`].
    pub const fn wake_at(&self) -> Time {
        self.wake_at
    }

    /// Returns the nodes to which connections should be kept open.
    pub fn neighbours(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.links
            .iter()
            .map(|link| self.table.member_rings.id(link.index))
    }

    /// Returns the state of a member.
    pub fn member_state(&self, node: NodeId) -> Option<MemberState> {
        let index = self.index(node)?;
        Some(if !self.table.is_up(index) {
            MemberState::Dead
        } else if self.suspicions.get(index).is_some() {
            MemberState::Suspect
        } else {
            MemberState::Alive
        })
    }

    /// Returns the facts that a member has announced.
    pub fn facts(&self, node: NodeId) -> impl Iterator<Item = &Fact> {
        let index = self.index(node);
        index
            .into_iter()
            .flat_map(|index| self.table.get(index).facts())
    }

    /// Returns a hash that is equal on all nodes with the same view.
    pub fn view(&self) -> u64 {
        self.table.view()
    }

    fn step<T>(&mut self, now: Time, input: impl FnOnce(&mut Self) -> T) -> T {
        if self.clock.advance(now).is_some() {
            self.on_process_pause();
        }
        let result = input(self);
        if self.me.is_some() {
            self.tick();
            self.publish_load();
            if std::mem::take(&mut self.neighbours_changed) {
                self.recompute_neighbours();
            }
        }
        self.flush();
        self.schedule_wakeup();
        result
    }

    fn remap_indexes(&mut self, member_rings: Arc<MemberRings>) {
        self.flush();
        let old = Arc::clone(&self.table.member_rings);
        let moved = |index: MemberIndex| member_rings.index(old.id(index));
        self.table.remap_indexes(Arc::clone(&member_rings));
        self.links.retain_mut(|link| link.remap_indexes(moved));
        self.suspicions.remap_indexes(moved);
        self.asked.clear();
        self.notified.clear();
        self.me = member_rings.index(self.id);
        self.recompute_neighbours();
        // A node that has just joined is unknown to the others, so it announces itself.
        if let Some(me) = self.me
            && old.len() <= 1
        {
            for link in &mut self.links {
                link.queue.add_delta(me, 0, true);
            }
        }
    }

    fn publish_own(&mut self, change: Change, urgent: bool) -> Result<(), TooManyFacts> {
        let Some(me) = self.me else { return Ok(()) };
        let own = self.table.get(me);
        let since = own.version;
        if let Change::Set(fact) = change
            && own.fact(fact.key()) == Some(&fact)
        {
            return Ok(());
        }
        let now = self.clock.now();
        let tombstone_ttl = self.timing.remember;
        let kept = self
            .table
            .change(me, |own| own.set(change, now, tombstone_ttl));
        if !kept {
            return Err(TooManyFacts);
        }
        self.disseminate_delta(me, since, None, urgent);
        Ok(())
    }

    /// Announces a pending load value. Load changes constantly, so it is sent in coarse steps,
    /// infrequently, and with the heartbeats.
    fn publish_load(&mut self) {
        let (Some(load), due) = self.load else { return };
        let Some(me) = self.me else { return };
        let now = self.clock.now();
        if now < due {
            return;
        }
        self.load.0 = None;
        let announced = match self.table.get(me).fact(FactKey::Load) {
            Some(Fact::Load(announced)) => Some(*announced),
            _ => None,
        };
        if announced.is_none_or(|announced| announced.abs_diff(load) >= LOAD_STEP) {
            let size = u32::try_from(self.table.member_rings.len()).unwrap_or(u32::MAX);
            let pause = self.timing.load.saturating_mul(size);
            self.load.1 = now + pause.max(MIN_LOAD_INTERVAL);
            // If the limit on facts is reached, the load is not announced.
            let _ = self.publish_own(Change::Set(Fact::Load(load)), false);
        }
    }

    /// Packs the pending messages into datagrams.
    fn flush(&mut self) {
        let now = self.clock.now();
        for at in 0..self.links.len() {
            let to = self.links[at].index;
            // Non-urgent updates piggyback on other messages to the same neighbour.
            let sending = self.packets.iter().any(|(index, _)| *index == to);
            while (sending || self.links[at].queue.urgent) && self.budget.allows(now) {
                let Some((about, update)) = self.links[at].queue.pop() else {
                    break;
                };
                self.send_update(to, about, &update);
            }
        }
        for (to, packet) in std::mem::take(&mut self.packets) {
            let to = self.table.member_rings.id(to);
            let datagram = packet.into_bytes();
            self.outputs.push_back(Output::Send { to, datagram });
        }
    }

    fn schedule_wakeup(&mut self) {
        let mut wake = self.next_tick();
        if self.links.iter().any(|link| link.queue.urgent) {
            wake = wake.min(self.clock.now() + budget::REFILL);
        }
        if let (Some(_), due) = self.load {
            wake = wake.min(due);
        }
        // A node without neighbours needs its timer too: only its pings can end the outage.
        self.wake_at = if self.me.is_none() {
            Time::NEVER
        } else {
            self.clock.schedule_wakeup(wake)
        };
    }

    /// Returns the current time in milliseconds, on the clock that `Life::start` uses.
    pub(super) fn now_ms(&self) -> u64 {
        let (start, at) = self.started_at;
        let since = self.clock.now().since(at).as_millis();
        start.saturating_add(u64::try_from(since).unwrap_or(u64::MAX))
    }

    pub(super) fn index(&self, node: NodeId) -> Option<MemberIndex> {
        self.table.member_rings.index(node)
    }

    pub(super) fn link(&mut self, index: MemberIndex) -> Option<&mut Link> {
        self.links.iter_mut().find(|link| link.index == index)
    }

    pub(super) fn event(&mut self, event: Event) {
        self.outputs.push_back(Output::Event(event));
    }

    pub(super) fn probe_kernel(&mut self, index: MemberIndex) {
        let node = self.table.member_rings.id(index);
        self.outputs.push_back(Output::AskKernel { node });
    }

    /// Adds a message to the datagram for the member `to`. The datagram is sent when it is full, or
    /// once the current input has been processed.
    pub(super) fn enqueue(&mut self, to: MemberIndex, message: &Message) {
        let at = match self.packets.iter().position(|(index, _)| *index == to) {
            Some(at) => at,
            None => {
                self.packets.push((to, Packet::new()));
                self.packets.len() - 1
            }
        };
        let packet = &mut self.packets[at].1;
        let before = packet.len();
        let full = packet.push(message);
        let written = match &full {
            Some(_) => packet.len(),
            None => packet.len() - before,
        };
        self.budget.spend(written);
        if let Some(datagram) = full {
            let to = self.table.member_rings.id(to);
            self.outputs.push_back(Output::Send { to, datagram });
        }
    }
}

/// The node already has the maximum number of facts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a node can publish at most {} gossip facts", super::MOST_FACTS)]
pub struct TooManyFacts;
