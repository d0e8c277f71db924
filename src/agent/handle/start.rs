//! How the agent is started: what it needs to know, and how its tasks are put together.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use swarmr_io::clock::{Clock, SystemClock};
use swarmr_net::quic::Pool;
use swarmr_runtime::Runtime;
use swarmr_runtime::deadlines::{Bounded, Deadlines};
use swarmr_spec::{ClusterId, NodeId, Timestamp};
use swarmr_state::assignment::{Assignment, Stamp};
use swarmr_state::objects::host_network::HostNetwork;
use swarmr_state::objects::node::NodeDescription;
use tokio::sync::{mpsc, watch};

use super::{Agent, Group, Outputs};
use crate::images::{ImageSharing, Images};
use crate::network::desired::{Paths, Underlay, spoken};
use crate::network::drift::Examiner;
use crate::network::gossip_health::GossipHealth;
use crate::network::health::HealthCheck;
use crate::network::health::probes::Prober;
use crate::network::progress::{Progress, Signals};
use crate::network::reconciler::Keeper;
use crate::network::standalone::Tracker;
use crate::network_driver::NetworkDriver;
use crate::node::engine::{EngineNews, EngineState, Watcher};
use crate::node::inventory::Inventory;
use crate::store::tunnel_keys::{KeyKeeper, TunnelKeys};
use crate::store::{self, Store, StoreError, Vault};
use crate::task::fence::Fence;
use crate::task::status_table::TaskStatusTable;
use crate::usage::Meter;
use crate::volumes::Volumes;
use crate::worker::Shared;
use crate::worker::limit::Limit;
use crate::worker::memory::Memory;
use crate::worker::sockets::TaskSockets;
use crate::worker::supervisor::Core;

/// Events of the engine that wait to be looked at; the watcher waits when they are more.
const NEWS: usize = 256;

/// What an agent needs to know.
#[derive(Debug, Clone)]
pub struct AgentConfig {
    pub node: NodeId,
    pub cluster: ClusterId,
    pub hostname: String,
    /// The host's network when the agent starts. Overlays that conflict with it are not installed.
    pub host_network: HostNetwork,
    /// The node's state directory; the agent keeps its own in `agent` below it.
    pub state_dir: PathBuf,
    pub clock: Arc<dyn Clock>,
    pub underlay: Underlay,
    /// The machine speaks IPv6. If not, its containers have IPv4 only.
    pub ipv6: bool,
    pub deadlines: Deadlines,
    /// What the machine has beyond what its engine tells.
    pub inventory: Inventory,
    /// Containers created or started at a time, at most.
    pub concurrent_starts: usize,
    /// Where secrets and configs lie as long as tasks have them; a `ramfs` is mounted there unless
    /// it lies in memory already. `None` beside an engine that only pretends.
    pub memory_dir: Option<PathBuf>,
    /// `None` leaves mounts of the engine's socket as they are.
    pub sockets: Option<Arc<TaskSockets>>,
    /// What seals the agent's files; `None` leaves them readable.
    pub vault: Option<Arc<dyn Vault>>,
    /// How images come from other nodes. `None`: only from registries.
    pub images: Option<ImageSharing>,
    /// Connections to the nodes that volumes come from. `None`: this node receives no volumes.
    pub pool: Option<Pool>,
    /// Drawn when the daemon started: [`NodeDescription::start`].
    pub start: u64,
}

impl AgentConfig {
    /// With the defaults for everything that a node need not choose.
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
            sockets: None,
            vault: None,
            images: None,
            pool: None,
            start: 0,
        }
    }
}

impl Agent {
    /// Goes on with the last assignment that this node was given, if there is one; no manager is
    /// needed. Must be called in a tokio runtime.
    pub fn start(
        config: AgentConfig,
        runtime: Arc<dyn Runtime>,
        driver: Arc<dyn NetworkDriver>,
    ) -> Result<Self, StoreError> {
        let (store, kept) = Store::open(config.state_dir.join("agent"), config.vault.clone())?;
        let known = kept.assignment.filter(|assignment| {
            assignment.node == config.node && assignment.cluster == config.cluster
        });
        // Facts without their assignment are another life's.
        let facts = match known {
            Some(_) => kept.facts,
            None => BTreeMap::new(),
        };
        let fence = Fence::new(driver.clone(), known.as_ref(), &facts);
        let keys = Arc::new(KeyKeeper::first(&store, config.clock.now()));
        let known = known.map(|it| Arc::new(spoken(it, config.ipv6)));
        let assignment = watch::Sender::new(known.clone());
        let board = TaskStatusTable::new(config.node, facts);
        let (work, storing) = (Group::new(), Group::new());
        storing.tasks.spawn(store::keep(
            store.clone(),
            known,
            assignment.subscribe(),
            board.clone(),
            storing.stop.clone(),
        ));
        let hearsay = watch::Sender::new(Arc::default());
        let paths = watch::Sender::new(Arc::default());
        let heard = (hearsay.subscribe(), paths.subscribe());
        let parts = Parts::new(
            &config,
            runtime,
            driver,
            &assignment,
            &board,
            heard,
            (store, keys, fence.clone()),
        );
        let (outputs, examiner) = (parts.outputs(), parts.examiner(&assignment));
        let images = parts.core.shared.images.clone();
        let standalone = parts.standalone.clone();
        let meter = Arc::new(Meter::new(
            config.clock.clone(),
            parts.core.shared.runtime.clone(),
            parts.keeper.driver.clone(),
            board.clone(),
            assignment.subscribe(),
            config.state_dir.clone(),
        ));
        work.tasks.spawn(meter.clone().run(work.stop.clone()));
        let volumes = Arc::new(Volumes::new(
            config.node,
            (parts.core.shared.runtime.clone(), board.clone()),
            config.pool.clone(),
            config.state_dir.join("agent"),
            work.stop.clone(),
        ));
        work.tasks
            .spawn(volumes.clone().report(outputs.machine.clone()));
        work.tasks.spawn(volumes.clone().receive_transfers());
        work.tasks.spawn(volumes.clone().recover());
        parts.spawn(&work);
        work.tasks.spawn(fence.clone().run(work.stop.clone()));
        Ok(Self {
            node: config.node,
            cluster: config.cluster,
            ipv6: config.ipv6,
            assignment,
            board,
            hearsay,
            fence,
            paths,
            outputs,
            examiner,
            standalone,
            images,
            volumes,
            meter,
            sockets: config.sockets,
            work,
            store: storing,
        })
    }
}

/// The agent's tasks before they run.
struct Parts {
    core: Core,
    keeper: Keeper,
    key_keeper: KeyKeeper,
    watcher: Watcher,
    prober: Arc<Prober>,
    standalone: Arc<Tracker>,
}

impl Parts {
    fn new(
        config: &AgentConfig,
        runtime: Arc<dyn Runtime>,
        driver: Arc<dyn NetworkDriver>,
        assignment: &watch::Sender<Option<Arc<Assignment>>>,
        board: &Arc<TaskStatusTable>,
        (hearsay, paths): (
            watch::Receiver<Arc<GossipHealth>>,
            watch::Receiver<Arc<Paths>>,
        ),
        (store, keys, fence): (Store, Arc<TunnelKeys>, Arc<Fence>),
    ) -> Self {
        let runtime: Arc<dyn Runtime> = Arc::new(Bounded::new(runtime, config.deadlines));
        let (sender, news) = mpsc::channel::<EngineNews>(NEWS);
        let progress = watch::Sender::new(Progress::default());
        let signals = Arc::new(Signals::default());
        let watcher = Watcher {
            cluster: config.cluster,
            inventory: config.inventory.clone(),
            runtime: runtime.clone(),
            clock: config.clock.clone(),
            news: sender,
            state: watch::Sender::new(EngineState {
                up: false,
                epoch: 0,
                since: Timestamp::default(),
                reason: String::new(),
            }),
            machine: watch::Sender::new(NodeDescription {
                hostname: config.hostname.clone(),
                tunnel: Some(keys.end(config.underlay.tunnel_port)),
                start: config.start,
                host_network: config.host_network.clone(),
                ..NodeDescription::default()
            }),
        };
        let key_keeper = KeyKeeper {
            store,
            clock: config.clock.clone(),
            port: config.underlay.tunnel_port,
            assignment: assignment.subscribe(),
            keys: watch::Sender::new(keys),
            machine: watcher.machine.clone(),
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
        let core = Core {
            shared: Shared {
                images,
                keyring: Arc::default(),
                cluster: config.cluster,
                runtime: runtime.clone(),
                board: board.clone(),
                clock: config.clock.clone(),
                limit: Arc::new(Limit::new(config.concurrent_starts.max(1))),
                assignment: assignment.subscribe(),
                progress: progress.subscribe(),
                machine: watcher.machine.subscribe(),
                signals: signals.clone(),
                engine: watcher.state.subscribe(),
                memory: Arc::new(Memory::new(config.memory_dir.clone())),
                sockets: config.sockets.clone(),
                listen_within: config.deadlines.listen,
                fence,
            },
            assignment: assignment.subscribe(),
            kept: assignment.borrow().as_ref().map(|kept| kept.stamp),
            engine: watcher.state.subscribe(),
            news,
        };
        let prober = Arc::new(Prober {
            driver: driver.clone(),
            tunnel_port: config.underlay.tunnel_port,
            assignment: assignment.subscribe(),
            progress: progress.subscribe(),
            hearsay: hearsay.clone(),
            machine: watcher.machine.subscribe(),
        });
        let (scan, scans) = watch::channel(Arc::default());
        let standalone = Arc::new(Tracker::new(
            runtime.clone(),
            assignment.subscribe(),
            progress.subscribe(),
            watcher.machine.subscribe(),
            scan,
        ));
        let keeper = Keeper {
            machine: watcher.machine.subscribe(),
            standalone: scans,
            cluster: config.cluster,
            underlay: config.underlay.clone(),
            keys: key_keeper.keys.subscribe(),
            paths,
            runtime,
            driver,
            board: board.clone(),
            assignment: assignment.subscribe(),
            engine: watcher.state.subscribe(),
            hearsay,
            signals,
            progress,
            applied: watch::Sender::new(Stamp::default()),
            troubles: watch::Sender::new(Vec::new()),
        };
        Self {
            core,
            keeper,
            key_keeper,
            watcher,
            prober,
            standalone,
        }
    }

    fn outputs(&self) -> Outputs {
        Outputs {
            applied: self.keeper.applied.subscribe(),
            engine: self.watcher.state.subscribe(),
            machine: self.watcher.machine.clone(),
            troubles: self.keeper.troubles.subscribe(),
        }
    }

    fn examiner(&self, assignment: &watch::Sender<Option<Arc<Assignment>>>) -> Examiner {
        Examiner {
            cluster: self.keeper.cluster,
            runtime: self.keeper.runtime.clone(),
            driver: self.keeper.driver.clone(),
            assignment: assignment.subscribe(),
            signals: self.keeper.signals.clone(),
            prober: self.prober.clone(),
        }
    }

    fn spawn(self, group: &Group) {
        let health = HealthCheck {
            prober: self.prober,
            machine: self.watcher.machine.clone(),
        };
        group.tasks.spawn(health.run(group.stop.clone()));
        group.tasks.spawn(self.keeper.run(group.stop.clone()));
        group.tasks.spawn(self.key_keeper.run(group.stop.clone()));
        if let Some(images) = self.core.shared.images.clone() {
            group.tasks.spawn(images.tidy(group.stop.clone()));
        }
        group.tasks.spawn(self.core.run(group.stop.clone()));
        group.tasks.spawn(self.watcher.run(group.stop.clone()));
    }
}
