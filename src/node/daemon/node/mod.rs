//! The components that run while this host is in a cluster: the QUIC endpoint, the agent, its
//! session, and the manager if this node is one.

mod admission;
pub(crate) mod certificate;
mod condition;
mod disk_pressure;
mod endpoint;
pub(crate) mod group;
mod identity_check;
mod image_copies;
mod manager;
mod moves;
pub(crate) mod readdress;
mod restart;
mod role;
mod superseded;
pub(crate) mod twin;
mod unknown_managers;

use crate::peers::engines::AgentWaker;
use crate::peers::loads::AgentUsage;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use parking_lot::Mutex;
use swarmr_agent::Agent;
use swarmr_agent::session::{self, SessionConfig};
use swarmr_docker_api::EngineProxy;
use swarmr_io::clock::Clock;
use swarmr_manager::Manager;
use swarmr_manager::authority::role_of;
use swarmr_net::critical::SpawnCritical as _;
use swarmr_net::identity::NodeIdentity;
use swarmr_net::membership::{Membership, View};
use swarmr_net::quic::{Endpoint, Pool, PoolOptions};
use swarmr_raft::Timing;
use swarmr_spec::{ClusterId, NodeId, Role};
use swarmr_state::State;
use swarmr_state::assignment::{Assignment, ManagerAddr};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::STOP_DEADLINE;
use crate::host::engine::Engine;
use crate::peers::attachments::ManagerClient;
use crate::peers::{gossip, paths, unused};
use crate::storage::disk::{Settings, StateDirectory};
use crate::storage::{audit_log, keyring};

/// How long an exiting daemon waits for its last packets to be sent. If a peer misses them, the
/// next daemon resets that peer's connection.
const EXIT_FLUSH_TIMEOUT: Duration = Duration::from_millis(200);

/// How long the agent of the only manager delays its first session at most.
const FIRST_SESSION_DELAY_MAX: Duration = Duration::from_millis(200);

/// The inputs for starting a node.
pub(crate) struct NodeParts<'a> {
    pub(crate) endpoint: Endpoint,
    pub(crate) identity: Arc<NodeIdentity>,
    pub(crate) settings: Settings,
    pub(crate) disk: &'a StateDirectory,
    pub(crate) engine: &'a Engine,
    pub(crate) upgrades: swarmr_upgrade::Host,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) raft_timing: Timing,
    /// Where the manager's states are published.
    pub(crate) states: watch::Sender<Arc<State>>,
    /// Receives the original node's address if this host turns out to be a clone.
    pub(crate) original: watch::Sender<Option<String>>,
}

/// A running node.
pub(crate) struct Node {
    pub(crate) id: NodeId,
    pub(crate) cluster: ClusterId,
    pub(crate) endpoint: Endpoint,
    pub(crate) pool: Pool,
    pub(crate) disk: StateDirectory,
    pub(crate) upgrades: swarmr_upgrade::Host,
    /// The latest assignment that a leader has sent to this daemon.
    pub(crate) assigned: watch::Receiver<Option<Arc<Assignment>>>,
    clock: Arc<dyn Clock>,
    /// The shortest timing of this node's manager.
    raft_timing: Timing,
    pub(crate) agent: Arc<Agent>,
    membership: Arc<Membership>,
    settings: Mutex<Settings>,
    manager: watch::Sender<Option<Arc<Manager>>>,
    /// The managers' addresses, as learned from the session.
    managers: watch::Sender<Vec<ManagerAddr>>,
    states: watch::Sender<Arc<State>>,
    /// Whether this node's manager may participate in the Raft group; see `identity_check`.
    pub(crate) introduced: watch::Sender<bool>,
    pub(crate) original: watch::Sender<Option<String>>,
    /// The last host that was found to run beside this one with a copy of its disk, and when.
    twin: Mutex<Option<(SocketAddr, Instant)>>,
    unknown_managers: unknown_managers::UnknownManagers,
    pub(crate) tracker: TaskTracker,
    pub(crate) stopping: CancellationToken,
    /// Serializes starting and stopping the manager.
    manager_lock: tokio::sync::Mutex<()>,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node")
            .field("id", &self.id)
            .field("cluster", &self.cluster)
            .finish_non_exhaustive()
    }
}

impl Node {
    /// Starts all components. The QUIC endpoint is already bound, and starts serving here.
    pub(crate) async fn start(parts: NodeParts<'_>) -> anyhow::Result<Arc<Self>> {
        let NodeParts {
            endpoint,
            identity,
            settings,
            disk,
            engine,
            upgrades,
            clock,
            raft_timing,
            states,
            original,
        } = parts;
        let id: NodeId = identity
            .node_id()
            .parse()
            .context("the certificate has no valid node ID")?;
        let cluster: ClusterId = identity
            .cluster_id()
            .parse()
            .context("the certificate has no valid cluster ID")?;
        let pool = Pool::new(&endpoint, PoolOptions::default());
        let agent = engine.start_agent(id, cluster, disk, &pool, settings.data_path_addr);
        let agent = Arc::new(agent?);
        let tracker = TaskTracker::new();
        let stopping = CancellationToken::new();
        let membership = gossip::start(&agent, &pool, &tracker, &stopping);
        let assigned = watch::Sender::new(None);
        let node = Arc::new(Self {
            id,
            cluster,
            endpoint: endpoint.clone(),
            pool: pool.clone(),
            disk: disk.clone(),
            upgrades,
            assigned: assigned.subscribe(),
            clock: clock.clone(),
            raft_timing,
            agent: agent.clone(),
            membership,
            settings: Mutex::new(settings.clone()),
            manager: watch::Sender::new(None),
            managers: watch::Sender::new(settings.managers.clone()),
            states,
            introduced: watch::Sender::new(false),
            original: original.clone(),
            twin: Mutex::default(),
            unknown_managers: unknown_managers::UnknownManagers::default(),
            tracker,
            stopping,
            manager_lock: tokio::sync::Mutex::new(()),
        });
        certificate::report(&node, "");
        if let Some(raft_id) = settings.raft_id
            && let Err(error) = node.start_manager(raft_id).await
        {
            // Stop what has started, or it would hold the port during the next attempt.
            node.stop(STOP_DEADLINE).await;
            return Err(error);
        }
        let proxy = EngineProxy::new(
            engine.address(),
            cluster,
            node.tracker.clone(),
            node.stopping.clone(),
        );
        let proxy = proxy.with_loads(Arc::new(AgentUsage(agent.clone())));
        let proxy = proxy.with_waker(Arc::new(AgentWaker(agent.clone())));
        node.serve_endpoint(proxy)?;
        node.tracker.spawn_critical(paths::follow(
            agent.clone(),
            pool.clone(),
            node.stopping.clone(),
        ));
        let absences = forward_absences(node.membership.view(), agent.clone());
        node.tracker
            .spawn_critical(node.stopping.clone().run_until_cancelled_owned(absences));
        node.tracker.spawn_critical(unused::close_connections(
            pool.clone(),
            node.stopping.clone(),
        ));
        node.tracker.spawn_critical(keyring::follow_autolock(
            disk.clone(),
            node.states.subscribe(),
            node.reporter("applying the autolock setting"),
            node.stopping.clone(),
        ));
        node.tracker.spawn_critical(audit_log::run_writer(
            disk.audit(),
            node.states.subscribe(),
            node.reporter("writing the audit log"),
            node.stopping.clone(),
        ));
        let (advertised, addr) = watch::channel(settings.advertise);
        node.tracker.spawn_critical(readdress::follow(
            Arc::downgrade(&node),
            engine.clone(),
            advertised,
            node.stopping.clone(),
        ));
        let announcing = moves::announce(Arc::downgrade(&node), addr.clone());
        node.tracker
            .spawn_critical(node.stopping.clone().run_until_cancelled_owned(announcing));
        let looking = twin::follow(Arc::downgrade(&node));
        node.tracker
            .spawn_critical(node.stopping.clone().run_until_cancelled_owned(looking));
        let reporting = unknown_managers::follow(Arc::downgrade(&node));
        node.tracker
            .spawn_critical(node.stopping.clone().run_until_cancelled_owned(reporting));
        let standalone = agent.standalone().clone();
        let stopping = node.stopping.clone();
        let managers = node.manager_client();
        node.tracker
            .spawn_critical(async move { standalone.run(&managers, stopping).await });
        let volumes = agent.volume_service().clone();
        let managers = node.manager_client();
        let importing = async move { Box::pin(volumes.run_imports(&managers)).await };
        node.tracker
            .spawn_critical(node.stopping.clone().run_until_cancelled_owned(importing));
        let config = SessionConfig {
            agent,
            pool,
            addr,
            managers: node.managers.clone(),
            assigned: assigned.clone(),
            clock,
            original,
        };
        let is_alone = settings.managers.iter().all(|it| it.node == id);
        let local_manager = node.manager().filter(|_| is_alone);
        let stopping = node.stopping.clone();
        node.tracker.spawn_critical(async move {
            if let Some(local_manager) = local_manager {
                let ready = wait_until_leader_and_engine_ready(local_manager, &config.agent);
                stopping.run_until_cancelled(ready).await;
            }
            session::run(config, stopping).await;
        });
        node.tracker.spawn_critical(identity_check::follow(
            Arc::downgrade(&node),
            node.manager.subscribe(),
            node.stopping.clone(),
        ));
        node.tracker.spawn_critical(condition::watch(
            Arc::downgrade(&node),
            node.stopping.clone(),
        ));
        let restarting = restart::follow(Arc::downgrade(&node), node.manager.subscribe());
        node.tracker
            .spawn_critical(node.stopping.clone().run_until_cancelled_owned(restarting));
        let copying = image_copies::follow(Arc::downgrade(&node));
        node.tracker
            .spawn_critical(node.stopping.clone().run_until_cancelled_owned(copying));
        node.tracker.spawn_critical(role::follow(
            Arc::downgrade(&node),
            node.managers.subscribe(),
            assigned.subscribe(),
            node.stopping.clone(),
        ));
        Ok(node)
    }

    /// Returns a function with which a background loop records the outcomes of its attempts.
    fn reporter(&self, activity: &'static str) -> impl Fn(Option<&str>) + use<> {
        let agent = self.agent.clone();
        move |error| agent.record_attempt(activity, error)
    }

    pub(crate) fn settings(&self) -> Settings {
        self.settings.lock().clone()
    }

    /// Changes the persistent settings, on disk first.
    pub(crate) fn update_settings(&self, change: impl FnOnce(&mut Settings)) -> anyhow::Result<()> {
        let mut settings = self.settings.lock();
        let mut changed = settings.clone();
        change(&mut changed);
        if changed != *settings {
            self.disk.save_settings(&changed)?;
            *settings = changed;
        }
        Ok(())
    }

    /// Returns the last known addresses of the managers.
    pub(crate) fn known_managers(&self) -> Vec<ManagerAddr> {
        self.managers.borrow().clone()
    }

    pub(crate) fn manager_client(&self) -> ManagerClient {
        ManagerClient {
            node: self.id,
            pool: self.pool.clone(),
            local: self.manager.subscribe(),
            managers: self.managers.subscribe(),
        }
    }

    /// Returns this node's gossip view.
    pub(crate) fn view(&self) -> Arc<View> {
        self.membership.view().borrow().clone()
    }

    pub(crate) fn identity(&self) -> Option<Arc<NodeIdentity>> {
        self.endpoint.credentials().identity()
    }

    /// Returns the role in the current certificate.
    pub(crate) fn role(&self) -> Role {
        self.identity()
            .map_or(Role::Worker, |identity| role_of(identity.role()))
    }

    pub(crate) fn manager(&self) -> Option<Arc<Manager>> {
        self.manager.borrow().clone()
    }

    pub(crate) fn watch_manager(&self) -> watch::Receiver<Option<Arc<Manager>>> {
        self.manager.subscribe()
    }

    /// Sets and saves the managers' addresses, for example after admission.
    pub(crate) fn set_managers(&self, managers: Vec<ManagerAddr>) -> anyhow::Result<()> {
        self.managers.send_replace(managers.clone());
        let mut settings = self.settings.lock();
        settings.managers = managers;
        self.disk.save_settings(&settings)
    }

    /// Stops all components and releases the port. Containers keep running.
    pub(crate) async fn stop(&self, deadline: Duration) {
        self.end(deadline, deadline).await;
    }

    /// Like `stop`, for a process that is exiting and may restart. Waits only briefly for
    /// connections to close, because the tasks of a node that is unresponsive for five seconds are
    /// rescheduled.
    pub(crate) async fn stop_to_exit(&self, deadline: Duration) {
        self.end(deadline, EXIT_FLUSH_TIMEOUT).await;
    }

    async fn end(&self, deadline: Duration, close_deadline: Duration) {
        {
            // Wait for a manager that is starting, so that it is stopped too.
            let _guard = tokio::time::timeout(deadline, self.manager_lock.lock()).await;
            // The leadership transfer can take a while, so the session and gossip keep running
            // meanwhile.
            if let Some(manager) = self.manager.send_replace(None) {
                manager.stop().await;
            }
            self.stopping.cancel();
        }
        if tokio::time::timeout(deadline, self.agent.close())
            .await
            .is_err()
        {
            tracing::warn!("timed out waiting for the agent to stop");
        }
        self.endpoint.close(close_deadline).await;
        self.tracker.close();
        if tokio::time::timeout(deadline, self.tracker.wait())
            .await
            .is_err()
        {
            tracing::warn!("timed out waiting for the node's background tasks to stop");
        }
    }
}

/// Keeps the agent informed of the daemons that do not gossip, which decide its readiness.
async fn forward_absences(mut view: watch::Receiver<Arc<View>>, agent: Arc<Agent>) {
    loop {
        let current = view.borrow_and_update().clone();
        let absent = current.absent.keys().map(|it| NodeId::from_bits(it.0));
        agent.set_absent_daemons(absent.collect());
        if view.changed().await.is_err() {
            return;
        }
    }
}

/// Waits until the only manager leads, because an earlier session would be refused and retried
/// after a backoff. Waits for the engine too, so that the node is described when it becomes ready.
async fn wait_until_leader_and_engine_ready(manager: Arc<Manager>, agent: &Agent) {
    let mut engine = agent.engine();
    let ready = async {
        manager.until_leading().await;
        drop(engine.wait_for(|it| it.up || !it.reason.is_empty()).await);
    };
    drop(tokio::time::timeout(FIRST_SESSION_DELAY_MAX, ready).await);
}

/// Returns 128 random bits.
pub(crate) fn fresh_id() -> u128 {
    rand::random()
}
