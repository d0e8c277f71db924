//! The requests and results of probes and of commands that run inside a container.

use std::net::IpAddr;
use std::time::Duration;

use swarmr_spec::service::Labels;

/// Maximum size of the output that is kept of a command.
pub const OUTPUT_BYTES_MAX: usize = 1 << 10;

/// A command to run in a running container.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Exec {
    pub command: Vec<String>,
    /// The user and the working directory default to the container's.
    pub user: String,
    pub dir: String,
    /// Variables in addition to the container's.
    pub env: Vec<String>,
    /// The command is killed once it has run for this long.
    pub timeout: Duration,
}

/// A container's health check, from its spec or its image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HealthCommand {
    pub exec: Exec,
    pub start_interval: Option<Duration>,
    /// Whether the container or its image exposes a TCP port, and has a volume or a writable mount. A port
    /// alone says little, because workers run the images of web servers.
    pub may_be_database: bool,
}

/// How a command ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExecOutcome {
    /// `output` is the start of its standard output and standard error.
    Exited {
        code: i64,
        output: String,
    },
    TimedOut,
}

/// A request to a container from inside its own network namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NetworkProbe {
    /// The task's address. With `None`, loopback and then the namespace's other addresses are
    /// tried.
    pub address: Option<IpAddr>,
    pub port: u16,
    pub protocol: ProbeProtocol,
    /// Replaces swarmr's own user agent. A header of the probe takes precedence.
    pub user_agent: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProbeProtocol {
    Tcp,
    Http {
        path: String,
        tls: bool,
        headers: Labels,
    },
    Grpc {
        service: String,
    },
}
