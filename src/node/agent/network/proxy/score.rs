//! This node's fault score, by which readiness and floating IP addresses compare it with the others.
//! Pure.
//!
//! A service that has serving tasks, and none within reach, adds two points, and so does a firewall
//! that keeps clients out. A host-mode port is within reach only on its own node.
//! Being out of touch with the cluster adds one.
//! What the leader knows to be down adds nothing, because all nodes lack it.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_proxy::Readiness;
use swarmr_spec::{NetworkId, NodeId};
use swarmr_state::assignment::Assignment;

use crate::network::backend_selection;
use crate::network::gossip_health::Exclusions;

/// Limits on the nodes that are probed for one service, and on all probes of a round.
const NODES_MAX: usize = 8;
const PROBES_MAX: usize = 64;
/// Keeps the score of a node that serves something below [`Readiness::WORST_SCORE`].
const LACKING_MAX: u8 = 100;

/// Whether each probed node has answered across a network.
pub(super) type Probes = BTreeMap<(NetworkId, NodeId), bool>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Score {
    /// 0 without a fault.
    pub(crate) points: u8,
    /// Whether the node lacks a service, and has lost most nodes and the managers' majority.
    pub(crate) is_cut_off: bool,
    /// Whether it serves no route or published port, while the half or more of the nodes that it has
    /// lost may do so.
    pub(crate) is_stranded: bool,
    /// Whether more than half of the nodes are out of reach. They may be down.
    pub(crate) has_lost_most: bool,
}

impl Score {
    /// Adds the points of a host whose firewall keeps clients out.
    pub(super) const fn behind_firewall(self) -> Self {
        Self {
            points: self.points.saturating_add(2),
            ..self
        }
    }
}

/// One service on one network.
#[derive(Debug, Clone, PartialEq, Eq)]
struct BackendGroup {
    network: NetworkId,
    /// Whether it has a route or a published port.
    is_exposed: bool,
    /// The nodes of its serving tasks. Never empty.
    nodes: BTreeSet<NodeId>,
}

/// What this node needs in order to serve.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Dependencies {
    node: NodeId,
    managers: Vec<NodeId>,
    /// The number of nodes in the cluster.
    pub(super) members: usize,
    groups: Vec<BackendGroup>,
    /// The number of services whose host-mode ports lack their task on this node.
    missing_host_services: u8,
    /// Whether the leader has withdrawn a task of a route or published port with its silent node,
    /// and has not replaced it.
    has_withdrawn_backend: bool,
    /// The nodes that gossip or the overlays' probes do not reach.
    silent: BTreeSet<NodeId>,
    /// The networks that lack their bridge, tunnel or route on this host.
    broken: BTreeSet<NetworkId>,
}

impl Dependencies {
    pub(super) fn of(
        assignment: &Assignment,
        exclusions: &Exclusions,
        mut broken: BTreeSet<NetworkId>,
    ) -> Self {
        for network in &assignment.networks {
            let mut peers = network.peers.iter();
            if peers.any(|it| exclusions.misrouted.contains(&it.gateway)) {
                broken.insert(network.id);
            }
        }
        let routes = &assignment.routing.routes;
        let routed = routes.iter().map(|it| (it.network, it.service));
        let published = assignment.published.iter();
        let published = published.map(|it| (it.network, it.service));
        let exposed = BTreeSet::from_iter(routed.chain(published));
        let is_held = |address| (assignment.networks.iter()).any(|it| it.held.contains(&address));
        let mut has_withdrawn_backend = false;
        let mut nodes: BTreeMap<_, BTreeSet<NodeId>> = BTreeMap::new();
        for (key, service) in backend_selection::services(assignment) {
            for endpoint in &service.endpoints {
                if endpoint.serving {
                    nodes.entry(key).or_default().insert(endpoint.node);
                } else if exposed.contains(&key) && exclusions.silent.contains_key(&endpoint.node) {
                    has_withdrawn_backend = has_withdrawn_backend || is_held(endpoint.address);
                }
            }
        }
        for route in routes {
            let key = (route.network, route.service);
            for backend in &route.backends {
                nodes.entry(key).or_default().insert(backend.node);
            }
        }
        let groups = nodes.into_iter().map(|(key, nodes)| BackendGroup {
            network: key.0,
            is_exposed: exposed.contains(&key),
            nodes,
        });
        Self {
            node: assignment.node,
            managers: assignment.managers.iter().map(|it| it.node).collect(),
            members: assignment.members.0.len(),
            groups: groups.collect(),
            missing_host_services: assignment.routing.entry_point.missing_host_services,
            has_withdrawn_backend,
            silent: exclusions.silent.keys().copied().collect(),
            broken,
        }
    }

    /// `absent` are the nodes whose daemons do not gossip. Their containers may still serve.
    pub(super) fn has_managers(&self, absent: &BTreeSet<NodeId>) -> bool {
        let present = self.managers.iter().filter(|it| !absent.contains(it));
        2 * present.count() > self.managers.len()
    }

    /// Returns the probes that the score needs, as if none were answered.
    pub(super) fn probes(&self, absent: &BTreeSet<NodeId>) -> Probes {
        let groups = self.doubtful_groups(absent).into_iter();
        let targets = groups.flat_map(|group| {
            let nodes = group.nodes.iter().take(NODES_MAX);
            nodes.map(move |node| (group.network, *node))
        });
        let targets = BTreeSet::from_iter(targets).into_iter().take(PROBES_MAX);
        targets.map(|target| (target, false)).collect()
    }

    /// Returns the groups that have only absent or silent nodes.
    fn doubtful_groups(&self, absent: &BTreeSet<NodeId>) -> Vec<&BackendGroup> {
        // A leader is about to withdraw the backends of absent nodes. It knows nothing of a fault that
        // only the overlays have.
        if self.has_managers(absent) && self.silent.is_subset(absent) {
            return Vec::new();
        }
        let is_doubtful = |node: &NodeId| {
            *node != self.node && (absent.contains(node) || self.silent.contains(node))
        };
        let groups = self.groups.iter();
        groups
            .filter(|it| it.nodes.iter().all(is_doubtful))
            .collect()
    }

    pub(super) fn score(
        &self,
        absent: &BTreeSet<NodeId>,
        probes: &Probes,
        is_outdated: bool,
    ) -> Score {
        let mut lacking = self.doubtful_groups(absent);
        lacking.retain(|group| {
            let answers = |node: &NodeId| match probes.get(&(group.network, *node)) {
                Some(has_answered) => *has_answered,
                None => !self.silent.contains(node),
            };
            !self.broken.contains(&group.network) && !group.nodes.iter().any(answers)
        });
        let groups = self.groups.iter();
        lacking.extend(groups.filter(|it| self.broken.contains(&it.network)));
        let exposed = self.groups.iter().filter(|it| it.is_exposed).count();
        let serves_nothing = lacking.iter().filter(|it| it.is_exposed).count() == exposed;
        let has_lost_most = 2 * self.silent.len() > self.members;
        let is_stranded = serves_nothing
            && (exposed > 0 || self.has_withdrawn_backend)
            && 2 * self.silent.len() >= self.members;
        let points = if is_stranded || (serves_nothing && exposed > 0) {
            Readiness::WORST_SCORE
        } else {
            let count = u8::try_from(lacking.len()).unwrap_or(u8::MAX);
            let count = count.saturating_add(self.missing_host_services);
            2 * count.min(LACKING_MAX) + u8::from(is_outdated || has_lost_most)
        };
        Score {
            points,
            is_cut_off: !lacking.is_empty() && has_lost_most && !self.has_managers(absent),
            is_stranded,
            has_lost_most,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::config::tests::routed;
    use super::*;
    use crate::network::gossip_health::PeerFailure;

    const WORST: u8 = Readiness::WORST_SCORE;
    const NETWORK: NetworkId = NetworkId::from_bits(1);

    fn nodes(bits: &[u128]) -> BTreeSet<NodeId> {
        bits.iter().map(|it| NodeId::from_bits(*it)).collect()
    }

    /// Returns the view of node 1. Node 2 is the only manager. Each of `sites` and `databases` is the
    /// node of one service.
    fn view(members: usize, sites: &[u128], databases: &[u128], silent: &[u128]) -> Dependencies {
        let group = |node: &u128, is_exposed| BackendGroup {
            network: NETWORK,
            is_exposed,
            nodes: nodes(&[*node]),
        };
        let sites = sites.iter().map(|it| group(it, true));
        let databases = databases.iter().map(|it| group(it, false));
        Dependencies {
            node: NodeId::from_bits(1),
            managers: vec![NodeId::from_bits(2)],
            members,
            groups: sites.chain(databases).collect(),
            missing_host_services: 0,
            has_withdrawn_backend: false,
            silent: nodes(silent),
            broken: BTreeSet::new(),
        }
    }

    /// Returns the score if no probe is answered.
    fn score(view: &Dependencies, absent: &[u128]) -> Score {
        let absent = nodes(absent);
        view.score(&absent, &view.probes(&absent), false)
    }

    #[test]
    fn each_service_behind_a_blocked_overlay_adds_two_points() {
        for (sites, databases, expected) in [
            (&[1, 3][..], &[3][..], 0),
            (&[1, 2], &[], 2),
            (&[1, 2], &[2], 4),
            (&[], &[2], 2),
            (&[2], &[1], WORST),
        ] {
            let score = score(&view(3, sites, databases, &[2]), &[]);
            assert_eq!(score.points, expected, "{sites:?} {databases:?}");
            assert!(!score.is_cut_off && !score.is_stranded);
        }
    }

    #[test]
    fn only_a_node_that_serves_nothing_and_has_lost_half_of_the_nodes_is_stranded() {
        for (members, sites, lost, expected) in [
            (2, &[2][..], &[2][..], true),
            (2, &[1, 2], &[2], false),
            (2, &[], &[2], false),
            (3, &[2], &[2, 3], true),
            // Node 3 has the same fault.
            (3, &[2], &[2], false),
        ] {
            let score = score(&view(members, sites, &[], lost), lost);
            assert_eq!(score.is_stranded, expected, "{members} {sites:?} {lost:?}");
        }
    }

    #[test]
    fn a_minority_without_managers_is_cut_off_if_it_lacks_a_service() {
        for (members, database, lost, points, is_cut_off) in [
            (3, 2, &[2, 3][..], 3, true),
            (3, 1, &[2, 3], 1, false),
            (3, 2, &[2], 2, false),
            (2, 2, &[2], 2, false),
        ] {
            let score = score(&view(members, &[1], &[database], lost), lost);
            assert_eq!((score.points, score.is_cut_off), (points, is_cut_off));
            assert_eq!(score.has_lost_most, lost.len() == 2);
        }
    }

    #[test]
    fn nothing_is_probed_while_a_leader_can_withdraw_a_lost_node() {
        let view = view(3, &[3], &[], &[3]);
        assert!(view.probes(&nodes(&[3])).is_empty());
        assert_eq!(score(&view, &[3]), Score::default());
    }

    #[test]
    fn a_node_without_its_daemon_counts_as_reached_while_it_answers() {
        let view = view(3, &[2], &[], &[]);
        let absent = nodes(&[2, 3]);
        let probes = Probes::from([((NETWORK, NodeId::from_bits(2)), true)]);
        assert!(view.probes(&absent).keys().eq(probes.keys()));
        assert_eq!(view.score(&absent, &probes, false), Score::default());
        assert_eq!(view.score(&absent, &probes, true).points, 1);
    }

    #[test]
    fn a_host_mode_port_without_its_task_adds_two_points() {
        let mut assignment = routed(&[]);
        assignment.routing.entry_point.missing_host_services = 1;
        let view = Dependencies::of(&assignment, &Exclusions::default(), BTreeSet::new());
        assert_eq!(score(&view, &[]).points, 2);
    }

    #[test]
    fn a_broken_network_takes_local_backends_too() {
        let mut view = view(3, &[1], &[], &[]);
        view.broken.insert(NETWORK);
        assert_eq!(score(&view, &[]).points, WORST);
    }

    #[test]
    fn a_misrouted_network_takes_local_backends_too() {
        let assignment = routed(&["shop.test=80"]);
        let peers = assignment.networks.iter().flat_map(|it| &it.peers);
        let exclusions = Exclusions {
            misrouted: peers.map(|it| it.gateway).collect(),
            ..Exclusions::default()
        };
        let view = Dependencies::of(&assignment, &exclusions, BTreeSet::new());
        assert_eq!(score(&view, &[]).points, WORST);
    }

    #[test]
    fn a_leader_is_stranded_until_it_has_replaced_the_tasks_of_the_lost_half() {
        let mut assignment = routed(&["shop.test=80"]);
        let remote = assignment.routing.routes[0].backends[1].node;
        assignment.routing.routes[0].backends.clear();
        for endpoint in
            &mut std::sync::Arc::make_mut(&mut assignment.networks[0].services[0]).endpoints
        {
            endpoint.serving = false;
        }
        let exclusions = Exclusions {
            silent: [(remote, PeerFailure::Gone)].into(),
            ..Exclusions::default()
        };
        let is_stranded = |assignment: &Assignment| {
            let mut view = Dependencies::of(assignment, &exclusions, BTreeSet::new());
            view.members = 2;
            view.managers = vec![assignment.node];
            score(&view, &[remote.bits()]).is_stranded
        };
        assert!(is_stranded(&assignment));
        // Only the application is broken now.
        assignment.networks[0].held.clear();
        assert!(!is_stranded(&assignment));
    }
}
