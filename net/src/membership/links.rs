//! Gossip connections. An existing connection in either direction is reused, and one is opened if
//! there is none.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::driver::Input;
use crate::gossip::NodeId;
use crate::quic::{Connection, Pool, Sent};

const DIAL_DEADLINE: Duration = Duration::from_millis(1_000);
/// Delay before the node with the higher ID dials, so that two nodes do not dial each other at
/// once.
const TIE_BREAK_DELAY: Duration = Duration::from_millis(60);
/// Maximum number of datagrams that wait for a connection. The oldest are dropped.
const MAX_QUEUED: usize = 8;
/// Maximum number of concurrent dials.
const MAX_CONCURRENT_DIALS: usize = 64;
/// Idle timeout of a connection. Neighbours send a heartbeat every half second.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Links {
    me: NodeId,
    alpn: &'static str,
    pool: Pool,
    /// The open connections to each node, newest last.
    up: BTreeMap<NodeId, Vec<Connection>>,
    waiting: BTreeMap<NodeId, VecDeque<Bytes>>,
    /// Traffic sent on connections that have closed.
    sent: Sent,
    inputs: mpsc::Sender<Input>,
    tracker: TaskTracker,
    stop: CancellationToken,
}

impl Links {
    pub(super) fn new(
        me: NodeId,
        alpn: &'static str,
        pool: Pool,
        inputs: mpsc::Sender<Input>,
        tracker: TaskTracker,
        stop: CancellationToken,
    ) -> Self {
        Self {
            me,
            alpn,
            pool,
            up: BTreeMap::new(),
            waiting: BTreeMap::new(),
            sent: Sent::default(),
            inputs,
            tracker,
            stop,
        }
    }

    /// Sends a datagram, dialling first if necessary. `name` is the node's ID in its certificate.
    pub(super) fn send(&mut self, to: NodeId, name: &str, datagram: Vec<u8>) {
        let datagram = Bytes::from(datagram);
        if let Some(connections) = self.up.get_mut(&to) {
            prune_closed(connections, &mut self.sent);
            if let Some(connection) = connections.last() {
                // Sending fails if the datagram is too large for the path, or the connection has
                // just closed. Treat that as packet loss.
                if let Err(error) = connection.send_datagram(datagram) {
                    tracing::trace!(%name, %error, "cannot send a gossip datagram");
                }
                return;
            }
            self.up.remove(&to);
        }
        if let Some(waiting) = self.waiting.get_mut(&to) {
            waiting.push_back(datagram);
            if waiting.len() > MAX_QUEUED {
                waiting.pop_front();
            }
        } else if self.waiting.len() < MAX_CONCURRENT_DIALS {
            self.waiting.insert(to, VecDeque::from([datagram]));
            self.dial(to, name);
        }
    }

    /// Registers a connection, whichever side opened it.
    pub(super) fn connected(&mut self, node: NodeId, connection: Connection) {
        for datagram in self.waiting.remove(&node).unwrap_or_default() {
            let _ = connection.send_datagram(datagram);
        }
        let connections = self.up.entry(node).or_default();
        prune_closed(connections, &mut self.sent);
        connections.push(connection);
    }

    /// Returns the total gossip traffic that this node has sent.
    pub(super) fn sent(&self) -> Sent {
        let connections = self.up.values().flatten();
        connections.fold(self.sent, |all, it| add(all, it.sent()))
    }

    pub(super) fn not_connected(&mut self, node: NodeId) {
        self.waiting.remove(&node);
    }

    /// Closes the connections to nodes that are no longer members.
    pub(super) fn retain_members(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.waiting.retain(|node, _| is_member(*node));
        self.up.retain(|node, connections| {
            let is_kept = is_member(*node);
            if !is_kept {
                connections.iter().for_each(|it| it.close("not a member"));
            }
            is_kept
        });
    }

    fn dial(&self, node: NodeId, name: &str) {
        let pool = self.pool.clone();
        let alpn = self.alpn;
        let inputs = self.inputs.clone();
        let name = name.to_owned();
        let should_defer = self.me > node;
        let stop = self.stop.clone();
        self.tracker.spawn(async move {
            let dial = async {
                if should_defer {
                    tokio::time::sleep(TIE_BREAK_DELAY).await;
                }
                pool.get(&name, alpn, DIAL_DEADLINE).await
            };
            let dialled = tokio::select! {
                () = stop.cancelled() => return,
                dialled = dial => dialled,
            };
            match dialled {
                Ok(connection) => tokio::select! {
                    () = stop.cancelled() => {}
                    () = read(connection, inputs) => {}
                },
                Err(error) => {
                    tracing::trace!(%name, %error, "cannot open a gossip connection");
                    let _ = inputs.send(Input::NotConnected(node)).await;
                }
            }
        });
    }
}

fn prune_closed(connections: &mut Vec<Connection>, sent: &mut Sent) {
    connections.retain(|connection| {
        let lost = connection.lost().is_some();
        if lost {
            *sent = add(*sent, connection.sent());
        }
        !lost
    });
}

fn add(one: Sent, other: Sent) -> Sent {
    Sent {
        packets: one.packets + other.packets,
        bytes: one.bytes + other.bytes,
    }
}

/// Forwards received datagrams to the driver until the connection is lost or idle.
pub(super) async fn read(connection: Connection, inputs: mpsc::Sender<Input>) {
    let connected = Input::Connected(connection.clone());
    if inputs.send(connected).await.is_err() {
        return;
    }
    while let Ok(Ok(datagram)) =
        tokio::time::timeout(IDLE_TIMEOUT, connection.read_datagram()).await
    {
        let datagram = Input::Datagram {
            from: connection.peer().clone(),
            datagram,
        };
        // If the queue is full, drop the datagram, as a congested network would.
        if let Err(mpsc::error::TrySendError::Closed(_)) = inputs.try_send(datagram) {
            return;
        }
    }
    connection.close("idle");
}
