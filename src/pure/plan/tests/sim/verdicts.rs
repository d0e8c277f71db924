//! The verdict on a release, by the kind of its service, its restart policy, and how its tasks end.

use serde_json::{Value, json};
use swarmr_plan::finish_release;
use swarmr_spec::service::STACK_LABEL;
use swarmr_spec::{Nanos, ServiceId, ServiceSpec};
use swarmr_state::command::{ReleaseStep, ReleaseVerdict, ServiceChange};
use swarmr_state::objects::release_progress::ReleaseFailureKind;

use self::Outcome::{Completed, Failed, Runs, Waits};
use crate::agents::Image::{self, Crashes, Exits, Hangs, Works};
use crate::world::World;

const NAME: &str = "shop_app";
const ID: ServiceId = ServiceId::from_bits(1000);
/// Longer than the progress deadline.
const PATIENCE_S: u64 = 900;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// The release has succeeded, and expects the service to keep running.
    Runs,
    /// It has succeeded, and the service stays finished.
    Completed,
    Failed(ReleaseFailureKind),
    Waits,
}

/// `words` are a restart condition, followed by any of `job`, `port` and `delay`.
fn spec(words: &str, image: &str) -> ServiceSpec {
    let has = |word| words.split(' ').any(|it| it == word);
    let when = |word, value: Value| if has(word) { value } else { Value::Null };
    let policy = json!({
        "Condition": words.split(' ').next(),
        "Delay": when("delay", json!(Nanos::from_secs(1))),
    });
    serde_json::from_value(json!({
        "Name": NAME,
        "Labels": {STACK_LABEL: "shop"},
        "TaskTemplate": {"ContainerSpec": {"Image": image}, "RestartPolicy": policy},
        "UpdateConfig": {"Monitor": Nanos::from_secs(20), "FailureAction": "rollback"},
        "EndpointSpec": when("port", json!({"Ports": [{"TargetPort": 80}]})),
        "Swarmr": {"Kind": when("job", json!("job"))},
    }))
    .expect("a spec")
}

/// Deploys a new image, and follows the release to its end. Also returns the seconds until its verdict.
fn release(world: &mut World, words: &str, behaviour: Image, is_running: bool) -> (Outcome, u64) {
    let image = format!("app:{}", world.id());
    world.agents.set_image(&image, behaviour);
    let spec = spec(words, &image);
    world.begin_release([(ID, spec)], is_running.then_some(ID).into_iter().collect());
    let mut result = None;
    for second in 1..=PATIENCE_S {
        world.advance(Nanos::from_secs(1), |_| {});
        let Some(active) = world.state.active_release("shop") else {
            break;
        };
        let Some(step) = finish_release(&world.state, active, world.time()) else {
            continue;
        };
        if let ReleaseStep::Finish { verdict, .. } = &step {
            let outcome = match verdict {
                ReleaseVerdict::Failed { failure, .. } => Failed(failure.kind),
                ReleaseVerdict::Succeeded { completed, .. } if completed.contains(&ID) => Completed,
                _ => Runs,
            };
            result.get_or_insert((outcome, second));
        }
        world.propose(step.into());
    }
    result.unwrap_or((Waits, PATIENCE_S))
}

#[test]
fn the_verdict_follows_from_the_spec_and_what_ran_when_the_release_began() {
    use ReleaseFailureKind::{CrashLoop, Deadline, Task, Update};

    // The spec, the image of the release before, the new image, the outcome, and the least time for it.
    for (words, before, image, expected, least) in [
        ("none job", None, Exits(1), Completed, 1),
        ("none job", None, Exits(700), Completed, 700),
        ("none job", None, Crashes(100), Failed(Task), 100),
        ("none job", None, Works, Waits, 0),
        ("none job", Some(Exits(1)), Exits(100), Completed, 100),
        ("none job", Some(Exits(1)), Crashes(100), Failed(Task), 100),
        ("on-failure job", None, Exits(100), Completed, 100),
        ("on-failure job", None, Crashes(1), Failed(CrashLoop), 3),
        ("any", None, Works, Runs, 20),
        ("any", None, Crashes(10), Failed(CrashLoop), 30),
        ("any", None, Hangs, Failed(Deadline), 600),
        ("any", None, Exits(10), Failed(CrashLoop), 30),
        ("any", None, Exits(30), Runs, 20),
        ("any delay", None, Exits(2), Runs, 2),
        ("any", Some(Works), Works, Runs, 20),
        ("any", Some(Works), Crashes(10), Failed(Update), 10),
        ("any", Some(Works), Exits(10), Failed(Update), 10),
        ("any port", None, Exits(1), Failed(CrashLoop), 3),
        ("on-failure", None, Works, Runs, 20),
        ("on-failure", None, Exits(1), Completed, 1),
        ("on-failure", None, Exits(10), Completed, 10),
        ("on-failure", None, Exits(30), Runs, 20),
        ("on-failure", None, Crashes(8), Failed(CrashLoop), 24),
        ("on-failure", Some(Exits(1)), Exits(10), Completed, 10),
        ("on-failure", Some(Exits(1)), Works, Runs, 20),
        ("on-failure", Some(Works), Exits(10), Failed(Update), 10),
        ("on-failure port", None, Exits(1), Failed(Task), 1),
        ("on-failure port", Some(Works), Exits(1), Failed(Update), 1),
        ("none", None, Works, Runs, 20),
        ("none", None, Crashes(10), Failed(Task), 10),
    ] {
        let mut world = World::new(1);
        if let Some(before) = before {
            let (outcome, _) = release(&mut world, words, before, false);
            assert!(matches!(outcome, Runs | Completed), "{words}: {outcome:?}");
        }
        let (outcome, seconds) = release(&mut world, words, image, before == Some(Works));
        let row = format!("{words}, {before:?}, {image:?}, after {seconds} s");
        assert_eq!(outcome, expected, "{row}");
        assert!(seconds >= least, "{row}");
    }
}

#[test]
fn an_automatic_rollback_repeats_nothing_that_had_completed() {
    for (words, before, runs_again) in [
        ("none job", Exits(1), false),
        ("on-failure", Exits(1), false),
        ("on-failure", Works, true),
    ] {
        let mut world = World::new(1);
        release(&mut world, words, before, false);
        let earlier = world.state.service(ID).unwrap().spec.clone();
        let began = world.time();
        let (outcome, _) = release(&mut world, words, Crashes(2), before == Works);
        assert!(matches!(outcome, Failed(_)), "{words}: {outcome:?}");
        world.advance(Nanos::from_secs(60), |_| {});

        let service = world.state.service(ID).unwrap();
        assert_eq!(service.spec, earlier);
        let has_run = world.state.tasks_of(ID).any(|task| {
            task.running_since.is_some_and(|it| it > began)
                && service.spec_at(task.spec_version) == Some(&earlier)
        });
        assert_eq!(has_run, runs_again, "{words}, {before:?}");
    }
}

#[test]
fn an_automatic_rollback_restores_a_server_that_was_started_since_it_finished() {
    let mut world = World::new(1);
    release(&mut world, "on-failure", Exits(1), false);
    world.change_service(ID, ServiceChange::Spec(spec("on-failure", "repaired:1")));
    world.advance(Nanos::from_secs(100), |_| {});
    let (outcome, _) = release(&mut world, "on-failure", Crashes(2), true);
    assert!(matches!(outcome, Failed(_)), "{outcome:?}");
    world.advance(Nanos::from_secs(60), |_| {});
    assert!(world.state.tasks_of(ID).any(|task| task.is_serving()));
}
