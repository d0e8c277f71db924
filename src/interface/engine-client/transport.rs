//! Transports to an engine: the local socket, or another node's QUIC endpoint.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use swarmr_control::daemon::Control;
use swarmr_io::engine_address::EngineAddress;
use swarmr_io::pipe::Pipe;
use swarmr_spec::NodeId;
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::EngineError;

/// Deadline for connecting to the local engine's socket.
pub(super) const CONNECT_DEADLINE: Duration = Duration::from_secs(2);

/// The location of an engine and the transport to it.
#[derive(Debug, Clone)]
pub(super) enum Transport {
    Local(EngineAddress),
    /// Through another node's QUIC endpoint, which proxies HTTP to its engine.
    Remote {
        node: NodeId,
        hostname: String,
        /// `HOST:PORT` of the QUIC endpoint.
        addr: String,
        control: Arc<dyn Control>,
    },
}

impl Transport {
    pub(super) async fn connect(&self) -> Result<Pipe, EngineError> {
        let unreachable = |reason: String| EngineError::Unreachable {
            engine: self.to_string(),
            reason,
        };
        match self {
            Self::Local(EngineAddress::Fake) => Err(EngineError::Fake),
            Self::Local(EngineAddress::Unix(path)) => {
                let connected = timeout(CONNECT_DEADLINE, UnixStream::connect(path)).await;
                connected
                    .unwrap_or_else(|_| Err(std::io::ErrorKind::TimedOut.into()))
                    .map(|stream| Box::new(stream) as Pipe)
                    .map_err(|error| unreachable(format!("{error}; is it running?")))
            }
            Self::Remote {
                node,
                addr,
                control,
                ..
            } => control.reach_engine(*node, addr).await.map_err(unreachable),
        }
    }
}

impl fmt::Display for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Local(address) => write!(f, "at {address}"),
            Self::Remote { hostname, .. } => write!(f, "of node {hostname}"),
        }
    }
}
