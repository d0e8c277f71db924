//! Detects that this node cannot reach the backends of some service, and that no leader will send
//! it others, or that it cannot reach the leader.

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
use tokio::time::{Instant, sleep, timeout};

use super::readiness::Findings;
use super::{Submitter, publish};
use crate::network::backend_selection;
use crate::network::gossip_health::Exclusions;
use crate::network_driver::NetworkDriver;

/// Gossip and VRRP together take up to 2.4 s of the three in which an address must move. The regular
/// probes of the overlays would take several more.
const PROBE_DEADLINE: Duration = Duration::from_millis(300);
/// When doubt arises, the node withdraws after this long already, so that VRRP's timer runs during
/// the probes. A later answer reverts that before an address moves.
const EARLY_DEADLINE: Duration = Duration::from_millis(50);
const PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// Other nodes that cannot reach the same backends need this long to find and report that.
const BLOCKED_AFTER: Duration = Duration::from_secs(10);
/// Limits on the groups of backends that are probed in a round, and on the nodes of each.
const GROUPS_MAX: usize = 8;
const NODES_MAX: usize = 8;

/// How much of the cluster this node lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(crate) enum Isolation {
    #[default]
    None,
    /// Some service is out of reach. Other nodes may be no better off, or requests may not need it.
    Partial,
    /// The overlay to all backends of a route or published port is blocked, although their daemons
    /// run. Other nodes may reach them.
    Blocked,
    /// The managers run, but this node cannot reach their leader, so it learns of no new backends.
    Outdated,
    /// Requests fail here, and the fault is probably on this node's side.
    CutOff,
}

/// Sorted by importance.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum GroupKind {
    /// A route or a published port.
    Exposed,
    /// Any other service, such as a database.
    Internal,
}

/// The nodes that have the backends of one route, published port or service.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct BackendGroup {
    kind: GroupKind,
    network: NetworkId,
    nodes: BTreeSet<NodeId>,
}

/// The other nodes that this one needs in order to serve.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Dependencies {
    managers: Vec<NodeId>,
    /// The number of nodes in the cluster.
    members: usize,
    /// Only those that have backends, and none on this node.
    groups: BTreeSet<BackendGroup>,
    /// Whether there is any route or published port, and whether one needs no other node.
    has_exposed: bool,
    pub(super) serves_locally: bool,
    silent: BTreeSet<NodeId>,
}

impl Dependencies {
    pub(super) fn of(assignment: &Assignment, exclusions: &Exclusions) -> Self {
        let routes = assignment.routing.routes.iter().map(|route| BackendGroup {
            kind: GroupKind::Exposed,
            network: route.network,
            nodes: route.backends.iter().map(|it| it.node).collect(),
        });
        let published = assignment.published.iter();
        let published = BTreeSet::from_iter(published.map(|it| (it.network, it.service)));
        let services = backend_selection::services(assignment).into_iter();
        let services = services.map(|(key @ (network, _), service)| {
            let serving = service.endpoints.iter().filter(|it| it.serving);
            BackendGroup {
                kind: if published.contains(&key) {
                    GroupKind::Exposed
                } else {
                    GroupKind::Internal
                },
                network,
                nodes: serving.map(|it| it.node).collect(),
            }
        });
        let is_remote =
            |it: &BackendGroup| !it.nodes.is_empty() && !it.nodes.contains(&assignment.node);
        let mut groups = BTreeSet::from_iter(routes.chain(services));
        let exposed = || groups.iter().filter(|it| it.kind == GroupKind::Exposed);
        let has_exposed = exposed().next().is_some();
        let serves_locally = exposed().any(|it| it.nodes.contains(&assignment.node));
        groups.retain(is_remote);
        Self {
            managers: assignment.managers.iter().map(|it| it.node).collect(),
            members: assignment.members.0.len(),
            groups,
            has_exposed,
            serves_locally,
            silent: exclusions.silent.keys().copied().collect(),
        }
    }

    /// Returns the groups that may be out of reach, each with what its loss would mean, or none while
    /// a leader will replace them. `absent` are the nodes whose daemons do not gossip. Their
    /// containers may still serve.
    fn doubtful_groups(&self, absent: &BTreeSet<NodeId>) -> Vec<(&BackendGroup, Isolation)> {
        let lacks_managers = self.lacks_managers(absent);
        // The leader knows nothing of a fault that only the overlays have.
        let blocked = self.silent.difference(absent).count();
        if !lacks_managers && blocked == 0 {
            return Vec::new();
        }
        let reached = self.members.saturating_sub(absent.len() + blocked);
        // Nodes that a leader has seen fail are on neither side.
        let sides = if lacks_managers {
            self.members
        } else {
            reached + blocked
        };
        let is_minority = 2 * reached < sides;
        let is_doubtful = |group: &BackendGroup| {
            let mut nodes = group.nodes.iter();
            nodes.all(|node| absent.contains(node) || self.silent.contains(node))
        };
        let serves_nothing = !self.serves_locally && self.remote_exposed().all(is_doubtful);
        let isolation = |group: &BackendGroup| match group.kind {
            GroupKind::Exposed if is_minority || serves_nothing => Isolation::CutOff,
            GroupKind::Internal if is_minority && reached <= 1 => Isolation::CutOff,
            // Without a leader, what this node knows of the others' readiness may be outdated.
            GroupKind::Exposed if !lacks_managers && group.nodes.is_disjoint(absent) => {
                Isolation::Blocked
            }
            GroupKind::Exposed | GroupKind::Internal => Isolation::Partial,
        };
        let doubtful = self.groups.iter().filter(|it| is_doubtful(it));
        let doubtful = doubtful.take(GROUPS_MAX);
        doubtful.map(|it| (it, isolation(it))).collect()
    }

    /// Returns what follows from being on the smaller side of a partition. A leader there removes the
    /// other side's backends, which leaves no group to probe.
    fn known_isolation(&self) -> Isolation {
        if 2 * self.silent.len() <= self.members {
            Isolation::None
        } else if self.has_exposed && !self.serves_locally && self.remote_exposed().next().is_none()
        {
            Isolation::CutOff
        } else {
            Isolation::Partial
        }
    }

    /// Returns what follows from having no session while the `unreachable` managers do not answer. If
    /// one of them still gossips, another node reaches it, so not all nodes share the fault.
    fn isolation_from_leader(
        &self,
        absent: &BTreeSet<NodeId>,
        unreachable: &BTreeSet<NodeId>,
    ) -> Isolation {
        let mut running = unreachable.difference(absent);
        if !self.lacks_managers(absent) && running.any(|it| self.managers.contains(it)) {
            Isolation::Outdated
        } else {
            Isolation::None
        }
    }

    fn lacks_managers(&self, absent: &BTreeSet<NodeId>) -> bool {
        let present = self.managers.iter().filter(|it| !absent.contains(it));
        2 * present.count() <= self.managers.len()
    }

    fn remote_exposed(&self) -> impl Iterator<Item = &BackendGroup> {
        self.groups
            .iter()
            .filter(|it| it.kind == GroupKind::Exposed)
    }
}

pub(crate) struct CutOffDetector {
    driver: Arc<dyn NetworkDriver>,
    assignment: watch::Receiver<Option<Arc<Assignment>>>,
    findings: watch::Receiver<Option<Findings>>,
    pub(crate) absent_daemons: watch::Sender<BTreeSet<NodeId>>,
    pub(crate) unreachable_managers: watch::Sender<BTreeSet<NodeId>>,
    pub(crate) isolation: watch::Sender<Isolation>,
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
            unreachable_managers: watch::Sender::default(),
            isolation: watch::Sender::default(),
        }
    }

    pub(crate) async fn run(mut self) {
        let mut absent_daemons = self.absent_daemons.subscribe();
        let mut unreachable_managers = self.unreachable_managers.subscribe();
        let mut was_doubtful = false;
        let mut blocked_since = None;
        loop {
            let findings = self.findings.borrow_and_update().clone();
            let absent = absent_daemons.borrow_and_update().clone();
            let doubtful = findings
                .as_ref()
                .map(|it| it.dependencies.doubtful_groups(&absent));
            let mut doubtful = doubtful.unwrap_or_default();
            defer_blocked(&mut doubtful, &mut blocked_since, Instant::now());
            let is_new = !std::mem::replace(&mut was_doubtful, !doubtful.is_empty());
            let reached = self.probe(&doubtful, is_new).await;
            let lost = doubtful.iter().zip(reached).filter(|(_, reached)| !reached);
            let isolation = lost.map(|((_, isolation), _)| *isolation).max();
            let unreachable = unreachable_managers.borrow_and_update().clone();
            let known = findings.as_ref().map(|it| {
                let from_leader = it.dependencies.isolation_from_leader(&absent, &unreachable);
                it.dependencies.known_isolation().max(from_leader)
            });
            publish(&self.isolation, isolation.max(known).unwrap_or_default());
            tokio::select! {
                Ok(()) = self.findings.changed() => {}
                Ok(()) = absent_daemons.changed(), if findings.is_some() => {}
                Ok(()) = unreachable_managers.changed(), if findings.is_some() => {}
                () = sleep(PROBE_INTERVAL), if !doubtful.is_empty() => {}
                else => return,
            }
        }
    }

    /// Returns whether each group is reached.
    async fn probe(&self, groups: &[(&BackendGroup, Isolation)], is_doubt_new: bool) -> Vec<bool> {
        let mut probing = std::pin::pin!(join_all(groups.iter().map(|(it, _)| self.reaches(it))));
        if let Ok(reached) = timeout(EARLY_DEADLINE, &mut probing).await {
            return reached;
        }
        if is_doubt_new && let Some(worst) = groups.iter().map(|(_, it)| *it).max() {
            let known = *self.isolation.borrow();
            publish(&self.isolation, worst.max(known));
        }
        probing.await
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

/// Lets blocked groups count only as partial until some have been blocked for [`BLOCKED_AFTER`].
fn defer_blocked(
    groups: &mut [(&BackendGroup, Isolation)],
    since: &mut Option<Instant>,
    now: Instant,
) {
    let is_blocked = groups.iter().any(|(_, it)| *it == Isolation::Blocked);
    *since = is_blocked.then(|| since.unwrap_or(now));
    if since.is_some_and(|it| now - it < BLOCKED_AFTER) {
        for (_, isolation) in groups.iter_mut().filter(|it| it.1 == Isolation::Blocked) {
            *isolation = Isolation::Partial;
        }
    }
}

#[cfg(test)]
mod tests {
    use swarmr_state::assignment::ManagerAddr;

    use super::super::config::tests::routed;
    use super::*;

    fn nodes(bits: &[u128]) -> BTreeSet<NodeId> {
        bits.iter().map(|it| NodeId::from_bits(*it)).collect()
    }

    /// Returns the view of node 1, which serves a site itself. Node 2 is the only manager, and has
    /// the backends of one more group.
    fn dependencies(kind: GroupKind, members: usize, silent: &[u128]) -> Dependencies {
        Dependencies {
            managers: vec![NodeId::from_bits(2)],
            members,
            groups: BTreeSet::from([BackendGroup {
                kind,
                network: NetworkId::from_bits(1),
                nodes: nodes(&[2]),
            }]),
            has_exposed: true,
            serves_locally: true,
            silent: nodes(silent),
        }
    }

    /// Returns the isolation if no probe is answered.
    fn isolation(dependencies: &Dependencies, absent: &[u128]) -> Isolation {
        let doubtful = dependencies.doubtful_groups(&nodes(absent));
        let lost = doubtful.iter().map(|(_, isolation)| *isolation);
        lost.fold(dependencies.known_isolation(), Isolation::max)
    }

    #[test]
    fn blocked_overlays_cut_off_only_the_smaller_side() {
        for (blocked, expected) in [
            (&[2, 3][..], Isolation::CutOff),
            (&[2], Isolation::Blocked),
            (&[3], Isolation::None),
        ] {
            let dependencies = dependencies(GroupKind::Exposed, 3, blocked);
            assert_eq!(isolation(&dependencies, &[]), expected, "{blocked:?}");
        }
    }

    #[test]
    fn an_unreachable_manager_counts_only_while_it_and_a_majority_gossip() {
        for (managers, absent, unreachable, expected) in [
            (&[2][..], &[][..], &[2][..], Isolation::Outdated),
            (&[1, 2, 3], &[], &[2], Isolation::Outdated),
            // The managers answer, but elect no leader.
            (&[1, 2, 3], &[], &[], Isolation::None),
            (&[1, 2, 3], &[2], &[2], Isolation::None),
            (&[2], &[2], &[2], Isolation::None),
            (&[2, 3, 4], &[3, 4], &[2, 3, 4], Isolation::None),
        ] {
            let mut dependencies = dependencies(GroupKind::Exposed, 4, &[]);
            dependencies.managers = Vec::from_iter(nodes(managers));
            let found = dependencies.isolation_from_leader(&nodes(absent), &nodes(unreachable));
            assert_eq!(found, expected, "{managers:?} {absent:?} {unreachable:?}");
        }
    }

    #[test]
    fn a_blocked_route_counts_once_other_nodes_could_have_reported_it() {
        let dependencies = dependencies(GroupKind::Exposed, 3, &[2]);
        let start = Instant::now();
        let mut since = None;
        for (now, expected) in [
            (start, Isolation::Partial),
            (start + BLOCKED_AFTER, Isolation::Blocked),
        ] {
            let mut groups = dependencies.doubtful_groups(&BTreeSet::new());
            defer_blocked(&mut groups, &mut since, now);
            assert_eq!(groups[0].1, expected);
        }
        defer_blocked(&mut [], &mut since, start);
        assert_eq!(since, None);
    }

    #[test]
    fn workers_stay_ready_without_their_manager_unless_they_serve_nothing() {
        for members in [2, 3] {
            let mut dependencies = dependencies(GroupKind::Exposed, members, &[2]);
            assert_eq!(isolation(&dependencies, &[2]), Isolation::Partial);
            dependencies.serves_locally = false;
            assert_eq!(isolation(&dependencies, &[2]), Isolation::CutOff);
        }
    }

    #[test]
    fn a_lost_internal_service_cuts_off_only_a_node_that_is_alone() {
        for (members, absent, expected) in [
            (3, &[2, 3][..], Isolation::CutOff),
            (5, &[2, 3, 4], Isolation::Partial),
            (2, &[2], Isolation::Partial),
        ] {
            let dependencies = dependencies(GroupKind::Internal, members, absent);
            assert_eq!(isolation(&dependencies, absent), expected, "{members}");
        }
    }

    #[test]
    fn a_leader_on_the_smaller_side_yields_although_it_has_removed_the_backends() {
        let mut dependencies = dependencies(GroupKind::Exposed, 3, &[2, 3]);
        dependencies.managers = vec![NodeId::from_bits(1)];
        dependencies.groups.clear();
        assert_eq!(isolation(&dependencies, &[2, 3]), Isolation::Partial);
        dependencies.serves_locally = false;
        assert_eq!(isolation(&dependencies, &[2, 3]), Isolation::CutOff);
    }

    #[test]
    fn backends_are_doubted_only_without_a_majority_of_the_managers() {
        let mut assignment = routed(&["shop.test=80"]);
        assignment.published.clear();
        assignment.networks.clear();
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
