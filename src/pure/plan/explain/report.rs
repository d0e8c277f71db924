//! Explains why a service's tasks are waiting, node by node, and suggests changes that would let
//! them run.

use std::collections::BTreeMap;

use swarmr_spec::{NodeId, ServiceId, ServiceSpec, Timestamp};
use swarmr_state::objects::drain_blocker::DrainBlocker;
use swarmr_state::objects::task::{Slot, Waiting};
use swarmr_state::objects::volume::VolumeProblem;
use swarmr_state::{Node, State, Task};

use super::filter_failures::{self, Verdict};
use super::limits;
use super::suggestions::{self, Suggestion};
use crate::nodes::capacity::CapacityTracker;
use crate::nodes::filters::Requirements;
use crate::reconcile::reconciler::ServiceReconciler;
use crate::reconcile::scheduler::affinity::Affinity;
use crate::reconcile::scheduler::place::own_by_node;
use crate::reconcile::wait::Wait;

/// Maximum number of suggestions.
const SUGGESTIONS_MAX: usize = 3;

/// Everything that a service waits for.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Explanation {
    /// The waiting tasks, grouped by reason.
    pub waiting: Vec<WaitingTasks>,
    /// The conditions that the service's rollout waits for.
    pub rollout: Vec<Wait>,
}

/// Tasks of one spec that wait for the same reason.
#[derive(Debug, Clone, PartialEq)]
pub struct WaitingTasks {
    pub slots: Vec<Slot>,
    pub spec_version: u64,
    pub reason: Waiting,
    /// The filter results of each node. Empty if the tasks are not waiting for a node.
    pub nodes: Vec<Verdict>,
    /// Suggestions that would let one of them run, smallest change first.
    pub remedies: Vec<Suggestion>,
}

/// Explains the current state of a service. This is a pure function, so any manager can answer.
pub fn explain(state: &State, service: ServiceId, now: Timestamp) -> Explanation {
    let now = now.max(state.clock());
    let Some(reconciler) = ServiceReconciler::of(state, service, now) else {
        return Explanation::default();
    };
    let mut capacity = CapacityTracker::new(state);
    capacity.begin_priority(reconciler.service.spec.priority());
    let mut waiting: Vec<WaitingTasks> = Vec::new();
    for task in reconciler
        .tasks()
        .filter(|task| task.is_wanted() && !task.has_ended())
    {
        let Some(reason) = &task.waiting else {
            continue;
        };
        let same = |known: &&mut WaitingTasks| {
            known.reason == **reason
                && known.spec_version == task.spec_version
                && task.slot.node().is_none()
        };
        match waiting.iter_mut().find(same) {
            Some(known) => known.slots.push(task.slot),
            None => waiting.push(explain_task(&reconciler, &capacity, task, reason)),
        }
    }
    for tasks in &mut waiting {
        tasks.slots.sort();
    }
    waiting.sort_by(|one, other| one.slots.cmp(&other.slots));
    Explanation {
        waiting,
        rollout: crate::waits(state, service, now),
    }
}

fn explain_task(
    reconciler: &ServiceReconciler<'_>,
    capacity: &CapacityTracker<'_>,
    task: &Task,
    reason: &Waiting,
) -> WaitingTasks {
    let (nodes, remedies) = match reason {
        Waiting::NoSuitableNode(_) => evaluate_nodes(reconciler, capacity, task, task.slot.node()),
        Waiting::Leaving(DrainBlocker::NowhereElse(why))
            if matches!(**why, Waiting::NoSuitableNode(_)) =>
        {
            evaluate_nodes(reconciler, capacity, task, task.slot.node())
        }
        Waiting::Volume(wait) if matches!(wait.problem, VolumeProblem::Rejected(_)) => {
            evaluate_nodes(reconciler, capacity, task, Some(wait.node))
        }
        _ => {
            let task = (task, &**reconciler.placing_spec_of(task));
            let suggestion = limits::suggestion(reconciler.state, capacity, task, reason);
            (Vec::new(), suggestion.into_iter().collect())
        }
    };
    WaitingTasks {
        slots: vec![task.slot],
        spec_version: task.spec_version,
        reason: reason.clone(),
        nodes,
        remedies,
    }
}

fn evaluate_nodes(
    reconciler: &ServiceReconciler<'_>,
    capacity: &CapacityTracker<'_>,
    task: &Task,
    only: Option<NodeId>,
) -> (Vec<Verdict>, Vec<Suggestion>) {
    let spec: &ServiceSpec = reconciler.placing_spec_of(task);
    let requirements = Requirements::of(reconciler.state, spec);
    let affinity = Affinity::of(reconciler, capacity, spec);
    let own_tasks: BTreeMap<NodeId, u64> = own_by_node(reconciler);
    let mut verdicts = Vec::new();
    let mut suggested = Vec::new();
    let candidates = reconciler
        .state
        .nodes()
        .filter(|node| only.is_none_or(|only| node.id == only));
    for node in candidates {
        let usage = capacity.usage(node.id);
        let own_tasks = own_tasks.get(&node.id).copied().unwrap_or(0);
        let failures = filter_failures::of(&requirements, &affinity, node, usage, own_tasks);
        let satisfies_affinity =
            |spec: &ServiceSpec, node: &Node| satisfies_affinity(reconciler, capacity, spec, node);
        suggested.extend(suggestions::of(
            reconciler.state,
            spec,
            node,
            usage,
            own_tasks,
            &failures,
            &satisfies_affinity,
        ));
        verdicts.push(Verdict {
            node: node.id,
            obstacles: failures,
        });
    }
    suggested.retain(|suggestion| !suggestion.fixes.is_empty());
    suggested.sort_by_key(Suggestion::size);
    suggested.dedup_by(|suggestion, previous| suggestion.is_duplicate_of(previous));
    let fewest = suggested
        .first()
        .map_or(0, |suggestion| suggestion.fixes.len());
    suggested.retain(|suggestion| suggestion.fixes.len() == fewest);
    suggested.truncate(SUGGESTIONS_MAX);
    (verdicts, suggested)
}

/// Returns whether all affinity rules allow a task of `spec` on `node`, where a suggestion may have
/// modified both.
fn satisfies_affinity(
    reconciler: &ServiceReconciler<'_>,
    capacity: &CapacityTracker<'_>,
    spec: &ServiceSpec,
    node: &Node,
) -> bool {
    Affinity::of(reconciler, capacity, spec)
        .reject(node)
        .is_none()
}
