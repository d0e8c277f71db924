//! The options that every command accepts.

use std::path::PathBuf;

use clap::{Arg, Args};

use super::endpoint::Host;
use super::options;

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
        default_value = options::DEFAULT_SOCKET,
        value_parser = options::socket_path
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
    /// create"
    #[arg(short = 'H', long, value_name = "unix://PATH|tcp://HOST:PORT")]
    pub(crate) host: Option<Host>,
    /// Name of the Docker context to use
    #[arg(long, value_name = "NAME", conflicts_with = "host")]
    pub(crate) context: Option<String>,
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
    pub(crate) fn socket(&self) -> PathBuf {
        match &self.host {
            Some(Host::Socket(path)) => path.clone(),
            _ => self.socket.clone(),
        }
    }

    pub(crate) fn is_default_socket(&self) -> bool {
        self.socket().as_os_str() == options::DEFAULT_SOCKET
    }
}
