//! A simulated agent's session. It finds the leader in the same way as a real one
//! (`src/node/agent/session`).

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use swarmr_net::quic::{Connection, FramedReceiver, FramedSender};
use swarmr_protocol::reconnect::{AGENT_HEARTBEAT_INTERVAL, Established, LeaderSearch, Outcome};
use swarmr_protocol::session::{ToAgent, ToManager};
use swarmr_protocol::{FRAME_BYTES_MAX, SESSION};
use swarmr_spec::{TaskId, Timestamp};
use swarmr_state::assignment::{
    AssignmentDelta, AssignmentParts, DesiredPhase, ManagerAddr, SharedTables, Stamp, TableVersion,
};
use swarmr_state::command::TaskReport;
use swarmr_state::encoding::codec;
use swarmr_state::objects::task::{ContainerStatus, TaskState};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::join::Node;
use super::{Reporting, Shared};

const REPORTS_PER_MESSAGE: usize = 250;
/// A larger difference is decoded without holding up the other agents of its thread.
const INLINE_BYTES_MAX: usize = 1 << 20;

/// The part of an agent that the benchmark reads.
#[derive(Default)]
pub(super) struct Progress {
    /// The term of the assignment in the current session, or 0 without one.
    pub(super) term: AtomicU64,
    tables: Mutex<SharedTables>,
}

impl Progress {
    pub(super) fn table_versions(&self) -> Vec<TableVersion> {
        let tables = self.tables().clone();
        tables.versions()
    }

    fn tables(&self) -> MutexGuard<'_, SharedTables> {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Agent {
    node: Node,
    progress: Arc<Progress>,
    shared: Arc<Shared>,
    search: LeaderSearch,
    applied: Stamp,
    tasks: BTreeMap<TaskId, TaskState>,
}

/// Maintains a session with the leader.
pub(super) async fn run(node: Node, progress: Arc<Progress>, shared: Arc<Shared>) {
    shared.gossip.add(&node).await;
    let mut agent = Agent {
        node,
        progress,
        shared,
        search: LeaderSearch::default(),
        applied: Stamp::default(),
        tasks: BTreeMap::new(),
    };
    let started = Instant::now();
    while let Some(manager) = agent.search.begin(&agent.node.managers, started.elapsed()) {
        let name = manager.node.to_string();
        let deadline = agent.search.dial_deadline(agent.node.managers.len());
        let endpoint = agent.node.pool.door().clone();
        agent.shared.dials.fetch_add(1, Relaxed);
        let outcome = match endpoint
            .connect(manager.addr, &name, SESSION, deadline)
            .await
        {
            Ok(connection) => {
                let ended = agent.hold_session(connection, deadline).await;
                ended.map_or(Outcome::Lost, Outcome::Redirected)
            }
            Err(_) => Outcome::Unreachable,
        };
        if agent.progress.term.swap(0, Relaxed) != 0 {
            agent.search.established(Established {
                node: agent.node.id,
                nodes: agent.shared.agents.get().map_or(0, Vec::len),
                is_urgent: false,
            });
        }
        sleep(agent.search.end(outcome, started.elapsed())).await;
    }
}

impl Agent {
    /// Returns the leader to which the manager redirects. Any other end is an error.
    async fn hold_session(
        &mut self,
        connection: Connection,
        deadline: Duration,
    ) -> Result<Option<ManagerAddr>> {
        let stream = timeout(deadline, connection.open_framed(FRAME_BYTES_MAX)).await??;
        let (mut sender, receiver) = stream.split();
        let hello = ToManager::Hello {
            addr: self.node.addr.clone(),
            description: self.node.description.clone(),
            applied: self.applied,
            is_twin: false,
            tables: self.progress.table_versions(),
            held: None,
        };
        sender.send(codec::encode(&hello)?.into()).await?;
        let first = self.reports(&Vec::from_iter(self.tasks.clone()));
        let (outbox, messages) = mpsc::channel(16);
        // The task continues while a large assignment is decoded, and ends with `outbox`.
        tokio::spawn(send(sender, first, messages));
        self.receive(receiver, outbox).await
    }

    async fn receive(
        &mut self,
        mut receiver: FramedReceiver,
        outbox: mpsc::Sender<ToManager>,
    ) -> Result<Option<ManagerAddr>> {
        let mut buffer = Vec::new();
        let mut parts = None::<AssignmentParts>;
        let opened_at = Instant::now();
        loop {
            let round_trip = receiver.connection().rtt();
            let idle = self.search.idle_timeout(opened_at.elapsed(), round_trip);
            let frame = timeout(idle, receiver.recv()).await??;
            match codec::decode(&frame.context("the session has ended")?)? {
                ToAgent::Redirect { leader } => return Ok(leader),
                ToAgent::AssignChunk { bytes, is_last } => {
                    buffer.extend_from_slice(&bytes);
                    if !is_last {
                        continue;
                    }
                }
                ToAgent::Heartbeat => {
                    outbox.send(ToManager::Heartbeat).await?;
                    continue;
                }
                other => bail!("unexpected message {other:?}"),
            }
            let encoded = std::mem::take(&mut buffer);
            self.shared
                .assignment_bytes
                .fetch_add(encoded.len(), Relaxed);
            let mut apply = || self.apply(&encoded, &mut parts);
            let messages = if encoded.len() <= INLINE_BYTES_MAX {
                apply()?
            } else {
                tokio::task::block_in_place(apply)?
            };
            for message in messages {
                outbox.send(message).await?;
            }
        }
    }

    /// Applies an encoded difference, and returns the messages to send.
    fn apply(
        &mut self,
        delta: &[u8],
        parts: &mut Option<AssignmentParts>,
    ) -> Result<Vec<ToManager>> {
        let is_first = parts.is_none();
        let delta: AssignmentDelta = codec::decode(delta)?;
        let newest = match parts.as_ref() {
            Some(previous) => delta.apply(Some(previous))?,
            None => delta.resume(&self.progress.tables())?,
        };
        let parts = parts.insert(newest);
        self.progress.tables().update(parts);
        self.shared.sessions.fetch_add(is_first.into(), Relaxed);
        self.shared.assignments.fetch_add(1, Relaxed);
        self.applied = parts.stamp();
        self.node.managers = parts.managers().to_vec();
        self.progress.term.store(self.applied.term, Relaxed);

        let changed = parts.tasks().filter_map(|task| {
            let state = match task.want {
                DesiredPhase::Ready => TaskState::Ready,
                DesiredPhase::Running => TaskState::Running,
                DesiredPhase::Draining => return None,
                DesiredPhase::Stopped | DesiredPhase::Removed => TaskState::Shutdown,
            };
            (self.tasks.insert(task.id, state) != Some(state)).then_some((task.id, state))
        });
        let changed: Vec<_> = changed.collect();
        let started = changed.iter().filter(|it| it.1 == TaskState::Running);
        self.shared
            .started_tasks
            .fetch_add(started.clone().count(), Relaxed);
        let mut messages = vec![ToManager::Applied(self.applied)];
        if self.shared.reporting == Reporting::EachStep {
            for step in [TaskState::Preparing, TaskState::Starting] {
                let tasks: Vec<_> = started.clone().map(|it| (it.0, step)).collect();
                messages.extend(self.reports(&tasks));
            }
        }
        messages.extend(self.reports(&changed));
        Ok(messages)
    }

    fn reports(&self, tasks: &[(TaskId, TaskState)]) -> Vec<ToManager> {
        let has_containers = self.shared.reporting == Reporting::EachStep;
        let report = |&(task, state): &(TaskId, TaskState)| TaskReport {
            node: self.node.id,
            task,
            state,
            at: Timestamp::default(),
            message: String::new(),
            err: String::new(),
            container: (has_containers && state >= TaskState::Ready).then(|| ContainerStatus {
                id: format!("{0:032x}{0:032x}", task.bits()).as_str().into(),
                ..ContainerStatus::default()
            }),
        };
        let message = |batch: &[_]| ToManager::Reports(batch.iter().map(report).collect());
        tasks.chunks(REPORTS_PER_MESSAGE).map(message).collect()
    }
}

async fn send(
    mut sender: FramedSender,
    first: Vec<ToManager>,
    mut messages: mpsc::Receiver<ToManager>,
) -> Result<()> {
    for message in first {
        sender.send(codec::encode(&message)?.into()).await?;
    }
    let mut heartbeat_at = Instant::now() + AGENT_HEARTBEAT_INTERVAL;
    loop {
        let message = tokio::select! {
            message = messages.recv() => message.context("the session has ended")?,
            () = sleep_until(heartbeat_at) => ToManager::Heartbeat,
        };
        if matches!(message, ToManager::Heartbeat) {
            heartbeat_at = Instant::now() + AGENT_HEARTBEAT_INTERVAL;
        }
        sender.send(codec::encode(&message)?.into()).await?;
    }
}
