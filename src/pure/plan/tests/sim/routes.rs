//! Decisions that depend on routed requests: autoscaling, and rollbacks for a high error rate.

use swarmr_plan::{
    Measured, RequestCounts, Restraint, RoutedTraffic, ScalingMetrics, add_routed_traffic,
    autoscale, check_error_rate,
};
use swarmr_spec::{Nanos, ServiceId, ServiceSpec};
use swarmr_state::command::ServiceChange;
use swarmr_state::objects::service::{Hold, RolloutState};
use swarmr_state::{Op, Service};

use crate::specs::spec;
use crate::world::World;

fn web(settings: &str) -> ServiceSpec {
    let words = format!("replicas=2 route=a.test=80 {settings}");
    let pairs = words.split(' ').filter_map(|word| word.split_once('='));
    let pairs = pairs.map(|(key, value)| (key.to_owned(), value.to_owned()));
    spec("web", &pairs.collect())
}

fn running(settings: &str) -> (World, ServiceId) {
    let mut world = World::new(7);
    world.create_service(web(settings));
    world.advance(Nanos::from_secs(5), |_| {});
    let id = service(&world).id;
    (world, id)
}

fn service(world: &World) -> &Service {
    world.state.find_service("web").expect("the service")
}

/// Returns the check's result if the new and the old tasks each have these errors in 200 requests.
fn check(world: &World, new_errors: u64, old_errors: u64) -> Option<Op> {
    let service = service(world);
    let tasks = world.state.tasks_of(service.id);
    let counts = tasks.filter(|task| task.is_serving()).map(|task| {
        let is_new = task.spec_version == service.spec_version;
        let requests = 200;
        let errors = if is_new { new_errors } else { old_errors };
        (task.id, RequestCounts { requests, errors })
    });
    check_error_rate(&world.state, service.id, &counts.collect())
}

#[test]
fn errors_of_the_new_tasks_roll_a_waiting_update_back() {
    let settings = "steps=50% max-error-rate=5%";
    let (mut world, id) = running(settings);
    assert!(check(&world, 200, 200).is_none(), "there is no update");
    let update = web(&format!("{settings} image=app:2"));
    world.change_service(id, ServiceChange::Spec(update));
    world.advance(Nanos::from_secs(30), |_| {});
    let rollout = |world: &World| service(world).rollout.clone().expect("a rollout");
    assert_eq!(rollout(&world).hold, Some(Hold::Promotion));
    assert!(check(&world, 10, 200).is_none(), "5% are tolerated");

    let op = check(&world, 11, 0).expect("a rollback");
    world.propose(op);
    assert_eq!(rollout(&world).state, RolloutState::RollbackStarted);
    assert_eq!(
        rollout(&world).message,
        "update rolled back: 11 of 200 requests to the new tasks failed (5.5%; the maximum is 5%)"
    );
    assert_eq!(*service(&world).spec, web(settings));
    assert!(check(&world, 200, 200).is_none(), "a rollback is final");
}

/// Returns the metrics of the service's tasks, which have no connections of their own.
fn measured(world: &World, requests_per_s: f64, active: u64, is_partial: bool) -> Measured {
    let id = service(world).id;
    let quiet = ScalingMetrics {
        connections_per_s: Some(0.0),
        callers: Some(0),
        ..ScalingMetrics::default()
    };
    let tasks = world.state.tasks_of(id);
    let mut measured: Measured = tasks.map(|task| (task.id, quiet.clone())).collect();
    let traffic = RoutedTraffic {
        requests_per_s,
        active,
        is_partial,
    };
    add_routed_traffic(&world.state, id, traffic, &mut measured);
    measured
}

#[test]
fn routed_requests_scale_up_but_partial_metrics_do_not_scale_down() {
    let (world, id) = running("autoscale=max=9,requests=100/s");
    let advice = |rate, is_partial| {
        let measured = measured(&world, rate, 0, is_partial);
        autoscale(&world.state, id, &measured, world.time()).expect("advice")
    };
    assert_eq!(advice(400.0, false).replicas, 4);
    assert_eq!(advice(400.0, true).replicas, 4);
    assert_eq!(advice(50.0, false).needs[0].replicas, Some(1));
    assert_eq!(advice(50.0, true).held, Some(Restraint::Silence));
}

#[test]
fn routed_requests_count_as_callers() {
    let (world, _) = running("autoscale=min=0,max=9,requests=100/s");
    for (rate, active, is_partial, expected) in [
        (0.0, 0, false, Some(0)),
        (0.2, 0, false, Some(1)),
        (0.0, 3, false, Some(1)),
        (0.0, 0, true, None),
    ] {
        let measured = measured(&world, rate, active, is_partial);
        let callers: Vec<_> = measured.values().map(|it| it.callers).collect();
        assert_eq!(callers, [expected; 2]);
    }
}

#[test]
fn update_downtime_names_what_makes_every_task_stop_first() {
    for (settings, expected) in [
        ("route=a.test=80", None),
        (
            "route=a.test=80 mount=media",
            Some("it writes to volume media"),
        ),
        (
            "route=a.test=80 order=stop-first",
            Some("it has the setting \"order: stop-first\""),
        ),
        ("mount=media order=start-first", None),
        ("replicas=2", None),
        (
            "replicas=2 parallelism=0",
            Some("that is the default without a route"),
        ),
        (
            "replicas=2 unavailable=100%",
            Some("it has the setting \"max_unavailable\""),
        ),
    ] {
        let (world, _) = running(&format!("replicas=1 route=none {settings}"));
        let service = service(&world);
        assert_eq!(world.state.update_downtime(service, &service.spec), None);
        let mut new = service.spec.as_ref().clone();
        new.task_template.force_update += 1;
        let cause = world.state.update_downtime(service, &new);
        assert_eq!(
            cause.map(|it| it.to_string()).as_deref(),
            expected,
            "{settings}"
        );
    }
}
