//! The room that is kept on nodes for tasks that have preempted others.
//!
//! Victims stop one by one. Without a nomination, smaller tasks would take each freed part, and the
//! preemptor would have to preempt again. Nominations are derived from `Waiting::Preempting` at the
//! start of each pass, and bind the tasks of the same or a lower priority.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::{NodeId, ServiceId, TaskId};
use swarmr_state::objects::claims::Claims;
use swarmr_state::objects::task::{DesiredState, Waiting};
use swarmr_state::objects::usage::Reserved;
use swarmr_state::{Change, Service, Task, Usage};

use super::capacity::CapacityTracker;
use super::demand::{Charge, Demand};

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
        self.refresh_kept(node);
    }

    /// Releases the room that is kept for a service, so that its own tasks can take it.
    pub(crate) fn withdraw(&mut self, service: ServiceId) {
        let all = &mut self.nominations.all;
        let own = all.extract_if(.., |it| it.service == service);
        let nodes: BTreeSet<NodeId> = own.map(|it| it.node).collect();
        for node in nodes {
            self.refresh_kept(node);
        }
    }

    /// Begins the placement of tasks of this priority, which may take the room that is kept for
    /// lower ones.
    pub(crate) fn begin_priority(&mut self, priority: i32) {
        self.nominations.priority = Some(priority);
        let nodes: BTreeSet<NodeId> = self.nominations.all.iter().map(|it| it.node).collect();
        for node in nodes {
            self.refresh_kept(node);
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
    pub(super) fn refresh_kept(&mut self, node: NodeId) {
        let mut usage = self.actual_usage(node).clone();
        self.nominations.add_to(&mut usage, node);
        self.nominations.usage.insert(node, usage);
        self.journal.push(node);
    }
}
