//! Invariants that hold at every moment of a history.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_plan::Plan;
use swarmr_spec::{Nanos, ServiceId, TaskId, UpdateOrder};
use swarmr_state::objects::task::{DesiredState, Slot, TaskState};
use swarmr_state::{Change, Service, State, Task};

use super::{allowed_to_run, live, predecessor};
use crate::world::World;

fn starts_first(service: &Service) -> bool {
    service.spec.update_policy().order == UpdateOrder::StartFirst
}

/// A service never has more slots than replicas, and a slot never has more than one task that may run, or two
/// with start-first.
pub(super) fn assert_within_desired_count(world: &World) {
    for service in world.state.services() {
        let mut slots: BTreeMap<Slot, usize> = BTreeMap::new();
        for task in allowed_to_run(&world.state, service.id) {
            *slots.entry(task.slot).or_default() += 1;
        }
        if let Some(replicas) = service.spec.replicas() {
            assert!(slots.len() as u64 <= replicas, "too many slots: {slots:?}");
        }
        let limit = if starts_first(service) { 2 } else { 1 };
        assert!(
            slots.values().all(|tasks| *tasks <= limit),
            "too many tasks in a slot: {slots:?}"
        );
    }
}

/// Checks that at most one container actually runs in each slot of a stop-first service. Tasks on
/// nodes that were down, in removed slots, or that had to leave their node immediately are exempt,
/// unless the service is strict.
#[derive(Debug, Default)]
pub(super) struct DuplicateCheck {
    exempt: BTreeSet<TaskId>,
}

impl DuplicateCheck {
    pub(super) fn check(&mut self, world: &World) {
        let mut running: BTreeMap<(ServiceId, Slot), Vec<TaskId>> = BTreeMap::new();
        for task in world.state.tasks() {
            let is_node_down = task
                .node
                .and_then(|node| world.state.node(node))
                .is_none_or(|node| node.is_down());
            let is_abandoned = task.desired == DesiredState::Remove || task.has_ended();
            if (is_node_down || is_abandoned) && !world.state.is_strict(task) {
                self.exempt.insert(task.id);
            }
            let stop_first = world
                .state
                .service(task.service)
                .is_some_and(|service| !starts_first(service));
            if stop_first && world.agents.runs(task.id) && !self.exempt.contains(&task.id) {
                let slot = (task.service, task.slot);
                running.entry(slot).or_default().push(task.id);
            }
        }
        for (slot, tasks) in running {
            assert!(tasks.len() == 1, "duplicate tasks in {slot:?}: {tasks:?}");
        }
    }
}

/// Nodes are never overcommitted by tasks that can run at the same time.
pub(super) fn assert_no_overcommitment(world: &World) {
    for node in world.state.nodes() {
        let mut used = world.state.usage(node.id).clone();
        for task in world
            .state
            .tasks_on(node.id)
            .filter(|task| task.occupies_node())
        {
            // One that is stopped before it has started never runs.
            let was_withdrawn = !task.is_wanted()
                && task.gate.after.is_some()
                && task.status.state < TaskState::Starting;
            if was_withdrawn
                || predecessor(&world.state, task).is_some_and(|old| old.node == task.node)
            {
                used.remove(&task.reserved, None, task.is_wanted());
            }
        }
        let description = &node.description;
        assert!(used.nano_cpus <= description.nano_cpus, "node {}", node.id);
        assert!(
            used.memory_bytes <= description.memory_bytes,
            "node {}",
            node.id
        );
        // No node ever has more than two.
        assert!(used.taken.count("ssd") <= 2, "node {}", node.id);
        let mut devices = BTreeSet::new();
        for task in world
            .state
            .tasks_on(node.id)
            .filter(|task| task.occupies_node())
        {
            for device in task.claims.iter().flat_map(|claims| &claims.devices) {
                let alone = devices.insert((&device.kind, &device.id));
                assert!(alone, "two tasks have {device:?} of node {}", node.id);
            }
        }
        assert!(
            used.host_ports.values().all(|tasks| *tasks <= 1),
            "two tasks have a port of node {}",
            node.id
        );
    }
}

/// Checks that the number of slots in flight never exceeds the policy's parallelism. It tracks them
/// from the planner's changes, independently of the planner's own count. Only changes of the
/// container spec count, because a change of placement alone cannot be distinguished from a move.
#[derive(Debug, Default)]
pub(super) struct ParallelismCheck {
    taken: BTreeSet<TaskId>,
}

impl ParallelismCheck {
    pub(super) fn record_plan(&mut self, state: &State, plan: &Plan) {
        for change in &plan.changes {
            let Change::ReplaceTask { old, new, .. } = change else {
                continue;
            };
            let Some(old) = state.task(*old) else {
                continue;
            };
            // An overdue slot is no longer in flight, whatever follows.
            let is_abandoned = state
                .service(old.service)
                .and_then(|service| service.rollout.as_ref())
                .is_some_and(|rollout| rollout.overdue.contains(&old.slot));
            if is_abandoned {
                self.taken.remove(&old.id);
            }
            let steps = is_step(state, old, new.spec_version) && old.node.is_some();
            // A slot stays in flight when its node is lost or another update starts, but not after
            // its task has failed.
            let in_flight = self.taken.contains(&old.id)
                && old.came_by_a_step()
                && old.running_since.is_none()
                && !old.has_ended();
            if steps || in_flight || new.in_move {
                self.taken.insert(new.id);
            }
        }
    }

    pub(super) fn check(&mut self, world: &World) {
        for service in world.state.services() {
            let Some(rollout) = &service.rollout else {
                continue;
            };
            for task in live(&world.state, service.id) {
                if rollout.overdue.contains(&task.slot) {
                    self.taken.remove(&task.id);
                }
            }
        }
        let mut in_flight: BTreeMap<ServiceId, Vec<&Task>> = BTreeMap::new();
        for task in world.state.tasks() {
            let waits = task.is_wanted() && !task.has_ended() && task.running_since.is_none();
            if waits && task.came_by_a_step() && self.taken.contains(&task.id) {
                in_flight.entry(task.service).or_default().push(task);
            }
        }
        for (service, tasks) in in_flight {
            let slots: BTreeSet<Slot> = tasks.iter().map(|task| task.slot).collect();
            let service = world
                .state
                .service(service)
                .expect("the service has desired tasks");
            let limit = service.spec.update_policy().parallelism;
            assert!(
                limit.is_none_or(|limit| slots.len() as u64 <= limit),
                "{} slots in flight, {limit:?} allowed: {tasks:#?} {:#?}",
                slots.len(),
                service.rollout
            );
        }
    }
}

fn is_step(state: &State, old: &Task, version: u64) -> bool {
    let Some(service) = state.service(old.service) else {
        return false;
    };
    let is_rolling_out = service
        .rollout
        .as_ref()
        .is_some_and(|rollout| rollout.state.is_active());
    let container = |version| {
        service
            .spec_at(version)
            .map(|spec| spec.task_template.container_spec.clone())
    };
    let restarts = old.spec_version < service.renewed && version >= service.renewed;
    is_rolling_out && (restarts || container(old.spec_version) != container(version))
}

/// No restart waits longer than its policy's longest delay.
pub(super) fn assert_restart_delay_capped(world: &World) {
    for task in world.state.tasks() {
        let Some(service) = world.state.service(task.service) else {
            continue;
        };
        let (Some(start), Some(spec)) = (task.gate.not_before, service.spec_at(task.spec_version))
        else {
            continue;
        };
        let extension = spec.extension().restart.unwrap_or_default();
        let longest = extension.max_delay.unwrap_or(Nanos::from_secs(300));
        // A moved task keeps the original start time, so measuring from its creation never
        // overstates the wait.
        let waits = start - task.meta.created_at;
        assert!(
            waits <= longest,
            "waits {waits}, at most {longest}: {task:#?}"
        );
    }
}
