//! The choice of the tasks that a preemption stops on a node.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use swarmr_spec::{NodeId, ServiceId, Timestamp};
use swarmr_state::objects::volume::Affinity as VolumeAffinity;
use swarmr_state::{Node, Service, State, Task, Usage};

use crate::nodes::capacity::CapacityTracker;
use crate::nodes::spread::free_share;
use crate::reconcile::budget::Budget;
use crate::reconcile::reconciler::ServiceReconciler;

/// Maximum number of tasks of one priority that preempt in one pass. Each examines all nodes, so the
/// rest is left to the following passes.
const PREEMPTORS_PER_PASS: usize = 64;

/// The tasks below one priority, and what their services' budgets still allow.
#[derive(Debug)]
pub(super) struct Victims<'a> {
    state: &'a State,
    now: Timestamp,
    by_node: BTreeMap<NodeId, Vec<(&'a Service, &'a Task)>>,
    budgets: BTreeMap<ServiceId, Budget>,
    preemptors: usize,
}

/// The tasks whose removal, together with that of the stopping ones, makes room on a node.
#[derive(Debug)]
pub(super) struct Selection<'a> {
    pub(super) node: NodeId,
    pub(super) tasks: Vec<&'a Task>,
    /// The priorities of `tasks`, highest first.
    priorities: Vec<i32>,
    /// Whether a task of a lower priority is already stopping on the node.
    has_stopping_victim: bool,
}

impl Selection<'_> {
    /// Returns the sort key: the lowest priority of the most important victim, then the fewest.
    pub(super) fn cost(&self) -> (Option<i32>, usize, Vec<i32>, bool) {
        (
            self.priorities.first().copied(),
            self.tasks.len(),
            self.priorities.clone(),
            !self.has_stopping_victim,
        )
    }

    /// Returns whether the room comes from lower priorities. Other room that is about to be free is
    /// not kept for a task, but is shared fairly once it is.
    pub(super) const fn displaces_lower_priorities(&self) -> bool {
        self.has_stopping_victim || !self.tasks.is_empty()
    }
}

impl<'a> Victims<'a> {
    pub(super) fn below(state: &'a State, now: Timestamp, priority: i32) -> Self {
        let mut by_node: BTreeMap<NodeId, Vec<(&Service, &Task)>> = BTreeMap::new();
        for service in state.services().filter(|it| it.spec.priority() < priority) {
            for task in state.tasks_of(service.id).filter(|task| !task.has_ended()) {
                if let Some(node) = task.node {
                    by_node.entry(node).or_default().push((service, task));
                }
            }
        }
        Self {
            state,
            now,
            by_node,
            budgets: BTreeMap::new(),
            preemptors: 0,
        }
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.by_node.is_empty() || self.preemptors == PREEMPTORS_PER_PASS
    }

    /// Returns the victims that make a task fit on `node`, or `None` if no allowed choice does. As
    /// in Kubernetes, it removes all possible victims, and then puts back as many as still leave
    /// room, the most important first. Services for which `is_needed` holds are spared.
    pub(super) fn select(
        &mut self,
        capacity: &CapacityTracker<'_>,
        node: &Node,
        fits: &dyn Fn(&Usage) -> bool,
        is_needed: &dyn Fn(&Service) -> bool,
    ) -> Option<Selection<'a>> {
        let mut lower = self.by_node.get(&node.id).cloned().unwrap_or_default();
        let present = capacity.usage(node.id);
        if lower.is_empty() && present.present == present.active {
            return None;
        }
        let mut selection = Selection {
            node: node.id,
            tasks: Vec::new(),
            priorities: Vec::new(),
            has_stopping_victim: lower.iter().any(|(_, task)| capacity.is_stopping(task)),
        };
        lower.retain(|(service, task)| {
            !capacity.is_stopping(task) && !self.is_protected(task) && !is_needed(service)
        });
        // Large tasks come first, so that fewer have to stop, and then those with the least to lose.
        lower.sort_by_cached_key(|(service, task)| {
            let mut alone = Usage::default();
            alone.add(&task.reserved, None, true);
            let newest = Reverse((task.meta.created_at, task.slot));
            let left_free = free_share(node, &alone);
            (
                service.spec.priority(),
                left_free,
                task.is_serving(),
                newest,
            )
        });
        let mut budgets = BTreeMap::new();
        lower.retain(|(service, task)| {
            let budget = budgets
                .entry(service.id)
                .or_insert_with(|| self.budget(capacity, service));
            let is_allowed = budget.allows(task);
            if is_allowed {
                budget.spend(task);
            }
            is_allowed
        });
        let mut usage = capacity.future_usage(node.id);
        for (_, task) in &lower {
            usage.remove(&task.reserved, task.claims.as_deref(), true);
        }
        if !fits(&usage) {
            return None;
        }
        for (service, task) in lower.into_iter().rev() {
            usage.add(&task.reserved, task.claims.as_deref(), true);
            if !fits(&usage) {
                usage.remove(&task.reserved, task.claims.as_deref(), true);
                selection.tasks.push(task);
                selection.priorities.push(service.spec.priority());
            }
        }
        Some(selection)
    }

    /// Records that a selection is carried out.
    pub(super) fn spend(&mut self, selection: &Selection<'_>) {
        self.preemptors += 1;
        for task in &selection.tasks {
            if let Some(budget) = self.budgets.get_mut(&task.service) {
                budget.spend(task);
            }
        }
    }

    /// Returns whether a task is never preempted, or has a volume that is about to be bound.
    fn is_protected(&self, task: &Task) -> bool {
        let mut uses = self.state.task_volumes(task).into_iter();
        !self.state.is_preemptible(task) || uses.any(|it| it.affinity == VolumeAffinity::Binds)
    }

    fn budget(&mut self, capacity: &CapacityTracker<'_>, service: &Service) -> Budget {
        if service.spec.disruption_budget().is_none() {
            return Budget::default();
        }
        *self.budgets.entry(service.id).or_insert_with(|| {
            let reconciler = ServiceReconciler::of(self.state, service.id, self.now);
            let budget =
                reconciler.map(|it| Budget::without(&it, |task| capacity.is_stopping(task)));
            budget.unwrap_or_default()
        })
    }
}
