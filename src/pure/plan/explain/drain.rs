//! The dry run of a drain: runs the planner for every service on the node, on a copy of the state,
//! until the node is empty or nothing more happens.

use std::collections::BTreeSet;

use swarmr_spec::{Availability, Nanos, ServiceId, Timestamp};
use swarmr_state::{Node, Op, Rejected, Reply, State};

use super::dry_run::{ROUNDS_MAX, Simulation, VISITS_MAX};

/// The end of a simulated drain.
#[derive(Debug)]
pub struct DrainDryRun {
    pub state: State,
    /// Whether the simulation was given up while tasks were still leaving.
    pub cut_short: bool,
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
        state: simulation.state,
        cut_short,
    })
}

/// Returns the first wake time. Future scheduled runs are not part of the drain.
fn plan_all(simulation: &mut Simulation, services: &BTreeSet<ServiceId>) -> Option<Timestamp> {
    let wakes = services.iter().filter_map(|service| {
        simulation.service = *service;
        simulation.plan().filter(|_| !simulation.is_scheduled())
    });
    wakes.min()
}
