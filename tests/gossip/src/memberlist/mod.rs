//! The baseline: SWIM with memberlist's published LAN defaults and formulas. It is written from
//! memberlist's description. Message sizes are estimates for MessagePack with 25-character names.

mod membership;
mod message;
mod probe;

use std::collections::BTreeMap;
use std::rc::Rc;

use self::message::{CompoundMessage, MemberInfo, Part, State, Update};
use crate::machine::{Action, Machine};
use crate::rng::{SeededRng, mix};
use crate::world::{Network, World};

const PROBE: u64 = 1_000_000;
const PROBE_TIMEOUT: u64 = 500_000;
/// Shorter than the published value, so that the nack arrives before the prober's own deadline.
const NACK: u64 = 400_000;
const INDIRECT: usize = 3;
const GOSSIP: u64 = 200_000;
const GOSSIP_NODES: usize = 3;
const RETRANSMIT_MULT: f64 = 4.0;
const SUSPICION_MULT: f64 = 4.0;
const MAX_TIMEOUT_MULT: f64 = 6.0;
const PUSH_PULL: u64 = 30_000_000;
const GOSSIP_TO_DEAD: u64 = 30_000_000;
const HEALTH_MAX: u64 = 8;
/// Maximum payload of one packet.
const PACKET: usize = 1_400;

#[derive(Debug)]
pub struct Memberlist {
    me: usize,
    rng: SeededRng,
    known: Vec<MemberInfo>,
    suspicions: BTreeMap<usize, Suspicion>,
    queue: Vec<Broadcast>,
    health: u64,
    order: Vec<u32>,
    at: usize,
    probe: Option<Probe>,
    number: u32,
    relays: BTreeMap<u32, (usize, u32, u64)>,
    next_probe: u64,
    next_gossip: u64,
    next_push_pull: u64,
}

#[derive(Debug)]
struct Suspicion {
    since: u64,
    end: u64,
    confirmed: Vec<usize>,
}

#[derive(Debug)]
struct Broadcast {
    update: Update,
    sent: u32,
}

#[derive(Debug)]
struct Probe {
    target: usize,
    number: u32,
    indirect_at: u64,
    end: u64,
    indirect_sent: bool,
    expected_nacks: u32,
    nacks: u32,
}

impl Memberlist {
    pub fn start(me: usize, count: usize, seed: u64) -> Self {
        let mut rng = SeededRng::new(mix(seed ^ mix(me as u64)));
        let known = MemberInfo {
            incarnation: 1,
            state: State::Alive,
            since: 0,
        };
        Self {
            me,
            known: vec![known; count],
            suspicions: BTreeMap::new(),
            queue: Vec::new(),
            health: 0,
            order: Vec::new(),
            at: 0,
            probe: None,
            number: 0,
            relays: BTreeMap::new(),
            next_probe: rng.below(PROBE),
            next_gossip: rng.below(GOSSIP),
            next_push_pull: rng.below(push_pull(count)),
            rng,
        }
    }

    /// Creates a cluster in its steady state.
    pub fn steady_cluster(count: usize, network: Network, seed: u64) -> World<Self> {
        let start = |node| Self::start(node, count, seed);
        let mut world = World::new((0..count).map(start).collect(), network, seed);
        world.run_for(2_000_000);
        world
    }

    fn send(&mut self, to: usize, part: Part, actions: &mut Vec<Action<CompoundMessage>>) {
        let mut parts = vec![part];
        self.add_broadcasts(&mut parts);
        let reliable = false;
        actions.push(Action::Send {
            to,
            packet: CompoundMessage { parts, reliable },
        });
    }

    /// Piggybacks queued broadcasts, least transmitted first, each up to its retransmit limit.
    fn add_broadcasts(&mut self, parts: &mut Vec<Part>) {
        if self.queue.is_empty() {
            return;
        }
        let nodes = self.known.len() as f64;
        let limit = (RETRANSMIT_MULT * (nodes + 1.0).log10().ceil()) as u32;
        let mut remaining = PACKET.saturating_sub(parts.iter().map(Part::bytes).sum());
        self.queue.sort_by_key(|it| it.sent);
        for broadcast in &mut self.queue {
            let part = Part::Update(broadcast.update);
            if part.bytes() + 3 > remaining {
                break;
            }
            remaining -= part.bytes() + 3;
            broadcast.sent += 1;
            parts.push(part);
        }
        self.queue.retain(|it| it.sent < limit);
    }

    /// Advances the gossip timer past the ticks that were skipped while the queue was empty.
    fn tick_after(&mut self, now: u64) {
        if self.queue.is_empty() && self.next_gossip < now {
            self.next_gossip += ((now - self.next_gossip) / GOSSIP + 1) * GOSSIP;
        }
    }

    fn broadcast(&mut self, update: Update) {
        self.queue.retain(|it| it.update.about != update.about);
        self.queue.push(Broadcast { update, sent: 0 });
    }

    fn random(&mut self, count: usize, is_eligible: impl Fn(&MemberInfo) -> bool) -> Vec<usize> {
        let nodes = self.known.len();
        let mut chosen = Vec::new();
        for _ in 0..3 * nodes.min(100) {
            if chosen.len() == count {
                break;
            }
            let node = self.rng.below(nodes as u64) as usize;
            if node != self.me && is_eligible(&self.known[node]) && !chosen.contains(&node) {
                chosen.push(node);
            }
        }
        chosen
    }

    fn exchange(&mut self, to: usize, is_reply: bool, actions: &mut Vec<Action<CompoundMessage>>) {
        let state = Part::State(Rc::new(self.known.clone()), is_reply);
        actions.push(Action::Send {
            to,
            packet: CompoundMessage {
                parts: vec![state],
                reliable: true,
            },
        });
    }
}

impl Machine for Memberlist {
    type Packet = CompoundMessage;

    fn receive(
        &mut self,
        now: u64,
        from: usize,
        packet: CompoundMessage,
        actions: &mut Vec<Action<CompoundMessage>>,
    ) {
        self.tick_after(now);
        let reliable = packet.reliable;
        for part in packet.parts {
            match part {
                Part::Ping(number) if reliable => actions.push(Action::Send {
                    to: from,
                    packet: CompoundMessage {
                        parts: vec![Part::Ack(number)],
                        reliable,
                    },
                }),
                Part::Ping(number) => self.send(from, Part::Ack(number), actions),
                Part::Ack(number) => {
                    if self.probe.as_ref().is_some_and(|it| it.number == number) {
                        self.probe = None;
                        self.health = self.health.saturating_sub(1);
                    } else if let Some((requester, their, _)) = self.relays.remove(&number) {
                        self.send(requester, Part::Ack(their), actions);
                    }
                }
                Part::Nack(number) => {
                    if let Some(probe) = self.probe.as_mut().filter(|it| it.number == number) {
                        probe.nacks += 1;
                    }
                }
                Part::Indirect(target, number) => {
                    self.number += 1;
                    let mine = self.number;
                    let end = now + NACK;
                    self.relays.insert(mine, (from, number, end));
                    self.send(target, Part::Ping(mine), actions);
                }
                Part::Update(update) => self.apply_update(now, update, actions),
                Part::State(theirs, is_reply) => {
                    if !is_reply {
                        self.exchange(from, true, actions);
                    }
                    self.merge(now, from, &theirs, actions);
                }
            }
        }
    }

    fn kernel_answered(&mut self, _: u64, _: usize, _: &mut Vec<Action<CompoundMessage>>) {}

    fn wake(&mut self, now: u64, actions: &mut Vec<Action<CompoundMessage>>) {
        if let Some(probe) = &self.probe {
            if now >= probe.end {
                self.probe_failed(now, actions);
            } else if now >= probe.indirect_at && !probe.indirect_sent {
                self.probe_indirectly(actions);
            }
        }
        if now >= self.next_probe {
            self.start_probe(now, actions);
        }
        let late = |(_, _, end): &(usize, u32, u64)| *end <= now;
        let due: Vec<u32> = self
            .relays
            .iter()
            .filter(|(_, relay)| late(relay))
            .map(|(number, _)| *number)
            .collect();
        for number in due {
            if let Some((requester, their, _)) = self.relays.remove(&number) {
                self.send(requester, Part::Nack(their), actions);
            }
        }
        let ended: Vec<usize> = self
            .suspicions
            .iter()
            .filter(|(_, it)| it.end <= now)
            .map(|(about, _)| *about)
            .collect();
        for about in ended {
            let update = Update {
                about,
                state: State::Dead,
                incarnation: self.known[about].incarnation,
                from: self.me,
            };
            self.apply_update(now, update, actions);
        }
        if now >= self.next_gossip {
            // Ticks with an empty queue have no effect, so they are skipped.
            let missed = (now - self.next_gossip) / GOSSIP;
            self.next_gossip += (missed + 1) * GOSSIP;
            if !self.queue.is_empty() {
                let recent =
                    |it: &MemberInfo| it.state != State::Dead || now - it.since < GOSSIP_TO_DEAD;
                for to in self.random(GOSSIP_NODES, recent) {
                    let mut parts = Vec::new();
                    self.add_broadcasts(&mut parts);
                    if !parts.is_empty() {
                        let reliable = false;
                        actions.push(Action::Send {
                            to,
                            packet: CompoundMessage { parts, reliable },
                        });
                    }
                }
            }
        }
        if now >= self.next_push_pull {
            self.next_push_pull = now + push_pull(self.known.len());
            for to in self.random(1, |it| it.state == State::Alive) {
                self.exchange(to, false, actions);
            }
        }
    }

    fn wake_at(&self) -> u64 {
        let probe = self.probe.as_ref();
        let probe = probe.map_or(u64::MAX, |it| {
            if it.indirect_sent {
                it.end
            } else {
                it.indirect_at
            }
        });
        let relay = self.relays.values().map(|it| it.2).min();
        let suspicion = self.suspicions.values().map(|it| it.end).min();
        let gossip = if self.queue.is_empty() {
            u64::MAX
        } else {
            self.next_gossip
        };
        [
            self.next_probe,
            self.next_push_pull,
            gossip,
            probe,
            relay.unwrap_or(u64::MAX),
            suspicion.unwrap_or(u64::MAX),
        ]
        .into_iter()
        .min()
        .unwrap_or(u64::MAX)
    }

    fn change(&mut self, now: u64, _: &mut Vec<Action<CompoundMessage>>) {
        self.tick_after(now);
        let next = self.known[self.me].incarnation + 1;
        self.broadcast_alive(next);
    }
}

/// Returns the push/pull interval, which grows in clusters of more than 32 nodes.
fn push_pull(count: usize) -> u64 {
    match count {
        0..=32 => PUSH_PULL,
        _ => {
            let times = ((count as f64).log2() - 32f64.log2()).ceil() + 1.0;
            PUSH_PULL * times as u64
        }
    }
}
