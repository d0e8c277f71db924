//! The order in which competing services get capacity: by priority, and within a priority by
//! weighted dominant resource fairness (DRF) among namespaces.
//!
//! The namespace whose largest share of any resource, divided by its weight, is the smallest places
//! tasks until it has caught up with the next one. A task that fits nowhere does not hold up others.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use swarmr_spec::ServiceId;
use swarmr_state::{NamespaceUsage, State};

use super::victims::Victims;
use super::{place, preemption};
use crate::nodes::capacity::CapacityTracker;
use crate::reconcile::reconciler::ServiceReconciler;

/// The smallest share of the cluster that a namespace takes in one turn. Each turn visits all tasks
/// of a service, so this bounds the cost of a pass in which thousands of small tasks compete.
const QUANTUM: f64 = 1.0 / 256.0;

/// Returns whether the order of placements can matter.
pub(crate) fn is_needed(state: &State) -> bool {
    state.has_namespaces() || state.has_priorities()
}

/// Places the pending tasks of these services, and preempts for those that fit nowhere.
/// `in_progress` is kept at the service that is being worked on.
pub(crate) fn place<'a>(
    contenders: &mut [ServiceReconciler<'a>],
    capacity: &mut CapacityTracker<'_>,
    in_progress: &mut Option<ServiceId>,
) {
    let Some((state, now)) = contenders.first().map(|it| (it.state, it.now)) else {
        return;
    };
    let mut levels: BTreeMap<Reverse<i32>, Vec<&mut ServiceReconciler<'a>>> = BTreeMap::new();
    for reconciler in contenders {
        capacity.note_stops(reconciler.changes());
        let priority = Reverse(reconciler.service.spec.priority());
        levels.entry(priority).or_default().push(reconciler);
    }
    for (Reverse(priority), mut level) in levels {
        capacity.begin_priority(priority);
        for reconciler in level.iter_mut().filter(|_| state.has_priorities()) {
            *in_progress = Some(reconciler.service.id);
            preemption::resume(reconciler, capacity);
        }
        take_turns(state, &mut level, capacity, |it, capacity, remaining| {
            *in_progress = Some(it.service.id);
            place::place_up_to(it, capacity, remaining);
        });
        level.retain(|it| preemption::is_wanted(it));
        if level.is_empty() {
            continue;
        }
        for reconciler in &level {
            capacity.note_stops(reconciler.changes());
        }
        let mut victims = Victims::below(state, now, priority);
        take_turns(state, &mut level, capacity, |it, capacity, remaining| {
            *in_progress = Some(it.service.id);
            preemption::preempt(it, capacity, &mut victims, remaining);
        });
    }
}

/// The services of one namespace that still have tasks to place.
struct Queue<'a> {
    namespace: &'a str,
    weight: f64,
    /// The dominant share, divided by the weight.
    share: f64,
    services: VecDeque<usize>,
}

/// Calls `act` for each service until it is done. `act` gets the number of tasks that it may find
/// room for and decrements it. The service is done once some of that number is left over.
fn take_turns<'a>(
    state: &'a State,
    services: &mut [&mut ServiceReconciler<'a>],
    capacity: &mut CapacityTracker<'_>,
    mut act: impl FnMut(&mut ServiceReconciler<'a>, &mut CapacityTracker<'_>, &mut usize),
) {
    let mut by_namespace: BTreeMap<&str, VecDeque<usize>> = BTreeMap::new();
    for (position, reconciler) in services.iter().enumerate() {
        let namespace = state.namespace_of_service(reconciler.service.id);
        by_namespace
            .entry(namespace)
            .or_default()
            .push_back(position);
    }
    if by_namespace.len() == 1 {
        for reconciler in services {
            act(reconciler, capacity, &mut { usize::MAX });
        }
        return;
    }
    let total = state.cluster_capacity();
    let queue = |(namespace, services)| {
        let weight = state.namespace(namespace).map_or(1, |it| it.spec.weight());
        let weight = f64::from(weight.max(1));
        Queue {
            namespace,
            weight,
            share: capacity.namespace_usage(namespace).dominant_share(&total) / weight,
            services,
        }
    };
    let mut queues: Vec<Queue<'_>> = by_namespace.into_iter().map(queue).collect();
    loop {
        queues.retain(|queue| !queue.services.is_empty());
        queues.sort_by(|one, other| {
            let by_share = one.share.total_cmp(&other.share);
            by_share.then(one.namespace.cmp(other.namespace))
        });
        let Some((queue, others)) = queues.split_first_mut() else {
            return;
        };
        let reconciler = &mut *services[queue.services[0]];
        let mut remaining = others.first().map_or(usize::MAX, |next| {
            let used = capacity.namespace_usage(queue.namespace);
            turn_length(reconciler, used, &total, next.share * queue.weight)
        });
        act(reconciler, capacity, &mut remaining);
        if remaining > 0 {
            queue.services.pop_front();
        }
        let used = capacity.namespace_usage(queue.namespace);
        queue.share = used.dominant_share(&total) / queue.weight;
    }
}

/// Returns how many of a service's tasks bring its namespace's dominant share up to `goal`.
fn turn_length(
    reconciler: &ServiceReconciler<'_>,
    mut used: NamespaceUsage,
    total: &NamespaceUsage,
    goal: f64,
) -> usize {
    let task = NamespaceUsage::of_task(&reconciler.service.spec);
    let step = task.dominant_share(total);
    let mut counts = 1..=reconciler.tasks().count();
    let length = counts.find(|count| {
        used.add(&task);
        *count as f64 * step >= QUANTUM && used.dominant_share(total) >= goal
    });
    length.unwrap_or(usize::MAX)
}
