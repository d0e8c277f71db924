//! An agent's search for the leader: which manager to dial, when, and for how long.
//!
//! When a leader fails, every node needs a handshake with the next one. If they all dialled at once
//! with a fixed deadline, most would give up while queued, and the leader would spend its time on
//! handshakes that nobody waits for. Delays and deadlines therefore grow with the cluster.
//!
//! Times are measured from any fixed moment.

use std::time::Duration;

use swarmr_spec::NodeId;
use swarmr_state::assignment::ManagerAddr;

/// Interval between the leader's heartbeats. An agent answers each with its own.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// An agent that gets no heartbeat to answer sends one after this long.
pub const AGENT_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(600);
/// Time without a message after which an agent tries another manager, plus four round trips.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);
/// Deadline for connecting to a manager. It grows by this much, up to `DIAL_STEPS_MAX` times, after
/// every round in which no manager answered, because distant managers need longer.
const DIAL_DEADLINE: Duration = Duration::from_millis(700);
const DIAL_STEPS_MAX: usize = 4;
const RETRY_MIN: Duration = Duration::from_millis(30);
const RETRY_MAX: Duration = Duration::from_millis(250);
/// The retry delay starts again at its minimum after an attempt that lasted this long.
const RETRY_RESET_AFTER: Duration = Duration::from_secs(1);
/// How long an unresponsive manager is skipped, even if another names it as the leader. This gives
/// the others time to elect a new one.
const SKIP_DURATION: Duration = Duration::from_secs(1);
/// The average time between two nodes' first attempts after their sessions end together: about what
/// a leader needs to admit one.
const STAGGER_PER_NODE: Duration = Duration::from_micros(1_500);
/// That time doubles whenever the leader is too busy, up to this.
const STAGGER_PER_NODE_MAX: Duration = Duration::from_millis(48);
/// The longest time over which the nodes spread their attempts.
const STAGGER_MAX: Duration = Duration::from_secs(8);
/// How long each node of the cluster may delay another node's handshake.
const BACKLOG_PER_NODE: Duration = Duration::from_millis(2);
/// A manager abandons a handshake after this long.
const BACKLOG_MAX: Duration = Duration::from_secs(3);

/// How an attempt to hold a session ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The manager is not the leader, and named this one if it knows any.
    Redirected(Option<ManagerAddr>),
    /// The manager could not be dialled.
    Unreachable,
    Lost,
}

/// What an agent knows from the assignment of a session.
#[derive(Debug, Clone, Copy)]
pub struct Established {
    pub node: NodeId,
    /// The number of nodes in the cluster.
    pub nodes: usize,
    /// Whether this node reconnects without letting others go first.
    pub is_urgent: bool,
}

/// The state of one agent's search.
#[derive(Debug, Default)]
pub struct LeaderSearch {
    /// The number of nodes in the cluster, as of the last session.
    nodes: u32,
    /// This node's place in the order in which the nodes reconnect.
    position: u32,
    /// The time between two places in that order.
    stagger: Duration,
    /// Whether the current attempt has led to an assignment.
    is_established: bool,
    /// Whether another manager has named the current one as the leader.
    was_redirected: bool,
    turn: usize,
    retry_delay: Duration,
    failed_dials: usize,
    /// The leader that a manager has named.
    next: Option<ManagerAddr>,
    /// The manager of the current attempt.
    current: Option<ManagerAddr>,
    began_at: Duration,
    /// The manager that failed last, and when.
    unresponsive: Option<(NodeId, Duration)>,
}

impl LeaderSearch {
    /// Begins an attempt, and returns the manager to dial.
    pub fn begin(&mut self, managers: &[ManagerAddr], now: Duration) -> Option<ManagerAddr> {
        let avoided = self.unresponsive_within(SKIP_DURATION + 2 * self.backlog(), now);
        let in_turn = || choose(managers, self.turn, avoided).cloned();
        self.was_redirected = self.next.is_some();
        self.current = self.next.take().or_else(in_turn);
        self.began_at = now;
        self.current.clone()
    }

    /// Returns the deadline for dialling one of `managers` managers.
    pub fn dial_deadline(&self, managers: usize) -> Duration {
        let rounds = self.failed_dials / managers.max(1);
        DIAL_DEADLINE * (1 + rounds.min(DIAL_STEPS_MAX) as u32) + self.backlog()
    }

    /// Returns how long to wait for the next message of a session that is `age` old. A new leader
    /// gets longer while it may still be admitting the other nodes.
    pub fn idle_timeout(&self, age: Duration, round_trip: Duration) -> Duration {
        IDLE_TIMEOUT + 4 * round_trip + self.backlog().saturating_sub(age)
    }

    /// Records that the current attempt has led to an assignment.
    pub fn established(&mut self, session: Established) {
        self.is_established = true;
        self.nodes = u32::try_from(session.nodes).unwrap_or(u32::MAX).max(1);
        // IDs are random.
        let position = (session.node.bits() % u128::from(self.nodes)) as u32;
        self.turn = position as usize;
        self.position = if session.is_urgent { 0 } else { position };
    }

    /// Ends the attempt, and returns how long to wait before the next.
    pub fn end(&mut self, outcome: Outcome, now: Duration) -> Duration {
        let for_others = self.wait_for_others(&outcome);
        let manager = self.current.take();
        let delay = if now.saturating_sub(self.began_at) > RETRY_RESET_AFTER {
            RETRY_MIN
        } else {
            self.retry_delay.max(RETRY_MIN)
        };
        self.retry_delay = (delay * 2).min(RETRY_MAX);
        match outcome {
            // Failed dials still count, because the leader may be further away than this manager.
            Outcome::Redirected(leader) => {
                let skipped = self.unresponsive_within(SKIP_DURATION, now);
                self.next =
                    leader.filter(|it| manager.as_ref() != Some(it) && skipped != Some(it.node));
            }
            Outcome::Unreachable => {
                self.failed_dials += 1;
                self.unresponsive = manager.map(|it| (it.node, now));
            }
            Outcome::Lost => {
                self.failed_dials = 0;
                self.unresponsive = manager.map(|it| (it.node, now));
            }
        }
        if self.next.is_some() {
            return for_others;
        }
        self.turn = self.turn.wrapping_add(1);
        delay + for_others
    }

    /// Returns how long this node lets others go first.
    fn wait_for_others(&mut self, outcome: &Outcome) -> Duration {
        let is_leader_busy = match outcome {
            Outcome::Redirected(_) => false,
            Outcome::Unreachable => self.was_redirected,
            Outcome::Lost => true,
        };
        if std::mem::take(&mut self.is_established) {
            self.stagger = STAGGER_PER_NODE;
        } else if is_leader_busy {
            self.stagger = (self.stagger * 2).min(STAGGER_PER_NODE_MAX);
        } else {
            return Duration::ZERO;
        }
        self.stagger.min(STAGGER_MAX / self.nodes.max(1)) * self.position
    }

    /// Returns how long this node may be queued behind the others at a new leader.
    fn backlog(&self) -> Duration {
        (BACKLOG_PER_NODE * self.nodes).min(BACKLOG_MAX)
    }

    fn unresponsive_within(&self, period: Duration, now: Duration) -> Option<NodeId> {
        let (node, since) = self.unresponsive?;
        (now < since + period).then_some(node)
    }
}

/// Selects a manager round-robin, skipping the one that was just unresponsive.
fn choose(managers: &[ManagerAddr], turn: usize, skipped: Option<NodeId>) -> Option<&ManagerAddr> {
    let count = managers.len();
    let mut in_turn = (0..count).map(|step| &managers[(turn % count + step) % count]);
    let other = in_turn.find(|it| Some(it.node) != skipped);
    other.or(managers.first())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manager(number: u128) -> ManagerAddr {
        ManagerAddr {
            node: NodeId::from_bits(number),
            addr: String::new(),
        }
    }

    const fn ms(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    #[test]
    fn unresponsive_manager_is_skipped_if_there_are_others() {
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

    #[test]
    fn a_redirect_is_followed_at_once_unless_that_manager_has_just_failed() {
        let managers = [1, 2, 3].map(manager);
        let mut search = LeaderSearch::default();
        assert_eq!(search.begin(&managers, ms(0)), Some(manager(1)));
        assert_eq!(search.end(Outcome::Lost, ms(5_000)), RETRY_MIN);
        let to_first = Outcome::Redirected(Some(manager(1)));
        assert_eq!(search.begin(&managers, ms(5_030)), Some(manager(2)));
        assert_eq!(search.end(to_first.clone(), ms(5_040)), 2 * RETRY_MIN);
        assert_eq!(search.begin(&managers, ms(5_900)), Some(manager(3)));
        assert_eq!(search.end(to_first, ms(6_000)), Duration::ZERO);
        assert_eq!(search.begin(&managers, ms(6_000)), Some(manager(1)));
    }

    /// Returns the search of the last node in line, and its first wait after it has lost manager 1.
    fn after_losing_the_leader(nodes: usize, is_urgent: bool) -> (LeaderSearch, Duration) {
        let mut search = LeaderSearch::default();
        search.begin(&[manager(1)], ms(0));
        search.established(Established {
            node: NodeId::from_bits(2 * nodes as u128 - 1),
            nodes,
            is_urgent,
        });
        let wait = search.end(Outcome::Lost, ms(0));
        (search, wait)
    }

    #[test]
    fn the_nodes_of_a_large_cluster_take_turns_and_wait_longer() {
        let (small, wait) = after_losing_the_leader(3, false);
        assert_eq!(wait, RETRY_MIN + ms(3));
        assert_eq!(small.dial_deadline(3), ms(706));
        let (large, wait) = after_losing_the_leader(1_001, false);
        assert_eq!(wait, RETRY_MIN + ms(1_500));
        assert_eq!(large.dial_deadline(3), ms(2_702));
        assert_eq!(large.idle_timeout(ms(0), ms(1)), ms(3_006));
        assert_eq!(large.idle_timeout(ms(2_002), ms(1)), ms(1_004));
        assert_eq!(after_losing_the_leader(1_001, true).1, RETRY_MIN);
    }

    #[test]
    fn the_nodes_back_off_from_a_leader_that_is_too_busy() {
        let managers = [1, 2, 3].map(manager);
        let (mut search, _) = after_losing_the_leader(1_000, false);
        let waits = [10, 20, 30, 40].map(|second| {
            let now = Duration::from_secs(second);
            search.begin(&managers[1..2], now);
            let wait = search.end(Outcome::Redirected(Some(manager(3))), now);
            assert_eq!(wait, Duration::ZERO);
            assert_eq!(search.begin(&managers, now), Some(manager(3)));
            search.end(Outcome::Unreachable, now + ms(2_700)) - RETRY_MIN
        });
        assert_eq!(waits, [3, 6, 8, 8].map(|per_node| ms(999 * per_node)));
    }

    #[test]
    fn a_large_cluster_does_not_dial_the_dead_leader_while_it_reconnects() {
        let managers = [1, 2, 3].map(manager);
        let (mut search, _) = after_losing_the_leader(1_000, false);
        for second in 1..5 {
            let now = Duration::from_secs(second);
            assert_ne!(search.begin(&managers, now), Some(manager(1)));
            search.end(Outcome::Redirected(None), now);
        }
    }
}
