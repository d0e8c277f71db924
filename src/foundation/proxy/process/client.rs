//! The daemon's handle to the proxy. No call waits for a process, unless it says so.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::Launch;
use super::supervisor::{Desired, StatsQuery, Supervisor};
use crate::{Config, Stats};

const STATS_DEADLINE: Duration = Duration::from_secs(3);
const STOP_DEADLINE: Duration = Duration::from_secs(15);

/// The state of the proxy. The versions are those that [`Client::configure`] returns.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Status {
    /// The newest version that has taken effect.
    pub configured: u64,
    /// No request is in flight to a backend that this version or an earlier one has removed, and
    /// none will be sent there. That also holds if no process is running.
    pub drained: u64,
    /// Like `drained`, except for the tasks in `draining`.
    pub listed: u64,
    /// The IDs of the tasks that are no longer backends, but still have requests in flight.
    pub draining: BTreeSet<String>,
    /// Why some or all routes cannot be served.
    pub problems: Vec<String>,
    /// Whether no process runs although one should, or a port of the routes is not bound.
    pub is_unbound: bool,
    /// The ports that another program holds.
    pub taken_ports: BTreeSet<u16>,
    /// The IDs of the services for which requests are held until they have a backend.
    pub waiting: BTreeSet<String>,
}

/// Keeps a proxy process running with the newest configuration. Dropping it leaves the process as
/// it is.
#[derive(Debug)]
pub struct Client {
    desired: watch::Sender<(u64, Desired)>,
    status: watch::Receiver<Status>,
    queries: mpsc::Sender<StatsQuery>,
    _supervising: AbortOnDropHandle<()>,
}

impl Client {
    /// Creates the handle. A running process is left alone until the first call to
    /// [`configure`](Self::configure). Must be called in a tokio runtime.
    pub fn new(launch: Launch) -> Self {
        let (desired, desired_rx) = watch::channel((0, Desired::Unknown));
        let (status_tx, status) = watch::channel(Status::default());
        let (queries, queries_rx) = mpsc::channel(1);
        let supervising =
            tokio::spawn(Supervisor::new(launch).run(desired_rx, status_tx, queries_rx));
        Self {
            desired,
            status,
            queries,
            _supervising: AbortOnDropHandle::new(supervising),
        }
    }

    /// Sets the configuration, and returns its version, which stays the same if nothing has changed.
    /// With `None` the ports are released, and the process exits after its last connection.
    pub fn configure(&self, config: Option<Arc<Config>>) -> u64 {
        self.set(config.map_or(Desired::Idle, Desired::Serving))
    }

    pub fn status(&self) -> watch::Receiver<Status> {
        self.status.clone()
    }

    /// Fetches the counters of each process, keyed by a text that identifies the process. Returns
    /// `None` if they are not known, as before the first configuration.
    pub async fn stats(&self) -> Option<BTreeMap<String, Stats>> {
        let (reply, replied) = oneshot::channel();
        self.queries.try_send(reply).ok()?;
        timeout(STATS_DEADLINE, replied).await.ok()?.ok()
    }

    /// Kills all processes, including those of earlier daemons, and waits for that.
    pub async fn stop(&self) {
        let version = self.set(Desired::Stopped);
        let mut status = self.status();
        let stopped = status.wait_for(|status| status.configured >= version);
        if timeout(STOP_DEADLINE, stopped).await.is_err() {
            tracing::warn!("timed out waiting for the proxy process to stop");
        }
    }

    fn set(&self, next: Desired) -> u64 {
        let mut current = 0;
        self.desired.send_if_modified(|(version, desired)| {
            let is_new = *desired != next;
            if is_new {
                *version += 1;
                *desired = next;
            }
            current = *version;
            is_new
        });
        current
    }
}
