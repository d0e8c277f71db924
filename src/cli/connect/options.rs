//! Where things are on this machine: state, socket, engine. Shared by the daemon and by the
//! commands that start, check or remove it.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::str::FromStr as _;

use clap::Args;
use swarmr_io::engine_address::EngineAddress;
use swarmr_io::http::Target;
use swarmr_spec::device::DeviceKind;
use swarmr_spec::generic::GenericResource;
use swarmr_spec::network::Subnet;
use swarmr_spec::{Nanos, parse};

use super::global::Global;

pub(crate) const DEFAULT_SOCKET: &str = "/run/swarmr/docker.sock";
pub(crate) const DEFAULT_STATE_DIR: &str = "/var/lib/swarmr";
pub(crate) const DEFAULT_ENGINE: &str = "unix:///var/run/docker.sock";
/// For overlay traffic where Docker's Swarm has 4789.
const PORT_ALONGSIDE: u16 = 14_789;
/// Where Docker's Swarm gets after 16,384 networks, and where few have machines.
const POOL_ALONGSIDE: (Ipv4Addr, u8) = (Ipv4Addr::new(10, 64, 0, 0), 11);

/// What the daemon is started with.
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
    pub log_level: String,
    pub log_json: bool,
    /// Started by `init` or `join`: it leaves their session.
    pub detached: bool,
    /// How long certificates are valid in clusters that it makes, for tests: below what the API takes.
    pub certificate_life: Option<Nanos>,
}

/// What the process of the data plane is started with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataplaneArgs {
    /// Where its socket is.
    pub folder: PathBuf,
    pub log_level: String,
    pub log_json: bool,
}

/// Options of the daemon and of those who start it.
#[derive(Debug, Clone, Args)]
pub(crate) struct MachineFlags {
    /// Where the daemon keeps what must survive a restart
    #[arg(
        long,
        env = "SWARMR_STATE_DIR",
        value_name = "DIR",
        default_value = DEFAULT_STATE_DIR
    )]
    pub(crate) state_dir: PathBuf,
    /// The Docker engine that runs containers, or "fake" to run none
    #[arg(
        long,
        env = "SWARMR_ENGINE",
        value_name = "unix://PATH|fake",
        default_value = DEFAULT_ENGINE,
        value_parser = EngineAddress::from_str
    )]
    pub(crate) engine: EngineAddress,
    /// Run beside Docker's own swarm mode on the same engine: overlay traffic on port 14789, subnets from
    /// 10.64.0.0/11, and tasks that mount docker.sock get the bare engine
    #[arg(long)]
    pub(crate) alongside_swarm: bool,
    /// Encrypt networks without the kernel's WireGuard, also where it has it
    #[arg(long)]
    pub(crate) encrypt_in_user_space: bool,
    /// What this node has that services can reserve: ssd=3, or gpu=UUID1 once for each
    #[arg(long, value_name = "KIND=COUNT|NAME", value_parser = parse::node_resource)]
    pub(crate) node_generic_resource: Vec<GenericResource>,
    /// Device nodes that services can ask for, beside those that are known: gpu=/dev/fake*
    #[arg(
        long,
        value_name = "KIND=PATTERN[,driver=NAME][,shared]",
        value_parser = parse::device_kind
    )]
    pub(crate) node_device: Vec<DeviceKind>,
    /// Answer /metrics at this address to anybody who reaches it: for Prometheus
    #[arg(long, env = "SWARMR_METRICS", value_name = "ADDRESS:PORT")]
    pub(crate) metrics: Option<SocketAddr>,
    /// Tell a collector there how long changes take until their containers run, by OTLP over HTTP
    #[arg(long, env = "SWARMR_TRACES", value_name = "http://HOST:PORT")]
    pub(crate) traces: Option<Target>,
}

impl MachineFlags {
    /// The engine's socket; `None` for the fake runtime.
    pub(crate) fn engine_socket(&self) -> Option<&Path> {
        match &self.engine {
            EngineAddress::Unix(socket) => Some(socket),
            EngineAddress::Fake => None,
        }
    }

    /// The port of overlay traffic for one that was asked for, 0 for none. Docker's own swarm mode has
    /// the usual one, and numbers its networks as we do.
    pub(crate) const fn data_path_port(&self, asked: u16) -> u16 {
        match asked {
            0 if self.alongside_swarm => PORT_ALONGSIDE,
            asked => asked,
        }
    }

    /// The pools of subnets for those that were asked for; none are the usual one. An engine refuses a
    /// task whose network has addresses of another, be it Docker's or ours.
    pub(crate) fn address_pools(&self, asked: &[Subnet]) -> Vec<Subnet> {
        match asked {
            [] if self.alongside_swarm => {
                let (address, length) = POOL_ALONGSIDE;
                Subnet::new(address, length).into_iter().collect()
            }
            asked => asked.to_vec(),
        }
    }

    pub(crate) fn is_default_place(&self) -> bool {
        self.state_dir.as_os_str() == DEFAULT_STATE_DIR
    }
}

#[derive(Debug, Clone, Args)]
pub(crate) struct DaemonFlags {
    #[command(flatten)]
    machine: MachineFlags,
    /// Group that may use the socket beside root
    #[arg(long, value_name = "NAME", default_value = "swarmr")]
    group: String,
    /// Leave the session of whoever started it
    #[arg(long, hide = true)]
    detached: bool,
    /// How long certificates are valid in clusters that it makes, for tests
    #[arg(long, hide = true, value_name = "DURATION", value_parser = parse::duration)]
    certificate_life: Option<Nanos>,
}

#[derive(Debug, Clone, Args)]
pub(crate) struct DataplaneFlags {
    /// Where it is spoken to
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
    DaemonArgs {
        socket: global.socket(),
        engine: flags.machine.engine,
        state_dir: flags.machine.state_dir,
        group: flags.group,
        alongside_swarm: flags.machine.alongside_swarm,
        encrypt_in_user_space: flags.machine.encrypt_in_user_space,
        generic_resources: flags.machine.node_generic_resource,
        device_kinds: flags.machine.node_device,
        metrics: flags.machine.metrics,
        traces: flags.machine.traces,
        log_level: global.log_level.clone(),
        log_json: global.log_format == "json",
        detached: flags.detached,
        certificate_life: flags.certificate_life,
    }
}

/// A path, with or without `unix://` before it.
pub(crate) fn socket_path(text: &str) -> Result<PathBuf, String> {
    let path = text.strip_prefix("unix://").unwrap_or(text);
    if path.is_empty() || path.contains("://") {
        return Err("want the path of a unix socket".to_owned());
    }
    Ok(PathBuf::from(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sockets_are_paths_with_or_without_a_scheme() {
        assert_eq!(socket_path("/run/s"), Ok("/run/s".into()));
        assert_eq!(socket_path("unix:///run/s"), Ok("/run/s".into()));
        assert!(socket_path("tcp://127.0.0.1:1").is_err());
        assert!(socket_path("").is_err());
    }
}
