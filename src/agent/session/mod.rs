//! The agent's side of its session with the leader: finds the leader, reports status and receives
//! assignments.
//!
//! If no manager is reachable, the agent keeps retrying and its containers keep running.

mod reassembly;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarmr_io::clock::Clock;
use swarmr_net::fence::Moment;
use swarmr_net::in_words;
use swarmr_net::quic::{Connection, DialError, FramedReceiver, FramedSender, Pool, RefusalCode};
use swarmr_protocol::session::{ToAgent, ToManager, report_weight, shortened};
use swarmr_protocol::{FRAME_BYTES_MAX, SESSION};
use swarmr_spec::NodeId;
use swarmr_state::ClusterVersion;
use swarmr_state::assignment::{Assignment, ManagerAddr};
use swarmr_state::command::TaskReport;
use swarmr_state::encoding::codec;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use self::reassembly::Reassembly;
use crate::handle::Agent;
use crate::node::clock_check::{ClockCheck, SAMPLES_MIN};

/// A node that fails at this keeps reconnecting, so the leader does not see it as down.
const RECEIVE_ACTIVITY: &str = "receiving its tasks from the leader";
/// Interval between heartbeats to the leader.
const HEARTBEAT: Duration = Duration::from_millis(250);
/// Heartbeat interval while this node is the leader, and both sides are in one process.
const LOCAL_HEARTBEAT: Duration = Duration::from_millis(700);
/// Interval between lease requests from a node that runs tasks of strict services.
const LEASE_INTERVAL: Duration = Duration::from_secs(1);
/// Time without a message after which another manager is tried, plus four round trips. A leader
/// sends one every 400 ms.
const IDLE_TIMEOUT: Duration = Duration::from_millis(1_000);
/// Deadline for connecting to a manager. It grows by this much, up to `DIAL_STEPS_MAX` times, after
/// every round in which no manager answered, because distant managers need longer.
const DIAL_DEADLINE: Duration = Duration::from_millis(700);
const DIAL_STEPS_MAX: usize = 4;
const RETRY_MIN: Duration = Duration::from_millis(30);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// How long an unresponsive manager is skipped, if there are other managers. This gives the others
/// time to elect a new leader.
const SKIP_DURATION: Duration = Duration::from_secs(1);
/// Retry interval of a node that was removed from the cluster.
const REMOVED_RETRY: Duration = Duration::from_secs(10);
/// Interval between requests for the leader's time, until there are enough samples to estimate
/// clock skew.
const INITIAL_CLOCK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between later requests for the leader's time.
const CLOCK_INTERVAL: Duration = Duration::from_secs(10);
/// Interval at which the agent repeats its report of services that are scaled to zero and have
/// clients waiting.
const WAKE_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum interval between warnings about untrusted managers.
const WARN_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum total weight of the task reports in one message. With the longest texts, they fill half a frame.
const BATCH_WEIGHT_MAX: usize = 250;
/// Minimum interval between report messages. Reports that arrive in between are batched, because
/// managers throttle a node that sends too many messages.
const BATCH_INTERVAL: Duration = Duration::from_millis(10);

/// The inputs and outputs of a session.
#[derive(Debug)]
pub struct SessionConfig {
    pub agent: Arc<Agent>,
    pub pool: Pool,
    /// This node's current advertised address.
    pub addr: watch::Receiver<SocketAddr>,
    /// The managers' addresses, kept up to date from assignments.
    pub managers: watch::Sender<Vec<ManagerAddr>>,
    /// Publishes each accepted assignment, for subscribers that track the node's role and managers.
    pub assigned: watch::Sender<Option<Arc<Assignment>>>,
    pub clock: Arc<dyn Clock>,
    /// Set to the original node's address once a leader reports that this host is a clone of it.
    pub original: watch::Sender<Option<String>>,
}

/// Why a session ended.
enum SessionEnd {
    Redirected(Option<ManagerAddr>),
    /// The manager could not be dialled.
    Unreachable,
    Lost,
    Removed,
    /// This node does not trust the manager's certificate.
    Distrusted(String),
    /// Another host, at this address, has this node's identity.
    Twin(String),
}

/// Maintains a session with the current leader until the node stops.
pub async fn run(config: SessionConfig, stop: CancellationToken) {
    let mut turn: usize = 0;
    let mut delay = RETRY_MIN;
    let mut next: Option<ManagerAddr> = None;
    let mut unresponsive: Option<(NodeId, Instant)> = None;
    let mut warned: Option<Instant> = None;
    let mut failed_dials = 0;
    while !stop.is_cancelled() {
        let rounds = failed_dials / config.managers.borrow().len().max(1);
        let deadline = DIAL_DEADLINE * (1 + rounds.min(DIAL_STEPS_MAX) as u32);
        let skipped = unresponsive
            .filter(|(_, since)| since.elapsed() < SKIP_DURATION)
            .map(|(node, _)| node);
        let manager = next
            .take()
            .or_else(|| choose(&config.managers.borrow(), turn, skipped).cloned());
        let began = Instant::now();
        let end = match &manager {
            None => SessionEnd::Lost,
            Some(manager) => tokio::select! {
                () = stop.cancelled() => return,
                end = run_session(&config, manager, deadline) => end,
            },
        };
        match end {
            SessionEnd::Unreachable => failed_dials += 1,
            // The leader may be further away than the manager that named it.
            SessionEnd::Redirected(_) => {}
            _ => failed_dials = 0,
        }
        if began.elapsed() > RETRY_MAX {
            delay = RETRY_MIN;
        }
        if let SessionEnd::Distrusted(why) = &end
            && warned.is_none_or(|at| at.elapsed() >= WARN_INTERVAL)
        {
            warned = Some(Instant::now());
            tracing::warn!(
                why,
                "this node does not trust a manager's certificate. If the cluster's root CA was replaced in an \
                 emergency rotation, run swarmr join-token worker on a manager, then run the command that it \
                 prints on this node"
            );
        }
        let wait = match end {
            // This host is a clone of another node. Notify the daemon, which stops everything that
            // runs here under that node's identity.
            SessionEnd::Twin(of) => {
                config.original.send_replace(Some(of));
                return;
            }
            SessionEnd::Redirected(Some(leader))
                if manager.as_ref() != Some(&leader) && skipped != Some(leader.node) =>
            {
                next = Some(leader);
                Duration::ZERO
            }
            SessionEnd::Removed => {
                tracing::error!(
                    "this node was removed from the cluster: run swarmr leave --force on it"
                );
                REMOVED_RETRY
            }
            SessionEnd::Redirected(_) => {
                turn += 1;
                delay
            }
            SessionEnd::Unreachable | SessionEnd::Lost | SessionEnd::Distrusted(_) => {
                unresponsive = manager.map(|manager| (manager.node, Instant::now()));
                turn += 1;
                delay
            }
        };
        delay = (delay * 2).min(RETRY_MAX / 4);
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(wait) => {}
        }
    }
}

/// Selects a manager round-robin, skipping the one that was just unresponsive.
fn choose(managers: &[ManagerAddr], turn: usize, skipped: Option<NodeId>) -> Option<&ManagerAddr> {
    let count = managers.len();
    let in_turn = (0..count).map(|step| &managers[(turn + step) % count]);
    let mut others = in_turn.clone().filter(|it| Some(it.node) != skipped);
    others.next().or(managers.first())
}

async fn run_session(
    config: &SessionConfig,
    manager: &ManagerAddr,
    deadline: Duration,
) -> SessionEnd {
    let connection = match dial(&config.pool, manager, deadline).await {
        Ok(connection) => connection,
        Err(end) => return end,
    };
    let Ok(Ok(stream)) = timeout(deadline, connection.open_framed(FRAME_BYTES_MAX)).await else {
        return SessionEnd::Lost;
    };
    let (mut sender, receiver) = stream.split();
    let mut advertised = config.addr.clone();
    let hello = ToManager::Hello {
        addr: advertised.borrow_and_update().to_string(),
        description: config.agent.describe(),
        applied: *config.agent.applied().borrow(),
        is_twin: false,
    };
    // Send every task's status, because an earlier leader may not have committed what it received.
    let unsent = config.agent.full_report().into();
    if send_message(&mut sender, &hello).await.is_none() {
        return SessionEnd::Lost;
    }
    tracing::debug!(manager = %manager.node, "session opened");
    tokio::select! {
        end = receive_loop(config, receiver) => end,
        () = send_loop(config, manager.node, &mut sender, unsent) => SessionEnd::Lost,
        // Only a session's first message carries this node's address, so a new address needs a new
        // session.
        Ok(()) = advertised.changed() => {
            connection.close("the node's address has changed");
            SessionEnd::Redirected(None)
        }
    }
}

async fn dial(
    pool: &Pool,
    manager: &ManagerAddr,
    deadline: Duration,
) -> Result<Connection, SessionEnd> {
    let node = manager.node;
    let id = manager.node.to_string();
    pool.set_address(&id, manager.addr.as_str());
    match pool.get(&id, SESSION, deadline).await {
        Ok(connection) => Ok(connection),
        // Any member may open a session, so a refusal means that this node was removed.
        Err(DialError::Refused {
            code: RefusalCode::NotAdmitted,
            ..
        }) => Err(SessionEnd::Removed),
        Err(error @ DialError::NotTrusted { .. }) => Err(SessionEnd::Distrusted(in_words(&error))),
        Err(error) => {
            tracing::debug!(manager = %node, %error, "cannot connect to a manager");
            Err(SessionEnd::Unreachable)
        }
    }
}

async fn send_message(sender: &mut FramedSender, message: &ToManager) -> Option<()> {
    let frame = codec::encode(message).ok()?;
    sender.send(Bytes::from(frame)).await.ok()
}

async fn receive_loop(config: &SessionConfig, mut receiver: FramedReceiver) -> SessionEnd {
    let mut clocks = ClockCheck::default();
    let mut reassembly = Reassembly::default();
    loop {
        let idle = IDLE_TIMEOUT + 4 * receiver.connection().rtt();
        let Ok(Ok(Some(frame))) = timeout(idle, receiver.recv()).await else {
            return SessionEnd::Lost;
        };
        match codec::decode::<ToAgent>(&frame) {
            Ok(ToAgent::Heartbeat) => {}
            Ok(ToAgent::MayRun(sent)) => config.agent.answered(Moment(sent)),
            Ok(ToAgent::Redirect { leader }) => return SessionEnd::Redirected(leader),
            Ok(ToAgent::Removed) => return SessionEnd::Removed,
            Ok(ToAgent::Twin { of }) => return SessionEnd::Twin(of),
            Ok(ToAgent::Time { asked, now }) => {
                clocks.answered(asked, now, config.clock.now());
                config.agent.found(|condition| {
                    condition.clock_ahead = clocks.estimated_skew(condition.clock_ahead);
                });
            }
            Ok(ToAgent::Assign(assignment)) => {
                if !deliver(config, *assignment) {
                    return SessionEnd::Lost;
                }
            }
            Ok(ToAgent::AssignChunk { bytes, is_last }) => {
                match reassembly.add(&bytes, is_last).await {
                    Ok(None) => {}
                    Ok(Some(assignment)) => {
                        if !deliver(config, assignment) {
                            return SessionEnd::Lost;
                        }
                    }
                    Err(error) => {
                        let error = format!("{error:#}");
                        tracing::warn!(error, "cannot read an assignment; reconnecting");
                        config.agent.record_attempt(RECEIVE_ACTIVITY, Some(&error));
                        return SessionEnd::Lost;
                    }
                }
            }
            Err(error) => {
                tracing::warn!(%error, "cannot decode a message from the leader: upgrade this node");
                let error = format!("{error}; upgrade this node");
                config.agent.record_attempt(RECEIVE_ACTIVITY, Some(&error));
                return SessionEnd::Lost;
            }
        }
    }
}

/// Passes an assignment to the agent. Returns `false` if it comes from a deposed leader.
fn deliver(config: &SessionConfig, assignment: Assignment) -> bool {
    if has_stale_term(&config.agent, &assignment) {
        tracing::warn!("ignoring an assignment from a manager with a stale term");
        return false;
    }
    config.managers.send_if_modified(|managers| {
        let is_changed = !assignment.managers.is_empty() && *managers != assignment.managers;
        if is_changed {
            managers.clone_from(&assignment.managers);
        }
        is_changed
    });
    let shared = Arc::new(assignment.clone());
    config.assigned.send_replace(Some(shared));
    config.agent.assign(assignment);
    config.agent.record_attempt(RECEIVE_ACTIVITY, None);
    true
}

/// Returns whether the cluster version supports requests for the leader's time.
fn supports_clock_check(agent: &Agent) -> bool {
    let known = agent.assignment();
    known.is_some_and(|known| known.level >= ClusterVersion::SECOND)
}

/// Returns whether the assignment comes from an earlier term than the current one.
fn has_stale_term(agent: &Agent, assignment: &Assignment) -> bool {
    let known = agent.assignment();
    known.is_some_and(|known| assignment.stamp.term < known.stamp.term)
}

/// Sends task reports, confirmations of applied assignments and heartbeats to the leader.
async fn send_loop(
    config: &SessionConfig,
    leader: NodeId,
    sender: &mut FramedSender,
    mut unsent: VecDeque<TaskReport>,
) {
    let mut applied = config.agent.applied();
    let mut descriptions = config.agent.descriptions();
    let mut heartbeat = tokio::time::interval(if leader == config.agent.node() {
        LOCAL_HEARTBEAT
    } else {
        HEARTBEAT
    });
    heartbeat.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut lease_timer = tokio::time::interval(LEASE_INTERVAL);
    lease_timer.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut clock_check_timer = tokio::time::interval(INITIAL_CLOCK_INTERVAL);
    let mut clock_requests = 0;
    clock_check_timer.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut calls = config.agent.calls();
    let mut held = config.agent.held_requests();
    let mut transfers = config.agent.volume_service().reports();
    let mut protection = config.agent.volume_service().protection_reports();
    let mut wake_report_timer = tokio::time::interval(WAKE_REPORT_INTERVAL);
    wake_report_timer.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    // Also report an assignment that took effect while the opening messages were being sent.
    applied.mark_changed();
    let mut in_flight = config.agent.requests_in_flight();
    if !in_flight.borrow_and_update().is_empty() {
        in_flight.mark_changed();
    }
    let mut next_batch_at = Instant::now();
    loop {
        let message = tokio::select! {
            reports = reports_after(&config.agent, next_batch_at), if unsent.is_empty() => {
                next_batch_at = Instant::now() + BATCH_INTERVAL;
                unsent = reports.into();
                continue;
            }
            () = std::future::ready(()), if !unsent.is_empty() => {
                let mut weight = 0;
                let fitting = unsent.iter().take_while(|report| {
                    weight += report_weight(report);
                    weight <= BATCH_WEIGHT_MAX
                });
                let batch = unsent.drain(..fitting.count());
                ToManager::Reports(batch.map(shortened).collect())
            }
            changed = applied.changed() => {
                if changed.is_err() {
                    return;
                }
                let stamp = *applied.borrow_and_update();
                // The leader stops a confirmed task unless it knows of requests to it.
                if in_flight.has_changed().unwrap_or(false) {
                    applied.mark_changed();
                    ToManager::RequestsInFlight(in_flight.borrow_and_update().clone())
                } else {
                    ToManager::Applied(stamp)
                }
            }
            Ok(()) = in_flight.changed() => {
                ToManager::RequestsInFlight(in_flight.borrow_and_update().clone())
            }
            changed = descriptions.changed() => {
                if changed.is_err() {
                    return;
                }
                ToManager::Described(descriptions.borrow_and_update().clone())
            }
            _ = lease_timer.tick(), if config.agent.needs_lease() => {
                ToManager::MayRun(Moment::now().0)
            }
            _ = clock_check_timer.tick(), if supports_clock_check(&config.agent) => {
                clock_requests += 1;
                if clock_requests >= SAMPLES_MIN {
                    clock_check_timer.reset_after(CLOCK_INTERVAL);
                }
                ToManager::AskTime(config.clock.now())
            }
            Ok(()) = calls.changed() => {
                if calls.borrow_and_update().is_empty() {
                    continue;
                }
                ToManager::Called(config.agent.called())
            }
            Ok(()) = held.changed() => {
                if held.borrow_and_update().is_empty() {
                    continue;
                }
                ToManager::Called(config.agent.called())
            }
            _ = wake_report_timer.tick(), if !calls.borrow().is_empty() || !held.borrow().is_empty() => {
                ToManager::Called(config.agent.called())
            }
            report = transfers.next() => ToManager::Transfer(report),
            attempt = protection.next() => ToManager::Protection(attempt.report),
            _ = heartbeat.tick() => ToManager::Heartbeat,
        };
        if send_message(sender, &message).await.is_none() {
            return;
        }
    }
}

async fn reports_after(agent: &Agent, next_batch_at: Instant) -> Vec<TaskReport> {
    if Instant::now() < next_batch_at {
        tokio::time::sleep_until(next_batch_at).await;
    }
    agent.next_reports().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unresponsive_manager_is_skipped_if_there_are_others() {
        let manager = |number: u128| ManagerAddr {
            node: NodeId::from_bits(number),
            addr: String::new(),
        };
        let managers = [1, 2, 3].map(manager);
        let chosen = |managers, turn, skipped| {
            let skipped = Some(NodeId::from_bits(skipped));
            choose(managers, turn, skipped).map(|it| it.node.bits())
        };
        let turns = [0, 1, 2, 3].map(|turn| chosen(&managers, turn, 2));
        assert_eq!(turns, [Some(1), Some(3), Some(3), Some(1)]);
        assert_eq!(chosen(&managers[1..2], 5, 2), Some(2), "there is no other");
        assert_eq!(chosen(&[], 0, 2), None);
    }
}
