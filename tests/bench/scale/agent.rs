//! A simulated agent, which reports at once that every task is in its desired state. Even the fake
//! engine would be too slow for 100,000 tasks on one host.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result};
use swarmr::daemon::saved_identity;
use swarmr_net::quic::{Credentials, Endpoint, FramedReceiver};
use swarmr_protocol::session::{ToAgent, ToManager};
use swarmr_protocol::{FRAME_BYTES_MAX, SESSION};
use swarmr_spec::{TaskId, Timestamp};
use swarmr_state::assignment::{Assignment, AssignmentDelta, AssignmentParts, DesiredPhase, Stamp};
use swarmr_state::command::TaskReport;
use swarmr_state::encoding::codec;
use swarmr_state::objects::level::Release;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::task::TaskState;
use testhosts::LocalNode;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;

/// The same as a real agent's.
const HEARTBEAT: Duration = Duration::from_millis(250);
const REPORTS_PER_MESSAGE: usize = 250;
const DIAL_DEADLINE: Duration = Duration::from_secs(2);

/// Stops `worker`'s daemon, and holds a session with `manager` in its place until the runtime ends
/// or the session is lost.
pub(crate) fn replace(runtime: &Runtime, worker: &LocalNode, manager: &LocalNode) -> Result<()> {
    worker.kill()?;
    let identity = saved_identity(&worker.state_dir())?.context("the worker has not joined")?;
    let hello = ToManager::Hello {
        addr: worker.address(),
        description: NodeDescription {
            hostname: worker.name().to_owned(),
            release: Some(Release::of_this_program()),
            ..NodeDescription::default()
        },
        applied: Stamp::default(),
        is_twin: false,
    };
    let (address, id) = (manager.address(), super::node_id(manager)?);
    runtime.block_on(async {
        let endpoint = Endpoint::bind("127.0.0.1:0".parse()?, Credentials::new(identity)?)?;
        let connection = endpoint
            .connect(address.as_str(), &id, SESSION, DIAL_DEADLINE)
            .await?;
        let (mut sender, receiver) = connection.open_framed(FRAME_BYTES_MAX).await?.split();
        let (outbox, mut messages) = mpsc::channel(16);
        outbox.send(hello).await?;
        tokio::spawn(receive(receiver, outbox));
        tokio::spawn(async move {
            let _endpoint = endpoint;
            while let Some(message) = tokio::time::timeout(HEARTBEAT, messages.recv())
                .await
                .unwrap_or(Some(ToManager::Heartbeat))
            {
                sender.send(codec::encode(&message)?.into()).await?;
            }
            anyhow::Ok(())
        });
        Ok(())
    })
}

async fn receive(mut receiver: FramedReceiver, outbox: mpsc::Sender<ToManager>) -> Result<()> {
    let (mut buffer, mut reported) = (Vec::new(), BTreeMap::new());
    let mut parts: Option<AssignmentParts> = None;
    while let Some(frame) = receiver.recv().await? {
        let ToAgent::AssignChunk { bytes, is_last } = codec::decode(&frame)? else {
            continue;
        };
        buffer.extend_from_slice(&bytes);
        if !is_last {
            continue;
        }
        let messages = tokio::task::block_in_place(|| {
            let delta: AssignmentDelta = codec::decode(&std::mem::take(&mut buffer))?;
            let newest = delta.apply(parts.as_ref())?;
            let newest = parts.insert(newest);
            anyhow::Ok(respond(&newest.clone().into_assignment(), &mut reported))
        })?;
        for message in messages {
            outbox.send(message).await?;
        }
    }
    Ok(())
}

fn respond(assignment: &Assignment, reported: &mut BTreeMap<TaskId, TaskState>) -> Vec<ToManager> {
    let reports = assignment.tasks.iter().filter_map(|task| {
        let state = match task.want {
            DesiredPhase::Ready => TaskState::Ready,
            DesiredPhase::Running => TaskState::Running,
            DesiredPhase::Draining => return None,
            DesiredPhase::Stopped | DesiredPhase::Removed => TaskState::Shutdown,
        };
        (reported.insert(task.id, state) != Some(state)).then(|| TaskReport {
            node: assignment.node,
            task: task.id,
            state,
            at: Timestamp::default(),
            message: String::new(),
            err: String::new(),
            container: None,
        })
    });
    let reports: Vec<TaskReport> = reports.collect();
    let batches = reports.chunks(REPORTS_PER_MESSAGE);
    std::iter::once(ToManager::Applied(assignment.stamp))
        .chain(batches.map(|batch| ToManager::Reports(batch.to_vec())))
        .collect()
}
