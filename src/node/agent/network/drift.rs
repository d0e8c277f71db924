//! Detects and repairs drift in this node's networking: the engine's networks, the containers'
//! attachments, and the data path.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use swarmr_io::clock::timestamp;
use swarmr_net::datapath::{self, Part};
use swarmr_protocol::examination::{Drift, DriftReport, Repair};
use swarmr_runtime::{ContainerView, EngineNetwork, Phase, Runtime, RuntimeError};
use swarmr_spec::engine_network::engine_name;
use swarmr_spec::{ClusterId, NetworkId, TaskId};
use swarmr_state::assignment::{Assignment, DesiredPhase};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::conflicts::without_refused;
use super::engine_networks;
use super::health::PROBED_NODES;
use super::health::probes::Prober;
use super::progress::Signals;
use crate::network_driver::NetworkDriver;
use crate::task::pod::owns_network;

/// How long repairs may take before the remaining drift is reported.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(10);
/// Deadline for all probes of peers and published ports together.
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between checks during a repair.
const RECHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The dependencies of a drift check.
pub(crate) struct DriftChecker {
    pub(crate) cluster: ClusterId,
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) driver: Arc<dyn NetworkDriver>,
    pub(crate) assignment: watch::Receiver<Option<Arc<Assignment>>>,
    pub(crate) signals: Arc<Signals>,
    pub(crate) prober: Arc<Prober>,
}

impl fmt::Debug for DriftChecker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DriftChecker").finish_non_exhaustive()
    }
}

/// The result of one comparison with the desired state.
#[derive(Default)]
struct CheckResult {
    drift: Vec<Drift>,
    mended: Vec<Repair>,
    problems: Vec<String>,
    encryption: String,
}

impl DriftChecker {
    /// Checks for drift, and repairs it if `repair` is set.
    pub(crate) async fn examine(&self, repair: bool) -> DriftReport {
        let first = self.check().await;
        let last = if repair && is_repairable(&first.drift) {
            Some(self.repair().await)
        } else {
            None
        };
        let (mut remaining, problems) = match last {
            Some(last) => (last.drift, last.problems),
            None => (first.drift.clone(), first.problems),
        };
        let (mut failed, blocked) = tokio::join!(self.probe(), self.check_firewalls());
        failed.extend(blocked);
        failed.extend(self.disrupted_tasks());
        remaining.extend(failed.iter().cloned());
        DriftReport {
            found: first.drift.into_iter().chain(failed).collect(),
            remaining,
            mended: first.mended,
            encryption: first.encryption,
            problems,
        }
    }

    /// Returns the frozen and disconnected containers that the node reports. It repairs them in its
    /// own time.
    fn disrupted_tasks(&self) -> impl Iterator<Item = Drift> {
        self.prober.disrupted_tasks().into_iter().map(|what| Drift {
            part: Part::Container.to_string(),
            what,
        })
    }

    /// Tests the data path with real packets, and lists the networks that conflict with the host.
    /// The node cannot repair a failed probe or a conflict by itself.
    async fn probe(&self) -> Vec<Drift> {
        let peers = self.prober.probe_peers(self.prober.peer_targets());
        let probes = async { tokio::join!(peers, self.prober.probe_ports()) };
        let (peers, ports) = timeout(PROBE_TIMEOUT, probes).await.unwrap_or_else(|_| {
            let fault = "the probes timed out: many peers or ports are not responding";
            (Vec::new(), vec![fault.to_owned()])
        });
        let failed = peers.into_iter().map(|(_, fault)| fault).chain(ports);
        let progress = self.prober.progress.borrow();
        let refused = progress.refused.iter();
        let refused = refused.filter_map(|network| progress.problems.get(network).cloned());
        let all = refused.map(|what| ("host-network", what));
        all.chain(failed.map(|what| ("probe", what)))
            .map(|(part, what)| Drift {
                part: part.to_owned(),
                what,
            })
            .collect()
    }

    /// Finds the ports in use that this host's firewall blocks, and those of other nodes that it
    /// cannot reach.
    async fn check_firewalls(&self) -> Vec<Drift> {
        let Some(firewall) = self.driver.host_firewall().await else {
            return Vec::new();
        };
        let mut faults = self.prober.ports_in_use().blocked_by(&firewall);
        let remote = self.prober.remote_ports(PROBED_NODES);
        faults.extend(self.prober.probe_remote_ports(remote, &firewall).await);
        let part = Part::HostFirewall.to_string();
        faults
            .into_iter()
            .map(|what| Drift {
                part: part.clone(),
                what,
            })
            .collect()
    }

    /// Triggers a repair and waits for it. Returns the last comparison.
    async fn repair(&self) -> CheckResult {
        let end = Instant::now() + REPAIR_TIMEOUT;
        self.signals.repair_requested.notify_one();
        loop {
            tokio::time::sleep(RECHECK_INTERVAL).await;
            let check = self.check().await;
            let is_conclusive = check.problems.is_empty();
            if is_conclusive && !is_repairable(&check.drift) || Instant::now() >= end {
                return check;
            }
        }
    }

    async fn check(&self) -> CheckResult {
        let mut check = CheckResult::default();
        match self.driver.compare().await {
            Ok(comparison) => {
                check.drift = comparison.found.into_iter().map(drift).collect();
                check.mended = comparison.mended.into_iter().map(mended).collect();
                check.problems = comparison.problems;
                check.encryption = comparison
                    .carried
                    .map_or_else(String::new, |it| it.to_string());
            }
            Err(error) => check.problems.push(error.to_string()),
        }
        let assignment = self.assignment.borrow().clone();
        let refused = self.prober.progress.borrow().refused.clone();
        if let Some(assignment) = assignment
            .as_deref()
            .map(|it| without_refused(Cow::Borrowed(it), &refused))
            && let Err(error) = self.check_engine(&assignment, &mut check.drift).await
        {
            check.problems.push(error.to_string());
        }
        check
    }

    async fn check_engine(
        &self,
        assignment: &Assignment,
        found: &mut Vec<Drift>,
    ) -> Result<(), RuntimeError> {
        // Read first, because a removal may end while the engine's list is on its way.
        let tracked = self.prober.progress.borrow().tracked.clone();
        let networks = self.runtime.list_networks(self.cluster).await?;
        found.extend(network_drift(assignment, &tracked, &networks));
        let mut views = Vec::new();
        for container in self.runtime.list(self.cluster).await? {
            let (Some(task), true) = (container.task, container.running) else {
                continue;
            };
            // A container that has joined a sandbox has no addresses of its own.
            let view = self.runtime.inspect(&container.id).await?;
            if let Some(view) = view.filter(|it| owns_network(&it.labels)) {
                views.push((task, view));
            }
        }
        found.extend(container_drift(assignment, &views));
        Ok(())
    }
}

/// Returns whether the node can repair any of the drift.
///
/// Containers are attached when they are created, and reattaching one would disrupt its clients.
/// Only the operator can change the host's firewall, or repair its other faults.
fn is_repairable(found: &[Drift]) -> bool {
    let unrepairable =
        [Part::Container, Part::HostFirewall, Part::Host].map(|part| part.to_string());
    found
        .iter()
        .any(|drift| !unrepairable.contains(&drift.part))
}

fn drift(drift: datapath::Drift) -> Drift {
    Drift {
        part: drift.part.to_string(),
        what: drift.what,
    }
}

fn mended(mended: datapath::Repair) -> Repair {
    Repair {
        at: timestamp(mended.at),
        drift: drift(mended.drift),
    }
}

/// Finds engine networks that are missing or left over. A `tracked` network is not left over: it is
/// idle, or its removal has not failed yet.
fn network_drift(
    assignment: &Assignment,
    tracked: &BTreeSet<NetworkId>,
    found: &[EngineNetwork],
) -> Vec<Drift> {
    let part = Part::EngineNetwork.to_string();
    let existing: BTreeSet<NetworkId> = found.iter().filter_map(|it| it.network).collect();
    let expected = &engine_networks::ids(assignment) | tracked;
    let overlays = assignment
        .networks
        .iter()
        .map(|it| (it.id, it.name.as_str()));
    let local = assignment
        .local_networks
        .iter()
        .map(|it| (it.id, it.name()));
    let missing = overlays
        .chain(local)
        .filter(|(id, _)| !existing.contains(id))
        .map(|(_, name)| format!("create the engine's network for {name}"));
    let left_over = found
        .iter()
        .filter(|it| it.network.is_some_and(|id| !expected.contains(&id)))
        .map(|network| format!("remove the engine's network {}", network.name));
    let what = missing.chain(left_over);
    what.map(|what| Drift {
        part: part.clone(),
        what,
    })
    .collect()
}

/// Finds running containers whose addresses differ from those assigned to their tasks.
fn container_drift(assignment: &Assignment, found: &[(TaskId, ContainerView)]) -> Vec<Drift> {
    let mut drift = Vec::new();
    for (task, view) in found {
        let assigned = assignment.tasks.iter().find(|it| it.id == *task);
        let live =
            assigned.filter(|it| !matches!(it.want, DesiredPhase::Stopped | DesiredPhase::Removed));
        let (Some(assigned), Phase::Running(_)) = (live, &view.phase) else {
            continue;
        };
        for attachment in &assigned.attachments {
            let mut networks = assignment.networks.iter();
            let Some(network) = networks.find(|it| it.id == attachment.network) else {
                continue;
            };
            let name = engine_name(&network.name, network.id, network.internal);
            let actual = view.addresses.get(&name);
            if actual == Some(&attachment.address) {
                continue;
            }
            let actual = actual.map_or_else(|| "no address".to_owned(), ToString::to_string);
            drift.push(Drift {
                part: Part::Container.to_string(),
                what: format!(
                    "replace task {task}: its container {} has {actual} on {} instead of {}",
                    view.name, network.name, attachment.address
                ),
            });
        }
    }
    drift
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::net::Ipv4Addr;

    use swarmr_runtime::Health;

    use super::super::desired::tests::assignment;
    use super::*;

    #[test]
    fn engine_networks_are_compared_by_network_id() {
        let assignment = assignment();
        let network = |network, name: &str| EngineNetwork {
            id: "e".to_owned(),
            name: name.to_owned(),
            network,
        };
        let all = assignment.networks.iter();
        let mut existing: Vec<_> = all.map(|it| network(Some(it.id), "x")).collect();
        existing.push(network(None, "not ours"));
        assert_eq!(network_drift(&assignment, &BTreeSet::new(), &existing), []);
        existing[0] = network(Some(NetworkId::from_bits(77)), "old");
        let found = network_drift(&assignment, &BTreeSet::new(), &existing);
        let what: Vec<&str> = found.iter().map(|it| it.what.as_str()).collect();
        let name = &assignment.networks[0].name;
        let expected_create = format!("create the engine's network for {name}");
        assert_eq!(what, [&expected_create, "remove the engine's network old"]);
        assert!(is_repairable(&found));
    }

    #[test]
    fn container_with_another_address_is_reported() {
        let assignment = assignment();
        let live = |want| !matches!(want, DesiredPhase::Stopped | DesiredPhase::Removed);
        let mut tasks = assignment.tasks.iter().filter(|it| live(it.want));
        let task = tasks.find(|it| !it.attachments.is_empty()).unwrap();
        let attachment = &task.attachments[0];
        let mut networks = assignment.networks.iter();
        let network = networks.find(|it| it.id == attachment.network).unwrap();
        let name = engine_name(&network.name, network.id, network.internal);
        let view = |address, phase| ContainerView {
            id: "c".to_owned(),
            name: "web.1".to_owned(),
            labels: BTreeMap::new(),
            phase,
            pid: 1,
            addresses: BTreeMap::from([(name.clone(), address)]),
            setup: Box::default(),
        };
        let others = task.attachments.len() - 1;
        let running = Phase::Running(Health::Unchecked);
        let found = |view| container_drift(&assignment, &[(task.id, view)]);
        assert_eq!(
            found(view(attachment.address, running.clone())).len(),
            others
        );
        let foreign_address = Ipv4Addr::new(192, 0, 2, 1);
        let findings = found(view(foreign_address, running));
        assert_eq!(findings.len(), others + 1);
        assert!(
            findings[0].what.contains("has 192.0.2.1 on"),
            "{findings:?}"
        );
        assert!(!is_repairable(&findings));
        // A container that was created but not started has no address yet.
        assert_eq!(found(view(foreign_address, Phase::Created)), []);
    }
}
