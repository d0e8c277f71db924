//! The options that every command accepts, and those of this host, which the daemon shares with the
//! commands that start, check or remove it: the state directory, the socket and the engine.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::str::FromStr as _;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use clap::{Arg, Args};
use swarmr_io::engine_address::EngineAddress;
use swarmr_io::http::Target;
use swarmr_spec::device::DeviceKind;
use swarmr_spec::generic::GenericResource;
use swarmr_spec::network::Subnet;
use swarmr_spec::{Nanos, parse};

use super::credentials::{self, Credentials};
use super::endpoint::Host;
use super::user_path::variable;

pub(crate) const DEFAULT_SOCKET: &str = "/run/swarmr/docker.sock";
pub(crate) const DEFAULT_STATE_DIR: &str = "/var/lib/swarmr";
pub(crate) const DEFAULT_ENGINE: &str = "unix:///var/run/docker.sock";
/// Data path port with `--alongside-swarm`, because Docker Swarm uses 4789.
const PORT_ALONGSIDE: u16 = 14_789;
/// Address pool with `--alongside-swarm`. Docker Swarm reaches it only after 16,384 networks, and few hosts use it.
const POOL_ALONGSIDE: (Ipv4Addr, u8) = (Ipv4Addr::new(10, 64, 0, 0), 11);
/// The range of `--min-election-timeout`, which is also that of the measured timeout.
const ELECTION_TIMEOUTS: [Nanos; 2] = [Nanos::from_millis(150), Nanos::from_secs(10)];

pub(crate) const ALONGSIDE_SWARM_HELP: &str = "Run alongside Docker Swarm on the same engine: overlay traffic uses \
    port 14789, subnets come from 10.64.0.0/11, and tasks that mount docker.sock get the engine's own socket";

/// The daemon's startup options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DaemonArgs {
    pub state_dir: PathBuf,
    pub socket: PathBuf,
    pub group: String,
    pub engine: EngineAddress,
    pub alongside_swarm: bool,
    pub encrypt_in_user_space: bool,
    pub generic_resources: Vec<GenericResource>,
    pub device_kinds: Vec<DeviceKind>,
    pub metrics: Option<SocketAddr>,
    pub traces: Option<Target>,
    /// Zero if the option was not given.
    pub min_election_timeout: Duration,
    pub log_level: String,
    pub log_json: bool,
    /// Set by `init` and `join`, so that the daemon detaches from their session.
    pub detached: bool,
    /// Certificate lifetime in new clusters, for tests. May be shorter than the API allows.
    pub certificate_life: Option<Nanos>,
}

/// The startup options of the data plane process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataplaneArgs {
    /// The directory of its socket.
    pub folder: PathBuf,
    pub log_level: String,
    pub log_json: bool,
}

/// The options that say which daemon of this host is meant.
#[derive(Debug, Clone, Args)]
pub(crate) struct PathFlags {
    /// Directory for the daemon's persistent state
    #[arg(
        long,
        env = "SWARMR_STATE_DIR",
        value_name = "DIR",
        default_value = DEFAULT_STATE_DIR
    )]
    pub(crate) state_dir: PathBuf,
    /// Docker engine that runs containers, or "fake" to run none
    #[arg(
        long,
        env = "SWARMR_ENGINE",
        value_name = "unix://PATH|fake",
        default_value = DEFAULT_ENGINE,
        value_parser = EngineAddress::from_str
    )]
    pub(crate) engine: EngineAddress,
}

/// Options of the daemon and of the commands that start it.
#[derive(Debug, Clone, Args)]
pub(crate) struct MachineFlags {
    #[command(flatten)]
    pub(crate) paths: PathFlags,
    #[arg(long, help = ALONGSIDE_SWARM_HELP)]
    pub(crate) alongside_swarm: bool,
    /// Encrypt overlay networks with swarmr's own WireGuard implementation, even if the kernel has
    /// one
    #[arg(long)]
    pub(crate) encrypt_in_user_space: bool,
    /// Advertise a resource that services can reserve, such as ssd=3 or gpu=UUID1; may be repeated
    #[arg(long, value_name = "KIND=COUNT|NAME", value_parser = parse::node_resource)]
    pub(crate) node_generic_resource: Vec<GenericResource>,
    /// Offer the device files that match PATTERN to services, as devices of KIND, such as
    /// gpu=/dev/mygpu*; "shared" lets several tasks use one device; may be repeated
    #[arg(
        long,
        value_name = "KIND=PATTERN[,driver=NAME][,shared]",
        value_parser = parse::device_kind
    )]
    pub(crate) node_device: Vec<DeviceKind>,
    /// Serve Prometheus metrics at /metrics on this address, without authentication
    #[arg(long, env = "SWARMR_METRICS", value_name = "ADDRESS:PORT")]
    pub(crate) metrics: Option<SocketAddr>,
    /// Send OpenTelemetry traces, which show how long each change takes until its containers run,
    /// to this OTLP/HTTP collector
    #[arg(long, env = "SWARMR_TRACES", value_name = "http://HOST:PORT")]
    pub(crate) traces: Option<Target>,
    /// Wait at least this long for the leader before an election, from 150ms to 10s; by default the timeout
    /// follows the measured round trips and disk flush times
    #[arg(
        long,
        env = "SWARMR_MIN_ELECTION_TIMEOUT",
        value_name = "DURATION",
        value_parser = election_timeout
    )]
    pub(crate) min_election_timeout: Option<Nanos>,
}

impl MachineFlags {
    /// Returns the default options with these paths, for the commands that start no daemon.
    pub(crate) const fn with_paths(paths: PathFlags) -> Self {
        Self {
            paths,
            alongside_swarm: false,
            encrypt_in_user_space: false,
            node_generic_resource: Vec::new(),
            node_device: Vec::new(),
            metrics: None,
            traces: None,
            min_election_timeout: None,
        }
    }

    /// Returns the options that `swarmr check` takes.
    pub(crate) fn for_check(&self) -> Self {
        Self {
            alongside_swarm: self.alongside_swarm,
            ..Self::with_paths(self.paths.clone())
        }
    }

    /// The engine's socket; `None` for the fake runtime.
    pub(crate) fn engine_socket(&self) -> Option<&Path> {
        match &self.paths.engine {
            EngineAddress::Unix(socket) => Some(socket),
            EngineAddress::Fake => None,
        }
    }

    /// Returns the data path port to use; 0 selects the default. Docker Swarm uses the default port and
    /// the same VXLAN IDs, so running alongside it needs another port.
    pub(crate) const fn data_path_port(&self, requested: u16) -> u16 {
        match requested {
            0 if self.alongside_swarm => PORT_ALONGSIDE,
            requested => requested,
        }
    }

    /// Returns the address pools to use; an empty list selects the default. The engine rejects a task
    /// whose network overlaps another one, whether Docker's or swarmr's.
    pub(crate) fn address_pools(&self, requested: &[Subnet]) -> Vec<Subnet> {
        match requested {
            [] if self.alongside_swarm => {
                let (address, length) = POOL_ALONGSIDE;
                Subnet::new(address, length).into_iter().collect()
            }
            requested => requested.to_vec(),
        }
    }

    pub(crate) fn is_default_state_dir(&self) -> bool {
        self.paths.state_dir.as_os_str() == DEFAULT_STATE_DIR
    }
}

#[derive(Debug, Clone, Args)]
pub(crate) struct DaemonFlags {
    #[command(flatten)]
    machine: MachineFlags,
    /// Group that may use the socket, in addition to root
    #[arg(long, value_name = "NAME", default_value = "swarmr")]
    group: String,
    /// Detach from the parent's session
    #[arg(long, hide = true)]
    detached: bool,
    /// Certificate lifetime in new clusters, for tests
    #[arg(long, hide = true, value_name = "DURATION", value_parser = parse::duration)]
    certificate_life: Option<Nanos>,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct DataplaneFlags {
    /// Directory for the control socket
    #[arg(value_name = "DIR")]
    folder: PathBuf,
}

pub(crate) fn dataplane_args(global: &Global, flags: DataplaneFlags) -> DataplaneArgs {
    DataplaneArgs {
        folder: flags.folder,
        log_level: global.log_level.clone(),
        log_json: global.log_format == "json",
    }
}

pub(crate) fn daemon_args(global: &Global, flags: DaemonFlags) -> DaemonArgs {
    let min_election_timeout = flags.machine.min_election_timeout;
    DaemonArgs {
        socket: global.socket(),
        engine: flags.machine.paths.engine,
        state_dir: flags.machine.paths.state_dir,
        group: flags.group,
        alongside_swarm: flags.machine.alongside_swarm,
        encrypt_in_user_space: flags.machine.encrypt_in_user_space,
        generic_resources: flags.machine.node_generic_resource,
        device_kinds: flags.machine.node_device,
        metrics: flags.machine.metrics,
        traces: flags.machine.traces,
        min_election_timeout: min_election_timeout.map_or(Duration::ZERO, Nanos::to_std),
        log_level: global.log_level.clone(),
        log_json: global.log_format == "json",
        detached: flags.detached,
        certificate_life: flags.certificate_life,
    }
}

fn election_timeout(text: &str) -> anyhow::Result<Nanos> {
    let timeout = parse::duration(text)?;
    let [least, most] = ELECTION_TIMEOUTS;
    if (least..=most).contains(&timeout) {
        Ok(timeout)
    } else {
        Err(anyhow!("expected a duration from 150ms to 10s"))
    }
}

/// Parses a socket path with an optional `unix://` prefix.
pub(crate) fn socket_path(text: &str) -> anyhow::Result<PathBuf> {
    let path = text.strip_prefix("unix://").unwrap_or(text);
    if path.is_empty() || path.contains("://") {
        bail!("expected the path of a unix socket");
    }
    Ok(PathBuf::from(path))
}

/// The ID of the `--namespace` argument.
pub(crate) const NAMESPACE: &str = "namespace";
const NAMESPACE_HELP: &str = "Namespace of the objects that the command names or lists [default: a remote client's only \
    namespace; otherwise all, with full names]";

/// Returns `--namespace` for a command whose `-n` means something else. It replaces the global option.
pub(crate) fn long_namespace_option() -> Arg {
    let option = Arg::new(NAMESPACE).long(NAMESPACE);
    option.value_name("NAME").help(NAMESPACE_HELP)
}

/// Options that apply to every command.
#[derive(Debug, Clone, Args)]
pub(crate) struct Global {
    /// Path of the daemon's socket
    #[arg(
        long,
        global = true,
        env = "SWARMR_SOCKET",
        value_name = "PATH",
        default_value = DEFAULT_SOCKET,
        value_parser = socket_path
    )]
    socket: PathBuf,
    #[arg(
        short,
        long,
        global = true,
        env = "SWARMR_NAMESPACE",
        value_name = "NAME",
        help = NAMESPACE_HELP
    )]
    pub(crate) namespace: Option<String>,
    /// Daemon to connect to; for tcp://, set DOCKER_CERT_PATH to the directory from "swarmr client
    /// create"; the default is SWARMR_HOST, or the manager in SWARMR_CREDENTIALS
    #[arg(
        short = 'H',
        long,
        value_name = "unix://PATH|tcp://HOST:PORT|ssh://[USER@]HOST"
    )]
    pub(crate) host: Option<Host>,
    /// Name of the Docker context to use; the default is SWARMR_CONTEXT
    #[arg(long, value_name = "NAME", conflicts_with = "host")]
    pub(crate) context: Option<String>,
    /// Set only if they apply to `host`.
    #[arg(skip)]
    pub(crate) credentials: Option<Credentials>,
    /// Set for a context, unless the command is about the node at its address.
    #[arg(skip)]
    pub(crate) tries_other_managers: bool,
    /// Read from this manager's own state, which may be out of date; works without a quorum
    #[arg(long)]
    pub(crate) stale: bool,
    /// Accepted for compatibility with Docker; TLS is always verified
    #[arg(long, hide = true)]
    tlsverify: bool,
    /// Level of the daemon's log: error, warn, info, debug or trace, optionally per module, such as
    /// info,swarmr_agent=debug
    #[arg(
        long,
        global = true,
        env = "SWARMR_LOG_LEVEL",
        value_name = "LEVEL",
        default_value = "info"
    )]
    pub(crate) log_level: String,
    /// Format of the daemon's log
    #[arg(
        long,
        global = true,
        env = "SWARMR_LOG_FORMAT",
        value_name = "FORMAT",
        default_value = "text",
        value_parser = ["text", "json"]
    )]
    pub(crate) log_format: String,
}

impl Global {
    /// Selects the daemon by the `SWARMR_…` variables, unless an option has. clap's own support
    /// for variables would report a conflict between one of them and the other's option.
    ///
    /// Docker's variables are not read, because they often name an engine.
    pub(crate) fn select_daemon_from_environment(&mut self) -> anyhow::Result<()> {
        let has_option = self.host.is_some() || self.context.is_some();
        if !has_option {
            self.read_host_or_context()?;
        }
        let Some(text) = std::env::var_os(credentials::VARIABLE) else {
            return Ok(());
        };
        let is_selected = self.host.is_some() || self.context.is_some();
        let is_manager = matches!(self.host, Some(Host::Manager { .. }));
        if (text.is_empty() && is_selected) || (has_option && !is_manager) {
            return Ok(());
        }
        // Ignoring the variable could run a CI job with more rights than it was given.
        if text.is_empty() {
            bail!("SWARMR_CREDENTIALS is empty; check that this job may read the secret");
        }
        if is_selected && !is_manager {
            bail!("SWARMR_CREDENTIALS and SWARMR_HOST or SWARMR_CONTEXT are both set; unset one");
        }
        let mut credentials: Credentials = text.to_string_lossy().parse()?;
        if is_selected {
            credentials.clear_fallbacks();
        }
        self.host.get_or_insert(credentials.host()?);
        self.credentials = Some(credentials);
        Ok(())
    }

    fn read_host_or_context(&mut self) -> anyhow::Result<()> {
        match (variable("SWARMR_HOST"), variable("SWARMR_CONTEXT")) {
            (Some(_), Some(_)) => bail!("SWARMR_HOST and SWARMR_CONTEXT are both set; unset one"),
            (Some(host), None) => {
                let host = host.to_string_lossy().parse::<Host>();
                self.host = Some(host.context("invalid SWARMR_HOST")?);
            }
            (None, name) => self.context = name.map(|name| name.to_string_lossy().into_owned()),
        }
        Ok(())
    }

    /// Selects the cluster that `init ssh://…` has set up, if nothing else could be meant.
    pub(crate) fn select_only_cluster(&mut self) {
        if self.host.is_none() && self.context.is_none() && self.is_default_socket() {
            self.context = super::docker_context::only_cluster();
        }
    }

    pub(crate) fn socket(&self) -> PathBuf {
        match &self.host {
            Some(Host::Socket(path)) => path.clone(),
            _ => self.socket.clone(),
        }
    }

    pub(crate) fn is_default_socket(&self) -> bool {
        self.socket().as_os_str() == DEFAULT_SOCKET
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn election_timeout_is_within_its_range_and_can_be_saved_as_text() {
        for millis in [150, 1_500, 10_000] {
            let timeout = Nanos::from_millis(millis);
            assert_eq!(election_timeout(&timeout.to_string()).unwrap(), timeout);
        }
        for text in ["0", "149ms", "11s"] {
            let error = election_timeout(text).unwrap_err().to_string();
            assert_eq!(error, "expected a duration from 150ms to 10s");
        }
    }

    #[test]
    fn sockets_are_paths_with_or_without_a_scheme() {
        assert_eq!(socket_path("/run/s").unwrap(), PathBuf::from("/run/s"));
        assert_eq!(
            socket_path("unix:///run/s").unwrap(),
            PathBuf::from("/run/s")
        );
        let error = socket_path("tcp://127.0.0.1:1").unwrap_err().to_string();
        assert!(error.contains("path of a unix socket"), "{error}");
        let error = socket_path("").unwrap_err().to_string();
        assert!(error.contains("path of a unix socket"), "{error}");
    }
}
