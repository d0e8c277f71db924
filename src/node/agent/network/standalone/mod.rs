//! Standalone containers (those that are not tasks) on this node's attachable networks.
//!
//! The API reserves an address before it creates or connects a standalone container. The tracker
//! scans the engine whenever a container changes, passes the result to the DNS resolver, and
//! reports to the managers what differs from their record. It therefore also notices changes made
//! directly through the engine's own API.

mod changes;

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use async_trait::async_trait;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use parking_lot::{Mutex, MutexGuard};
use swarmr_protocol::attachment::{AttachError, OverlayAddress, ReservedAttachment};
use swarmr_runtime::{Runtime, RuntimeError, StandaloneContainer};
use swarmr_spec::RequestId;
use swarmr_spec::engine_network::NAME_SERVERS_MAX;
use swarmr_state::assignment::Assignment;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::standalone::{
    AttachRequest, AttachedContainer, AttachmentChanges, Reservation,
};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use self::changes::{attachable_networks, changes};
use super::progress::Progress;
use super::resolver::{default_upstreams, split_name_servers};
use crate::backoff::Backoff;

/// Deadline for installing a network on this node after an address on it was reserved.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How long an API request waits for its container to be known to the resolver and the managers.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between scans when no event arrives, in case an event was lost.
const RESCAN_INTERVAL: Duration = Duration::from_secs(30);
/// Minimum time between two scans.
const SCAN_INTERVAL_MIN: Duration = Duration::from_millis(10);
/// Number of successful reports after which a container that the managers still have not recorded
/// is treated as rejected. The managers reject a container whose address belongs to another one.
const REPORTS_MAX: u32 = 6;
/// How long a rejected container is left out of reports.
const REJECTION_TTL: Duration = Duration::from_secs(600);
const RETRY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(10));

/// The requests that the tracker sends to a manager.
#[async_trait]
pub trait AttachmentRegistry: Send + Sync {
    async fn reserve(&self, request: AttachRequest) -> Result<(), AttachError>;
    async fn change(&self, changes: AttachmentChanges) -> Result<(), AttachError>;
}

/// The result of one scan of the engine.
#[derive(Debug, Default)]
pub(crate) struct Scan {
    /// The number of refreshes that had been requested when the scan began.
    pub(crate) number: u64,
    pub(crate) containers: Vec<StandaloneContainer>,
}

/// Tracks this node's standalone containers.
pub struct Tracker {
    runtime: Arc<dyn Runtime>,
    assignment: watch::Receiver<Option<Arc<Assignment>>>,
    progress: watch::Receiver<Progress>,
    node_description: watch::Receiver<NodeDescription>,
    scan: watch::Sender<Arc<Scan>>,
    /// Counts the requested refreshes.
    requested: watch::Sender<u64>,
    /// The number of the newest refresh after which the managers' record matched the engine.
    reported: watch::Sender<u64>,
    /// Reservations whose API request is still in progress.
    pending: Mutex<BTreeSet<RequestId>>,
    /// Containers that the managers rejected, each with the time of its next report.
    rejected: watch::Sender<Vec<(AttachedContainer, Instant)>>,
}

/// A guard that prevents a reservation from being released while the guard exists.
struct ReservationGuard {
    tracker: Arc<Tracker>,
    id: RequestId,
}

impl Drop for ReservationGuard {
    fn drop(&mut self) {
        self.tracker.pending().remove(&self.id);
        self.tracker.request_scan();
    }
}

impl fmt::Debug for Tracker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tracker").finish_non_exhaustive()
    }
}

impl Tracker {
    pub(crate) fn new(
        runtime: Arc<dyn Runtime>,
        assignment: watch::Receiver<Option<Arc<Assignment>>>,
        progress: watch::Receiver<Progress>,
        node_description: watch::Receiver<NodeDescription>,
        scan: watch::Sender<Arc<Scan>>,
    ) -> Self {
        Self {
            runtime,
            assignment,
            progress,
            node_description,
            scan,
            requested: watch::Sender::new(0),
            reported: watch::Sender::new(0),
            pending: Mutex::default(),
            rejected: watch::Sender::default(),
        }
    }

    /// Reserves an address and waits until the network is installed on this node.
    pub async fn reserve(
        self: &Arc<Self>,
        registry: &dyn AttachmentRegistry,
        request: AttachRequest,
    ) -> Result<ReservedAttachment, AttachError> {
        let id = request.id;
        let name = request.network.clone();
        self.pending().insert(id);
        let pending = ReservationGuard {
            tracker: self.clone(),
            id,
        };
        registry.reserve(request).await?;
        let installed = timeout(INSTALL_TIMEOUT, self.installed(id)).await;
        let (assignment, reservation) = installed
            .unwrap_or_else(|_| Err(anyhow!("it was not installed within {INSTALL_TIMEOUT:?}")))
            .map_err(|why| {
                AttachError::Unavailable(format!("network {name} is not ready on this node: {why}"))
            })?;
        ReservedAttachment::new(&assignment, reservation, Box::new(pending))
            .ok_or(AttachError::NoSuchNetwork)
    }

    async fn installed(&self, id: RequestId) -> anyhow::Result<(Arc<Assignment>, Reservation)> {
        let stopped = |_| anyhow!("the agent has stopped");
        let find = |assignment: &Option<Arc<Assignment>>| {
            let assignment = assignment.as_ref()?;
            let mut reservations = assignment.attachments.as_ref()?.reservations.iter();
            Some((assignment.clone(), *reservations.find(|it| it.id == id)?))
        };
        let mut assignments = self.assignment.clone();
        let mut found = None;
        let assigned = assignments.wait_for(|assignment| {
            found = find(assignment);
            found.is_some()
        });
        drop(assigned.await.map_err(stopped)?);
        let (assignment, reservation) = found.context("it was not assigned")?;
        let network = reservation.network;
        let mut progress = self.progress.clone();
        let settled = progress.wait_for(|it| {
            let is_installed = it.in_force.contains(&network) && it.applied >= assignment.stamp;
            is_installed || !it.present.contains(&network) && it.problems.contains_key(&network)
        });
        let problem = settled
            .await
            .map_err(stopped)?
            .problems
            .get(&network)
            .cloned();
        match problem {
            Some(problem) => bail!(problem),
            None => Ok((assignment, reservation)),
        }
    }

    /// Returns the name servers for a new container on `overlay`. `requested` holds the user's
    /// `--dns` servers.
    pub fn name_servers(&self, overlay: &OverlayAddress, requested: &[String]) -> Vec<String> {
        let mut servers = vec![overlay.gateway.to_string()];
        servers.extend_from_slice(split_name_servers(requested).1);
        // A container's name servers cannot be changed after its creation. Add the node's upstream
        // servers as a fallback, in case the container is later disconnected from the overlay.
        if requested.is_empty() && !overlay.internal {
            let node_description = self.node_description.borrow();
            let fallback = default_upstreams(&node_description).iter();
            servers.extend(
                fallback
                    .filter(|it| !it.is_loopback())
                    .map(IpAddr::to_string),
            );
        }
        servers.truncate(NAME_SERVERS_MAX);
        servers
    }

    /// Scans the engine now, and waits briefly until the resolver and the managers know the result.
    pub async fn refresh(&self) {
        let number = self.request_scan();
        let mut progress = self.progress.clone();
        let mut reported = self.reported.subscribe();
        let done = async {
            drop(progress.wait_for(|it| it.scan >= number).await);
            drop(reported.wait_for(|it| *it >= number).await);
        };
        if timeout(REFRESH_TIMEOUT, done).await.is_err() {
            tracing::debug!("a standalone container is not registered yet");
        }
    }

    /// Tracks the containers until `stop` is cancelled.
    pub async fn run(&self, registry: &dyn AttachmentRegistry, stop: CancellationToken) {
        // Separate loops, so that the resolver learns of containers while no manager answers.
        let report = watch::Sender::new((0, AttachmentChanges::default()));
        let work = async {
            tokio::join!(
                self.report(registry, report.subscribe()),
                self.follow(&report)
            )
        };
        stop.run_until_cancelled(work).await;
    }

    async fn follow(&self, report: &watch::Sender<(u64, AttachmentChanges)>) {
        let mut assignments = self.assignment.clone();
        let mut requested = self.requested.subscribe();
        let mut backoff = Backoff::new(RETRY.0, RETRY.1);
        let mut events: Option<BoxStream<'static, ()>> = None;
        loop {
            // Read the refresh number and the pending reservations before the scan. A reservation
            // that is not pending at this point has its container already, or will never get one.
            let number = *requested.borrow_and_update();
            let assignment = assignments.borrow_and_update().clone();
            let pending = self.pending().clone();
            let networks = assignment
                .as_deref()
                .map(attachable_networks)
                .unwrap_or_default();
            let names: Vec<String> = networks.keys().cloned().collect();
            let containers = match self.scan_engine(&names, &mut events).await {
                Ok(containers) => containers,
                Err(error) => {
                    tracing::debug!(%error, "cannot list standalone containers");
                    events = None;
                    sleep(backoff.pause().min(Duration::from_secs(1))).await;
                    continue;
                }
            };
            backoff.reset();
            let recorded = assignment.as_ref().and_then(|it| it.attachments.clone());
            let rejected = self.rejected_now();
            let found = changes(
                &networks,
                &containers,
                recorded.as_deref(),
                &pending,
                &rejected,
            );
            report.send_if_modified(|known| std::mem::replace(known, (number, found)) != *known);
            self.scan.send_if_modified(|known| {
                let is_new = known.number != number || known.containers != containers;
                *known = Arc::new(Scan { number, containers });
                is_new
            });
            sleep(SCAN_INTERVAL_MIN).await;
            let rescan = Instant::now() + RESCAN_INTERVAL;
            let is_relevant = |next: &Option<Arc<Assignment>>| {
                next.as_ref().is_some_and(|next| {
                    next.attachments != recorded || attachable_networks(next) != networks
                })
            };
            tokio::select! {
                Ok(()) = async { assignments.wait_for(is_relevant).await.map(drop) } => {}
                Ok(()) = requested.changed() => {}
                () = next_event(&mut events) => {}
                () = sleep_until(rescan) => {}
            }
        }
    }

    /// Lists the standalone containers on `networks`. Subscribes to the engine's events first, so
    /// that no change is missed.
    async fn scan_engine(
        &self,
        networks: &[String],
        events: &mut Option<BoxStream<'static, ()>>,
    ) -> Result<Vec<StandaloneContainer>, RuntimeError> {
        if networks.is_empty() {
            *events = None;
            return Ok(Vec::new());
        }
        if events.is_none() {
            *events = Some(self.runtime.watch_standalone().await?);
        }
        self.runtime.standalone_containers(networks).await
    }

    /// Reports the latest differences to the managers, and retries until the assignment shows that
    /// their record matches the engine.
    async fn report(
        &self,
        registry: &dyn AttachmentRegistry,
        mut differences: watch::Receiver<(u64, AttachmentChanges)>,
    ) {
        let mut backoff = Backoff::new(RETRY.0, RETRY.1);
        let mut previous = Vec::new();
        let mut reports = 0;
        loop {
            let (number, changes) = differences.borrow_and_update().clone();
            let mut retry = None;
            if changes.updated != previous {
                previous = changes.updated.clone();
                reports = 0;
            }
            if changes.is_empty() {
                self.reported.send_replace(number);
                backoff.reset();
            } else {
                match registry.change(changes).await {
                    Ok(()) => reports += 1,
                    Err(error) => tracing::debug!(%error, "cannot report standalone containers"),
                }
                if reports >= REPORTS_MAX {
                    self.reject(std::mem::take(&mut previous));
                    reports = 0;
                }
                retry = Some(Instant::now() + backoff.pause());
            }
            tokio::select! {
                Ok(()) = differences.changed() => {}
                () = sleep_until(retry.unwrap_or_else(Instant::now)), if retry.is_some() => {}
                else => return,
            }
        }
    }

    /// Stops reporting `containers` for a while, so that they do not hold up the others.
    fn reject(&self, containers: Vec<AttachedContainer>) {
        for container in containers {
            tracing::warn!(
                container = container.name(),
                address = ?container.address,
                "the managers do not record this container, probably because its address is in \
                 use; disconnect it from the network and connect it again"
            );
            let entry = (container, Instant::now() + REJECTION_TTL);
            self.rejected.send_modify(|rejected| rejected.push(entry));
        }
        self.request_scan();
    }

    fn rejected_now(&self) -> Vec<AttachedContainer> {
        let now = Instant::now();
        self.rejected
            .send_modify(|rejected| rejected.retain(|(_, until)| *until > now));
        let rejected = self.rejected.borrow();
        rejected.iter().map(|(it, _)| it.clone()).collect()
    }

    fn request_scan(&self) -> u64 {
        let mut number = 0;
        self.requested.send_modify(|requested| {
            *requested += 1;
            number = *requested;
        });
        number
    }

    fn pending(&self) -> MutexGuard<'_, BTreeSet<RequestId>> {
        // Inserting and removing cannot leave the set half changed.
        self.pending.lock()
    }
}

/// Waits for an event and discards those that are queued behind it. Sets `events` to `None` when
/// the stream ends.
async fn next_event(events: &mut Option<BoxStream<'static, ()>>) {
    use futures::FutureExt as _;

    let Some(stream) = events else {
        return std::future::pending().await;
    };
    let mut next = Some(stream.next().await);
    while next == Some(Some(())) {
        next = stream.next().now_or_never();
    }
    if next == Some(None) {
        *events = None;
        // Pause, to avoid a busy loop if the engine closes every event stream immediately.
        sleep(RETRY.0).await;
    }
}
