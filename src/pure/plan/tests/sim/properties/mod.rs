//! Invariants under arbitrary histories. `rounds` sets how many histories are tried.

mod convergence;
mod guarantees;
mod invariants;
mod regressions;
mod shares;
mod sharing;
mod undisturbed;
mod volumes;

use std::cell::RefCell;
use std::rc::Rc;

use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use swarmr_plan::{Wait, waits};
use swarmr_spec::{Nanos, ServiceId};
use swarmr_state::objects::level::ClusterVersion;
use swarmr_state::objects::task::DesiredState;
use swarmr_state::{Service, State, Task};

use crate::anti_affinity::assert_anti_affinity;
use crate::history::{Event, event, host_with_devices};
use crate::rounds::part;
use crate::shapes::{Shape, shape};
use crate::world::World;
use convergence::{
    assert_converged, assert_reasons_match_filters, assert_replay_is_deterministic,
    assert_rollouts_finish,
};
use invariants::{
    DuplicateCheck, ParallelismCheck, assert_no_overcommitment, assert_restart_delay_capped,
    assert_within_desired_count,
};

pub(crate) fn live(state: &State, service: ServiceId) -> impl Iterator<Item = &Task> {
    state
        .tasks_of(service)
        .map(|task| task.as_ref())
        .filter(|task| task.is_wanted() && !task.has_ended())
}

/// Returns the task that must end before `task` starts, if that has not happened yet.
fn predecessor<'a>(state: &'a State, task: &Task) -> Option<&'a Task> {
    let old = state.task(task.gate.after?)?;
    (task.desired == DesiredState::Ready && !old.has_ended()).then_some(old)
}

/// Returns the live tasks without those that are only being prepared beside a running one.
fn allowed_to_run(state: &State, service: ServiceId) -> impl Iterator<Item = &Task> {
    live(state, service).filter(|task| !predecessor(state, task).is_some_and(Task::is_wanted))
}

/// Applies the events in order, and checks the invariants after each.
fn check_history(seed: u64, nodes: usize, first: Shape, events: Vec<Event>) {
    // The planner must also be correct in a cluster that is held at the previous level.
    let level = if seed.is_multiple_of(4) {
        ClusterVersion::OLDEST_LIVE
    } else {
        ClusterVersion::NEWEST
    };
    let mut world = World::at_level(seed, level);
    world.agents.jitter(seed);
    for n in 0..nodes {
        world.add_node(&host_with_devices(&format!("n{}", n + 2)));
    }
    let steps = Rc::new(RefCell::new(ParallelismCheck::default()));
    let followed = steps.clone();
    let mut duplicates = DuplicateCheck::default();
    let mut jobs = crate::jobs::Jobs::default();
    world.watch_plans(Box::new(move |state, plan| {
        assert_anti_affinity(state, plan);
        followed.borrow_mut().record_plan(state, plan);
    }));
    let mut all = vec![Event::Create(first), Event::Advance(6)];
    all.extend(events);
    for event in &all {
        world.apply_event(event, |world| {
            assert_within_desired_count(world);
            assert_no_overcommitment(world);
            jobs.check(world);
            duplicates.check(world);
            steps.borrow_mut().check(world);
            assert_restart_delay_capped(world);
        });
    }
    world.heal();
    world.advance(Nanos::from_secs(200), assert_within_desired_count);
    // A rollout may have been unblocked at the very end, so allow for one monitor period.
    let watches = |service: &Service| {
        let waits = waits(&world.state, service.id, world.now);
        waits.iter().any(|wait| matches!(wait, Wait::Monitor(_)))
    };
    let late = world.state.services().any(|service| watches(service));
    if late {
        world.advance(Nanos::from_secs(10), assert_within_desired_count);
    }
    assert_converged(&world);
    assert_reasons_match_filters(&world);
    assert_rollouts_finish(&world);
    assert_replay_is_deterministic(&world);
}

/// The main property, split into four parts that run in parallel.
mod any_history_keeps_the_rules {
    use super::*;

    fn run_shard(number: u32) {
        let histories = (
            any::<u64>(),
            1..4usize,
            shape(),
            prop::collection::vec(event(), 1..40),
        );
        let mut runner = TestRunner::new(part(400, number, 4));
        let result = runner.run(&histories, |(seed, nodes, first, events)| {
            check_history(seed, nodes, first, events);
            Ok(())
        });
        if let Err(error) = result {
            panic!("{error}");
        }
    }

    #[test]
    fn first() {
        run_shard(0);
    }

    #[test]
    fn second() {
        run_shard(1);
    }

    #[test]
    fn third() {
        run_shard(2);
    }

    #[test]
    fn fourth() {
        run_shard(3);
    }
}

/// Returns a replicated service without any requirements.
fn plain(replicas: u64) -> Shape {
    Shape {
        global: false,
        job: None,
        replicas,
        start_first: false,
        parallelism: 0,
        delay_s: 0,
        on_failure: "pause",
        ratio: "0",
        condition: "any",
        attempts: 0,
        restart_delay_s: 0,
        cpus: 0,
        max_per_node: 0,
        spread: false,
        generic: 0,
        gpus: 0,
        host_port: false,
        binpack: false,
        apart: false,
        labelled: false,
        near: "",
        deadline_s: 0,
        steps: "",
        max_delay_s: 0,
        rebalance: false,
        strict: false,
        depends: None,
    }
}

/// Returns a global service without any requirements.
fn plain_global() -> Shape {
    Shape {
        global: true,
        ..plain(0)
    }
}
