//! The task table, indexed so that reading one service's or one node's tasks touches no others.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use swarmr_spec::id::Family;
use swarmr_spec::{NetworkId, NodeId, ServiceId, TaskId};

use super::difference::Difference;
use super::id_map::IdMap;
use super::task_set::TaskSet;
use crate::objects::task::Task;
use crate::objects::usage::{self, Share, Usage};

/// The tasks of one service. A separate small map has good locality, and avoids searching a table
/// of a million tasks when a service is reconciled.
type ServiceTasks = IdMap<TaskId, Arc<Task>>;

/// The task table and its indexes, which are always updated together.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Tasks {
    /// Keyed by the ID suffix that a service's tasks share, so that a task can be found by its ID
    /// alone. Services without tasks have no entry.
    by_service: OrdMap<Family, ServiceTasks>,
    count: usize,
    /// The tasks assigned to each node.
    by_node: IdMap<NodeId, Arc<NodeTasks>>,
    /// Number of tasks of each service that wait for a node. Services with none have no entry.
    unplaced: OrdMap<ServiceId, u64>,
}

/// The tasks assigned to one node.
#[derive(Debug, Clone, Default, PartialEq)]
struct NodeTasks {
    /// Includes finished tasks. Persistent, because every command that changes them clones this.
    tasks: TaskSet,
    /// The resources that these tasks occupy.
    usage: Usage,
    /// The number of unfinished tasks on each overlay. Overlays with none have no entry.
    networks: BTreeMap<NetworkId, usize>,
}

impl NodeTasks {
    /// Counts an unfinished task.
    fn add(&mut self, task: &Task, share: Share) {
        let claims = task.claims.as_deref();
        self.usage.add(&task.reserved, claims, share.active);
        for attachment in &task.attachments {
            *self.networks.entry(attachment.network).or_default() += 1;
        }
    }

    /// Reverses [`Self::add`].
    fn subtract(&mut self, task: &Task, share: Share) {
        let claims = task.claims.as_deref();
        self.usage.remove(&task.reserved, claims, share.active);
        for attachment in &task.attachments {
            match self.networks.get_mut(&attachment.network) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(self.networks.remove(&attachment.network)),
            }
        }
    }
}

/// The result of changing a task.
#[derive(Debug)]
pub(crate) struct Changed<'a, R> {
    /// The value that the closure returned.
    pub(crate) result: R,
    pub(crate) task: &'a Arc<Task>,
    /// The task's share of its node's usage, before and after the change.
    pub(crate) had: Option<Share>,
    pub(crate) has: Option<Share>,
}

impl Tasks {
    /// Returns whether one is an unchanged clone of the other.
    pub(crate) fn ptr_eq(&self, other: &Self) -> bool {
        self.by_service.ptr_eq(&other.by_service)
    }

    pub(crate) fn len(&self) -> usize {
        self.count
    }

    /// Returns the old and new value of each task that differs from `former`. The cost is
    /// proportional to the changes.
    pub(crate) fn changes<'a>(&'a self, previous: &'a Self) -> Vec<Difference<'a, Task>> {
        let mut changes = Vec::new();
        for service_diff in previous.by_service.diff(&self.by_service) {
            match service_diff {
                DiffItem::Add(_, new) => changes.extend(new.values().map(|new| (None, Some(new)))),
                DiffItem::Remove(_, old) => {
                    changes.extend(old.values().map(|old| (Some(old), None)));
                }
                DiffItem::Update {
                    old: (_, old),
                    new: (_, new),
                } => new.changes(old, &mut changes),
            }
        }
        changes
    }

    pub(crate) fn get(&self, id: TaskId) -> Option<&Arc<Task>> {
        self.by_service.get(&id.family())?.get(id)
    }

    /// Returns all tasks, grouped by service and ordered by ID within each service.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.by_service.values().flat_map(IdMap::values)
    }

    /// The tasks of one service, by id.
    pub(crate) fn of(&self, service: ServiceId) -> impl Iterator<Item = &Arc<Task>> {
        self.by_service
            .get(&service.family())
            .into_iter()
            .flat_map(IdMap::values)
    }

    /// Returns the tasks assigned to a node, ordered by ID.
    pub(crate) fn on(&self, node: NodeId) -> impl Iterator<Item = &Arc<Task>> {
        self.by_node
            .get(node)
            .into_iter()
            .flat_map(|on| on.tasks.iter())
            .filter_map(|task| self.get(task))
    }

    /// Returns the resources that tasks occupy on a node.
    pub(crate) fn usage(&self, node: NodeId) -> &Usage {
        self.by_node.get(node).map_or(&usage::NONE, |on| &on.usage)
    }

    /// Services that have tasks.
    pub(crate) fn services(&self) -> impl Iterator<Item = ServiceId> {
        let first = |tasks: &ServiceTasks| tasks.first().map(|task| task.service);
        self.by_service.values().filter_map(first)
    }

    /// Returns whether an unfinished task on `node` has an address on `network`.
    pub(crate) fn uses_network(&self, node: NodeId, network: NetworkId) -> bool {
        let node_tasks = self.by_node.get(node);
        node_tasks.is_some_and(|node_tasks| node_tasks.networks.contains_key(&network))
    }

    /// Services that have tasks without a node.
    pub(crate) fn services_waiting(&self) -> impl Iterator<Item = ServiceId> {
        self.unplaced.keys().copied()
    }

    /// Returns whether `id` is valid and unused for a new task of `service`.
    pub(crate) fn is_valid_new_id(&self, id: TaskId, service: ServiceId) -> bool {
        // A collision with another service's ID suffix is practically impossible, but is still
        // rejected.
        let fits = |siblings: &ServiceTasks| {
            let other = siblings.first();
            other.is_none_or(|other| other.service == service) && siblings.get(id).is_none()
        };
        id.family() == service.family() && self.by_service.get(&id.family()).is_none_or(fits)
    }

    /// Inserts new tasks of one service, whose IDs must be distinct and have passed `is_valid_new_id`.
    pub(crate) fn insert_all(&mut self, tasks: Vec<Arc<Task>>) {
        let Some(family) = tasks.first().map(|task| task.id.family()) else {
            return;
        };
        for task in &tasks {
            if let Some(node) = task.node {
                self.add_to_node(node, task);
            }
            self.count_unplaced(task.service, 0, u64::from(task.is_unplaced()));
        }
        self.count += tasks.len();
        let entries = tasks.into_iter().map(|task| (task.id, task)).collect();
        self.by_service
            .entry(family)
            .or_default()
            .insert_all(entries);
    }

    /// Changes a task. Its service must not change, and neither must its node once it has one.
    pub(crate) fn change<R>(
        &mut self,
        id: TaskId,
        change: impl FnOnce(&mut Task) -> R,
    ) -> Option<Changed<'_, R>> {
        let task = self.by_service.get_mut(&id.family())?.get_mut(id)?;
        let service = task.service;
        let was_unplaced = task.is_unplaced();
        let had_node = task.node.is_some();
        let had = Share::of(task);
        let result = change(Arc::make_mut(task));
        let has = Share::of(task);
        let is_unplaced = task.is_unplaced();
        if had != has || task.node.is_some() != had_node {
            let task = task.clone();
            if let Some(share) = had {
                self.change_node(share.node, |on| on.subtract(&task, share));
            }
            match task.node.filter(|_| !had_node) {
                Some(node) => self.add_to_node(node, &task),
                None => {
                    if let Some(share) = has {
                        self.change_node(share.node, |on| on.add(&task, share));
                    }
                }
            }
        }
        self.count_unplaced(service, u64::from(was_unplaced), u64::from(is_unplaced));
        Some(Changed {
            result,
            task: self.get(id)?,
            had,
            has,
        })
    }

    pub(crate) fn remove(&mut self, id: TaskId) -> Option<Arc<Task>> {
        let siblings = self.by_service.get_mut(&id.family())?;
        let task = siblings.remove(id)?;
        if siblings.is_empty() {
            self.by_service.remove(&id.family());
        }
        self.count -= 1;
        if let Some(node) = task.node {
            self.remove_from_node(node, &task);
        }
        self.count_unplaced(task.service, u64::from(task.is_unplaced()), 0);
        Some(task)
    }

    fn add_to_node(&mut self, node: NodeId, task: &Task) {
        let put = |node_tasks: &mut NodeTasks| {
            node_tasks.tasks.insert(task.id);
            if let Some(share) = Share::of(task) {
                node_tasks.add(task, share);
            }
        };
        if let Some(node_tasks) = self.by_node.get_mut(node) {
            return put(Arc::make_mut(node_tasks));
        }
        let mut node_tasks = NodeTasks::default();
        put(&mut node_tasks);
        self.by_node.insert_all(vec![(node, Arc::new(node_tasks))]);
    }

    fn remove_from_node(&mut self, node: NodeId, task: &Task) {
        let Some(on) = self.by_node.get_mut(node).map(Arc::make_mut) else {
            return;
        };
        on.tasks.remove(task.id);
        if let Some(share) = Share::of(task) {
            on.subtract(task, share);
        }
        if on.tasks.is_empty() {
            self.by_node.remove(node);
        }
    }

    fn change_node(&mut self, node: NodeId, change: impl FnOnce(&mut NodeTasks)) {
        if let Some(on) = self.by_node.get_mut(node) {
            change(Arc::make_mut(on));
        }
    }

    fn count_unplaced(&mut self, service: ServiceId, before: u64, after: u64) {
        if before == after {
            return;
        }
        let count = self.unplaced.entry(service).or_default();
        *count = (*count + after).saturating_sub(before);
        if *count == 0 {
            self.unplaced.remove(&service);
        }
    }
}

impl FromIterator<Arc<Task>> for Tasks {
    fn from_iter<I: IntoIterator<Item = Arc<Task>>>(tasks: I) -> Self {
        let mut all = Self::default();
        let mut tasks = tasks.into_iter().peekable();
        while let Some(family) = tasks.peek().map(|task| task.id.family()) {
            let siblings = std::iter::from_fn(|| tasks.next_if(|task| task.id.family() == family));
            all.insert_all(siblings.collect());
        }
        all
    }
}
