//! Releases of servers that are updated in batches. A simulated task takes 2 s to start, or 3 s if the old
//! one stops first, and is then monitored for 6 s.

use std::collections::BTreeSet;

use proptest::prelude::*;
use swarmr_plan::finish_release;
use swarmr_spec::extension::Readiness;
use swarmr_spec::service::STACK_LABEL;
use swarmr_spec::{Nanos, ServiceId, ServiceSpec};
use swarmr_state::command::{ReleaseStep, ReleaseVerdict};
use swarmr_state::objects::task::{Slot, TaskState};
use swarmr_state::{State, Task};

use crate::agents::Image;
use crate::nodes::Machine;
use crate::releases::STACK;
use crate::rounds::rounds;
use crate::specs::{Settings, spec};
use crate::world::World;

const PATIENCE_S: u64 = 900;
const ROUTED: &str = "route=a.test=80";

/// What happened to the last service of a release, until the end of its rollback.
#[derive(Debug, Default)]
struct Course {
    has_succeeded: bool,
    /// The time until the verdict.
    seconds: u64,
    /// The fewest slots that had a serving task at one time, and the most tasks that were wanted.
    fewest_serving: usize,
    most_wanted: usize,
    /// The slots that got a task of the new image.
    tried: BTreeSet<Slot>,
    /// Whether a new task was wanted while an earlier service of the release had an old one.
    has_overtaken: bool,
}

fn cluster(nodes: usize) -> World {
    let mut world = World::new(1);
    for number in 2..=nodes {
        world.add_node(&Machine::named(&format!("n{number}")));
    }
    world
}

fn id(position: usize) -> ServiceId {
    ServiceId::from_bits(1000 + position as u128)
}

/// The services are called `s0`, `s1` and so on.
fn server(position: usize, words: &str, image: &str) -> ServiceSpec {
    let pairs = words.split(' ').filter_map(|word| word.split_once('='));
    let mut settings = Settings::from_iter(pairs.map(|(key, value)| (key.into(), value.into())));
    settings.insert("image".to_owned(), image.to_owned());
    let mut spec = spec(&format!("s{position}"), &settings);
    spec.labels.insert(STACK_LABEL.to_owned(), STACK.to_owned());
    spec.swarmr.get_or_insert_default().readiness = Some(Box::new(Readiness {
        updates_in_batches: true,
        ..Readiness::default()
    }));
    spec
}

fn has_image(state: &State, task: &Task, image: &str) -> bool {
    let service = state.service(task.service).expect("a service");
    let spec = service.spec_at(task.spec_version);
    spec.is_some_and(|it| it.task_template.container_spec.image == image)
}

fn release(world: &mut World, services: &[&str], behaviour: Image) -> Course {
    let image = format!("app:{}", world.id());
    world.agents.set_image(&image, behaviour);
    let specs = services.iter().enumerate();
    let specs = specs.map(|(position, words)| (id(position), server(position, words, &image)));
    let running = world.state.services().map(|it| it.id).collect();
    world.begin_release(specs, running);
    let last = services.len() - 1;
    let mut course = Course {
        fewest_serving: usize::MAX,
        ..Course::default()
    };
    for second in 1..=PATIENCE_S {
        world.advance(Nanos::from_secs(1), |world| {
            let state = &world.state;
            let wanted = |position| state.tasks_of(id(position)).filter(|it| it.is_wanted());
            let serving = wanted(last).filter(|it| it.is_serving());
            let serving = BTreeSet::from_iter(serving.map(|it| it.slot));
            course.fewest_serving = course.fewest_serving.min(serving.len());
            course.most_wanted = course.most_wanted.max(wanted(last).count());
            let new = Vec::from_iter(wanted(last).filter(|it| has_image(state, it, &image)));
            course.tried.extend(new.iter().map(|it| it.slot));
            course.has_overtaken |= !new.is_empty()
                && (0..last)
                    .flat_map(wanted)
                    .any(|it| !has_image(state, it, &image));
        });
        let Some(active) = world.state.active_release(STACK) else {
            return course;
        };
        let Some(step) = finish_release(&world.state, active, world.time()) else {
            continue;
        };
        if let ReleaseStep::Finish { verdict, .. } = &step
            && course.seconds == 0
        {
            course.has_succeeded = matches!(verdict, ReleaseVerdict::Succeeded { .. });
            course.seconds = second;
        }
        world.propose(step.into());
    }
    panic!("the release does not end: {course:?}");
}

/// Returns the course of the second release.
fn change(world: &mut World, services: &[&str], behaviour: Image) -> Course {
    assert!(release(world, services, Image::Works).has_succeeded);
    release(world, services, behaviour)
}

#[test]
fn a_release_waits_for_its_first_and_its_last_batch() {
    // The spec, the time, the fewest serving slots and the most wanted tasks.
    for (words, expected) in [
        (format!("{ROUTED} replicas=1"), (8, 1, 2)),
        (format!("{ROUTED} replicas=2"), (8, 2, 4)),
        (format!("{ROUTED} replicas=20"), (20, 20, 26)),
        (format!("{ROUTED} replicas=60"), (20, 60, 80)),
        ("replicas=2".to_owned(), (18, 1, 3)),
        ("replicas=20".to_owned(), (27, 14, 26)),
    ] {
        let course = change(&mut cluster(1), &[&words], Image::Works);
        assert!(course.has_succeeded, "{words}: {course:?}");
        let found = (course.seconds, course.fewest_serving, course.most_wanted);
        assert_eq!(found, expected, "{words}");
    }
}

#[test]
fn a_pace_that_was_set_later_wins() {
    for (pace, most_wanted) in [
        ("parallelism=2", 11),
        ("parallelism=1 delay=1s", 10),
        ("surge=1", 10),
    ] {
        let course = change(
            &mut cluster(1),
            &[&format!("replicas=9 {pace}")],
            Image::Works,
        );
        assert!(course.has_succeeded, "{pace}: {course:?}");
        assert_eq!(course.most_wanted, most_wanted, "{pace}");
    }
}

#[test]
fn a_release_that_crashes_soon_reaches_only_the_first_batch() {
    let routed = format!("{ROUTED} replicas=20");
    for (words, expected) in [
        (routed.as_str(), (2, 20)),
        ("replicas=20", (1, 19)),
        ("replicas=1 order=start-first", (1, 1)),
    ] {
        let course = change(&mut cluster(3), &[words], Image::Crashes(3));
        assert!(!course.has_succeeded, "{words}");
        assert_eq!(
            (course.tried.len(), course.fewest_serving),
            expected,
            "{words}"
        );
    }
}

#[test]
fn a_crash_of_the_last_replica_fails_the_release() {
    let mut world = cluster(1);
    let words = format!("{ROUTED} replicas=9");
    assert!(release(&mut world, &[&words], Image::Works).has_succeeded);
    world.begin_release([(id(0), server(0, &words, "new:1"))], [id(0)].into());
    let last_task = |world: &World| {
        let mut tasks = world.state.tasks_of(id(0));
        let is_last = |it: &Task| it.slot == Slot::Replica(9) && it.is_serving();
        let found = tasks.find(|it| is_last(it) && has_image(&world.state, it, "new:1"));
        found.map(|it| it.id)
    };
    let task = (0..PATIENCE_S).find_map(|_| {
        world.advance(Nanos::from_secs(1), |_| {});
        last_task(&world)
    });
    world.advance(Nanos::from_secs(3), |_| {});
    assert!(world.agents.end(task.expect("a task"), TaskState::Failed));
    world.advance(Nanos::from_secs(2), |_| {});
    let active = world.state.active_release(STACK).expect("a release");
    let step = finish_release(&world.state, active, world.time());
    let has_failed = matches!(
        step,
        Some(ReleaseStep::Finish {
            verdict: ReleaseVerdict::Failed { .. },
            ..
        })
    );
    assert!(has_failed, "{step:?}");
}

#[test]
fn without_room_the_slots_take_turns_and_miss_no_deadline() {
    // Three nodes have 12 CPUs.
    let words = format!("{ROUTED} replicas=12 cpus=1 deadline=12s");
    let course = change(&mut cluster(3), &[&words], Image::Works);
    assert!(course.has_succeeded, "{course:?}");
    assert_eq!(course.fewest_serving, 11);
    let course = change(&mut cluster(3), &[&words], Image::Crashes(3));
    assert_eq!((course.has_succeeded, course.fewest_serving), (false, 11));
}

#[test]
fn room_for_one_more_task_keeps_all_slots_serving() {
    let words = format!("{ROUTED} replicas=11 cpus=1");
    for (behaviour, has_succeeded) in [(Image::Works, true), (Image::Crashes(3), false)] {
        let course = change(&mut cluster(3), &[&words], behaviour);
        assert_eq!(
            (course.has_succeeded, course.fewest_serving),
            (has_succeeded, 11)
        );
    }
}

#[test]
fn a_chain_is_monitored_at_once_but_no_new_task_meets_an_old_dependency() {
    let chain = [
        "replicas=1",
        "depends=s0:healthy,update",
        "depends=s1:healthy,update",
    ];
    let course = change(&mut cluster(1), &chain, Image::Works);
    assert_eq!((course.seconds, course.has_overtaken), (15, false));
    let course = change(&mut cluster(1), &[ROUTED, chain[1]], Image::Works);
    assert!(course.has_succeeded && !course.has_overtaken, "{course:?}");
}

#[test]
fn a_migration_that_has_exited_is_not_monitored() {
    let mut world = cluster(1);
    let deploy = |world: &mut World, version: u64| {
        let images = [format!("migrate:{version}"), format!("web:{version}")];
        world.agents.set_image(&images[0], Image::Exits(1));
        let migration = server(0, "condition=none", &images[0]);
        let web = server(
            1,
            &format!("{ROUTED} depends=s0:completed,update"),
            &images[1],
        );
        world.begin_release([(id(0), migration), (id(1), web)], BTreeSet::new());
        world.advance(Nanos::from_secs(6), |_| {});
        let mut tasks = world.state.tasks_of(id(1));
        assert!(tasks.any(|it| it.is_serving() && has_image(&world.state, it, &images[1])));
        drop(tasks);
        world.advance(Nanos::from_secs(6), |_| {});
        let active = world.state.active_release(STACK).expect("a release");
        let step = finish_release(&world.state, active, world.time()).expect("a verdict");
        world.propose(step.into());
    };
    deploy(&mut world, 1);
    deploy(&mut world, 2);
}

proptest! {
    #![proptest_config(rounds(200))]

    #[test]
    fn batches_keep_their_limits(
        seed in any::<u64>(),
        nodes in 1..4usize,
        replicas in 1..13usize,
        is_routed in any::<bool>(),
        reserves in any::<bool>(),
        crash in prop::option::of(1..5u64),
    ) {
        let mut world = cluster(nodes);
        world.agents.jitter(seed);
        let replicas = if reserves { replicas.min(4 * nodes) } else { replicas };
        let route = if is_routed { ROUTED } else { "" };
        let words = format!("{route} replicas={replicas} cpus={}", u8::from(reserves));
        let course = change(&mut world, &[&words], crash.map_or(Image::Works, Image::Crashes));
        prop_assert_eq!(course.has_succeeded, crash.is_none());
        let batch = (replicas / 3).max(1);
        let down = if is_routed {
            usize::from(reserves && replicas == 4 * nodes)
        } else if crash.is_some() {
            1
        } else {
            batch
        };
        prop_assert!(course.fewest_serving + down >= replicas, "{:?}", course);
        prop_assert!(course.most_wanted <= replicas + batch.max(2), "{:?}", course);
    }
}
