//! The [`Runtime`] trait, the agent's interface to a container engine, and its data types.
//! It is implemented by `swarmr_runtime_docker` (a real engine), `fake` (in memory) and `deadlines`
//! (which adds deadlines to either). Task workers call it, and it knows nothing of assignments.
//!
//! Every call is safe to retry. A call whose effect is already in place succeeds, except that
//! creating an existing container fails with `NameInUse`, and acting on a removed one fails with
//! `NoSuchContainer`.
//!
//! `container`, `volume`, `probe` and `confinement` describe what is created and run. `images` is
//! the interface for image transfers, `counters` and `listening` read usage and ports from the
//! kernel, `traffic` tells whether a container has clients, and `disruption` why it cannot serve them.

pub mod confinement;
pub mod container;
pub mod counters;
pub mod deadlines;
pub mod disruption;
pub mod fake;
pub mod images;
pub mod listening;
pub mod probe;
pub mod traffic;
mod volume;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use serde::{Deserialize, Serialize};
use swarmr_protocol::release::RouteRequest;
use swarmr_spec::extension::{MetricsEndpoint, PortBinding};
use swarmr_spec::import::ComposeProject;
use swarmr_spec::network::Subnet;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::subnet6::Subnet6;
use swarmr_spec::{ClusterId, NetworkId, TaskId, Timestamp};
use swarmr_state::LocalNetwork;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::task::ContainerStatus;

use self::container::DesiredContainer;
use self::counters::Counters;
use self::disruption::{Disruption, RunningContainer};
use self::images::{ImageConfig, PullEvent};
use self::probe::{Exec, ExecOutcome, HealthCommand, NetworkProbe};
use self::traffic::TrafficWatch;
pub use self::volume::{EngineVolume, VolumeUsers, WritableMount};

/// Label that identifies the cluster that owns a container or an engine network. swarmr never
/// touches objects without it.
pub const LABEL_CLUSTER: &str = "io.swarmr.cluster";
/// Label that identifies the overlay network that an engine network implements.
pub const LABEL_NETWORK: &str = "io.swarmr.network";
/// Docker's label that holds the ID of the container's task.
pub const LABEL_TASK: &str = "com.docker.swarm.task.id";
/// Label that holds the revision of the service when the container was created.
pub const LABEL_REVISION: &str = "io.swarmr.revision";
/// Label that holds the service's namespace, unless that is `default`.
pub const LABEL_NAMESPACE: &str = "io.swarmr.namespace";
/// The image of sandbox containers. No registry can have this name.
pub const SANDBOX_IMAGE: &str = "swarmr.invalid/sandbox:1";
/// The only file in the sandbox image, a program that sleeps until it is killed.
pub const SANDBOX_PROGRAM: &str = "/sandbox";

/// A container engine on this host.
#[async_trait]
pub trait Runtime: Send + Sync + fmt::Debug {
    /// Returns the engine's description of itself and the host. `hostname` is left empty.
    async fn describe(&self) -> Result<NodeDescription, RuntimeError>;

    /// Checks that the engine answers, as cheaply as possible.
    async fn ping(&self) -> Result<(), RuntimeError> {
        self.describe().await.map(drop)
    }

    /// Returns whether the engine uses user namespace remapping and whether it uses SELinux.
    async fn confinement(&self) -> Result<confinement::Confinement, RuntimeError> {
        Ok(confinement::Confinement::default())
    }

    /// Lists all containers with the cluster's label, including stopped ones.
    async fn list(&self, cluster: ClusterId) -> Result<Vec<ListedContainer>, RuntimeError>;

    /// Makes the image available. `login` holds the registry credentials: Docker's `AuthConfig`, as
    /// JSON.
    async fn pull(
        &self,
        image: &str,
        policy: PullPolicy,
        login: Option<&SecretPayload>,
    ) -> Result<(), RuntimeError>;

    /// Yields each pull that any client of the engine completes. Ends when the engine goes away.
    async fn watch_pulls(&self) -> Result<BoxStream<'static, PullEvent>, RuntimeError> {
        Ok(Box::pin(futures::stream::pending()))
    }

    /// Inspects an image by name or ID. Returns `None` if the engine does not have it.
    async fn inspect_image(&self, image: &str) -> Result<Option<ImageConfig>, RuntimeError> {
        Err(RuntimeError::Refused(format!(
            "this engine cannot inspect the image {image}"
        )))
    }

    /// Provides [`SANDBOX_IMAGE`] without a registry, unless the engine has it.
    async fn ensure_sandbox_image(&self) -> Result<(), RuntimeError> {
        let why = "this engine cannot run sandbox containers";
        Err(RuntimeError::Refused(why.to_owned()))
    }

    /// Creates the container and connects it to its networks, without starting it. Fails with
    /// [`RuntimeError::NameInUse`] if a container of that name exists.
    async fn create(&self, desired: &DesiredContainer) -> Result<String, RuntimeError>;

    /// Starts a created container. Succeeds if it is already running.
    async fn start(&self, container: &str) -> Result<(), RuntimeError>;

    /// Sends the container's stop signal, kills it after `grace`, and returns once it has exited.
    async fn stop(&self, container: &str, grace: Duration) -> Result<(), RuntimeError>;

    /// Removes a stopped container with its anonymous volumes.
    async fn remove(&self, container: &str) -> Result<(), RuntimeError>;

    /// Like [`remove`](Self::remove), but leaves the anonymous volumes on the engine.
    async fn remove_keeping_volumes(&self, container: &str) -> Result<(), RuntimeError>;

    /// Inspects a container by ID or name. Returns `None` if it does not exist.
    async fn inspect(&self, container: &str) -> Result<Option<ContainerView>, RuntimeError>;

    /// Streams what a container has logged so far. Fails if its log driver cannot be read.
    async fn read_log(&self, _container: &str) -> Result<LogStream, RuntimeError> {
        Ok(Box::pin(futures::stream::empty()))
    }

    /// Like [`read_log`](Self::read_log), but may skip all except the last `lines` entries.
    async fn read_log_tail(
        &self,
        container: &str,
        _lines: usize,
    ) -> Result<LogStream, RuntimeError> {
        self.read_log(container).await
    }

    /// Returns the size of the files that a container has written outside its mounts.
    async fn writable_layer_bytes(&self, _container: &str) -> Result<u64, RuntimeError> {
        Ok(0)
    }

    /// Returns the size of a container's log files in [`folder`](Self::folder), or 0 if it is unknown.
    async fn log_bytes(&self, _container: &str) -> u64 {
        0
    }

    /// Returns what the engine runs to check a container's health, if anything.
    async fn health_command(
        &self,
        _container: &str,
    ) -> Result<Option<HealthCommand>, RuntimeError> {
        Ok(None)
    }

    /// Returns the exit code and the output of a container's last failed health check, if known.
    async fn failed_health_check(&self, _container: &str) -> Option<(i64, String)> {
        None
    }

    /// Returns the engine's record of how a container exited. The default implementation is for
    /// engines that keep no history.
    async fn exit_record(&self, _container: &str) -> Result<ExitRecord, RuntimeError> {
        Ok(ExitRecord::default())
    }

    /// Returns which of the ports in `among` the container with main process `pid` listens on, or
    /// `None` if that cannot be observed. Sockets bound to a loopback address are ignored. Reads
    /// from the kernel, not the engine.
    async fn listened_ports(&self, pid: i64, among: &[u16]) -> Option<ListenedPorts>;

    /// Returns the resource counters of these containers in order, with `None` where they are
    /// unavailable. Reads from the kernel, not the engine.
    async fn counters(&self, containers: &[ContainerStatus]) -> Vec<Option<Counters>>;

    /// Scrapes the container's Prometheus endpoint and returns the response body.
    async fn told(
        &self,
        container: &ContainerStatus,
        from: &MetricsEndpoint,
    ) -> Result<String, String>;

    /// Runs a command in a running container, which is identified by its full ID, and waits for it.
    /// Unlike the other calls, it must not be retried blindly.
    async fn exec(&self, container: &str, _exec: &Exec) -> Result<ExecOutcome, RuntimeError> {
        Err(RuntimeError::Refused(format!(
            "this engine cannot run commands in {container}"
        )))
    }

    /// Probes a running container over the network. The error says why the probe failed. Works
    /// while the engine is down.
    async fn probe(
        &self,
        _container: &ContainerStatus,
        _probe: &NetworkProbe,
        _timeout: Duration,
    ) -> Result<(), String> {
        Err("this engine cannot probe containers".to_owned())
    }

    /// Returns the engine's data directory on this host, if it is known.
    async fn folder(&self) -> Option<PathBuf>;

    /// Returns the directory of images and writable layers. With the containerd image store, it may be
    /// on another disk than [`folder`](Self::folder).
    async fn layers_directory(&self) -> Option<PathBuf> {
        self.folder().await
    }

    /// Subscribes to future events of the cluster's containers. The stream ends when the engine
    /// goes away.
    async fn watch(
        &self,
        cluster: ClusterId,
    ) -> Result<BoxStream<'static, RuntimeEvent>, RuntimeError>;

    /// Creates the engine network that implements an overlay on this node, unless it exists.
    async fn ensure_network(&self, desired: &DesiredEngineNetwork) -> Result<(), RuntimeError>;

    /// Removes an engine network. Fails with [`RuntimeError::NetworkInUse`] while a container is
    /// connected.
    async fn remove_network(&self, name: &str) -> Result<(), RuntimeError>;

    /// Disconnects all running containers from an engine network.
    async fn disconnect_all(&self, _network: &str) -> Result<(), RuntimeError> {
        Ok(())
    }

    /// Lists every engine network with the cluster's label, and this node's instances of node-local
    /// networks.
    async fn list_networks(&self, cluster: ClusterId) -> Result<Vec<EngineNetwork>, RuntimeError>;

    /// Creates this node's instance of a node-local network, unless it exists.
    async fn ensure_local_network(&self, network: &LocalNetwork) -> Result<(), RuntimeError> {
        Err(RuntimeError::Refused(format!(
            "this engine cannot create the node-local network {}",
            network.name()
        )))
    }

    /// Lists the containers that are not tasks and are connected to any of these engine networks,
    /// including stopped ones. The default implementation is for engines that run only tasks.
    async fn standalone_containers(
        &self,
        _networks: &[String],
    ) -> Result<Vec<StandaloneContainer>, RuntimeError> {
        Ok(Vec::new())
    }

    /// Lists the host ports of all running containers.
    async fn published_ports(&self, cluster: ClusterId)
    -> Result<Vec<ContainerPort>, RuntimeError>;

    /// Sends a request to a running container, and returns the status after its local redirects.
    async fn response_status(
        &self,
        container: &ContainerStatus,
        request: &RouteRequest,
    ) -> Result<u16, String>;

    /// Yields whenever the result of [`standalone_containers`](Self::standalone_containers) may
    /// have changed. Ends when the engine goes away.
    async fn watch_standalone(&self) -> Result<BoxStream<'static, ()>, RuntimeError> {
        Ok(Box::pin(futures::stream::pending()))
    }

    /// Pauses or resumes a container's processes. Returns whether the container's state changed, so
    /// the result is `false` for a container that was removed or is not running.
    async fn set_paused(&self, container: &str, _paused: bool) -> Result<bool, RuntimeError> {
        Err(RuntimeError::Refused(format!(
            "this engine cannot pause {container}"
        )))
    }

    async fn is_paused(&self, _container: &str) -> Result<bool, RuntimeError> {
        Ok(false)
    }

    /// Returns what keeps each of these containers from serving, in order. Sets a container's
    /// interface up again if that is all it needs. Reads from the kernel, not the engine.
    async fn disruptions(&self, containers: &[RunningContainer]) -> Vec<Option<Disruption>> {
        vec![None; containers.len()]
    }

    /// Lets a container's processes continue, by whatever means they were suspended.
    async fn resume(&self, container: &ContainerStatus) -> Result<(), RuntimeError> {
        let id = container.id.to_string();
        self.set_paused(&id, false).await.map(drop)
    }

    /// Begins to watch the network namespace of a running container for clients. The watch works
    /// while the container is paused, and without the engine.
    async fn watch_traffic(
        &self,
        _container: &ContainerStatus,
    ) -> Result<Box<dyn TrafficWatch>, RuntimeError> {
        let why = "this engine cannot watch a container's traffic";
        Err(RuntimeError::Refused(why.to_owned()))
    }

    /// Returns whether a command that was started with `exec` is running in a container.
    async fn runs_command(&self, _container: &str) -> Result<bool, RuntimeError> {
        Ok(false)
    }

    /// Lists all volumes, including anonymous ones. The default implementations of the volume
    /// methods are for engines without volumes.
    async fn list_volumes(&self) -> Result<Vec<EngineVolume>, RuntimeError> {
        Ok(Vec::new())
    }

    async fn inspect_volume(&self, _name: &str) -> Result<Option<EngineVolume>, RuntimeError> {
        Ok(None)
    }

    /// Creates a volume, or returns the existing one of that name as it is.
    async fn create_volume(&self, desired: &EngineVolume) -> Result<EngineVolume, RuntimeError> {
        Err(RuntimeError::Refused(format!(
            "this engine cannot create the volume {}",
            desired.name
        )))
    }

    /// Returns the directory that has a subdirectory for each volume of the `local` driver, if it is
    /// known.
    async fn volumes_directory(&self) -> Option<PathBuf> {
        Some(self.folder().await?.join("volumes"))
    }

    /// Removes a volume with its data. Fails while any container mounts it, even a stopped one.
    async fn remove_volume(&self, _name: &str) -> Result<(), RuntimeError> {
        Ok(())
    }

    /// Lists the containers that mount each volume, including stopped and standalone containers. If
    /// `name` is given, the result may omit the other volumes.
    async fn volume_users(&self, _name: Option<&str>) -> Result<VolumeUsers, RuntimeError> {
        Ok(VolumeUsers::new())
    }

    /// Lists the writable mounts of all running containers.
    async fn writable_mounts(&self) -> Result<Vec<WritableMount>, RuntimeError> {
        Ok(Vec::new())
    }

    /// Returns the containers and the subnets of a Docker Compose project. All their volumes count as
    /// named. The default implementation is for engines that run only tasks.
    async fn compose_project(&self, _name: &str) -> Result<ComposeProject, RuntimeError> {
        Ok(ComposeProject::default())
    }

    /// Sets the engine's own restart policy, such as `always`, for a container that is no task.
    async fn set_restart_policy(
        &self,
        container: &str,
        _policy: &str,
        _max_restarts: i64,
    ) -> Result<(), RuntimeError> {
        Err(RuntimeError::Refused(format!(
            "this engine has no restart policy for {container}"
        )))
    }

    /// Yields whenever a volume may have been created or removed. Ends when the engine goes away.
    async fn watch_volumes(&self) -> Result<BoxStream<'static, ()>, RuntimeError> {
        Ok(Box::pin(futures::stream::pending()))
    }
}

/// Determines when an image is pulled from its registry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PullPolicy {
    /// Only if the engine has no image of that name.
    Missing,
    Always,
}

pub type LogStream = BoxStream<'static, Result<LogEntry, RuntimeError>>;

/// One entry of a container's log, usually a line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEntry {
    pub is_stderr: bool,
    /// An RFC 3339 timestamp, a space, and the output.
    pub bytes: Bytes,
}

/// A container in a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedContainer {
    pub id: String,
    pub name: String,
    /// The container's task, or `None` if its task label is missing or is not a valid ID.
    pub task: Option<TaskId>,
    pub running: bool,
}

/// The observed state of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContainerView {
    pub id: String,
    pub name: String,
    pub labels: BTreeMap<String, String>,
    pub phase: Phase,
    /// The PID of its main process, or 0 if it is not running.
    pub pid: i64,
    /// Its addresses, by network name.
    pub addresses: BTreeMap<String, Ipv4Addr>,
    pub setup: Box<ContainerSetup>,
}

/// What the engine has given a container, and when.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerSetup {
    pub hostname: String,
    /// The paths that its image declares with `VOLUME`.
    pub image_volumes: Vec<String>,
    /// The names of the volumes that are removed with it, by their paths.
    pub anonymous_volumes: BTreeMap<String, String>,
    pub created_at: Timestamp,
    pub started_at: Timestamp,
}

/// The circumstances of a container's exit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExitRecord {
    pub finished_at: Timestamp,
    /// When the current engine process last sent the container a signal.
    pub signalled_at: Option<Timestamp>,
    /// Whether the container exited before the current engine process started. If so, the previous
    /// engine process may have stopped it.
    pub precedes_engine: bool,
}

/// A container that is not a task.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StandaloneContainer {
    pub id: String,
    pub name: String,
    pub hostname: String,
    /// The PID of its main process, or `None` if it is not running.
    pub pid: Option<i64>,
    /// The name servers in its configuration.
    pub name_servers: Vec<String>,
    /// The name servers that its user requested, or `None` if swarmr did not set `name_servers`.
    pub requested_name_servers: Option<Vec<String>>,
    /// The container's network connections, by engine network name.
    pub endpoints: BTreeMap<String, StandaloneEndpoint>,
}

/// A host port that the engine publishes for a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContainerPort {
    pub binding: PortBinding,
    /// The container's name.
    pub container: String,
    /// Whether the container belongs to a task of this cluster.
    pub is_task: bool,
}

/// A standalone container's connection to one engine network.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StandaloneEndpoint {
    pub address: Option<Ipv4Addr>,
    pub mac: Option<[u8; 6]>,
    pub aliases: Vec<String>,
}

/// Ports that a container listens on. All fields except `udp` describe TCP sockets.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ListenedPorts {
    pub all: BTreeSet<u16>,
    /// The ports that accept connections over IPv6.
    pub ipv6: BTreeSet<u16>,
    /// Number of connections waiting to be accepted, on any port.
    pub unaccepted: usize,
    /// Number of open connections from outside the container, to any port.
    pub clients: usize,
    pub udp: BTreeSet<u16>,
}

/// The lifecycle state of a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Never started, or its start failed.
    Created,
    Running(Health),
    Exited {
        code: i64,
        out_of_memory: bool,
        /// The engine's error message, which is usually empty.
        error: String,
    },
}

/// The status of a container's health check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Health {
    /// There is no health check.
    Unchecked,
    Starting,
    Healthy,
    Unhealthy,
}

/// An engine event, which means that the container should be inspected again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RuntimeEvent {
    pub container: String,
    pub task: Option<TaskId>,
    pub kind: EventKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventKind {
    Started,
    /// The engine sent it a signal.
    Signalled,
    Exited,
    HealthChanged,
    Removed,
    Unpaused,
    Paused,
}

/// The desired configuration of the engine network that implements one overlay on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DesiredEngineNetwork {
    pub name: String,
    /// The bridge's interface name.
    pub bridge: String,
    pub cluster: ClusterId,
    pub network: NetworkId,
    pub subnet: Subnet,
    pub gateway: Ipv4Addr,
    /// The IPv6 subnet and this node's address in it, if the overlay has IPv6.
    pub ipv6: Option<(Subnet6, Ipv6Addr)>,
    pub mtu: u32,
    /// Whether containers are denied external access.
    pub internal: bool,
}

/// An engine network in a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EngineNetwork {
    pub id: String,
    pub name: String,
    pub network: Option<NetworkId>,
}

/// The error of an engine call.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RuntimeError {
    /// The engine does not respond. Running containers are unaffected.
    #[error("the container engine is not responding: {0}")]
    Unavailable(String),
    /// The call timed out, but may still take effect.
    #[error("{call} timed out after {after:?}")]
    Deadline { call: &'static str, after: Duration },
    #[error("{0}")]
    NoSuchImage(String),
    #[error("{0}")]
    NoSuchContainer(String),
    #[error("{0}")]
    NoSuchNetwork(String),
    #[error("{0}")]
    NameInUse(String),
    #[error("{0}")]
    NetworkInUse(String),
    /// The subnet is in use on this host, or an existing network conflicts with the desired one.
    #[error("{0}")]
    NetworkConflict(String),
    /// The container could not be registered for fencing, so nothing would stop it if this node
    /// were partitioned.
    #[error("cannot set up fencing for a task that must not run twice: {0}")]
    Unguarded(String),
    /// The engine rejected the request, and a retry will not help.
    #[error("{0}")]
    Refused(String),
}

impl From<RuntimeError> for swarmr_protocol::volume::ArchiveError {
    fn from(error: RuntimeError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl RuntimeError {
    /// Returns whether the error is transient, so that the same call may succeed later.
    pub const fn is_passing(&self) -> bool {
        matches!(self, Self::Unavailable(_) | Self::Deadline { .. })
    }
}
