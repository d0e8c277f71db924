//! Detects that this node can neither serve some route or published port, nor get other backends
//! for it from a leader.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use swarmr_net::probe::{DISCARD_PORT, Echo};
use swarmr_spec::{NetworkId, NodeId};
use swarmr_state::assignment::Assignment;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::readiness::Findings;
use super::{Submitter, publish};
use crate::network::backend_selection;
use crate::network::gossip_health::Exclusions;
use crate::network_driver::NetworkDriver;

/// Gossip and VRRP together take up to 2.4 s of the three in which an address must move. The regular
/// probes of the overlays would take several more.
const PROBE_DEADLINE: Duration = Duration::from_millis(300);
const PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// Limits on the groups of backends that are probed in a round, and on the nodes of each.
const GROUPS_MAX: usize = 8;
const NODES_MAX: usize = 8;

/// The nodes that have the backends of one route or published port.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct BackendGroup {
    network: NetworkId,
    nodes: BTreeSet<NodeId>,
}

/// The other nodes that this one needs in order to serve.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Dependencies {
    managers: Vec<NodeId>,
    /// Only those that have backends, and none on this node.
    groups: BTreeSet<BackendGroup>,
    silent: BTreeSet<NodeId>,
}

impl Dependencies {
    pub(super) fn of(assignment: &Assignment, exclusions: &Exclusions) -> Self {
        let routes = assignment.routing.routes.iter().map(|route| BackendGroup {
            network: route.network,
            nodes: route.backends.iter().map(|it| it.node).collect(),
        });
        let services = backend_selection::services(assignment);
        let published = assignment.published.iter().filter_map(|port| {
            let endpoints = services
                .get(&(port.network, port.service))?
                .endpoints
                .iter();
            Some(BackendGroup {
                network: port.network,
                nodes: endpoints
                    .filter(|it| it.serving)
                    .map(|it| it.node)
                    .collect(),
            })
        });
        let is_remote =
            |it: &BackendGroup| !it.nodes.is_empty() && !it.nodes.contains(&assignment.node);
        Self {
            managers: assignment.managers.iter().map(|it| it.node).collect(),
            groups: routes.chain(published).filter(is_remote).collect(),
            silent: exclusions.silent.keys().copied().collect(),
        }
    }

    /// Returns the groups that may be out of reach, or none while a leader can replace them. `absent`
    /// are the nodes whose daemons do not gossip. Their containers may still serve.
    fn doubtful_groups(&self, absent: &BTreeSet<NodeId>) -> Vec<&BackendGroup> {
        let present = self.managers.iter().filter(|it| !absent.contains(it));
        if 2 * present.count() > self.managers.len() {
            return Vec::new();
        }
        let is_doubtful = |node: &NodeId| absent.contains(node) || self.silent.contains(node);
        let groups = self.groups.iter();
        let doubtful = groups.filter(|it| it.nodes.iter().all(is_doubtful));
        doubtful.take(GROUPS_MAX).collect()
    }
}

pub(crate) struct CutOffDetector {
    driver: Arc<dyn NetworkDriver>,
    assignment: watch::Receiver<Option<Arc<Assignment>>>,
    findings: watch::Receiver<Option<Findings>>,
    pub(crate) absent_daemons: watch::Sender<BTreeSet<NodeId>>,
    pub(crate) is_cut_off: watch::Sender<bool>,
}

impl CutOffDetector {
    pub(crate) fn new(
        submitter: &Submitter,
        driver: Arc<dyn NetworkDriver>,
        assignment: watch::Receiver<Option<Arc<Assignment>>>,
    ) -> Self {
        Self {
            driver,
            assignment,
            findings: submitter.findings.subscribe(),
            absent_daemons: watch::Sender::default(),
            is_cut_off: watch::Sender::default(),
        }
    }

    pub(crate) async fn run(mut self) {
        let mut absent_daemons = self.absent_daemons.subscribe();
        loop {
            let findings = self.findings.borrow_and_update().clone();
            let absent = absent_daemons.borrow_and_update().clone();
            let doubtful = findings
                .as_ref()
                .map(|it| it.dependencies.doubtful_groups(&absent));
            let doubtful = doubtful.unwrap_or_default();
            let reached = join_all(doubtful.iter().map(|it| self.reaches(it))).await;
            publish(&self.is_cut_off, reached.contains(&false));
            tokio::select! {
                Ok(()) = self.findings.changed() => {}
                Ok(()) = absent_daemons.changed(), if findings.is_some() => {}
                () = sleep(PROBE_INTERVAL), if !doubtful.is_empty() => {}
                else => return,
            }
        }
    }

    /// Returns whether any node of the group answers across its overlay.
    async fn reaches(&self, group: &BackendGroup) -> bool {
        let assignment = self.assignment.borrow().clone();
        let networks = assignment.iter().flat_map(|it| &it.networks);
        let peers = networks
            .filter(|it| it.id == group.network)
            .flat_map(|it| &it.peers);
        let peers = peers.filter(|it| group.nodes.contains(&it.node));
        let gateways = Vec::from_iter(peers.map(|it| it.gateway).take(NODES_MAX));
        let answers = join_all(gateways.into_iter().map(|it| self.answers(it))).await;
        answers.contains(&true)
    }

    /// Sends an echo request and a SYN, so that one lost packet does not count.
    async fn answers(&self, gateway: Ipv4Addr) -> bool {
        let request = [Echo {
            to: gateway,
            bytes: 64,
        }];
        let echo = timeout(PROBE_DEADLINE, self.driver.echo(&request));
        let syn = timeout(
            PROBE_DEADLINE,
            self.driver.connect((gateway, DISCARD_PORT).into()),
        );
        match tokio::join!(echo, syn) {
            (Ok(Some(replied)), _) if replied.contains(&true) => true,
            (_, Ok(Some(Err(error)))) => error.kind() == ErrorKind::ConnectionRefused,
            // A driver that cannot probe reports no failure.
            (_, connected) => connected.is_ok(),
        }
    }
}

#[cfg(test)]
mod tests {
    use swarmr_state::assignment::ManagerAddr;

    use super::super::config::tests::routed;
    use super::*;

    #[test]
    fn backends_are_doubted_only_without_a_majority_of_the_managers() {
        let mut assignment = routed(&["shop.test=80"]);
        assignment.published.clear();
        let own = assignment.node;
        let remote = assignment.routing.routes[0].backends[1].node;
        let [second, third] = [98, 99].map(NodeId::from_bits);
        assignment.managers = Vec::from([own, second, third].map(|node| ManagerAddr {
            node,
            addr: String::new(),
        }));
        let is_doubted = |assignment: &Assignment, absent: &[NodeId]| {
            let dependencies = Dependencies::of(assignment, &Exclusions::default());
            let absent = absent.iter().copied().collect();
            !dependencies.doubtful_groups(&absent).is_empty()
        };
        let all = [remote, second, third];
        // This node has a backend itself.
        assert!(!is_doubted(&assignment, &all));
        assignment.routing.routes[0].backends.remove(0);
        assert!(is_doubted(&assignment, &all));
        // The leader will replace the backend.
        assert!(!is_doubted(&assignment, &[remote, second]));
        // Only the quorum is lost.
        assert!(!is_doubted(&assignment, &[second, third]));
        // The application is broken.
        assignment.routing.routes[0].backends.clear();
        assert!(!is_doubted(&assignment, &all));
    }
}
