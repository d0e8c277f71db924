//! The resolution of network policies, and the services on which they cannot be enforced.

use super::*;
use crate::assignment::changes::readdressed_services;
use crate::assignment::{AssignedRule, PortRange};

fn allow_rule(addresses: &[Ipv4Addr], ports: &[(u16, u16)]) -> AssignedRule {
    let range = |&(first, last): &(u16, u16)| PortRange {
        protocol: Protocol::Tcp,
        first,
        last,
    };
    AssignedRule {
        addresses: addresses.to_vec(),
        ports: ports.iter().map(range).collect(),
        ..AssignedRule::default()
    }
}

#[test]
fn peers_are_in_the_policys_namespace_unless_it_selects_others() {
    let mut log = cluster();
    log.namespace("team", "");
    let db = log.start(1, app("team_db", "db"));
    let own = log.start(2, app("team_web", "web"));
    let foreign = log.start(3, app("web", "web"));
    let other_db = log.start(4, app("db", "db"));
    let rules = [
        "tasks=app=web;port=5432",
        "namespace=default;tasks=app=web;port=8000-8100",
        "namespace=default",
    ];
    accepted(log.policy(("team_db", "app=db"), &rules, &[]));
    let policies = log.assigned(1).policies;
    assert_eq!(policies.len(), 1);
    assert_eq!(policies[0].addresses, [db]);
    assert_eq!(policies[0].egress, None);
    let expected = vec![
        allow_rule(&[own], &[(5432, 5432)]),
        allow_rule(&[foreign], &[(8000, 8100)]),
        allow_rule(&[foreign, other_db], &[]),
    ];
    assert_eq!(policies[0].ingress, Some(expected));
    assert!(log.assigned(2).policies.is_empty());
    assert_eq!(log.state.policies_of(service(1)).len(), 1);
    assert!(log.state.policies_of(service(4)).is_empty());

    // A task stays isolated while it stops.
    log.apply(Op::RemoveService { id: service(1) });
    assert_eq!(log.assigned(1).policies, policies);
    log.report(task(1), TaskState::Shutdown);
    assert!(log.assigned(1).policies.is_empty());
}

#[test]
fn a_named_port_has_the_number_that_the_destination_gives_it() {
    let mut log = cluster();
    let old = log.start(1, with_http_port(app("old", "web"), 8080));
    let new = log.start(2, with_http_port(app("new", "web"), 9090));
    let nameless = log.start(3, app("nameless", "web"));
    let client = log.start(4, app("client", "client"));
    accepted(log.policy(("in", "app=web"), &["tasks=app=client;port=http"], &[]));
    let block = format!("cidr=10.9.0.0/16;except={old}/32;port=http");
    accepted(log.policy(
        ("out", "app=client"),
        &[],
        &["tasks=app=web;port=http", &block],
    ));
    let policies = log.assigned(1).policies;
    let ingress_of = |address| {
        let entry = policies.iter().find(|it| it.addresses == [address]);
        entry.unwrap().ingress.clone().unwrap()
    };
    assert_eq!(ingress_of(old), [allow_rule(&[client], &[(8080, 8080)])]);
    assert_eq!(ingress_of(new), [allow_rule(&[client], &[(9090, 9090)])]);
    assert_eq!(ingress_of(nameless), [], "it must not allow all ports");
    let expected = vec![
        allow_rule(&[old], &[(8080, 8080)]),
        allow_rule(&[new], &[(9090, 9090)]),
        allow_rule(&[new], &[(9090, 9090)]),
    ];
    assert_eq!(policies.last().unwrap().egress, Some(expected));
}

#[test]
fn a_policy_never_selects_tasks_that_it_cannot_restrict() {
    let on = |target: &str| {
        let mut spec = app("web", "web");
        spec.task_template.networks[0].target = target.to_owned();
        spec
    };
    let mut log = cluster();
    accepted(log.policy(("web", "app=web"), &["nodes"], &[]));
    refused(
        log.create(1, on("host")),
        "cannot be enforced on the host network",
    );
    refused(log.create(1, on("bridge")), "the default bridge");
    accepted(log.create(1, on("none")));

    let mut log = cluster();
    log.create(1, named("web"));
    log.running(1, 1, 1);
    let all = ("all", "");
    refused(log.policy(all, &["nodes"], &[]), "would select service web");
    accepted(update_spec(&mut log, 1, app("web", "web")));
    refused(
        log.policy(all, &["nodes"], &[]),
        "let an update replace the tasks",
    );
    log.report(task(1), TaskState::Shutdown);
    accepted(log.policy(all, &["nodes"], &[]));
    let back = crate::command::ServiceChange::RollBack;
    refused(rules::update(&mut log, 1, back), "the default bridge");
}

#[test]
fn readiness_change_does_not_recompute_policies() {
    let mut log = cluster();
    log.start(1, app("web", "web"));
    let before = log.state.clone();
    log.set_ready(task(1), 1, false);
    assert!(readdressed_services(&before, &log.state).is_empty());
    log.report(task(1), TaskState::Failed);
    assert_eq!(
        readdressed_services(&before, &log.state),
        [service(1)].into()
    );
}
