//! An in-memory implementation of the daemon interface that the API calls.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use swarmr_api_types::doctor::DriftReport;
use swarmr_api_types::planning::{DrainPlan, DryRun, Explanation};
use swarmr_api_types::service::Assessment;
use swarmr_control::daemon::ImageControl;
use swarmr_control::daemon::{Control, InitRequest, JoinRequest, LifecycleError, RestoreRequest};
use swarmr_io::pipe::Pipe;
use swarmr_protocol::image::{HeldImage, ImageHolder};
use swarmr_protocol::load::{HistoryQuery, LoadHistory, Loads, Subject};
use swarmr_protocol::status::{Consensus, Lag, LocalNodeState, ProposeError, Unavailable};
use swarmr_protocol::volume::HeldVolume;
use swarmr_spec::{ClusterId, NetworkId, NodeId, Role, ServiceId, TaskId, Timestamp, UnlockKey};
use swarmr_state::objects::cluster::Authority;
use swarmr_state::objects::protection::FailoverPlan;
use swarmr_state::{Op, Origin, Rejected, Reply, Service, State};
use tokio::sync::watch;

use super::{FakeControl, WORKER_TOKEN, lock};

#[async_trait]
impl ImageControl for FakeControl {
    async fn is_reachable(&self, node: &swarmr_state::Node) -> bool {
        !lock(&self.frozen).contains(&node.id)
    }
}

#[async_trait]
impl Control for FakeControl {
    fn built_images(&self) -> &dyn ImageControl {
        self
    }

    async fn examine(
        &self,
        _node: NodeId,
        _addr: &str,
        _mend: bool,
    ) -> Result<DriftReport, String> {
        Ok(DriftReport::default())
    }

    async fn reach_engine(&self, node: NodeId, _addr: &str) -> Result<Pipe, String> {
        let proxy = lock(&self.proxies).get(&node).cloned();
        let proxy = proxy.ok_or("peer is offline")?;
        let (ours, theirs) = tokio::io::duplex(4096);
        tokio::spawn(async move { proxy.serve(theirs).await });
        Ok(Box::new(ours))
    }

    async fn images(&self, node: NodeId, _addr: &str) -> Result<Vec<HeldImage>, String> {
        let images = lock(&self.images).get(&node).cloned();
        images.ok_or_else(|| "no answer".to_owned())
    }

    async fn image_holders(&self, reference: &str) -> Vec<ImageHolder> {
        let digest = swarmr_spec::image::digest(reference);
        let mut holders = lock(&self.holders).clone();
        holders
            .retain(|(tag, holder)| digest.map_or(tag == reference, |it| holder.is_known_as(it)));
        holders.into_iter().map(|(_, holder)| holder).collect()
    }

    async fn missing_paths(
        &self,
        node: NodeId,
        _addr: &str,
        mut paths: Vec<String>,
    ) -> Result<Vec<String>, String> {
        let existing = lock(&self.paths).get(&node).cloned();
        match existing {
            Some(existing) => paths.retain(|path| !existing.contains(path)),
            None => std::future::pending().await,
        }
        Ok(paths)
    }

    async fn loads(&self, nodes: &[NodeId]) -> Result<Loads, Unavailable> {
        let known = lock(&self.loads);
        let mut loads = Loads::default();
        for node in nodes {
            match known.get(node) {
                Some(load) => drop(loads.nodes.insert(*node, Arc::new(load.clone()))),
                None => drop(loads.missing.insert(*node, "no answer".to_owned())),
            }
        }
        Ok(loads)
    }

    /// Returns a single step with the current usage.
    async fn load_history(
        &self,
        node: NodeId,
        _addr: &str,
        query: HistoryQuery,
    ) -> Result<LoadHistory, String> {
        let load = lock(&self.loads).get(&node).cloned().ok_or("no answer")?;
        let mut history = LoadHistory {
            since: query.since,
            step_s: query.step_s,
            steps: vec![Default::default()],
            routes: Vec::new(),
        };
        if let Subject::Requests(service) = query.of {
            let routes = lock(&self.requests).get(&service).cloned();
            history.routes = routes.unwrap_or_default();
        }
        let tasks = load.tasks.iter().filter(|load| match query.of {
            Subject::Node | Subject::Requests(_) => false,
            Subject::Service(service) => load.task.family() == service.family(),
            Subject::Task(task) => load.task == task,
        });
        tasks.for_each(|load| history.steps[0].add(&load.usage));
        let routes = load.routes.iter();
        for route in routes.filter(|route| query.of == Subject::Service(route.service)) {
            *history.steps[0].requests_per_s.get_or_insert(0.0) += route.traffic.requests_per_s;
        }
        if query.of == Subject::Node {
            history.steps[0].add(&load.usage);
        }
        Ok(history)
    }

    async fn remove_image(&self, node: NodeId, _addr: &str, image: &str) -> Result<(), String> {
        let mut images = lock(&self.images);
        let existing = images.entry(node).or_default();
        if existing
            .iter()
            .any(|existing| existing.names.contains(&"used:1".to_owned()))
        {
            return Err("a container has it".to_owned());
        }
        existing.retain(|existing| !existing.names.iter().any(|name| name == image));
        Ok(())
    }

    async fn volumes_of(&self, node: NodeId) -> Result<Vec<HeldVolume>, String> {
        let volumes = lock(&self.volumes).get(&node).cloned();
        volumes.ok_or_else(|| "no answer".to_owned())
    }

    async fn remove_volume(&self, node: NodeId, name: &str) -> Result<(), String> {
        let mut volumes = lock(&self.volumes);
        let existing = volumes.get_mut(&node).ok_or("no answer")?;
        let named = existing.iter().filter(|volume| volume.name == name);
        if let Some(user) = named.flat_map(|it| &it.containers).find(|it| it.running) {
            return Err(format!(
                "volume {name} is in use by container {}",
                user.name
            ));
        }
        existing.retain(|volume| volume.name != name);
        Ok(())
    }

    fn standing(&self) -> LocalNodeState {
        lock(&self.standing).clone()
    }

    fn listen_ip(&self) -> Option<IpAddr> {
        Some(Ipv4Addr::LOCALHOST.into())
    }

    fn local_state(&self) -> Arc<State> {
        let stale = lock(&self.faults.stale_state).clone();
        stale.unwrap_or_else(|| self.state())
    }

    fn watch_state(&self) -> watch::Receiver<Arc<State>> {
        self.publisher.subscribe()
    }

    async fn read(&self) -> Result<Arc<State>, Unavailable> {
        assert!(
            !self.faults.panics.load(Ordering::Relaxed),
            "injected panic"
        );
        match self.standing() {
            LocalNodeState::Member {
                role: Role::Worker, ..
            } => Err(Unavailable::NotManager),
            LocalNodeState::Member { .. } if self.faults.no_quorum.load(Ordering::Relaxed) => Err(
                Unavailable::NoQuorum("no quorum: 1 of 3 managers answer".to_owned()),
            ),
            LocalNodeState::Member { .. } => Ok(self.state()),
            LocalNodeState::Locked => Err(Unavailable::Locked),
            LocalNodeState::Inactive | LocalNodeState::Pending | LocalNodeState::Twin { .. } => {
                Err(Unavailable::NotInCluster)
            }
        }
    }

    fn lag(&self) -> Lag {
        Lag {
            silence: Some(Duration::from_secs(12)),
            changes: 3,
        }
    }

    async fn written_trail(&self) -> Result<String, String> {
        Ok(lock(&self.written_trail).clone())
    }

    async fn propose(&self, op: Op, origin: Option<Origin>) -> Result<Reply, ProposeError> {
        self.read().await?;
        let lost = || ProposeError::Unknown("the leader was lost".to_owned());
        if self.faults.unknown.load(Ordering::Relaxed) {
            return Err(lost());
        }
        let concurrent = lock(&self.faults.concurrent_write).take();
        if let Some(concurrent) = concurrent {
            self.apply(concurrent);
        }
        let reply = self.try_apply(op, origin);
        if self.faults.responses_lost.load(Ordering::Relaxed) {
            Err(lost())
        } else {
            Ok(reply)
        }
    }

    async fn init(&self, request: InitRequest) -> Result<NodeId, LifecycleError> {
        if self.standing() != LocalNodeState::Inactive {
            return Err(LifecycleError::AlreadyMember);
        }
        let node = NodeId::from_bits(self.fresh_id());
        self.init_cluster(
            ClusterId::from_bits(self.fresh_id()),
            node,
            NetworkId::from_bits(self.fresh_id()),
            Authority {
                root_pem: String::new(),
                key_pem: String::new(),
            },
            request.spec,
        );
        Ok(node)
    }

    async fn join(&self, request: JoinRequest) -> Result<NodeId, LifecycleError> {
        if self.standing() != LocalNodeState::Inactive {
            return Err(LifecycleError::AlreadyMember);
        }
        if request.token != WORKER_TOKEN {
            return Err(LifecycleError::Denied(
                "the join token was refused".to_owned(),
            ));
        }
        Err(LifecycleError::Unreachable(format!(
            "no response from {}",
            request.remote_addrs.join(", ")
        )))
    }

    async fn restore(&self, request: RestoreRequest) -> Result<NodeId, LifecycleError> {
        let manager = request.state.nodes().find(|node| node.is_manager());
        let id = manager.map(|node| node.id).unwrap();
        self.publisher.send_replace(Arc::new(request.state));
        Ok(id)
    }

    async fn hand_over(&self, to: NodeId) -> Result<(), Unavailable> {
        lock(&self.consensus).leader = Some(to);
        Ok(())
    }

    async fn leave(&self, force: bool) -> Result<(), LifecycleError> {
        match self.standing() {
            LocalNodeState::Inactive => Err(LifecycleError::NotMember),
            _ if !force => Err(LifecycleError::Unsafe(
                "this is the last manager: leaving ends the cluster; use --force".to_owned(),
            )),
            _ => {
                self.set_local_node_state(LocalNodeState::Inactive);
                Ok(())
            }
        }
    }

    async fn unlock(&self, _: UnlockKey) -> Result<(), LifecycleError> {
        Err(LifecycleError::WrongKey)
    }

    fn fresh_token(&self) -> Result<String, Unavailable> {
        Ok(format!("SWMTKN-1-fresh-{}", self.fresh_id()))
    }

    /// Spreads IDs over the whole range, so that they differ in their first character too.
    fn fresh_id(&self) -> u128 {
        let ordinal = u128::from(self.ids.fetch_add(1, Ordering::Relaxed));
        ordinal.wrapping_mul(0x9E37_79B9_7F4A_7C15_F39C_C060_5CED_C835)
    }

    fn now(&self) -> Timestamp {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        Timestamp(i64::try_from(since_epoch.as_nanos()).unwrap())
    }

    fn check_failover(&self, state: &State, plan: &FailoverPlan) -> Result<(), Rejected> {
        swarmr_plan::check_failover(state, plan, self.now())
    }

    fn explain(&self, state: &State, service: &Service) -> Explanation {
        swarmr_preview::explain(state, service, self.now())
    }

    fn current_tasks(&self, state: &State, service: &Service) -> BTreeSet<TaskId> {
        swarmr_plan::current_tasks(state, service.id, self.now())
    }

    fn assess(&self, state: &State, service: &Service) -> Option<Assessment> {
        swarmr_preview::assess(state, service, self.now())
    }

    fn rehearse(
        &self,
        state: &State,
        op: Op,
        service: (ServiceId, &str),
    ) -> Result<DryRun, Rejected> {
        swarmr_preview::dry_run(state, op, service, self.now())
    }

    fn rehearse_drain(
        &self,
        state: &State,
        node: &swarmr_state::Node,
        limit: Option<swarmr_spec::Nanos>,
    ) -> Result<DrainPlan, Rejected> {
        swarmr_preview::dry_run_drain(state, node, limit, self.now())
    }

    fn consensus(&self) -> Consensus {
        lock(&self.consensus).clone()
    }
}
