//! Reconciles this node's networks with its assignment: first the engine network of each overlay,
//! then overlays, load balancing and DNS through the network driver.
//!
//! The reconciler is a single async task. Engine calls run concurrently with it, so that a hung
//! engine never delays the removal of a dead backend from load balancing. Task workers wait on the
//! [`Progress`] that the reconciler publishes.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarmr_net::balance::PortBinding;
use swarmr_runtime::Runtime;
use swarmr_spec::engine_network::bridge_name;
use swarmr_spec::{ClusterId, NetworkId};
use swarmr_state::assignment::{Assignment, Stamp};
use swarmr_state::objects::node::NodeDescription;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::conflicts::{refused_networks, without_refused};
use super::desired::{Paths, Underlay, desired_state, policies};
use super::engine_networks::EngineNetworks;
use super::gossip_health::{Exclusions, GossipHealth};
use super::health::peers::Reachability;
use super::idle::IdleNetworks;
use super::local_tasks::LocalTasks;
use super::lost_nodes::LostNodes;
use super::names::NameCache;
use super::path_mtu::{PathMtus, packet_size};
use super::progress::{Progress, Signals};
use super::proxy::Submitter;
use super::resolver::{self, LocalContainers};
use super::standalone::Scan;
use crate::backoff::Backoff;
use crate::network_driver::{Concern, NetworkDriver, NetworkError, NetworkProblem, NetworkWants};
use crate::node::engine::EngineState;
use crate::store::tunnel_keys::TunnelKeys;
use crate::task::status_table::TaskStatusTable;

/// Initial and maximum backoff after the desired state could not be applied.
const RETRY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));

/// The network reconciler's inputs and outputs.
pub(crate) struct NetworkReconciler {
    pub(crate) cluster: ClusterId,
    pub(crate) underlay: Underlay,
    pub(crate) keys: watch::Receiver<Arc<TunnelKeys>>,
    pub(crate) paths: watch::Receiver<Arc<Paths>>,
    pub(crate) reachability: watch::Receiver<Reachability>,
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) driver: Arc<dyn NetworkDriver>,
    pub(crate) statuses: Arc<TaskStatusTable>,
    pub(crate) assignment: watch::Receiver<Option<Arc<Assignment>>>,
    pub(crate) engine: watch::Receiver<EngineState>,
    pub(crate) gossip: watch::Receiver<Arc<GossipHealth>>,
    pub(crate) node_description: watch::Receiver<NodeDescription>,
    pub(crate) standalone: watch::Receiver<Arc<Scan>>,
    pub(crate) signals: Arc<Signals>,
    pub(crate) progress: watch::Sender<Progress>,
    pub(crate) proxy: Submitter,
    /// All current network problems, for the node's status.
    pub(crate) troubles: watch::Sender<Vec<String>>,
}

/// The known state of the data path.
struct DataPathState {
    /// The desired state that the driver last accepted.
    applied_state: Option<NetworkWants>,
    /// Networks whose bridge existed when they were applied.
    in_force: BTreeSet<NetworkId>,
    problems: BTreeMap<NetworkId, String>,
    /// Problems that are not specific to a network.
    general_problems: Vec<String>,
    unbound_ports: BTreeSet<PortBinding>,
    /// Why the driver rejected the latest desired state.
    error: Option<String>,
    backoff: Backoff,
    /// When to apply again even if nothing has changed.
    reapply_at: Option<Instant>,
    /// Assigned networks that conflict with the host, with the reasons.
    refused: BTreeMap<NetworkId, String>,
    idle: IdleNetworks,
    /// The number of the scan of standalone containers that the desired state is based on.
    scan: u64,
    /// Whether to reconcile with the kernel once the engine's networks are verified, as after an
    /// engine restart.
    reconcile: bool,
}

impl NetworkReconciler {
    pub(crate) async fn run(mut self, stop: CancellationToken) {
        let mut engine_networks =
            EngineNetworks::new(self.cluster, self.underlay.clone(), self.runtime.clone());
        let mut data_path = DataPathState {
            applied_state: None,
            in_force: BTreeSet::new(),
            problems: BTreeMap::new(),
            general_problems: Vec::new(),
            unbound_ports: BTreeSet::new(),
            error: None,
            backoff: Backoff::new(RETRY.0, RETRY.1),
            reapply_at: None,
            refused: BTreeMap::new(),
            idle: IdleNetworks::default(),
            scan: 0,
            reconcile: false,
        };
        let mut epoch = 0;
        let mut faults: Vec<String> = Vec::new();
        let mut path_mtus = PathMtus::default();
        let mut lost_nodes = LostNodes::default();
        let mut names = NameCache::default();
        let mut status_changes = self.statuses.changes();
        loop {
            let assignment = self.assignment.borrow_and_update().clone();
            status_changes.mark_unchanged();
            let tasks = LocalTasks::of(&self.statuses);
            let gossip = self.gossip.borrow_and_update().clone();
            lost_nodes.update(&gossip, Instant::now());
            let measured_paths = self.paths.borrow_and_update().clone();
            let reachability = self.reachability.borrow_and_update().clone();
            let node_description = self.node_description.borrow_and_update().clone();
            if faults != node_description.condition.network_faults {
                faults.clone_from(&node_description.condition.network_faults);
                // Only an apply shows whether a network has lost its bridge.
                data_path.reapply_at = Some(Instant::now());
            }
            let scan = self.standalone.borrow_and_update().clone();
            let assignment = assignment.as_ref();
            let assignment =
                assignment.map(|it| self.select_networks(it, &node_description, &mut data_path));
            if let Some(assignment) = &assignment {
                self.underlay.paths = path_mtus.combine(
                    assignment,
                    &measured_paths,
                    &reachability.path_limits,
                    |address| self.driver.route_mtu(address),
                );
                engine_networks.set_paths(self.underlay.paths.clone());
                self.follow_engine(&mut epoch, &mut engine_networks, &mut data_path);
                engine_networks.follow(assignment);
                // Publish early, so that workers can create containers while the data path is being
                // updated.
                self.publish(&engine_networks, &data_path, assignment, None);
                let mut exclusions = Exclusions::new(tasks.dead.clone(), &gossip, assignment);
                exclusions.add_unreachable(&reachability.unreachable);
                exclusions.add_unreachable(&assignment.routing.entry_point.blocked_nodes);
                exclusions.misrouted = reachability.misrouted;
                exclusions.unready = tasks.unready.clone();
                exclusions.abandoned = lost_nodes.abandoned(assignment);
                exclusions.engine_subnets =
                    node_description.host_network.engine_subnets().collect();
                // The proxy goes first, so that a slow kernel does not keep a dead backend in use.
                let in_force = data_path.in_force.clone();
                let broken = data_path.problems.clone();
                self.proxy
                    .submit(assignment, &exclusions, &in_force, &broken);
                let desired_networks = self.desired(
                    assignment,
                    &exclusions,
                    &node_description,
                    &tasks,
                    &scan,
                    &mut names,
                );
                let stamp = self
                    .apply(
                        &engine_networks,
                        &mut data_path,
                        assignment,
                        desired_networks,
                    )
                    .await;
                if data_path.in_force != in_force || data_path.problems != broken {
                    self.proxy.submit(
                        assignment,
                        &exclusions,
                        &data_path.in_force,
                        &data_path.problems,
                    );
                }
                if stamp.is_some() {
                    data_path.scan = scan.number;
                }
                self.publish(&engine_networks, &data_path, assignment, stamp);
            }
            let next_retry = engine_networks
                .next_retry()
                .into_iter()
                .chain(data_path.reapply_at)
                .chain(data_path.idle.next_expiry())
                .chain(lost_nodes.next_deadline())
                .min();
            let next_retry = next_retry.filter(|_| assignment.is_some());
            tokio::select! {
                () = stop.cancelled() => return,
                Ok(()) = self.assignment.changed() => {}
                () = tasks.outdated(&self.statuses) => {}
                // A network is no longer refused once a task has started on it.
                Ok(()) = status_changes.changed(), if !data_path.refused.is_empty() => {}
                Ok(()) = self.gossip.changed() => {}
                Ok(()) = self.keys.changed() => {}
                Ok(()) = self.paths.changed() => {}
                Ok(()) = self.reachability.changed() => {}
                Ok(()) = self.node_description.changed() => {}
                Ok(()) = self.standalone.changed() => {}
                Ok(()) = self.engine.changed() => {}
                () = self.proxy.external_names.changed() => {}
                () = self.signals.missing.notified() => engine_networks.verify_again(),
                () = self.signals.released.notified() => engine_networks.released(),
                () = self.signals.repair_requested.notified() => {
                    engine_networks.verify_again();
                    engine_networks.schedule_cleanup();
                    data_path.reconcile = data_path.applied_state.is_some();
                }
                () = engine_networks.progress(assignment.as_deref()) => {}
                () = at(next_retry) => {}
            }
        }
    }

    /// Returns the assignment with the networks to install: the assigned and the idle ones, except
    /// those that conflict with the host.
    fn select_networks<'a>(
        &self,
        assignment: &'a Arc<Assignment>,
        node_description: &NodeDescription,
        data_path: &mut DataPathState,
    ) -> Cow<'a, Assignment> {
        let idle = &mut data_path.idle;
        idle.update(assignment, &data_path.in_force, Instant::now());
        let extended = idle.add_to(assignment);
        data_path.refused = refused_networks(&extended, node_description, |task| {
            let record = self.statuses.record_of(task);
            record.is_some_and(|it| it.was_started() && !it.has_ended())
        });
        let refused = data_path.refused.keys().copied().collect();
        data_path
            .refused
            .retain(|network, _| !idle.remove(*network));
        without_refused(extended, &refused)
    }

    /// Verifies all networks again after the engine has been unavailable.
    fn follow_engine(
        &mut self,
        epoch: &mut u64,
        engine_networks: &mut EngineNetworks,
        data_path: &mut DataPathState,
    ) {
        let engine = self.engine.borrow_and_update().clone();
        if engine.up && engine.epoch != *epoch {
            *epoch = engine.epoch;
            engine_networks.schedule_cleanup();
            engine_networks.verify_again();
            data_path.reconcile = data_path.applied_state.is_some();
        }
    }

    /// Computes the desired state of the data path.
    fn desired(
        &mut self,
        assignment: &Assignment,
        exclusions: &Exclusions,
        node_description: &NodeDescription,
        tasks: &LocalTasks,
        scan: &Scan,
        names: &mut NameCache,
    ) -> NetworkWants {
        self.underlay.tunnel_keys = self.keys.borrow_and_update().secrets();
        self.underlay.is_behind_nat = node_description
            .host_network
            .lacks(assignment.data_path_addr);
        let mut desired = desired_state(assignment, exclusions, &self.underlay, names);
        let containers = LocalContainers {
            task_pids: tasks.pids.clone(),
            standalone: &scan.containers,
        };
        resolver::configure(&mut desired.dns, assignment, node_description, &containers);
        desired
    }

    /// Applies the desired state if needed. Returns the stamp of the assignment in effect, or
    /// `None` on failure.
    async fn apply(
        &mut self,
        engine_networks: &EngineNetworks,
        data_path: &mut DataPathState,
        assignment: &Assignment,
        desired_networks: NetworkWants,
    ) -> Option<Stamp> {
        let present = engine_networks.present();
        data_path
            .in_force
            .retain(|network| present.contains(network));
        let unchanged = data_path.applied_state.as_ref() == Some(&desired_networks);
        let is_retrying = data_path.error.is_some() || !data_path.problems.is_empty();
        let due = data_path.reapply_at.is_some_and(|at| at <= Instant::now())
            || !is_retrying && !present.is_subset(&data_path.in_force);
        let reconcile = data_path.reconcile && !engine_networks.is_verifying();
        if unchanged && !due && !reconcile {
            return data_path.error.is_none().then_some(assignment.stamp);
        }
        match self.apply_to_driver(&desired_networks, reconcile).await {
            Ok(problems) => {
                data_path.reconcile &= !reconcile;
                data_path.applied_state = Some(desired_networks);
                let encrypted = assignment.networks.iter().filter(|it| it.encrypted);
                let encrypted = encrypted.map(|it| it.id).collect();
                self.record_applied(data_path, &present, &encrypted, problems);
                Some(assignment.stamp)
            }
            Err(error) => {
                data_path.error = Some(error.to_string());
                data_path.reapply_at = Some(Instant::now() + data_path.backoff.pause());
                None
            }
        }
    }

    async fn apply_to_driver(
        &self,
        desired_networks: &NetworkWants,
        reconcile: bool,
    ) -> Result<Vec<NetworkProblem>, NetworkError> {
        let problems = self.driver.apply(desired_networks.clone()).await?;
        if reconcile {
            return self.driver.reconcile().await;
        }
        Ok(problems)
    }

    fn record_applied(
        &self,
        data_path: &mut DataPathState,
        present: &BTreeSet<NetworkId>,
        encrypted: &BTreeSet<NetworkId>,
        problems: Vec<NetworkProblem>,
    ) {
        data_path.error = None;
        data_path.problems.clear();
        data_path.general_problems.clear();
        data_path.unbound_ports.clear();
        for problem in problems {
            // A missing bridge is not a problem while the engine is still creating it.
            let concerned: Vec<_> = match &problem.concerns {
                Concern::Node => {
                    data_path.general_problems.push(problem.message);
                    continue;
                }
                Concern::Port(binding) => {
                    data_path.unbound_ports.insert(*binding);
                    data_path.general_problems.push(problem.message);
                    continue;
                }
                Concern::Bridge(bridge) => present
                    .iter()
                    .filter(|it| bridge_name(**it) == *bridge)
                    .collect(),
                Concern::Encrypted => present.intersection(encrypted).collect(),
            };
            for network in concerned {
                data_path.problems.insert(*network, problem.message.clone());
            }
        }
        data_path.in_force = present
            .iter()
            .filter(|network| !data_path.problems.contains_key(network))
            .copied()
            .collect();
        if data_path.problems.is_empty() {
            // Retry any remaining problem later: for example, another program may release a
            // published port.
            let is_incomplete = !data_path.general_problems.is_empty();
            data_path.reapply_at = is_incomplete.then(|| Instant::now() + RETRY.1);
            data_path.backoff.reset();
        } else {
            // The bridge existed and has disappeared, so have the runtime restore it.
            data_path.reapply_at = Some(Instant::now() + data_path.backoff.pause());
            self.signals.missing.notify_one();
        }
    }

    fn publish(
        &self,
        engine_networks: &EngineNetworks,
        data_path: &DataPathState,
        assignment: &Assignment,
        stamp: Option<Stamp>,
    ) {
        let mut problems = data_path.problems.clone();
        problems.extend(engine_networks.problems());
        problems.extend(data_path.refused.clone());
        self.publish_problems(data_path, &problems);
        let present = engine_networks.present();
        let in_force = data_path.in_force.intersection(&present).copied().collect();
        let applied = data_path
            .applied_state
            .as_ref()
            .filter(|_| data_path.error.is_none());
        let unprotected = policies::unprotected(assignment, applied.map(|it| &it.policies));
        let networks = assignment.networks.iter();
        let packet_sizes = networks.map(|it| (it.id, packet_size(it, &self.underlay)));
        self.progress.send_if_modified(|progress| {
            let next = Progress {
                applied: stamp.unwrap_or(progress.applied),
                apply_error: data_path.error.clone(),
                present,
                in_force,
                packet_sizes: packet_sizes.collect(),
                problems,
                refused: data_path.refused.keys().copied().collect(),
                tracked: engine_networks.tracked(),
                unprotected,
                unbound_ports: data_path.unbound_ports.clone(),
                scan: data_path.scan,
            };
            replace(progress, next)
        });
    }

    fn publish_problems(&self, data_path: &DataPathState, problems: &BTreeMap<NetworkId, String>) {
        let all = problems
            .values()
            .chain(&data_path.general_problems)
            .chain(&data_path.error);
        let next: Vec<String> = all.cloned().collect();
        self.troubles.send_if_modified(|troubles| {
            for trouble in next.iter().filter(|trouble| !troubles.contains(trouble)) {
                tracing::warn!(%trouble, "cannot apply part of the network configuration");
            }
            replace(troubles, next)
        });
    }
}

/// Stores `next`, and returns whether the value changed.
fn replace<T: PartialEq>(target: &mut T, next: T) -> bool {
    let modified = *target != next;
    *target = next;
    modified
}

async fn at(instant: Option<Instant>) {
    match instant {
        Some(instant) => tokio::time::sleep_until(instant).await,
        None => std::future::pending().await,
    }
}
