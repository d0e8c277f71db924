//! The node's QUIC endpoint: one UDP socket that is both server and client.

use std::fmt;
use std::future::Future;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use quinn::TransportConfig;
use thiserror::Error;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::accept::accept_loop;
use super::address::Address;
use super::connection::Connection;
use super::connection::Registry;
use super::credentials::Credentials;
use super::dial::{DialError, DialParams, dial, dial_exactly};
use super::handshake_limit::SharedLimiter;
use super::limits::Limits;
use super::moves::Moves;
use super::refusal::{Refusal, RefusalCode};
use super::reset;
use super::router::{Access, Admission, Router, check_access};
use super::socket;
use super::timer::QuietRuntime;
use super::tls;
use super::verify::Expect;
use crate::critical::SpawnCritical as _;
use crate::identity::{IdentityError, NodeIdentity, PeerIdentity};

/// The node's QUIC endpoint. Cheap to clone. Dropping the last clone closes everything immediately,
/// and `close` does so with a grace period.
#[derive(Clone)]
pub struct Endpoint {
    owner: Arc<Owner>,
}

struct Owner {
    shared: Arc<Shared>,
}

/// State shared with the endpoint's background tasks. Those tasks hold no `Owner`, so they do not
/// keep the endpoint open.
pub(crate) struct Shared {
    pub(crate) endpoint: quinn::Endpoint,
    pub(crate) limits: Limits,
    pub(crate) credentials: Credentials,
    pub(crate) client_transport: Arc<TransportConfig>,
    pub(crate) router: ArcSwap<Router>,
    pub(crate) limiter: SharedLimiter,
    pub(crate) registry: Arc<Registry>,
    pub(crate) tracker: TaskTracker,
    /// Cancelled to stop new connections in both directions.
    pub(crate) stopping: CancellationToken,
    /// Cancelled to drop the handlers that are still running.
    pub(crate) killed: CancellationToken,
    pub(crate) counters: Counters,
    pub(crate) moves: Moves,
    admission: ArcSwapOption<Hook>,
    accepting: AtomicBool,
}

struct Hook(Box<Admission>);

#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) validated: AtomicU64,
    pub(crate) refused: AtomicU64,
}

/// Statistics of the endpoint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EndpointStats {
    /// Open connections, in both directions.
    pub connections: usize,
    /// Open incoming connections without a certificate.
    pub anonymous: usize,
    /// Incoming handshakes in progress.
    pub pending: usize,
    /// Total number of connection attempts that were answered with a QUIC Retry packet to validate
    /// their source address.
    pub validated: u64,
    /// Total number of incoming connections that were refused or failed.
    pub refused: u64,
}

#[derive(Debug, Error)]
#[error("cannot bind UDP address {address}")]
pub struct BindError {
    pub address: SocketAddr,
    #[source]
    pub source: io::Error,
}

/// The server's TLS configuration could not be built.
#[derive(Debug, Error)]
#[error("invalid TLS configuration: {reason}")]
pub struct ServeError {
    pub reason: String,
}

impl Endpoint {
    /// Binds `listen`, which may be a wildcard address. No connection is accepted before `serve`.
    /// Must be called in a tokio runtime.
    pub fn bind(listen: SocketAddr, credentials: Credentials) -> Result<Self, BindError> {
        Self::bind_with(listen, credentials, Limits::default())
    }

    /// Binds without a certificate, for a node that is about to join. `adopt` sets its identity
    /// later.
    pub fn bind_anonymous(listen: SocketAddr) -> Result<Self, BindError> {
        Self::bind(listen, Credentials::anonymous())
    }

    pub fn bind_with(
        listen: SocketAddr,
        credentials: Credentials,
        limits: Limits,
    ) -> Result<Self, BindError> {
        let bind_error = |source| BindError {
            address: listen,
            source,
        };
        let udp = socket::bind(listen, limits.socket_buffer).map_err(bind_error)?;
        let endpoint = quinn::Endpoint::new(
            reset::endpoint_config(credentials.clone()),
            None,
            udp,
            Arc::new(QuietRuntime),
        )
        .map_err(bind_error)?;
        let shared = Shared {
            endpoint,
            client_transport: limits.client_transport(),
            limiter: SharedLimiter::new(limits.clone()),
            limits,
            credentials,
            router: ArcSwap::default(),
            registry: Arc::default(),
            tracker: TaskTracker::new(),
            stopping: CancellationToken::new(),
            killed: CancellationToken::new(),
            counters: Counters::default(),
            moves: Moves::default(),
            admission: ArcSwapOption::empty(),
            accepting: AtomicBool::new(false),
        };
        Ok(Self {
            owner: Arc::new(Owner {
                shared: Arc::new(shared),
            }),
        })
    }

    /// Serves the protocols of `router`, replacing the previous ones. Established connections stay
    /// open. Call `recheck` to authorize them again.
    pub fn serve(&self, router: Router) -> Result<(), ServeError> {
        let shared = self.shared();
        let mut config =
            tls::server_config(&shared.credentials, router.alpns()).map_err(|error| {
                ServeError {
                    reason: error.to_string(),
                }
            })?;
        shared.limits.apply_to(&mut config);
        shared.router.store(Arc::new(router));
        shared.endpoint.set_server_config(Some(config));
        if !shared.accepting.swap(true, Ordering::SeqCst) {
            shared
                .tracker
                .spawn_critical(accept_loop(Arc::clone(shared)));
        }
        Ok(())
    }

    /// Sets or replaces this node's certificate and trusted roots. Takes effect at the next
    /// handshake.
    pub fn adopt(&self, identity: NodeIdentity) -> Result<(), IdentityError> {
        self.credentials().replace(identity)
    }

    pub fn credentials(&self) -> &Credentials {
        &self.shared().credentials
    }

    /// Sets the admission hook, which authorizes the peer node of every incoming and outgoing
    /// connection after its certificate has been verified. The hook must not block.
    pub fn set_admission<A>(&self, admission: A)
    where
        A: Fn(&PeerIdentity, Access, &'static str) -> Result<(), Refusal> + Send + Sync + 'static,
    {
        let hook = Hook(Box::new(admission));
        self.shared().admission.store(Some(Arc::new(hook)));
    }

    /// Authorizes all open connections again, by certificate and admission hook. Closes those that
    /// fail and returns their number.
    pub fn recheck(&self) -> usize {
        let shared = self.shared();
        let mut closed = 0;
        for connection in shared.registry.all() {
            if let Err(refusal) = shared.check_admission(&connection) {
                connection.refuse(&refusal);
                closed += 1;
            }
        }
        closed
    }

    /// Closes the connections whose peer certificate no longer chains to a trusted root, and
    /// returns their number.
    pub fn end_untrusted(&self) -> usize {
        let Some(identity) = self.credentials().identity() else {
            return 0;
        };
        let refusal = Refusal::new(
            RefusalCode::Disconnected,
            "the root CA of your certificate is no longer trusted",
        );
        let mut closed = 0;
        for connection in self.shared().registry.all() {
            let is_node = connection.peer().identity.is_some();
            if is_node && !identity.trusts_chain(&connection.peer_chain()) {
                connection.refuse(&refusal);
                closed += 1;
            }
        }
        closed
    }

    /// Closes all incoming and outgoing connections with the peer `node_id`, and returns their
    /// number. The peer can reconnect unless the admission hook refuses it.
    pub fn disconnect(&self, node_id: &str) -> usize {
        let connections = self.shared().registry.of_node(node_id);
        let refusal = Refusal::new(RefusalCode::Disconnected, "disconnected by the cluster");
        for connection in &connections {
            connection.refuse(&refusal);
        }
        connections.len()
    }

    /// Connects to the node with the ID `expect`, using `alpn`. On success, the peer's identity is
    /// verified and it has admitted this node.
    pub async fn connect(
        &self,
        address: impl Into<Address>,
        expect: &str,
        alpn: &'static str,
        deadline: Duration,
    ) -> Result<Connection, DialError> {
        let expect = Expect::Node(expect.to_owned());
        self.dial(address.into(), expect, alpn, deadline).await
    }

    /// Like [`Self::connect`], to whichever host has the identity `expect` at this very address. That
    /// may be a clone of this node.
    pub async fn connect_exactly(
        &self,
        address: impl Into<Address>,
        expect: &str,
        alpn: &'static str,
        deadline: Duration,
    ) -> Result<Connection, DialError> {
        let params = DialParams {
            expect: Expect::Node(expect.to_owned()),
            alpn,
            deadline,
        };
        dial_exactly(self.shared(), &address.into(), params).await
    }

    pub fn moves(&self) -> &Moves {
        &self.shared().moves
    }

    /// Connects to any manager of this cluster, when only its address is known.
    pub async fn connect_any_manager(
        &self,
        address: impl Into<Address>,
        alpn: &'static str,
        deadline: Duration,
    ) -> Result<Connection, DialError> {
        let expect = Expect::Manager;
        self.dial(address.into(), expect, alpn, deadline).await
    }

    /// Connects without a client certificate, in order to join a cluster. The peer must be a
    /// manager whose certificate chains to the root certificate with the SHA-256 hash `digest`.
    pub async fn connect_pinned(
        &self,
        address: impl Into<Address>,
        digest: [u8; 32],
        alpn: &'static str,
        deadline: Duration,
    ) -> Result<Connection, DialError> {
        let expect = Expect::PinnedManager(digest);
        self.dial(address.into(), expect, alpn, deadline).await
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.shared().endpoint.local_addr()
    }

    pub fn stats(&self) -> EndpointStats {
        let shared = self.shared();
        let (anonymous, pending) = {
            let limiter = shared.limiter.lock();
            (limiter.anonymous(), limiter.pending())
        };
        EndpointStats {
            connections: shared.registry.total(),
            anonymous,
            pending,
            validated: shared.counters.validated.load(Ordering::Relaxed),
            refused: shared.counters.refused.load(Ordering::Relaxed),
        }
    }

    /// Closes all connections. Handlers have until `deadline` to finish and are then dropped.
    /// Within the same deadline, waits for peers to be notified. The port is released once all
    /// clones are dropped, even if connections are still draining.
    pub async fn close(&self, deadline: Duration) {
        let until = Instant::now() + deadline;
        let shared = self.shared();
        shared.stop();
        shared.tracker.close();
        if timeout_at(until, shared.tracker.wait()).await.is_err() {
            shared.killed.cancel();
            shared.tracker.wait().await;
        }
        if timeout_at(until, shared.endpoint.wait_idle())
            .await
            .is_err()
        {
            tracing::debug!("endpoint closed before all peers were notified");
            if let Err(error) = shared.release_port() {
                tracing::warn!(%error, "the port stays in use until its connections have drained");
            }
        }
        // Handlers may own clones of this endpoint, which would hold the port forever.
        shared.router.store(Arc::default());
        shared.admission.store(None);
    }

    /// Spawns a task that is dropped when the endpoint closes.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let stopping = self.shared().stopping.clone();
        self.shared().tracker.spawn(async move {
            tokio::select! {
                () = stopping.cancelled() => {}
                () = task => {}
            }
        });
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.owner.shared
    }

    async fn dial(
        &self,
        address: Address,
        expect: Expect,
        alpn: &'static str,
        deadline: Duration,
    ) -> Result<Connection, DialError> {
        let params = DialParams {
            expect,
            alpn,
            deadline,
        };
        dial(self.shared(), &address, params).await
    }
}

impl Shared {
    /// Authorizes a connection by its certificate and by the admission hook, which knows the node's
    /// current status.
    pub(crate) fn check_admission(&self, connection: &Connection) -> Result<(), Refusal> {
        let Some(peer) = &connection.peer().identity else {
            return Ok(());
        };
        let access = connection.access();
        if let Some(ours) = self.credentials.identity() {
            check_access(access, Some(peer), ours.cluster_id())?;
        }
        match &*self.admission.load() {
            Some(hook) => (hook.0)(peer, access, connection.alpn()),
            None => Ok(()),
        }
    }

    fn stop(&self) {
        self.stopping.cancel();
        let refusal = Refusal::new(RefusalCode::ShuttingDown, "this node is shutting down");
        let (code, text) = refusal.wire();
        self.endpoint.close(code, text);
    }

    /// Moves the draining connections to a loopback socket. They drain for three probe timeouts,
    /// which can be many seconds after an outage, and would hold the port that long.
    fn release_port(&self) -> io::Result<()> {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
        self.endpoint.rebind(socket.try_clone()?)?;
        // quinn keeps the previous socket open until it is rebound again.
        self.endpoint.rebind(socket)
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        self.shared.stop();
        self.shared.killed.cancel();
        self.shared.tracker.close();
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Endpoint")
            .field("address", &self.local_addr().ok())
            .field("credentials", self.credentials())
            .field("router", &self.shared().router.load())
            .finish_non_exhaustive()
    }
}
