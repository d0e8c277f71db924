//! The simulated agents' gossip. Each runs the real state machine. Datagrams to and from real
//! daemons go over QUIC, and those between two simulated agents are passed in memory.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarmr_net::gossip::{Gossip, MemberRings, NodeId, Output, Time, Timing};
use swarmr_net::quic::{Connection, Pool};
use swarmr_protocol::GOSSIP;
use swarmr_state::assignment::ManagerAddr;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use super::join::Node;

const INPUTS: usize = 4_096;
/// Interval at which the state machines' timers are checked.
const TICK: Duration = Duration::from_millis(10);
/// Number of agents that get a new member list in one tick.
const UPDATES_PER_TICK: usize = 10;
/// The timeouts of a real node's gossip connections.
const DIAL_DEADLINE: Duration = Duration::from_secs(1);
const IDLE: Duration = Duration::from_secs(10);

/// A handle to the task that runs all agents' state machines.
#[derive(Clone)]
pub(super) struct GossipHub(mpsc::Sender<Input>);

/// A simulated agent and a real daemon.
type Link = (NodeId, NodeId);

enum Input {
    Agent(NodeId, Pool),
    Daemon(ManagerAddr),
    /// `None` if dialling failed.
    Connected(Link, Option<Connection>),
    Datagram(Link, Bytes),
}

struct Driver {
    hub: GossipHub,
    began: Instant,
    agents: BTreeMap<NodeId, (Gossip, Pool)>,
    daemons: BTreeMap<NodeId, ManagerAddr>,
    /// `None` while dialling.
    links: BTreeMap<Link, Option<Connection>>,
    members: Arc<MemberRings>,
    /// The agents in the order in which they joined.
    joined: Vec<NodeId>,
    /// The agents that do not have `members` yet. The newest get it first.
    outdated: Vec<NodeId>,
}

impl GossipHub {
    pub(super) fn start(runtime: &Runtime) -> Self {
        let (inputs, received) = mpsc::channel(INPUTS);
        let driver = Driver {
            hub: Self(inputs.clone()),
            began: Instant::now(),
            agents: BTreeMap::new(),
            daemons: BTreeMap::new(),
            links: BTreeMap::new(),
            members: Arc::new(MemberRings::new([])),
            joined: Vec::new(),
            outdated: Vec::new(),
        };
        runtime.spawn(driver.run(received));
        Self(inputs)
    }

    pub(super) async fn add(&self, node: &Node) {
        for manager in &node.managers {
            self.add_daemon(manager.clone()).await;
        }
        let agent = Input::Agent(NodeId(node.id.bits()), node.pool.clone());
        self.send(agent).await;
    }

    pub(super) async fn add_daemon(&self, daemon: ManagerAddr) {
        self.send(Input::Daemon(daemon)).await;
    }

    /// Serves a connection of `agent` until it is lost or idle.
    pub(super) async fn read(self, agent: swarmr_spec::NodeId, connection: Connection) {
        let peer = connection.peer().node_id();
        let Some(peer) = peer.and_then(|it| it.parse::<swarmr_spec::NodeId>().ok()) else {
            return;
        };
        let link = (NodeId(agent.bits()), NodeId(peer.bits()));
        self.send(Input::Connected(link, Some(connection.clone())))
            .await;
        while let Ok(Ok(datagram)) = timeout(IDLE, connection.read_datagram()).await {
            self.send(Input::Datagram(link, datagram)).await;
        }
        connection.close("idle");
    }

    async fn send(&self, input: Input) {
        // The driver runs for as long as the agents.
        let _ = self.0.send(input).await;
    }
}

impl Driver {
    async fn run(mut self, mut inputs: mpsc::Receiver<Input>) {
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                Some(input) = inputs.recv() => self.take(input),
                _ = ticks.tick() => self.tick(),
            }
        }
    }

    fn take(&mut self, input: Input) {
        let now = self.now();
        match input {
            Input::Agent(id, pool) => {
                let gossip = Gossip::new(id, 1, id.0 as u64, Timing::default(), now);
                self.agents.insert(id, (gossip, pool));
                self.joined.push(id);
            }
            Input::Daemon(it) => drop(self.daemons.insert(NodeId(it.node.bits()), it)),
            Input::Connected(link, None) => drop(self.links.remove(&link)),
            Input::Connected(link, connection) => drop(self.links.insert(link, connection)),
            Input::Datagram((agent, from), datagram) => {
                self.step(agent, |gossip| gossip.receive(now, from, &datagram));
            }
        }
    }

    fn tick(&mut self) {
        let now = self.now();
        let count = self.joined.len() + self.daemons.len();
        if self.outdated.is_empty() && self.members.members().len() != count {
            let members = self.joined.iter().chain(self.daemons.keys());
            self.members = Arc::new(MemberRings::new(members.copied()));
            self.outdated.clone_from(&self.joined);
        }
        let later = self.outdated.len().saturating_sub(UPDATES_PER_TICK);
        for agent in self.outdated.split_off(later) {
            let members = self.members.clone();
            self.step(agent, |gossip| gossip.set_members(now, members));
        }
        let due = self.agents.iter().filter(|(_, it)| it.0.wake_at() <= now);
        for agent in Vec::from_iter(due.map(|(id, _)| *id)) {
            self.step(agent, |gossip| gossip.wake(now));
        }
    }

    /// Gives an agent an input, and performs all actions that follow from it.
    fn step(&mut self, agent: NodeId, input: impl FnOnce(&mut Gossip)) {
        let Some((gossip, _)) = self.agents.get_mut(&agent) else {
            return;
        };
        input(gossip);
        let now = self.now();
        let mut active = VecDeque::from([agent]);
        while let Some(from) = active.pop_front() {
            while let Some((gossip, _)) = self.agents.get_mut(&from)
                && let Some(output) = gossip.take()
            {
                match output {
                    Output::Send { to, datagram } => match self.agents.get_mut(&to) {
                        Some((receiver, _)) => {
                            receiver.receive(now, from, &datagram);
                            active.push_back(to);
                        }
                        None => self.send((from, to), datagram.into()),
                    },
                    // All nodes share one kernel, which always answers.
                    Output::AskKernel { node } => gossip.kernel_answered(now, node),
                    Output::Event(_) => {}
                }
            }
        }
    }

    /// Sends a datagram to a real daemon. It is dropped while a connection is being opened.
    fn send(&mut self, link: Link, datagram: Bytes) {
        match self.links.get(&link) {
            Some(None) => return,
            Some(Some(connection)) if connection.lost().is_none() => {
                return drop(connection.send_datagram(datagram));
            }
            _ => {}
        }
        let Some(((_, pool), daemon)) = self.agents.get(&link.0).zip(self.daemons.get(&link.1))
        else {
            return;
        };
        let hub = self.hub.clone();
        let pool = pool.clone();
        let name = daemon.node.to_string();
        pool.set_address(&name, daemon.addr.as_str());
        self.links.insert(link, None);
        tokio::spawn(async move {
            match pool.get(&name, GOSSIP, DIAL_DEADLINE).await {
                Ok(connection) => {
                    let _ = connection.send_datagram(datagram);
                    let agent = swarmr_spec::NodeId::from_bits(link.0.0);
                    hub.read(agent, connection).await;
                }
                Err(_) => hub.send(Input::Connected(link, None)).await,
            }
        });
    }

    fn now(&self) -> Time {
        Time::from_micros(self.began.elapsed().as_micros() as u64)
    }
}
