//! Cleanup for a node that leaves its cluster.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use swarmr_net::fence::DesiredFence;
use swarmr_runtime::deadlines::{Bounded, Deadlines};
use swarmr_runtime::{Runtime, RuntimeError};
use swarmr_spec::ClusterId;

use crate::network_driver::{NetworkDriver, NetworkWants};

/// Time between the stop signal and SIGKILL.
const GRACE: Duration = Duration::from_secs(10);
/// Number of containers stopped concurrently.
const CONCURRENT_STOPS: usize = 16;

/// Stops and removes all of the cluster's containers and networks on this host, and clears the data
/// path.
///
/// Continues after a failure and returns the first error. The agent must already be closed.
pub async fn remove_everything(
    runtime: Arc<dyn Runtime>,
    driver: &dyn NetworkDriver,
    cluster: ClusterId,
) -> Result<(), RuntimeError> {
    let runtime = &Bounded::new(runtime, Deadlines::default());
    let containers = runtime.list(cluster).await?;
    let removed: Vec<Result<(), RuntimeError>> = stream::iter(containers)
        .map(|container| async move {
            if container.running {
                runtime.stop(&container.id, GRACE).await?;
            }
            match runtime.remove(&container.id).await {
                Err(RuntimeError::NoSuchContainer(_)) => Ok(()),
                result => result,
            }
        })
        .buffer_unordered(CONCURRENT_STOPS)
        .collect()
        .await;
    if let Err(error) = driver.fence(DesiredFence::default()).await {
        tracing::warn!(%error, "cannot clear the data plane's list of fenced containers");
    }
    if let Err(error) = driver.apply(NetworkWants::default()).await {
        tracing::warn!(%error, "cannot clear the data path");
    }
    let mut result: Result<(), RuntimeError> = removed.into_iter().collect();
    for network in runtime.list_networks(cluster).await? {
        // Standalone containers are the user's, so they keep running without the network.
        result = result.and(runtime.disconnect_all(&network.name).await);
        result = result.and(runtime.remove_network(&network.name).await);
    }
    result
}
