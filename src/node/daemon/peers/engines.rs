//! Both sides of `swarmr/engine/1`, which carries each request to another node's engine on its own
//! stream.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use swarmr_agent::Agent;
use swarmr_docker_api::{EngineProxy, TaskWaker};
use swarmr_io::pipe::Pipe;
use swarmr_net::error_chain;
use swarmr_net::quic::{Connection, Pool};
use swarmr_protocol::ENGINE;
use swarmr_spec::NodeId;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Deadline for getting a connection and opening a stream on it.
const REACH_DEADLINE: Duration = Duration::from_secs(2);
/// The connection's flow control window, equal to the sum of all stream windows (256 streams of 4
/// MiB). A stalled stream, such as a log that a user is paging through, then cannot block the
/// streams to other containers.
pub(crate) const WINDOW_BYTES: u32 = 1 << 30;

/// Resumes this node's idle tasks for the commands that managers forward.
#[derive(Debug)]
pub(crate) struct AgentWaker(pub(crate) Arc<Agent>);

#[async_trait]
impl TaskWaker for AgentWaker {
    async fn wake_for_command(&self, container: &str) {
        self.0.wake_for_command(container).await;
    }
}

/// Serves a manager's requests until it disconnects.
pub(crate) async fn serve(connection: Connection, proxy: EngineProxy) {
    connection.set_window(WINDOW_BYTES);
    let mut requests = JoinSet::new();
    while let Ok(stream) = connection.accept_duplex().await {
        while requests.try_join_next().is_some() {}
        let proxy = proxy.clone();
        requests.spawn(async move { proxy.serve(stream).await });
    }
}

/// Opens a stream to the engine of `node`, which listens on `addr`.
pub(crate) async fn open(pool: &Pool, node: NodeId, addr: &str) -> Result<Pipe, String> {
    open_protocol(pool, node, addr, ENGINE).await
}

/// Opens a stream of any protocol.
pub(crate) async fn open_protocol(
    pool: &Pool,
    node: NodeId,
    addr: &str,
    protocol: &'static str,
) -> Result<Pipe, String> {
    let id = node.to_string();
    pool.set_address(&id, addr);
    let opened = async {
        let mut tries = 0;
        loop {
            let connection = pool.get(&id, protocol, REACH_DEADLINE).await;
            let connection = connection.map_err(|error| error_chain(&error))?;
            connection.set_window(WINDOW_BYTES);
            tries += 1;
            match connection.open_duplex().await {
                Ok(stream) => return Ok(Box::new(stream) as Pipe),
                // The pooled connection was already dead. The retry dials a new one.
                Err(_) if tries == 1 => {}
                Err(lost) => return Err(error_chain(&lost)),
            }
        }
    };
    timeout(REACH_DEADLINE, opened)
        .await
        .unwrap_or_else(|_| Err(format!("no connection within {REACH_DEADLINE:?}")))
}
