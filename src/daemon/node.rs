//! The components that run while this host is in a cluster: the QUIC endpoint, the agent, its
//! session, and the manager if this node is one.

mod door;
mod manager;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use swarmr_net::identity::NodeIdentity;
use swarmr_net::membership::{Membership, View};
use swarmr_net::quic::{Door, Pool, PoolOptions};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::attachments::ManagerClient;
use super::disk::{Settings, StateDirectory};
use super::engine::Engine;
use super::{
    STOP_DEADLINE, certificate, condition, gossip, introduction, keyring, paths, readdress, role,
    trail,
};
use crate::agent::Agent;
use crate::agent::session::{self, SessionConfig};
use crate::api::EngineProxy;
use crate::clock::Clock;
use crate::manager::Manager;
use crate::manager::authority::role_of;
use crate::spec::{ClusterId, NodeId, Role};
use crate::state::State;
use crate::state::assignment::ManagerAddr;

/// How long an exiting daemon waits for its last packets to be sent. A peer that misses them is
/// reset by the next daemon.
const FAREWELL: Duration = Duration::from_millis(200);

/// The inputs for starting a node.
pub(super) struct NodeParts<'a> {
    pub(super) door: Door,
    pub(super) identity: Arc<NodeIdentity>,
    pub(super) settings: Settings,
    pub(super) disk: &'a StateDirectory,
    pub(super) engine: &'a Engine,
    pub(super) clock: Arc<dyn Clock>,
    /// Where the manager's states are published.
    pub(super) states: watch::Sender<Arc<State>>,
    /// Receives the original node's address if this host turns out to be a clone.
    pub(super) original: watch::Sender<Option<String>>,
}

/// A running node.
pub(super) struct Node {
    pub(super) id: NodeId,
    pub(super) cluster: ClusterId,
    pub(super) door: Door,
    pub(super) pool: Pool,
    pub(super) disk: StateDirectory,
    clock: Arc<dyn Clock>,
    pub(super) agent: Arc<Agent>,
    membership: Arc<Membership>,
    settings: Mutex<Settings>,
    manager: watch::Sender<Option<Arc<Manager>>>,
    /// The managers' addresses, as learned from the session.
    managers: watch::Sender<Vec<ManagerAddr>>,
    states: watch::Sender<Arc<State>>,
    /// Whether this node's manager may participate in the Raft group; see `introduction`.
    pub(super) introduced: watch::Sender<bool>,
    pub(super) original: watch::Sender<Option<String>>,
    pub(super) tracker: TaskTracker,
    pub(super) stopping: CancellationToken,
    /// Serializes starting and stopping the manager.
    changing: tokio::sync::Mutex<()>,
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
    pub(super) async fn start(parts: NodeParts<'_>) -> anyhow::Result<Arc<Self>> {
        let NodeParts {
            door,
            identity,
            settings,
            disk,
            engine,
            clock,
            states,
            original,
        } = parts;
        let id: NodeId = identity
            .node_id()
            .parse()
            .context("the certificate names no node")?;
        let cluster: ClusterId = identity
            .cluster_id()
            .parse()
            .context("the certificate names no cluster")?;
        let pool = Pool::new(&door, PoolOptions::default());
        let agent = engine.start_agent(id, cluster, disk, &pool, settings.data_path_addr);
        let agent = Arc::new(agent?);
        let (tracker, stopping) = (TaskTracker::new(), CancellationToken::new());
        let membership = gossip::start(&agent, &pool, &tracker, &stopping);
        let node = Arc::new(Self {
            id,
            cluster,
            door: door.clone(),
            pool: pool.clone(),
            disk: disk.clone(),
            clock: clock.clone(),
            agent: agent.clone(),
            membership,
            settings: Mutex::new(settings.clone()),
            manager: watch::Sender::new(None),
            managers: watch::Sender::new(settings.managers.clone()),
            states,
            introduced: watch::Sender::new(false),
            original: original.clone(),
            tracker,
            stopping,
            changing: tokio::sync::Mutex::new(()),
        });
        certificate::tell(&node, "");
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
        let proxy = proxy.with_loads(agent.clone());
        node.open_door(proxy)?;
        node.tracker.spawn(paths::follow(
            agent.clone(),
            pool.clone(),
            node.stopping.clone(),
        ));
        node.tracker.spawn(keyring::keep_following(
            disk.clone(),
            node.states.subscribe(),
            node.stopping.clone(),
        ));
        node.tracker.spawn(trail::keep_writing(
            disk.audit(),
            node.states.subscribe(),
            node.stopping.clone(),
        ));
        let (advertised, addr) = watch::channel(settings.advertise);
        node.tracker.spawn(readdress::follow(
            Arc::downgrade(&node),
            engine.clone(),
            advertised,
            node.stopping.clone(),
        ));
        let (standalone, stopping) = (agent.standalone().clone(), node.stopping.clone());
        let managers = node.manager_client();
        node.tracker
            .spawn(async move { standalone.run(&managers, stopping).await });
        let assigned = watch::Sender::new(None);
        let config = SessionConfig {
            agent,
            pool,
            addr,
            managers: node.managers.clone(),
            assigned: assigned.clone(),
            clock,
            original,
        };
        node.tracker
            .spawn(session::run(config, node.stopping.clone()));
        node.tracker.spawn(introduction::follow(
            Arc::downgrade(&node),
            node.manager.subscribe(),
            node.stopping.clone(),
        ));
        node.tracker.spawn(condition::watch(
            Arc::downgrade(&node),
            node.stopping.clone(),
        ));
        node.tracker.spawn(role::follow(
            Arc::downgrade(&node),
            node.managers.subscribe(),
            assigned.subscribe(),
            node.stopping.clone(),
        ));
        Ok(node)
    }

    pub(super) fn settings(&self) -> Settings {
        self.settings
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Changes the persistent settings, on disk first.
    pub(super) fn remember(&self, change: impl FnOnce(&mut Settings)) -> anyhow::Result<()> {
        let mut settings = self.settings.lock().unwrap_or_else(PoisonError::into_inner);
        let mut changed = settings.clone();
        change(&mut changed);
        if changed != *settings {
            self.disk.save_settings(&changed)?;
            *settings = changed;
        }
        Ok(())
    }

    /// Returns the last known addresses of the managers.
    pub(super) fn known_managers(&self) -> Vec<ManagerAddr> {
        self.managers.borrow().clone()
    }

    pub(super) fn manager_client(&self) -> ManagerClient {
        ManagerClient {
            node: self.id,
            pool: self.pool.clone(),
            local: self.manager.subscribe(),
            managers: self.managers.subscribe(),
        }
    }

    /// Returns this node's gossip view.
    pub(super) fn view(&self) -> Arc<View> {
        self.membership.view().borrow().clone()
    }

    pub(super) fn identity(&self) -> Option<Arc<NodeIdentity>> {
        self.door.credentials().identity()
    }

    /// Returns the role in the current certificate.
    pub(super) fn role(&self) -> Role {
        self.identity()
            .map_or(Role::Worker, |identity| role_of(identity.role()))
    }

    pub(super) fn manager(&self) -> Option<Arc<Manager>> {
        self.manager.borrow().clone()
    }

    pub(super) fn watch_manager(&self) -> watch::Receiver<Option<Arc<Manager>>> {
        self.manager.subscribe()
    }

    /// Sets and saves the managers' addresses, for example after admission.
    pub(super) fn meet(&self, managers: Vec<ManagerAddr>) -> anyhow::Result<()> {
        self.managers.send_replace(managers.clone());
        let mut settings = self.settings.lock().unwrap_or_else(PoisonError::into_inner);
        settings.managers = managers;
        self.disk.save_settings(&settings)
    }

    /// Stops all components and releases the port. Containers keep running.
    pub(super) async fn stop(&self, deadline: Duration) {
        self.end(deadline, deadline).await;
    }

    /// Like `stop`, for a process that exits and may restart. It barely waits for connections to
    /// close, because a node that is unresponsive for five seconds loses its tasks.
    pub(super) async fn stop_to_exit(&self, deadline: Duration) {
        self.end(deadline, FAREWELL).await;
    }

    async fn end(&self, deadline: Duration, door_deadline: Duration) {
        {
            // Wait for a manager that is starting, so that it is stopped too.
            let _one_at_a_time = tokio::time::timeout(deadline, self.changing.lock()).await;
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
            tracing::warn!("tasks of the agent did not end in time");
        }
        self.door.close(door_deadline).await;
        self.tracker.close();
        if tokio::time::timeout(deadline, self.tracker.wait())
            .await
            .is_err()
        {
            tracing::warn!("tasks of the node did not end in time");
        }
    }
}
