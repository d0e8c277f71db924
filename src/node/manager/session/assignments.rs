//! Turns a node's assignments into the frames of its session.

use std::sync::Arc;

use anyhow::{anyhow, bail};
use bytes::Bytes;
use swarmr_protocol::ASSIGNMENT_BYTES_MAX;
use swarmr_protocol::session::ToAgent;
use swarmr_spec::NodeId;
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

/// Sends `frames` the node's newest assignment whenever the previous one has been taken. `offered`
/// are the tables that the agent has. Returns when the leader closes the session.
pub(super) async fn stream(
    node: NodeId,
    offered: Vec<TableVersion>,
    mut assignments: watch::Receiver<Option<Arc<AssignmentParts>>>,
    frames: mpsc::Sender<Bytes>,
    leader: &LeaderHandle,
) {
    let offered: Arc<[TableVersion]> = offered.into();
    let mut sent: Option<Arc<AssignmentParts>> = None;
    while assignments.changed().await.is_ok() {
        // With many sessions the wait is long, and the assignment may be replaced meanwhile.
        let thread = leader.limits.thread().await;
        let Some(newest) = assignments.borrow_and_update().clone() else {
            continue;
        };
        let old = sent.clone();
        let new = newest.clone();
        let offered = offered.clone();
        let tables = leader.tables.clone();
        let encoded = thread.run(move || {
            match old {
                Some(old) => chunks(&AssignmentDelta::between(Some(&old), &new)),
                None => {
                    // A copy, so that the leader's loop is not blocked while tables are hashed.
                    let known = tables.borrow().clone();
                    chunks(&AssignmentDelta::resuming(&offered, &known, &new))
                }
            }
        });
        let encoded = encoded.await;
        match encoded.unwrap_or_else(|| Err(anyhow!("internal error"))) {
            Ok(encoded) => {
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
