//! Connects this node to gossip. The member list comes from its assignments. Local task failures
//! are announced, and other nodes' reports go to the agent's load balancer and to the manager.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rand::seq::IteratorRandom as _;
use swarmr_agent::{Agent, GossipHealth, PeerFailure, disputed_nodes, tasks_to_announce};
use swarmr_net::critical::SpawnCritical as _;
use swarmr_net::gossip::{self, Phase, Timing};
use swarmr_net::membership::{Absence, LocalFacts, Member, Members, Membership, Settings, View};
use swarmr_net::quic::Pool;
use swarmr_net::tick;
use swarmr_protocol::GOSSIP;
use swarmr_spec::{NodeId, TaskId};
use swarmr_state::assignment::Assignment;
use swarmr_state::objects::members::ClusterMembers;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// How long a dead task is still announced after it has left this node's load balancer. Other nodes
/// may get their next assignment later.
const LINGER: Duration = Duration::from_secs(10);
/// Maximum number of dead tasks that are announced.
const DEAD_TASKS_MAX: usize = 2_000;
/// Interval between pings of the nodes on which gossip and the leader disagree, and their number.
const VERIFY_INTERVAL: Duration = Duration::from_secs(1);
const VERIFIED_NODES_MAX: usize = 8;

/// Starts gossip with the membership known from before a restart.
pub(crate) fn start(
    agent: &Arc<Agent>,
    pool: &Pool,
    tracker: &TaskTracker,
    stopping: &CancellationToken,
) -> Arc<Membership> {
    let members = watch::Sender::new(Arc::default());
    let announced = watch::Sender::new(Arc::default());
    let settings = Settings {
        me: gossip::NodeId(agent.node().bits()),
        start: milliseconds_now(),
        seed: rand::random(),
        alpn: GOSSIP,
        timing: Timing::default(),
    };
    let membership = Arc::new(Membership::start(
        settings,
        pool.clone(),
        members.subscribe(),
        announced.subscribe(),
        tracker,
        stopping,
    ));
    tracker.spawn_critical(forward_view(
        agent.clone(),
        membership.view(),
        stopping.clone(),
    ));
    let verifier = verify_disputed_nodes(agent.clone(), membership.clone());
    let verifier = stopping.clone().run_until_cancelled_owned(verifier);
    tracker.spawn_critical(async move {
        verifier.await;
    });
    let announcer = Announcer {
        agent: agent.clone(),
        listed: ClusterMembers::default(),
        members,
        dead: BTreeMap::new(),
        announced,
    };
    tracker.spawn_critical(announcer.run(stopping.clone()));
    membership
}

/// Returns the current time in milliseconds, which gossip uses as a start number that increases
/// with each daemon start. If the clock was set back, peers report the higher number that they
/// know, and this node advances past it.
fn milliseconds_now() -> u64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    u64::try_from(since.unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
}

async fn forward_view(
    agent: Arc<Agent>,
    mut view: watch::Receiver<Arc<View>>,
    stopping: CancellationToken,
) {
    loop {
        let health = health_of(&view.borrow_and_update());
        agent.hear(health);
        tokio::select! {
            () = stopping.cancelled() => return,
            changed = view.changed() => if changed.is_err() { return },
        }
    }
}

/// Keeps pinging the nodes that gossip has declared dead and the leader sees alive. Gossip's own
/// retries depend on a dead node's neighbours, which may be unable to reach it.
async fn verify_disputed_nodes(agent: Arc<Agent>, membership: Arc<Membership>) {
    let mut view = membership.view();
    while view.wait_for(|it| !it.absent.is_empty()).await.is_ok() {
        tick::sleep(VERIFY_INTERVAL).await;
        let health = health_of(&view.borrow());
        let Some(assignment) = agent.assignment() else {
            continue;
        };
        let disputed = disputed_nodes(&assignment, &health).into_iter();
        for node in disputed.sample(&mut rand::rng(), VERIFIED_NODES_MAX) {
            membership.doubt(gossip::NodeId(node.bits()));
        }
    }
}

fn health_of(view: &View) -> GossipHealth {
    let to_failure = |absence| match absence {
        Absence::Suspected => PeerFailure::Suspected,
        Absence::Silent | Absence::Unresponsive => PeerFailure::Gone,
    };
    // If only a node's daemon is unresponsive but its host is alive, its containers keep receiving
    // traffic for as long as the leader lists them.
    let absent = view
        .absent
        .iter()
        .filter(|(node, _)| !view.live_hosts.contains(node));
    let drains = view
        .tasks
        .iter()
        .filter(|(_, phase)| **phase == Phase::Draining);
    GossipHealth {
        nodes: absent
            .map(|(node, absence)| (NodeId::from_bits(node.0), to_failure(*absence)))
            .collect(),
        dead: drains
            .map(|((node, task), _)| (NodeId::from_bits(node.0), TaskId::from_bits(task.0)))
            .collect(),
    }
}

struct Announcer {
    agent: Arc<Agent>,
    listed: ClusterMembers,
    members: watch::Sender<Arc<Members>>,
    /// The tasks announced as dead. Those that have left the local load balancer have an expiry
    /// time.
    dead: BTreeMap<TaskId, Option<Instant>>,
    announced: watch::Sender<Arc<LocalFacts>>,
}

impl Announcer {
    async fn run(mut self, stopping: CancellationToken) {
        let mut assignments = self.agent.assignments();
        let mut changes = self.agent.changes();
        loop {
            let assignment = assignments.borrow_and_update().clone();
            changes.mark_unchanged();
            if let Some(assignment) = assignment {
                self.list(&assignment);
                let dead = tasks_to_announce(&assignment, &self.agent.dead());
                self.announce(&dead, Instant::now());
            }
            let next = self.dead.values().flatten().min().copied();
            tokio::select! {
                () = stopping.cancelled() => return,
                changed = assignments.changed() => if changed.is_err() { return },
                changed = changes.changed() => if changed.is_err() { return },
                () = sleep_until_if_set(next) => {}
            }
        }
    }

    fn list(&mut self, assignment: &Assignment) {
        if self.listed == assignment.members {
            return;
        }
        self.listed.clone_from(&assignment.members);
        let members = self.listed.0.iter().map(|member| Member {
            id: gossip::NodeId(member.node.bits()),
            name: member.node.to_string(),
            address: member.addr,
        });
        self.members.send_replace(Arc::new(Members::new(members)));
    }

    fn announce(&mut self, dead: &BTreeSet<TaskId>, now: Instant) {
        for (task, until) in &mut self.dead {
            if !dead.contains(task) {
                until.get_or_insert(now + LINGER);
            }
        }
        self.dead
            .retain(|_, until| until.is_none_or(|until| until > now));
        for task in dead {
            if self.dead.len() < DEAD_TASKS_MAX || self.dead.contains_key(task) {
                self.dead.insert(*task, None);
            }
        }
        let ids = self.dead.keys();
        let announced: LocalFacts = ids
            .map(|task| (gossip::TaskId(task.bits()), Phase::Draining))
            .collect();
        self.announced.send_if_modified(|known| {
            let health = **known != announced;
            if health {
                *known = Arc::new(announced);
            }
            health
        });
    }
}

async fn sleep_until_if_set(instant: Option<Instant>) {
    match instant {
        Some(instant) => tokio::time::sleep_until(instant).await,
        None => std::future::pending().await,
    }
}
