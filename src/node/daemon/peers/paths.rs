//! Path MTU discovery to the other nodes. Tunnels and cloud networks silently drop oversized
//! packets, so the MTU is measured and this node's networks are adjusted to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use swarmr_agent::{Agent, Paths};
use swarmr_net::quic::{Pool, measure_path};
use swarmr_protocol::PATH;
use swarmr_spec::NodeId;
use swarmr_state::assignment::Assignment;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Number of nodes measured concurrently, and in total. Nodes that share a network come first.
const CONCURRENCY: usize = 8;
const NODES_MAX: usize = 256;
/// Time until the next measurement, after a success and after a failure.
const MEASURE_INTERVAL: Duration = Duration::from_secs(10 * 60);
const RETRY: Duration = Duration::from_secs(30);
const DIAL_DEADLINE: Duration = Duration::from_secs(2);
/// The MTU of nearly all paths, in bytes.
const DEFAULT_MTU: u16 = 1_500;

/// Measures the paths to the other nodes periodically, until `stopping` is cancelled.
pub(crate) async fn follow(agent: Arc<Agent>, pool: Pool, stopping: CancellationToken) {
    let mut assignments = agent.assignments();
    let mut paths = Paths::new();
    let mut limits = Paths::new();
    let mut due: BTreeMap<NodeId, Instant> = BTreeMap::new();
    loop {
        let assignment = assignments.borrow_and_update().clone();
        let others = assignment.as_deref().map(others).unwrap_or_default();
        paths.retain(|node, _| others.contains(node));
        agent.set_paths(paths.clone());
        due.retain(|node, _| others.contains(node));
        let now = Instant::now();
        let is_due = |node: &NodeId| due.get(node).is_none_or(|at| *at <= now);
        let open: Vec<NodeId> = others.iter().copied().filter(is_due).collect();
        let mut measured = stream::iter(open)
            .map(|node| measure(&pool, node))
            .buffer_unordered(CONCURRENCY);
        loop {
            let next = tokio::select! {
                () = stopping.cancelled() => return,
                next = measured.next() => next,
            };
            let Some((node, path)) = next else { break };
            let pause = if path.is_some() {
                MEASURE_INTERVAL
            } else {
                RETRY
            };
            due.insert(node, Instant::now() + pause);
            if let Some(path) = path {
                if path < DEFAULT_MTU && paths.get(&node) != Some(&path) {
                    tracing::info!(%node, path, "the path MTU to a node is below 1500 bytes");
                }
                paths.insert(node, path);
                agent.set_paths(paths.clone());
            }
        }
        let next = due.values().min().copied();
        tokio::select! {
            () = stopping.cancelled() => return,
            changed = assignments.changed() => if changed.is_err() { return },
            // The agent lifts a limit when the measurement rises, so it must first have fallen.
            latest = agent.path_limits_changed(&limits) => {
                due.retain(|node, _| latest.get(node) == limits.get(node));
                limits = latest;
            }
            () = tokio::time::sleep_until(next.unwrap_or(now + MEASURE_INTERVAL)) => {}
        }
    }
}

async fn measure(pool: &Pool, node: NodeId) -> (NodeId, Option<u16>) {
    let first = measure_once(pool, node).await;
    // A congested network drops packets of any size, so confirm a low MTU with a second measurement
    // and keep the higher result.
    let path = match first {
        Some(path) if path < DEFAULT_MTU => measure_once(pool, node).await.max(first),
        _ => first,
    };
    (node, path)
}

async fn measure_once(pool: &Pool, node: NodeId) -> Option<u16> {
    let dialled = pool.get(&node.to_string(), PATH, DIAL_DEADLINE).await;
    let connection = dialled
        .inspect_err(|error| tracing::debug!(%node, %error, "cannot measure the path MTU"))
        .ok()?;
    let path = measure_path(&connection).await;
    connection.close("measured");
    path
}

/// Returns the nodes to measure, starting with those on this node's networks.
fn others(assignment: &Assignment) -> Vec<NodeId> {
    let peers = assignment.networks.iter().flat_map(|it| &it.peers);
    let members = assignment.members.0.iter().map(|member| member.node);
    let mut seen = BTreeSet::from([assignment.node]);
    peers
        .map(|peer| peer.node)
        .chain(members)
        .filter(|node| seen.insert(*node))
        .take(NODES_MAX)
        .collect()
}
