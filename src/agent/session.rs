//! The agent's end of its session with the leader: finds it, says what it knows, hears its part.
//!
//! With no manager at all it keeps trying and everything else goes on: what runs keeps running.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarmr_net::fence::Moment;
use swarmr_net::in_words;
use swarmr_net::quic::{Connection, DialError, FramedReceiver, FramedSender, Pool, RefusalCode};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::Agent;
use super::clock_check::{ClockCheck, SAMPLES_MIN};
use crate::clock::Clock;
use crate::message::session::{ToAgent, ToManager};
use crate::message::{FRAME_BYTES_MAX, SESSION};
use crate::spec::NodeId;
use crate::state::assignment::{Assignment, ManagerAddr};
use crate::state::command::TaskReport;
use crate::state::{Level, codec};

/// How often the leader hears that this node lives.
const HEARTBEAT: Duration = Duration::from_millis(250);
/// The same while this node leads itself: agent and leader are one process.
const HEARTBEAT_OWN: Duration = Duration::from_millis(700);
/// How often a node with tasks of strict services asks whether they may go on.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// A leader says something every 400 ms; after this much silence another manager is tried.
const SILENCE_MAX: Duration = Duration::from_millis(1_000);
const DIAL_DEADLINE: Duration = Duration::from_millis(700);
const RETRY_MIN: Duration = Duration::from_millis(30);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// A manager that was silent is not tried again for so long, where there are others: by then they know
/// who leads instead.
const SHUNNED_FOR: Duration = Duration::from_secs(1);
/// Between attempts of a node that the cluster does not know any more.
const REMOVED_RETRY: Duration = Duration::from_secs(10);
/// How often the leader is asked for its time, until there are answers enough to judge this clock.
const ASK_TIME_AT_FIRST: Duration = Duration::from_secs(1);
/// And after that.
const ASK_TIME_EVERY: Duration = Duration::from_secs(10);
/// How often the leader hears of services that somebody waits for.
const REMIND_EVERY: Duration = Duration::from_secs(1);
/// Between two words on managers that this node does not trust.
const WARN_EVERY: Duration = Duration::from_secs(60);
/// Reports in one message.
const BATCH: usize = 500;
/// Between two messages with reports: what comes meanwhile is told together. Managers hear a node that says much more
/// slowly.
const GATHER: Duration = Duration::from_millis(10);

/// What a session is held with.
#[derive(Debug)]
pub(crate) struct SessionConfig {
    pub(crate) agent: Arc<Agent>,
    pub(crate) pool: Pool,
    /// The address that others dial, as this node knows it now.
    pub(crate) addr: watch::Receiver<SocketAddr>,
    /// Where managers are; kept up to date from assignments.
    pub(crate) managers: watch::Sender<Vec<ManagerAddr>>,
    /// Every assignment that was taken, for those who follow the node's role and managers.
    pub(crate) assigned: watch::Sender<Option<Arc<Assignment>>>,
    pub(crate) clock: Arc<dyn Clock>,
    /// Where the node lives, once a leader has said that this machine only has a copy of its disk.
    pub(crate) original: watch::Sender<Option<String>>,
}

/// Why a session ended.
enum End {
    Redirected(Option<ManagerAddr>),
    Lost,
    Removed,
    /// The manager's certificate is worth nothing here.
    Distrusted(String),
    /// Another machine is this node, at that address.
    Twin(String),
}

/// Holds a session with whoever leads, for as long as the node lives.
pub(crate) async fn run(config: SessionConfig, stop: CancellationToken) {
    let mut turn: usize = 0;
    let mut pause = RETRY_MIN;
    let mut next: Option<ManagerAddr> = None;
    let mut silent: Option<(NodeId, Instant)> = None;
    let mut warned: Option<Instant> = None;
    while !stop.is_cancelled() {
        let shunned = silent
            .filter(|(_, since)| since.elapsed() < SHUNNED_FOR)
            .map(|(node, _)| node);
        let manager = next
            .take()
            .or_else(|| choose(&config.managers.borrow(), turn, shunned).cloned());
        let began = Instant::now();
        let end = match &manager {
            None => End::Lost,
            Some(manager) => tokio::select! {
                () = stop.cancelled() => return,
                end = hold(&config, manager) => end,
            },
        };
        if began.elapsed() > RETRY_MAX {
            pause = RETRY_MIN;
        }
        if let End::Distrusted(why) = &end
            && warned.is_none_or(|at| at.elapsed() >= WARN_EVERY)
        {
            warned = Some(Instant::now());
            tracing::warn!(
                why,
                "this node does not trust a manager. If the cluster's root was replaced in an emergency, run the command \
                 here that swarmr join-token worker shows on a manager"
            );
        }
        let wait = match end {
            // The daemon ends all that runs here as this node.
            End::Twin(of) => {
                config.original.send_replace(Some(of));
                return;
            }
            End::Redirected(Some(leader))
                if manager.as_ref() != Some(&leader) && shunned != Some(leader.node) =>
            {
                next = Some(leader);
                Duration::ZERO
            }
            End::Removed => {
                tracing::error!(
                    "this node is not part of the cluster any more: run swarmr leave --force on it"
                );
                REMOVED_RETRY
            }
            End::Redirected(_) => {
                turn += 1;
                pause
            }
            End::Lost | End::Distrusted(_) => {
                silent = manager.map(|manager| (manager.node, Instant::now()));
                turn += 1;
                pause
            }
        };
        pause = (pause * 2).min(RETRY_MAX / 4);
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(wait) => {}
        }
    }
}

/// Each in its turn, but for the one that was just found silent.
fn choose(managers: &[ManagerAddr], turn: usize, shunned: Option<NodeId>) -> Option<&ManagerAddr> {
    let count = managers.len();
    let in_turn = (0..count).map(|step| &managers[(turn + step) % count]);
    let mut others = in_turn.clone().filter(|it| Some(it.node) != shunned);
    others.next().or(managers.first())
}

async fn hold(config: &SessionConfig, manager: &ManagerAddr) -> End {
    let connection = match dial(&config.pool, manager.node, &manager.addr).await {
        Ok(connection) => connection,
        Err(end) => return end,
    };
    let Ok(Ok(stream)) = timeout(DIAL_DEADLINE, connection.open_framed(FRAME_BYTES_MAX)).await
    else {
        return End::Lost;
    };
    let (mut sender, receiver) = stream.split();
    let mut advertised = config.addr.clone();
    let hello = ToManager::Hello {
        addr: advertised.borrow_and_update().to_string(),
        description: config.agent.describe(),
        applied: *config.agent.applied().borrow(),
        is_twin: false,
    };
    // Everything known is repeated: what an earlier leader heard may never have been written.
    let known = config.agent.full_report();
    if say(&mut sender, &hello).await.is_none() {
        return End::Lost;
    }
    for reports in known.chunks(BATCH) {
        if say(&mut sender, &ToManager::Reports(reports.to_vec()))
            .await
            .is_none()
        {
            return End::Lost;
        }
    }
    tracing::debug!(manager = %manager.node, "session opened");
    tokio::select! {
        end = hear(config, receiver) => end,
        () = tell(config, manager.node, &mut sender) => End::Lost,
        // Only a session's first message carries the address.
        Ok(()) = advertised.changed() => {
            connection.close("the node's address has changed");
            End::Redirected(None)
        }
    }
}

async fn dial(pool: &Pool, node: NodeId, addr: &str) -> Result<Connection, End> {
    let id = node.to_string();
    pool.set_address(&id, addr);
    match pool.get(&id, SESSION, DIAL_DEADLINE).await {
        Ok(connection) => Ok(connection),
        // Any node may have a session: only those that were removed are turned away.
        Err(DialError::Refused {
            code: RefusalCode::NotAdmitted,
            ..
        }) => Err(End::Removed),
        Err(error @ DialError::NotTrusted { .. }) => Err(End::Distrusted(in_words(&error))),
        Err(error) => {
            tracing::debug!(manager = %node, %error, "a manager cannot be reached");
            Err(End::Lost)
        }
    }
}

async fn say(sender: &mut FramedSender, message: &ToManager) -> Option<()> {
    let frame = codec::encode(message).ok()?;
    sender.send(Bytes::from(frame)).await.ok()
}

async fn hear(config: &SessionConfig, mut receiver: FramedReceiver) -> End {
    let mut clocks = ClockCheck::default();
    loop {
        let Ok(Ok(Some(frame))) = timeout(SILENCE_MAX, receiver.recv()).await else {
            return End::Lost;
        };
        match codec::decode::<ToAgent>(&frame) {
            Ok(ToAgent::Heartbeat) => {}
            Ok(ToAgent::MayRun(sent)) => config.agent.answered(Moment(sent)),
            Ok(ToAgent::Redirect { leader }) => return End::Redirected(leader),
            Ok(ToAgent::Removed) => return End::Removed,
            Ok(ToAgent::Twin { of }) => return End::Twin(of),
            Ok(ToAgent::Time { asked, now }) => {
                clocks.answered(asked, now, config.clock.now());
                config.agent.found(|condition| {
                    condition.clock_ahead = clocks.verdict(condition.clock_ahead);
                });
            }
            Ok(ToAgent::Assign(assignment)) if is_over(&config.agent, &assignment) => {
                tracing::warn!("a manager of a group that is over still speaks");
                return End::Lost;
            }
            Ok(ToAgent::Assign(assignment)) => {
                config.managers.send_if_modified(|managers| {
                    let news = !assignment.managers.is_empty() && *managers != assignment.managers;
                    if news {
                        managers.clone_from(&assignment.managers);
                    }
                    news
                });
                config
                    .assigned
                    .send_replace(Some(Arc::new((*assignment).clone())));
                config.agent.assign(*assignment);
            }
            Err(error) => {
                tracing::warn!(%error, "a message of the leader cannot be read: upgrade this node");
                return End::Lost;
            }
        }
    }
}

/// Whether managers understand the question.
fn tells_time(agent: &Agent) -> bool {
    let known = agent.assignment();
    known.is_some_and(|known| known.level >= Level::SECOND)
}

/// Whether others lead since whoever made this did.
fn is_over(agent: &Agent, assignment: &Assignment) -> bool {
    let known = agent.assignment();
    known.is_some_and(|known| assignment.stamp.term < known.stamp.term)
}

/// Reports as they come, confirmations as tables come into force, heartbeats in between.
async fn tell(config: &SessionConfig, leader: NodeId, sender: &mut FramedSender) {
    let mut applied = config.agent.applied();
    let mut descriptions = config.agent.descriptions();
    let mut beat = tokio::time::interval(match leader == config.agent.node() {
        true => HEARTBEAT_OWN,
        false => HEARTBEAT,
    });
    beat.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut ask = tokio::time::interval(ASK_EVERY);
    ask.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let (mut ask_time, mut times_asked) = (tokio::time::interval(ASK_TIME_AT_FIRST), 0);
    ask_time.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut calls = config.agent.calls();
    let mut transfers = config.agent.volume_service().reports();
    let mut remind = tokio::time::interval(REMIND_EVERY);
    remind.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    // What came into force while the first words were said.
    applied.mark_changed();
    let mut gathered = Instant::now();
    loop {
        let message = tokio::select! {
            reports = reports_after(&config.agent, gathered) => {
                gathered = Instant::now() + GATHER;
                ToManager::Reports(reports)
            }
            changed = applied.changed() => {
                if changed.is_err() {
                    return;
                }
                ToManager::Applied(*applied.borrow_and_update())
            }
            changed = descriptions.changed() => {
                if changed.is_err() {
                    return;
                }
                ToManager::Described(descriptions.borrow_and_update().clone())
            }
            _ = ask.tick(), if config.agent.needs_answers() => {
                ToManager::MayRun(Moment::now().0)
            }
            _ = ask_time.tick(), if tells_time(&config.agent) => {
                times_asked += 1;
                if times_asked >= SAMPLES_MIN {
                    ask_time.reset_after(ASK_TIME_EVERY);
                }
                ToManager::AskTime(config.clock.now())
            }
            Ok(()) = calls.changed() => {
                if calls.borrow_and_update().is_empty() {
                    continue;
                }
                ToManager::Called(config.agent.called())
            }
            _ = remind.tick(), if !calls.borrow().is_empty() => {
                ToManager::Called(config.agent.called())
            }
            report = transfers.next() => ToManager::Transfer(report),
            _ = beat.tick() => ToManager::Heartbeat,
        };
        if say(sender, &message).await.is_none() {
            return;
        }
    }
}

async fn reports_after(agent: &Agent, gathered: Instant) -> Vec<TaskReport> {
    if Instant::now() < gathered {
        tokio::time::sleep_until(gathered).await;
    }
    agent.next_reports().await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_manager_is_passed_over_where_there_are_others() {
        let manager = |number: u128| ManagerAddr {
            node: NodeId::from_bits(number),
            addr: String::new(),
        };
        let managers = [1, 2, 3].map(manager);
        let chosen = |managers, turn, shunned| {
            let shunned = Some(NodeId::from_bits(shunned));
            choose(managers, turn, shunned).map(|it| it.node.bits())
        };
        let turns = [0, 1, 2, 3].map(|turn| chosen(&managers, turn, 2));
        assert_eq!(turns, [Some(1), Some(3), Some(3), Some(1)]);
        assert_eq!(chosen(&managers[1..2], 5, 2), Some(2), "there is no other");
        assert_eq!(chosen(&[], 0, 2), None);
    }
}
