//! Readiness, the files and reservations of all containers, preemption and partitions.

use swarmr_spec::extension::{Ordered, TaskContainer};
use swarmr_spec::file::FileId;

use super::super::files::{self, secret, with_secret};
use super::super::routing::routed;
use super::*;
use crate::objects::service::RolloutState;

fn is_ready(log: &Log) -> bool {
    log.state.task(task(1)).unwrap().is_ready()
}

#[test]
fn unready_task_is_removed_from_load_balancing_until_ready() {
    let mut log = cluster();
    let mut spec = publishing(app("web", "web"), 8080, PublishMode::Ingress);
    spec.swarmr = routed("web", &["shop.test=80"]).swarmr;
    let address = log.start(1, spec);
    log.selector(selector("front", "app=web", &[]));
    for (sequence, ready) in [(1, false), (2, true), (3, false)] {
        log.set_ready(task(1), sequence, ready);
        let assignment = log.assigned(2);
        let endpoint = &assignment.networks[0].services[0].endpoints[0];
        let serves = [
            endpoint.serving,
            !endpoint.starting,
            !assignment.published[0].backends.is_empty(),
            !assignment.routing.routes[0].backends.is_empty(),
            assignment.selectors[0].members[0].serving,
        ];
        assert_eq!(serves, [ready; 5]);
        assert_eq!(assignment.networks[0].held, [address]);
        assert_eq!(
            log.state.task(task(1)).unwrap().status.applied_at,
            log.state.clock()
        );
    }
}

#[test]
fn readiness_report_with_highest_sequence_wins() {
    let mut log = cluster();
    log.create(1, app("web", "web"));
    log.placed(1, 1, 1, 1);
    let starting = (task(1), TaskState::Starting);
    log.apply(readiness(&log.state, starting, 5, false));
    log.set_ready(task(1), 4, true);
    assert!(!is_ready(&log));
    log.set_ready(task(1), 7, true);
    log.set_ready(task(1), 6, false);
    log.set_ready(task(1), 7, false);
    assert!(is_ready(&log));
    log.apply(readiness(&log.state, starting, 8, false));
    assert!(!is_ready(&log));
    assert_eq!(
        log.state.task(task(1)).unwrap().status.state,
        TaskState::Running
    );
}

#[test]
fn a_sidecars_files_image_and_reservations_count_like_the_main_containers() {
    let mut log = cluster();
    files::create(&mut log, 1, "key", "x");
    let sidecar = with_secret(image(named(""), "registry.test/proxy"), 1, "key");
    let mut spec = app("web", "web");
    spec.task_template.resources = cpus(1);
    spec.swarmr.get_or_insert_default().containers = vec![TaskContainer {
        name: "proxy".to_owned(),
        container_spec: sidecar.task_template.container_spec,
        resources: cpus(2),
        ..TaskContainer::default()
    }];
    let create = Op::CreateService {
        id: service(1),
        spec: Box::new(spec),
        login: Some(crate::RegistryAuth {
            registry: "registry.test".to_owned(),
            auth: swarmr_spec::secret::SecretPayload::new("{}"),
        }),
    };
    accepted(log.apply(create));
    log.running(1, 1, 1);
    assert_eq!(log.state.usage(node(1)).nano_cpus, 3_000_000_000);
    let assignment = log.assigned(1);
    assert_eq!(assignment.files[0].id, FileId::Secret(secret(1)));
    assert_eq!(assignment.logins[0].registry, "registry.test");
    refused(
        log.apply(Op::RemoveSecret { id: secret(1) }),
        "service: web",
    );

    accepted(files::renew(&mut log, 1, 2, "key"));
    let spec = log.state.service(service(1)).unwrap().spec.clone();
    assert!(spec.files().map(|it| it.id).eq([FileId::Secret(secret(2))]));
    log.report(task(1), TaskState::Shutdown);
    let assignment = log.assigned(1);
    assert!(assignment.files.is_empty() && assignment.logins.is_empty());
}

#[test]
fn a_reference_by_name_follows_the_newest_version_without_a_rollout() {
    let mut log = cluster();
    log.start(1, with_variable(app("web", "web"), "key"));
    assert_eq!(log.assigned(1).named_files, []);
    let follows = |log: &Log, id| {
        let assignment = log.assigned(1);
        let id = FileId::Secret(secret(id));
        assert_eq!(log.state.touched().assignments(), log.state.index());
        assert!(assignment.named_files.iter().map(|it| it.id).eq([id]));
        assert!(assignment.files.iter().map(|it| it.id).eq([id]));
        assert_eq!(log.assigned(2).files, []);
    };
    files::create(&mut log, 1, "key", "x");
    follows(&log, 1);
    accepted(files::renew(&mut log, 1, 2, "key"));
    follows(&log, 2);
    assert_eq!(log.state.service(service(1)).unwrap().rollout, None);
    let remove = Op::RemoveSecret { id: secret(2) };
    assert_eq!(log.state.affected_services(&remove).len(), 1);
    refused(log.apply(remove), "service: web");
}

#[test]
fn preemption_spares_a_task_that_is_bound_to_a_volume() {
    let mut log = cluster();
    log.start(1, app("web", "web"));
    log.start(2, with_volume(app("db", "db"), "data"));
    log.create(3, named("urgent"));
    let preempt = |of, by| {
        vec![Change::Preempt {
            task: task_of(of, 1),
            by: service(by),
        }]
    };
    assert_eq!(log.plan(preempt(2, 3)), 0);
    assert_eq!(log.plan(preempt(1, 4)), 0);
    assert_eq!(log.plan(preempt(1, 3)), 1);
    assert_eq!(log.plan(preempt(1, 2)), 0);
    let victim = log.state.task(task(1)).unwrap();
    assert_eq!(victim.desired, DesiredState::Shutdown);
    assert_eq!(victim.preempted_by.as_deref(), Some(&service(3)));
}

#[test]
fn lowering_a_partition_continues_the_update() {
    let ordered = |tag, partition| {
        let mut spec = image(app("db", "db"), tag);
        spec.swarmr.get_or_insert_default().ordered = Some(Ordered {
            partition,
            ..Ordered::default()
        });
        spec
    };
    let mut log = cluster();
    log.start(1, ordered("db:1", 1));
    update_spec(&mut log, 1, ordered("db:2", 1));
    let updated = log.state.service(service(1)).unwrap().clone();
    let mut rollout = Box::new(updated.rollout.clone().unwrap());
    rollout.state = RolloutState::Completed;
    let service = updated.id;
    let spec_version = updated.spec_version;
    log.plan(vec![Change::SetRollout {
        service,
        spec_version,
        rollout,
    }]);

    accepted(update_spec(&mut log, 1, ordered("db:2", 0)));
    let after = log.state.service(service).unwrap();
    let rollout = after.rollout.as_ref().unwrap();
    assert_eq!(
        (rollout.state, rollout.target),
        (RolloutState::Updating, spec_version)
    );
    assert_eq!(after.previous, updated.previous);
}

#[test]
fn a_drain_is_forced_until_it_ends_or_gets_a_limit() {
    let mut log = cluster();
    for (availability, seconds, is_forced) in [
        (Availability::Drain, Some(0), true),
        (Availability::Drain, None, true),
        (Availability::Drain, Some(5), false),
        (Availability::Drain, Some(0), true),
        (Availability::Active, None, false),
    ] {
        let known = log.state.node(node(2)).unwrap().clone();
        accepted(log.apply(Op::UpdateNode {
            id: known.id,
            version: known.meta.version,
            spec: swarmr_spec::NodeSpec {
                availability,
                ..known.spec.clone()
            },
            drain_limit: seconds.map(swarmr_spec::Nanos::from_secs),
        }));
        assert_eq!(
            log.state.node(node(2)).unwrap().drain_is_forced(),
            is_forced
        );
    }
}
