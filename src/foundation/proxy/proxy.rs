//! The proxy's public handle, and the state that its connections share.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use crate::backend::Endpoints;
use crate::config::Config;
use crate::hold::HeldRequests;
use crate::limits::{Limits, MAX_COMPRESSIONS};
use crate::passwords::Verifier;
use crate::rate_limit::RateLimiter;
use crate::server;
use crate::stats::Stats;
use crate::table::Table;

/// Clones share their routes, counters and connections to backends.
#[derive(Clone)]
pub struct Proxy(Arc<Shared>);

pub(crate) struct Shared {
    pub(crate) limits: Limits,
    pub(crate) table: Arc<ArcSwap<Table>>,
    /// Signals each new table.
    pub(crate) configured: watch::Sender<()>,
    configuring: Mutex<()>,
    pub(crate) endpoints: Endpoints,
    pub(crate) held: HeldRequests,
    pub(crate) verifier: Verifier,
    pub(crate) rate_limiter: RateLimiter,
    pub(crate) compressions: Arc<Semaphore>,
    pub(crate) connections: AtomicU64,
    pub(crate) refused: AtomicU64,
    /// The requests that have failed because no backend could be reached.
    pub(crate) undelivered: AtomicU64,
}

impl Proxy {
    /// A proxy without routes.
    pub fn new() -> Self {
        Self::with_limits(Limits::default())
    }

    pub(crate) fn with_limits(limits: Limits) -> Self {
        Self(Arc::new(Shared {
            limits,
            table: Arc::default(),
            configured: watch::Sender::new(()),
            configuring: Mutex::default(),
            endpoints: Endpoints::default(),
            held: HeldRequests::default(),
            verifier: Verifier::default(),
            rate_limiter: RateLimiter::default(),
            compressions: Arc::new(Semaphore::new(MAX_COMPRESSIONS)),
            connections: AtomicU64::new(0),
            refused: AtomicU64::new(0),
            undelivered: AtomicU64::new(0),
        }))
    }

    /// Replaces the configuration atomically. Returns a sentence for each part that is unusable; the
    /// rest applies. Requests in flight finish on their backends.
    pub fn configure(&self, config: Config) -> Vec<String> {
        let shared = &self.0;
        let _one_at_a_time = shared.configuring.lock();
        let (table, problems) = Table::build(config, &shared.table.load(), &shared.endpoints);
        let table = Arc::new(table);
        // In this order, a request that finds its backend removed also finds the new table.
        shared.table.store(Arc::clone(&table));
        shared.endpoints.remove_all_but(table.endpoints());
        shared.configured.send_replace(());
        problems
    }

    /// Returns once no request is in flight to a removed backend. Upgraded connections do not count.
    /// A response may stream forever, so the caller sets a deadline.
    pub async fn drained(&self) {
        self.0.endpoints.drained().await;
    }

    pub(crate) fn undelivered_requests(&self) -> u64 {
        self.0.undelivered.load(Relaxed)
    }

    pub(crate) fn endpoints(&self) -> &Endpoints {
        &self.0.endpoints
    }

    /// Serves the listener's connections until `stop`. Then it drops the listener, closes each
    /// connection as soon as that loses no request, and returns when all have ended, which includes
    /// upgraded ones. Dropping the future closes them at once.
    pub async fn serve(&self, listener: TcpListener, tls: bool, stop: CancellationToken) {
        server::serve(&self.0, listener, tls, stop).await;
    }

    pub fn stats(&self) -> Stats {
        Stats {
            targets: self.0.table.load().stats(),
            connections: self.0.connections.load(Relaxed),
            refused: self.0.refused.load(Relaxed),
        }
    }

    /// The IDs of the sleeping services for which requests are held.
    pub fn waiting(&self) -> watch::Receiver<BTreeSet<String>> {
        self.0.held.subscribe()
    }
}

impl Default for Proxy {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proxy").finish_non_exhaustive()
    }
}
