//! The dry run of a volume move or a failover, which shows whether its tasks can run on the target node.

use std::collections::BTreeSet;

use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::{NodeId, ServiceId, Timestamp};
use swarmr_state::objects::protection::{FailoverPlan, ProtectionChange};
use swarmr_state::objects::task::{Slot, Waiting};
use swarmr_state::objects::volume::{TransferReport, TransferStatus, VolumeAction, VolumeProblem};
use swarmr_state::{Op, Rejected, Reply, State};

use super::dry_run::{Simulation, VISITS_MAX};

/// Enough rounds to copy, stop the tasks, finish the move and place their successors.
const ROUNDS: usize = 12;

/// Checks that the tasks that a move of the volume stops would be placed on `to` afterwards. It runs
/// the planner on a copy of the state, so that every rule of the scheduler applies. A move that
/// `apply` refuses stops no task, and passes.
pub fn check_move(state: &State, name: &str, to: NodeId, now: Timestamp) -> Result<(), Rejected> {
    let mut simulation = Simulation::new(state, ServiceId::from_bits(0), now, VISITS_MAX);
    let start = Op::ChangeVolume {
        name: name.to_owned(),
        action: VolumeAction::Move { to },
    };
    if matches!(simulation.apply(start), Reply::Rejected(_)) {
        return Ok(());
    }
    let Some(moving) = simulation.state.volume_move(name) else {
        return Ok(());
    };
    let slots = bound_slots(&simulation.state, moving.volumes.keys(), moving.from);
    let services: BTreeSet<ServiceId> = slots.iter().map(|(service, _)| *service).collect();
    let mut specs = services.iter().filter_map(|id| state.service(*id));
    if let Some(pod) = specs.find(|it| it.spec.is_workload_of(WorkloadKind::Pod)) {
        return Err(rejection(
            name,
            format!(
                "the pod of {} mounts it, and no controller would create that pod again on another node. \
             Delete the pod first, and create it again after the move",
                pod.name()
            ),
        ));
    }
    check_placements(simulation, name, to, &slots)
}

/// Like [`check_move`], for a failover. A bare pod is no obstacle, because it is lost anyway.
pub fn check_failover(state: &State, plan: &FailoverPlan, now: Timestamp) -> Result<(), Rejected> {
    let Some(name) = plan.volumes.first() else {
        return Ok(());
    };
    let slots = bound_slots(state, plan.volumes.iter(), plan.from);
    let mut simulation = Simulation::new(state, ServiceId::from_bits(0), now, VISITS_MAX);
    let failover = ProtectionChange::Failover {
        name: name.clone(),
        node: plan.to,
        snapshot_at: plan.snapshot_at,
        force: true,
    };
    match simulation.apply(Op::ChangeProtection(Box::new(failover))) {
        Reply::Rejected(rejected) => Err(rejected),
        _ => check_placements(simulation, name, plan.to, &slots),
    }
}

fn rejection(name: &str, problem: String) -> Rejected {
    Rejected::Volume {
        name: name.to_owned(),
        problem,
    }
}

/// Runs the simulation, and checks that `to` has rejected no task of these slots.
fn check_placements(
    mut simulation: Simulation,
    name: &str,
    to: NodeId,
    slots: &BTreeSet<(ServiceId, Slot)>,
) -> Result<(), Rejected> {
    let services: BTreeSet<ServiceId> = slots.iter().map(|(service, _)| *service).collect();
    for _ in 0..ROUNDS {
        finish_pass(&mut simulation, name);
        for service in &services {
            simulation.service = *service;
            simulation.plan();
            simulation.advance_containers();
        }
    }
    let after = &simulation.state;
    for service in services.iter().filter_map(|id| after.service(*id)) {
        for task in after.tasks_of(service.id) {
            if slots.contains(&(service.id, task.slot))
                && let Some(Waiting::Volume(wait)) = task.waiting.as_deref()
                && let VolumeProblem::Rejected(why) = &wait.problem
                && wait.node == to
            {
                return Err(rejection(
                    name,
                    format!(
                        "service {} mounts it, and could not run on node {} ({why}). Choose another node, or \
                     change the service",
                        service.name(),
                        wait.hostname
                    ),
                ));
            }
        }
    }
    Ok(())
}

/// Returns the slots whose tasks follow these volumes on `node`.
fn bound_slots<'a>(
    state: &State,
    volumes: impl Iterator<Item = &'a String>,
    node: NodeId,
) -> BTreeSet<(ServiceId, Slot)> {
    let mut slots = BTreeSet::new();
    for volume in volumes {
        for (task, used) in state.volume_tasks(volume) {
            if task.is_wanted() && !task.has_ended() && used.bound_node() == Some(node) {
                slots.insert((task.service, task.slot));
            }
        }
    }
    slots
}

/// Reports the current pass of the move as done, as its target node would.
fn finish_pass(simulation: &mut Simulation, name: &str) {
    let Some(moving) = simulation.state.volume_move(name).cloned() else {
        return;
    };
    let Some(pass) = simulation.state.move_pass(&moving) else {
        return;
    };
    for volume in moving.volumes.keys() {
        let report = TransferReport {
            volume: volume.clone(),
            id: moving.attempt,
            pass,
            status: TransferStatus::Done,
        };
        simulation.apply(Op::ReportTransfer {
            node: moving.to,
            report: Box::new(report),
        });
    }
}
