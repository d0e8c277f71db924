//! A simulated agent's session. It finds the leader with the timeouts and delays of a real one
//! (`src/agent/session`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use swarmr_net::quic::{Connection, FramedReceiver, FramedSender};
use swarmr_protocol::session::{ToAgent, ToManager};
use swarmr_protocol::{FRAME_BYTES_MAX, SESSION};
use swarmr_spec::{NodeId, TaskId, Timestamp};
use swarmr_state::assignment::{
    AssignmentDelta, AssignmentParts, DesiredPhase, ManagerAddr, Stamp,
};
use swarmr_state::command::TaskReport;
use swarmr_state::encoding::codec;
use swarmr_state::objects::task::{ContainerStatus, TaskState};
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

use super::join::Node;
use super::{Reporting, Shared};

const HEARTBEAT: Duration = Duration::from_millis(250);
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);
const DIAL_DEADLINE: Duration = Duration::from_millis(700);
const DIAL_STEPS_MAX: usize = 4;
const RETRY_MIN: Duration = Duration::from_millis(30);
const RETRY_MAX: Duration = Duration::from_millis(250);
const SKIP_DURATION: Duration = Duration::from_secs(1);
const REPORTS_PER_MESSAGE: usize = 250;
/// A larger difference is decoded without holding up the other agents of its thread.
const INLINE_BYTES_MAX: usize = 1 << 20;

struct Agent {
    node: Node,
    term: Arc<AtomicU64>,
    shared: Arc<Shared>,
    applied: Stamp,
    tasks: BTreeMap<TaskId, TaskState>,
}

/// Maintains a session with the leader, and publishes the term of its assignment in `term`.
pub(super) async fn run(node: Node, term: Arc<AtomicU64>, shared: Arc<Shared>) {
    shared.gossip.add(&node).await;
    let mut agent = Agent {
        node,
        term,
        shared,
        applied: Stamp::default(),
        tasks: BTreeMap::new(),
    };
    let mut manager_index = 0;
    let mut failed_dials = 0;
    let mut pause = RETRY_MIN;
    let mut next = None;
    let mut unresponsive = None::<(NodeId, Instant)>;
    loop {
        let managers = &agent.node.managers;
        let rounds = (failed_dials / managers.len()).min(DIAL_STEPS_MAX);
        let skipped = unresponsive.filter(|(_, since)| since.elapsed() < SKIP_DURATION);
        let skipped = skipped.map(|(node, _)| node);
        let candidates = managers
            .iter()
            .cycle()
            .skip(manager_index)
            .take(managers.len());
        let chosen = { candidates }.find(|it| Some(it.node) != skipped);
        let manager = next
            .take()
            .unwrap_or(chosen.unwrap_or(&managers[0]).clone());
        let began = Instant::now();
        let name = manager.node.to_string();
        let pool = &agent.node.pool;
        let deadline = DIAL_DEADLINE * (1 + rounds as u32);
        pool.set_address(&name, manager.addr.as_str());
        let redirect = match pool.get(&name, SESSION, deadline).await {
            Ok(connection) => {
                let ended = agent.hold_session(connection, deadline).await;
                ended.inspect_err(|_| failed_dials = 0).ok()
            }
            Err(_) => {
                failed_dials += 1;
                None
            }
        };
        agent.term.store(0, Relaxed);
        if began.elapsed() > SKIP_DURATION {
            pause = RETRY_MIN;
        }
        if redirect.is_none() {
            unresponsive = Some((manager.node, Instant::now()));
        }
        next = (redirect.flatten()).filter(|it| *it != manager && skipped != Some(it.node));
        if next.is_none() {
            manager_index = (manager_index + 1) % agent.node.managers.len();
            sleep(pause).await;
        }
        pause = (pause * 2).min(RETRY_MAX);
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
        let (sender, receiver) = stream.split();
        let hello = ToManager::Hello {
            addr: self.node.addr.clone(),
            description: self.node.description.clone(),
            applied: self.applied,
            is_twin: false,
        };
        let mut first = vec![hello];
        first.extend(self.reports(&Vec::from_iter(self.tasks.clone())));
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
        loop {
            let idle = IDLE_TIMEOUT + 4 * receiver.connection().rtt();
            let frame = timeout(idle, receiver.recv()).await??;
            match codec::decode(&frame.context("the session has ended")?)? {
                ToAgent::Redirect { leader } => return Ok(leader),
                ToAgent::AssignChunk { bytes, is_last } => {
                    buffer.extend_from_slice(&bytes);
                    if !is_last {
                        continue;
                    }
                }
                ToAgent::Heartbeat => continue,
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
        let newest = delta.apply(parts.as_ref())?;
        let parts = parts.insert(newest);
        self.shared.sessions.fetch_add(is_first.into(), Relaxed);
        self.shared.assignments.fetch_add(1, Relaxed);
        self.applied = parts.stamp();
        self.node.managers = parts.managers().to_vec();
        self.term.store(self.applied.term, Relaxed);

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
    let mut heartbeat = interval(HEARTBEAT);
    heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let message = tokio::select! {
            message = messages.recv() => message.context("the session has ended")?,
            _ = heartbeat.tick() => ToManager::Heartbeat,
        };
        sender.send(codec::encode(&message)?.into()).await?;
    }
}
