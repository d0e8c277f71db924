//! The daemon's implementation of the API's `Control` trait.

mod consensus;
mod metrics;
mod nodes;
mod upgrades;

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use swarmr_api_types::planning::{DrainPlan, DryRun, Explanation};
use swarmr_api_types::service::Assessment;
use swarmr_control::compute;
use swarmr_control::daemon::NodeRequestError;
use swarmr_control::daemon::{
    ConditionControl, Control, ImageControl, InitRequest, JoinRequest, LifecycleError,
    RestoreRequest, SlotControl, StandaloneControl,
};
use swarmr_control::node_metrics::NodeMetrics;
use swarmr_io::http::Target;
use swarmr_io::pipe::Pipe;
use swarmr_manager::Manager;
use swarmr_net::identity::{Ca, Token};
use swarmr_protocol::examination::DriftReport;
use swarmr_protocol::image::copies::StrandedImage;
use swarmr_protocol::image::{HeldImage, ImageHolder};
use swarmr_protocol::import::ImportRequest;
use swarmr_protocol::load::{HistoryQuery, LoadHistory, Loads};
use swarmr_protocol::logs::{LogFilter, RetainedLog};
use swarmr_protocol::slot::{SlotRequest, SlotResponse};
use swarmr_protocol::status::{
    Consensus, FailingLoop, Lag, LocalNodeState, ProposeError, Unavailable,
};
use swarmr_protocol::upgrade::{ArtifactChunk, DaemonHealth, UpgradeReport, UpgradeStep};
use swarmr_protocol::volume::{DeletionRequest, HeldVolume};
use swarmr_spec::import::ComposeProject;
use swarmr_spec::{NodeId, Role, ServiceId, ServiceSpec, TaskId, Timestamp, UnlockKey};
use swarmr_state::assignment::Assignment;
use swarmr_state::objects::condition::Condition;
use swarmr_state::objects::protection::FailoverPlan;
use swarmr_state::objects::registry::Credential;
use swarmr_state::{Op, Origin, Rejected, Reply, Service, State};
use tokio::sync::watch;
use tokio_util::context::TokioContext;

use crate::Daemon;
use crate::node::Node;
use crate::peers::attachments::Attachments;
use crate::peers::engines;
use crate::storage::audit_log;

/// How long a request waits for the manager to start on a node with the manager role.
const MANAGER_START_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(1_800);

impl Daemon {
    /// Makes the tasks and sockets that `work` creates belong to the node's runtime instead of the
    /// caller's. Needed by everything that starts the node or may dial a connection for Raft.
    fn in_node_runtime<F: Future>(&self, work: F) -> TokioContext<F> {
        TokioContext::new(work, self.runtime.clone())
    }

    /// Like `in_node_runtime`, for work that also writes files. If it blocked within the node's
    /// runtime, tokio would move the API's other tasks to one of that runtime's threads, where they
    /// would keep the priority of heartbeats.
    async fn change_node<F: Future>(&self, work: F) -> F::Output {
        let mut work = pin!(self.in_node_runtime(work));
        poll_fn(|context| compute::in_place(|| work.as_mut().poll(context))).await
    }

    /// Returns the running node, or an error if this host is not in a cluster.
    fn local_node(&self) -> Result<Arc<Node>, String> {
        let local_node = self.node.borrow().clone();
        local_node.ok_or_else(|| Unavailable::NotInCluster.to_string())
    }

    fn manager(&self) -> Result<Arc<Manager>, Unavailable> {
        let node = self.node.borrow().clone();
        match node {
            None if self.is_locked() => Err(Unavailable::Locked),
            None => Err(Unavailable::NotInCluster),
            // A demoted node's manager runs until it has left the Raft group, but serves no
            // clients.
            Some(node) => match node.manager() {
                Some(manager) if node.role() == Role::Manager => Ok(manager),
                _ if node.role() == Role::Manager => Err(Unavailable::NoQuorum(
                    "this node is being promoted to manager: retry in a moment".to_owned(),
                )),
                _ => Err(Unavailable::NotManager),
            },
        }
    }

    /// Like `manager`, but waits briefly. The manager restarts when the cluster version is raised,
    /// and clients should not notice that.
    async fn wait_for_manager(&self) -> Result<Arc<Manager>, Unavailable> {
        if let Ok(manager) = self.manager() {
            return Ok(manager);
        }
        let node = self.node.borrow().clone();
        if let Some(node) = node.filter(|node| node.role() == Role::Manager) {
            let mut manager = node.watch_manager();
            let started = manager.wait_for(Option::is_some);
            let _ = tokio::time::timeout(MANAGER_START_TIMEOUT, started).await;
        }
        self.manager()
    }
}

#[async_trait]
impl Control for Daemon {
    fn standing(&self) -> LocalNodeState {
        let node = self.node.borrow().clone();
        let Some(node) = node else {
            return if self.is_locked() {
                LocalNodeState::Locked
            } else if let Some(of) = self.original() {
                LocalNodeState::Twin { of }
            } else if self.lifecycle.try_read().is_ok() {
                LocalNodeState::Inactive
            } else {
                LocalNodeState::Pending
            };
        };
        let settings = node.settings();
        LocalNodeState::Member {
            node: node.id,
            cluster: node.cluster,
            role: node.role(),
            addr: settings.advertise.to_string(),
            managers: settings
                .managers
                .into_iter()
                .map(|manager| (manager.node, manager.addr))
                .collect(),
        }
    }

    fn member(&self) -> Option<(NodeId, Role)> {
        let node = self.node.borrow().clone()?;
        Some((node.id, node.role()))
    }

    fn listen_ip(&self) -> Option<IpAddr> {
        let node = self.node.borrow().clone()?;
        Some(node.settings().listen.ip())
    }

    fn certificate_directory(&self) -> Option<PathBuf> {
        Some(self.disk.tls())
    }

    fn local_state(&self) -> Arc<State> {
        self.manager()
            .map(|manager| manager.state())
            .unwrap_or_default()
    }

    fn watch_state(&self) -> watch::Receiver<Arc<State>> {
        self.states.subscribe()
    }

    fn states_since(&self, index: u64) -> Option<Vec<Arc<State>>> {
        self.manager().ok()?.states_since(index)
    }

    async fn read(&self) -> Result<Arc<State>, Unavailable> {
        let manager = self.wait_for_manager().await?;
        let result = self.in_node_runtime(manager.store().read()).await;
        if !matches!(result, Err(Unavailable::NotManager)) {
            return result;
        }
        // The manager stopped during the read, perhaps only to restart.
        drop(manager);
        let manager = self.wait_for_manager().await?;
        self.in_node_runtime(manager.store().read()).await
    }

    fn lag(&self) -> Lag {
        let Ok(manager) = self.manager() else {
            return Lag::default();
        };
        let raft = manager.store().raft();
        let status = raft.status();
        let known = status.committed.unwrap_or(0);
        let applied = status.applied.unwrap_or(0);
        Lag {
            silence: raft.last_contact().map(|at| at.elapsed()),
            changes: known.saturating_sub(applied),
        }
    }

    async fn written_trail(&self) -> Result<String, String> {
        let folder = self.disk.audit();
        let read = tokio::task::spawn_blocking(move || audit_log::read(&folder)).await;
        let read = read.map_err(|error| error.to_string())?;
        read.map_err(|error| format!("{error:#}"))
    }

    async fn propose(&self, op: Op, origin: Option<Origin>) -> Result<Reply, ProposeError> {
        let is_about_lock = matches!(op, Op::UpdateCluster { .. });
        let manager = self.wait_for_manager().await?;
        if let Op::UpdateCluster { spec, .. } = &op {
            let state = manager.state();
            let check = self
                .engine
                .check_floating_ips_unused(spec.entry_point(), &state);
            if let Err(rejected) = check.await {
                return Ok(Reply::Rejected(rejected));
            }
        }
        let reply = self
            .in_node_runtime(manager.store().propose(op, origin))
            .await?;
        // If the update enabled autolock, lock this manager's keys before replying, because the
        // client may power this host off right afterwards.
        if is_about_lock
            && let Some(node) = self.node.borrow().clone()
            && let Err(error) = node.sync_autolock()
        {
            tracing::error!(
                error = format!("{error:#}"),
                "cannot lock this manager's keys"
            );
        }
        Ok(reply)
    }

    async fn init(&self, request: InitRequest) -> Result<NodeId, LifecycleError> {
        let is_member = self.node.borrow().is_some();
        if request.force_new_cluster && is_member {
            self.change_node(self.recover_cluster(&request)).await
        } else {
            self.change_node(self.init_cluster(request)).await
        }
    }

    async fn join(&self, request: JoinRequest) -> Result<NodeId, LifecycleError> {
        self.change_node(self.join_cluster(request)).await
    }

    async fn leave(&self, force: bool) -> Result<(), LifecycleError> {
        self.change_node(self.leave_cluster(force)).await
    }

    async fn restore(&self, request: RestoreRequest) -> Result<NodeId, LifecycleError> {
        self.change_node(self.restore_cluster(request)).await
    }

    fn has_lost_state(&self) -> bool {
        self.disk.is_lost()
    }

    async fn unlock(&self, key: UnlockKey) -> Result<(), LifecycleError> {
        self.change_node(self.unlock_cluster(key)).await
    }

    async fn hand_over(&self, to: NodeId) -> Result<(), Unavailable> {
        self.in_node_runtime(self.manager()?.store().hand_over(to))
            .await
    }

    fn fresh_token(&self) -> Result<String, Unavailable> {
        let state = self.manager()?.state();
        let cluster = state.cluster().ok_or(Unavailable::NotInCluster)?;
        let authority = Ca::from_pem(&cluster.authority.root_pem, &cluster.authority.key_pem)
            .map_err(|error| Unavailable::NoQuorum(error.to_string()))?;
        Ok(Token::generate(authority.digest()).to_string())
    }

    fn fresh_id(&self) -> u128 {
        crate::node::fresh_id()
    }

    fn now(&self) -> Timestamp {
        self.clock.now()
    }

    fn cluster_time(&self, state: &State) -> Timestamp {
        let manager = self.manager();
        manager.map_or_else(|_| self.now(), |it| it.store().cluster_time(state))
    }

    fn explain(&self, state: &State, service: &Service) -> Explanation {
        swarmr_preview::explain(state, service, self.cluster_time(state))
    }

    fn current_tasks(&self, state: &State, service: &Service) -> BTreeSet<TaskId> {
        swarmr_plan::current_tasks(state, service.id, self.cluster_time(state))
    }

    fn assess(&self, state: &State, service: &Service) -> Option<Assessment> {
        swarmr_preview::assess(state, service, self.cluster_time(state))
    }

    fn eligible_nodes(&self, state: &State, spec: &ServiceSpec) -> BTreeSet<NodeId> {
        swarmr_plan::eligible_nodes(state, spec)
    }

    fn rehearse(
        &self,
        state: &State,
        op: Op,
        service: (ServiceId, &str),
    ) -> Result<DryRun, Rejected> {
        swarmr_preview::dry_run(state, op, service, self.cluster_time(state))
    }

    fn rehearse_drain(
        &self,
        state: &State,
        node: &swarmr_state::Node,
        limit: Option<swarmr_spec::Nanos>,
    ) -> Result<DrainPlan, Rejected> {
        swarmr_preview::dry_run_drain(state, node, limit, self.cluster_time(state))
    }

    async fn examine(&self, node: NodeId, addr: &str, mend: bool) -> Result<DriftReport, String> {
        let local_node = self.local_node()?;
        nodes::examine(&local_node, node, addr, mend).await
    }

    fn is_alongside_swarm(&self) -> bool {
        self.is_alongside_swarm
    }

    fn assignment(&self) -> Option<Arc<Assignment>> {
        self.local_node().ok()?.agent.assignment()
    }

    fn standalone(&self) -> Option<Arc<dyn StandaloneControl>> {
        let node = self.local_node().ok()?;
        Some(Arc::new(Attachments {
            tracker: node.agent.standalone().clone(),
            managers: node.manager_client(),
        }))
    }

    async fn images(&self, node: NodeId, addr: &str) -> Result<Vec<HeldImage>, String> {
        let local_node = self.local_node()?;
        nodes::images(&local_node, node, addr).await
    }

    async fn image_holders(&self, reference: &str) -> Vec<ImageHolder> {
        match self.local_node() {
            Ok(local_node) => local_node.agent.image_holders(reference).await,
            Err(_) => Vec::new(),
        }
    }

    fn slots(&self) -> &dyn SlotControl {
        self
    }

    async fn may_pull(&self, reference: &str, credentials: Vec<Credential>) -> bool {
        match self.local_node() {
            Ok(local_node) => local_node.agent.may_pull(reference, credentials).await,
            Err(_) => false,
        }
    }

    fn built_images(&self) -> &dyn ImageControl {
        self
    }

    async fn missing_paths(
        &self,
        node: NodeId,
        addr: &str,
        paths: Vec<String>,
    ) -> Result<Vec<String>, String> {
        let local_node = self.local_node()?;
        nodes::missing_paths(&local_node, node, addr, paths).await
    }

    async fn remove_image(&self, node: NodeId, addr: &str, image: &str) -> Result<(), String> {
        let local_node = self.local_node()?;
        nodes::remove_image(&local_node, node, addr, image).await
    }

    async fn prune_images(
        &self,
        node: &swarmr_state::Node,
        dry_run: bool,
    ) -> Result<Vec<HeldImage>, NodeRequestError> {
        let local_node = self.local_node().map_err(NodeRequestError::new)?;
        nodes::prune_images(&local_node, node, dry_run).await
    }

    async fn import(
        &self,
        node: &swarmr_state::Node,
        request: ImportRequest,
        time_limit: std::time::Duration,
    ) -> Result<ComposeProject, NodeRequestError> {
        let local_node = self.local_node().map_err(NodeRequestError::new)?;
        nodes::import(&local_node, node, request, time_limit).await
    }

    async fn retained_logs(
        &self,
        node: &swarmr_state::Node,
        filter: LogFilter,
    ) -> Result<Vec<RetainedLog>, NodeRequestError> {
        let local_node = self.local_node().map_err(NodeRequestError::new)?;
        nodes::retained_logs(&local_node, node, filter).await
    }

    async fn retained_log_part(
        &self,
        node: &swarmr_state::Node,
        container: String,
        number: u32,
    ) -> Result<Bytes, NodeRequestError> {
        let local_node = self.local_node().map_err(NodeRequestError::new)?;
        nodes::retained_log_part(&local_node, node, container, number).await
    }

    async fn upgrade_node(
        &self,
        node: &swarmr_state::Node,
        step: UpgradeStep,
    ) -> Result<UpgradeReport, NodeRequestError> {
        let local_node = self.local_node().map_err(NodeRequestError::new)?;
        self.in_node_runtime(upgrades::step(&local_node, node, step))
            .await
    }

    async fn store_artifact(&self, chunk: ArtifactChunk) -> Result<(), NodeRequestError> {
        let stored = self.upgrades.store_chunk(chunk).await;
        stored.map_err(upgrades::with_causes)
    }

    fn health(&self) -> DaemonHealth {
        upgrades::health(self.local_node().ok().as_deref())
    }

    async fn volumes_of(&self, node: NodeId) -> Result<Vec<HeldVolume>, String> {
        let local_node = self.local_node()?;
        nodes::volumes_of(&local_node, &self.local_state(), node).await
    }

    async fn remove_volume(&self, node: NodeId, name: &str) -> Result<(), String> {
        let local_node = self.local_node()?;
        nodes::remove_volume(&local_node, &self.local_state(), node, name).await
    }

    async fn volume_deletion(&self, node: NodeId, request: DeletionRequest) -> Result<(), String> {
        let local_node = self.local_node()?;
        nodes::volume_deletion(&local_node, &self.local_state(), node, request).await
    }

    fn managed_volumes(&self) -> BTreeSet<String> {
        let Ok(local_node) = self.local_node() else {
            return BTreeSet::new();
        };
        let assigned = local_node.agent.volume_service().assigned_names();
        let volumes = local_node.agent.describe().volumes.into_iter().flatten();
        // After a restore of the cluster, a copy can have a record although the state does not know it.
        volumes
            .filter(|it| it.record.is_some() || assigned.contains(&it.name))
            .map(|it| it.name)
            .collect()
    }

    fn protected_volumes(&self) -> BTreeMap<String, String> {
        let local_node = self.local_node();
        local_node
            .map(|node| node.agent.volume_service().protected())
            .unwrap_or_default()
    }

    fn check_move(&self, state: &State, name: &str, to: NodeId) -> Result<(), Rejected> {
        swarmr_plan::check_move(state, name, to, self.cluster_time(state))
    }

    fn check_failover(&self, state: &State, plan: &FailoverPlan) -> Result<(), Rejected> {
        swarmr_plan::check_failover(state, plan, self.cluster_time(state))
    }

    async fn reach_volumes(&self, node: NodeId) -> Result<Pipe, String> {
        let local_node = self.local_node()?;
        nodes::reach_volumes(&local_node, &self.local_state(), node).await
    }

    async fn loads(&self, nodes: &[NodeId]) -> Result<Loads, Unavailable> {
        Ok(self.manager()?.loads().of(nodes).await)
    }

    async fn scaling(&self, state: &State, service: &Service) -> Vec<String> {
        let Ok(manager) = self.manager() else {
            return Vec::new();
        };
        if service.spec.autoscale().is_none() {
            return Vec::new();
        }
        let measured = manager.loads().of_tasks(state, &[service.id]).await;
        swarmr_preview::scaling(state, service, &measured, self.cluster_time(state))
    }

    async fn load_history(
        &self,
        node: NodeId,
        addr: &str,
        query: HistoryQuery,
    ) -> Result<LoadHistory, String> {
        let local_node = self.local_node()?;
        nodes::load_history(&local_node, node, addr, query).await
    }

    async fn wake_for_command(&self, container: &str) {
        if let Ok(local_node) = self.local_node() {
            local_node.agent.wake_for_command(container).await;
        }
    }

    async fn reach_engine(&self, node: NodeId, addr: &str) -> Result<Pipe, String> {
        let local_node = self.local_node()?;
        engines::open(&local_node.pool, node, addr).await
    }

    fn autopilot(&self, state: &State) -> Option<String> {
        let consensus = self.consensus();
        let voters = swarmr_plan::Voters {
            nodes: consensus.voters,
            leader: consensus.leader,
        };
        let decision = swarmr_plan::choose_managers(state, &voters, self.cluster_time(state));
        decision.map(|decision| decision.to_string())
    }

    fn conditions(&self) -> &dyn ConditionControl {
        self
    }

    fn failing_loops(&self) -> Vec<FailingLoop> {
        let manager = self.manager();
        manager.map(|it| it.failing_loops()).unwrap_or_default()
    }

    async fn figures(&self) -> NodeMetrics {
        self.gather_metrics().await
    }

    fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics
    }

    fn election_timeout(&self) -> Option<std::time::Duration> {
        Some(self.manager().ok()?.store().raft().timing().lease)
    }

    fn traces(&self) -> Option<Target> {
        self.traces.clone()
    }

    fn certificate_trouble(&self) -> Option<String> {
        let node = self.node.borrow().clone()?;
        let certificate = node.agent.describe().certificate?;
        Some(certificate.trouble).filter(|trouble| !trouble.is_empty())
    }

    fn consensus(&self) -> Consensus {
        let manager = self.manager();
        manager.map(|it| consensus::of(&it)).unwrap_or_default()
    }
}

#[async_trait]
impl ImageControl for Daemon {
    fn shares_images(&self) -> bool {
        self.local_node()
            .is_ok_and(|node| node.agent.shares_images())
    }

    async fn image_archive(
        &self,
        source: &ImageHolder,
        holders: &[ImageHolder],
    ) -> std::io::Result<std::fs::File> {
        let local_node = self.local_node().map_err(std::io::Error::other)?;
        let archives = local_node.agent.image_archives()?;
        archives.write(source, holders).await
    }

    async fn restore_image(&self, state: &State, reference: &str) {
        if let Ok(local_node) = self.local_node() {
            drop(Box::pin(local_node.restore_image(state, reference)).await);
        }
    }

    async fn is_reachable(&self, node: &swarmr_state::Node) -> bool {
        match self.local_node() {
            Ok(local_node) => local_node.is_reachable(node.id, &node.addr).await,
            Err(_) => false,
        }
    }

    async fn prepare_build(&self, node: &swarmr_state::Node, name: &str) {
        if let Ok(local_node) = self.local_node() {
            nodes::prepare_build(&local_node, node, name).await;
        }
    }

    async fn copy_build(
        &self,
        reference: &str,
        namespace: &str,
        progress: watch::Sender<String>,
    ) -> Result<(), NodeRequestError> {
        let local_node = self.local_node().map_err(NodeRequestError::new)?;
        let copied = local_node.copy_build(reference, namespace, progress).await;
        copied.map_err(NodeRequestError::new)
    }

    async fn hand_over_images(&self, node: NodeId) -> Result<Vec<StrandedImage>, NodeRequestError> {
        let local_node = self.local_node().map_err(NodeRequestError::new)?;
        let stranded = local_node.hand_over_images(node).await;
        stranded.map_err(NodeRequestError::new)
    }
}

#[async_trait]
impl SlotControl for Daemon {
    async fn ask(
        &self,
        node: &swarmr_state::Node,
        request: SlotRequest,
    ) -> Result<SlotResponse, NodeRequestError> {
        let local_node = self.local_node().map_err(NodeRequestError::new)?;
        nodes::slots(&local_node, node, request).await
    }
}

impl ConditionControl for Daemon {
    fn record_attempt(&self, activity: &str, error: Option<&str>) {
        if let Some(node) = self.node.borrow().as_ref() {
            node.agent.record_attempt(activity, error);
        }
    }

    fn condition(&self) -> Condition {
        let node = self.node.borrow().clone();
        node.map(|node| node.agent.describe().condition)
            .unwrap_or_default()
    }
}
