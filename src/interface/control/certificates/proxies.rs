//! Asks the nodes whether their proxies can answer an ACME challenge.

use std::time::Duration;

use anyhow::bail;
use swarmr_spec::NodeId;
use swarmr_state::State;
use tokio::time::{Instant, sleep};

use crate::daemon::Control;

/// How many nodes are asked whether a proxy runs at all.
const SAMPLE: usize = 16;
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// After this, a challenge is validated if any node has it. One broken node, to which the host name
/// may not even point, must not prevent renewals.
const DEADLINE: Duration = Duration::from_secs(15);

/// Returns the nodes that should run a proxy, those that report no fault first.
fn candidates(state: &State) -> Vec<NodeId> {
    let nodes = state.nodes().filter(|node| node.responds());
    let mut nodes: Vec<_> = nodes.collect();
    nodes.sort_by_key(|node| !node.description.condition.proxy_faults.is_empty());
    nodes.iter().map(|node| node.id).collect()
}

/// Returns the log index that is in effect in each of the nodes' proxies.
async fn indexes(control: &dyn Control, nodes: &[NodeId]) -> Vec<u64> {
    let loads = control.loads(nodes).await.unwrap_or_default();
    let proxies = loads.nodes.values().filter_map(|load| load.proxy.as_ref());
    proxies.map(|proxy| proxy.index).collect()
}

pub(super) async fn any_running(control: &dyn Control) -> bool {
    let mut nodes = candidates(&control.local_state());
    nodes.truncate(SAMPLE);
    !indexes(control, &nodes).await.is_empty()
}

/// Waits until the proxies serve the challenge that was committed at `index`.
pub(super) async fn wait_for(control: &dyn Control, index: u64) -> anyhow::Result<()> {
    let deadline = Instant::now() + DEADLINE;
    loop {
        let nodes = candidates(&control.local_state());
        let indexes = indexes(control, &nodes).await;
        let ready = indexes.iter().filter(|it| **it >= index).count();
        let is_late = Instant::now() >= deadline;
        if ready > 0 && (ready == nodes.len() || is_late) {
            return Ok(());
        }
        if is_late {
            bail!(
                "no node's proxy received the ACME challenge within {} s; see swarmr status",
                DEADLINE.as_secs()
            );
        }
        sleep(POLL_INTERVAL).await;
    }
}
