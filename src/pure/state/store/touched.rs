//! Change tracking, which makes the cost of reconciliation proportional to the changes instead of
//! the size of the cluster.

use imbl::{OrdMap, OrdSet, Vector};
use swarmr_spec::{NodeId, ServiceId};

/// The log index of the last change to each service (including its tasks), and to any input of the
/// assignments. It is derived during `apply`, and is identical on managers that have applied the
/// same entries since they started.
#[derive(Debug, Clone, Default)]
pub struct Touched {
    services: OrdMap<ServiceId, u64>,
    order: OrdSet<(u64, ServiceId)>,
    assignments: u64,
    /// Changes that affect the assignments of single nodes, and nothing that they share.
    single_assignments: Journal,
    /// The service and log index that were recorded last. This is a cache, because consecutive
    /// changes mostly concern the same service.
    last: Option<(ServiceId, u64)>,
    /// The log index at which the services with waiting tasks were last marked for reconciliation.
    waiting: u64,
    /// Nodes whose own object changed.
    nodes: Journal,
    /// Nodes whose object or tasks changed.
    loads: Journal,
}

/// Recent changes of nodes with their log indexes, oldest first.
#[derive(Debug, Clone, Default)]
struct Journal {
    changes: Vector<(u64, NodeId)>,
    /// Changes up to this log index have been dropped.
    truncated_at: u64,
}

impl Journal {
    /// Number of changes that are kept.
    const LENGTH: usize = 65_536;

    /// Returns the nodes that changed after `index`, possibly with duplicates, or `None` if the
    /// journal does not reach back that far.
    fn since(&self, index: u64) -> Option<impl Iterator<Item = NodeId>> {
        let later = self.changes.iter().rev();
        (index >= self.truncated_at).then(|| {
            later
                .take_while(move |(at, _)| *at > index)
                .map(|(_, node)| *node)
        })
    }

    fn push(&mut self, index: u64, node: NodeId) {
        if self.changes.len() == Self::LENGTH
            && let Some((truncated_at, _)) = self.changes.pop_front()
        {
            self.truncated_at = truncated_at;
        }
        self.changes.push_back((index, node));
    }

    /// Clears the journal, and treats all changes up to `index` as unknown.
    fn begin(&mut self, index: u64) {
        *self = Self {
            truncated_at: index,
            ..Self::default()
        };
    }
}

impl Touched {
    /// Returns the services that changed after `index`, each once.
    pub fn services_since(&self, index: u64) -> impl Iterator<Item = ServiceId> {
        let first = (index.saturating_add(1), ServiceId::from_bits(0));
        self.order.range(first..).map(|(_, service)| *service)
    }

    pub(crate) fn last_change(&self, service: ServiceId) -> u64 {
        self.services.get(&service).copied().unwrap_or(0)
    }

    /// Returns the log index of the last change that can affect any node's assignment.
    pub const fn assignments(&self) -> u64 {
        self.assignments
    }

    /// Returns the nodes whose assignments can have changed after `index` for a reason that
    /// [`Self::assignments`] does not cover. The result is as for [`Self::nodes_since`].
    pub fn single_assignments_since(&self, index: u64) -> Option<impl Iterator<Item = NodeId>> {
        self.single_assignments.since(index)
    }

    pub(crate) fn mark_assignment(&mut self, node: NodeId, index: u64) {
        self.single_assignments.push(index, node);
    }

    /// Returns the nodes that changed after `index`, possibly with duplicates, or `None` if the
    /// journal does not reach back that far.
    pub fn nodes_since(&self, index: u64) -> Option<impl Iterator<Item = NodeId>> {
        self.nodes.since(index)
    }

    /// Like `nodes_since`, but includes nodes on which tasks were added, removed or finished.
    pub fn loads_since(&self, index: u64) -> Option<impl Iterator<Item = NodeId>> {
        self.loads.since(index)
    }

    /// Returns `true` only on the first call for each log index, so that the caller marks the
    /// services with waiting tasks for reconciliation once per command.
    pub(crate) const fn mark_waiting_once(&mut self, index: u64) -> bool {
        let begins = self.waiting != index;
        self.waiting = index;
        begins
    }

    /// Records a change of a node.
    pub fn node(&mut self, node: NodeId, index: u64) {
        self.nodes.push(index, node);
        self.loads.push(index, node);
    }

    /// Records a change of a node's tasks.
    pub fn load(&mut self, node: NodeId, index: u64) {
        self.loads.push(index, node);
    }

    /// Treats all changes of nodes up to `index` as unknown.
    pub fn begin(&mut self, index: u64) {
        self.nodes.begin(index);
        self.loads.begin(index);
        self.single_assignments.begin(index);
    }

    pub fn service(&mut self, service: ServiceId, index: u64) {
        if self.last == Some((service, index)) || self.services.get(&service) == Some(&index) {
            return;
        }
        self.last = Some((service, index));
        if let Some(before) = self.services.insert(service, index) {
            self.order.remove(&(before, service));
        }
        self.order.insert((index, service));
        self.assignments = index;
    }

    pub(crate) const fn mark_all_assignments(&mut self, index: u64) {
        self.assignments = index;
    }

    pub fn forget(&mut self, service: ServiceId, index: u64) {
        if let Some(before) = self.services.remove(&service) {
            self.order.remove(&(before, service));
        }
        self.last = None;
        self.assignments = index;
    }
}
