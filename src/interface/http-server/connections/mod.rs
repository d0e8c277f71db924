//! Limits on a listener's connections and streams.
//!
//! A connection that waits for its client can be closed to make room for a new one, so idle and
//! slow clients cannot lock others out. Streams are never evicted. Their limit is lower than that
//! of connections, which leaves room for other requests.

pub mod limits;
mod serve;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use hyper::StatusCode;
use parking_lot::{Mutex, MutexGuard};
use swarmr_spec::ClientId;
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use self::limits::{Limits, Quota};
use crate::error::ApiError;

/// Idle timeout of a connection between requests.
pub const IDLE_DEADLINE: Duration = Duration::from_secs(300);

/// How long a refused or evicted connection stays open, so that a request that is on its way gets
/// the reason.
const LINGER: Duration = Duration::from_secs(2);
/// Maximum number of such connections. Further ones are closed at once.
const MAX_LINGERING: usize = 128;
/// Clients whose numbers of connections are within one such step count as equally greedy, so that a
/// client is not singled out for having a few.
const EVICTION_BUCKET_SIZE: usize = 16;

/// The client that a connection is counted against.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Owner {
    /// The listener cannot tell its clients apart.
    Anyone,
    Process(i32),
    Address(IpAddr),
    Client(ClientId),
    /// The holder of a bearer token, by a hash of its identity.
    Token(u64),
}

/// The open connections of one listener, or of one class of its clients.
#[derive(Debug)]
pub struct Connections {
    limits: Limits,
    open: Mutex<BTreeMap<u64, Arc<Connection>>>,
    next_id: AtomicU64,
    lingering: Semaphore,
}

#[derive(Debug)]
struct Connection {
    owner: Owner,
    evicted: CancellationToken,
    activity: Mutex<Activity>,
}

#[derive(Debug)]
struct Activity {
    phase: Phase,
    /// When the phase began.
    since: Instant,
    awaits_body: bool,
    is_write_blocked: bool,
    /// Set while a response waits for its written bytes to be flushed.
    awaits_flush: bool,
    /// The response to every further request, once the connection is refused or evicted.
    refusal: Option<ApiError>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Before a request's headers are complete.
    Idle,
    Request,
    /// A stream, and the client that it is counted against.
    Stream(Owner),
}

/// A connection's share of the limits, which is released when the last clone is dropped.
#[derive(Debug, Clone)]
pub struct Slot(Arc<Registration>);

#[derive(Debug)]
struct Registration {
    pool: Arc<Connections>,
    id: u64,
    connection: Arc<Connection>,
}

impl Connections {
    pub fn new(limits: Limits) -> Arc<Self> {
        Arc::new(Self {
            limits,
            open: Mutex::default(),
            next_id: AtomicU64::new(0),
            lingering: Semaphore::new(MAX_LINGERING),
        })
    }

    /// Registers a new connection. At a limit, it replaces one that waits for its client. If there
    /// is none, the returned slot is already evicted.
    pub fn admit(self: &Arc<Self>, owner: Owner) -> Slot {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let connection = Arc::new(Connection::new(owner));
        let mut open = self.open.lock();
        let owners = open.values().map(|it| it.owner);
        match self.check_quota("connections", self.limits.connections, owners, owner) {
            None => drop(open.insert(id, connection.clone())),
            Some((among, refusal)) => match victim(&open, among).and_then(|it| open.remove(&it)) {
                Some(victim) => {
                    victim.evict(refusal);
                    open.insert(id, connection.clone());
                }
                None => connection.evict(refusal),
            },
        }
        let pool = self.clone();
        Slot(Arc::new(Registration {
            pool,
            id,
            connection,
        }))
    }

    /// Checks whether `owner` may add to what `holders` have. If not, returns the error, and
    /// `owner` if the limit is its own.
    fn check_quota(
        &self,
        what: &str,
        quota: Quota,
        holders: impl Iterator<Item = Owner>,
        owner: Owner,
    ) -> Option<(Option<Owner>, ApiError)> {
        let (all, own) = holders.fold((0, 0), |(all, own), holder| {
            (all + 1, own + usize::from(holder == owner))
        });
        let (among, limit, each) = if own >= quota.per_client && quota.per_client < quota.total {
            (Some(owner), quota.per_client, " per client")
        } else if all >= quota.total {
            (None, quota.total, "")
        } else {
            return None;
        };
        let scope = self.limits.scope;
        let message = format!(
            "too many open {what}: the limit {scope} is {limit}{each}; close some, or retry later"
        );
        let refusal = ApiError::new(StatusCode::SERVICE_UNAVAILABLE, message);
        Some((among, refusal))
    }
}

/// Chooses the connection to close: of the client that has the most, the one that has waited
/// longest.
fn victim(open: &BTreeMap<u64, Arc<Connection>>, among: Option<Owner>) -> Option<u64> {
    let mut counts: BTreeMap<Owner, usize> = BTreeMap::new();
    for connection in open.values() {
        *counts.entry(connection.owner).or_default() += 1;
    }
    let candidates = open.iter().filter_map(|(id, connection)| {
        let activity = connection.activity.lock();
        let is_eligible = among.is_none_or(|owner| owner == connection.owner);
        let usage_bucket = counts.get(&connection.owner)? / EVICTION_BUCKET_SIZE;
        (is_eligible && activity.waits_for_client())
            .then(|| (Reverse(usage_bucket), activity.since, *id))
    });
    candidates.min().map(|(.., id)| id)
}

impl Connection {
    fn new(owner: Owner) -> Self {
        let activity = Activity {
            phase: Phase::Idle,
            since: Instant::now(),
            awaits_body: false,
            is_write_blocked: false,
            awaits_flush: false,
            refusal: None,
        };
        Self {
            owner,
            evicted: CancellationToken::new(),
            activity: Mutex::new(activity),
        }
    }

    fn evict(&self, refusal: ApiError) {
        self.activity.lock().refusal = Some(refusal);
        self.evicted.cancel();
    }
}

impl Activity {
    const fn waits_for_client(&self) -> bool {
        match self.phase {
            Phase::Idle => true,
            Phase::Request => self.awaits_body || self.is_write_blocked,
            Phase::Stream(_) => false,
        }
    }

    fn enter(&mut self, phase: Phase) {
        self.phase = phase;
        self.since = Instant::now();
        self.awaits_body = false;
    }
}

impl Slot {
    /// Completes when the connection is refused or evicted.
    pub async fn evicted(&self) {
        self.0.connection.evicted.cancelled().await;
    }

    /// Completes when an HTTP connection has to be closed.
    pub async fn expired(&self) {
        self.evicted().await;
        if let Ok(_permit) = self.0.pool.lingering.try_acquire() {
            sleep(LINGER).await;
        }
    }

    /// Counts the current request as a stream until its response ends.
    pub fn begin_stream(&self) -> Result<(), ApiError> {
        let what = "streams (such as events, logs, stats and attach)";
        self.begin_stream_of(self.0.connection.owner, what)
    }

    /// Like [`Self::begin_stream`], for a client that identifies itself in the request. `what` names
    /// the streams in the error.
    pub fn begin_stream_of(&self, owner: Owner, what: &str) -> Result<(), ApiError> {
        let pool = &self.0.pool;
        let open = pool.open.lock();
        let owners = open
            .values()
            .filter_map(|it| match it.activity.lock().phase {
                Phase::Stream(owner) => Some(owner),
                Phase::Idle | Phase::Request => None,
            });
        if let Some((_, refusal)) = pool.check_quota(what, pool.limits.streams, owners, owner) {
            return Err(refusal);
        }
        self.begin(Phase::Stream(owner))
    }

    /// Records whether the current request is waiting for more of its body.
    pub fn set_awaits_body(&self, awaits: bool) {
        self.activity().awaits_body = awaits;
    }

    fn begin(&self, phase: Phase) -> Result<(), ApiError> {
        let mut activity = self.activity();
        activity.enter(phase);
        activity.refusal.clone().map_or(Ok(()), Err)
    }

    fn activity(&self) -> MutexGuard<'_, Activity> {
        self.0.connection.activity.lock()
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.pool.open.lock().remove(&self.id);
    }
}
