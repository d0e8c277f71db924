//! Regression tests from random histories that failed.

use swarmr_spec::Nanos;

use super::convergence::assert_converged;
use super::{check_history, plain, plain_global};
use crate::agents::Image;
use crate::history::{Event, host_with_devices};
use crate::shapes::{JobShape, Shape};
use crate::world::World;

/// A global service's vacant slot on a drained node must not count in its update's steps while
/// other services still have tasks on that node.
#[test]
fn vacant_slot_on_a_drained_node_is_not_counted_in_steps() {
    let first = Shape {
        start_first: true,
        apart: true,
        ..plain(3)
    };
    let global = Shape {
        global: true,
        steps: "1,60%",
        ..plain(0)
    };
    let events = [
        Event::Drain(0, 2),
        Event::Update(0, 1),
        Event::Create(global),
        Event::RemoveService(2),
        Event::Update(0, 2),
        Event::Advance(1),
    ];
    check_history(9_021_170_723_579_250_079, 2, first, events.to_vec());
}

/// If a slot's old and new task lose their node together, only one may get a successor.
#[test]
fn slot_gets_one_successor_when_both_tasks_lose_their_node() {
    let first = Shape {
        start_first: true,
        apart: true,
        ..plain(1)
    };
    let events = [Event::Update(0, 2), Event::NodeDown(4)];
    check_history(0, 3, first, events.to_vec());
}

/// The same applies if both have failed before the next reconciliation.
#[test]
fn slot_gets_one_successor_when_both_tasks_fail() {
    let first = Shape {
        start_first: true,
        apart: true,
        ..plain(1)
    };
    let events = [
        Event::Update(0, 4),
        Event::SetImageBehaviour(4, Image::Missing),
        Event::Fail(0),
        Event::CrashHalfway(0),
        Event::Fail(0),
    ];
    check_history(0, 1, first, events.to_vec());
}

/// A task that becomes outdated is subject to its own spec's constraints again.
#[test]
fn a_change_of_the_spec_can_misplace_tasks() {
    let job = JobShape {
        concurrent: 1,
        concurrency: Some("allow"),
        history: 0,
    };
    let first = Shape {
        job: Some(job),
        ..plain(1)
    };
    let events = [
        Event::Constrain(0, true),
        Event::Jump(34),
        Event::Constrain(0, false),
        Event::LabelNode(0, false),
        Event::Update(0, 2),
    ];
    check_history(0, 1, first, events.to_vec());
}

/// Applies the events to a cluster of two nodes, and checks that it converges.
fn run_on_two_nodes(events: &[Event]) {
    let mut world = World::new(0);
    world.agents.jitter(0);
    world.add_node(&host_with_devices("n2"));
    for event in events {
        world.apply_event(event, |_| {});
    }
    world.heal();
    world.advance(Nanos::from_secs(200), |_| {});
    assert_converged(&world);
}

/// A service that waits for an affinity is reconciled as soon as a matching task is placed, and not
/// only when the leader is idle.
#[test]
fn affinity_target_placement_triggers_reconcile() {
    let first = Shape {
        cpus: 3,
        gpus: 1,
        ..plain_global()
    };
    let second = Shape {
        cpus: 3,
        labelled: true,
        ..plain_global()
    };
    let third = Shape {
        near: "required",
        ..plain_global()
    };
    run_on_two_nodes(&[
        Event::Create(first),
        Event::Advance(6),
        Event::Create(second),
        Event::Create(third),
        Event::NodeDown(2),
        Event::LabelNode(0, false),
    ]);
}

/// A task's reason for waiting changes as soon as the task that it has an affinity to is stopped.
#[test]
fn affinity_target_stop_updates_the_waiting_reason() {
    let labelled = Shape {
        host_port: true,
        labelled: true,
        ..plain_global()
    };
    let near = Shape {
        global: false,
        replicas: 1,
        cpus: 3,
        near: "required",
        ..plain_global()
    };
    run_on_two_nodes(&[
        Event::Create(labelled),
        Event::Advance(6),
        Event::Create(near),
        Event::LabelNode(0, false),
        Event::Update(1, 2),
        Event::Update(2, 2),
    ]);
}

/// An update's dependency may be met minutes late because its image was missing for a long time.
/// The update must still finish.
#[test]
fn update_completes_after_a_long_dependency_wait() {
    let job = Shape {
        job: Some(JobShape {
            concurrent: 1,
            concurrency: Some("allow"),
            history: 0,
        }),
        restart_delay_s: 3,
        labelled: true,
        ..plain_global()
    };
    let follower = Shape {
        depends: Some((0, "healthy,update")),
        ..plain_global()
    };
    let events = vec![
        Event::Constrain(0, false),
        Event::NodeDown(1),
        Event::Strategy(0, false),
        Event::NodeDown(3),
        Event::NodeDown(5),
        Event::Constrain(0, false),
        Event::CrashHalfway(3),
        Event::Advance(2),
        Event::Suspend(0, false),
        Event::Constrain(0, false),
        Event::CrashHalfway(0),
        Event::Create(follower),
        Event::Strategy(0, false),
        Event::CrashHalfway(0),
        Event::Fail(0),
        Event::NodeUp(3),
        Event::LimitHistory(-1),
        Event::Strategy(0, false),
        Event::SetImageBehaviour(1, Image::Missing),
        Event::Drain(1, 0),
        Event::Advance(1),
        Event::Update(5, 2),
        Event::Constrain(0, false),
        Event::Advance(2),
        Event::Advance(3),
        Event::Fail(0),
        Event::Advance(7),
    ];
    check_history(7_904_024_920_406_303_198, 3, job, events);
}
