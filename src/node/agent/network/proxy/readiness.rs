//! Keeps this node's score current, for the proxy and for keepalived. Each compares it with those of
//! other nodes, so a fault that all nodes share makes none of them withdraw.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use swarmr_net::probe::{DISCARD_PORT, Echo};
use swarmr_proxy::process::Status;
use swarmr_spec::{NetworkId, NodeId};
use swarmr_state::assignment::{Assignment, Stamp};
use swarmr_state::objects::node::NodeDescription;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::configurator::Configurator;
use super::score::{Dependencies, Probes, Score};
use super::{Submitter, Tracker};
use crate::network::gossip_health::Exclusions;
use crate::network::health::Barrier;
use crate::network_driver::NetworkDriver;

/// Exists once the node has applied an assignment since its host started. A restarted daemon thus
/// leaves the node ready while it verifies its networks.
const STARTED_FILE: &str = "started";
/// Gossip and VRRP together take up to 2.4 s of the three in which an address must move. The regular
/// probes of the overlays would take several more.
const PROBE_DEADLINE: Duration = Duration::from_millis(300);
/// When doubt arises, the score rises after this long already, so that VRRP's timer runs during the
/// probes. A later answer reverts that before an address moves.
const EARLY_DEADLINE: Duration = Duration::from_millis(50);
const PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// Longer than an election, and shorter than the time after which the leader replaces the node's tasks.
const OUTDATED_AFTER: Duration = Duration::from_secs(15);
/// The new leader of a large cluster may be too busy to answer for this much longer.
const OUTDATED_AFTER_PER_NODE: Duration = Duration::from_millis(100);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Phase {
    #[default]
    Starting,
    Unbound,
    Serving,
    ShuttingDown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Verdict {
    pub(crate) phase: Phase,
    pub(crate) score: Score,
    /// Whether the host's firewall blocks a port of the routes.
    pub(crate) blocks_routes: bool,
    /// Whether to assume that other nodes are better targets, if most of them cannot be asked.
    pub(super) presumes_better_nodes: bool,
}

impl Verdict {
    /// The text names nothing of the cluster, because the endpoint has no authentication.
    pub(super) const fn unready_reason(self) -> Option<&'static str> {
        match self.phase {
            Phase::Serving => None,
            Phase::Starting => Some("the node is starting"),
            Phase::ShuttingDown => Some("the host is shutting down"),
            Phase::Unbound => Some("the proxy does not listen on the ports of the routes"),
        }
    }
}

/// What the network reconciler has found in the newest assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Findings {
    /// Whether the networks of the routes and published ports are installed.
    has_networks: bool,
    are_enough_ready: bool,
    dependencies: Dependencies,
}

impl Findings {
    /// Returns `None` if the cluster has neither a readiness port nor a floating IP address.
    pub(super) fn of(
        assignment: &Assignment,
        exclusions: &Exclusions,
        in_force: &BTreeSet<NetworkId>,
        broken: &BTreeMap<NetworkId, String>,
    ) -> Option<Self> {
        let entry_point = &assignment.routing.entry_point;
        if entry_point.ready_port.is_none() && entry_point.floating_ips.is_empty() {
            return None;
        }
        let routed = assignment.routing.routes.iter().map(|it| it.network);
        let published = assignment.published.iter().map(|it| it.network);
        let needed = BTreeSet::from_iter(routed.chain(published));
        let mut networks = assignment.networks.iter().map(|it| it.id);
        let broken = broken.keys().copied().filter(|id| needed.contains(id));
        Some(Self {
            are_enough_ready: entry_point.are_enough_ready,
            has_networks: networks.all(|id| in_force.contains(&id) || !needed.contains(&id)),
            dependencies: Dependencies::of(assignment, exclusions, broken.collect()),
        })
    }
}

pub(crate) struct ReadinessMonitor {
    configurator: Option<Arc<Configurator>>,
    driver: Arc<dyn NetworkDriver>,
    assignment: watch::Receiver<Option<Arc<Assignment>>>,
    findings: watch::Receiver<Option<Arc<Findings>>>,
    applied: watch::Receiver<Stamp>,
    proxy: watch::Receiver<Status>,
    /// Cleared by a reboot.
    directory: Option<PathBuf>,
    has_started: bool,
    /// The time since the last session in which a majority of the managers has gossiped. A lost
    /// quorum thus changes no score, and moves no address.
    without_leader: Duration,
    pub(crate) has_session: watch::Sender<bool>,
    pub(crate) absent_daemons: watch::Sender<BTreeSet<NodeId>>,
    pub(crate) is_shutting_down: watch::Sender<bool>,
    pub(crate) barriers: watch::Sender<BTreeSet<Barrier>>,
    pub(crate) verdict: watch::Sender<Verdict>,
}

impl ReadinessMonitor {
    /// Must be called before the first assignment is submitted.
    pub(crate) fn new(
        submitter: &Submitter,
        tracker: &Tracker,
        driver: Arc<dyn NetworkDriver>,
        assignment: watch::Receiver<Option<Arc<Assignment>>>,
        directory: Option<&Path>,
    ) -> Self {
        let monitor = Self {
            configurator: submitter.configurator.clone(),
            driver,
            assignment,
            findings: submitter.findings.subscribe(),
            applied: tracker.applied.subscribe(),
            proxy: tracker.proxy.clone(),
            directory: directory.map(Path::to_owned),
            has_started: directory.is_some_and(|it| it.join(STARTED_FILE).exists()),
            without_leader: Duration::ZERO,
            has_session: watch::Sender::new(false),
            absent_daemons: watch::Sender::default(),
            is_shutting_down: watch::Sender::new(false),
            barriers: watch::Sender::default(),
            verdict: watch::Sender::default(),
        };
        if monitor.has_started {
            monitor.publish(Verdict {
                phase: Phase::Serving,
                ..Verdict::default()
            });
        }
        monitor
    }

    pub(crate) async fn run(mut self, description: watch::Sender<NodeDescription>) {
        let mut has_session = self.has_session.subscribe();
        let mut absent_daemons = self.absent_daemons.subscribe();
        let mut is_shutting_down = self.is_shutting_down.subscribe();
        let mut barriers = self.barriers.subscribe();
        let mut was_doubtful = false;
        loop {
            let began_at = Instant::now();
            let findings = self.findings.borrow_and_update().clone();
            let Some(findings) = findings else {
                report(&description, None);
                match self.findings.changed().await {
                    Ok(()) => continue,
                    Err(_) => return,
                }
            };
            barriers.mark_unchanged();
            let absent = absent_daemons.borrow_and_update().clone();
            let is_connected = *has_session.borrow_and_update();
            let awaits_leader = !is_connected && findings.dependencies.has_managers(&absent);
            if is_connected {
                self.without_leader = Duration::ZERO;
            }
            let unanswered = findings.dependencies.probes(&absent);
            let is_doubt_new = !std::mem::replace(&mut was_doubtful, !unanswered.is_empty());
            let assignment = self.assignment.borrow().clone();
            let probing = probe(self.driver.clone(), assignment, unanswered.clone());
            let mut probing = std::pin::pin!(probing);
            let probes = match timeout(EARLY_DEADLINE, &mut probing).await {
                Ok(probes) => probes,
                Err(_) => {
                    if is_doubt_new {
                        self.update(&findings, &absent, &unanswered);
                    }
                    probing.await
                }
            };
            let verdict = self.update(&findings, &absent, &probes);
            report(&description, Some(verdict));
            tokio::select! {
                Ok(()) = self.findings.changed() => {}
                Ok(()) = self.applied.changed() => {}
                Ok(()) = self.proxy.changed() => {}
                Ok(()) = has_session.changed() => {}
                Ok(()) = absent_daemons.changed() => {}
                Ok(()) = is_shutting_down.changed() => {}
                Ok(()) = barriers.changed() => {}
                () = sleep(PROBE_INTERVAL), if was_doubtful || awaits_leader => {}
                else => return,
            }
            if awaits_leader {
                self.without_leader += began_at.elapsed();
            }
        }
    }

    /// Publishes the verdict, and returns it.
    fn update(
        &mut self,
        findings: &Findings,
        absent: &BTreeSet<NodeId>,
        probes: &Probes,
    ) -> Verdict {
        let dependencies = &findings.dependencies;
        let nodes = u32::try_from(dependencies.members).unwrap_or(u32::MAX);
        let is_outdated = self.without_leader >= OUTDATED_AFTER + OUTDATED_AFTER_PER_NODE * nodes;
        let mut score = dependencies.score(absent, probes, is_outdated);
        let barriers = self.barriers.borrow().clone();
        if !barriers.is_empty() {
            score = score.behind_firewall();
        }
        // The leader's count covers a readiness port that admits only the load balancer.
        let are_enough_ready = findings.are_enough_ready
            && *self.has_session.borrow()
            && dependencies.has_managers(absent);
        let verdict = Verdict {
            phase: self.phase(findings),
            score,
            blocks_routes: barriers.contains(&Barrier::RoutePort),
            presumes_better_nodes: score.points > 0
                && (score.is_cut_off || score.is_stranded || are_enough_ready),
        };
        self.publish(verdict);
        verdict
    }

    fn phase(&mut self, findings: &Findings) -> Phase {
        if *self.is_shutting_down.borrow() {
            self.set_started(false);
            return Phase::ShuttingDown;
        }
        if findings.has_networks && *self.applied.borrow() != Stamp::default() {
            self.set_started(true);
        }
        if !self.has_started {
            Phase::Starting
        } else if self.proxy.borrow().is_unbound {
            Phase::Unbound
        } else {
            Phase::Serving
        }
    }

    fn set_started(&mut self, has_started: bool) {
        let is_changed = std::mem::replace(&mut self.has_started, has_started) != has_started;
        let Some(directory) = self.directory.as_ref().filter(|_| is_changed) else {
            return;
        };
        let file = directory.join(STARTED_FILE);
        let result = if has_started {
            fs::create_dir_all(directory).and_then(|()| fs::write(&file, ""))
        } else {
            fs::remove_file(&file)
        };
        if let Err(error) = result {
            tracing::warn!(%error, file = %file.display(), "cannot record this node's readiness");
        }
    }

    fn publish(&self, verdict: Verdict) {
        if *self.verdict.borrow() == verdict {
            return;
        }
        match verdict.unready_reason() {
            Some(reason) => tracing::info!(reason, "this node is not ready for requests"),
            None => tracing::info!(score = verdict.score.points, "this node serves requests"),
        }
        if let Some(configurator) = &self.configurator {
            configurator.set_verdict(verdict);
        }
        self.verdict.send_replace(verdict);
    }
}

/// Reports what the leader counts. Nodes of 0.3.0 compare themselves only through those counts.
fn report(description: &watch::Sender<NodeDescription>, verdict: Option<Verdict>) {
    let has_fault = verdict.is_some_and(|it| it.score.points > 0);
    let is_fully_ready = !has_fault && verdict.is_some_and(|it| it.phase == Phase::Serving);
    description.send_if_modified(|description| {
        let known = &mut description.condition;
        let before = (known.is_cut_off, known.is_fully_ready);
        known.is_cut_off = has_fault;
        known.is_fully_ready = is_fully_ready;
        before != (has_fault, is_fully_ready)
    });
}

async fn probe(
    driver: Arc<dyn NetworkDriver>,
    assignment: Option<Arc<Assignment>>,
    mut probes: Probes,
) -> Probes {
    let mut targets = Vec::new();
    let mut attempts = Vec::new();
    if let Some(assignment) = assignment.as_ref().filter(|_| !probes.is_empty()) {
        for network in &assignment.networks {
            for peer in &network.peers {
                if probes.contains_key(&(network.id, peer.node)) {
                    targets.push((network.id, peer.node));
                    attempts.push(answers(driver.clone(), peer.gateway));
                }
            }
        }
    }
    let results = join_all(attempts).await;
    probes.extend(targets.into_iter().zip(results));
    probes
}

/// Sends an echo request and a SYN, so that one lost packet does not count.
async fn answers(driver: Arc<dyn NetworkDriver>, gateway: Ipv4Addr) -> bool {
    let request = [Echo {
        to: gateway,
        bytes: 64,
    }];
    let echo = timeout(PROBE_DEADLINE, driver.echo(&request));
    let syn = timeout(
        PROBE_DEADLINE,
        driver.connect((gateway, DISCARD_PORT).into()),
    );
    let results = tokio::join!(echo, syn);
    match results {
        (Ok(Some(replied)), _) if replied.contains(&true) => true,
        (_, Ok(Some(Err(error)))) => error.kind() == ErrorKind::ConnectionRefused,
        // A driver that cannot probe reports no failure.
        (_, connected) => connected.is_ok(),
    }
}

#[cfg(test)]
mod tests {
    use swarmr_state::assignment::ManagerAddr;

    use super::super::config::tests::routed;
    use super::super::connect;
    use super::*;
    use crate::network_driver::FakeNetworkDriver;

    const MANAGER: NodeId = NodeId::from_bits(99);

    fn monitor(directory: Option<&Path>) -> (ReadinessMonitor, Submitter, Tracker) {
        let (submitter, tracker) = connect(None, watch::channel(Default::default()).1);
        let driver = Arc::new(FakeNetworkDriver::default());
        let assignment = watch::channel(None).1;
        let monitor = ReadinessMonitor::new(&submitter, &tracker, driver, assignment, directory);
        (monitor, submitter, tracker)
    }

    fn findings(are_installed: bool) -> Findings {
        let mut assignment = routed(&["shop.test=80"]);
        assignment.routing.entry_point.ready_port = Some(8099);
        assignment.managers = vec![ManagerAddr {
            node: MANAGER,
            addr: String::new(),
        }];
        let networks = assignment.networks.iter().filter(|_| are_installed);
        let installed = networks.map(|it| it.id).collect();
        let exclusions = Exclusions::default();
        Findings::of(&assignment, &exclusions, &installed, &BTreeMap::new()).unwrap()
    }

    #[test]
    fn a_restarted_daemon_is_ready_at_once_and_a_rebooted_host_is_not() {
        let directory = tempfile::tempdir().unwrap();
        let start = || monitor(Some(directory.path()));
        let (mut monitor, _submitter, tracker) = start();
        assert_eq!(monitor.phase(&findings(true)), Phase::Starting);
        tracker.applied.send_replace(Stamp {
            term: 1,
            revision: 1,
        });
        assert_eq!(monitor.phase(&findings(false)), Phase::Starting);
        assert_eq!(monitor.phase(&findings(true)), Phase::Serving);
        assert_eq!(start().0.verdict.borrow().phase, Phase::Serving);
        monitor.set_started(false);
        assert_eq!(start().0.verdict.borrow().phase, Phase::Starting);
    }

    #[tokio::test(start_paused = true)]
    async fn a_firewall_that_keeps_clients_out_adds_two_points() {
        let (monitor, submitter, _tracker) = monitor(None);
        monitor.has_session.send_replace(true);
        let verdict = monitor.verdict.subscribe();
        let found = Arc::new(findings(true));
        submitter.findings.send_replace(Some(found));
        let barriers = monitor.barriers.clone();
        let running = tokio::spawn(monitor.run(watch::Sender::default()));
        for (barrier, expected) in [
            (Some(Barrier::Forwarding), (2, false)),
            (None, (0, false)),
            (Some(Barrier::RoutePort), (2, true)),
        ] {
            barriers.send_replace(barrier.into_iter().collect());
            sleep(PROBE_INTERVAL).await;
            let verdict = *verdict.borrow();
            assert_eq!((verdict.score.points, verdict.blocks_routes), expected);
        }
        running.abort();
    }

    #[tokio::test(start_paused = true)]
    async fn time_without_a_session_counts_only_while_the_managers_gossip() {
        let (monitor, submitter, _tracker) = monitor(None);
        let has_session = monitor.has_session.clone();
        let absent = monitor.absent_daemons.clone();
        let verdict = monitor.verdict.subscribe();
        let points_after = async |time| {
            sleep(time).await;
            verdict.borrow().score.points
        };
        absent.send_replace([MANAGER].into());
        let found = Arc::new(findings(true));
        submitter.findings.send_replace(Some(found));
        let running = tokio::spawn(monitor.run(watch::Sender::default()));
        assert_eq!(points_after(4 * OUTDATED_AFTER).await, 0);
        absent.send_replace(BTreeSet::new());
        assert_eq!(points_after(OUTDATED_AFTER / 2).await, 0);
        assert_eq!(points_after(OUTDATED_AFTER).await, 1);
        has_session.send_replace(true);
        assert_eq!(points_after(PROBE_INTERVAL).await, 0);
        running.abort();
    }
}
