//! The dry run of a drain: runs the planner for every service on the node, on a copy of the state,
//! until the node is empty or nothing more happens.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::{Availability, Nanos, NodeId, ServiceId, TaskId, Timestamp};
use swarmr_state::objects::drain_blocker::DrainBlocker;
use swarmr_state::objects::task::Waiting;
use swarmr_state::{Node, Op, Rejected, Reply, State};

use super::dry_run::{ROUNDS_MAX, Simulation, VISITS_MAX};
use crate::nodes::capacity::CapacityTracker;
use crate::reconcile::reconciler::ServiceReconciler;
use crate::reconcile::rollout::drain::destination;

/// The end of a simulated drain.
#[derive(Debug)]
pub struct DrainDryRun {
    pub state: State,
    /// Whether the simulation was given up while tasks were still leaving.
    pub cut_short: bool,
    /// Where each task that still waits for its turn will go. Its update may wait for a service that is not
    /// simulated, such as a migration on another node.
    pub later_moves: BTreeMap<TaskId, Result<NodeId, DrainBlocker>>,
}

/// Simulates draining a node. `limit` is the time after which the remaining tasks are stopped.
pub fn dry_run_drain(
    state: &State,
    node: &Node,
    limit: Option<Nanos>,
    now: Timestamp,
) -> Result<DrainDryRun, Rejected> {
    let mut spec = node.spec.clone();
    spec.availability = Availability::Drain;
    let mut simulation = Simulation::new(state, ServiceId::from_bits(0), now, VISITS_MAX);
    let drain = Op::UpdateNode {
        id: node.id,
        version: node.meta.version,
        spec,
        drain_limit: limit,
    };
    if let Reply::Rejected(why) = simulation.apply(drain) {
        return Err(why);
    }
    let tasks = state.tasks_on(node.id).filter(|task| !task.has_ended());
    let services: BTreeSet<ServiceId> = tasks.map(|task| task.service).collect();
    let mut cut_short = true;
    for _ in 0..ROUNDS_MAX {
        let before = simulation.state.index();
        let wake = plan_all(&mut simulation, &services);
        if simulation.is_exhausted() {
            break;
        }
        if simulation.state.tasks_on(node.id).all(|it| it.has_ended()) {
            cut_short = false;
            break;
        }
        for service in &services {
            simulation.service = *service;
            simulation.advance_containers();
        }
        match wake {
            // What one service has done may unblock another.
            _ if simulation.state.index() != before => {}
            Some(at) => simulation.skip_to(at),
            None => {
                cut_short = false;
                break;
            }
        }
    }
    Ok(DrainDryRun {
        later_moves: later_moves(&simulation.state, node.id, now),
        state: simulation.state,
        cut_short,
    })
}

fn later_moves(
    state: &State,
    node: NodeId,
    now: Timestamp,
) -> BTreeMap<TaskId, Result<NodeId, DrainBlocker>> {
    let mut waiting = BTreeMap::<ServiceId, Vec<_>>::new();
    for task in state.tasks_on(node) {
        if matches!(
            task.waiting.as_deref(),
            Some(Waiting::Leaving(DrainBlocker::Turn))
        ) {
            waiting.entry(task.service).or_default().push(task);
        }
    }
    let mut moves = BTreeMap::new();
    for (service, tasks) in waiting {
        let Some(reconciler) = ServiceReconciler::of(state, service, now.max(state.clock())) else {
            continue;
        };
        let mut capacity = CapacityTracker::new(state);
        capacity.begin_priority(reconciler.service.spec.priority());
        for task in tasks {
            moves.insert(task.id, destination(&reconciler, &mut capacity, task));
        }
    }
    moves
}

/// Returns the first wake time. Future scheduled runs are not part of the drain.
fn plan_all(simulation: &mut Simulation, services: &BTreeSet<ServiceId>) -> Option<Timestamp> {
    let wakes = services.iter().filter_map(|service| {
        simulation.service = *service;
        simulation.plan().filter(|_| !simulation.is_scheduled())
    });
    wakes.min()
}
