//! Turns a node's assignments into the frames of its session.

use std::sync::Arc;

use anyhow::{anyhow, bail};
use bytes::Bytes;
use swarmr_protocol::ASSIGNMENT_BYTES_MAX;
use swarmr_protocol::session::{ToAgent, ToManager};
use swarmr_spec::NodeId;
use swarmr_state::Feature;
use swarmr_state::assignment::{AssignmentDelta, AssignmentParts, TableVersion};
use swarmr_state::encoding::codec;
use tokio::sync::{mpsc, watch};

use crate::leader::LeaderHandle;

/// Small enough that a slow link delivers a frame well within the agent's idle timeout, and that
/// lease grants can be sent in between.
const CHUNK_BYTES: usize = 32 << 10;

/// Returns the name under which failures to send a node its assignment are reported.
pub(super) fn activity(node: NodeId) -> String {
    format!("sending tasks to node {node}")
}

/// What the first message of a session says about its agent. The state may describe an earlier process,
/// of another release.
#[derive(Debug, Default)]
pub(super) struct Recipient {
    /// The tables that the agent has.
    offered: Vec<TableVersion>,
    reads_volume_deltas: bool,
}

impl Recipient {
    pub(super) fn of(hello: &ToManager) -> Self {
        match hello {
            ToManager::Hello {
                tables,
                description,
                ..
            } => Self {
                offered: tables.clone(),
                reads_volume_deltas: description.supports(Feature::VolumeDeltas),
            },
            _ => Self::default(),
        }
    }

    fn adapt(&self, mut assignment: Arc<AssignmentParts>) -> Arc<AssignmentParts> {
        if !self.reads_volume_deltas {
            Arc::make_mut(&mut assignment).inline_volumes();
        }
        assignment
    }
}

/// Sends `frames` the node's newest assignment whenever the previous one has been taken. Returns when the
/// leader closes the session.
pub(super) async fn stream(
    node: NodeId,
    recipient: Recipient,
    mut assignments: watch::Receiver<Option<Arc<AssignmentParts>>>,
    frames: mpsc::Sender<Bytes>,
    leader: &LeaderHandle,
) {
    let recipient = Arc::new(recipient);
    let mut sent: Option<Arc<AssignmentParts>> = None;
    while assignments.changed().await.is_ok() {
        // With many sessions the wait is long, and the assignment may be replaced meanwhile.
        let thread = leader.limits.thread().await;
        let Some(newest) = assignments.borrow_and_update().clone() else {
            continue;
        };
        let old = sent.clone();
        let recipient = recipient.clone();
        let tables = leader.tables.clone();
        let encoded = thread.run(move || {
            let new = recipient.adapt(newest);
            let delta = match old {
                Some(old) => AssignmentDelta::between(Some(&old), &new),
                None => {
                    // A copy, so that the leader's loop is not blocked while tables are hashed.
                    let known = tables.borrow().clone();
                    AssignmentDelta::resuming(&recipient.offered, &known, &new)
                }
            };
            chunks(&delta).map(|encoded| (new, encoded))
        });
        let encoded = encoded.await;
        match encoded.unwrap_or_else(|| Err(anyhow!("internal error"))) {
            Ok((newest, encoded)) => {
                leader.failures.clear(&activity(node));
                sent = Some(newest);
                for frame in encoded {
                    if frames.send(frame).await.is_err() {
                        return;
                    }
                }
            }
            Err(error) => leader.failures.failed(&activity(node), error),
        }
    }
}

fn chunks(delta: &AssignmentDelta) -> anyhow::Result<Vec<Bytes>> {
    let mut rest = Bytes::from(codec::encode(delta)?);
    if rest.len() > ASSIGNMENT_BYTES_MAX {
        let mib = rest.len() >> 20;
        let limit = ASSIGNMENT_BYTES_MAX >> 20;
        bail!(
            "its assignment of {mib} MiB exceeds the limit of {limit} MiB: move services off that node"
        );
    }
    let mut frames = Vec::new();
    while !rest.is_empty() {
        let bytes = rest.split_to(rest.len().min(CHUNK_BYTES));
        let is_last = rest.is_empty();
        frames.push(frame(&ToAgent::AssignChunk { bytes, is_last })?);
    }
    Ok(frames)
}

fn frame(message: &ToAgent) -> anyhow::Result<Bytes> {
    Ok(codec::encode(message)?.into())
}
