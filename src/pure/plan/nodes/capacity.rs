//! Tracks the free capacity of nodes and networks during a pass: the usage in the state, plus what
//! the pass has allocated so far, and what is kept for tasks that have preempted others.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::by_id::ById;
use swarmr_spec::{NetworkId, NodeId, ServiceId, TaskId};
use swarmr_state::objects::claims::Claims;
use swarmr_state::objects::task::{DesiredState, Waiting};
use swarmr_state::objects::usage::Reserved;
use swarmr_state::{Change, NamespaceUsage, Service, State, Task, Usage};

use super::candidate_cache::CandidateCache;
use super::demand::{Charge, Demand};
use crate::searches::ClearedServices;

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
    /// It is valid for as long as the tracker is: for one state.
    pub(crate) cleared: ClearedServices,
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
            cleared: ClearedServices::default(),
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
        let nominated_usage = self.nominations.usage.get(&node);
        nominated_usage.unwrap_or_else(|| self.actual_usage(node))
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
            self.refresh_nominated_usage(node);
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

/// The nominations of one pass, and the tasks that it stops.
#[derive(Debug, Default)]
pub(super) struct Nominations {
    all: Vec<Nomination>,
    /// The priority of the tasks that are being placed. `None` is lower than all.
    priority: Option<i32>,
    /// The usage of the nominated nodes, including the room that is kept.
    pub(super) usage: BTreeMap<NodeId, Usage>,
    stopped: BTreeSet<TaskId>,
    /// The tasks whose reservations the pass has already given back.
    pub(super) evicted: BTreeSet<TaskId>,
}

#[derive(Debug)]
struct Nomination {
    service: ServiceId,
    priority: i32,
    node: NodeId,
    reserved: Reserved,
    claims: Option<Box<Claims>>,
    charge: Option<Charge>,
}

impl Nominations {
    fn binding(&self) -> impl Iterator<Item = &Nomination> {
        let all = self.all.iter();
        all.filter(|it| Some(it.priority) >= self.priority)
    }

    fn add_to(&self, usage: &mut Usage, node: NodeId) {
        for nomination in self.binding().filter(|it| it.node == node) {
            usage.add(&nomination.reserved, nomination.claims.as_deref(), false);
        }
    }

    /// Returns what all nominated tasks will count against their namespaces.
    pub(super) fn charges(&self) -> impl Iterator<Item = &Charge> {
        self.all.iter().filter_map(|it| it.charge.as_ref())
    }
}

/// Returns the node that is kept for a pending task.
pub(crate) fn nominated_node(task: &Task) -> Option<NodeId> {
    match task.waiting.as_deref() {
        Some(Waiting::Preempting { node }) if task.is_unplaced() => Some(*node),
        _ => None,
    }
}

impl CapacityTracker<'_> {
    pub(super) fn load_nominations(&mut self) {
        let state = self.state;
        for task in state.unassigned() {
            if let Some(node) = nominated_node(task)
                && let Some(service) = state.service(task.service)
            {
                let spec = service.spec_at(task.spec_version).unwrap_or(&service.spec);
                self.nominate(service, &Demand::of(state, spec), node);
            }
        }
    }

    /// Keeps room on `node` for one task of a service.
    pub(crate) fn nominate(&mut self, service: &Service, demand: &Demand<'_>, node: NodeId) {
        let claims = demand.claims_on(self.state, node, &self.future_usage(node));
        self.nominations.all.push(Nomination {
            service: service.id,
            priority: service.spec.priority(),
            node,
            reserved: demand.reserved.clone(),
            claims,
            charge: demand.charge.clone(),
        });
        self.refresh_nominated_usage(node);
    }

    /// Releases the room that is kept for a service, so that its own tasks can take it.
    pub(crate) fn withdraw(&mut self, service: ServiceId) {
        let all = &mut self.nominations.all;
        let own = all.extract_if(.., |it| it.service == service);
        let nodes: BTreeSet<NodeId> = own.map(|it| it.node).collect();
        for node in nodes {
            self.refresh_nominated_usage(node);
        }
    }

    /// Begins the placement of tasks of this priority, which may take the room that is kept for
    /// lower ones.
    pub(crate) fn begin_priority(&mut self, priority: i32) {
        self.nominations.priority = Some(priority);
        let nodes: BTreeSet<NodeId> = self.nominations.all.iter().map(|it| it.node).collect();
        for node in nodes {
            self.refresh_nominated_usage(node);
        }
    }

    /// Returns the node of each of a service's nominated tasks.
    pub(crate) fn nominated(&self, service: ServiceId) -> impl Iterator<Item = NodeId> {
        let binding = self.nominations.binding();
        binding.filter_map(move |it| (it.service == service).then_some(it.node))
    }

    /// Returns a node's usage once the stopping tasks are gone and the nominated ones have come.
    pub(crate) fn future_usage(&self, node: NodeId) -> Usage {
        let mut usage = self.actual_usage(node).clone();
        for task in self.state.tasks_on(node) {
            let is_counted = task.occupies_node() && !self.nominations.evicted.contains(&task.id);
            if is_counted && self.is_stopping(task) {
                usage.remove(&task.reserved, task.claims.as_deref(), task.is_wanted());
            }
        }
        self.nominations.add_to(&mut usage, node);
        usage
    }

    /// Records the tasks that these changes stop, so that preemption counts neither on their
    /// availability nor against their room.
    pub(crate) fn note_stops(&mut self, changes: &[Change]) {
        if !self.state.has_priorities() {
            return;
        }
        let stopped = changes.iter().filter_map(|change| match *change {
            Change::SetDesired { task, desired }
            | Change::ReplaceTask {
                old: task,
                old_desired: desired,
                ..
            } => (desired >= DesiredState::Shutdown).then_some(task),
            Change::SetState { task, .. } | Change::Preempt { task, .. } => Some(task),
            _ => None,
        });
        self.nominations.stopped.extend(stopped);
    }

    /// Returns whether a task of the state has been told to stop, or will be by this pass.
    pub(crate) fn is_stopping(&self, task: &Task) -> bool {
        !task.is_wanted() || self.nominations.stopped.contains(&task.id)
    }

    /// Recomputes a node's usage including the room that is kept.
    pub(super) fn refresh_nominated_usage(&mut self, node: NodeId) {
        let mut usage = self.actual_usage(node).clone();
        self.nominations.add_to(&mut usage, node);
        self.nominations.usage.insert(node, usage);
        self.journal.push(node);
    }
}
