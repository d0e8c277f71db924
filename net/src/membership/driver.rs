//! The task that feeds inputs to the state machine, sends its datagrams and probes, and publishes
//! the view.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::hosts::{Hosts, PROBE_INTERVAL};
use super::kernel::KernelProber;
use super::links::Links;
use super::{LocalFacts, Members, Settings, View};
use crate::gossip::{Fact, FactKey, Gossip, NodeId, Output, Time};
use crate::quic::{Connection, Peer, Pool, Sent};
use crate::tick;

#[derive(Debug)]
pub(super) enum Input {
    Connected(Connection),
    NotConnected(NodeId),
    Datagram { from: Arc<Peer>, datagram: Bytes },
    KernelAnswered(NodeId),
    Verify(NodeId),
}

pub(super) struct Driver {
    gossip: Gossip,
    members: Arc<Members>,
    local_facts: Arc<LocalFacts>,
    links: Links,
    kernels: KernelProber,
    hosts: Hosts,
    next_probe: Instant,
    pool: Pool,
    view: View,
    published: watch::Sender<Arc<View>>,
    started_at: Instant,
    /// When the gossip traffic counters were last logged.
    traffic_logged_at: Instant,
    stop: CancellationToken,
}

/// Number of queued inputs that are processed in one batch.
const BATCH: usize = 64;
/// Interval between debug log lines with the gossip traffic counters.
const TRAFFIC_LOG_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum sleep when nothing is due.
const MAX_SLEEP: Duration = Duration::from_secs(3_600);

impl Driver {
    pub(super) fn new(
        settings: Settings,
        pool: Pool,
        inputs: mpsc::Sender<Input>,
        published: watch::Sender<Arc<View>>,
        tracker: TaskTracker,
        stop: CancellationToken,
    ) -> Self {
        let Settings {
            me,
            start,
            seed,
            alpn,
            timing,
        } = settings;
        let started_at = Instant::now();
        let mut gossip = Gossip::new(me, start, seed, timing, Time::ZERO);
        gossip.align_heartbeats(Time::ZERO + (tick::following(started_at) - started_at));
        Self {
            gossip,
            members: Arc::default(),
            local_facts: Arc::default(),
            kernels: KernelProber::new(inputs.clone(), tracker.clone()),
            hosts: Hosts::default(),
            next_probe: Instant::now(),
            links: Links::new(me, alpn, pool.clone(), inputs, tracker, stop.clone()),
            pool,
            view: View::default(),
            published,
            started_at,
            traffic_logged_at: Instant::now(),
            stop,
        }
    }

    pub(super) async fn run(
        mut self,
        mut inputs: mpsc::Receiver<Input>,
        mut members: watch::Receiver<Arc<Members>>,
        mut local_facts: watch::Receiver<Arc<LocalFacts>>,
    ) {
        members.mark_changed();
        local_facts.mark_changed();
        let stop = self.stop.clone();
        loop {
            let wake = self.wake_at();
            tokio::select! {
                () = stop.cancelled() => return,
                changed = members.changed() => {
                    if changed.is_err() { return }
                    let updated = members.borrow_and_update().clone();
                    self.update_members(updated);
                }
                changed = local_facts.changed() => {
                    if changed.is_err() { return }
                    let updated = local_facts.borrow_and_update().clone();
                    self.announce_local_facts(updated);
                }
                input = inputs.recv() => {
                    let mut next = input;
                    for _ in 0..BATCH {
                        let Some(input) = next else { break };
                        self.take(input);
                        next = inputs.try_recv().ok();
                    }
                    if let Some(input) = next {
                        self.take(input);
                    }
                }
                () = sleep_until(self.next_probe), if self.hosts.is_probing() => {
                    self.next_probe = Instant::now() + PROBE_INTERVAL;
                    for node in self.hosts.next_round() {
                        self.probe_kernel(node);
                    }
                    self.publish();
                }
                () = sleep_until(wake) => {
                    let now = self.now();
                    self.gossip.wake(now);
                }
            }
            self.process_outputs();
        }
    }

    fn take(&mut self, input: Input) {
        let now = self.now();
        match input {
            Input::Connected(connection) => {
                let name = connection.peer().node_id().unwrap_or_default();
                match self.members.id(name) {
                    Some(node) => self.links.connected(node, connection),
                    // The peer may have joined too recently to be in the local member list. Its
                    // datagrams are still read. Once it is in the list, the local node opens its
                    // own connection to reply.
                    None => tracing::debug!(name, "gossip connection from an unknown node"),
                }
            }
            Input::NotConnected(node) => self.links.not_connected(node),
            Input::Datagram { from, datagram } => {
                let from = from.node_id().and_then(|name| self.members.id(name));
                if let Some(from) = from {
                    self.gossip.receive(now, from, &datagram);
                }
            }
            Input::KernelAnswered(node) => {
                self.gossip.kernel_answered(now, node);
                self.hosts.answered(node);
                self.publish();
            }
            Input::Verify(node) => self.gossip.doubt(now, node),
        }
    }

    fn update_members(&mut self, members: Arc<Members>) {
        for member in members.iter() {
            if let Some(address) = member.address {
                self.pool.set_address(&member.name, address);
            }
        }
        self.members = members;
        let now = self.now();
        self.gossip
            .set_members(now, Arc::clone(&self.members.member_rings));
        let members = &self.members;
        self.links
            .retain_members(|node| members.get(node).is_some());
        self.view.retain_members(&self.members);
        self.publish();
    }

    /// Replaces the announced phases of this node's tasks.
    fn announce_local_facts(&mut self, local_facts: Arc<LocalFacts>) {
        let now = self.now();
        for task in self
            .local_facts
            .keys()
            .filter(|task| !local_facts.contains_key(task))
        {
            self.gossip.unset(now, FactKey::Task(*task));
        }
        for (task, phase) in local_facts.iter() {
            if self.local_facts.get(task) != Some(phase) {
                tracing::debug!(?task, ?phase, "gossip published");
            }
            if let Err(error) = self.gossip.set(now, Fact::Task(*task, *phase)) {
                tracing::warn!(%error, "cannot publish all failed tasks of this node by gossip");
                break;
            }
        }
        self.local_facts = local_facts;
    }

    /// Performs the state machine's pending actions.
    fn process_outputs(&mut self) {
        let mut updated = false;
        while let Some(output) = self.gossip.take() {
            match output {
                Output::Send { to, datagram } => {
                    if let Some(member) = self.members.get(to) {
                        self.links.send(to, &member.name, datagram);
                    }
                }
                Output::AskKernel { node } => self.probe_kernel(node),
                Output::Event(event) => {
                    tracing::debug!(?event, "gossip");
                    self.view.take(event);
                    updated = true;
                }
            }
        }
        if updated {
            self.publish();
        }
        if tracing::enabled!(tracing::Level::DEBUG)
            && self.traffic_logged_at.elapsed() >= TRAFFIC_LOG_INTERVAL
        {
            self.traffic_logged_at = Instant::now();
            let Sent { packets, bytes } = self.links.sent();
            tracing::debug!(packets, bytes, "gossip traffic sent");
        }
    }

    fn probe_kernel(&self, node: NodeId) {
        if let Some(address) = self.members.get(node).and_then(|it| it.address) {
            self.kernels.probe(node, address);
        }
    }

    fn publish(&mut self) {
        for node in self.hosts.sync_absent(&self.view.absent) {
            self.probe_kernel(node);
        }
        self.view.live_hosts = self.hosts.live();
        self.view.returned_hosts = self.hosts.returned();
        self.published.send_if_modified(|published| {
            let updated = **published != self.view;
            if updated {
                *published = Arc::new(self.view.clone());
            }
            updated
        });
    }

    fn now(&self) -> Time {
        let elapsed = self.started_at.elapsed().as_micros();
        Time::from_micros(u64::try_from(elapsed).unwrap_or(u64::MAX))
    }

    fn wake_at(&self) -> Instant {
        let after = Duration::from_micros(self.gossip.wake_at().as_micros());
        let latest = self.started_at.elapsed().saturating_add(MAX_SLEEP);
        self.started_at + after.min(latest)
    }
}
