//! Decides whether this node should get requests, for the readiness endpoint and for floating IP
//! addresses. What affects all nodes alike leaves it ready, because they would withdraw together.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use swarmr_proxy::process::Status;
use swarmr_spec::NetworkId;
use swarmr_state::assignment::{Assignment, Stamp};
use swarmr_state::objects::node::NodeDescription;
use tokio::sync::watch;

use super::configurator::Configurator;
use super::cut_off::{Dependencies, Isolation};
use super::{Submitter, Tracker};
use crate::network::gossip_health::Exclusions;

/// Exists once the node has applied an assignment since its host started. A restarted daemon thus
/// leaves the node ready while it verifies its networks.
const STARTED_FILE: &str = "started";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Verdict {
    Ready,
    /// Ready, but a node that reaches all services should hold the floating addresses.
    Degraded,
    #[default]
    Starting,
    ShuttingDown,
    Unbound,
    CutOff,
    Outdated,
}

impl Verdict {
    /// The text names nothing of the cluster, because the endpoint has no authentication.
    pub(super) const fn unready_reason(self) -> Option<&'static str> {
        match self {
            Self::Ready | Self::Degraded => None,
            Self::Starting => Some("the node is starting"),
            Self::ShuttingDown => Some("the host is shutting down"),
            Self::Unbound => Some("the proxy does not listen on the ports of the routes"),
            Self::CutOff => Some("the node is cut off from the backends"),
            Self::Outdated => Some("the node is cut off from the leader"),
        }
    }
}

/// What the network reconciler has found in the newest assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Findings {
    /// Whether the networks of the routes and published ports are installed.
    has_networks: bool,
    /// What follows from those of them that are broken on this host.
    isolation: Isolation,
    are_all_cut_off: bool,
    are_enough_ready: bool,
    pub(super) dependencies: Dependencies,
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
        let isolation = match broken.keys().filter(|id| needed.contains(id)).count() {
            0 => Isolation::None,
            count if count < needed.len() => Isolation::Partial,
            _ => Isolation::CutOff,
        };
        Some(Self {
            isolation,
            are_all_cut_off: entry_point.are_all_cut_off,
            are_enough_ready: entry_point.are_enough_ready,
            has_networks: networks.all(|id| in_force.contains(&id) || !needed.contains(&id)),
            dependencies: Dependencies::of(assignment, exclusions),
        })
    }
}

/// Keeps the verdict current, and passes it to the proxy.
#[derive(Debug)]
pub(crate) struct ReadinessMonitor {
    configurator: Option<Arc<Configurator>>,
    findings: watch::Receiver<Option<Findings>>,
    applied: watch::Receiver<Stamp>,
    proxy: watch::Receiver<Status>,
    isolation: watch::Receiver<Isolation>,
    /// Cleared by a reboot.
    directory: Option<PathBuf>,
    has_started: bool,
    pub(crate) is_shutting_down: watch::Sender<bool>,
    pub(crate) verdict: watch::Sender<Verdict>,
}

impl ReadinessMonitor {
    /// Must be called before the first assignment is submitted.
    pub(crate) fn new(
        submitter: &Submitter,
        tracker: &Tracker,
        isolation: watch::Receiver<Isolation>,
        directory: Option<&Path>,
    ) -> Self {
        let monitor = Self {
            configurator: submitter.configurator.clone(),
            findings: submitter.findings.subscribe(),
            applied: tracker.applied.subscribe(),
            proxy: tracker.proxy.clone(),
            isolation,
            directory: directory.map(Path::to_owned),
            has_started: directory.is_some_and(|it| it.join(STARTED_FILE).exists()),
            is_shutting_down: watch::Sender::new(false),
            verdict: watch::Sender::default(),
        };
        if monitor.has_started {
            monitor.publish(Verdict::Ready);
        }
        monitor
    }

    pub(crate) async fn run(mut self, description: watch::Sender<NodeDescription>) {
        let mut is_shutting_down = self.is_shutting_down.subscribe();
        loop {
            let findings = self.findings.borrow_and_update().clone();
            if let Some(findings) = &findings {
                let verdict = if *is_shutting_down.borrow_and_update() {
                    self.set_started(false);
                    Verdict::ShuttingDown
                } else {
                    self.evaluate(findings)
                };
                self.publish(verdict);
            }
            let is_cut_off = findings
                .as_ref()
                .is_some_and(|it| self.isolation(it) == Isolation::CutOff);
            let is_used = findings.is_some();
            let is_fully_ready = is_used && *self.verdict.borrow() == Verdict::Ready;
            description.send_if_modified(|description| {
                let known = &mut description.condition;
                let before = (known.is_cut_off, known.is_fully_ready);
                known.is_cut_off = is_cut_off;
                known.is_fully_ready = is_fully_ready;
                before != (is_cut_off, is_fully_ready)
            });
            tokio::select! {
                Ok(()) = self.findings.changed() => {}
                Ok(()) = is_shutting_down.changed(), if is_used => {}
                Ok(()) = self.applied.changed(), if is_used => {}
                Ok(()) = self.proxy.changed(), if is_used => {}
                Ok(()) = self.isolation.changed(), if is_used => {}
                else => return,
            }
        }
    }

    fn evaluate(&mut self, findings: &Findings) -> Verdict {
        if findings.has_networks && *self.applied.borrow() != Stamp::default() {
            self.set_started(true);
        }
        if !self.has_started {
            Verdict::Starting
        } else if self.proxy.borrow().is_unbound {
            Verdict::Unbound
        } else {
            let can_serve =
                findings.dependencies.serves_locally && findings.isolation != Isolation::CutOff;
            match self.isolation(findings) {
                Isolation::None => Verdict::Ready,
                Isolation::Blocked if findings.are_enough_ready => Verdict::CutOff,
                Isolation::Outdated if findings.are_enough_ready => Verdict::Outdated,
                Isolation::Partial | Isolation::Blocked | Isolation::Outdated => Verdict::Degraded,
                Isolation::CutOff if findings.are_all_cut_off && can_serve => Verdict::Degraded,
                Isolation::CutOff => Verdict::CutOff,
            }
        }
    }

    fn isolation(&self, findings: &Findings) -> Isolation {
        findings.isolation.max(*self.isolation.borrow())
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
            None if verdict == Verdict::Degraded => {
                tracing::info!("this node is ready for requests, but cannot reach some service");
            }
            None => tracing::info!("this node is ready for requests"),
        }
        if let Some(configurator) = &self.configurator {
            configurator.set_verdict(verdict);
        }
        self.verdict.send_replace(verdict);
    }
}

#[cfg(test)]
mod tests {
    use super::super::config::tests::routed;
    use super::super::connect;
    use super::*;

    fn monitor(isolation: Isolation, directory: Option<&Path>) -> (ReadinessMonitor, Tracker) {
        let (submitter, tracker) = connect(None, watch::channel(Default::default()).1);
        let isolation = watch::channel(isolation).1;
        let monitor = ReadinessMonitor::new(&submitter, &tracker, isolation, directory);
        (monitor, tracker)
    }

    fn assignment() -> Assignment {
        let mut assignment = routed(&["shop.test=80"]);
        assignment.routing.entry_point.ready_port = Some(8099);
        assignment
    }

    fn findings(
        assignment: &Assignment,
        installed: &[NetworkId],
        broken: &[NetworkId],
    ) -> Findings {
        let installed = installed.iter().copied().collect();
        let broken = broken.iter().map(|id| (*id, String::new())).collect();
        Findings::of(assignment, &Exclusions::default(), &installed, &broken).unwrap()
    }

    /// Returns the verdict of a node that has started.
    fn verdict(isolation: Isolation, assignment: &Assignment, broken: &[NetworkId]) -> Verdict {
        let (mut monitor, _tracker) = monitor(isolation, None);
        monitor.set_started(true);
        monitor.evaluate(&findings(assignment, &[], broken))
    }

    #[test]
    fn a_node_withdraws_when_its_networks_break() {
        let mut assignment = assignment();
        assignment.published.clear();
        for (network, expected) in [
            (assignment.routing.routes[0].network, Verdict::CutOff),
            (NetworkId::from_bits(999), Verdict::Ready),
        ] {
            assert_eq!(verdict(Isolation::None, &assignment, &[network]), expected);
        }
    }

    #[test]
    fn a_restarted_daemon_is_ready_at_once_and_a_rebooted_host_is_not() {
        let directory = tempfile::tempdir().unwrap();
        let start = || monitor(Isolation::None, Some(directory.path()));
        let assignment = assignment();
        let networks = Vec::from_iter(assignment.networks.iter().map(|it| it.id));
        let installed = findings(&assignment, &networks, &[]);

        let (mut monitor, tracker) = start();
        assert_eq!(monitor.evaluate(&installed), Verdict::Starting);
        tracker.applied.send_replace(Stamp {
            term: 1,
            revision: 1,
        });
        let not_installed = findings(&assignment, &[], &[]);
        assert_eq!(monitor.evaluate(&not_installed), Verdict::Starting);
        assert_eq!(monitor.evaluate(&installed), Verdict::Ready);
        assert_eq!(*start().0.verdict.borrow(), Verdict::Ready);
        monitor.set_started(false);
        assert_eq!(*start().0.verdict.borrow(), Verdict::Starting);
    }

    #[test]
    fn a_node_without_a_route_or_the_leader_withdraws_only_while_others_are_fully_ready() {
        let mut assignment = assignment();
        for (isolation, are_enough_ready, expected) in [
            (Isolation::Blocked, true, Verdict::CutOff),
            (Isolation::Blocked, false, Verdict::Degraded),
            (Isolation::Outdated, true, Verdict::Outdated),
            (Isolation::Outdated, false, Verdict::Degraded),
        ] {
            assignment.routing.entry_point.are_enough_ready = are_enough_ready;
            assert_eq!(verdict(isolation, &assignment, &[]), expected);
        }
    }

    #[test]
    fn a_node_with_local_backends_stays_ready_if_all_are_cut_off() {
        let mut assignment = assignment();
        for (are_all_cut_off, expected) in [(false, Verdict::CutOff), (true, Verdict::Degraded)] {
            assignment.routing.entry_point.are_all_cut_off = are_all_cut_off;
            assert_eq!(verdict(Isolation::CutOff, &assignment, &[]), expected);
        }
    }
}
