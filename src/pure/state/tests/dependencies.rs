//! Cycles of dependencies, and the work that walks over them take.

use std::collections::BTreeSet;

use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::dependency::{Condition, Dependency};

use super::{Log, image, named, service};
use crate::command::{Op, Reply, ServiceChange};
use crate::objects::rejected::Rejected;

const LENGTH: u128 = 50;

fn depending(name: &str, on: &[&str], condition: Condition) -> ServiceSpec {
    let mut spec = named(name);
    let dependencies = on.iter().map(|name| Dependency {
        service: (*name).to_owned(),
        condition,
        on_update: true,
        optional: false,
        restart: false,
    });
    spec.swarmr.get_or_insert_default().depends_on = dependencies.collect();
    spec
}

fn after(name: &str, on: &[&str]) -> ServiceSpec {
    depending(name, on, Condition::Started)
}

fn link(number: u128) -> ServiceSpec {
    after(&format!("s{number}"), &[&format!("s{}", number - 1)])
}

fn change(log: &mut Log, id: u128, change: ServiceChange) -> Reply {
    let reply = log.apply(Op::UpdateService {
        id: service(id),
        version: log.version_of(id),
        change: Box::new(change),
        login: None,
    });
    let mut rebuilt = log.state.clone();
    rebuilt.rebuild_dependency_index();
    assert_eq!(log.state.dependency_index, rebuilt.dependency_index);
    reply
}

/// Returns the cycle for which the update is refused.
fn update(log: &mut Log, id: u128, spec: ServiceSpec) -> Option<String> {
    match change(log, id, ServiceChange::Spec(spec)) {
        Reply::Rejected(Rejected::DependencyCircle { circle, .. }) => Some(circle),
        Reply::Written { .. } => None,
        other => panic!("{other:?}"),
    }
}

#[test]
fn creating_or_updating_a_chain_searches_for_no_cycle() {
    let mut log = Log::started();
    for id in 1..=LENGTH {
        let spec = link(id);
        assert!(log.state.possible_cycle_starts(&spec, None).is_empty());
        assert!(matches!(log.create(id, spec), Reply::Written { .. }));
    }
    for old in (1..=LENGTH).map(link) {
        let new = image(old.clone(), "other");
        assert!(log.state.possible_cycle_starts(&new, Some(&old)).is_empty());
    }
    let cycle = update(&mut log, 1, after("s1", &["s0", "s3"]));
    assert_eq!(cycle.as_deref(), Some("s1 -> s3 -> s2 -> s1"));
}

#[test]
fn a_cycle_that_a_rollback_has_closed_refuses_updates_until_it_is_broken() {
    let mut log = Log::started();
    log.create(1, after("a", &["b"]));
    log.create(2, after("b", &[]));
    assert_eq!(update(&mut log, 1, image(after("a", &[]), "other")), None);
    assert_eq!(update(&mut log, 2, after("b", &["a"])), None);
    change(&mut log, 1, ServiceChange::RollBack);
    let cycle = update(&mut log, 2, image(after("b", &["a"]), "other"));
    assert_eq!(cycle.as_deref(), Some("b -> a -> b"));
    assert_eq!(update(&mut log, 2, after("b", &[])), None);
    let kept = after("a", &["b"]);
    assert!(
        log.state
            .possible_cycle_starts(&kept, Some(&kept))
            .is_empty()
    );
}

#[test]
fn searches_from_all_services_check_each_dependency_once() {
    let mut log = Log::started();
    for id in 0..=LENGTH {
        log.create(id + 1, link(id + 1));
    }
    let state = &log.state;
    let mut cleared = BTreeSet::new();
    let mut checks = 0;
    for service in state.services() {
        state.search_dependencies(
            service,
            |_| true,
            &mut cleared,
            |_, _| {
                checks += 1;
                None::<()>
            },
        );
    }
    assert_eq!(checks, LENGTH);
    // A search that finds something clears nothing.
    let mut cleared = BTreeSet::new();
    let services = Vec::from_iter(state.services());
    let finders = services.iter().rev().filter_map(|service| {
        state.search_dependencies(
            service,
            |_| true,
            &mut cleared,
            |_, awaited| (awaited.name() == "s1").then_some(()),
        )
    });
    assert_eq!(finders.count() as u128, LENGTH);
}

#[test]
fn a_service_is_awaited_while_another_waits_for_its_completion() {
    let mut log = Log::started();
    log.create(1, named("job"));
    let is_awaited = |log: &Log| log.state.is_awaited(log.state.service(service(1)).unwrap());
    log.create(2, after("web", &["job"]));
    assert!(!is_awaited(&log));
    update(
        &mut log,
        2,
        depending("web", &["job"], Condition::Completed),
    );
    assert!(is_awaited(&log));
    log.apply(Op::RemoveService { id: service(2) });
    assert!(!is_awaited(&log));
}
