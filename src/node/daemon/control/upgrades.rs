//! Passes the steps of an upgrade to a node, with the artifacts that it lacks, and reports this
//! daemon's health after a restart.

use std::time::Duration;

use swarmr_control::daemon::NodeRequestError;
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_protocol::upgrade::{
    ArtifactChunk, CHUNK_BYTES, DaemonHealth, UpgradeReport, UpgradeStep,
};
use swarmr_spec::Digest;
use swarmr_state::Node as ClusterNode;
use swarmr_state::assignment::Stamp;
use tokio::fs::File;
use tokio::io::AsyncReadExt as _;

use super::nodes::{request, unexpected};
use crate::node::Node;

/// Deadline for the steps that hash or unpack a program, or ask a package manager.
const WORK_TIMEOUT: Duration = Duration::from_secs(240);
/// Short, because the node is often restarting, and the client asks again.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn step(
    local_node: &Node,
    node: &ClusterNode,
    step: UpgradeStep,
) -> Result<UpgradeReport, NodeRequestError> {
    if node.id == local_node.id {
        return local_node.upgrades.serve(step).await.map_err(with_causes);
    }
    let report = send_step(local_node, node, step).await?;
    if let (UpgradeStep::Prepare(artifact), UpgradeReport::ArtifactMissing) = (step, &report)
        && let Ok(file) = File::open(local_node.upgrades.artifact_path(artifact.digest)).await
    {
        send_artifact(local_node, node, artifact.digest, file).await?;
        return send_step(local_node, node, step).await;
    }
    Ok(report)
}

pub(super) fn with_causes(error: anyhow::Error) -> NodeRequestError {
    NodeRequestError::new(format!("{error:#}"))
}

async fn send_step(
    local_node: &Node,
    node: &ClusterNode,
    step: UpgradeStep,
) -> Result<UpgradeReport, NodeRequestError> {
    let time_limit = match step {
        UpgradeStep::Progress => PROGRESS_TIMEOUT,
        _ => WORK_TIMEOUT,
    };
    match request(local_node, node, &ControlRequest::Upgrade(step), time_limit).await? {
        ControlResponse::Upgrade(report) => Ok(*report),
        other => Err(NodeRequestError::new(unexpected(&other))),
    }
}

async fn send_artifact(
    local_node: &Node,
    node: &ClusterNode,
    digest: Digest,
    mut file: File,
) -> Result<(), NodeRequestError> {
    let mut offset = 0;
    loop {
        let mut bytes = Vec::with_capacity(CHUNK_BYTES);
        let read = (&mut file)
            .take(CHUNK_BYTES as u64)
            .read_to_end(&mut bytes)
            .await;
        let length = read.map_err(|error| {
            NodeRequestError::new(format!(
                "the manager cannot read its copy of the artifact: {error}"
            ))
        })?;
        let is_last = length < CHUNK_BYTES;
        let chunk = ControlRequest::StoreArtifact(ArtifactChunk {
            digest,
            offset,
            bytes: bytes.into(),
            is_last,
        });
        match request(local_node, node, &chunk, WORK_TIMEOUT).await? {
            ControlResponse::Done if is_last => return Ok(()),
            ControlResponse::Done => offset += length as u64,
            other => return Err(NodeRequestError::new(unexpected(&other))),
        }
    }
}

pub(super) fn health(node: Option<&Node>) -> DaemonHealth {
    let waiting_for = |what: &str| DaemonHealth {
        waiting_for: what.to_owned(),
        problems: Vec::new(),
    };
    let Some(node) = node else {
        return waiting_for("its node to start");
    };
    if node.assigned.borrow().is_none() {
        return waiting_for("a session with the leader");
    }
    if !node.agent.engine().borrow().up {
        return waiting_for("the container engine");
    }
    let mut problems = node.agent.troubles().borrow().clone();
    if *node.agent.applied().borrow() == Stamp::default() {
        problems.push("its networks and routes are not set up".to_owned());
    }
    DaemonHealth {
        waiting_for: String::new(),
        problems,
    }
}
