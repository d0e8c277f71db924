//! The agent's side of its session with the leader: finds the leader, reports status and receives
//! assignments.
//!
//! If no manager is reachable, the agent keeps retrying and its containers keep running.

mod reassembly;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use serde::Serialize;
use swarmr_io::clock::Clock;
use swarmr_net::error_chain;
use swarmr_net::fence::Moment;
use swarmr_net::quic::{Connection, DialError, FramedReceiver, FramedSender, Pool, RefusalCode};
use swarmr_net::tick;
use swarmr_protocol::reconnect::{AGENT_HEARTBEAT_INTERVAL, Established, LeaderSearch, Outcome};
use swarmr_protocol::session::{HeldAssignment, ToAgent, ToManager, report_weight, shortened};
use swarmr_protocol::{FRAME_BYTES_MAX, SESSION};
use swarmr_spec::Role;
use swarmr_state::assignment::{Assignment, ManagerAddr};
use swarmr_state::command::TaskReport;
use swarmr_state::encoding::codec;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use self::reassembly::Reassembly;
use crate::handle::Agent;
use crate::node::clock_check::{ClockCheck, SAMPLES_MIN};

/// A node that fails at this keeps reconnecting, so the leader does not see it as down.
const RECEIVE_ACTIVITY: &str = "receiving its tasks from the leader";
/// Interval between lease requests from a node that runs tasks of strict services.
const LEASE_INTERVAL: Duration = Duration::from_secs(1);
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
    /// The manager did not answer, or the handshake failed.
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
    let started = Instant::now();
    let mut search = LeaderSearch::default();
    let mut reassembly = Reassembly::default();
    let mut warned: Option<Instant> = None;
    while !stop.is_cancelled() {
        let manager = search.begin(&config.managers.borrow(), started.elapsed());
        let end = match &manager {
            None => SessionEnd::Lost,
            Some(manager) => tokio::select! {
                () = stop.cancelled() => return,
                end = run_session(&config, manager, &search, &mut reassembly) => end,
            },
        };
        if reassembly.has_assignment()
            && let Some(session) = established(&config.agent)
        {
            search.established(session);
        }
        config.agent.set_has_session(false);
        let mut wait = Duration::ZERO;
        let outcome = match end {
            // This host is a clone of another node. Notify the daemon, which stops everything that
            // runs here under that node's identity.
            SessionEnd::Twin(of) => {
                config.original.send_replace(Some(of));
                return;
            }
            SessionEnd::Redirected(leader) => Outcome::Redirected(leader),
            SessionEnd::Unreachable => Outcome::Unreachable,
            SessionEnd::Lost => Outcome::Lost,
            SessionEnd::Removed => {
                tracing::error!(
                    "this node was removed from the cluster: run swarmr leave --force on it"
                );
                config.agent.set_expelled(true);
                wait = REMOVED_RETRY;
                Outcome::Lost
            }
            SessionEnd::Distrusted(why) => {
                if warned.is_none_or(|at| at.elapsed() >= WARN_INTERVAL) {
                    warned = Some(Instant::now());
                    warn_of_distrust(&why);
                }
                Outcome::Lost
            }
        };
        wait += search.end(outcome, started.elapsed());
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(wait) => {}
        }
    }
}

fn established(agent: &Agent) -> Option<Established> {
    let assignment = agent.assignment()?;
    Some(Established {
        node: agent.node(),
        nodes: assignment.members.0.len(),
        // A manager's session makes the others check on the leader, and a lease must not run out.
        is_urgent: assignment.role == Role::Manager || agent.needs_lease(),
    })
}

fn warn_of_distrust(why: &str) {
    tracing::warn!(
        why,
        "this node does not trust a manager's certificate. If the cluster's root CA was replaced in an \
         emergency rotation, run swarmr join-token worker on a manager, then run the command that it \
         prints on this node"
    );
}

async fn run_session(
    config: &SessionConfig,
    manager: &ManagerAddr,
    search: &LeaderSearch,
    reassembly: &mut Reassembly,
) -> SessionEnd {
    let tables = reassembly.restart().await;
    let deadline = search.dial_deadline(config.managers.borrow().len());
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
        tables,
        held: config.agent.assignment().as_deref().map(HeldAssignment::of),
    };
    // Send every task's status, because an earlier leader may not have committed what it received.
    let unsent = config.agent.full_report().into();
    if send_message(&mut sender, &hello).await.is_none() {
        return SessionEnd::Lost;
    }
    tracing::debug!(manager = %manager.node, "session opened");
    let heartbeat_received = Notify::new();
    tokio::select! {
        end = receive_loop(config, receiver, search, reassembly, &heartbeat_received) => end,
        () = send_loop(config, &mut sender, unsent, &heartbeat_received) => SessionEnd::Lost,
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
    // Not from the pool, whose own deadline is too short for a busy leader.
    let connecting = pool
        .door()
        .connect(manager.addr.as_str(), &id, SESSION, deadline);
    match connecting.await {
        Ok(connection) => Ok(connection),
        // Any member may open a session, so a refusal means that this node was removed.
        Err(DialError::Refused {
            code: RefusalCode::NotAdmitted,
            ..
        }) => Err(SessionEnd::Removed),
        Err(error @ DialError::NotTrusted { .. }) => {
            Err(SessionEnd::Distrusted(error_chain(&error)))
        }
        Err(error) => {
            tracing::debug!(manager = %node, %error, "cannot connect to a manager");
            Err(SessionEnd::Unreachable)
        }
    }
}

async fn send_message(sender: &mut FramedSender, message: &impl Serialize) -> Option<()> {
    let frame = codec::encode(message).ok()?;
    sender.send(Bytes::from(frame)).await.ok()
}

async fn receive_loop(
    config: &SessionConfig,
    mut receiver: FramedReceiver,
    search: &LeaderSearch,
    reassembly: &mut Reassembly,
    heartbeat_received: &Notify,
) -> SessionEnd {
    let opened_at = Instant::now();
    let mut clocks = ClockCheck::default();
    loop {
        let idle = search.idle_timeout(opened_at.elapsed(), receiver.connection().rtt());
        let mut receiving = pin!(async {
            let frame = receiver.recv().await.ok()??;
            Some(codec::decode::<ToAgent>(&frame))
        });
        let arrived = receiving.as_mut().now_or_never();
        let next = arrived
            .as_ref()
            .and_then(|message| message.as_ref()?.as_ref().ok());
        if reassembly.is_due(next) {
            let assignment = match reassembly.assemble().await {
                Ok(assignment) => assignment,
                Err(error) => return unreadable_assignment(config, &error),
            };
            if !deliver(config, assignment) {
                return SessionEnd::Lost;
            }
        }
        let received = match arrived {
            Some(received) => received,
            None => timeout(idle, receiving).await.ok().flatten(),
        };
        let Some(message) = received else {
            return SessionEnd::Lost;
        };
        match message {
            Ok(ToAgent::Heartbeat) => heartbeat_received.notify_one(),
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
            Ok(ToAgent::Assign(_)) => {
                let error = "the leader's swarmr is too old; upgrade the managers";
                config.agent.record_attempt(RECEIVE_ACTIVITY, Some(error));
                return SessionEnd::Lost;
            }
            Ok(ToAgent::AssignChunk { bytes, is_last }) => {
                if let Err(error) = reassembly.add(&bytes, is_last).await {
                    return unreadable_assignment(config, &error);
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

fn unreadable_assignment(config: &SessionConfig, error: &anyhow::Error) -> SessionEnd {
    let error = format!("{error:#}");
    tracing::warn!(error, "cannot read an assignment; reconnecting");
    config.agent.record_attempt(RECEIVE_ACTIVITY, Some(&error));
    SessionEnd::Lost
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
    config.agent.assign(assignment);
    config.assigned.send_replace(config.agent.assignment());
    config.agent.set_has_session(true);
    config.agent.set_expelled(false);
    config.agent.record_attempt(RECEIVE_ACTIVITY, None);
    true
}

/// Returns whether the assignment comes from an earlier term than the current one.
fn has_stale_term(agent: &Agent, assignment: &Assignment) -> bool {
    let known = agent.assignment();
    known.is_some_and(|known| assignment.stamp.term < known.stamp.term)
}

/// Sends task reports, confirmations of applied assignments and heartbeats to the leader.
async fn send_loop(
    config: &SessionConfig,
    sender: &mut FramedSender,
    mut unsent: VecDeque<TaskReport>,
    heartbeat_received: &Notify,
) {
    let mut applied = config.agent.applied();
    let mut descriptions = config.agent.descriptions();
    let mut heartbeat_at = Instant::now() + AGENT_HEARTBEAT_INTERVAL;
    let mut lease_timer = tokio::time::interval(LEASE_INTERVAL);
    lease_timer.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut clock_check_at = Instant::now();
    let mut clock_requests = 0;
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
            () = sleep_until(clock_check_at)  => {
                clock_requests += 1;
                clock_check_at = if clock_requests < SAMPLES_MIN {
                    Instant::now() + INITIAL_CLOCK_INTERVAL
                } else {
                    tick::next(CLOCK_INTERVAL)
                };
                ToManager::AskTime(config.clock.now())
            }
            Ok(()) = calls.changed() => {
                if calls.borrow_and_update().is_empty() {
                    continue;
                }
                ToManager::Called(config.agent.awaited_services())
            }
            Ok(()) = held.changed() => {
                if held.borrow_and_update().is_empty() {
                    continue;
                }
                ToManager::Called(config.agent.awaited_services())
            }
            _ = wake_report_timer.tick(), if !calls.borrow().is_empty() || !held.borrow().is_empty() => {
                ToManager::Called(config.agent.awaited_services())
            }
            report = transfers.next() => ToManager::Transfer(report),
            attempt = protection.next() => ToManager::Protection(attempt.report),
            // An immediate answer also carries QUIC's acknowledgement, which saves a packet.
            () = heartbeat_received.notified() => ToManager::Heartbeat,
            () = sleep_until(heartbeat_at) => ToManager::Heartbeat,
        };
        if matches!(message, ToManager::Heartbeat) {
            heartbeat_at = Instant::now() + AGENT_HEARTBEAT_INTERVAL;
        }
        if send_message(sender, &message).await.is_none() {
            return;
        }
    }
}

async fn reports_after(agent: &Agent, next_batch_at: Instant) -> Vec<TaskReport> {
    if Instant::now() < next_batch_at {
        sleep_until(next_batch_at).await;
    }
    agent.next_reports().await
}
