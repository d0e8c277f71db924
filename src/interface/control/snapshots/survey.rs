//! Finds out, before anything is copied, whether the nodes can take a snapshot and what it would cost.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::try_join_all;
use swarmr_protocol::volume::{ArchiveMessage, SnapshotCost};
use swarmr_spec::NodeId;
use swarmr_state::{Feature, State};

use super::SnapshotError;
use super::stream::NodeStream;
use crate::daemon::Control;

/// A node stops measuring after a part of this.
const SURVEY_DEADLINE: Duration = Duration::from_secs(10);

/// Checks what the state shows: that the nodes are up, and of a release that takes part in a capture.
pub fn check_nodes(state: &State, nodes: &[NodeId]) -> Result<(), SnapshotError> {
    for id in nodes {
        let reason = match state.node(*id) {
            None => "it is no longer in the cluster",
            Some(node) if !node.responds() => "it is down",
            Some(node) if node.is_engine_down() => "its engine is down",
            Some(node) if !node.description.supports(Feature::StackSnapshots) => {
                "its swarmr is too old for snapshots of stacks; upgrade it"
            }
            Some(_) => continue,
        };
        return Err(SnapshotError::on_node(state, *id, reason));
    }
    Ok(())
}

/// Returns what a kept snapshot of these volumes would cost on each of their nodes.
pub async fn survey(
    control: &dyn Control,
    volumes: &BTreeMap<String, NodeId>,
) -> Result<Vec<(NodeId, SnapshotCost)>, SnapshotError> {
    let mut by_node = BTreeMap::<NodeId, Vec<String>>::new();
    for (name, node) in volumes {
        by_node.entry(*node).or_default().push(name.clone());
    }
    let nodes = Vec::from_iter(by_node.keys().copied());
    check_nodes(&control.local_state(), &nodes)?;
    let mut requests = Vec::new();
    for (node, volumes) in by_node {
        requests.push(measure(control, node, volumes));
    }
    try_join_all(requests).await
}

async fn measure(
    control: &dyn Control,
    node: NodeId,
    volumes: Vec<String>,
) -> Result<(NodeId, SnapshotCost), SnapshotError> {
    let request = ArchiveMessage::MeasureSnapshot { volumes };
    let mut stream = NodeStream::open(control, node, request).await?;
    match stream.receive(SURVEY_DEADLINE).await? {
        ArchiveMessage::Measured(cost) => Ok((node, cost)),
        _ => Err(stream.out_of_order()),
    }
}
