//! The mutual TLS listener for remote clients. It runs on managers while the cluster's settings
//! enable it.

mod session;
mod stream;

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use swarmr_net::identity::Ca;
use swarmr_net::tls::{Predecessor, TlsAcceptor};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

pub(crate) use self::session::{Peer, answer};
use swarmr_spec::ClusterId;
use swarmr_spec::remote::{ClientRole, RemoteApi};
use swarmr_state::Cluster;
use swarmr_state::objects::cluster::Authority;
use swarmr_state::objects::rotation::FormerRoot;

use super::Server;
use crate::http::connections::{Connections, Owner, limits};

const HANDSHAKE_DEADLINE: Duration = Duration::from_secs(5);
/// Delay before binding again if the port is in use.
const RETRY: Duration = Duration::from_secs(5);
/// Delay after a failed accept, which usually means that file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The desired configuration of the listener.
#[derive(Debug, Clone, PartialEq)]
struct ListenerConfig {
    ip: IpAddr,
    remote: RemoteApi,
    cluster: ClusterId,
    authority: Authority,
    former: Option<FormerRoot>,
}

impl ListenerConfig {
    fn of(api: &Server, cluster: &Cluster) -> Option<Self> {
        let remote = cluster.spec.remote_api()?.clone();
        Some(Self {
            ip: api.control.listen_ip()?,
            remote,
            cluster: cluster.id,
            authority: cluster.authority.clone(),
            former: cluster.former.clone(),
        })
    }
}

/// Reconciles the listener with the cluster's settings until the server shuts down.
pub(crate) async fn follow(api: Arc<Server>, tasks: TaskTracker) {
    let mut states = api.control.watch_state();
    let mut current: Option<ListenerConfig> = None;
    let mut listening: Option<DropGuard> = None;
    let mut retry: Option<Instant> = None;
    loop {
        let cluster = states.borrow_and_update().cluster().cloned();
        let wanted = cluster.and_then(|cluster| ListenerConfig::of(&api, &cluster));
        if wanted != current || retry.is_some_and(|at| at <= Instant::now()) {
            // This also closes all of the listener's connections.
            drop(listening.take());
            retry = None;
            if let Some(wanted) = &wanted {
                match open(&api, &tasks, wanted).await {
                    Ok(guard) => listening = Some(guard),
                    Err(error) => {
                        tracing::warn!(%error, "cannot listen for remote clients");
                        retry = Some(Instant::now() + RETRY);
                    }
                }
            }
            current = wanted;
        }
        tokio::select! {
            () = api.shutdown.cancelled() => return,
            changed = states.changed() => if changed.is_err() { return },
            () = sleep_until(retry.unwrap_or_else(Instant::now)), if retry.is_some() => {}
        }
    }
}

async fn open(
    api: &Arc<Server>,
    tasks: &TaskTracker,
    wanted: &ListenerConfig,
) -> io::Result<DropGuard> {
    let authority = &wanted.authority;
    let authority = Ca::from_pem(&authority.root_pem, &authority.key_pem);
    let names = wanted.remote.names.clone();
    let reception = TlsAcceptor::new(
        authority.map_err(io::Error::other)?,
        &wanted.cluster.to_string(),
        names,
        wanted.former.as_ref().map(|former| Predecessor {
            root_pem: &former.root_pem,
            cross_signed_pem: &former.cross_signed_pem,
        }),
    )?;
    let address = SocketAddr::new(wanted.ip, wanted.remote.port);
    let listener = TcpListener::bind(address)
        .await
        .map_err(|error| io::Error::new(error.kind(), format!("{address}: {error}")))?;
    tracing::info!(%address, "listening for remote clients");
    let stop = api.shutdown.child_token();
    let listener_context = ListenerContext {
        api: api.clone(),
        tasks: tasks.clone(),
        reception,
        clients: Arc::new(
            [ClientRole::Viewer, ClientRole::Operator, ClientRole::Admin]
                .map(|role| (role, Connections::new(limits::remote(role))))
                .into(),
        ),
        browsers: Connections::new(limits::BROWSERS),
        stop: stop.clone(),
    };
    tasks.spawn(listener_context.accept(listener));
    Ok(stop.drop_guard())
}

/// The context of one listener.
#[derive(Clone)]
struct ListenerContext {
    api: Arc<Server>,
    tasks: TaskTracker,
    reception: Arc<TlsAcceptor>,
    clients: Arc<BTreeMap<ClientRole, Arc<Connections>>>,
    /// Connections without the certificate of a known client.
    browsers: Arc<Connections>,
    stop: CancellationToken,
}

impl ListenerContext {
    async fn accept(self, listener: TcpListener) {
        let handshakes = Connections::new(limits::HANDSHAKES);
        while let Some(accepted) = self.stop.run_until_cancelled(listener.accept()).await {
            match accepted {
                Ok((stream, from)) => {
                    let handshake = handshakes.admit(Owner::Address(from.ip()));
                    let listener_context = self.clone();
                    self.tasks.spawn(async move {
                        let identified = async {
                            let greeted = listener_context.greet(stream, from).await?;
                            Some((listener_context.identify(&greeted).await, greeted))
                        };
                        let identified = tokio::select! {
                            identified = identified => identified,
                            () = handshake.evicted() => None,
                        };
                        drop(handshake);
                        if let Some((client, greeted)) = identified {
                            listener_context.serve(greeted, client, from).await;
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
    async fn greet(
        &self,
        stream: TcpStream,
        from: SocketAddr,
    ) -> Option<swarmr_net::tls::AcceptedClient> {
        let greeted = async {
            stream.set_nodelay(true)?;
            self.reception.accept(stream).await
        };
        let greeted = tokio::select! {
            () = self.stop.cancelled() => return None,
            greeted = timeout(HANDSHAKE_DEADLINE, greeted) => greeted,
        };
        let greeted = greeted.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        greeted
            .inspect_err(|error| tracing::info!(%from, %error, "rejected a remote client"))
            .ok()
    }
}
