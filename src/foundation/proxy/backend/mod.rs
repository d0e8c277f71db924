//! Connections to backends, and the count of requests in flight to each.

mod http1;
mod link;
mod socket;
mod tls;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::Duration;

use bytes::Bytes;
use http1::Http1;
use link::Http2;
pub(crate) use link::{BackendConnection, Failure};
use parking_lot::Mutex;
pub(crate) use socket::BackendSocket;
pub(crate) use tls::Connector;
pub use tls::check_roots;
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use crate::limits::{
    AVOID_FAILED_BACKEND, CONNECT_TIMEOUT, HANDSHAKE_TIMEOUT, MAX_BACKEND_STREAMS,
    MAX_IDLE_PER_BACKEND, STREAM_DRAIN_TIMEOUT,
};
use crate::refusal::Refusal;

/// How many pooled connections in a row must be found open before a backend counts as keeping them alive.
pub(crate) const KEEP_ALIVE_EVIDENCE: usize = 32;

/// The configured endpoints, and the removed ones that still have requests in flight.
#[derive(Default)]
pub(crate) struct Endpoints {
    all: Mutex<HashMap<Key, Arc<Endpoint>>>,
    drained: Arc<Notify>,
}

#[derive(PartialEq, Eq, Hash)]
struct Key {
    /// A later task may get the same address.
    task: String,
    address: SocketAddr,
    tls: Option<[u8; 32]>,
}

impl Endpoints {
    pub(crate) fn get(
        &self,
        service: &str,
        task: &str,
        address: SocketAddr,
        tls: Option<&Arc<Connector>>,
    ) -> Arc<Endpoint> {
        let key = Key {
            task: task.to_owned(),
            address,
            tls: tls.map(|it| it.digest),
        };
        let mut all = self.all.lock();
        let new = || {
            Arc::new(Endpoint::new(
                service,
                address,
                tls.cloned(),
                Arc::clone(&self.drained),
            ))
        };
        let endpoint = all.entry(key).or_insert_with(new);
        endpoint.removed.store(false, SeqCst);
        Arc::clone(endpoint)
    }

    pub(crate) fn remove_all_but<'a>(&self, kept: impl Iterator<Item = &'a Arc<Endpoint>>) {
        let (kept, served): (HashSet<_>, HashSet<_>) = kept
            .map(|it| (Arc::as_ptr(it), it.service.as_str()))
            .unzip();
        self.all.lock().retain(|_, endpoint| {
            let is_down = !served.contains(endpoint.service.as_str());
            endpoint
                .is_service_down
                .send_if_modified(|it| std::mem::replace(it, is_down) != is_down);
            if kept.contains(&Arc::as_ptr(endpoint)) {
                return true;
            }
            endpoint.removed.store(true, SeqCst);
            endpoint.idle.lock().clear();
            endpoint.multiplexed.lock().clear();
            endpoint.is_draining()
        });
        // An endpoint that came back no longer needs to drain.
        self.drained.notify_waiters();
    }

    /// Returns the removed tasks to which requests are in flight, and a future that completes when that
    /// may have changed.
    pub(crate) fn draining(&self) -> (BTreeSet<String>, Notified<'_>) {
        let changed = self.drained.notified();
        let all = self.all.lock();
        let draining = all.iter().filter(|(_, endpoint)| endpoint.is_draining());
        (draining.map(|(key, _)| key.task.clone()).collect(), changed)
    }

    pub(crate) async fn drained(&self) {
        loop {
            let changed = self.drained.notified();
            if !self.all.lock().values().any(|e| e.is_draining()) {
                return;
            }
            changed.await;
        }
    }

    /// Drops the connections that were unused for `limit`, and those that their backends closed.
    pub(crate) fn close_unused(&self, limit: Duration) {
        let now = Instant::now();
        for endpoint in self.all.lock().values() {
            endpoint
                .idle
                .lock()
                .retain_mut(|idle| now - idle.since < limit && idle.connection.is_still_open());
            endpoint.multiplexed.lock().retain_mut(|open| {
                if Arc::strong_count(&open.connection) > 1 {
                    open.since = now;
                }
                now - open.since < limit && !open.connection.is_closed()
            });
        }
    }
}

/// One port of one task. All routes that lead to it with the same TLS settings share its connections.
pub(crate) struct Endpoint {
    service: String,
    /// Whether no endpoint of the service is configured.
    is_service_down: watch::Sender<bool>,
    pub(crate) address: SocketAddr,
    tls: Option<Arc<Connector>>,
    in_flight: AtomicUsize,
    removed: AtomicBool,
    drained: Arc<Notify>,
    created: Instant,
    /// In milliseconds since `created`.
    avoided_until: AtomicU64,
    /// How many pooled connections were found open since one was found closed.
    open_streak: AtomicUsize,
    /// The most recently used is last and is taken first, so that a surplus expires.
    idle: Mutex<Vec<Pooled<Box<Http1>>>>,
    /// Each request on one of these holds a reference to it.
    multiplexed: Mutex<Vec<Pooled<Arc<Http2>>>>,
    connecting: tokio::sync::Mutex<()>,
}

struct Pooled<T> {
    connection: T,
    /// When it was last used.
    since: Instant,
}

impl Endpoint {
    fn new(
        service: &str,
        address: SocketAddr,
        tls: Option<Arc<Connector>>,
        drained: Arc<Notify>,
    ) -> Self {
        Self {
            service: service.to_owned(),
            is_service_down: watch::Sender::new(false),
            address,
            tls,
            in_flight: AtomicUsize::new(0),
            removed: AtomicBool::new(false),
            drained,
            created: Instant::now(),
            avoided_until: AtomicU64::new(0),
            open_streak: AtomicUsize::new(0),
            idle: Mutex::default(),
            multiplexed: Mutex::default(),
            connecting: tokio::sync::Mutex::default(),
        }
    }

    /// `None` if the endpoint was removed after the caller read the table.
    pub(crate) fn lease(self: &Arc<Self>) -> Option<Lease> {
        // Counting first means that either `drained` sees this request, or the request sees the removal.
        self.in_flight.fetch_add(1, SeqCst);
        let lease = Lease(Arc::clone(self));
        (!self.removed.load(SeqCst)).then_some(lease)
    }

    fn is_draining(&self) -> bool {
        self.removed.load(SeqCst) && self.in_flight.load(SeqCst) > 0
    }

    pub(crate) fn avoid(&self) {
        let until = self.created.elapsed() + AVOID_FAILED_BACKEND;
        self.avoided_until.store(until.as_millis() as u64, Relaxed);
    }

    pub(crate) fn is_avoided(&self, now: Instant) -> bool {
        let until = self.avoided_until.load(Relaxed);
        until > 0 && now < self.created + Duration::from_millis(until)
    }

    fn pool<T>(&self, pool: &Mutex<Vec<Pooled<T>>>, connection: T) {
        let since = Instant::now();
        let mut pool = pool.lock();
        if pool.len() < MAX_IDLE_PER_BACKEND && !self.removed.load(SeqCst) {
            pool.push(Pooled { connection, since });
        }
    }
}

/// One request in flight to an endpoint.
pub(crate) struct Lease(Arc<Endpoint>);

impl Lease {
    /// Completes once the service has had no backend for [`STREAM_DRAIN_TIMEOUT`].
    pub(crate) fn service_down(&self) -> impl Future<Output = ()> + use<> {
        let mut is_down = self.0.is_service_down.subscribe();
        async move {
            while is_down.wait_for(|it| *it).await.is_ok() {
                let recovery = timeout(STREAM_DRAIN_TIMEOUT, is_down.changed()).await;
                if !matches!(recovery, Ok(Ok(()))) {
                    return;
                }
            }
        }
    }

    /// An open connection that can take the request.
    pub(crate) fn pooled(&self, http2: bool) -> Option<BackendConnection> {
        if !http2 {
            return Some(BackendConnection::Http1(
                self.0.idle.lock().pop()?.connection,
            ));
        }
        let mut all = self.0.multiplexed.lock();
        let open = all.iter_mut().find(|open| {
            Arc::strong_count(&open.connection) <= MAX_BACKEND_STREAMS as usize
                && !open.connection.is_closed()
        })?;
        open.since = Instant::now();
        Some(BackendConnection::http2(Arc::clone(&open.connection)))
    }

    /// Returns whether a pooled connection is safe for a request that cannot be sent twice. Some servers, such
    /// as uWSGI, close each connection just after its response without announcing that.
    pub(crate) fn is_reliable(&self, link: &mut BackendConnection) -> bool {
        let BackendConnection::Http1(connection) = link else {
            return true;
        };
        if !connection.is_still_open() {
            self.0.open_streak.store(0, Relaxed);
            return false;
        }
        self.0.open_streak.fetch_add(1, Relaxed) >= KEEP_ALIVE_EVIDENCE
    }

    /// `first_target` replaces the target of the first request, if the connection is for HTTP/1.
    pub(crate) async fn connect(
        &self,
        http2: bool,
        first_target: Option<Bytes>,
    ) -> Result<BackendConnection, Refusal> {
        let endpoint = &self.0;
        let connect = async {
            if !http2 {
                return Ok(BackendConnection::Http1(
                    link::connect_http1(endpoint, first_target).await?,
                ));
            }
            // Requests that arrive together share the first one's connection.
            let _connecting = endpoint.connecting.lock().await;
            if let Some(link) = self.pooled(true) {
                return Ok(link);
            }
            let connection = Arc::new(link::connect_http2(endpoint).await?);
            endpoint.pool(&endpoint.multiplexed, Arc::clone(&connection));
            Ok(BackendConnection::http2(connection))
        };
        let handshake = endpoint.tls.as_ref().map(|_| HANDSHAKE_TIMEOUT);
        let connected = timeout(CONNECT_TIMEOUT + handshake.unwrap_or_default(), connect).await;
        connected.unwrap_or(Err(Refusal::CONNECT_TIMEOUT))
    }

    /// Keeps a connection for later requests, if its exchange is complete.
    pub(crate) fn release(&self, link: BackendConnection) {
        if let BackendConnection::Http1(connection) = link
            && connection.detach()
        {
            self.0.pool(&self.0.idle, connection);
        }
    }

    /// Sends no further requests over a connection on which one failed. Those in flight go on.
    pub(crate) fn discard(&self, link: BackendConnection) {
        self.0.open_streak.store(0, Relaxed);
        if let BackendConnection::Http2(failed, _) = link {
            self.0
                .multiplexed
                .lock()
                .retain(|open| !Arc::ptr_eq(&open.connection, &failed));
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if self.0.in_flight.fetch_sub(1, SeqCst) == 1 && self.0.removed.load(SeqCst) {
            self.0.drained.notify_waiters();
        }
    }
}
