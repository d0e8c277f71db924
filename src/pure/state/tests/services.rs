//! Services: names, versions, rollouts and rollbacks.

use super::rules::{create_network, rejected, update};
use super::*;
use crate::assignment::{DesiredPhase, Stamp};
use crate::command::{Change, ServiceAction, ServiceChange};
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::service::{Rollout, RolloutState};
use crate::store::check::check;

fn first_rollout(log: &Log) -> Rollout {
    let found = log.state.service(service(1)).unwrap();
    found.rollout.clone().unwrap()
}

#[test]
fn service_names_are_unique_and_reusable_after_removal() {
    let mut log = Log::started();
    log.create(1, named("web"));
    let why = rejected(log.create(2, named("web")));
    assert_eq!(
        why.to_string(),
        "name conflicts with an existing object: service web already exists"
    );
    log.apply(Op::RemoveService { id: service(1) });
    assert!(matches!(log.create(2, named("web")), Reply::Written { .. }));
}

#[test]
fn retried_create_does_not_recreate_a_removed_service() {
    let mut log = Log::started();
    let created = log.create(1, named("web"));
    log.running(1, 1, 1);
    log.apply(Op::RemoveService { id: service(1) });
    assert_eq!(log.create(1, named("web")), created);
    assert!(log.state.service(service(1)).is_none());
    assert_eq!(check(&log.state), []);
}

#[test]
fn tasks_of_a_removed_service_stop_according_to_its_spec() {
    let mut log = Log::started();
    log.worker(2);
    log.create(1, named("web"));
    log.placed(1, 1, 1, 2);
    log.apply(Op::RemoveService { id: service(1) });
    let kept = State::from_snapshot(&log.state.to_snapshot().unwrap()).unwrap();
    for state in [&log.state, &kept] {
        let stamp = Stamp::default();
        let assigned = state.assignment(node(2), stamp, &[task(1)].into()).unwrap();
        assert_eq!(assigned.tasks[0].want, DesiredPhase::Removed);
        assert_eq!(assigned.specs[0].spec.name, "web");
        assert_eq!(check(state), []);
    }
    log.plan(vec![Change::DeleteTask { task: task(1) }]);
    assert_eq!(check(&log.state), []);
    let assigned = log
        .state
        .assignment(node(2), Stamp::default(), &[].into())
        .unwrap();
    assert!(assigned.specs.is_empty());
}

#[test]
fn update_requires_the_current_version() {
    let mut log = Log::started();
    log.create(1, named("web"));
    let current = log.version_of(1);
    let why = rejected(log.apply(Op::UpdateService {
        login: None,
        id: service(1),
        version: current - 1,
        change: Box::new(ServiceChange::Spec(named("web"))),
    }));
    assert!(
        matches!(why, Rejected::Stale { kind: Kind::Service, sent, .. } if sent == current - 1)
    );
}

#[test]
fn status_changes_do_not_make_a_spec_version_stale() {
    let mut log = Log::started();
    log.create(1, named("web"));
    let read = log.version_of(1);
    log.apply(Op::SteerService {
        id: service(1),
        steer: ServiceAction::Stop,
    });
    assert!(log.version_of(1) > read);
    let mut update = |version| {
        log.apply(Op::UpdateService {
            login: None,
            id: service(1),
            version,
            change: Box::new(ServiceChange::Spec(image(named("web"), "b"))),
        })
    };
    assert!(matches!(update(read), Reply::Written { .. }));
    assert!(matches!(rejected(update(read)), Rejected::Stale { .. }));
}

#[test]
fn image_change_starts_a_rollout_but_scaling_does_not() {
    let mut log = Log::started();
    log.create(1, image(named("web"), "a"));
    let first = log.state.service(service(1)).unwrap().spec_version;
    let mut scaled = image(named("web"), "a");
    scaled.mode =
        swarmr_spec::Mode::Replicated(swarmr_spec::service::Replicated { replicas: Some(5) });
    update(&mut log, 1, ServiceChange::Spec(scaled));
    let found = log.state.service(service(1)).unwrap();
    assert_eq!((found.spec_version, &found.rollout), (first, &None));
    update(&mut log, 1, ServiceChange::Spec(image(named("web"), "b")));
    let found = log.state.service(service(1)).unwrap();
    assert!(found.spec_version > first);
    assert_eq!(
        found.rollout.as_ref().map(|rollout| rollout.state),
        Some(RolloutState::Updating)
    );
}

#[test]
fn rollback_restores_the_previous_spec_version() {
    let mut log = Log::started();
    log.create(1, image(named("web"), "a"));
    let first = log.state.service(service(1)).unwrap().spec_version;
    log.running(1, 1, 1);
    update(&mut log, 1, ServiceChange::Spec(image(named("web"), "b")));
    update(&mut log, 1, ServiceChange::RollBack);
    let found = log.state.service(service(1)).unwrap();
    assert_eq!(found.spec_version, first);
    assert_eq!(found.spec.task_template.container_spec.image, "a");
    assert_eq!(
        found.specs.len(),
        1,
        "the spec that no task uses is dropped"
    );
    // As in Docker, the rollback swapped the two specs.
    update(&mut log, 1, ServiceChange::RollBack);
    let found = log.state.service(service(1)).unwrap();
    assert_eq!(found.spec.task_template.container_spec.image, "b");
}

#[test]
fn rollback_before_the_first_update_is_rejected() {
    let mut log = Log::started();
    log.create(1, image(named("web"), "a"));
    let why = rejected(update(&mut log, 1, ServiceChange::RollBack));
    assert!(matches!(why, Rejected::NoPreviousSpec { .. }));
}

#[test]
fn scaling_during_update_keeps_rollback_target() {
    let mut log = Log::started();
    log.create(1, image(named("web"), "a"));
    let first = log.state.service(service(1)).unwrap().spec_version;
    update(&mut log, 1, ServiceChange::Spec(image(named("web"), "b")));
    let mut scaled = image(named("web"), "b");
    scaled.mode =
        swarmr_spec::Mode::Replicated(swarmr_spec::service::Replicated { replicas: Some(5) });
    update(&mut log, 1, ServiceChange::Spec(scaled));
    update(&mut log, 1, ServiceChange::RollBack);
    let found = log.state.service(service(1)).unwrap();
    assert_eq!(found.spec_version, first);
    assert_eq!(found.spec.task_template.container_spec.image, "a");
    assert_eq!(found.spec.replicas(), Some(5));
}

#[test]
fn a_change_of_policy_resumes_a_paused_update() {
    let mut log = Log::started();
    log.create(1, image(named("web"), "a"));
    update(&mut log, 1, ServiceChange::Spec(image(named("web"), "b")));
    let version = log.state.service(service(1)).unwrap().spec_version;
    let rollout = first_rollout(&log);
    log.plan(vec![Change::SetRollout {
        service: service(1),
        spec_version: version,
        rollout: Box::new(Rollout {
            state: RolloutState::Paused,
            failures: 3,
            ..rollout
        }),
    }]);
    let mut scaled = image(named("web"), "b");
    scaled.labels.insert("a".to_owned(), "b".to_owned());
    update(&mut log, 1, ServiceChange::Spec(scaled.clone()));
    let state = |log: &Log| {
        let found = first_rollout(log);
        (found.state, found.failures, found.target)
    };
    assert_eq!(state(&log), (RolloutState::Paused, 3, version));
    scaled.update_config = Some(swarmr_spec::policy::UpdateConfig::default());
    update(&mut log, 1, ServiceChange::Spec(scaled));
    assert_eq!(state(&log), (RolloutState::Updating, 0, version));
}

#[test]
fn failed_automatic_rollback_pauses_the_update() {
    let mut log = Log::started();
    create_network(&mut log, 2, "app", "");
    log.create(1, on_network(named("web"), 2));
    update(&mut log, 1, ServiceChange::Spec(image(named("web"), "b")));
    log.apply(Op::RemoveNetwork { id: network(2) });
    let version = log.state.service(service(1)).unwrap().spec_version;
    let taken = log.plan(vec![Change::RollBack {
        service: service(1),
        spec_version: version,
        message: "failed".to_owned(),
    }]);
    assert_eq!(taken, 1);
    let rollout = first_rollout(&log);
    assert_eq!(rollout.state, RolloutState::Paused);
    assert!(
        rollout
            .message
            .starts_with("update paused, it cannot be rolled back: network"),
        "{}",
        rollout.message
    );
}
