//! swarmr's state machine as a node of the simulation.

use std::sync::Arc;

use swarmr_net::gossip::{
    Event, Fact, Gossip, MemberRings, NodeId, Output, Phase, TaskId, Time, Timing,
};

use crate::machine::{Action, Machine, MemberEvent, Packet};
use crate::rng::mix;
use crate::world::{Network, World};

#[derive(Debug)]
pub struct Swarmr {
    pub gossip: Gossip,
    changes: u128,
}

impl Packet for Vec<u8> {
    fn bytes(&self) -> usize {
        self.len()
    }
}

impl Swarmr {
    /// Starts a new process of the node at `now`.
    pub fn start(
        node: usize,
        start: u64,
        member_rings: &Arc<MemberRings>,
        seed: u64,
        now: u64,
    ) -> Self {
        let now = Time::from_micros(now);
        let seed = mix(seed ^ mix(node as u64));
        let mut gossip = Gossip::new(id(node), start, seed, Timing::default(), now);
        gossip.set_members(now, Arc::clone(member_rings));
        Self { gossip, changes: 0 }
    }

    pub fn id(node: usize) -> NodeId {
        id(node)
    }

    pub fn member_rings(count: usize) -> Arc<MemberRings> {
        Arc::new(MemberRings::new((0..count).map(id)))
    }

    /// Creates a cluster in its steady state, with all nodes known and connected, and runs it for
    /// two seconds.
    pub fn steady_cluster(count: usize, network: Network, seed: u64) -> World<Self> {
        let member_rings = Self::member_rings(count);
        let start = |node| Self::start(node, 0, &member_rings, seed, 0);
        let machines: Vec<Self> = (0..count).map(start).collect();
        let near: Vec<Vec<usize>> = machines
            .iter()
            .map(|it| it.gossip.neighbours().map(number).collect())
            .collect();
        let mut lossless = network.clone();
        lossless.path.loss = 0.0;
        let mut world = World::new(machines, lossless, seed);
        for (node, near) in near.iter().enumerate() {
            near.iter().for_each(|other| world.preconnect(node, *other));
        }
        world.run_for(2_000_000);
        world.network = network;
        world
    }

    fn actions(&mut self, actions: &mut Vec<Action<Vec<u8>>>) {
        while let Some(output) = self.gossip.take() {
            actions.push(match output {
                Output::Send { to, datagram } => Action::Send {
                    to: number(to),
                    packet: datagram,
                },
                Output::AskKernel { node } => Action::AskKernel(number(node)),
                Output::Event(event) => Action::Notify(match event {
                    Event::Suspect(node) => MemberEvent::Suspect(number(node)),
                    Event::Dead { node, .. } => MemberEvent::Dead(number(node)),
                    Event::Alive(node) => MemberEvent::Alive(number(node)),
                    Event::Changed { node, .. } => MemberEvent::Changed(number(node)),
                }),
            });
        }
    }
}

impl Machine for Swarmr {
    type Packet = Vec<u8>;

    fn receive(
        &mut self,
        now: u64,
        from: usize,
        packet: Vec<u8>,
        actions: &mut Vec<Action<Vec<u8>>>,
    ) {
        self.gossip
            .receive(Time::from_micros(now), id(from), &packet);
        self.actions(actions);
    }

    fn kernel_answered(&mut self, now: u64, node: usize, actions: &mut Vec<Action<Vec<u8>>>) {
        self.gossip
            .kernel_answered(Time::from_micros(now), id(node));
        self.actions(actions);
    }

    fn wake(&mut self, now: u64, actions: &mut Vec<Action<Vec<u8>>>) {
        self.gossip.wake(Time::from_micros(now));
        self.actions(actions);
    }

    fn wake_at(&self) -> u64 {
        self.gossip.wake_at().as_micros()
    }

    fn change(&mut self, now: u64, actions: &mut Vec<Action<Vec<u8>>>) {
        let now = Time::from_micros(now);
        self.changes += 1;
        let task = TaskId(self.changes);
        // This fails only beyond a node's limit of facts, which no scenario reaches.
        let output = self.gossip.set(now, Fact::Task(task, Phase::Serving));
        debug_assert!(output.is_ok());
        self.actions(actions);
    }
}

/// Returns a node ID that is spread over all 128 bits and from which the number can be recovered.
pub(crate) fn id(node: usize) -> NodeId {
    NodeId(u128::from(mix(node as u64 + 1)) << 64 | node as u128)
}

fn number(id: NodeId) -> usize {
    id.0 as u64 as usize
}
