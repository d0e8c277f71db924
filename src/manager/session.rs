//! The manager's side of an agent session. One async task per session relays messages between the
//! agent's stream and the leader's loop.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use swarmr_net::quic::{Connection, FramedReceiver, FramedSender};
use swarmr_protocol::FRAME_BYTES_MAX;
use swarmr_protocol::session::{ToAgent, ToManager};
use swarmr_spec::{NodeId, Timestamp};
use swarmr_state::State;
use swarmr_state::assignment::ManagerAddr;
use swarmr_state::encoding::codec;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::clone_detection::{self, Caller};
use crate::leader::{Event, LeaderHandle, Outbox, SessionId};
use crate::store::Store;

/// Deadline for a node to send its first message.
const HELLO_DEADLINE: Duration = Duration::from_secs(3);
/// Interval between the leader's heartbeats to an agent.
const HEARTBEAT: Duration = Duration::from_millis(400);
/// Interval between heartbeats to the agent on the leader's own node.
const HEARTBEAT_OWN: Duration = Duration::from_millis(700);
/// A session is closed after this long without a message. Agents send a heartbeat every 250 ms.
const SILENCE_MAX: Duration = Duration::from_secs(6);

/// Rate limit for an agent's messages: each one uses `MESSAGE_COST` of a time budget of
/// `BURST_ALLOWANCE`. That allows 1,000 at once, then 200 per second. Agents batch their messages,
/// and an agent that sent more would delay the other agents.
const MESSAGE_COST: Duration = Duration::from_millis(5);
const BURST_ALLOWANCE: Duration = Duration::from_secs(5);

/// How long to wait for the agent to read a final message.
const FINAL_MESSAGE_TIMEOUT: Duration = Duration::from_millis(500);

static NEXT_SESSION: AtomicU64 = AtomicU64::new(1);

/// Serves one session until either side closes it or leadership changes.
pub(crate) async fn serve(
    connection: Connection,
    store: Store,
    leading: watch::Receiver<Option<LeaderHandle>>,
) {
    let node = connection
        .peer()
        .node_id()
        .and_then(|id| id.parse::<NodeId>().ok());
    let Some(node) = node else { return };
    let Ok(Ok(stream)) = timeout(HELLO_DEADLINE, connection.accept_framed(FRAME_BYTES_MAX)).await
    else {
        return;
    };
    let (mut sender, mut receiver) = stream.split();
    let handle = leading.borrow().clone();
    let Some(handle) = handle else {
        let leader = leader_of(&store);
        send_final(&connection, &mut sender, ToAgent::Redirect { leader }).await;
        return;
    };
    // After a linearizable read, a node that is not in the state has really been removed.
    let knows_all = |state: &State| state.cluster().is_some();
    if store
        .read()
        .await
        .is_ok_and(|state| knows_all(&state) && state.node(node).is_none())
    {
        send_final(&connection, &mut sender, ToAgent::Removed).await;
        return;
    }
    let Some(hello) = first_message(&mut receiver).await else {
        return;
    };
    if let Some(known) = store.state().node(node) {
        let caller = Caller {
            connection: &connection,
            sender: &mut sender,
            hello: &hello,
        };
        if clone_detection::reject_if_clone(&store, &handle, known, caller).await {
            return;
        }
    }
    let session = NEXT_SESSION.fetch_add(1, Ordering::Relaxed);
    let outbox = Outbox::default();
    let inbox = (outbox.assignment.subscribe(), outbox.may_run.subscribe());
    let opened = Event::Opened {
        node,
        session,
        outbox,
    };
    if handle.inbox.send(opened).await.is_err() {
        send_final(&connection, &mut sender, ToAgent::Redirect { leader: None }).await;
        return;
    }
    let event = Event::Message {
        node,
        session,
        message: Box::new(hello),
    };
    // The error can be ignored, because the `select!` below also detects a closed inbox.
    let _ = handle.inbox.send(event).await;
    let own = leader_of(&store).is_some_and(|leader| leader.node == node);
    let beat = if own { HEARTBEAT_OWN } else { HEARTBEAT };
    let asked = watch::Sender::new(None);
    let ended = tokio::select! {
        ended = receive_loop(receiver, &handle, node, session, &asked) => ended,
        ended = send_loop(&mut sender, inbox, (asked.subscribe(), &store), beat) => ended,
        () = handle.inbox.closed() => "leadership changed",
    };
    tracing::debug!(%node, session, ended, "agent session closed");
    if handle.inbox.is_closed() {
        let leader = leader_of(&store);
        send_final(&connection, &mut sender, ToAgent::Redirect { leader }).await;
    } else {
        let _ = handle.inbox.send(Event::Closed { node, session }).await;
    }
}

fn leader_of(store: &Store) -> Option<ManagerAddr> {
    let leader = store.status().leader?;
    Some(ManagerAddr {
        node: leader.label.parse().ok()?,
        addr: leader.addr,
    })
}

async fn first_message(receiver: &mut FramedReceiver) -> Option<ToManager> {
    let frame = timeout(HELLO_DEADLINE, receiver.recv())
        .await
        .ok()?
        .ok()??;
    codec::decode(&frame).ok()
}

/// Sends the last message of a session, and waits briefly for the agent to close the connection.
pub(crate) async fn send_final(connection: &Connection, sender: &mut FramedSender, word: ToAgent) {
    if let Ok(frame) = codec::encode(&word) {
        let _ = sender.send(Bytes::from(frame)).await;
        // If the manager closed first, the agent might see the close before it has read the
        // message.
        let _ = timeout(FINAL_MESSAGE_TIMEOUT, connection.closed()).await;
    }
}

async fn receive_loop(
    mut receiver: FramedReceiver,
    handle: &LeaderHandle,
    node: NodeId,
    session: SessionId,
    asked: &watch::Sender<Option<Timestamp>>,
) -> &'static str {
    let mut heard_until = Instant::now();
    loop {
        let wait = wait(&mut heard_until, Instant::now());
        if !wait.is_zero() {
            tokio::time::sleep(wait).await;
        }
        let frame = match timeout(SILENCE_MAX, receiver.recv()).await {
            Err(_) => return "agent heartbeat timed out",
            Ok(Ok(None) | Err(_)) => return "agent disconnected",
            Ok(Ok(Some(frame))) => frame,
        };
        let Ok(message) = codec::decode::<ToManager>(&frame) else {
            return "cannot decode a message";
        };
        if let ToManager::AskTime(at) = message {
            asked.send_replace(Some(at));
        }
        let event = Event::Message {
            node,
            session,
            message: Box::new(message),
        };
        if handle.inbox.send(event).await.is_err() {
            return "leadership changed";
        }
    }
}

/// Returns how long the rate limit delays an agent's next message.
fn wait(heard_until: &mut Instant, now: Instant) -> Duration {
    *heard_until = now.max(*heard_until) + MESSAGE_COST;
    heard_until
        .duration_since(now)
        .saturating_sub(BURST_ALLOWANCE)
}

async fn send_loop(
    sender: &mut FramedSender,
    (mut assignment, mut may_run): (watch::Receiver<Option<Bytes>>, watch::Receiver<Option<u64>>),
    (mut asked, store): (watch::Receiver<Option<Timestamp>>, &Store),
    every: Duration,
) -> &'static str {
    let Ok(heartbeat) = codec::encode(&ToAgent::Heartbeat).map(Bytes::from) else {
        return "cannot encode the heartbeat";
    };
    let mut beat = tokio::time::interval_at(Instant::now() + every, every);
    beat.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        let frame = tokio::select! {
            changed = assignment.changed() => {
                if changed.is_err() {
                    return "closed by the leader";
                }
                assignment.borrow_and_update().clone()
            }
            Ok(()) = may_run.changed() => {
                let sent = *may_run.borrow_and_update();
                sent.and_then(|sent| codec::encode(&ToAgent::MayRun(sent)).ok())
                    .map(Bytes::from)
            }
            Ok(()) = asked.changed() => {
                let asked = *asked.borrow_and_update();
                let now = store.now();
                let time = asked.map(|asked| codec::encode(&ToAgent::Time { asked, now }));
                time.and_then(Result::ok).map(Bytes::from)
            }
            _ = beat.tick() => Some(heartbeat.clone()),
        };
        if let Some(frame) = frame
            && sender.send(frame).await.is_err()
        {
            return "agent disconnected";
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chatty_agent_is_throttled() {
        let now = Instant::now();
        let mut heard_until = now;
        let mut waits = |now, count: usize| -> Vec<Duration> {
            (0..count).map(|_| wait(&mut heard_until, now)).collect()
        };
        let at_once = waits(now, 1_000);
        assert!(at_once.iter().all(Duration::is_zero));
        assert_eq!(waits(now, 100).last(), Some(&(100 * MESSAGE_COST)));
        let later = now + 2 * BURST_ALLOWANCE;
        assert_eq!(waits(later, 1), [Duration::ZERO]);
    }
}
