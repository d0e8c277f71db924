//! The manager's side of an agent session. One async task per session relays messages between the
//! agent's stream and the leader's loop.

mod assignments;
mod leader_check;
mod limits;
mod reception;

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use swarmr_net::quic::{Connection, FrameError, FramedReceiver, FramedSender};
use swarmr_net::tick;
use swarmr_protocol::reconnect::HEARTBEAT_INTERVAL;
use swarmr_protocol::session::{ToAgent, ToManager};
use swarmr_protocol::{AGENT_FRAME_BYTES_MAX, FRAME_BYTES_MAX};
use swarmr_spec::{NodeId, Timestamp};
use swarmr_state::assignment::ManagerAddr;
use swarmr_state::encoding::codec;
use swarmr_state::{Cluster, State};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until, timeout};

use crate::clone_detection::{self, Caller};
use crate::leader::{Event, LeaderHandle, Outbox, SessionId};
use crate::peers;
use crate::store::Store;

pub(crate) use self::leader_check::LeaderCheck;
pub(crate) use self::limits::SessionLimits;
pub(crate) use self::reception::{Receptionist, Refusal};

/// Deadline for a node to send its first message.
const HELLO_DEADLINE: Duration = Duration::from_secs(3);
/// Heartbeats go to this many sessions at once, in up to `HEARTBEAT_GROUPS_MAX` groups that are
/// spread over the interval. A small cluster's heartbeats therefore share one wake-up.
const HEARTBEAT_GROUP_SIZE: usize = 32;
const HEARTBEAT_GROUPS_MAX: u32 = 20;
/// A session is closed after this long without a message. Agents answer every heartbeat.
const IDLE_TIMEOUT: Duration = Duration::from_secs(6);

/// How long to wait for the agent to read a final message.
const FINAL_MESSAGE_TIMEOUT: Duration = Duration::from_millis(500);

static NEXT_SESSION: AtomicU64 = AtomicU64::new(1);

/// Serves one session until either side closes it or leadership changes.
pub(crate) async fn serve(
    connection: Connection,
    store: Store,
    leading: watch::Receiver<Option<LeaderHandle>>,
    leader_check: &LeaderCheck,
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
    receiver.set_max_frame(AGENT_FRAME_BYTES_MAX);
    leader_check.wait(&store).await;
    let handle = leading.borrow().clone();
    let Some(handle) = handle else {
        let leader = leader_of(&store);
        send_final(&connection, &mut sender, ToAgent::Redirect { leader }).await;
        return;
    };
    if is_removed(&store, node).await {
        let is_revoked = |cluster: &Cluster| cluster.revoked.iter().any(|it| it.node == node);
        if !store.state().cluster().is_some_and(|it| is_revoked(it)) {
            // Its group may have the cluster's only intact logs, so it must not be told to leave.
            let identity = connection.peer().identity.as_ref();
            if identity.is_some_and(|it| it.role == swarmr_net::identity::Role::Manager) {
                send_final(&connection, &mut sender, ToAgent::Redirect { leader: None }).await;
                return;
            }
            let addr = connection.peer().addr.ip();
            let _ = handle.inbox.send(Event::Forgotten { node, addr }).await;
        }
        send_final(&connection, &mut sender, ToAgent::Removed).await;
        return;
    }
    let Some(hello) = first_message(&mut receiver, node, &handle).await else {
        return;
    };
    let recipient = assignments::Recipient::of(&hello);
    let held = match &hello {
        ToManager::Hello { held, .. } => held.as_ref(),
        _ => None,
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
        if let ToManager::Hello { description, .. } = &hello
            && description.start != known.description.start
        {
            peers::drop_stale_connections(store.pool(), node);
        }
    }
    // The report of a clone names no release, so this comes after the check for clones.
    if let ToManager::Hello { description, .. } = &hello
        && let Err(error) = description.check_release()
    {
        tracing::debug!(%node, %error, "session refused");
        connection.close(&error.to_string());
        return;
    }
    let term = match handle.receptionist.receive(&store, node, held).await {
        Some(Ok(term)) => term,
        outcome => {
            if let Some(Err(refusal)) = outcome {
                let _ = handle.inbox.send(Event::Refused { node, refusal }).await;
            }
            send_final(&connection, &mut sender, ToAgent::Redirect { leader: None }).await;
            return;
        }
    };
    let session = NEXT_SESSION.fetch_add(1, Ordering::Relaxed);
    let outbox = Outbox::default();
    let assigned = outbox.assignment.subscribe();
    let may_run = outbox.may_run.subscribe();
    let opened = Event::Opened {
        node,
        session,
        term,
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
    let heartbeat_shift = heartbeat_shift(session, store.state().nodes().len());
    let time_request = watch::Sender::new(None);
    let (frames, queued) = mpsc::channel(1);
    let ended = tokio::select! {
        () = assignments::stream(node, recipient, assigned, frames, &handle) => "closed by the leader",
        ended = receive_loop(receiver, &handle, node, session, &time_request) => ended,
        ended = send_loop(&mut sender, queued, may_run, time_request.subscribe(), &store, heartbeat_shift) => ended,
        () = handle.inbox.closed() => "leadership changed",
    };
    tracing::debug!(%node, session, ended, "agent session closed");
    handle.failures.clear(&assignments::activity(node));
    if handle.inbox.is_closed() {
        let leader = leader_of(&store);
        send_final(&connection, &mut sender, ToAgent::Redirect { leader }).await;
    } else {
        let _ = handle.inbox.send(Event::Closed { node, session }).await;
    }
}

async fn is_removed(store: &Store, node: NodeId) -> bool {
    let is_missing = |state: &State| state.cluster().is_some() && state.node(node).is_none();
    let is_known = store.state().node(node).is_some();
    // After a linearizable read, a node that is not in the state has really been removed.
    !is_known && store.read().await.is_ok_and(|state| is_missing(&state))
}

/// Returns how long after the common tick a session's heartbeats are sent.
fn heartbeat_shift(session: SessionId, nodes: usize) -> Duration {
    let groups = nodes.div_ceil(HEARTBEAT_GROUP_SIZE);
    let groups = groups.clamp(1, HEARTBEAT_GROUPS_MAX as usize) as u32;
    HEARTBEAT_INTERVAL / groups * (session % u64::from(groups)) as u32
}

fn leader_of(store: &Store) -> Option<ManagerAddr> {
    let leader = store.status().leader?;
    Some(ManagerAddr {
        node: leader.label.parse().ok()?,
        addr: leader.addr,
    })
}

async fn first_message(
    receiver: &mut FramedReceiver,
    node: NodeId,
    leader: &LeaderHandle,
) -> Option<ToManager> {
    let frame = timeout(HELLO_DEADLINE, receiver.recv())
        .await
        .ok()?
        .ok()??;
    leader
        .limits
        .decode(node, frame, |frame| codec::decode(frame).ok())
        .await
}

/// Sends the last message of a session, and waits briefly for the agent to close the connection.
pub(crate) async fn send_final(
    connection: &Connection,
    sender: &mut FramedSender,
    message: ToAgent,
) {
    if let Ok(frame) = codec::encode(&message) {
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
    time_request: &watch::Sender<Option<Timestamp>>,
) -> &'static str {
    loop {
        let frame = match timeout(IDLE_TIMEOUT, receiver.recv()).await {
            Err(_) => return "agent heartbeat timed out",
            Ok(Err(error @ FrameError::TooLarge { .. })) => {
                tracing::warn!(%node, %error, "closing the session of a node that sent an oversized message");
                return "oversized message";
            }
            Ok(Ok(None) | Err(_)) => return "agent disconnected",
            Ok(Ok(Some(frame))) => frame,
        };
        let decode = |frame: &[u8]| codec::decode::<ToManager>(frame).ok();
        let Some(message) = handle.limits.decode(node, frame, decode).await else {
            return "cannot decode a message";
        };
        if let ToManager::AskTime(at) = message {
            time_request.send_replace(Some(at));
        }
        if matches!(message, ToManager::Heartbeat | ToManager::AskTime(_)) {
            handle.heartbeats.record(node, session, Instant::now());
            continue;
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

async fn send_loop(
    sender: &mut FramedSender,
    mut assignment: mpsc::Receiver<Bytes>,
    mut may_run: watch::Receiver<Option<u64>>,
    mut asked: watch::Receiver<Option<Timestamp>>,
    store: &Store,
    heartbeat_shift: Duration,
) -> &'static str {
    let Ok(heartbeat) = codec::encode(&ToAgent::Heartbeat).map(Bytes::from) else {
        return "cannot encode the heartbeat";
    };
    let next_heartbeat = || tick::next_shifted(HEARTBEAT_INTERVAL, heartbeat_shift);
    let mut heartbeat_at = next_heartbeat();
    loop {
        let frame = tokio::select! {
            Some(frame) = assignment.recv() => Some(frame),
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
            () = sleep_until(heartbeat_at) => {
                heartbeat_at = next_heartbeat();
                Some(heartbeat.clone())
            }
        };
        if let Some(frame) = frame
            && sender.send(frame).await.is_err()
        {
            return "agent disconnected";
        }
    }
}
