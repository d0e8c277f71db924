//! Unresponsive nodes and dead tasks, as learned by gossip without any manager.
//!
//! Gossip can only remove endpoints from the load-balancing and DNS tables that the assignment
//! defines. A false report can therefore stop traffic to an endpoint, but never send traffic to a
//! new one.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::{NodeId, TaskId};
use swarmr_state::assignment::{Assignment, NetworkEndpoint};
use swarmr_state::objects::host_network::Prefix;

/// The failure detector's state for an unresponsive node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerFailure {
    /// Unresponsive for about a second. Its tasks get no new connections unless there are no other
    /// backends.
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
pub struct Exclusions {
    /// Tasks whose containers are not running. Their connections are cut.
    pub dead: BTreeSet<TaskId>,
    /// This node's tasks that are no longer ready. They keep their connections and their own names.
    pub unready: BTreeSet<TaskId>,
    /// Unresponsive nodes. Existing connections to their tasks are kept, but no new ones are sent.
    pub silent: BTreeMap<NodeId, PeerFailure>,
    /// The subnets of this node's local container networks, to which no manual endpoint may lead.
    pub engine_subnets: Vec<Prefix>,
}

impl Exclusions {
    /// Combines gossip with `local_dead`, the dead tasks of this node.
    pub fn new(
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
            engine_subnets: Vec::new(),
        }
    }

    /// Returns the backends that are neither dead nor on a dead node. Those on suspected nodes are
    /// returned only if there are no others. `locate` gives a backend's task and node.
    pub(crate) fn reachable<T>(
        &self,
        backends: impl Iterator<Item = T>,
        locate: impl Fn(&T) -> (TaskId, NodeId),
    ) -> Vec<T> {
        let mut responsive = Vec::new();
        let mut suspected = Vec::new();
        for backend in backends {
            let (task, node) = locate(&backend);
            match self.silent.get(&node) {
                _ if self.dead.contains(&task) => {}
                None => responsive.push(backend),
                Some(PeerFailure::Suspected) => suspected.push(backend),
                Some(PeerFailure::Gone) => {}
            }
        }
        if responsive.is_empty() {
            suspected
        } else {
            responsive
        }
    }
}

/// Returns this node's dead tasks that should be announced by gossip: those that are endpoints.
pub fn tasks_to_announce(assignment: &Assignment, dead: &BTreeSet<TaskId>) -> BTreeSet<TaskId> {
    let own = endpoints(assignment).filter(|endpoint| endpoint.node == assignment.node);
    own.map(|endpoint| endpoint.task)
        .filter(|task| dead.contains(task))
        .collect()
}

fn endpoints(assignment: &Assignment) -> impl Iterator<Item = &NetworkEndpoint> {
    let services = assignment.networks.iter().flat_map(|it| &it.services);
    services.flat_map(|service| &service.endpoints)
}
