//! The properties of a host that the checks evaluate, as plain data.

use std::path::PathBuf;

use swarmr_net_core::Address;
use swarmr_net_core::host_firewall::HostFirewall;
use swarmr_spec::network::Subnet;

/// The input of all checks. `None` means that a value could not be determined.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Facts {
    pub(super) is_root: bool,
    pub(super) modules: Vec<(&'static str, Module)>,
    pub(super) ip_forward: Option<bool>,
    /// The output of `nft --version`.
    pub(super) nft: Option<String>,
    pub(super) engine: Engine,
    pub(super) ports: Vec<Port>,
    pub(super) addresses: Vec<Address>,
    pub(super) routes: Vec<Route>,
    /// Unix time in seconds.
    pub(super) clock_secs: i64,
    pub(super) memory_bytes: Option<u64>,
    pub(super) disks: Vec<Disk>,
    pub(super) has_cgroups: bool,
    /// Whether the configured engine socket is swarmr's own socket.
    pub(super) engine_is_swarmr: bool,
    pub(super) filters: Option<Filters>,
}

/// A file system that the daemon or the engine writes to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Disk {
    pub(super) purpose: &'static str,
    pub(super) path: PathBuf,
    pub(super) free_bytes: u64,
    pub(super) is_read_only: bool,
}

/// The rules of this host's packet filters.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Filters {
    pub(super) rules: HostFirewall,
    /// The UDP ports that other nodes will need. Empty once there are any, because the daemons then
    /// report what they need.
    pub(super) ports: Vec<u16>,
    /// The one of `ports` that is also used inside the encrypted tunnel.
    pub(super) vxlan_port: Option<u16>,
    /// The blocked traffic that the nodes of a running cluster have found.
    pub(super) reported: Vec<String>,
}

/// The availability of a kernel module.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Module {
    Loaded,
    /// Installed, and loaded on demand.
    Loadable,
    Missing,
    /// Not loaded, and the kernel's list of installed modules cannot be read.
    Unknown,
}

/// The result of querying the container engine.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) enum Engine {
    /// The fake runtime needs no engine.
    #[default]
    NotNeeded,
    Absent {
        socket: PathBuf,
    },
    NoPermission {
        socket: PathBuf,
    },
    Unresponsive {
        socket: PathBuf,
        error: String,
    },
    Responding(EngineInfo),
}

/// The relevant fields of the engine's response to `GET /info`.
#[derive(Debug, Clone, Default, PartialEq, serde::Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct EngineInfo {
    pub(super) server_version: String,
    pub(super) docker_root_dir: String,
    pub(super) security_options: Option<Vec<String>>,
    pub(super) live_restore_enabled: bool,
    pub(super) swarm: EngineSwarm,
}

#[derive(Debug, Clone, Default, PartialEq, serde::Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct EngineSwarm {
    pub(super) local_node_state: String,
}

/// A UDP port that the daemon will bind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Port {
    pub(super) number: u16,
    pub(super) purpose: &'static str,
    /// The error from binding the port, or `None` if it is available.
    pub(super) bind_error: Option<String>,
}

/// A kernel route other than the default route.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) subnet: Subnet,
    pub(super) device: String,
}
