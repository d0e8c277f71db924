//! Detects cloned nodes. If a VM's image is copied after it has joined, two hosts have the node's
//! ID, certificate and keys.
//!
//! Each daemon generates a random start ID when it starts. The real node is the host that responds
//! at the node's registered address. Before a session with an unknown start ID gets any work, the
//! leader dials that address and compares start IDs. The same ID means a plain restart, a different
//! ID means that the session comes from a clone, and no response means that the node has moved.
//! Duplicated packets cannot produce a different ID, so they cause no false alarm.

use std::time::Duration;

use bytes::Bytes;
use swarmr_net::quic::{Connection, FramedSender};
use swarmr_protocol::control::ControlRequest;
use swarmr_protocol::session::{ToAgent, ToManager};
use swarmr_state::Node;
use swarmr_state::encoding::codec;

use crate::leader::{Event, LeaderHandle};
use crate::peers::{ask, start_of};
use crate::returning::is_impostor;
use crate::session::send_final;
use crate::store::Store;

/// Deadline for one probe, in addition to its round trips. Together with `PROBE_INTERVAL`, it is shorter than
/// the time after which the waiting agent gives up on the leader.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// A probe takes two round trips to connect and one for its request.
const PROBE_ROUND_TRIPS: u32 = 3;
/// Number of unanswered probes after which the caller is accepted as the node.
const ATTEMPTS: u32 = 5;
const PROBE_INTERVAL: Duration = Duration::from_millis(200);
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(2);

/// The peer that is opening a session.
pub(crate) struct Caller<'a> {
    pub(crate) connection: &'a Connection,
    pub(crate) sender: &'a mut FramedSender,
    /// Its first message.
    pub(crate) hello: &'a ToManager,
}

/// Rejects and notifies a caller that is not the node named in its certificate. Returns `true` if
/// it was rejected or has disconnected.
pub(crate) async fn reject_if_clone(
    store: &Store,
    leader: &LeaderHandle,
    node: &Node,
    caller: Caller<'_>,
) -> bool {
    let ToManager::Hello {
        description,
        is_twin,
        ..
    } = caller.hello
    else {
        return false;
    };
    let peer = caller.connection.peer();
    let id = node.id;
    if is_impostor(&store.state(), peer) {
        tracing::error!(
            node = %id,
            from = %peer.addr,
            "a peer presented a certificate for this node with a different key. If that host was replaced by a \
                 restored backup, run swarmr leave --force on it; if the root CA key may be compromised, \
                 run swarmr ca --rotate --emergency"
        );
        caller
            .connection
            .close("the key does not match the node's registered key");
        return true;
    }
    let deadline = PROBE_TIMEOUT + caller.connection.rtt() * PROBE_ROUND_TRIPS;
    if !is_twin && !is_clone(store, node, description.start, deadline, caller.sender).await {
        return caller.connection.lost().is_some();
    }
    // A daemon that restarted in the meantime is not a clone.
    if caller.connection.lost().is_some() {
        return true;
    }
    let twin = format!("{} at {}", description.hostname, peer.addr.ip());
    if !is_twin {
        tracing::error!(node = %id, addr = %node.addr, twin, "cloned node: another host runs with a copy of this node's disk");
        let notification = ControlRequest::HasTwin { twin: twin.clone() };
        let notify = || ask(store.pool(), id, &node.addr, &notification, NOTIFY_TIMEOUT);
        // The first attempt may fail on a stale connection to the previous daemon. The notification
        // is only informational.
        if notify().await.is_err() {
            let _ = notify().await;
        }
    }
    let _ = leader.inbox.send(Event::Twin { node: id, twin }).await;
    let of = node.addr.clone();
    send_final(caller.connection, caller.sender, ToAgent::Twin { of }).await;
    true
}

/// Returns whether the node is alive at its address with another start ID, which makes the caller a
/// clone.
async fn is_clone(
    store: &Store,
    node: &Node,
    start: u64,
    deadline: Duration,
    sender: &mut FramedSender,
) -> bool {
    let known = node.description.start;
    if start == 0 || known == 0 || start == known {
        return false;
    }
    for _ in 0..ATTEMPTS {
        let found = start_of(store.pool().door(), node.id, &node.addr, deadline).await;
        if found == Some(start) || found.is_none() && node.is_down() {
            return false;
        }
        // Send a heartbeat so that the waiting agent does not time out. Sending also detects
        // whether the agent has exited.
        if let Ok(heartbeat) = codec::encode(&ToAgent::Heartbeat) {
            let _ = sender.send(Bytes::from(heartbeat)).await;
        }
        tokio::time::sleep(PROBE_INTERVAL).await;
        if found.is_some() {
            return true;
        }
    }
    false
}
