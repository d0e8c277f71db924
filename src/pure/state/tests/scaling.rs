//! Autoscaling and its interaction with manual updates.

use swarmr_spec::Mode;
use swarmr_spec::extension::{Autoscale, IdleAction};
use swarmr_spec::service::Replicated;

use super::rules::update;
use super::*;
use crate::command::{ServiceChange, ServiceScaling};
use crate::objects::scaling::Peak;
use crate::store::check::check;

fn autoscaled_spec(replicas: Option<u64>, image_name: &str) -> ServiceSpec {
    let mut spec = image(named("web"), image_name);
    spec.mode = Mode::Replicated(Replicated { replicas });
    spec.swarmr.get_or_insert_default().autoscale = Some(Autoscale {
        max: 20,
        cpu_percent: Some(60),
        ..Autoscale::default()
    });
    spec
}

/// A service that began with three tasks.
fn autoscaled() -> Log {
    let mut log = Log::started();
    log.create(1, autoscaled_spec(Some(3), "a"));
    log
}

fn replicas(log: &Log) -> Option<u64> {
    log.state.service(service(1)).unwrap().spec.replicas()
}

/// Applies an autoscaling decision and returns whether it was accepted.
fn scale(log: &mut Log, seen: u64, to: Option<u64>) -> bool {
    let peak = Peak {
        at: Timestamp(1),
        replicas: 9,
    };
    let reply = log.apply(Op::ScaleServices(vec![ServiceScaling {
        service: service(1),
        seen,
        peaks: vec![peak],
        scale: to.map(|to| (to, "CPU".to_owned())),
    }]));
    assert_eq!(check(&log.state), []);
    matches!(reply, Reply::Planned { taken: 1, .. })
}

fn written(log: &Log) -> u64 {
    log.state.service(service(1)).unwrap().scaling.written
}

/// Updates the image and the replica count, as a client that has read `version`.
fn send(log: &mut Log, version: u64, replicas: Option<u64>, image: &str) {
    let reply = log.apply(Op::UpdateService {
        login: None,
        id: service(1),
        version,
        change: Box::new(ServiceChange::Spec(autoscaled_spec(replicas, image))),
    });
    assert!(matches!(reply, Reply::Written { .. }), "{reply:?}");
}

#[test]
fn echoed_replica_count_is_not_a_scale_request() {
    let mut log = autoscaled();
    let first = log.version_of(1);
    let mut seen = written(&log);
    for to in [7, 9] {
        assert!(scale(&mut log, seen, Some(to)));
        seen = written(&log);
    }
    let second = seen - 1;
    send(&mut log, first, Some(3), "b");
    assert_eq!(replicas(&log), Some(9));
    assert!(log.state.service(service(1)).unwrap().rollout.is_some());
    let mut log = autoscaled();
    for to in [7, 9] {
        let seen = written(&log);
        assert!(scale(&mut log, seen, Some(to)));
    }
    send(&mut log, second, Some(7), "b");
    assert_eq!(replicas(&log), Some(9));
    let current = log.version_of(1);
    send(&mut log, current, None, "b");
    assert_eq!(replicas(&log), Some(9));
    let current = log.version_of(1);
    send(&mut log, current, Some(7), "b");
    assert_eq!(replicas(&log), Some(7));
    let scaling = &log.state.service(service(1)).unwrap().scaling;
    assert_eq!((scaling.asked, scaling.peaks.len()), (Some(7), 0));
}

#[test]
fn stale_scaling_decision_is_rejected() {
    let mut log = autoscaled();
    let seen = written(&log);
    update(
        &mut log,
        1,
        ServiceChange::Spec(autoscaled_spec(Some(5), "a")),
    );
    assert!(!scale(&mut log, seen, Some(7)));
    assert_eq!(replicas(&log), Some(5));
    let mut plain = image(named("web"), "a");
    plain.mode = Mode::Replicated(Replicated { replicas: Some(5) });
    update(&mut log, 1, ServiceChange::Spec(plain));
    assert!(!scale(&mut log, 0, Some(7)));
}

#[test]
fn recording_peaks_does_not_change_the_version() {
    let mut log = autoscaled();
    let version = log.version_of(1);
    let seen = written(&log);
    assert!(scale(&mut log, seen, None));
    assert_eq!(log.version_of(1), version);
    let kept = State::from_snapshot(&log.state.to_snapshot().unwrap()).unwrap();
    let kept = &kept.service(service(1)).unwrap().scaling;
    assert_eq!((kept.peaks.len(), kept.written > seen), (1, true));
}

#[test]
fn rollback_keeps_the_autoscaled_replica_count() {
    let mut log = autoscaled();
    update(
        &mut log,
        1,
        ServiceChange::Spec(autoscaled_spec(Some(3), "b")),
    );
    let seen = written(&log);
    assert!(scale(&mut log, seen, Some(8)));
    update(&mut log, 1, ServiceChange::RollBack);
    let found = log.state.service(service(1)).unwrap();
    let image = &found.spec.task_template.container_spec.image;
    assert_eq!((image.as_str(), replicas(&log)), ("a", Some(8)));
}

fn pausing_spec() -> ServiceSpec {
    let mut spec = autoscaled_spec(Some(1), "a");
    spec.swarmr.get_or_insert_default().autoscale = Some(Autoscale {
        min: Some(0),
        max: 3,
        idle: IdleAction::Pause,
        ..Autoscale::default()
    });
    spec
}

#[test]
fn only_the_last_task_may_be_paused() {
    let may_pause = |log: &Log| {
        let stamp = crate::assignment::Stamp::default();
        let assignment = log.state.assignment(node(1), stamp, &Default::default());
        assignment.unwrap().specs[0].pause_policy.is_some()
    };
    let mut log = Log::started();
    log.create(1, pausing_spec());
    log.running(1, 1, 1);
    assert!(may_pause(&log));
    for (replicas, expected) in [(2, false), (1, true)] {
        let seen = written(&log);
        assert!(scale(&mut log, seen, Some(replicas)));
        assert_eq!(may_pause(&log), expected, "{replicas} replicas");
    }
}

#[test]
fn pausing_needs_level_4_on_every_node() {
    let create = Op::CreateService {
        login: None,
        id: service(1),
        spec: Box::new(pausing_spec()),
    };
    let mut log = Log::started();
    log.apply(Op::AddNode(Box::new(level::older(2, Role::Worker))));
    let Reply::Rejected(rejection) = log.apply(create) else {
        panic!("the service was created");
    };
    let text = rejection.to_string();
    assert!(text.contains("node n2 is too old for idle=pause"), "{text}");
}
