//! Properties that hold once the cluster has been healthy for a while.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_plan::explain;
use swarmr_plan::{Wait, waits};
use swarmr_state::objects::service::Hold;
use swarmr_state::objects::task::{DesiredState, NodeRejection, Slot, TaskState, Waiting};
use swarmr_state::{Service, State};

use super::live;
use crate::world::World;

/// With a progress deadline, no rollout runs forever: it finishes, or waits for a user or a
/// dependency.
pub(super) fn assert_rollouts_finish(world: &World) {
    for service in world.state.services() {
        let Some(rollout) = &service.rollout else {
            continue;
        };
        let policy = if rollout.state.is_rollback() {
            service.spec.rollback_policy()
        } else {
            service.spec.update_policy()
        };
        let ends = policy.progress_deadline.is_some() && !service.stopped;
        let awaits = rollout.hold == Some(Hold::Promotion) || waits_for_dependency(world, service);
        assert!(
            !ends || awaits || !rollout.state.is_active(),
            "the rollout never finishes: {rollout:#?}"
        );
    }
}

/// Returns whether a rollout reports that it is waiting for another service.
fn waits_for_dependency(world: &World, service: &Service) -> bool {
    waits(&world.state, service.id, world.now)
        .iter()
        .any(|wait| matches!(wait, Wait::Dependency(_)))
}

/// Once the cluster has healed, each task runs or reports why it does not, and a rollout stays
/// active only if it has something to wait for.
pub(super) fn assert_converged(world: &World) {
    for service in world.state.services() {
        crate::jobs::rest(world, service);
        let mut waiting = false;
        for task in live(&world.state, service.id) {
            let runs = task.status.state == TaskState::Running;
            assert!(
                runs || task.waiting.is_some(),
                "is pending without a reason: {task:#?}"
            );
            waiting |= task.waiting.is_some();
        }
        let is_rolling_out = service
            .rollout
            .as_ref()
            .is_some_and(|rollout| rollout.state.is_active());
        let held = waits_for_dependency(world, service)
            || service
                .rollout
                .as_ref()
                .is_some_and(|rollout| rollout.hold.is_some() || rollout.state.is_paused());
        assert!(
            !is_rolling_out || waiting || held || service.stopped,
            "hangs: {:#?}",
            service.rollout
        );
        // A run keeps the spec that it was started with.
        let may_stay = waiting || held || service.spec.schedule().is_some();
        let template = |version| service.spec_at(version).map(|spec| &spec.task_template);
        for task in live(&world.state, service.id) {
            let actual = template(task.spec_version);
            let desired = Some(&service.spec.task_template);
            let same =
                actual.map(|actual| &actual.container_spec) == desired.map(|it| &it.container_spec);
            assert!(may_stay || same, "an old task stays: {task:#?}");
        }
        if service.stopped {
            let remaining = live(&world.state, service.id).count();
            assert_eq!(remaining, 0, "a stopped service has tasks");
        } else {
            assert_all_slots_exist(service, world);
        }
    }
}

/// A replicated service has all of its slots, including those whose tasks have ended for good.
fn assert_all_slots_exist(service: &Service, world: &World) {
    let Some(replicas) = service.spec.replicas() else {
        return;
    };
    let slots: BTreeSet<Slot> = world
        .state
        .tasks_of(service.id)
        .filter(|task| task.desired <= DesiredState::Shutdown)
        .map(|task| task.slot)
        .collect();
    assert_eq!(slots.len() as u64, replicas, "slots are missing: {slots:?}");
}

/// The reasons recorded for an unschedulable task match the results of filtering each node
/// individually.
pub(super) fn assert_reasons_match_filters(world: &World) {
    for service in world.state.services() {
        let explanation = explain(&world.state, service.id, world.now);
        for waiting in &explanation.waiting {
            let Waiting::NoSuitableNode(reasons) = &waiting.reason else {
                continue;
            };
            let mut counts: BTreeMap<NodeRejection, u64> = BTreeMap::new();
            for verdict in &waiting.nodes {
                let first = verdict.obstacles.first().expect("no node can run it");
                *counts.entry(first.rejection()).or_default() += 1;
            }
            let message: BTreeMap<NodeRejection, u64> = reasons.iter().copied().collect();
            assert_eq!(counts, message, "{waiting:#?}");
        }
    }
}

/// Replaying the same commands produces the same state, byte for byte.
pub(super) fn assert_replay_is_deterministic(world: &World) {
    let mut state = State::default();
    for (index, command) in world.log.iter().enumerate() {
        state.apply(index as u64 + 1, command.clone());
    }
    let bytes = |state: &State| state.to_snapshot().expect("a snapshot");
    assert!(bytes(&state) == bytes(&world.state), "a replay differs");
}
