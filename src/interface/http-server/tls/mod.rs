//! A TLS listener that runs on managers while the cluster's settings enable it. It identifies clients
//! by their certificates, limits their connections, and cuts those of revoked clients.

mod stream;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use hyper::body::Incoming;
use hyper::{Request, Response};
use swarmr_control::request::RequestContext;
use swarmr_net::identity::Ca;
use swarmr_net::tls::{AcceptedClient, HandshakeOptions, Predecessor, TlsAcceptor};
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{ClientId, ClusterId, ClusterSpec, Nanos};
use swarmr_state::objects::cluster::Authority;
use swarmr_state::objects::rotation::FormerRoot;
use swarmr_state::{Client, Cluster};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

pub use self::stream::Revocable;
use crate::Body;
use crate::connections::IDLE_DEADLINE;
use crate::connections::limits::{self, Limits};
use crate::connections::{Connections, Owner, Slot};
use crate::error::ApiError;
use crate::identity::identity_state;
use crate::request::ACCEPT_PAUSE;

const HANDSHAKE_DEADLINE: Duration = Duration::from_secs(5);
/// Delay before binding again if the port is in use.
const BIND_RETRY_DELAY: Duration = Duration::from_secs(5);
/// Grace period for responding to the request that stopped the listener.
const FINAL_RESPONSE_DEADLINE: Duration = Duration::from_secs(2);
/// Upper bound for a single sleep while waiting for a client's certificate to expire.
const EXPIRY_SLEEP_MAX: Nanos = Nanos::from_secs(24 * 3600);

/// A port, and additional names for the server certificate.
type Settings = (u16, Vec<String>);

/// The constant properties of a listener.
#[derive(Debug, Clone, Copy)]
pub struct ListenerSpec {
    /// The clients' name in the log.
    pub clients: &'static str,
    /// Returns the port and the additional names, or `None` if the listener is disabled.
    pub settings: fn(&ClusterSpec) -> Option<Settings>,
    pub known: fn(ClientRole) -> Limits,
    /// The limits of connections without the certificate of a known client.
    pub unknown: Limits,
}

/// The protocol behind a listener.
#[async_trait]
pub trait TlsFrontEnd: Send + Sync + 'static {
    fn handshake_options(&self) -> HandshakeOptions {
        HandshakeOptions::default()
    }

    fn admits_without_certificate(&self, _from: SocketAddr) -> bool {
        true
    }

    async fn serve(self: Arc<Self>, connection: TlsConnection);
}

/// An accepted connection.
#[derive(Debug)]
pub struct TlsConnection {
    pub from: SocketAddr,
    /// The client certificate that was presented. It may have been revoked.
    pub certificate: Option<ClientId>,
    /// Cancelling it cuts the connection, even after an upgrade.
    pub revoked: CancellationToken,
    pub is_known: bool,
    pub stream: Revocable,
    pub slot: Slot,
}

impl TlsConnection {
    /// Serves HTTP until the connection closes. Each request has its [`Slot`] among its extensions.
    /// `refuse` renders the error of a connection limit.
    pub async fn serve<F: Future<Output = Response<Body>> + Send + 'static>(
        self,
        shutdown: CancellationToken,
        refuse: fn(ApiError) -> Response<Body>,
        handler: impl FnOnce(Request<Incoming>) -> F + Clone + Send + 'static,
    ) {
        let limits = (IDLE_DEADLINE, shutdown);
        let slot = self.slot;
        let stream = self.stream;
        slot.serve_connection(stream, limits, refuse, handler).await;
    }
}

/// The desired configuration of the listener.
#[derive(Debug, Clone, PartialEq)]
struct ListenerConfig {
    ip: IpAddr,
    settings: Settings,
    cluster: ClusterId,
    authority: Authority,
    former: Option<FormerRoot>,
}

impl ListenerConfig {
    fn of(context: &RequestContext, spec: &ListenerSpec, cluster: &Cluster) -> Option<Self> {
        let settings = (spec.settings)(&cluster.spec)?;
        Some(Self {
            ip: context.control.listen_ip()?,
            settings,
            cluster: cluster.id,
            authority: cluster.authority.clone(),
            former: cluster.former.clone(),
        })
    }

    async fn bind(&self) -> io::Result<(TcpListener, Arc<TlsAcceptor>)> {
        let (port, names) = self.settings.clone();
        let authority = Ca::from_pem(&self.authority.root_pem, &self.authority.key_pem);
        let acceptor = TlsAcceptor::new(
            authority.map_err(io::Error::other)?,
            &self.cluster.to_string(),
            names,
            self.former.as_ref().map(|previous| Predecessor {
                root_pem: &previous.root_pem,
                cross_signed_pem: &previous.cross_signed_pem,
            }),
        )?;
        let address = SocketAddr::new(self.ip, port);
        let listener = TcpListener::bind(address)
            .await
            .map_err(|error| io::Error::new(error.kind(), format!("{address}: {error}")))?;
        Ok((listener, acceptor))
    }
}

/// Reconciles a listener with the cluster's settings until the daemon stops. `open` is called
/// whenever the port has been bound, with a token that is cancelled when it is closed.
pub async fn follow<F: TlsFrontEnd>(
    context: RequestContext,
    tasks: TaskTracker,
    spec: ListenerSpec,
    open: impl Fn(CancellationToken) -> Arc<F>,
) {
    let mut states = context.control.watch_state();
    let mut current: Option<ListenerConfig> = None;
    let mut listening: Option<(DropGuard, JoinHandle<()>)> = None;
    let mut retry: Option<Instant> = None;
    let activity = format!("listening for {}", spec.clients);
    loop {
        let cluster = states.borrow_and_update().cluster().cloned();
        let desired = cluster.and_then(|cluster| ListenerConfig::of(&context, &spec, &cluster));
        if desired != current || retry.is_some_and(|at| at <= Instant::now()) {
            if let Some((stop, accepting)) = listening.take() {
                // This also closes all of the listener's connections.
                drop(stop);
                // The port is free once that task has ended.
                let _ = accepting.await;
            }
            retry = None;
            if desired != current {
                context.control.conditions().record_attempt(&activity, None);
            }
            if let Some(desired) = &desired {
                match desired.bind().await {
                    Ok((socket, acceptor)) => {
                        let address = SocketAddr::new(desired.ip, desired.settings.0);
                        tracing::info!(%address, "listening for {}", spec.clients);
                        context.control.conditions().record_attempt(&activity, None);
                        let stop = context.shutdown.child_token();
                        let roles = [ClientRole::Viewer, ClientRole::Operator, ClientRole::Admin];
                        let pools = roles.map(|role| (role, Connections::new((spec.known)(role))));
                        let listener = Arc::new(Listener {
                            context: context.clone(),
                            front_end: open(stop.clone()),
                            tasks: tasks.clone(),
                            acceptor,
                            known: pools.into(),
                            unknown: Connections::new(spec.unknown),
                            stop: stop.clone(),
                        });
                        listening = Some((stop.drop_guard(), tasks.spawn(listener.accept(socket))));
                    }
                    Err(error) => {
                        tracing::warn!(%error, "cannot listen for {}", spec.clients);
                        context
                            .control
                            .conditions()
                            .record_attempt(&activity, Some(&error.to_string()));
                        retry = Some(Instant::now() + BIND_RETRY_DELAY);
                    }
                }
            }
            current = desired;
        }
        tokio::select! {
            () = context.shutdown.cancelled() => return,
            changed = states.changed() => if changed.is_err() { return },
            () = sleep_until(retry.unwrap_or_else(Instant::now)), if retry.is_some() => {}
        }
    }
}

/// An open listener.
struct Listener {
    context: RequestContext,
    front_end: Arc<dyn TlsFrontEnd>,
    tasks: TaskTracker,
    acceptor: Arc<TlsAcceptor>,
    known: BTreeMap<ClientRole, Arc<Connections>>,
    unknown: Arc<Connections>,
    stop: CancellationToken,
}

impl Listener {
    async fn accept(self: Arc<Self>, socket: TcpListener) {
        let handshakes = Connections::new(limits::HANDSHAKES);
        while let Some(accepted) = self.stop.run_until_cancelled(socket.accept()).await {
            match accepted {
                Ok((stream, from)) => {
                    let handshake = handshakes.admit(Owner::Address(from.ip()));
                    let listener = self.clone();
                    self.tasks.spawn(async move {
                        let identified = async {
                            let client_connection = listener.tls_handshake(stream, from).await?;
                            Some((
                                listener.identify(&client_connection).await,
                                client_connection,
                            ))
                        };
                        let identified = tokio::select! {
                            identified = identified => identified,
                            () = handshake.evicted() => None,
                        };
                        drop(handshake);
                        if let Some((client, client_connection)) = identified {
                            listener.serve(client_connection, client, from).await;
                        }
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a remote client connection");
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    /// Performs the TLS handshake within its deadline.
    async fn tls_handshake(&self, stream: TcpStream, from: SocketAddr) -> Option<AcceptedClient> {
        let accepted = async {
            stream.set_nodelay(true)?;
            let options = self.front_end.handshake_options();
            self.acceptor.accept_with(stream, options).await
        };
        let accepted = tokio::select! {
            () = self.stop.cancelled() => return None,
            accepted = timeout(HANDSHAKE_DEADLINE, accepted) => accepted,
        };
        let accepted = accepted.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        accepted
            .inspect_err(|error| tracing::info!(%from, %error, "rejected a remote client"))
            .ok()
    }

    /// Returns the client whose certificate was presented, if it is valid.
    async fn identify(&self, accepted: &AcceptedClient) -> Option<Arc<Client>> {
        let id = ClientId::of_certificate(accepted.fingerprint.as_ref()?);
        recognise(&self.context, id).await
    }

    /// Serves a connection until either side closes it or the client is revoked.
    async fn serve(
        self: Arc<Self>,
        accepted: AcceptedClient,
        client: Option<Arc<Client>>,
        from: SocketAddr,
    ) {
        let certificate = accepted.fingerprint.as_ref().map(ClientId::of_certificate);
        if certificate.is_none() && !self.front_end.admits_without_certificate(from) {
            return;
        }
        let revoked = CancellationToken::new();
        let closed = CancellationToken::new();
        let known = client.as_ref().map(|client| client.id);
        let pool = client.and_then(|client| self.known.get(&client.role));
        let owner = known.map_or(Owner::Address(from.ip()), Owner::Client);
        let slot = pool.unwrap_or(&self.unknown).admit(owner);
        let listener = self.clone();
        let closed_signal = closed.clone();
        let revocation = revoked.clone();
        let stream = Revocable::new(accepted.stream, revoked.clone(), closed.drop_guard());
        let cut = stream.closer();
        self.tasks.spawn(async move {
            let stopped = async {
                listener.stop.cancelled().await;
                sleep(FINAL_RESPONSE_DEADLINE).await;
            };
            let watch = async {
                tokio::select! {
                    () = wait_for_revocation(&listener.context, known) => {}
                    () = stopped => {}
                }
                revocation.cancel();
            };
            tokio::select! {
                () = closed_signal.cancelled() => {}
                ((), ()) = futures::future::join(watch, cut) => {}
            }
        });
        let connection = TlsConnection {
            from,
            certificate,
            is_known: known.is_some(),
            stream,
            revoked,
            slot,
        };
        self.front_end.clone().serve(connection).await;
    }
}

/// Returns the client with this certificate, if it is still valid. A removal on any manager takes
/// effect immediately.
pub async fn recognise(context: &RequestContext, id: ClientId) -> Option<Arc<Client>> {
    let state = identity_state(context).await;
    let client = state.client(id)?;
    (client.expires_at > context.control.now()).then(|| client.clone())
}

/// Completes when the client is removed or expires. Never completes for a connection without a
/// known client, which is checked on each request instead.
async fn wait_for_revocation(context: &RequestContext, id: Option<ClientId>) {
    let Some(id) = id else {
        return std::future::pending().await;
    };
    let mut states = context.control.watch_state();
    loop {
        states.mark_unchanged();
        let expires_at = match context.control.local_state().client(id) {
            Some(client) => client.expires_at,
            None => return,
        };
        let left = expires_at - context.control.now();
        if left <= Nanos::ZERO {
            return;
        }
        tokio::select! {
            changed = states.changed() => if changed.is_err() { return },
            () = sleep(left.min(EXPIRY_SLEEP_MAX).to_std()) => {}
        }
    }
}
