//! The simulated network. It drops, delays, duplicates and reorders messages, and can be
//! partitioned in either direction.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use rand::RngExt as _;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::faults::Fault;
use super::observer::{Event, Observer};
use super::registers::View;
use super::steps::{self, CONSENSUS, Process, WORLD};
use crate::codec::{self, Request, RequestBody, Response};
use crate::{CallKind, Member, MemberId, Raft, Transport, TransportError};

/// A delay longer than this is counted as a fault.
const NORMAL_DELAY_MS: u64 = 3;

/// The network's delay, loss and duplication settings.
#[derive(Clone, Copy, Debug)]
pub(super) struct NetworkConditions {
    pub(super) slowest_ms: u64,
    pub(super) lost_percent: u32,
    pub(super) duplicated_percent: u32,
}

impl NetworkConditions {
    pub(super) const HEALTHY: Self = Self {
        slowest_ms: NORMAL_DELAY_MS,
        lost_percent: 0,
        duplicated_percent: 0,
    };
}

/// A running member.
#[derive(Clone)]
pub(super) struct RunningMember {
    pub(super) process: Process,
    pub(super) raft: Raft,
    pub(super) view: View,
}

impl RunningMember {
    /// Performs a linearizable read. Returns its index and all registers.
    pub(super) async fn read(&self) -> Option<(u64, BTreeMap<u64, u64>)> {
        let Self { raft, view, .. } = self.clone();
        let read = steps::run_in_process(self.process, async move {
            let index = raft.read_barrier_anywhere().await.ok()?;
            Some((index, view.lock().unwrap().clone()))
        });
        read.await.flatten()
    }
}

pub(super) struct Network {
    state: Mutex<State>,
    observer: Arc<Observer>,
}

struct State {
    conditions: NetworkConditions,
    /// The delay of every message, in addition to the weather's.
    latency: Duration,
    /// Blocked links, as (sender, receiver) pairs.
    cut: BTreeSet<(MemberId, MemberId)>,
    up: BTreeMap<MemberId, RunningMember>,
    /// Number of messages sent. `arrived` holds the highest message number delivered on each link.
    sent: u64,
    arrived: BTreeMap<(MemberId, MemberId), u64>,
    heartbeats: u64,
}

/// One member's transport.
struct SimTransport {
    from: MemberId,
    incarnation: u64,
    network: Arc<Network>,
}

type Outcome = Result<Bytes, TransportError>;

impl Network {
    pub(super) fn new(observer: Arc<Observer>) -> Arc<Self> {
        let state = State {
            conditions: NetworkConditions::HEALTHY,
            latency: Duration::ZERO,
            cut: BTreeSet::new(),
            up: BTreeMap::new(),
            sent: 0,
            arrived: BTreeMap::new(),
            heartbeats: 0,
        };
        Arc::new(Self {
            state: Mutex::new(state),
            observer,
        })
    }

    /// Returns the transport for one incarnation of a member.
    pub(super) fn transport(
        self: &Arc<Self>,
        from: MemberId,
        incarnation: u64,
    ) -> Arc<dyn Transport> {
        let network = self.clone();
        Arc::new(SimTransport {
            from,
            incarnation,
            network,
        })
    }

    /// Makes a member reachable.
    pub(super) fn connect(&self, id: MemberId, up: RunningMember) {
        self.state().up.insert(id, up);
    }

    pub(super) fn disconnect(&self, id: MemberId) {
        self.state().up.remove(&id);
    }

    /// Disconnects all members.
    pub(super) fn close(&self) {
        self.state().up.clear();
    }

    pub(super) fn find(&self, id: MemberId) -> Option<RunningMember> {
        self.state().up.get(&id).cloned()
    }

    /// Returns the running members.
    pub(super) fn up(&self) -> Vec<(MemberId, RunningMember)> {
        let state = self.state();
        state.up.iter().map(|(id, up)| (*id, up.clone())).collect()
    }

    /// Blocks the given links.
    pub(super) fn cut(&self, links: impl IntoIterator<Item = (MemberId, MemberId)>) {
        self.state().cut.extend(links);
    }

    pub(super) fn heal(&self) {
        self.state().cut.clear();
    }

    pub(super) fn set_conditions(&self, conditions: NetworkConditions) {
        self.state().conditions = conditions;
    }

    pub(super) fn set_round_trip(&self, round_trip: Duration) {
        self.state().latency = round_trip / 2;
    }

    /// Returns the number of heartbeats that have been sent.
    pub(super) fn heartbeats(&self) -> u64 {
        self.state().heartbeats
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("lock poisoned")
    }

    /// Sends a message between two members. `arrive` is called once for each copy that is
    /// delivered.
    fn transmit(
        self: &Arc<Self>,
        from: MemberId,
        to: MemberId,
        arrive: impl Fn() + Clone + 'static,
    ) {
        let conditions = self.state().conditions;
        let latency = self.state().latency;
        let copies =
            1 + u32::from(self.injects_fault(conditions.duplicated_percent, Fault::Duplicated));
        for _ in 0..copies {
            if self.injects_fault(conditions.lost_percent, Fault::Lost) {
                continue;
            }
            let delay_ms = steps::draw(|random| random.random_range(1..=conditions.slowest_ms));
            if delay_ms > NORMAL_DELAY_MS {
                self.observer.record(&Event::Failed(Fault::Delayed));
            }
            let number = {
                let mut state = self.state();
                state.sent += 1;
                state.sent
            };
            let network = self.clone();
            let arrive = arrive.clone();
            steps::spawn_in(WORLD, CONSENSUS, async move {
                sleep(latency + Duration::from_millis(delay_ms)).await;
                if network.should_deliver(from, to, number) {
                    arrive();
                }
            });
        }
    }

    fn injects_fault(&self, percent: u32, fault: Fault) -> bool {
        let injects_fault = percent > 0 && steps::draw(|random| random.random_ratio(percent, 100));
        if injects_fault {
            self.observer.record(&Event::Failed(fault));
        }
        injects_fault
    }

    /// Returns whether a message is delivered at the end of its delay, and counts reordering.
    fn should_deliver(&self, from: MemberId, to: MemberId, number: u64) -> bool {
        let is_reordered = {
            let mut state = self.state();
            if state.cut.contains(&(from, to)) {
                return false;
            }
            let last = state.arrived.entry((from, to)).or_default();
            let is_reordered = *last > number;
            *last = number.max(*last);
            is_reordered
        };
        if is_reordered {
            self.observer.record(&Event::Failed(Fault::Reordered));
        }
        true
    }

    /// Delivers a request to a member and sends the response back.
    fn serve(
        self: &Arc<Self>,
        (from, to): (MemberId, MemberId),
        kind: CallKind,
        request: Bytes,
        responder: Responder,
    ) {
        let Some(up) = self.find(to) else {
            self.transmit(to, from, move || {
                responder.respond(Err(TransportError::Unreachable(
                    "connection refused".into(),
                )));
            });
            return;
        };
        let network = self.clone();
        steps::spawn_in(up.process, CONSENSUS, async move {
            let response = up.raft.serve(request.clone()).await;
            if kind == CallKind::Vote {
                network.record_vote(to, &request, &response);
            }
            network.transmit(to, from, move || responder.respond(Ok(response.clone())));
        });
    }

    /// Reports the vote with which the sender of an append request claims leadership.
    fn record_leader(&self, member: MemberId, incarnation: u64, request: &[u8]) {
        if let Ok(Request {
            ask:
                RequestBody::Append(append)
                | RequestBody::QuietHeartbeat {
                    heartbeat: append, ..
                },
            ..
        }) = codec::decode(request)
        {
            let leader = append.vote.leader_id;
            let vote = (leader.term, leader.node_id);
            self.observer.record(&Event::Leads {
                member,
                incarnation,
                vote,
            });
        }
    }

    /// Reports a vote if the response grants one.
    fn record_vote(&self, member: MemberId, request: &[u8], response: &[u8]) {
        let Ok(Request {
            ask: RequestBody::Vote(request),
            ..
        }) = codec::decode(request)
        else {
            return;
        };
        if let Ok(Response::Vote(response)) = codec::decode(response)
            && response.vote_granted
            && response.vote == request.vote
        {
            let leader = response.vote.leader_id;
            let vote = (leader.term, leader.node_id);
            self.observer.record(&Event::Voted { member, vote });
        }
    }
}

/// The destination of a call's response. Only the first response is used.
#[derive(Clone)]
struct Responder(Arc<Mutex<Option<oneshot::Sender<Outcome>>>>);

impl Responder {
    fn respond(&self, outcome: Outcome) {
        let caller = self.0.lock().expect("lock poisoned").take();
        if let Some(caller) = caller {
            // The caller may have timed out.
            let _ = caller.send(outcome);
        }
    }
}

impl Transport for SimTransport {
    fn call(
        &self,
        to: &Member,
        kind: CallKind,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'static, Outcome> {
        let network = self.network.clone();
        let to = to.id;
        let from = self.from;
        let incarnation = self.incarnation;
        async move {
            if kind == CallKind::Heartbeat {
                network.state().heartbeats += 1;
                network.record_leader(from, incarnation, &request);
            }
            network.observer.record(&Event::Sent {
                from,
                to,
                kind,
                bytes: request.len(),
            });
            let (caller, response) = oneshot::channel();
            let responder = Responder(Arc::new(Mutex::new(Some(caller))));
            let carrier = network.clone();
            network.transmit(from, to, move || {
                carrier.serve((from, to), kind, request.clone(), responder.clone());
            });
            let response = async {
                match response.await {
                    Ok(outcome) => outcome,
                    // The caller is not notified of a lost message.
                    Err(_) => pending().await,
                }
            };
            timeout(deadline, response)
                .await
                .unwrap_or(Err(TransportError::TimedOut))
        }
        .boxed()
    }
}
