//! Tracks the free capacity of nodes and networks during a pass: the usage in the state, plus what
//! the pass has allocated so far.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::by_id::ById;
use swarmr_spec::{NetworkId, NodeId, ServiceId};
use swarmr_state::{NamespaceUsage, State, Task, Usage};

use super::candidate_cache::CandidateCache;
use super::demand::Demand;
use super::nominations::Nominations;

#[derive(Debug)]
pub(crate) struct CapacityTracker<'a> {
    pub(super) state: &'a State,
    /// Usage of the nodes on which the pass has placed or evicted tasks.
    usage: Vec<Usage>,
    /// Each of those nodes' index in `usage`, which keeps the large values out of the hash table.
    usage_index: ById<NodeId, usize>,
    /// The nodes on which the pass has placed each service's tasks.
    placed: BTreeMap<ServiceId, Vec<NodeId>>,
    /// Number of addresses that the pass has allocated in each network.
    taken: BTreeMap<NetworkId, u64>,
    /// Nodes that the pass has added to a network.
    joined: BTreeSet<(NetworkId, NodeId)>,
    rankings: CandidateCache,
    /// The nodes whose usage the pass has changed, in the order of the changes.
    pub(super) journal: Vec<NodeId>,
    /// Usage of the namespaces for which the pass has placed tasks.
    namespaces: BTreeMap<String, NamespaceUsage>,
    pub(super) nominations: Nominations,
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
        let mut capacity = Self {
            changed,
            is_new: false,
            state,
            rankings,
            journal: Vec::new(),
            usage: Vec::new(),
            usage_index: ById::default(),
            placed: BTreeMap::new(),
            taken: BTreeMap::new(),
            joined: BTreeSet::new(),
            namespaces: BTreeMap::new(),
            nominations: Nominations::default(),
        };
        if state.has_priorities() {
            capacity.load_nominations();
        }
        capacity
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

    /// Returns a node's usage, including the room that is kept for preempting tasks.
    pub(crate) fn usage(&self, node: NodeId) -> &Usage {
        let kept = self.nominations.usage.get(&node);
        kept.unwrap_or_else(|| self.actual_usage(node))
    }

    /// Returns a namespace's usage, including its preempting tasks.
    pub(crate) fn namespace_usage(&self, namespace: &str) -> NamespaceUsage {
        let known = self.namespaces.get(namespace).cloned();
        let mut usage = known.unwrap_or_else(|| self.state.namespace_usage(namespace));
        for charge in self.nominations.charges() {
            if charge.namespace == namespace {
                usage.add(&charge.usage);
            }
        }
        usage
    }

    /// Returns what the tasks on a node occupy.
    pub(crate) fn actual_usage(&self, node: NodeId) -> &Usage {
        match self.usage_index.get(&node) {
            Some(index) => &self.usage[*index],
            None => self.state.usage(node),
        }
    }

    /// Records that a task was placed on a node.
    pub(crate) fn take(&mut self, node: NodeId, task: &Task, demand: &Demand<'_>) {
        for network in &demand.networks {
            let needed = self.needed_by(*network, node);
            *self.taken.entry(*network).or_default() += needed;
            self.joined.insert((*network, node));
        }
        self.placed.entry(task.service).or_default().push(node);
        self.change_usage(node, |usage| {
            usage.add(&task.reserved, task.claims.as_deref(), true)
        });
        if let Some(charge) = &demand.charge {
            let usage = self.namespaces.entry(charge.namespace.clone());
            let usage = usage.or_insert_with(|| self.state.namespace_usage(&charge.namespace));
            usage.add(&charge.usage);
        }
    }

    /// Returns the nodes on which the pass has placed tasks of a service, or keeps room for them.
    pub(crate) fn placed(&self, service: ServiceId) -> impl Iterator<Item = NodeId> {
        let placed = self.placed.get(&service).into_iter().flatten().copied();
        placed.chain(self.nominated(service))
    }

    /// Records that a task was evicted from a node.
    pub(crate) fn give_back(&mut self, node: NodeId, task: &Task) {
        self.nominations.evicted.insert(task.id);
        self.change_usage(node, |usage| {
            usage.remove(&task.reserved, task.claims.as_deref(), true)
        });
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

    fn change_usage(&mut self, node: NodeId, change: impl FnOnce(&mut Usage)) {
        self.journal.push(node);
        let index = *self.usage_index.get_or_insert_with(node, || {
            self.usage.push(self.state.usage(node).clone());
            self.usage.len() - 1
        });
        change(&mut self.usage[index]);
        if self.nominations.usage.contains_key(&node) {
            self.refresh_kept(node);
        }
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
