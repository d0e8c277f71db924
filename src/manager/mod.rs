//! The manager half of a node: a member of the Raft group that leads when elected. Layer: shell.
//!
//! | task                 | owner        | what it does                                            |
//! |----------------------|--------------|---------------------------------------------------------|
//! | `follow_leadership`  | `Manager`    | starts and ends a `leader` as terms begin and end       |
//! | `missing::follow`    | `Manager`    | notes which nodes are missed, and since when            |
//! | `leader::Leader`     | one term     | plan, propose, assign; nothing else decides             |
//! | `leader::members`    | one term     | keeps the Raft group in step with the nodes' roles      |
//! | `leader::autopilot`  | one term     | changes roles where the cluster chooses its managers    |
//! | `leader::reporter`   | one term     | proposes what agents report, in batches                 |
//! | `leader::scaling`    | one term     | changes numbers of tasks where services scale           |
//! | `leader::room`       | one term     | lets another manager lead while the disk is nearly full |
//! | `session`            | a connection | an agent's stream                                       |
//! | `join`, `control`    | a connection | nodes coming in; proposals and reads of other managers  |

pub(crate) mod anew;
pub(crate) mod authority;
mod control;
mod join;
mod leader;
pub(crate) mod loads;
mod machine;
mod missing;
pub(crate) mod peers;
pub(crate) mod returning;
mod session;
pub(crate) mod store;
mod tally;
mod transport;
mod twin;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use swarmr_net::gossip;
use swarmr_net::membership::Membership;
use swarmr_net::quic::{Connection, Pool};
use swarmr_raft::{Config, Member, Raft, Sealing, Timing};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use self::authority::Issued;
use self::join::Grants;
use self::leader::{LeaderHandle, Liveness};
use self::loads::{LoadReader, LoadSource};
use self::machine::StateMachine;
use self::missing::Missing;
use self::store::Store;
use self::transport::QuicTransport;
use crate::clock::Clock;
use crate::message::control::{Answer, Ask};
use crate::spec::NodeId;
use crate::state::command::{InitCluster, Op};
use crate::state::{Reply, State};

/// Entries between snapshots, as Docker's default.
const SNAPSHOT_EVERY: u64 = 10_000;
/// Entries kept behind a snapshot for members that lag.
const KEEP_BEHIND: u64 = 5_000;
pub(crate) const SEGMENT_BYTES: u64 = 16 << 20;
/// How long stopping may take before it is given up.
const STOP_DEADLINE: Duration = Duration::from_secs(3);

/// What a manager is started with.
#[derive(Debug, Clone)]
pub(crate) struct ManagerConfig {
    pub(crate) node: NodeId,
    /// Its number in the Raft group.
    pub(crate) raft_id: u64,
    /// Where the log and the snapshots are.
    pub(crate) dir: PathBuf,
    pub(crate) timing: Timing,
    /// Fresh randomness for ids.
    pub(crate) fresh_id: fn() -> u128,
    /// What the log and the snapshots are sealed with, if they are.
    pub(crate) sealing: Option<Sealing>,
    /// How nodes are asked what they use.
    pub(crate) loads: Arc<dyn LoadSource>,
    /// Whether another manager has found this one where it is known to be. Before that it asks nobody for votes:
    /// another machine may run with the same disk, and both would be one candidate.
    pub(crate) introduced: watch::Sender<bool>,
}

/// A running manager.
pub(crate) struct Manager {
    config: ManagerConfig,
    store: Store,
    raft: watch::Sender<Option<Raft>>,
    leading: watch::Receiver<Option<LeaderHandle>>,
    grants: Arc<Grants>,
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
    /// Starts from what is on disk; a new member waits to be added.
    pub(crate) async fn start(
        config: ManagerConfig,
        pool: Pool,
        clock: Arc<dyn Clock>,
        membership: Arc<Membership>,
    ) -> Result<Arc<Self>, swarmr_raft::StartError> {
        let (machine, states) = StateMachine::new();
        let transport = QuicTransport::new(pool.clone(), config.introduced.subscribe());
        let raft_config = Config {
            id: config.raft_id,
            dir: config.dir.clone(),
            timing: config.timing,
            snapshot_every: SNAPSHOT_EVERY,
            keep_behind: KEEP_BEHIND,
            segment_bytes: SEGMENT_BYTES,
            sealing: config.sealing.clone(),
        };
        let raft = Raft::start(raft_config, machine, Arc::new(transport)).await?;
        let (missed, missing) = watch::channel(Missing::default());
        let here = config.node;
        let store = Store::new(here, raft.clone(), states, pool, clock.clone(), missing);
        let (tracker, stop) = (TaskTracker::new(), CancellationToken::new());
        let view = membership.view();
        tracker.spawn(missing::follow(view, clock.clone(), missed, stop.clone()));
        let (lead, leading) = watch::channel(None);
        let loads = Arc::new(LoadReader::new(config.loads.clone(), store.watch()));
        tracker.spawn(follow_leadership(
            store.clone(),
            clock,
            loads.clone(),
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
            grants: Arc::default(),
            loads,
            tracker,
            stop,
        }))
    }

    /// Makes a Raft group of this one member and the cluster in it.
    pub(crate) async fn initialize(&self, addr: &str, init: InitCluster) -> Result<(), String> {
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

    pub(crate) const fn store(&self) -> &Store {
        &self.store
    }

    /// What nodes and their tasks use.
    pub(crate) const fn loads(&self) -> &Arc<LoadReader> {
        &self.loads
    }

    pub(crate) fn raft_id(&self) -> u64 {
        self.config.raft_id
    }

    pub(crate) fn state(&self) -> Arc<State> {
        self.store.state()
    }

    pub(crate) async fn serve_raft(&self, connection: Connection) {
        if returning::is_impostor(&self.state(), connection.peer()) {
            return connection.close("this is not the key of that node");
        }
        // Managers dial each other where they know them to be.
        self.config.introduced.send_replace(true);
        transport::serve(connection, self.raft.subscribe()).await;
    }

    pub(crate) async fn serve_session(&self, connection: Connection) {
        session::serve(connection, self.store.clone(), self.leading.clone()).await;
    }

    pub(crate) async fn serve_join(&self, connection: Connection) {
        join::serve_join(
            connection,
            self.store.clone(),
            self.grants.clone(),
            self.config.fresh_id,
        )
        .await;
    }

    pub(crate) async fn serve_admit(&self, connection: Connection) {
        join::serve_admit(connection, self.store.clone(), self.grants.clone()).await;
    }

    pub(crate) async fn serve_return(&self, connection: Connection) {
        returning::serve(connection, self.store.clone()).await;
    }

    /// A certificate for this manager itself, from the authority as it is known here. For when all
    /// managers' have expired, so that none can ask another.
    pub(crate) fn certify_itself(&self, csr_pem: &str) -> Result<Issued, String> {
        let (state, me) = (self.state(), self.config.node);
        match (state.cluster(), state.node(me)) {
            (Some(cluster), Some(node)) => {
                let as_of = Some(state.index());
                authority::issue(cluster, csr_pem, me, (node.spec.role, as_of), None)
                    .map_err(|error| error.to_string())
            }
            _ => Err("this manager does not know the cluster's authority".to_owned()),
        }
    }

    /// Nodes that vote, or are about to, as far as this manager knows.
    pub(crate) fn group(&self) -> BTreeSet<NodeId> {
        let status = self.store.status();
        let members = status.members.iter().chain(&status.learners);
        members
            .filter_map(|member| member.label.parse().ok())
            .collect()
    }

    /// Answers another node's call, which it may make.
    pub(crate) async fn answer(&self, from: NodeId, question: Ask) -> Answer {
        match question {
            Ask::PrepareMember { .. } => Answer::Prepared {
                raft_id: self.config.raft_id,
            },
            question => control::answer(&self.store, from, question).await,
        }
    }

    /// Stops. One that leads lets another manager take over first, for which it has to hear that one.
    pub(crate) async fn stop(&self) {
        self.store.raft().leave_gracefully().await;
        self.raft.send_replace(None);
        self.stop.cancel();
        self.tracker.close();
        if tokio::time::timeout(STOP_DEADLINE, self.tracker.wait())
            .await
            .is_err()
        {
            tracing::warn!("tasks of the manager did not end in time");
        }
    }
}

/// Starts a leader when this member is elected, and ends it when the term is over. When another one
/// leads no more, that is a reason to look whether its node lives.
async fn follow_leadership(
    store: Store,
    clock: Arc<dyn Clock>,
    loads: Arc<LoadReader>,
    membership: Arc<Membership>,
    lead: watch::Sender<Option<LeaderHandle>>,
    tracker: TaskTracker,
    stop: CancellationToken,
) {
    let mut status = store.raft().watch();
    let mut current: Option<(u64, CancellationToken)> = None;
    let (mut leader, mut former) = (None, None);
    loop {
        let (leads, term, now_led_by) = {
            let status = status.borrow_and_update();
            let leader = status.leader.as_ref();
            let leader = leader.and_then(|it| it.label.parse::<NodeId>().ok());
            (status.is_leader(), status.term, leader)
        };
        let before = std::mem::replace(&mut leader, now_led_by);
        if let Some(gone) = before.filter(|it| *it != store.here() && leader != before) {
            membership.doubt(gossip::NodeId(gone.bits()));
            former = Some(gone);
        }
        if current
            .as_ref()
            .is_some_and(|(led, _)| !leads || *led != term)
        {
            if let Some((_, over)) = current.take() {
                over.cancel();
            }
            lead.send_replace(None);
        }
        if leads && current.is_none() {
            let over = stop.child_token();
            let handle = leader::lead(
                store.clone(),
                clock.clone(),
                term,
                loads.clone(),
                Liveness::new(membership.view(), former.take()),
                &tracker,
                over.clone(),
            );
            lead.send_replace(Some(handle));
            current = Some((term, over));
        }
        tokio::select! {
            () = stop.cancelled() => break,
            changed = status.changed() => if changed.is_err() { break },
        }
    }
    if let Some((_, over)) = current {
        over.cancel();
    }
    lead.send_replace(None);
}
