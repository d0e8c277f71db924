//! The daemon's startup options, which `main` builds from the command line.

use std::net::SocketAddr;
use std::path::PathBuf;

use swarmr_agent::Inventory;
use swarmr_io::http::Target;
use swarmr_spec::Nanos;

/// Settings of one daemon.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DaemonOptions {
    /// Directory for all data that survives a restart.
    pub state_dir: PathBuf,
    /// The API's Unix socket.
    pub socket: PathBuf,
    /// Group that may use the socket. If it does not exist, only root may.
    pub group: String,
    /// The Docker engine's socket; `None` runs the fake runtime.
    pub engine: Option<PathBuf>,
    /// Whether to run even if the engine's own swarm mode is active.
    pub alongside_swarm: bool,
    /// Whether to encrypt in user space even if the kernel has WireGuard.
    pub encrypt_in_user_space: bool,
    /// Host resources beyond those that the engine reports.
    pub inventory: Inventory,
    /// Default certificate lifetime for clusters that this daemon creates.
    pub certificate_life: Option<Nanos>,
    /// An additional address that serves `/metrics` without authentication.
    pub metrics: Option<SocketAddr>,
    /// The endpoint to which traces of cluster changes are exported.
    pub traces: Option<Target>,
    /// `info`, or levels per module: `info,swarmr_docker_api=debug`.
    pub log_level: String,
    pub log_format: LogFormat,
}

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    /// Human-readable text. Uses the systemd journal's format if standard error is connected to the
    /// journal.
    Text,
    /// One JSON object per line.
    Json,
}
