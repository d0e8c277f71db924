//! The [`Agent`] handle, through which the daemon delivers assignments and reads status.

mod release;
mod slots;
mod start;

use std::collections::BTreeSet;
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarmr_net::critical::SpawnCritical as _;
use swarmr_net::fence::Moment;
use swarmr_net::quic::Connection;
use swarmr_protocol::examination::DriftReport;
use swarmr_protocol::image::{HeldImage, ImageHolder, ImageProgress};
use swarmr_protocol::load::{HistoryQuery, LoadHistory, NodeLoad, ProxyStatus};
use swarmr_protocol::logs::{LogFilter, RetainedLog};
use swarmr_protocol::volume::HeldVolume;
use swarmr_runtime::{LABEL_TASK, RuntimeError};
use swarmr_spec::{ClusterId, Digest, NodeId, ServiceId, TaskId, Timestamp};
use swarmr_state::assignment::{Assignment, Stamp};
use swarmr_state::command::TaskReport;
use swarmr_state::objects::certificate::NodeCertificate;
use swarmr_state::objects::condition::Condition;
use swarmr_state::objects::host_network::HostNetwork;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::registry::Credential;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use crate::images::{
    CollectError, CopyError, ImageArchives, ImageCollector, ImageCopier, ImageInspector, Images,
};
use crate::logs::RetainedLogs;
use crate::monitor;
use crate::network::desired::{Paths, restrict_to_host};
use crate::network::drift::DriftChecker;
use crate::network::gossip_health::GossipHealth;
use crate::network::proxy::ProxyDriver;
use crate::network::standalone::Tracker;
use crate::network_driver::Stats;
use crate::node::engine::EngineState;
use crate::node::paths;
use crate::task::fence::Fence;
use crate::task::status_table::TaskStatusTable;
use crate::usage::Meter;
use crate::volumes::Volumes;
use crate::worker::sockets::TaskSockets;

pub use start::AgentConfig;

/// How long a task is kept running for a command that has yet to start.
const COMMAND_START_TIME: Duration = Duration::from_secs(10);
/// Deadline for resuming the idle tasks when the agent stops. The next agent resumes the rest.
const RESUME_TIMEOUT: Duration = Duration::from_secs(3);

/// The outcome of delivering an assignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AssignOutcome {
    /// The assignment was accepted.
    Newest,
    /// The agent already has this assignment or a newer one.
    Stale,
    /// The assignment is for another node or cluster.
    NotOurs,
}

/// The worker side of a node. Dropping it stops its background tasks, and leaves containers and
/// network tables unchanged.
#[derive(Debug)]
pub struct Agent {
    node: NodeId,
    cluster: ClusterId,
    ipv6: bool,
    assignment: watch::Sender<Option<Arc<Assignment>>>,
    statuses: Arc<TaskStatusTable>,
    gossip: watch::Sender<Arc<GossipHealth>>,
    fence: Arc<Fence>,
    paths: watch::Sender<Arc<Paths>>,
    outputs: Outputs,
    is_shutting_down: watch::Sender<bool>,
    absent_daemons: watch::Sender<BTreeSet<NodeId>>,
    has_session: watch::Sender<bool>,
    is_expelled: watch::Sender<bool>,
    drift_checker: DriftChecker,
    standalone: Arc<Tracker>,
    images: Option<Arc<Images>>,
    collector: Option<Arc<ImageCollector>>,
    copier: Option<Arc<ImageCopier>>,
    inspector: ImageInspector,
    logs: Arc<RetainedLogs>,
    volumes: Arc<Volumes>,
    meter: Arc<Meter>,
    proxy: Option<Arc<dyn ProxyDriver>>,
    sockets: Option<Arc<TaskSockets>>,
    work: Group,
    /// Stopped last, so that it persists the final state.
    store: Group,
}

/// Background tasks that are stopped together.
#[derive(Debug)]
struct Group {
    tasks: TaskTracker,
    stop: CancellationToken,
    _stop_on_drop: DropGuard,
}

impl Group {
    fn new() -> Self {
        let stop = CancellationToken::new();
        Self {
            tasks: TaskTracker::new(),
            _stop_on_drop: stop.clone().drop_guard(),
            stop,
        }
    }

    fn spawn_until_stopped(&self, work: impl Future<Output = ()> + Send + 'static) {
        let work = self.stop.clone().run_until_cancelled_owned(work);
        self.tasks.spawn_critical(work);
    }

    async fn close(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

impl Agent {
    /// Returns this node's ID.
    pub const fn node(&self) -> NodeId {
        self.node
    }

    /// Accepts an assignment if it is newer than the current one. It is applied in the background.
    pub fn assign(&self, assignment: Assignment) -> AssignOutcome {
        if assignment.node != self.node || assignment.cluster != self.cluster {
            return AssignOutcome::NotOurs;
        }
        let mut outcome = AssignOutcome::Stale;
        self.assignment.send_if_modified(|known| {
            // Pass on the volume transfers for an equal version too. After a restart, the leader
            // may resend the persisted assignment, which confirms that its transfers are still
            // current.
            if known
                .as_ref()
                .is_none_or(|known| known.stamp <= assignment.stamp)
            {
                self.volumes
                    .assign_copies(assignment.volume_retention, &assignment.volumes);
                self.volumes.assign(&assignment.volume_transfers);
                self.volumes.assign_protection(&assignment.protection);
            }
            let newer = known
                .as_ref()
                .is_none_or(|known| known.stamp < assignment.stamp);
            if newer {
                *known = Some(Arc::new(restrict_to_host(assignment, self.ipv6)));
                outcome = AssignOutcome::Newest;
            }
            newer
        });
        outcome
    }

    /// Returns the current assignment.
    pub fn assignment(&self) -> Option<Arc<Assignment>> {
        self.assignment.borrow().clone()
    }

    /// Subscribes to the current assignment.
    pub fn assignments(&self) -> watch::Receiver<Option<Arc<Assignment>>> {
        self.assignment.subscribe()
    }

    /// Updates the health of other nodes and their tasks from gossip. It takes effect when the
    /// network tables are next written.
    pub fn hear(&self, gossip: GossipHealth) {
        self.gossip.send_if_modified(|known| {
            let is_changed = **known != gossip;
            if is_changed {
                *known = Arc::new(gossip);
            }
            is_changed
        });
    }

    /// Updates the nodes whose daemons do not gossip. Unlike in [`Self::hear`], those whose hosts
    /// answer are included.
    pub fn set_absent_daemons(&self, mut nodes: BTreeSet<NodeId>) {
        nodes.remove(&self.node);
        self.absent_daemons
            .send_if_modified(|known| std::mem::replace(known, nodes) != *known);
    }

    /// Subscribes to whether a leader is sending this node its assignments.
    pub fn has_session(&self) -> watch::Receiver<bool> {
        self.has_session.subscribe()
    }

    pub(crate) fn set_has_session(&self, has_session: bool) {
        self.has_session.send_replace(has_session);
    }

    /// Records whether the managers say that this node is not in their cluster.
    pub(crate) fn set_expelled(&self, is_expelled: bool) {
        self.is_expelled
            .send_if_modified(|known| std::mem::replace(known, is_expelled) != is_expelled);
    }

    /// Updates the path MTUs to other nodes, to which the networks are then adjusted.
    pub fn set_paths(&self, paths: Paths) {
        self.paths.send_if_modified(|known| {
            let is_changed = **known != paths;
            if is_changed {
                *known = Arc::new(paths);
            }
            is_changed
        });
    }

    /// Waits until the path MTUs that probes of the overlays have found differ from `known`, and
    /// returns them.
    pub async fn path_limits_changed(&self, known: &Paths) -> Paths {
        let mut reachability = self.drift_checker.prober.reachability.subscribe();
        let changed = reachability.wait_for(|it| it.path_limits != *known).await;
        // The prober owns the sender, so the channel is open.
        changed.map(|it| it.path_limits.clone()).unwrap_or_default()
    }

    /// Returns whether this node has tasks of strict services, which may run only while the node
    /// holds a lease from the leader.
    pub(crate) fn needs_lease(&self) -> bool {
        let assignment = self.assignment.borrow();
        let strict = |it: &Arc<Assignment>| it.strict_tasks().next().is_some();
        assignment.as_ref().is_some_and(strict)
    }

    /// Extends this node's lease for strict tasks, after the leader granted the lease request that
    /// was sent at `sent`.
    pub(crate) fn answered(&self, sent: Moment) {
        self.fence.answered(sent);
    }

    /// Reports this node as not ready for requests from now on, because its host is shutting down.
    /// Returns whether a load balancer or another candidate for a floating IP address can notice that.
    pub fn withdraw(&self) -> bool {
        self.is_shutting_down.send_replace(true);
        self.assignment().is_some_and(|assignment| {
            let entry_point = &assignment.routing.entry_point;
            let mut floating_ips = entry_point.floating_ips.iter();
            entry_point.ready_port.is_some() || floating_ips.any(|it| it.has_candidate(self.node))
        })
    }

    /// Records that the host is shutting down. The engine will stop the containers after this agent
    /// has exited. After the reboot, the agent must not mistake those exits for completed tasks.
    pub fn note_host_shutdown(&self, now: Timestamp) {
        for (task, _) in self.statuses.running() {
            self.statuses.note_signal(task, now);
        }
    }

    /// Prepares a container for a command: resumes its task if that is paused because it is idle.
    /// After a failure, the engine refuses the command and says why.
    pub async fn wake_for_command(&self, container: &str) {
        let may_pause = |it: Arc<Assignment>| it.specs.iter().any(|it| it.pause_policy.is_some());
        if !self.assignment().is_some_and(may_pause) {
            return;
        }
        let view = self.drift_checker.runtime.inspect(container).await;
        let label = view
            .ok()
            .flatten()
            .and_then(|mut it| it.labels.remove(LABEL_TASK));
        if let Some(task) = label.and_then(|it| it.parse::<TaskId>().ok())
            && let Ok(awake) = self.statuses.idle.keep_awake([task].into()).await
        {
            self.work.spawn_until_stopped(async move {
                tokio::time::sleep(COMMAND_START_TIME).await;
                drop(awake);
            });
        }
    }

    /// Returns the tasks whose containers were running and have stopped.
    pub fn dead(&self) -> BTreeSet<TaskId> {
        self.statuses.dead()
    }

    /// Subscribes to a counter that increments whenever a task's status changes.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.statuses.changes()
    }

    /// Waits for status changes and returns the latest status of each changed task. Cancel safe,
    /// but supports only one caller at a time.
    pub async fn next_reports(&self) -> Vec<TaskReport> {
        self.statuses.next_reports().await
    }

    /// Returns the latest status of every task, for sending after a reconnect.
    pub fn full_report(&self) -> Vec<TaskReport> {
        self.statuses.full_report()
    }

    /// Subscribes to the version (`Stamp`) of the newest assignment whose load balancing, DNS and
    /// routes are in effect.
    pub fn applied(&self) -> watch::Receiver<Stamp> {
        self.outputs.applied.clone()
    }

    /// Subscribes to the availability of the container engine.
    pub fn engine(&self) -> watch::Receiver<EngineState> {
        self.outputs.engine.clone()
    }

    /// Subscribes to the descriptions of this node's current network problems.
    pub fn troubles(&self) -> watch::Receiver<Vec<String>> {
        self.outputs.troubles.clone()
    }

    /// Checks this node's networks for drift, and repairs it if `repair` is set. A repair takes at
    /// most 10 s, plus the engine's response time.
    pub async fn examine(&self, repair: bool) -> DriftReport {
        self.drift_checker.examine(repair).await
    }

    /// Serves another node's image requests until the connection closes.
    pub async fn serve_images(&self, connection: Connection) {
        match self.images.clone() {
            Some(images) => images.serve(connection).await,
            None => connection.close("this node does not share images"),
        }
    }

    /// Lists the images in this node's engine.
    pub async fn images(&self) -> Result<Vec<HeldImage>, RuntimeError> {
        match &self.images {
            Some(images) => images.list().await,
            None => Ok(Vec::new()),
        }
    }

    /// Returns the nodes that have an image under `reference`, including this node.
    pub async fn image_holders(&self, reference: &str) -> Vec<ImageHolder> {
        match &self.images {
            Some(images) => images.holders(reference).await,
            None => Vec::new(),
        }
    }

    /// Like [`Self::image_holders`], but asks only this node and `others`.
    pub async fn image_holders_among(
        &self,
        reference: &str,
        others: Vec<NodeId>,
    ) -> Vec<ImageHolder> {
        match &self.images {
            Some(images) => images.holders_among(reference, others).await,
            None => Vec::new(),
        }
    }

    /// Returns whether the registry serves an image with one of these credentials, or with none.
    pub async fn may_pull(&self, reference: &str, credentials: Vec<Credential>) -> bool {
        match &self.images {
            Some(images) => images.may_pull(reference, credentials).await,
            None => false,
        }
    }

    /// Returns whether this node's engine exchanges images with others, which the fake one does not.
    pub const fn shares_images(&self) -> bool {
        self.images.is_some()
    }

    /// Fetches an image from the nodes `from`. Makes room only for one that is required.
    pub async fn copy_image(
        &self,
        reference: &str,
        from: Vec<NodeId>,
        is_required: bool,
    ) -> Result<(), CopyError> {
        let copier = self.copier.as_ref().ok_or(CopyError::NoSource)?;
        copier.copy(reference, from, is_required).await
    }

    pub fn image_progress(&self, image: Digest) -> Option<ImageProgress> {
        self.images.as_ref()?.progress(image)
    }

    /// Fails unless [`Self::shares_images`].
    pub fn image_archives(&self) -> io::Result<ImageArchives<'_>> {
        match (&self.images, &self.collector) {
            (Some(images), Some(collector)) => Ok(ImageArchives { images, collector }),
            _ => Err(io::Error::other("this node's engine has no images")),
        }
    }

    /// Makes room for a build of the image `name`.
    pub async fn prepare_build(&self, name: &str) {
        if let Some(collector) = &self.collector {
            collector.prepare_build(name).await;
        }
    }

    /// Removes a tag from this node's engine, and the image if that was its last tag.
    pub async fn remove_image(&self, reference: &str) -> Result<(), RuntimeError> {
        match &self.images {
            Some(images) => images.remove(reference).await,
            None => Err(RuntimeError::NoSuchImage(format!(
                "No such image: {reference}"
            ))),
        }
    }

    /// Removes the images that the cluster has brought here and that no service refers to, and returns
    /// them. With `dry_run`, only returns them.
    pub async fn prune_images(&self, dry_run: bool) -> Result<Vec<HeldImage>, CollectError> {
        match &self.collector {
            Some(collector) => collector.prune(dry_run).await,
            None => Ok(Vec::new()),
        }
    }

    /// Lists the logs that this node has retained of removed containers.
    pub async fn retained_logs(&self, filter: LogFilter) -> io::Result<Vec<RetainedLog>> {
        self.logs.list(filter).await
    }

    pub async fn retained_log_part(&self, container: String, number: u32) -> io::Result<Bytes> {
        self.logs.read_part(container, number).await
    }

    /// Lists the named volumes in this node's engine, with their sizes and the containers that use
    /// them.
    pub async fn volumes(&self) -> Result<Vec<HeldVolume>, RuntimeError> {
        self.volumes.list().await
    }

    /// Removes a volume from this node's engine, unless a container uses it.
    pub async fn remove_volume(&self, name: &str) -> Result<(), RuntimeError> {
        self.volumes.remove(name).await
    }

    /// Returns the component that transfers, backs up and restores this node's volumes.
    pub const fn volume_service(&self) -> &Arc<Volumes> {
        &self.volumes
    }

    /// Returns the data path's metrics.
    pub async fn network_figures(&self) -> Option<Stats> {
        self.drift_checker.driver.figures().await
    }

    /// Returns the resource usage of this node and its tasks, as of a few seconds ago.
    pub fn load(&self) -> NodeLoad {
        NodeLoad {
            proxy: self.outputs.proxy.borrow().clone(),
            ..self.meter.load()
        }
    }

    /// Returns the past resource usage of the node, a task, or a service's local tasks.
    pub fn load_history(&self, query: HistoryQuery) -> LoadHistory {
        self.meter.history(query)
    }

    /// Subscribes to the addresses of services that are scaled to zero and for which client
    /// connections are waiting on this node.
    pub(crate) fn calls(&self) -> watch::Receiver<BTreeSet<Ipv4Addr>> {
        self.drift_checker.driver.called()
    }

    /// Subscribes to the stopping tasks to which this node's proxy still has requests in flight.
    pub(crate) fn requests_in_flight(&self) -> watch::Receiver<BTreeSet<TaskId>> {
        self.outputs.requests_in_flight.clone()
    }

    /// Subscribes to the services that are scaled to zero and for which this node's proxy holds
    /// requests.
    pub(crate) fn held_requests(&self) -> watch::Receiver<BTreeSet<ServiceId>> {
        self.outputs.held_requests.clone()
    }

    /// Returns the services that are scaled to zero and for which connections or requests are
    /// waiting on this node.
    pub(crate) fn awaited_services(&self) -> BTreeSet<ServiceId> {
        let assignment = self.assignment();
        let calls = self.calls();
        let services = assignment.map(|it| it.services_at(&calls.borrow()));
        &services.unwrap_or_default() | &*self.outputs.held_requests.borrow()
    }

    /// Returns the paths that do not exist on this host.
    pub async fn missing_paths(&self, mut paths: Vec<String>) -> Vec<String> {
        if let Some(sockets) = &self.sockets {
            paths.retain(|path| !sockets.provides(path));
        }
        paths::missing(paths).await
    }

    /// Returns this node's description. The engine's fields are empty until it first responds.
    pub fn describe(&self) -> NodeDescription {
        self.outputs.node_description.borrow().clone()
    }

    /// Subscribes to this node's description.
    pub fn descriptions(&self) -> watch::Receiver<NodeDescription> {
        self.outputs.node_description.subscribe()
    }

    /// Updates the host's name and network in this node's description.
    pub fn set_host(&self, hostname: String, host_network: HostNetwork) {
        self.outputs
            .node_description
            .send_if_modified(|node_description| {
                let changed = node_description.hostname != hostname
                    || node_description.host_network != host_network;
                node_description.hostname = hostname;
                node_description.host_network = host_network;
                changed
            });
    }

    /// Returns the tracker of this node's standalone containers.
    pub const fn standalone(&self) -> &Arc<Tracker> {
        &self.standalone
    }

    /// Updates the certificate status in this node's description.
    pub fn certified(&self, certificate: NodeCertificate) {
        self.outputs
            .node_description
            .send_if_modified(|node_description| {
                let is_changed = node_description.certificate.as_ref() != Some(&certificate);
                node_description.certificate = Some(certificate);
                is_changed
            });
    }

    /// Applies `change` to the host problems that this node's description reports.
    pub fn found(&self, change: impl FnOnce(&mut Condition)) {
        monitor::update(&self.outputs.node_description, change);
    }

    /// Records the outcome of a background loop's attempt in this node's description. A failure
    /// that lasts raises an alert.
    pub fn record_attempt(&self, activity: &str, error: Option<&str>) {
        let node_description = &self.outputs.node_description;
        node_description.send_if_modified(|it| it.condition.record_attempt(activity, error));
    }

    /// Stops the background tasks and waits until the state is persisted. Containers and network
    /// tables are left unchanged, except that idle tasks are resumed.
    pub async fn close(&self) {
        self.work.close().await;
        let resuming = self.statuses.idle.resume_all(&*self.drift_checker.runtime);
        let resumed = tokio::time::timeout(RESUME_TIMEOUT, resuming).await;
        if !matches!(resumed, Ok(Ok(()))) {
            tracing::warn!(?resumed, "idle tasks stay paused until the daemon is back");
        }
        self.store.close().await;
    }
}

/// The values that the background tasks publish.
#[derive(Debug)]
struct Outputs {
    applied: watch::Receiver<Stamp>,
    proxy: watch::Receiver<Option<ProxyStatus>>,
    held_requests: watch::Receiver<BTreeSet<ServiceId>>,
    requests_in_flight: watch::Receiver<BTreeSet<TaskId>>,
    engine: watch::Receiver<EngineState>,
    node_description: watch::Sender<NodeDescription>,
    troubles: watch::Receiver<Vec<String>>,
}
