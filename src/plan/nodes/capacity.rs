//! Tracks the free capacity of nodes and networks during a pass: the usage in the state, plus what
//! the pass has allocated so far.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::by_id::ById;
use swarmr_spec::{NetworkId, NodeId, ServiceId};
use swarmr_state::{State, Task, Usage};

use super::candidate_cache::CandidateCache;

#[derive(Debug)]
pub(crate) struct CapacityTracker<'a> {
    state: &'a State,
    /// Usage of the nodes on which the pass has placed or evicted tasks.
    usage: ById<NodeId, Usage>,
    /// The nodes on which the pass has placed each service's tasks.
    placed: BTreeMap<ServiceId, Vec<NodeId>>,
    /// Number of addresses that the pass has allocated in each network.
    taken: BTreeMap<NetworkId, u64>,
    /// Nodes that the pass has added to a network.
    joined: BTreeSet<(NetworkId, NodeId)>,
    rankings: CandidateCache,
    /// The nodes whose usage the pass has changed, in the order of the changes.
    journal: Vec<NodeId>,
    /// Nodes that have changed since all services were last reconciled, or `None` if that is
    /// unknown.
    changed: Option<BTreeSet<NodeId>>,
    /// Whether the current service has changed since it was last reconciled, or has never been
    /// reconciled.
    is_new: bool,
}

impl<'a> CapacityTracker<'a> {
    pub(crate) fn new(state: &'a State) -> Self {
        Self::with(state, CandidateCache::default(), None)
    }

    /// Creates the tracker for the next pass, reusing the cached rankings of the last one.
    pub(crate) fn with(
        state: &'a State,
        mut rankings: CandidateCache,
        changed: Option<BTreeSet<NodeId>>,
    ) -> Self {
        rankings.begin_pass();
        Self {
            changed,
            is_new: false,
            state,
            rankings,
            journal: Vec::new(),
            usage: ById::default(),
            placed: BTreeMap::new(),
            taken: BTreeMap::new(),
            joined: BTreeSet::new(),
        }
    }

    /// Returns whether a node's eligibility for the current service may have changed since its last
    /// reconciliation.
    pub(crate) fn may_have_changed(&self, node: NodeId) -> bool {
        let changed = self.changed.as_ref().filter(|_| !self.is_new);
        changed.is_none_or(|changed| changed.contains(&node))
    }

    /// Begins the reconciliation of the next service. `is_new` is set if that service has changed
    /// or has never been reconciled.
    pub(crate) const fn begin_service(&mut self, is_new: bool) {
        self.is_new = is_new;
    }

    pub(crate) fn into_rankings(self) -> CandidateCache {
        self.rankings
    }

    pub(crate) const fn rankings(&mut self) -> &mut CandidateCache {
        &mut self.rankings
    }

    pub(crate) fn journal(&self) -> &[NodeId] {
        &self.journal
    }

    pub(crate) fn usage(&self, node: NodeId) -> &Usage {
        self.usage
            .get(&node)
            .unwrap_or_else(|| self.state.usage(node))
    }

    /// Records that a task was placed on a node.
    pub(crate) fn take(&mut self, node: NodeId, task: &Task, networks: &[NetworkId]) {
        for network in networks {
            let needed = self.needed_by(*network, node);
            *self.taken.entry(*network).or_default() += needed;
            self.joined.insert((*network, node));
        }
        self.placed.entry(task.service).or_default().push(node);
        self.usage_mut(node)
            .add(&task.reserved, task.claims.as_deref(), true);
    }

    /// Returns the nodes on which the pass has placed tasks of a service.
    pub(crate) fn placed(&self, service: ServiceId) -> impl Iterator<Item = NodeId> {
        self.placed.get(&service).into_iter().flatten().copied()
    }

    /// Records that a task was evicted from a node.
    pub(crate) fn give_back(&mut self, node: NodeId, task: &Task) {
        self.usage_mut(node)
            .remove(&task.reserved, task.claims.as_deref(), true);
    }

    /// Returns a network that has no free address, if any.
    pub(crate) fn exhausted(&self, networks: &[NetworkId]) -> Option<NetworkId> {
        networks
            .iter()
            .find(|network| self.free(**network) == 0)
            .copied()
    }

    /// Returns a network that has too few free addresses for a task on `node`, if any.
    pub(crate) fn exhausted_for(&self, networks: &[NetworkId], node: NodeId) -> Option<NetworkId> {
        networks
            .iter()
            .find(|network| self.free(**network) < self.needed_by(**network, node))
            .copied()
    }

    fn usage_mut(&mut self, node: NodeId) -> &mut Usage {
        self.journal.push(node);
        self.usage
            .get_or_insert_with(node, || self.state.usage(node).clone())
    }

    fn free(&self, network: NetworkId) -> u64 {
        let free = self
            .state
            .network(network)
            .map_or(0, |network| network.free());
        free.saturating_sub(self.taken.get(&network).copied().unwrap_or(0))
    }

    fn needed_by(&self, network: NetworkId, node: NodeId) -> u64 {
        if self.joined.contains(&(network, node)) {
            return 1;
        }
        self.state
            .network(network)
            .map_or(1, |network| network.needed_by(node))
    }
}
