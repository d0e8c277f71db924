//! The host's container engine (Docker or the fake one) and its data path.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use futures::future::join_all;
use swarmr_agent::{
    Agent, AgentConfig, FakeNetworkDriver, ImageSharing, Inventory, NetDriver, NetworkDriver,
    TaskSockets, TaskStorage, clear_memory, described_volumes, remove_everything,
};
use swarmr_io::clock::boot_id;
use swarmr_io::engine_address::EngineAddress;
use swarmr_keepalived::{Keepalived, find_neighbour};
use swarmr_net::balance::EngineRulesCache;
use swarmr_net::datapath::DataPath;
use swarmr_net::quic::Pool;
use swarmr_proxy::process::Client as ProxyClient;
use swarmr_runtime::Runtime;
use swarmr_runtime::fake::FakeRuntime;
use swarmr_runtime::images::ImageEngine;
use swarmr_runtime_docker::Docker;
use swarmr_spec::entry_point::EntryPoint;
use swarmr_spec::{ClusterId, NodeId};
use swarmr_state::objects::host_network::HostNetwork;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::{Rejected, State};
use tokio::sync::watch;

use super::monitor::{self, Host};
use super::{dataplane, proxy};
use crate::process::options::DaemonOptions;
use crate::process::runtimes;
use crate::storage::disk::StateDirectory;

const VOLUMES_TIMEOUT: Duration = Duration::from_secs(2);

/// The container runtime and the network driver of this host.
#[derive(Debug, Clone)]
pub(crate) struct Engine {
    /// The path of Docker's socket, or `None` for the fake engine.
    socket: Option<PathBuf>,
    runtime: Arc<dyn Runtime>,
    driver: Arc<dyn NetworkDriver>,
    /// `None` with the fake engine, which has no images to share.
    images: Option<Arc<dyn ImageEngine>>,
    /// `None` with the fake engine, whose containers serve no requests.
    proxy: Option<Arc<ProxyClient>>,
    /// `None` with the fake engine, which leaves the host's network alone.
    keepalived: Option<Keepalived>,
    host: watch::Receiver<Arc<Host>>,
    inventory: Inventory,
    encrypt_in_user_space: bool,
    /// `None` with the fake engine, whose containers read no files.
    memory_dir: Option<PathBuf>,
    storage: Option<Arc<TaskStorage>>,
    /// `None` with the fake engine.
    task_sockets: Option<Arc<TaskSockets>>,
    /// A random ID of this daemon run, which distinguishes hosts that have copies of the same disk.
    start: u64,
}

impl Engine {
    pub(crate) async fn connect(
        options: &DaemonOptions,
        disk: &StateDirectory,
    ) -> anyhow::Result<Self> {
        let netlink = runtimes::netlink().context("cannot start the data path's thread")?;
        let socket =
            std::path::absolute(&options.socket).context("cannot resolve the socket's path")?;
        let keepalived = Keepalived::beside(&socket);
        let host = monitor::watch(netlink, keepalived.clone()).await?;
        let mut images: Option<Arc<dyn ImageEngine>> = None;
        let mut proxy = None;
        let (runtime, driver): (Arc<dyn Runtime>, Arc<dyn NetworkDriver>) = match &options.engine {
            Some(socket) => {
                let launch =
                    dataplane::launch(disk.root(), &options.log_level, options.log_format)?;
                let cache = boot_id().map(|id| EngineRulesCache::new(disk.engine_rules(), id));
                let path = {
                    let _runtime = netlink.enter();
                    // No upstream name servers are given here, because the agent passes them with
                    // each DNS table.
                    DataPath::start_with_cache(&[], launch, cache)
                };
                let path = path.context(
                    "cannot access the kernel's network configuration: swarmr must run as root",
                )?;
                let launch = proxy::launch(disk.root(), &options.log_level, options.log_format)?;
                proxy = Some(Arc::new(ProxyClient::new(launch)));
                let runtime = Docker::new(&socket.to_string_lossy());
                images = Some(Arc::new(runtime.clone()));
                (Arc::new(runtime), Arc::new(NetDriver::new(Arc::new(path))))
            }
            None => {
                let file = disk.fake_engine();
                let runtime = FakeRuntime::open(file.clone(), Default::default())
                    .with_context(|| format!("cannot use {}", file.display()))?;
                (Arc::new(runtime), Arc::new(FakeNetworkDriver::default()))
            }
        };
        // Mount points go beside the socket, because users delete the state directory recursively.
        let storage = || {
            Arc::new(TaskStorage::new(
                disk.scratch(),
                swarmr_io::task_socket::task_mount_directory(&socket),
            ))
        };
        Ok(Self {
            socket: options.engine.clone(),
            runtime,
            driver,
            images,
            proxy,
            keepalived: options.engine.is_some().then_some(keepalived),
            host,
            inventory: options.inventory.clone(),
            encrypt_in_user_space: options.encrypt_in_user_space,
            memory_dir: options.engine.is_some().then(|| disk.memory()),
            storage: options.engine.is_some().then(storage),
            task_sockets: None,
            start: rand::random::<u64>().max(1),
        })
    }

    pub(crate) fn set_task_sockets(&mut self, sockets: Arc<TaskSockets>) {
        self.task_sockets = Some(sockets);
    }

    /// Refuses new floating IP addresses that another machine on this host's subnets has, because
    /// their holder would take that machine's traffic.
    pub(crate) async fn check_floating_ips_unused(
        &self,
        settings: &EntryPoint,
        state: &State,
    ) -> Result<(), Rejected> {
        // A provider's network may answer for any address.
        if self.keepalived.is_none() || settings.command.is_some() {
            return Ok(());
        }
        let host = self.host.borrow().clone();
        let mut addresses = settings.floating_ips.clone();
        addresses.retain(|it| host.network.subnet_of(*it).is_some() && !is_known(state, *it));
        let neighbours = join_all(addresses.iter().map(|it| find_neighbour(*it))).await;
        let mut results = addresses.iter().zip(neighbours);
        match results.find_map(|(address, mac)| Some((address, mac?))) {
            None => Ok(()),
            Some((address, mac)) => Err(Rejected::Invalid {
                field: "Swarmr.EntryPoint.FloatingIPs".to_owned(),
                problem: format!(
                    "{address} is in use by the machine with the MAC address {mac}; choose an unused \
                     address of the nodes' subnet, or remove it from that machine"
                ),
            }),
        }
    }

    /// Returns the host name.
    pub(crate) fn hostname(&self) -> String {
        self.host.borrow().name.clone()
    }

    /// Subscribes to the host's name and network configuration.
    pub(crate) fn host(&self) -> watch::Receiver<Arc<Host>> {
        self.host.clone()
    }

    /// Returns the host's network configuration for this node's description.
    pub(crate) fn host_network(&self, data_path_addr: Ipv4Addr) -> HostNetwork {
        HostNetwork {
            data_path_addr: Some(data_path_addr),
            ..self.reported_network()
        }
    }

    /// Returns the host's network configuration. It is empty with the fake engine, which installs
    /// no networks that could conflict with the host's.
    fn reported_network(&self) -> HostNetwork {
        match self.socket {
            Some(_) => self.host.borrow().network.clone(),
            None => HostNetwork::default(),
        }
    }

    /// Returns the address to which the API proxies the requests that swarmr does not handle.
    pub(crate) fn address(&self) -> EngineAddress {
        match &self.socket {
            Some(socket) => EngineAddress::Unix(socket.clone()),
            None => EngineAddress::Fake,
        }
    }

    pub(crate) fn start_agent(
        &self,
        node: NodeId,
        cluster: ClusterId,
        disk: &StateDirectory,
        pool: &Pool,
        data_path_addr: Ipv4Addr,
    ) -> anyhow::Result<Agent> {
        let mut config = AgentConfig::new(node, cluster, self.hostname(), disk.root().to_owned());
        config.host_network = self.host_network(data_path_addr);
        config.inventory = self.inventory.clone();
        config.underlay.in_user_space = self.encrypt_in_user_space;
        config.memory_dir = self.memory_dir.clone();
        config.storage = self.storage.clone();
        config.sockets = self.task_sockets.clone();
        config.vault = Some(Arc::new(disk.keyring().clone()));
        config.images = self.images.clone().map(|engine| ImageSharing {
            engine,
            pool: pool.clone(),
        });
        config.pool = Some(pool.clone());
        config.proxy = self.proxy.clone().map(|proxy| proxy as _);
        config.keepalived = self.keepalived.clone();
        config.ipv6 = swarmr_net::overlay::has_ipv6();
        config.start = self.start;
        Agent::start(config, self.runtime.clone(), self.driver.clone())
            .context("cannot start the agent")
    }

    /// Returns the node description for creating or joining a cluster.
    pub(crate) async fn describe(&self) -> anyhow::Result<NodeDescription> {
        let described = self.runtime.describe().await.map_err(|error| {
            let address = self.socket.as_ref().map_or_else(|| "fake".to_owned(), |socket| socket.display().to_string());
            anyhow!(
                "the container engine at {address} is not responding: {error}. Install or start Docker 20.10 or \
                 newer, or set --engine unix://PATH; run swarmr check to list missing requirements"
            )
        })?;
        // A volume plugin may hang. The agent reports the volumes later in that case.
        let volumes =
            tokio::time::timeout(VOLUMES_TIMEOUT, described_volumes(&*self.runtime)).await;
        Ok(NodeDescription {
            volumes: volumes.ok().and_then(Result::ok),
            hostname: self.hostname(),
            host_network: self.reported_network(),
            start: self.start,
            ..self.inventory.complete(described)
        })
    }

    /// Stops keepalived, which may be that of an earlier daemon, and removes its addresses.
    pub(crate) async fn release_floating_ips(&self) {
        if let Some(keepalived) = &self.keepalived
            && let Err(error) = keepalived.remove_directory().await
        {
            tracing::warn!(%error, "cannot remove the floating IP addresses");
        }
    }

    /// Stops keepalived and the proxy, and removes the containers and networks of a cluster that this
    /// node has left.
    pub(crate) async fn remove_everything(&self, cluster: ClusterId) {
        // First, so that another node takes the addresses while this one still serves.
        self.release_floating_ips().await;
        if let Some(proxy) = &self.proxy {
            proxy.stop().await;
        }
        if let Err(error) =
            remove_everything(self.runtime.clone(), self.driver.as_ref(), cluster).await
        {
            tracing::warn!(%error, "cannot remove all of the cluster's containers and networks from the engine");
        }
        if let Some(Err(error)) = self.memory_dir.as_deref().map(clear_memory) {
            tracing::warn!(%error, "cannot remove secrets and configs from memory");
        }
        if let Some(Err(error)) = self.storage.as_deref().map(TaskStorage::release_all) {
            tracing::warn!(%error, "cannot remove the tasks' scratch volumes and subpaths");
        }
        if let Some(sockets) = &self.task_sockets {
            sockets.release_all();
        }
    }
}

/// Returns whether `address` is already a floating IP address, or one that `apply` refuses with a
/// better explanation.
fn is_known(state: &State, address: IpAddr) -> bool {
    state.floating_ips().contains(&address)
        || state.nodes().any(|node| {
            let description = &node.description;
            let host = &description.host_network;
            description.condition.floating_ips.held.contains(&address)
                || host.gateways.contains(&address)
                || host.addresses.iter().any(|it| it.address == address)
        })
}
