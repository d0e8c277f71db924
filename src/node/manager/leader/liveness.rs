//! Decides which nodes are alive, by combining their agent sessions with gossip.
//!
//! Gossip is relayed, and one member's claims about another are not signed, so gossip alone never
//! marks a node down. The node's session, which the leader observes directly, must be silent too. A
//! node that cannot reach the leader, but still reaches its gossip neighbours, gets a longer
//! timeout.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarmr_net::membership::{Absence, View};
use swarmr_net::{gossip, tick};
use swarmr_spec::{ClusterSpec, Nanos, NodeId};
use swarmr_state::State;
use swarmr_state::command::{NodeObservation, Op};
use swarmr_state::objects::fence::FENCED_AFTER;
use swarmr_state::objects::node::{Node, NodeDescription, NodeState, NodeStatus};
use tokio::sync::watch;
use tokio::time::Instant;

/// Interval between checks while any node is in doubt, and the minimum interval otherwise.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Interval between checks while no node is in doubt. Gossip's reports are checked at once, and
/// without one a node must be silent for `NO_SESSION_TIMEOUT`, so this delays no verdict.
const SETTLED_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long a node's session must be silent before the leader believes gossip's report that the
/// node has failed. Agents send a heartbeat every 500 ms, or after 600 ms if the leader's is late.
/// Gossip needs longer than this to report a failure by itself.
const MISSED_AFTER: Duration = Duration::from_millis(850);
/// The time that live agents need to connect to a new leader. Replaces `MISSED_AFTER` for a node
/// that has sent no message in this term.
const CONNECT_WITHIN: Duration = Duration::from_millis(500);
/// How long the previous leader is assumed to have been silent when this one is elected.
const UNRESPONSIVE_BEFORE_ELECTION: Duration = Duration::from_millis(300);
/// A node that has sent no heartbeat for this long is no longer counted as healthy.
const UNRESPONSIVE_AFTER: Duration = Duration::from_millis(1_000);
/// A node is down when neither the leader nor the node's gossip neighbours have had a message from
/// it for this long. If its host is known to be running, it is only marked unreachable. A missing
/// session alone is not enough: with packet loss, agents need seconds to find a new leader.
const DOWN_AFTER: Duration = Duration::from_secs(5);
/// How long a node has already been silent when its neighbours first suspect it.
const UNRESPONSIVE_BEFORE_SUSPICION: Duration = Duration::from_secs(1);
/// A node without a session is down after this long, even if its neighbours still reach it.
const NO_SESSION_TIMEOUT: Duration = Duration::from_secs(20);
/// A new leader counts as admitting nodes for this long after a node's first message. Until then, a
/// node that its neighbours still reach may just be waiting for its turn.
const ADMISSION_PAUSE: Duration = Duration::from_secs(10);
/// First messages that come this late in a term no longer count for that.
const ADMISSION_MAX: Duration = Duration::from_secs(120);

/// The liveness of each node, as observed in this term.
#[derive(Debug)]
pub(crate) struct Liveness {
    /// The gossip view of the leader's own node.
    view: watch::Receiver<Arc<View>>,
    /// The time of the last check, or the start of the term. A node that is not in `nodes` yet has
    /// joined since then.
    last_check: Instant,
    next_check: Instant,
    /// Whether the last check found every node either healthy, or down and fenced.
    is_settled: bool,
    started: Instant,
    admitting_until: Instant,
    nodes: BTreeMap<NodeId, NodeLiveness>,
}

#[derive(Debug)]
struct NodeLiveness {
    /// When the node's last message arrived. If there was none, the time since which this leader
    /// could have received one.
    heard: Instant,
    /// Whether the node has sent a message in this term.
    has_contact: bool,
    /// When this leader learned that the node's neighbours suspect it.
    missed_since: Option<Instant>,
    updates: Option<(Option<String>, NodeDescription)>,
    /// Set when this leader proposes to mark the node down or unreachable, whether or not that
    /// commits. Cleared once a change back to `Ready` is committed.
    is_down_proposed: bool,
    /// Since when this leader has known that the node is down or unreachable.
    down_since: Option<Instant>,
}

impl Liveness {
    /// `former` is the previous leader, if it was replaced for being unresponsive.
    pub(crate) fn new(view: watch::Receiver<Arc<View>>, previous: Option<NodeId>) -> Self {
        let started = Instant::now();
        let silent = |node| {
            let known = NodeLiveness {
                heard: started
                    .checked_sub(UNRESPONSIVE_BEFORE_ELECTION)
                    .unwrap_or(started),
                has_contact: false,
                missed_since: None,
                updates: None,
                is_down_proposed: false,
                down_since: None,
            };
            (node, known)
        };
        Self {
            view,
            last_check: started,
            started,
            admitting_until: started,
            next_check: started,
            is_settled: false,
            nodes: previous.into_iter().map(silent).collect(),
        }
    }

    /// Returns when `check` is due, unless the gossip view changes first.
    pub(super) const fn next_check(&self) -> Instant {
        self.next_check
    }

    /// Brings the next check forward, because the state or a session has changed.
    pub(super) fn check_soon(&mut self) {
        self.next_check = self.next_check.min(self.last_check + CHECK_INTERVAL);
    }

    /// Waits until the gossip view changes.
    pub(super) async fn gossip_changed(&mut self) {
        if self.view.changed().await.is_err() {
            // This node is shutting down.
            std::future::pending::<()>().await;
        }
    }

    pub(super) fn heard(&mut self, node: NodeId) {
        self.record_contact_at(node, Instant::now());
    }

    pub(super) fn record_contact_at(&mut self, node: NodeId, at: Instant) {
        let known = self.known(node);
        known.heard = known.heard.max(at);
        let is_first = !std::mem::replace(&mut known.has_contact, true);
        if is_first && at < self.started + ADMISSION_MAX {
            self.admitting_until = self.admitting_until.max(at + ADMISSION_PAUSE);
        }
    }

    pub(super) fn record_description(
        &mut self,
        node: NodeId,
        addr: Option<String>,
        description: NodeDescription,
    ) {
        // A new description can arrive before the address from the session's first message is
        // committed, so keep that address.
        let updates = &mut self.known(node).updates;
        let pending = updates.take().and_then(|(addr, _)| addr);
        *updates = Some((addr.or(pending), description));
    }

    /// Records that these observations were committed.
    pub(super) fn taken(&mut self, updates: &[NodeObservation]) {
        for observation in updates {
            if matches!(observation.state, Some((NodeState::Ready, _))) {
                self.known(observation.node).is_down_proposed = false;
            }
        }
    }

    /// Returns whether this leader may extend the node's lease for strict services. Once the leader
    /// has proposed to mark the node down, it grants no lease until a change back to `Ready` is
    /// committed.
    pub(super) fn may_run(&mut self, node: &Node) -> bool {
        node.status.state == NodeState::Ready && !self.known(node.id).is_down_proposed
    }

    /// Returns a `NodeFenced` operation for each node that has been down for so long that it must
    /// have stopped its strict tasks. This leader measures the time itself, because managers'
    /// clocks may differ.
    pub(super) fn fenced(&mut self, state: &State) -> Vec<Op> {
        let mut fenced = Vec::new();
        for node in state.nodes() {
            let known = self.known(node.id);
            // An unreachable node gets no lease either.
            if node.responds() {
                known.down_since = None;
            } else if !node.status.fenced {
                let since = *known.down_since.get_or_insert_with(Instant::now);
                if since.elapsed() >= FENCED_AFTER.to_std() {
                    fenced.push(Op::NodeFenced {
                        node: node.id,
                        since: node.status.since,
                    });
                }
            }
        }
        fenced
    }

    /// Returns, for each node that `updates` declares down, the time since its last message.
    pub(super) fn unresponsive_times(
        &mut self,
        updates: &[NodeObservation],
    ) -> Vec<(NodeId, Nanos)> {
        let is_update = |why: &str| why == HOST_LOST || why == NodeStatus::HOST_RETURNED;
        let down = updates
            .iter()
            .filter(|it| matches!(&it.state, Some((NodeState::Down, why)) if !is_update(why)));
        down.map(|it| {
            let silence = self.known(it.node).heard.elapsed().as_nanos();
            (it.node, Nanos(i64::try_from(silence).unwrap_or(i64::MAX)))
        })
        .collect()
    }

    /// Requeues observations that were not committed.
    pub(super) fn requeue(&mut self, updates: Vec<NodeObservation>) {
        for observation in updates {
            if let Some(description) = observation.description {
                let known = self.known(observation.node);
                known.updates = known
                    .updates
                    .take()
                    .or(Some((observation.addr, description)));
            }
        }
    }

    /// Returns the node observations to commit. `status_message` gives the status message for a ready node.
    pub(super) fn check(
        &mut self,
        state: &State,
        status_message: impl Fn(NodeId) -> String,
    ) -> Vec<NodeObservation> {
        self.nodes.retain(|id, _| state.node(*id).is_some());
        let view = self.view.borrow_and_update().clone();
        let tolerated = state
            .cluster()
            .and_then(|cluster| cluster.spec.dispatcher.tolerated_silence())
            .map_or(Duration::ZERO, |silence| silence.to_std());
        let daemon_timeout = state
            .cluster()
            .map_or(ClusterSpec::DAEMON_TIMEOUT, |it| it.spec.daemon_timeout());
        let updates: Vec<NodeObservation> = state
            .nodes()
            .filter_map(|node| {
                let id = gossip::NodeId(node.id.bits());
                let absence = view.absent.get(&id).copied();
                // The grace period applies only while containers may still run, and a host that
                // announced its shutdown has stopped them.
                let is_live = view.live_hosts.contains(&id) && !node.goes_down();
                let grace = is_live.then(|| daemon_timeout.to_std());
                let has_returned = view.returned_hosts.contains(&id);
                self.check_node(
                    node,
                    absence,
                    grace,
                    has_returned,
                    tolerated,
                    status_message(node.id),
                )
            })
            .collect();
        self.last_check = Instant::now();
        self.is_settled =
            updates.is_empty() && state.nodes().all(|node| self.is_node_settled(node));
        self.next_check = if self.is_settled {
            tick::after(SETTLED_CHECK_INTERVAL)
        } else {
            self.last_check + CHECK_INTERVAL
        };
        updates
    }

    /// Returns whether no timeout is about to change the node's status.
    fn is_node_settled(&self, node: &Node) -> bool {
        if node.status.state == NodeState::Down {
            // It comes back by opening a session.
            return node.status.fenced;
        }
        let is_healthy = |known: &NodeLiveness| {
            known.has_contact
                && known.missed_since.is_none()
                && known.heard.elapsed() < UNRESPONSIVE_AFTER
        };
        node.status.state == NodeState::Ready && self.nodes.get(&node.id).is_some_and(is_healthy)
    }

    fn check_node(
        &mut self,
        node: &Node,
        absence: Option<Absence>,
        grace: Option<Duration>,
        has_returned: bool,
        tolerated: Duration,
        status_message: String,
    ) -> Option<NodeObservation> {
        let is_admitting = Instant::now() < self.admitting_until;
        let known = self.known(node.id);
        let mut observation = NodeObservation {
            node: node.id,
            state: None,
            description: None,
            addr: None,
        };
        if let Some((addr, description)) = known.updates.take() {
            observation.addr = addr.filter(|addr| *addr != node.addr);
            let description = with_engine_facts(description, &node.description);
            // After a restore, tasks also wait for a list of volumes that has not changed.
            let is_news = description != node.description || node.has_unreported_volumes;
            observation.description = is_news.then_some(description);
        }
        known.missed_since = absence.and(known.missed_since.or_else(|| Some(Instant::now())));
        let missed_for = known.missed_since.map(|since| since.elapsed());
        let absence = absence.zip(missed_for);
        let silence = known.heard.elapsed();
        let verdict = with_grace(
            evaluate(silence, known.has_contact, absence),
            silence,
            grace,
        );
        // A host is probed only while gossip misses its daemon, and needs time to answer.
        let is_host_lost =
            grace.is_none() && !has_returned && missed_for.is_some_and(|it| it >= DOWN_AFTER);
        let current_state = node.status.state;
        observation.state = match verdict {
            _ if is_admitting && !known.has_contact && absence.is_none() => None,
            Verdict::Down(why) if current_state != NodeState::Down && silence >= tolerated => {
                known.is_down_proposed = true;
                // Other nodes can still use the tasks of a node that only the leader misses.
                let host_responds = grace.is_some() || (absence.is_none() && !node.goes_down());
                let why = if host_responds {
                    NodeStatus::DAEMON_DOWN
                } else {
                    why
                };
                Some((NodeState::Down, why.to_owned()))
            }
            Verdict::Down(_) if is_host_lost && node.status.is_only_daemon_down() => {
                Some((NodeState::Down, HOST_LOST.to_owned()))
            }
            Verdict::Down(_) if has_returned && was_host_lost(node) => {
                Some((NodeState::Down, NodeStatus::HOST_RETURNED.to_owned()))
            }
            Verdict::Unreachable if current_state == NodeState::Ready && silence >= tolerated => {
                known.is_down_proposed = true;
                Some((NodeState::Unknown, NodeStatus::UNREACHABLE.to_owned()))
            }
            // A node that has left never becomes ready again: its messages were sent before it
            // left.
            Verdict::Ready
                if (current_state != NodeState::Ready
                    || known.is_down_proposed
                    || node.status.message != status_message)
                    && !node.status.has_left() =>
            {
                Some((NodeState::Ready, status_message))
            }
            Verdict::Down(_) | Verdict::Unreachable | Verdict::Ready | Verdict::Unsure => None,
        };
        let has_change = observation.state.is_some()
            || observation.description.is_some()
            || observation.addr.is_some();
        has_change.then_some(observation)
    }

    fn known(&mut self, node: NodeId) -> &mut NodeLiveness {
        // The last check may be seconds old, but a new node brings the next one forward.
        let last_check = (!self.is_settled).then_some(self.last_check);
        self.nodes.entry(node).or_insert_with(|| NodeLiveness {
            heard: last_check.unwrap_or_else(Instant::now),
            has_contact: false,
            missed_since: None,
            updates: None,
            is_down_proposed: false,
            down_since: None,
        })
    }
}

/// Completes the description of a daemon that has not reached its engine since it started. Without
/// the recorded platform, resources and labels, the planner would evict the node's running tasks.
fn with_engine_facts(mut reported: NodeDescription, recorded: &NodeDescription) -> NodeDescription {
    let has_reached_engine = !reported.os.is_empty() || reported.nano_cpus != 0;
    if has_reached_engine {
        return reported;
    }
    let recorded = recorded.clone();
    // A daemon needs a few seconds to find out that an outage continues.
    let outage = &mut reported.condition.engine_outage;
    *outage = outage.take().or(recorded.condition.engine_outage);
    NodeDescription {
        architecture: recorded.architecture,
        os: recorded.os,
        nano_cpus: recorded.nano_cpus,
        memory_bytes: recorded.memory_bytes,
        engine_version: recorded.engine_version,
        engine_labels: recorded.engine_labels,
        plugins: recorded.plugins,
        generic_resources: recorded.generic_resources,
        devices: recorded.devices,
        engine_dns: recorded.engine_dns,
        ..reported
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Ready,
    /// Silent for too long to be ready, but not long enough to be down.
    Unsure,
    /// The host is running, but its daemon does not respond.
    Unreachable,
    Down(&'static str),
}

/// Turns `Down` into `Unreachable` while `silence` is shorter than `grace`. `grace` is set if the
/// host is known to be running.
fn with_grace(verdict: Verdict, silence: Duration, grace: Option<Duration>) -> Verdict {
    match verdict {
        Verdict::Down(_) if grace.is_some_and(|grace| silence < grace) => Verdict::Unreachable,
        other => other,
    }
}

/// Decides from its silence whether a node is ready or down. `silence` counts from the node's last
/// message, or from the start of the term if it has sent none (`has_contact` is false). `absence` is
/// gossip's report that the node is missing, with the age of that report.
fn evaluate(silence: Duration, has_contact: bool, absence: Option<(Absence, Duration)>) -> Verdict {
    let missed = silence
        >= if has_contact {
            MISSED_AFTER
        } else {
            CONNECT_WITHIN
        };
    match absence.map(|(absence, _)| absence) {
        Some(Absence::Silent) if missed => {
            return Verdict::Down(HOST_SILENT);
        }
        // Its neighbours already waited out the grace period before this leader was elected.
        Some(Absence::Unresponsive) if missed && !has_contact => {
            return Verdict::Down(HEARTBEAT_FAILURE);
        }
        _ => {}
    }
    let missed_by_all = absence.map_or(Duration::ZERO, |(_, age)| {
        silence.min(age + UNRESPONSIVE_BEFORE_SUSPICION)
    });
    if missed_by_all >= DOWN_AFTER || silence >= NO_SESSION_TIMEOUT {
        return Verdict::Down(HEARTBEAT_FAILURE);
    }
    if has_contact && silence < UNRESPONSIVE_AFTER {
        Verdict::Ready
    } else {
        Verdict::Unsure
    }
}

/// Returns whether a node is down because its host fell silent without announcing a shutdown.
fn was_host_lost(node: &Node) -> bool {
    [HOST_SILENT, HEARTBEAT_FAILURE, HOST_LOST].contains(&node.status.message.as_str())
        && !node.was_shut_down()
}

const HOST_SILENT: &str = "no response from the node or its kernel";
const HEARTBEAT_FAILURE: &str = "heartbeat failure";
/// The message of a node that was already down when its host failed.
const HOST_LOST: &str = "heartbeat failure; its host no longer responds";

#[cfg(test)]
mod tests {
    use swarmr_spec::{Role, Timestamp};
    use swarmr_state::Command;
    use swarmr_state::testing::{add_node, begun_by};

    use super::*;

    fn verdict(milliseconds: u64, has_contact: bool, absence: Option<Absence>) -> Verdict {
        let silence = Duration::from_millis(milliseconds);
        evaluate(silence, has_contact, absence.map(|it| (it, silence)))
    }

    #[test]
    fn unresponsive_time_starts_no_earlier_than_the_join() {
        let mut liveness = Liveness::new(watch::channel(Arc::default()).1, None);
        liveness.last_check -= NO_SESSION_TIMEOUT;
        let without_it = Instant::now();
        liveness.check(&State::default(), |_| String::new());
        assert!(liveness.known(NodeId::from_bits(1)).heard >= without_it);
    }

    #[tokio::test(start_paused = true)]
    async fn checks_are_frequent_only_while_a_node_is_in_doubt() {
        let node = NodeId::from_bits(1);
        let mut state = State::default();
        let init = Op::InitCluster(Box::new(begun_by(add_node(1, Role::Manager))));
        state.apply(1, Command::new(Timestamp(1), init));
        let (gossip, view) = watch::channel(Arc::default());
        let mut liveness = Liveness::new(view, None);
        liveness.heard(node);
        let observations = liveness.check(&state, |_| String::new());
        state.apply(
            2,
            Command::new(Timestamp(2), Op::ObserveNodes(observations)),
        );
        let pause_after_check = |liveness: &mut Liveness| {
            assert_eq!(liveness.check(&state, |_| String::new()), []);
            liveness.next_check() - Instant::now()
        };

        assert!(pause_after_check(&mut liveness) > SETTLED_CHECK_INTERVAL - tick::PERIOD);
        liveness.check_soon();
        assert_eq!(liveness.next_check(), Instant::now() + CHECK_INTERVAL);

        let mut suspected = View::default();
        let id = gossip::NodeId(node.bits());
        suspected.absent.insert(id, Absence::Suspected);
        gossip.send_replace(Arc::new(suspected));
        assert_eq!(pause_after_check(&mut liveness), CHECK_INTERVAL);

        gossip.send_replace(Arc::default());
        tokio::time::advance(UNRESPONSIVE_AFTER).await;
        assert_eq!(pause_after_check(&mut liveness), CHECK_INTERVAL);
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_is_not_down_while_a_new_leader_still_admits_others() {
        let mut state = State::default();
        let init = Op::InitCluster(Box::new(begun_by(add_node(1, Role::Manager))));
        state.apply(1, Command::new(Timestamp(1), init));
        let add = Op::AddNode(Box::new(add_node(2, Role::Worker)));
        state.apply(2, Command::new(Timestamp(2), add));
        let mut liveness = Liveness::new(watch::channel(Arc::default()).1, None);
        let declared_down = |liveness: &mut Liveness| -> Vec<NodeId> {
            let observations = liveness.check(&state, |_| String::new()).into_iter();
            let down = observations.filter(|it| matches!(it.state, Some((NodeState::Down, _))));
            down.map(|it| it.node).collect()
        };
        assert_eq!(declared_down(&mut liveness), []);
        tokio::time::advance(NO_SESSION_TIMEOUT).await;
        liveness.heard(NodeId::from_bits(1));
        assert_eq!(declared_down(&mut liveness), []);
        tokio::time::advance(ADMISSION_PAUSE).await;
        liveness.heard(NodeId::from_bits(1));
        assert_eq!(declared_down(&mut liveness), [NodeId::from_bits(2)]);
    }

    #[test]
    fn engine_facts_change_only_when_the_engine_reports_them() {
        let with_cpus = |nano_cpus| NodeDescription {
            os: "linux".to_owned(),
            nano_cpus,
            ..NodeDescription::default()
        };
        let restarted = NodeDescription {
            start: 2,
            ..NodeDescription::default()
        };
        let expected = NodeDescription {
            start: 2,
            ..with_cpus(4)
        };
        assert_eq!(with_engine_facts(restarted, &with_cpus(4)), expected);
        assert_eq!(with_engine_facts(with_cpus(2), &with_cpus(4)), with_cpus(2));
    }

    #[test]
    fn gossip_alone_takes_no_node_down() {
        for absence in [Absence::Suspected, Absence::Silent, Absence::Unresponsive] {
            assert_eq!(verdict(300, true, Some(absence)), Verdict::Ready);
            assert_eq!(verdict(300, false, Some(absence)), Verdict::Unsure);
        }
    }

    #[test]
    fn powered_off_node_is_down_once_gossip_confirms_it() {
        let silent = Some(Absence::Silent);
        assert_eq!(verdict(700, true, silent), Verdict::Ready);
        // Gossip's fastest report: 1,050 ms of silence and 320 ms of probes, less one heartbeat.
        assert!(matches!(verdict(870, true, silent), Verdict::Down(_)));
        assert!(matches!(verdict(600, false, silent), Verdict::Down(_)));
    }

    #[test]
    fn a_node_whose_host_is_not_known_to_run_has_five_seconds() {
        for absence in [Absence::Suspected, Absence::Unresponsive] {
            assert_eq!(verdict(4_900, true, Some(absence)), Verdict::Unsure);
            assert!(matches!(
                verdict(5_000, true, Some(absence)),
                Verdict::Down(_)
            ));
        }
        let known_before = verdict(600, false, Some(Absence::Unresponsive));
        assert!(matches!(known_before, Verdict::Down(_)));
    }

    #[test]
    fn a_stopped_daemon_on_a_live_host_has_the_daemon_timeout() {
        let grace = Some(ClusterSpec::DAEMON_TIMEOUT.to_std());
        let after = |milliseconds| {
            let plain = verdict(milliseconds, true, Some(Absence::Unresponsive));
            with_grace(plain, Duration::from_millis(milliseconds), grace)
        };
        assert_eq!(after(4_900), Verdict::Unsure);
        assert_eq!(after(5_000), Verdict::Unreachable);
        assert_eq!(after(59_900), Verdict::Unreachable);
        assert!(matches!(after(60_000), Verdict::Down(_)));
    }

    #[test]
    fn brief_suspicion_does_not_mark_a_node_without_session_down() {
        let moment = Duration::from_millis(10);
        for has_contact in [true, false] {
            let silence = Duration::from_secs(7);
            let verdict = evaluate(silence, has_contact, Some((Absence::Suspected, moment)));
            assert_eq!(verdict, Verdict::Unsure);
        }
    }

    #[test]
    fn node_unreachable_only_from_the_leader_gets_a_longer_timeout() {
        assert_eq!(verdict(19_000, true, None), Verdict::Unsure);
        assert!(matches!(verdict(20_000, true, None), Verdict::Down(_)));
    }

    /// Returns, after each of these views in turn, whether the tasks of a node without a session
    /// keep their traffic.
    async fn keeps_traffic(views: Vec<View>) -> Vec<bool> {
        let node = NodeId::from_bits(1);
        let mut state = State::default();
        let init = Op::InitCluster(Box::new(begun_by(add_node(1, Role::Manager))));
        state.apply(1, Command::new(Timestamp(1), init));
        let (gossip, view) = watch::channel(Arc::default());
        let mut liveness = Liveness::new(view, None);
        liveness.heard(node);
        let mut results = Vec::new();
        for (index, view) in (2..).zip(views) {
            gossip.send_replace(Arc::new(view));
            tokio::time::advance(NO_SESSION_TIMEOUT).await;
            let op = Op::ObserveNodes(liveness.check(&state, |_| String::new()));
            state.apply(index, Command::new(Timestamp(2), op));
            results.push(state.node(node).unwrap().status.is_only_daemon_down());
        }
        results
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_only_the_leader_misses_keeps_its_traffic() {
        assert_eq!(keeps_traffic(vec![View::default()]).await, [true]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_host_that_returns_without_its_daemon_regains_its_traffic() {
        let id = gossip::NodeId(NodeId::from_bits(1).bits());
        let responds = [false, true, true, false, true];
        let views = responds.map(|has_returned| {
            let mut view = View::default();
            view.absent.insert(id, Absence::Silent);
            view.returned_hosts.extend(has_returned.then_some(id));
            view
        });
        assert_eq!(keeps_traffic(views.to_vec()).await, responds);
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_is_down_shows_whether_its_host_responds() {
        let node = NodeId::from_bits(1);
        let id = gossip::NodeId(node.bits());
        let mut state = State::default();
        let init = Op::InitCluster(Box::new(begun_by(add_node(1, Role::Manager))));
        state.apply(1, Command::new(Timestamp(1), init));
        let (gossip, view) = watch::channel(Arc::default());
        let mut liveness = Liveness::new(view, None);
        liveness.heard(node);
        for (index, is_live) in [(2, true), (3, false)] {
            let mut view = View::default();
            view.absent.insert(id, Absence::Unresponsive);
            view.live_hosts.extend(is_live.then_some(id));
            gossip.send_replace(Arc::new(view));
            tokio::time::advance(ClusterSpec::DAEMON_TIMEOUT.to_std()).await;
            let observations = liveness.check(&state, |_| String::new());
            let silences = liveness.unresponsive_times(&observations);
            assert_eq!(silences.len(), usize::from(is_live));
            state.apply(
                index,
                Command::new(Timestamp(2), Op::ObserveNodes(observations)),
            );
            let status = &state.node(node).unwrap().status;
            assert_eq!(status.state, NodeState::Down);
            assert_eq!(status.is_only_daemon_down(), is_live);
        }
    }
}
