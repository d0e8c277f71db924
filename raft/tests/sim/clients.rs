//! Clients that write, compare-and-swap and read registers through any member, and record the
//! results.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use history::{Action, Operation};
use rand::RngExt as _;
use tokio::time::timeout;

use super::cluster::Cluster;
use super::network::RunningMember;
use super::observer::Event;
use super::registers::{Change, hash_of_entry};
use super::schedule::Schedule;
use super::steps::{self, draw};
use crate::{MemberId, ProposeError};

/// Number of registers that clients use, numbered from 0.
pub(super) const REGISTERS: u64 = 3;

/// A client's request timeout.
const WAIT_LIMIT: Duration = Duration::from_secs(1);

/// The history of client operations on each register.
pub(super) type RegisterHistories = Arc<Mutex<BTreeMap<u64, Vec<Operation>>>>;

pub(super) struct Client {
    number: u64,
    cluster: Arc<Cluster>,
    histories: RegisterHistories,
    /// The member that this client believes to be the leader.
    leader: Option<MemberId>,
    /// Number of values that this client has generated.
    values_generated: u64,
    /// The last value that this client saw in each register.
    seen: BTreeMap<u64, u64>,
}

/// The outcome of a request. A refused request has no effect, so it is left out of the history.
enum ClientResult {
    Done(Action),
    Indeterminate(Action),
    Refused,
}

impl Client {
    pub(super) fn new(number: u64, cluster: Arc<Cluster>, histories: RegisterHistories) -> Self {
        Self {
            number,
            cluster,
            histories,
            leader: None,
            values_generated: 0,
            seen: BTreeMap::new(),
        }
    }

    /// Sends requests one at a time until the schedule ends.
    pub(super) async fn work(mut self, schedule: Schedule) {
        while schedule.is_running() {
            schedule.before_request().await;
            let Some(running) = self.choose() else {
                continue;
            };
            let register = draw(|random| random.random_range(0..REGISTERS));
            let began = steps::logical_time();
            let seen = self.seen.get(&register).copied();
            let outcome = match (draw(|random| random.random_range(0..5)), seen) {
                (0 | 1, _) => self.read(register, running).await,
                (2, Some(from)) => self.change(register, Some(from), running).await,
                _ => self.change(register, None, running).await,
            };
            let (act, ended) = match outcome {
                ClientResult::Done(act) => (act, Some(steps::logical_time())),
                ClientResult::Indeterminate(act) => (act, None),
                ClientResult::Refused => continue,
            };
            let operation = Operation {
                client: self.number,
                began,
                ended,
                act,
            };
            let mut histories = self.histories.lock().unwrap();
            histories.entry(register).or_default().push(operation);
        }
    }

    /// Picks the presumed leader most of the time, and a random member otherwise.
    fn choose(&self) -> Option<RunningMember> {
        let network = &self.cluster.network;
        if let Some(leader) = self.leader.and_then(|leader| network.find(leader))
            && draw(|random| random.random_ratio(9, 10))
        {
            return Some(leader);
        }
        let mut running = network.up();
        if running.is_empty() {
            return None;
        }
        let chosen = draw(|random| random.random_range(0..running.len()));
        Some(running.swap_remove(chosen).1)
    }

    /// Writes a unique value to a register.
    async fn change(
        &mut self,
        register: u64,
        from: Option<u64>,
        running: RunningMember,
    ) -> ClientResult {
        self.values_generated += 1;
        let to = self.number * 1_000_000 + self.values_generated;
        let data = Change { register, from, to }.encode();
        let raft = running.raft;
        let proposal = data.clone();
        let proposed =
            steps::run_in_process(running.process, async move { raft.propose(proposal).await });
        let act = |done| match from {
            Some(from) => Action::Replace { from, to, done },
            None => Action::Write(to),
        };
        match timeout(WAIT_LIMIT, proposed).await {
            Ok(Some(Ok(applied))) => {
                self.cluster.observer.record(&Event::Acknowledged {
                    index: applied.index,
                    entry: hash_of_entry(applied.term, &data),
                });
                let is_done = applied.reply[..] == [1];
                if is_done {
                    self.seen.insert(register, to);
                }
                ClientResult::Done(act(is_done))
            }
            Ok(Some(Err(ProposeError::Unknown)) | None) | Err(_) => {
                self.leader = None;
                ClientResult::Indeterminate(act(false))
            }
            Ok(Some(Err(error))) => {
                self.leader = match error {
                    ProposeError::NotLeader { leader } => leader.map(|leader| leader.id),
                    _ => None,
                };
                ClientResult::Refused
            }
        }
    }

    async fn read(&mut self, register: u64, running: RunningMember) -> ClientResult {
        let read_mode = if self.cluster.clocks_run_while_paused {
            draw(|random| random.random_range(0..3))
        } else {
            // Only the confirmed read does not depend on clocks.
            0
        };
        let read = steps::run_in_process(running.process, async move {
            let barrier = match read_mode {
                0 => running.raft.read_barrier_confirmed().await,
                1 => running.raft.read_barrier().await,
                _ => running.raft.read_barrier_anywhere().await,
            };
            barrier.map(|_| running.view.lock().unwrap().get(&register).copied())
        });
        if let Ok(Some(Ok(value))) = timeout(WAIT_LIMIT, read).await {
            if let Some(value) = value {
                self.seen.insert(register, value);
            }
            return ClientResult::Done(Action::Read(value));
        }
        self.leader = None;
        ClientResult::Refused
    }
}
