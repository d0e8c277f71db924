//! A test client that connects with a node's own certificate, to observe how other nodes treat that
//! node.

use std::time::Duration;

use anyhow::{Context, Error, Result, bail, ensure};
use bytes::Bytes;
use swarmr_daemon::saved_identity;
use swarmr_net::identity::NodeIdentity;
use swarmr_net::quic::{
    Connection, ConnectionLost, Credentials, DialError, Endpoint, RefusalCode, call,
};
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_protocol::session::{ToAgent, ToManager};
use swarmr_protocol::{ANSWER_BYTES_MAX, CONTROL, FRAME_BYTES_MAX, SESSION};
use swarmr_state::encoding::codec;
use testhosts::{LocalNode, eventually};
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::helpers::{RESPONSE_TIMEOUT, WAIT_LIMIT, id};

/// Loads the identity that is currently on a daemon's disk.
pub(super) fn identity(node: &LocalNode) -> Result<NodeIdentity> {
    let found = saved_identity(&node.state_dir())?;
    found.with_context(|| format!("{} has no certificate", node.name()))
}

/// Returns whether the endpoint refused the connection, as opposed to being unreachable.
pub(super) fn is_connection_refused(error: &Error) -> bool {
    matches!(
        error.downcast_ref::<DialError>(),
        Some(DialError::Refused {
            code: RefusalCode::NotAdmitted | RefusalCode::ManagerRequired,
            ..
        })
    )
}

/// A client that impersonates one node from its own port.
#[derive(Debug)]
pub(super) struct PeerClient {
    runtime: Runtime,
    endpoint: Endpoint,
}

impl PeerClient {
    /// Creates a client with the node's current certificate.
    pub(super) fn with_identity_of(node: &LocalNode) -> Result<Self> {
        let runtime = Runtime::new()?;
        let credentials = Credentials::new(identity(node)?)?;
        let endpoint = {
            let _inside = runtime.enter();
            Endpoint::bind("127.0.0.1:0".parse()?, credentials)?
        };
        Ok(Self { runtime, endpoint })
    }

    pub(super) fn connect(&self, to: &LocalNode) -> Result<Connection> {
        self.open(to, CONTROL)
    }

    /// Connects to a node. If this process reads a refusal so late that the node has dropped the
    /// connection, a stateless reset replaces the reason. Only that outcome is retried.
    pub(super) fn open(&self, to: &LocalNode, protocol: &'static str) -> Result<Connection> {
        let address = to.address();
        let id = id(to)?;
        let outcome = eventually("a connection is accepted or refused", WAIT_LIMIT, || {
            let connection =
                self.endpoint
                    .connect(address.as_str(), &id, protocol, RESPONSE_TIMEOUT);
            match self.runtime.block_on(connection) {
                Err(DialError::Lost {
                    reason: ConnectionLost::Reset,
                    ..
                }) => bail!("the connection was reset"),
                outcome => Ok(outcome),
            }
        })?;
        Ok(outcome?)
    }

    /// Checks that a connection still works.
    pub(super) fn ping(&self, connection: &Connection) -> Result<()> {
        let response = self.send_request(connection, &codec::encode(&ControlRequest::Ping)?)?;
        let response = codec::decode::<ControlResponse>(&response)?;
        ensure!(matches!(response, ControlResponse::Done), "{response:?}");
        Ok(())
    }

    /// Makes one call of any protocol and returns the response.
    pub(super) fn send_request(&self, connection: &Connection, request: &[u8]) -> Result<Bytes> {
        let request = Bytes::copy_from_slice(request);
        let response = call(connection, request, RESPONSE_TIMEOUT, ANSWER_BYTES_MAX);
        Ok(self.runtime.block_on(response)?)
    }

    /// Sends `said` as the node's agent and waits until the leader has processed it. Returns the
    /// raw frames that the leader sent.
    pub(super) fn report(&self, leader: &LocalNode, messages: &[ToManager]) -> Result<Vec<Bytes>> {
        let connection = self.open(leader, SESSION)?;
        let reporting = async {
            let stream = connection.open_framed(FRAME_BYTES_MAX).await?;
            let (mut sender, mut receiver) = stream.split();
            for message in messages {
                sender.send(codec::encode(message)?.into()).await?;
            }
            let request = Bytes::from(codec::encode(&ToManager::MayRun(1))?);
            let mut retry_timer = tokio::time::interval(Duration::from_millis(100));
            let mut received = Vec::new();
            let mut is_assigned = false;
            let mut is_answered = false;
            while !(is_assigned && is_answered) {
                tokio::select! {
                    _ = retry_timer.tick() => sender.send(request.clone()).await?,
                    frame = receiver.recv() => {
                        let frame = frame?.context("the leader ended the session")?;
                        match codec::decode::<ToAgent>(&frame)? {
                            ToAgent::AssignChunk { is_last: true, .. } => is_assigned = true,
                            ToAgent::MayRun(1) => is_answered = true,
                            _ => {}
                        }
                        received.push(frame);
                    }
                }
            }
            anyhow::Ok(received)
        };
        let reported = async { timeout(WAIT_LIMIT, reporting).await };
        let received = self.runtime.block_on(reported);
        received.context("the leader does not answer an agent")?
    }

    /// Sends `messages` as the node's agent and then keeps the session alive, until the leader ends
    /// it or the visitor is dropped. The returned task finishes when the session ends.
    pub(super) fn hold_session(
        &self,
        leader: &LocalNode,
        messages: Vec<ToManager>,
    ) -> Result<JoinHandle<Result<()>>> {
        let connection = self.open(leader, SESSION)?;
        Ok(self.runtime.spawn(async move {
            let mut stream = connection.open_framed(FRAME_BYTES_MAX).await?;
            for message in messages {
                stream.send(codec::encode(&message)?.into()).await?;
            }
            while stream.recv().await?.is_some() {
                stream
                    .send(codec::encode(&ToManager::Heartbeat)?.into())
                    .await?;
            }
            Ok(())
        }))
    }

    /// Waits until the peer closes a connection, and returns the reason.
    pub(super) fn wait_for_close(&self, connection: &Connection) -> Result<ConnectionLost> {
        let closed = async { timeout(WAIT_LIMIT, connection.closed()).await };
        let closed = self.runtime.block_on(closed);
        closed.context("the connection is still open")
    }
}
