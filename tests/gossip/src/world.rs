//! The simulator: an event queue and the network between the nodes.

use std::cmp::Ordering;
use std::collections::{BTreeSet, BinaryHeap, VecDeque};
use std::sync::Arc;

use crate::cost::{self, Transport, Wire};
use crate::machine::{Action, Machine, MemberEvent, Packet};
use crate::rng::SeededRng;

/// The transport protocol and the path's properties.
#[derive(Debug, Clone)]
pub struct Network {
    pub path: Path,
    pub transport: Transport,
}

/// The loss and delay of a path.
#[derive(Debug, Clone, Default)]
pub struct Path {
    /// Probability that a packet is lost.
    pub loss: f64,
    /// Measured delays in microseconds, from which each packet's delay is sampled. If empty, a
    /// lightly loaded network is modelled.
    pub delays: Arc<[u64]>,
}

impl From<f64> for Path {
    fn from(loss: f64) -> Self {
        Self {
            loss,
            ..Self::default()
        }
    }
}

#[derive(Debug)]
pub struct World<M: Machine> {
    pub now: u64,
    pub network: Network,
    /// The view changes as (time, observer, change), recorded if `record_events` is set.
    pub events: Vec<(u64, usize, MemberEvent)>,
    pub record_events: bool,
    /// Unset to model firewalls that drop kernel probes.
    pub kernels_answer: bool,
    nodes: Vec<Node<M>>,
    queue: BinaryHeap<ScheduledEvent<M::Packet>>,
    last_sequence: u64,
    rng: SeededRng,
    /// The links that lose every packet, as (sender, receiver).
    cuts: BTreeSet<(usize, usize)>,
    actions: Vec<Action<M::Packet>>,
}

#[derive(Debug)]
struct Node<M: Machine> {
    machine: M,
    state: State,
    wire: Wire,
    /// The time of the node's queued wake-up.
    wake: u64,
    /// Packets received while the node was paused, up to its socket's capacity.
    inbox: VecDeque<(usize, M::Packet)>,
    kernel_replies: Vec<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Up,
    Stopped,
    Crashed,
}

#[derive(Debug)]
struct ScheduledEvent<P> {
    at: u64,
    number: u64,
    kind: EventKind<P>,
}

#[derive(Debug)]
enum EventKind<P> {
    Arrive { to: usize, from: usize, packet: P },
    KernelReply { to: usize, about: usize },
    Wake(usize),
}

/// Number of packets that a paused process's socket buffers: 208 KiB by the kernel's accounting.
const INBOX: usize = 256;

impl<M: Machine> World<M> {
    pub fn new(machines: Vec<M>, network: Network, seed: u64) -> Self {
        let count = machines.len();
        let nodes = machines.into_iter().map(|machine| Node {
            machine,
            state: State::Up,
            wire: Wire::default(),
            wake: u64::MAX,
            inbox: VecDeque::new(),
            kernel_replies: Vec::new(),
        });
        let mut world = Self {
            now: 0,
            network,
            events: Vec::new(),
            record_events: true,
            kernels_answer: true,
            nodes: nodes.collect(),
            queue: BinaryHeap::new(),
            last_sequence: 0,
            rng: SeededRng::new(seed),
            cuts: BTreeSet::new(),
            actions: Vec::new(),
        };
        for node in 0..count {
            world.input(node, |machine, now, actions| machine.wake(now, actions));
        }
        world
    }

    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    pub fn machine(&self, node: usize) -> &M {
        &self.nodes[node].machine
    }

    pub fn is_crashed(&self, node: usize) -> bool {
        self.nodes[node].state == State::Crashed
    }

    pub fn is_up(&self, node: usize) -> bool {
        self.nodes[node].state == State::Up
    }

    /// Returns the total bytes sent by all nodes.
    pub fn sent(&self) -> u64 {
        self.nodes.iter().map(|node| node.wire.sent).sum()
    }

    pub fn sent_by(&self, node: usize) -> u64 {
        self.nodes[node].wire.sent
    }

    /// Connects two nodes without charging for a handshake.
    pub fn preconnect(&mut self, one: usize, other: usize) {
        let now = self.now;
        self.nodes[one].wire.preconnect(other, now);
        self.nodes[other].wire.preconnect(one, now);
    }

    /// Applies an external input to a node's state machine.
    pub fn input(
        &mut self,
        node: usize,
        input: impl FnOnce(&mut M, u64, &mut Vec<Action<M::Packet>>),
    ) {
        let mut actions = std::mem::take(&mut self.actions);
        input(&mut self.nodes[node].machine, self.now, &mut actions);
        for act in actions.drain(..) {
            self.act(node, act);
        }
        self.actions = actions;
        let wake = self.nodes[node].machine.wake_at().max(self.now);
        if wake < self.nodes[node].wake {
            self.nodes[node].wake = wake;
            self.push(wake, EventKind::Wake(node));
        }
    }

    pub fn change(&mut self, node: usize) {
        self.input(node, |machine, now, actions| machine.change(now, actions));
    }

    /// Cuts a node's power and link.
    pub fn crash(&mut self, node: usize) {
        self.nodes[node].state = State::Crashed;
    }

    /// Restarts a crashed node with a new state machine.
    pub fn restart(&mut self, node: usize, machine: M) {
        let entry = &mut self.nodes[node];
        entry.machine = machine;
        entry.state = State::Up;
        entry.wake = u64::MAX;
        entry.wire.drop_connections();
        self.input(node, |machine, now, actions| machine.wake(now, actions));
    }

    /// Pauses a node's process. Its kernel keeps responding.
    pub fn stop(&mut self, node: usize) {
        if self.is_up(node) {
            self.nodes[node].state = State::Stopped;
        }
    }

    pub fn resume(&mut self, node: usize) {
        if self.nodes[node].state != State::Stopped {
            return;
        }
        self.nodes[node].state = State::Up;
        let inbox = std::mem::take(&mut self.nodes[node].inbox);
        for (from, packet) in inbox {
            self.arrive(node, from, packet);
        }
        for about in std::mem::take(&mut self.nodes[node].kernel_replies) {
            self.input(node, |machine, now, actions| {
                machine.kernel_answered(now, about, actions);
            });
        }
        self.input(node, |machine, now, actions| machine.wake(now, actions));
    }

    /// Partitions the network. Only nodes on the same side can reach each other.
    pub fn partition(&mut self, side: impl Fn(usize) -> u8) {
        self.cut(|from, to| side(from) != side(to));
    }

    /// Cuts exactly the links for which `is_cut(sender, receiver)` holds.
    pub fn cut(&mut self, mut is_cut: impl FnMut(usize, usize) -> bool) {
        let count = self.nodes.len();
        let links = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
        self.cuts = links.filter(|(from, to)| is_cut(*from, *to)).collect();
    }

    pub fn heal(&mut self) {
        self.cuts.clear();
    }

    /// Lets time pass without simulating it, as if every host were suspended.
    pub fn skip(&mut self, time: u64) {
        let nodes = 0..self.nodes.len();
        nodes.clone().for_each(|node| self.stop(node));
        self.run_for(time);
        nodes.for_each(|node| self.resume(node));
    }

    pub fn run_until(&mut self, end: u64) {
        while self.queue.peek().is_some_and(|due| due.at <= end) {
            let Some(due) = self.queue.pop() else { break };
            self.now = due.at;
            self.dispatch(due.kind);
        }
        self.now = end;
    }

    pub fn run_for(&mut self, time: u64) {
        self.run_until(self.now + time);
    }

    fn dispatch(&mut self, kind: EventKind<M::Packet>) {
        match kind {
            EventKind::Arrive { to, from, packet } => match self.nodes[to].state {
                State::Up => self.arrive(to, from, packet),
                State::Stopped if self.nodes[to].inbox.len() < INBOX => {
                    self.nodes[to].inbox.push_back((from, packet));
                }
                State::Stopped | State::Crashed => {}
            },
            EventKind::KernelReply { to, about } => match self.nodes[to].state {
                State::Up => self.input(to, |machine, now, actions| {
                    machine.kernel_answered(now, about, actions);
                }),
                State::Stopped => self.nodes[to].kernel_replies.push(about),
                State::Crashed => {}
            },
            EventKind::Wake(node) => {
                if self.nodes[node].wake != self.now {
                    return;
                }
                self.nodes[node].wake = u64::MAX;
                if self.is_up(node) {
                    self.input(node, |machine, now, actions| machine.wake(now, actions));
                }
            }
        }
    }

    fn arrive(&mut self, to: usize, from: usize, packet: M::Packet) {
        let transport = self.network.transport;
        let now = self.now;
        self.nodes[to].wire.receive(transport, now, from);
        self.input(to, |machine, now, actions| {
            machine.receive(now, from, packet, actions);
        });
    }

    fn act(&mut self, node: usize, action: Action<M::Packet>) {
        match action {
            Action::Send { to, packet } => self.send(node, to, packet),
            Action::AskKernel(about) => {
                self.nodes[node].wire.sent += cost::KERNEL_PACKET;
                let responds = self.is_reachable(node, about)
                    && self.is_reachable(about, node)
                    && !self.is_crashed(about)
                    && self.kernels_answer;
                if responds && !self.lost() {
                    self.nodes[about].wire.sent += cost::KERNEL_PACKET;
                    if !self.lost() {
                        let at = self.now + self.latency() + self.latency();
                        self.push(at, EventKind::KernelReply { to: node, about });
                    }
                }
            }
            Action::Notify(events) => {
                if self.record_events {
                    self.events.push((self.now, node, events));
                }
            }
        }
    }

    fn send(&mut self, from: usize, to: usize, packet: M::Packet) {
        let is_deliverable = self.is_reachable(from, to) && !self.is_crashed(to);
        let transport = self.network.transport;
        let now = self.now;
        let bytes = packet.bytes();
        let reliable = packet.reliable();
        let wire = &mut self.nodes[from].wire;
        let opened = wire.send(transport, now, to, bytes, reliable, is_deliverable);
        if !is_deliverable {
            return;
        }
        let mut at = now + self.latency();
        if opened {
            self.nodes[to].wire.accept(now, from);
            let Some(time) = self.handshake() else {
                return;
            };
            at += time;
        }
        if reliable {
            // TCP retransmits after 200 ms.
            while self.lost() {
                at += 200_000;
            }
        } else if self.lost() {
            return;
        }
        self.push(at, EventKind::Arrive { to, from, packet });
    }

    /// Returns how long a handshake takes, or `None` if the dial times out.
    fn handshake(&mut self) -> Option<u64> {
        let mut time = 0;
        for _ in 0..2 * cost::HANDSHAKE_ROUND_TRIPS {
            let mut backoff = cost::FIRST_RETRANSMIT;
            while self.lost() {
                time += backoff;
                backoff *= 2;
            }
            time += self.latency();
        }
        (time < cost::DIAL_DEADLINE).then_some(time)
    }

    fn is_reachable(&self, from: usize, to: usize) -> bool {
        !self.cuts.contains(&(from, to))
    }

    fn lost(&mut self) -> bool {
        self.rng.gen_bool(self.network.path.loss)
    }

    /// Returns a one-way delay. By default it is 0.25 ms, plus an average of 0.25 ms for queueing
    /// and CPU wait, plus up to 10 ms for one packet in a hundred.
    fn latency(&mut self) -> u64 {
        let measured = &self.network.path.delays;
        if !measured.is_empty() {
            return measured[self.rng.below(measured.len() as u64) as usize];
        }
        let queued = -250.0 * (1.0 - self.rng.share()).ln();
        let slow = if self.rng.gen_bool(0.01) {
            self.rng.below(10_000)
        } else {
            0
        };
        250 + queued as u64 + slow
    }

    fn push(&mut self, at: u64, kind: EventKind<M::Packet>) {
        self.last_sequence += 1;
        self.queue.push(ScheduledEvent {
            at: at.max(self.now),
            number: self.last_sequence,
            kind,
        });
    }
}

impl<P> Ord for ScheduledEvent<P> {
    /// Reversed, so that the earliest event is the greatest.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.number).cmp(&(self.at, self.number))
    }
}

impl<P> PartialOrd for ScheduledEvent<P> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<P> PartialEq for ScheduledEvent<P> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl<P> Eq for ScheduledEvent<P> {}
