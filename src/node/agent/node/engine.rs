//! Monitors the container engine: its availability, the events of the cluster's containers, and the
//! list of those containers after each reconnect.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use swarmr_io::clock::Clock;
use swarmr_runtime::{ListedContainer, Runtime, RuntimeError, RuntimeEvent};
use swarmr_spec::{ClusterId, Timestamp};
use swarmr_state::objects::node::NodeDescription;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::inventory::Inventory;
use crate::backoff::Backoff;

/// Interval between full resyncs with the engine's container list, in case an event was lost.
const RESYNC_INTERVAL: Duration = Duration::from_secs(60);
/// Initial and maximum backoff for reconnecting to the engine.
const RETRY: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));

/// The availability of the container engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EngineState {
    pub up: bool,
    /// Number of times that the engine has come up.
    pub epoch: u64,
    pub since: Timestamp,
    /// Why the engine is down. Empty while it is up, and before the first attempt to connect.
    pub reason: String,
}

/// A notification from the watcher to the agent.
#[derive(Debug)]
pub(crate) enum EngineUpdate {
    /// The watcher has connected or reconnected. Lists the cluster's containers.
    Connected(Vec<ListedContainer>),
    /// A periodic resync while the engine stayed up. Lists the cluster's containers.
    Resync(Vec<ListedContainer>),
    Event(RuntimeEvent),
}

pub(crate) struct Watcher {
    pub(crate) cluster: ClusterId,
    pub(crate) inventory: Inventory,
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) updates: mpsc::Sender<EngineUpdate>,
    pub(crate) state: watch::Sender<EngineState>,
    pub(crate) node_description: watch::Sender<NodeDescription>,
}

impl Watcher {
    pub(crate) async fn run(self, stop: CancellationToken) {
        let watching = async {
            let mut backoff = Backoff::new(RETRY.0, RETRY.1);
            loop {
                match self.follow().await {
                    // The connection worked before it closed, so the engine may be available again
                    // immediately.
                    Ok(()) => backoff.reset(),
                    Err(error) => self.down(error.to_string()),
                }
                if self.updates.is_closed() {
                    return;
                }
                tokio::time::sleep(backoff.pause()).await;
            }
        };
        tokio::select! {
            () = stop.cancelled() => {}
            () = watching => {}
        }
    }

    /// Forwards the engine's events until the connection closes.
    async fn follow(&self) -> Result<(), RuntimeError> {
        // Subscribe to events before listing, so that no change in between is missed.
        let mut events = self.runtime.watch(self.cluster).await?;
        let (node_description, containers) =
            tokio::try_join!(self.runtime.describe(), self.runtime.list(self.cluster))?;
        self.describe(node_description);
        self.up();
        self.notify(EngineUpdate::Connected(containers)).await;
        let mut resync = tokio::time::interval(RESYNC_INTERVAL);
        resync.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        resync.reset();
        loop {
            tokio::select! {
                event = events.next() => match event {
                    Some(event) => self.notify(EngineUpdate::Event(event)).await,
                    None => {
                        self.down("the engine closed the connection".to_owned());
                        return Ok(());
                    }
                },
                _ = resync.tick() => {
                    let (node_description, containers) =
                        tokio::try_join!(self.runtime.describe(), self.runtime.list(self.cluster))?;
                    self.describe(node_description);
                    self.notify(EngineUpdate::Resync(containers)).await;
                }
            }
        }
    }

    /// Refreshes the node description, because devices can appear or disappear while the engine
    /// runs.
    fn describe(&self, described: NodeDescription) {
        let mut node_description = self.inventory.complete(described);
        self.node_description.send_if_modified(|known| {
            // Keep the fields that do not come from the engine.
            node_description.hostname.clone_from(&known.hostname);
            node_description
                .host_network
                .clone_from(&known.host_network);
            node_description.tunnel.clone_from(&known.tunnel);
            node_description.certificate.clone_from(&known.certificate);
            node_description.condition.clone_from(&known.condition);
            node_description.start = known.start;
            node_description.volumes.clone_from(&known.volumes);
            node_description
                .anonymous_volumes
                .clone_from(&known.anonymous_volumes);
            node_description
                .deleted_volumes
                .clone_from(&known.deleted_volumes);
            let modified = *known != node_description;
            *known = node_description;
            modified
        });
    }

    async fn notify(&self, updates: EngineUpdate) {
        // The receiver is only dropped when the agent stops, which also ends this task.
        let _ = self.updates.send(updates).await;
    }

    fn up(&self) {
        self.state.send_modify(|state| {
            tracing::info!("connected to the container engine");
            state.up = true;
            state.epoch += 1;
            state.since = self.clock.now();
            state.reason.clear();
        });
    }

    fn down(&self, reason: String) {
        self.state.send_if_modified(|state| {
            if !state.up && state.reason == reason {
                return false;
            }
            tracing::warn!(%reason, "the container engine is not responding");
            state.up = false;
            state.since = self.clock.now();
            state.reason = reason;
            true
        });
    }
}
