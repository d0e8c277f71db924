//! Unresponsive nodes and dead tasks, as learned by gossip without any manager.
//!
//! Gossip can only remove endpoints from the load-balancing and DNS tables that the assignment
//! defines. A false report can therefore stop traffic to an endpoint, but never send traffic to a
//! new one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use swarmr_spec::{NodeId, TaskId};
use swarmr_state::assignment::{Assignment, NetworkEndpoint};
use swarmr_state::objects::host_network::Prefix;

/// The failure detector's state for an unresponsive node. Its tasks get no new connections, unless
/// the other backends are on nodes in the same state or a later one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PeerFailure {
    /// Unresponsive for about a second, or not reachable across an overlay.
    Suspected,
    /// Declared dead.
    Gone,
}

/// The health of other nodes and their tasks, according to gossip.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct GossipHealth {
    pub nodes: BTreeMap<NodeId, PeerFailure>,
    /// Tasks that their own nodes report as not running.
    pub dead: BTreeSet<(NodeId, TaskId)>,
}

/// Failed tasks and nodes, whose endpoints this node removes from load balancing and DNS even if
/// the assignment lists them as serving.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Exclusions {
    /// Tasks whose containers are not running. Their connections are cut.
    pub dead: BTreeSet<TaskId>,
    /// This node's tasks that are no longer ready. They keep their connections and their own names.
    pub unready: BTreeSet<TaskId>,
    /// Unresponsive nodes. Existing connections to their tasks are kept.
    pub silent: BTreeMap<NodeId, PeerFailure>,
    /// The gateways of other nodes that do not answer because this host routes them elsewhere.
    pub misrouted: BTreeSet<Ipv4Addr>,
    /// The addresses of tasks whose nodes have been down for long. Their connections are cut.
    pub abandoned: BTreeSet<Ipv4Addr>,
    /// The subnets of this node's local container networks, to which no manual endpoint may lead.
    pub engine_subnets: Vec<Prefix>,
}

impl Exclusions {
    /// Combines gossip with `local_dead`, the dead tasks of this node.
    pub(crate) fn new(
        local_dead: BTreeSet<TaskId>,
        gossip: &GossipHealth,
        assignment: &Assignment,
    ) -> Self {
        let mut silent = gossip.nodes.clone();
        // This node is alive, whatever others report.
        silent.remove(&assignment.node);
        let message = |endpoint: &&NetworkEndpoint| {
            let message = (endpoint.node, endpoint.task);
            endpoint.node != assignment.node && gossip.dead.contains(&message)
        };
        let mut dead = local_dead;
        if !gossip.dead.is_empty() {
            // Accept a node's reports only about its own tasks.
            dead.extend(endpoints(assignment).filter(message).map(|it| it.task));
        }
        Self {
            dead,
            unready: BTreeSet::new(),
            silent,
            misrouted: BTreeSet::new(),
            abandoned: BTreeSet::new(),
            engine_subnets: Vec::new(),
        }
    }

    /// Adds the nodes whose tasks the overlays do not reach.
    pub(crate) fn add_unreachable(&mut self, nodes: &BTreeSet<NodeId>) {
        for node in nodes {
            self.silent.entry(*node).or_insert(PeerFailure::Suspected);
        }
    }

    /// Returns the backends that get new connections. `locate` gives a backend's task and node.
    pub(crate) fn reachable<T>(
        &self,
        backends: impl Iterator<Item = T>,
        locate: impl Fn(&T) -> (TaskId, NodeId),
    ) -> Vec<T> {
        let running = backends.filter(|it| !self.dead.contains(&locate(it).0));
        least_failed(running, |it| self.silent.get(&locate(it).1).copied())
    }
}

/// Returns the backends whose nodes are in the best state. If all nodes look dead, all are tried,
/// because it may be the failure detector that is cut off.
pub(super) fn least_failed<T>(
    backends: impl Iterator<Item = T>,
    failure: impl Fn(&T) -> Option<PeerFailure>,
) -> Vec<T> {
    let mut backends: Vec<T> = backends.collect();
    let best = backends.iter().map(&failure).min().flatten();
    backends.retain(|it| failure(it) == best);
    backends
}

/// Returns the nodes that gossip has declared dead although the leader lists serving tasks on them,
/// which it does only for nodes that it sees alive.
pub fn disputed_nodes(assignment: &Assignment, gossip: &GossipHealth) -> BTreeSet<NodeId> {
    let serving = endpoints(assignment).filter(|it| it.serving);
    serving
        .map(|endpoint| endpoint.node)
        .filter(|node| gossip.nodes.get(node) == Some(&PeerFailure::Gone))
        .collect()
}

/// Returns this node's dead tasks that should be announced by gossip: those that are endpoints.
pub fn tasks_to_announce(assignment: &Assignment, dead: &BTreeSet<TaskId>) -> BTreeSet<TaskId> {
    let own = endpoints(assignment).filter(|endpoint| endpoint.node == assignment.node);
    own.map(|endpoint| endpoint.task)
        .filter(|task| dead.contains(task))
        .collect()
}

pub(super) fn endpoints(assignment: &Assignment) -> impl Iterator<Item = &NetworkEndpoint> {
    let services = assignment.networks.iter().flat_map(|it| &it.services);
    services.flat_map(|service| &service.endpoints)
}
