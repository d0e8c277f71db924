//! Retries are paced: under any permanent failure, attempts and log entries per minute are bounded.

use std::collections::BTreeMap;

use proptest::prelude::*;
use swarmr_spec::{Nanos, TaskId, Timestamp};
use swarmr_state::command::TaskReport;
use swarmr_state::objects::level::ClusterVersion;
use swarmr_state::objects::task::{DesiredState, Slot, TaskState};
use swarmr_state::{Op, Task};

use crate::agents::Image;
use crate::history::host_with_devices;
use crate::rounds::rounds;
use crate::shapes::shape;
use crate::specs::{Settings, spec};
use crate::world::World;

const MINUTE: Nanos = Nanos::from_secs(60);
/// For one attempt: four reports, and up to two plans at its creation, delay and end.
const ENTRIES_PER_ATTEMPT: usize = 10;
const IMAGE: &str = "failing:1";

fn world(seed: u64, level: ClusterVersion) -> World {
    let mut world = World::at_level(seed, level);
    for name in ["n2", "n3"] {
        world.add_node(&host_with_devices(name));
    }
    assert_eq!(world.state.level(), level);
    world
}

/// One replica with the default restart policy, whose image is missing.
fn rejected_service() -> World {
    let mut world = world(1, ClusterVersion::NEWEST);
    world.agents.set_image(IMAGE, Image::Missing);
    let settings = [("image", IMAGE), ("replicas", "1")];
    let settings: Settings = settings
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .into();
    world.create_service(spec("web", &settings));
    world.plan();
    world
}

fn current(world: &World) -> Task {
    let id = world.task_named("web.1").expect("a desired task");
    Task::clone(world.state.task(id).expect("the task"))
}

/// The current task's agent reports a state, and the leader reacts.
fn report(world: &mut World, state: TaskState, err: &str) {
    let task = current(world);
    world.propose(Op::Report(vec![TaskReport {
        node: task.node.expect("a node"),
        task: task.id,
        state,
        at: world.now,
        message: String::new(),
        err: err.to_owned(),
        container: None,
    }]));
    world.plan();
}

/// Ends the current task and returns its successor's delay in seconds.
fn delay_after(world: &mut World, state: TaskState, err: &str) -> i64 {
    report(world, state, err);
    let start = current(world).gate.not_before.expect("a delay");
    (start - world.now).0 / 1_000_000_000
}

/// The largest number of `times` within one minute.
fn busiest_minute(mut times: Vec<Timestamp>) -> usize {
    times.sort();
    let windows = times.iter().enumerate();
    let counts =
        windows.map(|(index, from)| times[index..].partition_point(|at| *at < *from + MINUTE));
    counts.max().unwrap_or(0)
}

proptest! {
    #![proptest_config(rounds(100))]

    #[test]
    fn attempts_and_log_entries_are_bounded_under_any_permanent_failure(
        seed: u64,
        shape in shape(),
        level in prop::sample::select(vec![ClusterVersion::OLDEST_LIVE, ClusterVersion::NEWEST]),
        failure in prop::sample::select(vec![Image::Missing, Image::Fails, Image::Crashes(1)]),
        delay in prop::sample::select(vec![0_usize, 1, 5, 20]),
        backoff in prop::sample::select(vec!["1", "2"]),
    ) {
        let mut settings = shape.settings();
        // A schedule starts new attempts of its own.
        for key in ["cron", "max-delay"] {
            settings.remove(key);
        }
        settings.insert("image".to_owned(), IMAGE.to_owned());
        settings.insert("restart-delay".to_owned(), format!("{delay}s"));
        settings.insert("backoff".to_owned(), backoff.to_owned());
        let mut world = world(seed, level);
        world.agents.set_image(IMAGE, failure);
        world.create_service(spec("web", &settings));
        let mut failures: BTreeMap<Slot, BTreeMap<TaskId, Timestamp>> = BTreeMap::new();
        world.advance(Nanos::from_secs(150), |world| {
            for task in world.state.tasks().filter(|task| task.has_failed()) {
                failures.entry(task.slot).or_default().insert(task.id, task.status.applied_at);
            }
        });
        let pause = delay.max(1);
        let limit = 60 / pause + 1;
        for (slot, ends) in &failures {
            let mut ends: Vec<Timestamp> = ends.values().copied().collect();
            ends.sort();
            for pair in ends.windows(2) {
                // The state's clock runs nanoseconds ahead of the leader's.
                let gap = pair[1] + Nanos::from_millis(1) - pair[0];
                prop_assert!(gap.to_std().as_secs() >= pause as u64, "slot {slot}: {gap} apart");
            }
            prop_assert!(busiest_minute(ends) <= limit, "slot {slot}");
        }
        let entries = world.log.iter().filter(|it| matches!(it.op, Op::Plan(_) | Op::Report(_)));
        let entries = busiest_minute(entries.map(|it| it.at).collect());
        prop_assert!(entries <= failures.len().max(1) * limit * ENTRIES_PER_ATTEMPT, "{entries}");
    }
}

#[test]
fn a_short_outage_costs_one_delay_and_a_long_one_at_most_30_seconds() {
    for (outage, recovery) in [(4, 3), (600, 31)] {
        let mut world = rejected_service();
        world.advance(Nanos::from_secs(outage), |_| {});
        assert!(current(&world).restarts.rejections > 0);
        world.agents.set_image(IMAGE, Image::Works);
        world.advance(Nanos::from_secs(recovery), |_| {});
        assert!(
            current(&world).is_serving(),
            "after an outage of {outage} s"
        );
    }
}

#[test]
fn rejections_and_exits_back_off_separately() {
    use TaskState::{Failed, Rejected};
    let mut world = rejected_service();
    let ends = [
        Rejected, Rejected, Rejected, Rejected, Rejected, Failed, Failed, Failed, Rejected, Failed,
    ];
    let delays = ends.map(|state| delay_after(&mut world, state, "error"));
    assert_eq!(delays, [5, 10, 20, 30, 30, 5, 10, 20, 5, 40]);
}

#[test]
fn a_registry_can_lengthen_the_delay_but_not_shorten_it() {
    let mut world = rejected_service();
    let error = "retry-after: 2m, toomanyrequests";
    assert_eq!(delay_after(&mut world, TaskState::Rejected, error), 120);
    let reason = current(&world).waiting.expect("a reason").to_string();
    assert!(reason.contains(error), "{reason}");
    assert_eq!(
        delay_after(&mut world, TaskState::Rejected, "retry-after: 1s"),
        10
    );
}

#[test]
fn an_image_that_arrives_ends_the_delay_after_a_rejection_only() {
    for (end, desired) in [
        (TaskState::Rejected, DesiredState::Running),
        (TaskState::Failed, DesiredState::Ready),
    ] {
        let mut world = rejected_service();
        report(&mut world, end, "error");
        report(&mut world, TaskState::Accepted, "");
        assert_eq!(current(&world).desired, DesiredState::Ready);
        report(&mut world, TaskState::Preparing, "");
        assert_eq!(current(&world).desired, desired, "{end:?}");
    }
}
