//! The manager role of a node: a member of the Raft group that runs the leader's tasks when
//! elected.
//!
//! | Task                | Lifetime     | Purpose                                                 |
//! |---------------------|--------------|---------------------------------------------------------|
//! | `follow_leadership` | `Manager`    | starts and stops a `leader` as terms begin and end      |
//! | `unresponsive`      | `Manager`    | tracks which nodes are unresponsive, and since when     |
//! | `clock`             | `Manager`    | keeps the steady time in step with the leader's         |
//! | `history`           | `Manager`    | frees old states while no entries arrive                |
//! | `leader::Leader`    | one term     | plans, proposes and assigns; nothing else schedules     |
//! | `leader::members`   | one term     | reconciles the Raft group with the nodes' roles         |
//! | `leader::autopilot` | one term     | changes roles when managers are chosen automatically    |
//! | `leader::reporter`  | one term     | proposes the agents' status reports in batches          |
//! | `leader::scaling`   | one term     | changes the replica counts of autoscaled services       |
//! | `state_check`       | one term     | compares the managers' states                           |
//! | `disk_pressure`     | one term     | transfers leadership when the disk is nearly full       |
//! | `session`           | a connection | serves an agent's session                               |
//! | `join`, `control`   | a connection | serves joins, and other managers' proposals and reads   |
//!
//! `store` reads and writes the state through `state_machine` and `transport`, which adapt it to
//! Raft. `authority` issues certificates, `returning` renews expired ones, `clone_detection` finds
//! copied nodes, and `force_new_cluster` recovers from a lost quorum.

pub mod authority;
mod clock;
mod clone_detection;
mod control;
pub mod force_new_cluster;
mod history;
mod join;
mod leader;
pub mod loads;
mod metrics;
pub mod peers;
mod publisher;
pub mod returning;
mod session;
mod state_check;
mod state_machine;
mod store;
mod transport;
mod unresponsive;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use swarmr_io::clock::Clock;
use swarmr_net::critical::SpawnCritical as _;
use swarmr_net::gossip;
use swarmr_net::membership::Membership;
use swarmr_net::quic::{Connection, Pool};
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_protocol::status::FailingLoop;
use swarmr_raft::{Config, Member, Raft, Sealing, Timing};
use swarmr_spec::NodeId;
use swarmr_state::command::{InitCluster, Op};
use swarmr_state::{Reply, State};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::authority::Issued;
use self::join::Grants;
use self::leader::{LeaderHandle, Liveness};
use self::loads::{LoadReader, LoadSource};
use self::session::LeaderCheck;
use self::state_machine::StateMachine;
use self::store::Store;
use self::transport::QuicTransport;
use self::unresponsive::Missing;

pub use self::leader::ReleaseInspector;

/// Entries between snapshots, unless they are large; the same as Docker's default.
const SNAPSHOT_EVERY: u64 = 10_000;
/// Log entries that are kept although a snapshot covers them, so that lagging members can catch up
/// from the log.
const TRAILING_LOG_ENTRIES: u64 = 5_000;
/// Size of a log segment. The log is compacted when it has grown by two of them, and at most one
/// segment's worth of entries is kept behind a snapshot.
pub const SEGMENT_BYTES: u64 = 16 << 20;
/// Deadline for the manager's tasks to exit during shutdown.
const STOP_DEADLINE: Duration = Duration::from_secs(3);

/// A manager's startup configuration.
#[derive(Debug, Clone)]
pub struct ManagerConfig {
    pub node: NodeId,
    /// The manager's ID in the Raft group.
    pub raft_id: u64,
    /// Directory for the log and the snapshots.
    pub dir: PathBuf,
    /// See [`Config::has_joined`].
    pub has_joined: bool,
    pub timing: Timing,
    /// Generates random bits for IDs.
    pub fresh_id: fn() -> u128,
    /// Encryption for the log and the snapshots, if any.
    pub sealing: Option<Sealing>,
    /// The transport for fetching the nodes' resource usage.
    pub loads: Arc<dyn LoadSource>,
    pub inspector: Arc<dyn ReleaseInspector>,
    /// Whether another manager has reached this one at its recorded address. Until then this
    /// manager requests no votes, because another host may run with a copy of its disk, and the two
    /// hosts would count as one candidate.
    pub introduced: watch::Sender<bool>,
}

/// A running manager.
pub struct Manager {
    config: ManagerConfig,
    store: Store,
    raft: watch::Sender<Option<Raft>>,
    leading: watch::Receiver<Option<LeaderHandle>>,
    leader_check: LeaderCheck,
    grants: Arc<Grants>,
    history: Arc<history::History>,
    loads: Arc<LoadReader>,
    tracker: TaskTracker,
    stop: CancellationToken,
}

impl std::fmt::Debug for Manager {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Manager")
            .field("config", &self.config)
            .finish_non_exhaustive()
    }
}

impl Manager {
    /// Starts the manager from its directory. A new member waits to be added to the group.
    pub async fn start(
        config: ManagerConfig,
        pool: Pool,
        clock: Arc<dyn Clock>,
        membership: Arc<Membership>,
    ) -> Result<Arc<Self>, swarmr_raft::StartError> {
        let (mut machine, states) = StateMachine::new();
        let notifier = machine.limit_notifications();
        let history = machine.history();
        let transport = QuicTransport::new(pool.clone(), config.introduced.subscribe());
        let raft_config = Config {
            id: config.raft_id,
            dir: config.dir.clone(),
            has_joined: config.has_joined,
            timing: config.timing,
            snapshot_every: SNAPSHOT_EVERY,
            keep_behind: TRAILING_LOG_ENTRIES,
            segment_bytes: SEGMENT_BYTES,
            sealing: config.sealing.clone(),
        };
        let raft = Raft::start(raft_config, machine, Arc::new(transport)).await?;
        let (missing_sender, missing) = watch::channel(Missing::default());
        let here = config.node;
        let store = Store::new(here, raft.clone(), states, pool, clock.clone(), missing);
        let tracker = TaskTracker::new();
        let stop = CancellationToken::new();
        tracker.spawn_critical(stop.clone().run_until_cancelled_owned(notifier));
        let expiry = history.clone().expire_when_idle();
        tracker.spawn_critical(stop.clone().run_until_cancelled_owned(expiry));
        store.clock().load(&config.dir).await;
        tracker.spawn_critical(clock::follow(
            store.clone(),
            config.dir.clone(),
            stop.clone(),
        ));
        let view = membership.view();
        tracker.spawn_critical(unresponsive::follow(
            view,
            raft.clone(),
            clock,
            missing_sender,
            stop.clone(),
        ));
        let (lead, leading) = watch::channel(None);
        let loads = Arc::new(LoadReader::new(config.loads.clone(), store.watch()));
        tracker.spawn_critical(follow_leadership(
            store.clone(),
            loads.clone(),
            config.inspector.clone(),
            membership,
            lead,
            tracker.clone(),
            stop.clone(),
        ));
        Ok(Arc::new(Self {
            config,
            store,
            raft: watch::Sender::new(Some(raft)),
            leading,
            leader_check: LeaderCheck::default(),
            grants: Arc::default(),
            history,
            loads,
            tracker,
            stop,
        }))
    }

    /// Forms a single-member Raft group and initializes the cluster in it.
    pub async fn initialize(&self, addr: &str, init: InitCluster) -> Result<(), String> {
        let member = Member {
            id: self.config.raft_id,
            label: self.config.node.to_string(),
            addr: addr.to_owned(),
        };
        self.store
            .raft()
            .initialize(member)
            .await
            .map_err(|error| error.to_string())?;
        let init = Op::InitCluster(Box::new(init));
        match self.store.propose(init, None).await {
            Ok(Reply::Rejected(why)) => Err(why.to_string()),
            Ok(_) => Ok(()),
            Err(error) => Err(error.to_string()),
        }
    }

    pub const fn store(&self) -> &Store {
        &self.store
    }

    /// Returns the reader for the resource usage of nodes and tasks.
    pub const fn loads(&self) -> &Arc<LoadReader> {
        &self.loads
    }

    pub fn raft_id(&self) -> u64 {
        self.config.raft_id
    }

    pub fn state(&self) -> Arc<State> {
        self.store.state()
    }

    /// Returns the state as of log index `index` and up to 256 later ones, or `None` if the history does not
    /// reach back that far. There is a history only while the Kubernetes API is on.
    pub fn states_since(&self, index: u64) -> Option<Vec<Arc<State>>> {
        self.history.since(index)
    }

    pub async fn serve_raft(&self, connection: Connection) {
        if returning::is_impostor(&self.state(), connection.peer()) {
            return connection.close("the key does not match the node's registered key");
        }
        // Managers dial each other at their recorded addresses, so this confirms our identity.
        self.config.introduced.send_replace(true);
        // A stopped manager stays in place until its successor runs, and must not keep its connections.
        let serving = transport::serve(connection.clone(), self.raft.subscribe());
        if self.stop.run_until_cancelled(serving).await.is_none() {
            connection.close("Raft has stopped on this node");
        }
    }

    /// Returns once this manager leads an initialized cluster, or has stopped.
    pub async fn until_leading(&self) {
        let mut leading = self.leading.clone();
        let mut states = self.store.watch();
        drop(leading.wait_for(Option::is_some).await);
        drop(states.wait_for(|state| state.cluster().is_some()).await);
    }

    pub async fn serve_session(&self, connection: Connection) {
        session::serve(
            connection,
            self.store.clone(),
            self.leading.clone(),
            &self.leader_check,
        )
        .await;
    }

    pub async fn serve_join(&self, connection: Connection) {
        join::serve_join(
            connection,
            self.store.clone(),
            self.grants.clone(),
            self.config.fresh_id,
        )
        .await;
    }

    pub async fn serve_admit(&self, connection: Connection) {
        join::serve_admit(connection, self.store.clone(), self.grants.clone()).await;
    }

    pub async fn serve_return(&self, connection: Connection) {
        returning::serve(connection, self.store.clone()).await;
    }

    /// Issues this manager a certificate from its local copy of the CA. Used when all managers'
    /// certificates have expired, so that none can contact another.
    pub fn certify_itself(&self, csr_pem: &str) -> Result<Issued, String> {
        self.certify_itself_until(csr_pem, SystemTime::UNIX_EPOCH)
    }

    /// Like [`Self::certify_itself`], with a certificate that is valid at least until `end`.
    pub fn certify_itself_until(&self, csr_pem: &str, end: SystemTime) -> Result<Issued, String> {
        let state = self.state();
        let me = self.config.node;
        match (state.cluster(), state.node(me)) {
            (Some(cluster), Some(node)) => {
                let as_of = Some(state.index());
                let remaining = end.duration_since(SystemTime::now()).unwrap_or_default();
                let lifetime = cluster.certificate_life().to_std().max(remaining);
                authority::issue_for(cluster, csr_pem, me, (node.spec.role, as_of), lifetime)
                    .map_err(|error| error.to_string())
            }
            _ => Err("this manager has not loaded the cluster CA".to_owned()),
        }
    }

    /// Returns the loops that keep failing, if this manager is the leader.
    pub fn failing_loops(&self) -> Vec<FailingLoop> {
        let leading = self.leading.borrow();
        let persistent = |it: &LeaderHandle| it.failures.persistent(tokio::time::Instant::now());
        leading.as_ref().map(persistent).unwrap_or_default()
    }

    /// Returns the voters and learners, as far as this manager knows.
    pub fn group(&self) -> BTreeSet<NodeId> {
        let status = self.store.status();
        let members = status.members.iter().chain(&status.learners);
        members
            .filter_map(|member| member.label.parse().ok())
            .collect()
    }

    /// Handles an authorized request from another node.
    pub async fn answer(&self, from: NodeId, request: ControlRequest) -> ControlResponse {
        match request {
            ControlRequest::PrepareMember { .. } => ControlResponse::Prepared {
                raft_id: self.config.raft_id,
            },
            request => control::answer(&self.store, from, request).await,
        }
    }

    /// Stops the manager. A leader first transfers leadership, so the node must still be able to
    /// receive messages from the new leader.
    pub async fn stop(&self) {
        self.store.raft().leave_gracefully().await;
        self.raft.send_replace(None);
        self.stop.cancel();
        self.tracker.close();
        if tokio::time::timeout(STOP_DEADLINE, self.tracker.wait())
            .await
            .is_err()
        {
            tracing::warn!("timed out waiting for the manager's background tasks to stop");
        }
    }
}

/// Starts the leader's tasks when this member is elected, and stops them when the term ends. When
/// another manager stops being the leader, makes gossip check whether that manager's node is alive.
async fn follow_leadership(
    store: Store,
    loads: Arc<LoadReader>,
    inspector: Arc<dyn ReleaseInspector>,
    membership: Arc<Membership>,
    lead: watch::Sender<Option<LeaderHandle>>,
    tracker: TaskTracker,
    stop: CancellationToken,
) {
    let mut status = store.raft().watch();
    let mut current: Option<(u64, CancellationToken)> = None;
    let mut leader = None;
    let mut previous = None;
    loop {
        let (is_leader, term, new_leader) = {
            let status = status.borrow_and_update();
            let leader = status.leader.as_ref();
            let leader = leader.and_then(|it| it.label.parse::<NodeId>().ok());
            (status.is_leader(), status.term, leader)
        };
        let before = std::mem::replace(&mut leader, new_leader);
        if let Some(old_leader) = before.filter(|it| *it != store.here() && leader != before) {
            membership.doubt(gossip::NodeId(old_leader.bits()));
            previous = Some(old_leader);
        }
        if current
            .as_ref()
            .is_some_and(|(led_term, _)| !is_leader || *led_term != term)
        {
            if let Some((_, term_ended)) = current.take() {
                term_ended.cancel();
            }
            lead.send_replace(None);
        }
        if is_leader && current.is_none() && leader::reach_live_level(&store, term, &stop).await {
            let term_ended = stop.child_token();
            let handle = leader::lead(
                store.clone(),
                term,
                loads.clone(),
                inspector.clone(),
                Liveness::new(membership.view(), previous.take()),
                &tracker,
                term_ended.clone(),
            );
            lead.send_replace(Some(handle));
            current = Some((term, term_ended));
        }
        tokio::select! {
            () = stop.cancelled() => break,
            changed = status.changed() => if changed.is_err() { break },
        }
    }
    if let Some((_, term_ended)) = current {
        term_ended.cancel();
    }
    lead.send_replace(None);
}
