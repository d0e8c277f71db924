//! The agent's configuration and startup.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use swarmr_io::clock::{Clock, SystemClock};
use swarmr_io::own_thread;
use swarmr_keepalived::Keepalived;
use swarmr_net::critical::SpawnCritical as _;
use swarmr_net::quic::Pool;
use swarmr_runtime::Runtime;
use swarmr_runtime::deadlines::{Bounded, Deadlines};
use swarmr_spec::{ClusterId, NodeId, TaskId, Timestamp};
use swarmr_state::assignment::Assignment;
use swarmr_state::objects::host_network::HostNetwork;
use swarmr_state::objects::level::Release;
use swarmr_state::objects::node::NodeDescription;
use tokio::sync::{mpsc, watch};

use super::{Agent, Group, Outputs};
use crate::images::{ImageCollector, ImageCopier, ImageInspector, ImageSharing, Images};
use crate::logs::RetainedLogs;
use crate::monitor;
use crate::monitor::engine::EngineMonitor;
use crate::monitor::eviction::Evictor;
use crate::monitor::resources::ResourceMonitor;
use crate::network::desired::{Paths, Underlay, restrict_to_host};
use crate::network::drift::DriftChecker;
use crate::network::floating_ips::FloatingIps;
use crate::network::gossip_health::GossipHealth;
use crate::network::health::HealthCheck;
use crate::network::health::probes::Prober;
use crate::network::progress::{Progress, Signals};
use crate::network::proxy::readiness::ReadinessMonitor;
use crate::network::proxy::{self, ProxyDriver};
use crate::network::reconciler::NetworkReconciler;
use crate::network::standalone::Tracker;
use crate::network_driver::NetworkDriver;
use crate::node::engine::{EngineState, EngineUpdate, Watcher};
use crate::node::inventory::Inventory;
use crate::store::tunnel_keys::{KeyRotator, TunnelKeys};
use crate::store::{self, Store, StoreError, Vault};
use crate::task::fence::Fence;
use crate::task::status_table::TaskStatusTable;
use crate::usage::Meter;
use crate::volumes::Volumes;
use crate::worker::Shared;
use crate::worker::limit::ConcurrencyLimit;
use crate::worker::memory::Memory;
use crate::worker::sockets::TaskSockets;
use crate::worker::storage::TaskStorage;
use crate::worker::supervisor::Supervisor;

/// Capacity of the engine event queue. The watcher blocks while it is full.
const ENGINE_QUEUE: usize = 256;
/// Maximum number of probes in progress. Each needs a thread or a process.
const CONCURRENT_PROBES: usize = 64;

/// The configuration of an agent.
#[derive(Debug, Clone)]
pub struct AgentConfig {
    pub node: NodeId,
    pub cluster: ClusterId,
    pub hostname: String,
    /// The host's network when the agent starts. Overlays that conflict with it are not installed.
    pub host_network: HostNetwork,
    /// The node's state directory. The agent stores its files in the subdirectory `agent`.
    pub state_dir: PathBuf,
    pub clock: Arc<dyn Clock>,
    pub underlay: Underlay,
    /// Whether the host supports IPv6. If not, its containers have only IPv4.
    pub ipv6: bool,
    pub deadlines: Deadlines,
    /// Host resources that the engine does not report.
    pub inventory: Inventory,
    /// Maximum number of containers that are created or started concurrently.
    pub concurrent_starts: usize,
    /// The directory for the tasks' secrets and configs. A `ramfs` is mounted on it unless it is
    /// already on a memory file system. `None` with the fake engine.
    pub memory_dir: Option<PathBuf>,
    /// The tasks' scratch volumes and subpaths. `None` with the fake engine.
    pub storage: Option<Arc<TaskStorage>>,
    /// The API sockets that replace the engine's socket in tasks that mount it. With `None`, those
    /// mounts are left unchanged.
    pub sockets: Option<Arc<TaskSockets>>,
    /// Encrypts the agent's files. `None` leaves them unencrypted.
    pub vault: Option<Arc<dyn Vault>>,
    /// Enables image transfers between nodes. With `None`, images come only from registries.
    pub images: Option<ImageSharing>,
    /// Connection pool for pulling volumes from other nodes. With `None`, this node cannot receive
    /// volumes.
    pub pool: Option<Pool>,
    /// The proxy that serves HTTP routes. With `None`, this node serves none.
    pub proxy: Option<Arc<dyn ProxyDriver>>,
    /// With `None`, this node holds no floating IP address.
    pub keepalived: Option<Keepalived>,
    /// The random ID of this daemon run: [`NodeDescription::start`].
    pub start: u64,
}

impl AgentConfig {
    /// Creates a configuration with defaults for all optional settings.
    pub fn new(node: NodeId, cluster: ClusterId, hostname: String, state_dir: PathBuf) -> Self {
        Self {
            node,
            cluster,
            hostname,
            host_network: HostNetwork::default(),
            state_dir,
            clock: Arc::new(SystemClock),
            underlay: Underlay::default(),
            ipv6: true,
            deadlines: Deadlines::default(),
            inventory: Inventory::default(),
            concurrent_starts: 16,
            memory_dir: None,
            storage: None,
            sockets: None,
            vault: None,
            images: None,
            pool: None,
            proxy: None,
            keepalived: None,
            start: 0,
        }
    }
}

impl Agent {
    /// Starts the agent, resuming the last persisted assignment without contacting a manager. Must
    /// be called in a tokio runtime.
    pub fn start(
        config: AgentConfig,
        runtime: Arc<dyn Runtime>,
        driver: Arc<dyn NetworkDriver>,
    ) -> Result<Self, StoreError> {
        let (store, persisted) = Store::open(config.state_dir.join("agent"), config.vault.clone())?;
        let known = persisted.assignment.filter(|assignment| {
            assignment.node == config.node && assignment.cluster == config.cluster
        });
        // Task records without an assignment belong to an earlier cluster membership.
        let records = match known {
            Some(_) => persisted.records,
            None => BTreeMap::new(),
        };
        let fence = Fence::new(driver.clone(), known.as_ref(), &records);
        let keys = Arc::new(KeyRotator::first(&store, config.clock.now()));
        let known = known.map(|it| Arc::new(restrict_to_host(it, config.ipv6)));
        let assignment = watch::Sender::new(known.clone());
        let statuses = TaskStatusTable::new(config.node, records);
        let work = Group::new();
        let store_group = Group::new();
        let gossip = watch::Sender::new(Arc::default());
        let paths = watch::Sender::new(Arc::default());
        let peer_updates = (gossip.subscribe(), paths.subscribe());
        let runtime: Arc<dyn Runtime> = Arc::new(Bounded::new(runtime, config.deadlines));
        let logs = Arc::new(RetainedLogs::new(
            runtime.clone(),
            statuses.clone(),
            config.clock.clone(),
            config.state_dir.join("agent/logs"),
        ));
        let volumes = Arc::new(Volumes::new(
            config.node,
            logs.clone(),
            statuses.clone(),
            config.clock.clone(),
            config.pool.clone(),
            config.state_dir.join("agent"),
            work.stop.clone(),
        ));
        logs.keep_volumes_with(&volumes);
        volumes.connect_snapshots(driver.clone(), assignment.subscribe());
        if let Some(known) = &known {
            volumes.assign_copies(known.volume_retention, &known.volumes);
        }
        let parts = Components::new(
            &config,
            runtime,
            driver,
            &assignment,
            &statuses,
            peer_updates,
            Resources {
                store: store.clone(),
                keys,
                fence: fence.clone(),
                logs: logs.clone(),
                volumes: volumes.clone(),
            },
        );
        let outputs = parts.outputs();
        let is_shutting_down = parts.readiness.is_shutting_down.clone();
        let absent_daemons = parts.readiness.absent_daemons.clone();
        let has_session = parts.readiness.has_session.clone();
        let drift_checker = parts.drift_checker(&assignment);
        store_group.tasks.spawn_critical(store::persist_loop(
            store,
            known,
            assignment.subscribe(),
            statuses.clone(),
            outputs.node_description.clone(),
            store_group.stop.clone(),
        ));
        let images = parts.supervisor.shared.images.clone();
        let collector = parts.supervisor.shared.collector.clone();
        let copier = images.clone().zip(collector.clone());
        let copier = copier.map(|(images, collector)| {
            Arc::new(ImageCopier::new(images, collector, work.stop.clone()))
        });
        let fetcher = parts.supervisor.shared.image_fetcher();
        let inspector = ImageInspector::new(fetcher, work.stop.clone());
        let standalone = parts.standalone.clone();
        let meter = Arc::new(Meter::new(
            config.clock.clone(),
            parts.supervisor.shared.runtime.clone(),
            parts.reconciler.driver.clone(),
            config.proxy.clone(),
            statuses.clone(),
            assignment.subscribe(),
            config.state_dir.clone(),
        ));
        work.tasks
            .spawn_critical(meter.clone().run(work.stop.clone()));
        work.tasks
            .spawn_critical(volumes.clone().report(outputs.node_description.clone()));
        work.tasks.spawn_critical(
            volumes
                .clone()
                .expire_deleted(outputs.node_description.clone()),
        );
        volumes.fetch_images_with(parts.supervisor.shared.image_fetcher());
        work.tasks
            .spawn_critical(volumes.clone().receive_transfers());
        work.tasks.spawn_critical(
            volumes
                .clone()
                .run_replicas(outputs.node_description.clone()),
        );
        work.tasks.spawn_critical(volumes.clone().run_backups());
        work.tasks.spawn_critical(volumes.clone().recover());
        work.spawn_until_stopped(monitor::routes::run(
            meter.clone(),
            gossip.subscribe(),
            outputs.node_description.clone(),
        ));
        let is_expelled = watch::Sender::new(false);
        parts.spawn_monitors(&config, is_expelled.subscribe(), &work);
        parts.spawn(&work);
        work.tasks
            .spawn_critical(fence.clone().run(work.stop.clone()));
        Ok(Self {
            node: config.node,
            cluster: config.cluster,
            ipv6: config.ipv6,
            assignment,
            statuses,
            gossip,
            fence,
            paths,
            outputs,
            is_shutting_down,
            absent_daemons,
            has_session,
            is_expelled,
            drift_checker,
            standalone,
            images,
            collector,
            copier,
            inspector,
            logs,
            volumes,
            meter,
            proxy: config.proxy,
            sockets: config.sockets,
            work,
            store: store_group,
        })
    }
}

/// What the agent creates before its components, which share it.
struct Resources {
    store: Store,
    keys: Arc<TunnelKeys>,
    fence: Arc<Fence>,
    logs: Arc<RetainedLogs>,
    volumes: Arc<Volumes>,
}

/// The agent's components, before they are spawned.
struct Components {
    supervisor: Supervisor,
    reconciler: NetworkReconciler,
    routes: proxy::Tracker,
    readiness: ReadinessMonitor,
    key_rotator: KeyRotator,
    watcher: Watcher,
    prober: Arc<Prober>,
    standalone: Arc<Tracker>,
    evictions: watch::Sender<BTreeMap<TaskId, String>>,
}

impl Components {
    fn new(
        config: &AgentConfig,
        runtime: Arc<dyn Runtime>,
        driver: Arc<dyn NetworkDriver>,
        assignment: &watch::Sender<Option<Arc<Assignment>>>,
        statuses: &Arc<TaskStatusTable>,
        (gossip, paths): (
            watch::Receiver<Arc<GossipHealth>>,
            watch::Receiver<Arc<Paths>>,
        ),
        resources: Resources,
    ) -> Self {
        let Resources {
            store,
            keys,
            fence,
            logs,
            volumes,
        } = resources;
        let (sender, updates) = mpsc::channel::<EngineUpdate>(ENGINE_QUEUE);
        let progress = watch::Sender::new(Progress::default());
        let (proxy, routes) = proxy::connect(config.proxy.clone(), progress.subscribe());
        let directory = config.keepalived.as_ref().map(Keepalived::directory);
        let readiness = ReadinessMonitor::new(
            &proxy,
            &routes,
            driver.clone(),
            assignment.subscribe(),
            directory,
        );
        let signals = Arc::new(Signals::default());
        let watcher = Watcher {
            cluster: config.cluster,
            inventory: config.inventory.clone(),
            runtime: runtime.clone(),
            clock: config.clock.clone(),
            updates: sender,
            state: watch::Sender::new(EngineState {
                up: false,
                epoch: 0,
                since: Timestamp::default(),
                reason: String::new(),
            }),
            node_description: watch::Sender::new(NodeDescription {
                hostname: config.hostname.clone(),
                tunnel: Some(keys.end(config.underlay.tunnel_port)),
                start: config.start,
                host_network: config.host_network.clone(),
                // Without it, the leader would take this node for an old release until the engine
                // responds, and withdraw its routes.
                release: Some(Release::of_this_program()),
                ..NodeDescription::default()
            }),
        };
        let key_rotator = KeyRotator {
            store,
            clock: config.clock.clone(),
            port: config.underlay.tunnel_port,
            assignment: assignment.subscribe(),
            keys: watch::Sender::new(keys),
            node_description: watcher.node_description.clone(),
        };
        let images = config.images.clone().map(|sharing| {
            Arc::new(Images::new(
                config.hostname.clone(),
                &config.state_dir,
                config.clock.now(),
                sharing,
                assignment.subscribe(),
            ))
        });
        let collector = images.clone().map(|images| {
            Arc::new(ImageCollector::new(
                images,
                logs.clone(),
                statuses.clone(),
                config.clock.clone(),
            ))
        });
        let evictions = watch::Sender::default();
        let supervisor = Supervisor {
            shared: Shared {
                images,
                collector,
                logs,
                evictions: evictions.subscribe(),
                credential_cache: Arc::default(),
                cluster: config.cluster,
                runtime: runtime.clone(),
                statuses: statuses.clone(),
                clock: config.clock.clone(),
                limit: Arc::new(ConcurrencyLimit::new(config.concurrent_starts.max(1))),
                probes: Arc::new(ConcurrencyLimit::new(CONCURRENT_PROBES)),
                assignment: assignment.subscribe(),
                progress: progress.subscribe(),
                drained: routes.drained.subscribe(),
                node_description: watcher.node_description.clone(),
                signals: signals.clone(),
                engine: watcher.state.subscribe(),
                memory: Arc::new(Memory::new(config.memory_dir.clone())),
                storage: config.storage.clone(),
                sockets: config.sockets.clone(),
                listen_timeout: config.deadlines.listen,
                fence,
                volumes,
            },
            assignment: assignment.subscribe(),
            kept: assignment
                .borrow()
                .as_ref()
                .map(|persisted| persisted.stamp),
            recovered_at: assignment
                .borrow()
                .as_ref()
                .and_then(|it| it.trust.recovered_at),
            engine: watcher.state.subscribe(),
            updates,
        };
        let prober = Arc::new(Prober {
            driver: driver.clone(),
            tunnel_port: config.underlay.tunnel_port,
            assignment: assignment.subscribe(),
            progress: progress.subscribe(),
            gossip: gossip.clone(),
            paths: paths.clone(),
            disrupted: statuses.disrupted(),
            reachability: watch::Sender::default(),
            node_description: watcher.node_description.subscribe(),
        });
        let (scan, scans) = watch::channel(Arc::default());
        let standalone = Arc::new(Tracker::new(
            runtime.clone(),
            assignment.subscribe(),
            progress.subscribe(),
            watcher.node_description.subscribe(),
            scan,
        ));
        let reconciler = NetworkReconciler {
            node_description: watcher.node_description.subscribe(),
            standalone: scans,
            cluster: config.cluster,
            underlay: config.underlay.clone(),
            keys: key_rotator.keys.subscribe(),
            paths,
            reachability: prober.reachability.subscribe(),
            runtime,
            driver,
            statuses: statuses.clone(),
            assignment: assignment.subscribe(),
            engine: watcher.state.subscribe(),
            gossip,
            signals,
            progress,
            proxy,
            troubles: watch::Sender::new(Vec::new()),
        };
        Self {
            supervisor,
            reconciler,
            routes,
            readiness,
            key_rotator,
            watcher,
            prober,
            standalone,
            evictions,
        }
    }

    fn outputs(&self) -> Outputs {
        Outputs {
            applied: self.routes.applied.subscribe(),
            proxy: self.routes.status.subscribe(),
            requests_in_flight: self.routes.in_flight.subscribe(),
            held_requests: self.routes.waiting.subscribe(),
            engine: self.watcher.state.subscribe(),
            node_description: self.watcher.node_description.clone(),
            troubles: self.reconciler.troubles.subscribe(),
        }
    }

    fn drift_checker(&self, assignment: &watch::Sender<Option<Arc<Assignment>>>) -> DriftChecker {
        DriftChecker {
            cluster: self.reconciler.cluster,
            runtime: self.reconciler.runtime.clone(),
            driver: self.reconciler.driver.clone(),
            assignment: assignment.subscribe(),
            signals: self.reconciler.signals.clone(),
            prober: self.prober.clone(),
        }
    }

    fn spawn_monitors(
        &self,
        config: &AgentConfig,
        is_expelled: watch::Receiver<bool>,
        group: &Group,
    ) {
        let shared = &self.supervisor.shared;
        let engine = EngineMonitor {
            runtime: shared.runtime.clone(),
            engine: shared.engine.clone(),
            statuses: shared.statuses.clone(),
            description: self.watcher.node_description.clone(),
        };
        group.spawn_until_stopped(engine.run());
        let resources = ResourceMonitor {
            assignment: shared.assignment.clone(),
            scratch_dir: shared
                .storage
                .as_ref()
                .map(|storage| storage.directory().to_owned()),
            runtime: shared.runtime.clone(),
            engine: shared.engine.clone(),
            state_dir: config.state_dir.clone(),
            description: self.watcher.node_description.clone(),
        };
        group.spawn_until_stopped(resources.run());
        let evictor = Evictor {
            logs: shared.logs.clone(),
            collector: shared.collector.clone(),
            runtime: shared.runtime.clone(),
            storage: shared.storage.clone(),
            statuses: shared.statuses.clone(),
            assignment: shared.assignment.clone(),
            description: shared.node_description.subscribe(),
            evictions: self.evictions.clone(),
        };
        group.spawn_until_stopped(evictor.run());
        if let Some(keepalived) = config.keepalived.clone() {
            let floating_ips = FloatingIps::new(
                keepalived,
                shared.assignment.clone(),
                is_expelled,
                self.readiness.verdict.subscribe(),
                self.prober.gossip.clone(),
                self.watcher.node_description.clone(),
            );
            group.spawn_until_stopped(floating_ips.run());
        }
        group
            .tasks
            .spawn_critical(shared.logs.clone().trim_periodically(group.stop.clone()));
        if let Some(collector) = shared.collector.clone() {
            group
                .tasks
                .spawn_critical(collector.run(group.stop.clone()));
        }
    }

    fn spawn(self, group: &Group) {
        let health = HealthCheck {
            prober: self.prober,
            proxy: self.routes.status.subscribe(),
            node_description: self.watcher.node_description.clone(),
            barriers: self.readiness.barriers.clone(),
        };
        group.tasks.spawn_critical(health.run(group.stop.clone()));
        group.spawn_until_stopped(self.readiness.run(self.watcher.node_description.clone()));
        // Its tables cover the tasks of the whole cluster.
        let reconciler = self.reconciler.run(group.stop.clone());
        group.tasks.spawn_critical(own_thread::run(reconciler));
        group
            .tasks
            .spawn_critical(self.routes.run(group.stop.clone()));
        group
            .tasks
            .spawn_critical(self.key_rotator.run(group.stop.clone()));
        if let Some(images) = self.supervisor.shared.images.clone() {
            group
                .tasks
                .spawn_critical(images.evict_layers(group.stop.clone()));
        }
        group
            .tasks
            .spawn_critical(self.supervisor.run(group.stop.clone()));
        group
            .tasks
            .spawn_critical(self.watcher.run(group.stop.clone()));
    }
}
