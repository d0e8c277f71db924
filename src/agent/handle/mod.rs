//! The agent itself: what the daemon starts, feeds with assignments and listens to.

mod start;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use swarmr_net::fence::Moment;
use swarmr_net::quic::Connection;
use swarmr_protocol::examination::DriftReport;
use swarmr_protocol::image::{HeldImage, ImageHolder};
use swarmr_protocol::load::{HistoryQuery, LoadHistory, NodeLoad};
use swarmr_protocol::volume::HeldVolume;
use swarmr_runtime::RuntimeError;
use swarmr_spec::{ClusterId, NodeId, ServiceId, TaskId, Timestamp};
use swarmr_state::assignment::{Assignment, Stamp};
use swarmr_state::command::TaskReport;
use swarmr_state::objects::certificate::NodeCertificate;
use swarmr_state::objects::condition::Condition;
use swarmr_state::objects::host_network::HostNetwork;
use swarmr_state::objects::node::NodeDescription;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use crate::images::Images;
use crate::network::desired::{Paths, spoken};
use crate::network::drift::Examiner;
use crate::network::gossip_health::GossipHealth;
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

/// What became of an assignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Taken {
    /// It is the newest now.
    Newest,
    /// One as new or newer is known.
    Stale,
    /// It is another node's or another cluster's.
    NotOurs,
}

/// The worker half of a node. Dropping it stops its tasks and leaves containers and tables as
/// they are.
#[derive(Debug)]
pub struct Agent {
    node: NodeId,
    cluster: ClusterId,
    ipv6: bool,
    assignment: watch::Sender<Option<Arc<Assignment>>>,
    board: Arc<TaskStatusTable>,
    hearsay: watch::Sender<Arc<GossipHealth>>,
    fence: Arc<Fence>,
    paths: watch::Sender<Arc<Paths>>,
    outputs: Outputs,
    examiner: Examiner,
    standalone: Arc<Tracker>,
    images: Option<Arc<Images>>,
    volumes: Arc<Volumes>,
    meter: Arc<Meter>,
    sockets: Option<Arc<TaskSockets>>,
    work: Group,
    /// Stops last: it writes what the others have left.
    store: Group,
}

/// Tasks that are stopped together.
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

    async fn close(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }
}

impl Agent {
    /// The node that this is the agent of.
    pub const fn node(&self) -> NodeId {
        self.node
    }

    /// Takes an assignment unless one as new is known. Returns at once; the work follows.
    pub fn assign(&self, assignment: Assignment) -> Taken {
        if assignment.node != self.node || assignment.cluster != self.cluster {
            return Taken::NotOurs;
        }
        let mut taken = Taken::Stale;
        self.assignment.send_if_modified(|known| {
            // After a restart the leader may send the assignment that is on disk, which confirms it.
            if known
                .as_ref()
                .is_none_or(|known| known.stamp <= assignment.stamp)
            {
                self.volumes.assign(&assignment.volume_transfers);
            }
            let newer = known
                .as_ref()
                .is_none_or(|known| known.stamp < assignment.stamp);
            if newer {
                *known = Some(Arc::new(spoken(assignment, self.ipv6)));
                taken = Taken::Newest;
            }
            newer
        });
        taken
    }

    /// The assignment that the agent works on.
    pub fn assignment(&self) -> Option<Arc<Assignment>> {
        self.assignment.borrow().clone()
    }

    /// The same, for whoever follows it.
    pub fn assignments(&self) -> watch::Receiver<Option<Arc<Assignment>>> {
        self.assignment.subscribe()
    }

    /// What others are said to be and to have, from now on. It is in force as soon as the tables are
    /// written.
    pub fn hear(&self, hearsay: GossipHealth) {
        self.hearsay.send_if_modified(|known| {
            let news = **known != hearsay;
            if news {
                *known = Arc::new(hearsay);
            }
            news
        });
    }

    /// How large packets to other nodes may be, from now on: networks follow.
    pub fn set_paths(&self, paths: Paths) {
        self.paths.send_if_modified(|known| {
            let news = **known != paths;
            if news {
                *known = Arc::new(paths);
            }
            news
        });
    }

    /// Whether tasks are here that may only run while a leader answers.
    pub(crate) fn needs_answers(&self) -> bool {
        let assignment = self.assignment.borrow();
        let strict = |it: &Arc<Assignment>| it.strict_tasks().next().is_some();
        assignment.as_ref().is_some_and(strict)
    }

    /// A leader has answered what this node sent then.
    pub(crate) fn answered(&self, sent: Moment) {
        self.fence.answered(sent);
    }

    /// Records that the host is shutting down. The engine will stop the containers after this agent
    /// has gone, and its next run must not take their exit for a completion.
    pub fn note_host_shutdown(&self, now: Timestamp) {
        for (task, _) in self.board.running() {
            self.board.note_signal(task, now);
        }
    }

    /// The tasks here whose containers do not run, though they did.
    pub fn dead(&self) -> BTreeSet<TaskId> {
        self.board.dead()
    }

    /// Counts up whenever something of a task here changes.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.board.changes()
    }

    /// Waits for news of tasks and returns the newest state of each task that has any. One caller
    /// at a time; what a cancelled call would have returned is returned by the next.
    pub async fn next_reports(&self) -> Vec<TaskReport> {
        self.board.next_reports().await
    }

    /// The newest state of every task of this node: for after a reconnection.
    pub fn full_report(&self) -> Vec<TaskReport> {
        self.board.full_report()
    }

    /// The stamp up to which this node's balancing and names are in force.
    pub fn applied(&self) -> watch::Receiver<Stamp> {
        self.outputs.applied.clone()
    }

    /// Whether the container engine answers.
    pub fn engine(&self) -> watch::Receiver<EngineState> {
        self.outputs.engine.clone()
    }

    /// Everything about this node's networks that is not as wanted, in words.
    pub fn troubles(&self) -> watch::Receiver<Vec<String>> {
        self.outputs.troubles.clone()
    }

    /// Compares this node's networks with what is wanted of it, and mends them if it is to: takes
    /// 10 s at most then, beside what the engine takes to answer.
    pub async fn examine(&self, mend: bool) -> DriftReport {
        self.examiner.examine(mend).await
    }

    /// Answers another node that lacks an image, for as long as it asks.
    pub async fn serve_images(&self, connection: Connection) {
        match self.images.clone() {
            Some(images) => images.serve(connection).await,
            None => connection.close("this node hands on no images"),
        }
    }

    /// The images of this node's engine.
    pub async fn images(&self) -> Result<Vec<HeldImage>, RuntimeError> {
        match &self.images {
            Some(images) => images.list().await,
            None => Ok(Vec::new()),
        }
    }

    /// The nodes that have an image under this reference, including this one.
    pub async fn image_holders(&self, reference: &str) -> Vec<ImageHolder> {
        match &self.images {
            Some(images) => images.holders(reference).await,
            None => Vec::new(),
        }
    }

    /// Takes a name from an image of this node's engine, and the image away if it was its last.
    pub async fn remove_image(&self, reference: &str) -> Result<(), RuntimeError> {
        match &self.images {
            Some(images) => images.remove(reference).await,
            None => Err(RuntimeError::NoSuchImage(format!(
                "No such image: {reference}"
            ))),
        }
    }

    /// The named volumes of this node's engine, with their sizes and containers.
    pub async fn volumes(&self) -> Result<Vec<HeldVolume>, RuntimeError> {
        self.volumes.list().await
    }

    /// Removes a volume from this node's engine, unless a container uses it.
    pub async fn remove_volume(&self, name: &str) -> Result<(), RuntimeError> {
        self.volumes.remove(name).await
    }

    /// Transfers, backups and restores of this node's volumes.
    pub const fn volume_service(&self) -> &Arc<Volumes> {
        &self.volumes
    }

    /// What this node's data path holds and has done.
    pub async fn network_figures(&self) -> Option<Stats> {
        self.examiner.driver.figures().await
    }

    /// What this node and each of its tasks use, as of a few seconds ago.
    pub fn load(&self) -> NodeLoad {
        self.meter.load()
    }

    /// What the node, a task or a service's tasks here have used.
    pub fn load_history(&self, want: HistoryQuery) -> LoadHistory {
        self.meter.history(want)
    }

    /// Changes when somebody here begins or ceases to wait for services that have no task.
    pub(crate) fn calls(&self) -> watch::Receiver<BTreeSet<Ipv4Addr>> {
        self.examiner.driver.called()
    }

    /// Those services.
    pub(crate) fn called(&self) -> BTreeSet<ServiceId> {
        let (assignment, calls) = (self.assignment(), self.calls());
        let services = assignment.map(|it| it.services_at(&calls.borrow()));
        services.unwrap_or_default()
    }

    /// Those of the paths that are not on this machine.
    pub async fn missing_paths(&self, mut paths: Vec<String>) -> Vec<String> {
        if let Some(sockets) = &self.sockets {
            paths.retain(|path| !sockets.provides(path));
        }
        paths::missing(paths).await
    }

    /// What this node says of itself. Only the host name until the engine has answered once.
    pub fn describe(&self) -> NodeDescription {
        self.outputs.machine.borrow().clone()
    }

    /// The same, for whoever wants to hear of changes.
    pub fn descriptions(&self) -> watch::Receiver<NodeDescription> {
        self.outputs.machine.subscribe()
    }

    /// Updates the host's name and network in this node's description.
    pub fn set_host(&self, hostname: String, host_network: HostNetwork) {
        self.outputs.machine.send_if_modified(|machine| {
            let changed = machine.hostname != hostname || machine.host_network != host_network;
            (machine.hostname, machine.host_network) = (hostname, host_network);
            changed
        });
    }

    /// The tracker of this node's standalone containers.
    pub const fn standalone(&self) -> &Arc<Tracker> {
        &self.standalone
    }

    /// What this node says of its certificate from now on.
    pub fn certified(&self, certificate: NodeCertificate) {
        self.outputs.machine.send_if_modified(|machine| {
            let news = machine.certificate.as_ref() != Some(&certificate);
            machine.certificate = Some(certificate);
            news
        });
    }

    /// What this node finds wrong with its machine from now on.
    pub fn found(&self, change: impl FnOnce(&mut Condition)) {
        self.outputs.machine.send_if_modified(|machine| {
            let before = machine.condition.clone();
            change(&mut machine.condition);
            machine.condition != before
        });
    }

    /// Stops the agent's tasks and waits until what is known is on disk. Containers and tables
    /// stay as they are.
    pub async fn close(&self) {
        self.work.close().await;
        self.store.close().await;
    }
}

/// What the agent's tasks publish.
#[derive(Debug)]
struct Outputs {
    applied: watch::Receiver<Stamp>,
    engine: watch::Receiver<EngineState>,
    machine: watch::Sender<NodeDescription>,
    troubles: watch::Receiver<Vec<String>>,
}
