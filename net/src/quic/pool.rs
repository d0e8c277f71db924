//! A pool of persistent connections to many nodes, dialled on first use.
//!
//! The pool holds one connection per node and protocol. Concurrent callers share that connection,
//! or wait for the same dial if it is not established yet. `Slot` is the state machine of one
//! connection.

use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::address::Address;
use super::connection::Connection;
use super::dial::{DialError, DialParams, dial};
use super::endpoint::Endpoint;
use super::rpc::{self, CallError, Stream};
use super::verify::Expect;

/// Dial settings of a pool.
#[derive(Clone, Copy, Debug)]
pub struct PoolOptions {
    /// Timeout of one attempt. It is short, because a new attempt finds a restarted node sooner
    /// than an old one whose retransmissions have backed off.
    pub dial_timeout: Duration,
    /// Backoff after a failed dial, doubled each time up to `max_backoff`, with a jitter factor of
    /// 0.5 to 1.5.
    pub min_backoff: Duration,
    pub max_backoff: Duration,
}

/// A connection pool. Cheap to clone.
#[derive(Clone)]
pub struct Pool {
    shared: Arc<PoolShared>,
}

struct PoolShared {
    endpoint: Endpoint,
    options: PoolOptions,
    nodes: Mutex<HashMap<String, Node>>,
}

struct Node {
    address: Address,
    slots: HashMap<&'static str, Slot>,
}

/// The connection state of one pair of node and protocol.
#[derive(Default)]
enum Slot {
    #[default]
    New,
    Dialling(Shared),
    Up {
        connection: Connection,
        used_at: Instant,
    },
    Failed {
        error: DialError,
        backoff: Duration,
        retry_at: Instant,
    },
}

/// Receives the result of a dial in progress, for which several callers may wait.
type Shared = watch::Receiver<Option<Result<Connection, DialError>>>;

/// The next action of a caller that needs a connection.
enum Step {
    Use(Connection),
    Wait(Shared),
    Pause { until: Instant, error: DialError },
}

impl Default for PoolOptions {
    fn default() -> Self {
        Self {
            dial_timeout: Duration::from_secs(1),
            min_backoff: Duration::from_millis(20),
            max_backoff: Duration::from_millis(500),
        }
    }
}

impl Pool {
    pub fn new(endpoint: &Endpoint, options: PoolOptions) -> Self {
        Self {
            shared: Arc::new(PoolShared {
                endpoint: endpoint.clone(),
                options,
                nodes: Mutex::default(),
            }),
        }
    }

    /// Returns the endpoint, for connections that are not to be shared.
    pub fn door(&self) -> &Endpoint {
        &self.shared.endpoint
    }

    /// Sets the node's address. If it changes, connections to the old address are no longer handed
    /// out.
    pub fn set_address(&self, node_id: &str, address: impl Into<Address>) {
        let address = address.into();
        let mut nodes = self.shared.nodes.lock();
        if nodes
            .get(node_id)
            .is_some_and(|node| node.address == address)
        {
            return;
        }
        let slots = HashMap::new();
        let replaced = nodes.insert(node_id.to_owned(), Node { address, slots });
        drop(nodes);
        drop(replaced);
    }

    /// Forgets the node and drops its connections.
    pub fn remove(&self, node_id: &str) {
        let removed = self.shared.nodes.lock().remove(node_id);
        drop(removed);
    }

    /// Makes the next caller dial the node again for `alpn`. Those who hold the present connection
    /// keep it.
    pub fn drop_connection(&self, node_id: &str, alpn: &'static str) {
        let mut nodes = self.shared.nodes.lock();
        let removed = nodes
            .get_mut(node_id)
            .and_then(|node| node.slots.remove(alpn));
        drop(nodes);
        drop(removed);
    }

    /// Drops the connections for `alpn` that have not been handed out for `unused_for`. One that a
    /// caller still holds, as every call in progress does, closes when that caller drops it.
    pub fn drop_unused(&self, alpn: &'static str, unused_for: Duration) {
        let is_unused = |slot: &Slot| match slot {
            Slot::Up { used_at, .. } => used_at.elapsed() >= unused_for,
            _ => false,
        };
        let mut removed = Vec::new();
        let mut nodes = self.shared.nodes.lock();
        for node in nodes.values_mut() {
            if node.slots.get(alpn).is_some_and(is_unused) {
                removed.push(node.slots.remove(alpn));
            }
        }
        drop(nodes);
        drop(removed);
    }

    /// Returns the open connection, or dials a new one. After a failed dial, all callers wait for a
    /// short backoff. A caller whose deadline would expire during the backoff gets the failed
    /// dial's error immediately.
    pub async fn get(
        &self,
        node_id: &str,
        alpn: &'static str,
        deadline: Duration,
    ) -> Result<Connection, DialError> {
        let until = Instant::now() + deadline;
        loop {
            let mut dialling = match self.shared.step(node_id, alpn)? {
                Step::Use(connection) => return Ok(connection),
                Step::Wait(dialling) => dialling,
                Step::Pause { until: end, error } if end >= until => return Err(error),
                Step::Pause { until: end, .. } => {
                    sleep_until(end).await;
                    continue;
                }
            };
            let outcome = timeout_at(until, dialling.wait_for(Option::is_some)).await;
            return match outcome {
                Ok(Ok(outcome)) => outcome.clone().unwrap_or(Err(DialError::Closed)),
                Ok(Err(_)) => Err(DialError::Closed),
                Err(_) => Err(self.shared.timeout_error(node_id, deadline)),
            };
        }
    }

    /// Makes a [`call`](super::call) over the node's connection. Retries once on a new connection
    /// if the first one was dead before anything was sent.
    pub async fn call(
        &self,
        node_id: &str,
        alpn: &'static str,
        request: Bytes,
        deadline: Duration,
        max_response: usize,
    ) -> Result<Bytes, CallError> {
        let stream = Stream::Finished;
        self.call_with(node_id, alpn, request, stream, deadline, max_response)
            .await
    }

    /// Like [`Self::call`], on a stream that is kept open for later calls, which makes frequent
    /// ones cheaper. The request may be carried out twice. The server must allow more than four
    /// concurrent calls.
    pub async fn call_on_lasting_stream(
        &self,
        node_id: &str,
        alpn: &'static str,
        request: Bytes,
        deadline: Duration,
        max_response: usize,
    ) -> Result<Bytes, CallError> {
        let stream = Stream::KeptOpen;
        self.call_with(node_id, alpn, request, stream, deadline, max_response)
            .await
    }

    async fn call_with(
        &self,
        node_id: &str,
        alpn: &'static str,
        request: Bytes,
        stream: Stream,
        deadline: Duration,
        max_response: usize,
    ) -> Result<Bytes, CallError> {
        let until = Instant::now() + deadline;
        let mut tries = 0;
        loop {
            let connection = self
                .get(node_id, alpn, time_until(until))
                .await
                .map_err(CallError::NoConnection)?;
            tries += 1;
            match rpc::call_with(
                &connection,
                request.clone(),
                stream,
                time_until(until),
                max_response,
            )
            .await
            {
                Err(CallError::NotSent(_)) if tries == 1 => {}
                Err(CallError::Timeout { .. }) => {
                    return Err(CallError::Timeout { within: deadline });
                }
                result => return result,
            }
        }
    }
}

impl PoolShared {
    /// Returns the caller's next step, starting a dial if one is due.
    fn step(self: &Arc<Self>, node_id: &str, alpn: &'static str) -> Result<Step, DialError> {
        let mut nodes = self.nodes.lock();
        let node = nodes.get_mut(node_id).ok_or_else(|| DialError::NoAddress {
            node_id: node_id.to_owned(),
        })?;
        let slot = node.slots.entry(alpn).or_default();
        if let Some(step) = slot.next(Instant::now()) {
            return Ok(step);
        }
        let (result_tx, dialling) = watch::channel(None);
        let backoff = slot.next_backoff(&self.options);
        *slot = Slot::Dialling(dialling.clone());
        let task = run_shared_dial(
            Arc::downgrade(self),
            Target {
                node_id: node_id.to_owned(),
                address: node.address.clone(),
                alpn,
            },
            backoff,
            Arc::clone(self.endpoint.shared()),
            self.options.dial_timeout,
            result_tx,
        );
        self.endpoint.spawn(task);
        Ok(Step::Wait(dialling))
    }

    /// Stores the outcome of a dial, unless the node's address has changed meanwhile.
    fn record_dial(
        &self,
        target: &Target,
        backoff: Duration,
        outcome: &Result<Connection, DialError>,
    ) {
        let mut nodes = self.nodes.lock();
        let Some(node) = nodes
            .get_mut(&target.node_id)
            .filter(|node| node.address == target.address)
        else {
            return;
        };
        let slot = match outcome {
            Ok(connection) => Slot::Up {
                connection: connection.clone(),
                used_at: Instant::now(),
            },
            Err(error) => Slot::Failed {
                error: error.clone(),
                backoff,
                retry_at: Instant::now() + backoff.mul_f64(0.5 + rand::random::<f64>()),
            },
        };
        node.slots.insert(target.alpn, slot);
    }

    fn timeout_error(&self, node_id: &str, deadline: Duration) -> DialError {
        let address = self
            .nodes
            .lock()
            .get(node_id)
            .map_or_else(String::new, |node| node.address.to_string());
        DialError::Unreachable {
            address,
            reason: format!("no connection within {deadline:?}"),
        }
    }
}

impl Slot {
    /// Returns the next step, or `None` if it is time to dial.
    fn next(&mut self, now: Instant) -> Option<Step> {
        match self {
            Self::Up {
                connection,
                used_at,
            } if connection.lost().is_none() => {
                *used_at = now;
                Some(Step::Use(connection.clone()))
            }
            // If the dial's task was dropped, the channel is closed and no result will arrive, so
            // dial again.
            Self::Dialling(dialling) if dialling.has_changed().is_ok() => {
                Some(Step::Wait(dialling.clone()))
            }
            Self::Failed {
                error, retry_at, ..
            } if *retry_at > now => Some(Step::Pause {
                until: *retry_at,
                error: error.clone(),
            }),
            _ => None,
        }
    }

    /// Returns the backoff to use if the dial that starts now fails.
    fn next_backoff(&self, options: &PoolOptions) -> Duration {
        match self {
            Self::Failed { backoff, .. } => (*backoff * 2).min(options.max_backoff),
            _ => options.min_backoff,
        }
    }
}

struct Target {
    node_id: String,
    address: Address,
    alpn: &'static str,
}

async fn run_shared_dial(
    pool: Weak<PoolShared>,
    target: Target,
    backoff: Duration,
    endpoint: Arc<super::endpoint::Shared>,
    dial_timeout: Duration,
    result_tx: watch::Sender<Option<Result<Connection, DialError>>>,
) {
    let params = DialParams {
        expect: Expect::Node(target.node_id.clone()),
        alpn: target.alpn,
        deadline: dial_timeout,
    };
    let outcome = dial(&endpoint, &target.address, params).await;
    if let Some(pool) = pool.upgrade() {
        pool.record_dial(&target, backoff, &outcome);
    }
    result_tx.send_replace(Some(outcome));
}

fn time_until(until: Instant) -> Duration {
    until.saturating_duration_since(Instant::now())
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pool")
            .field("endpoint", &self.shared.endpoint)
            .field("options", &self.shared.options)
            .finish_non_exhaustive()
    }
}
