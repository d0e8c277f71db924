//! The allocation and the members of selector services.

use super::super::assignment_deltas::Sessions;
use super::super::level::older;
use super::super::routing::routed;
use super::*;

fn serving(log: &Log) -> Vec<Ipv4Addr> {
    let assignment = log.assigned(1);
    let members = assignment.selectors[0].members.iter();
    members
        .filter(|it| it.serving)
        .map(|it| it.address)
        .collect()
}

#[test]
fn changing_the_selector_switches_the_members_and_keeps_the_address_and_port() {
    let mut log = cluster();
    log.namespace("team", "");
    let blue = log.start(1, with_http_port(app("blue", "blue"), 8080));
    let green = log.start(2, with_http_port(app("green", "green"), 9090));
    log.start(3, app("team_blue", "blue"));
    let ports = ["80:http,published=0"];
    accepted(log.selector(selector("front", "app=blue", &ports)));
    let before = log.state.selector_service("front").unwrap().clone();
    assert_eq!(before.published, [Some(30_000)]);
    assert_eq!(before.spec.network, network(BACK).to_string());
    assert_eq!(serving(&log), [blue]);

    accepted(log.selector(selector("front", "app=green", &ports)));
    assert_eq!(serving(&log), [green]);
    // Node 2 has no task, but serves the published port.
    let after = &log.assigned(2).selectors[0];
    assert_eq!(
        (after.address, after.ports[0].published),
        (before.address, Some(30_000))
    );
    assert_eq!(after.members[0].targets, [Some(9090)]);

    accepted(log.selector(selector("front", "app=green", &[])));
    assert!(log.assigned(2).networks.is_empty());
}

#[test]
fn container_labels_override_those_of_the_service_except_its_name() {
    let mut log = cluster();
    let mut spec = app("web", "old");
    for key in ["app", "com.docker.swarm.service.name"] {
        let labels = &mut spec.task_template.container_spec.labels;
        labels.insert(key.to_owned(), "new".to_owned());
    }
    log.start(1, spec);
    let labels = "app=new,com.docker.swarm.service.name=web".parse().unwrap();
    assert!(log.state.selects(&labels, log.state.task(task(1)).unwrap()));
}

#[test]
fn publish_not_ready_member_serves_from_placement_until_shutdown() {
    let mut log = cluster();
    log.create(1, app("etcd", "etcd"));
    log.placed(1, 1, 1, 1);
    log.selector(selector("peers", "app=etcd", &[]));
    assert_eq!(serving(&log).len(), 0);
    log.selector(SelectorServiceSpec {
        headless: true,
        publish_not_ready: true,
        ..selector("peers", "app=etcd", &[])
    });
    assert_eq!(log.assigned(1).selectors[0].address, None);
    assert_eq!(serving(&log).len(), 1);
    let desired = DesiredState::Shutdown;
    log.plan(vec![Change::SetDesired {
        task: task(1),
        desired,
    }]);
    assert_eq!(serving(&log).len(), 0);
    assert!(
        log.state
            .is_published_before_ready(log.state.task(task(1)).unwrap())
    );
}

#[test]
fn names_and_ports_conflict_in_both_directions() {
    let front = |port: &str| selector("front", "app=web", &[&format!("80,published={port}")]);
    let web = |name, port, mode| publishing(named(name), port, mode);
    let mut log = cluster();
    log.create(1, web("web", 81, PublishMode::Host));
    log.create(2, routed("shop", &["shop.test=80"]));
    refused(log.selector(front("81")), "in use by service web");
    refused(log.selector(front("443")), "in use by the proxy");
    refused(
        log.selector(selector("WEB", "app=web", &[])),
        "service WEB already exists",
    );

    let mut log = cluster();
    accepted(log.selector(front("443")));
    for mode in [PublishMode::Ingress, PublishMode::Host] {
        refused(
            log.create(1, web("web", 443, mode)),
            "in use by selector service front",
        );
    }
    refused(
        log.create(1, routed("shop", &["shop.test=80"])),
        "selector service front publishes",
    );
    refused(
        log.create(1, named("Front")),
        "selector service Front already exists",
    );
    accepted(log.selector(front("30000")));
    accepted(log.create(1, web("web", 0, PublishMode::Ingress)));
    let endpoint = &log.state.service(service(1)).unwrap().endpoint;
    assert_eq!(endpoint.ports[0].published_port, 30_001);
}

#[test]
fn a_selector_service_holds_its_network_and_needs_recent_nodes() {
    let mut log = cluster();
    let free = |log: &Log| log.state.network(network(BACK)).unwrap().free();
    let before = free(&log);
    log.selector(selector("front", "app=web", &["80,published=80"]));
    refused(
        log.apply(Op::RemoveNetwork { id: network(BACK) }),
        "selector service front",
    );
    accepted(log.apply(Op::RemoveSelectorService {
        name: "front".to_owned(),
    }));
    assert_eq!(free(&log), before);

    log.apply(Op::AddNode(Box::new(older(3, Role::Worker))));
    refused(
        log.selector(selector("front", "app=web", &[])),
        "node n3 is too old",
    );
    refused(
        log.policy(("deny", ""), &["nodes"], &[]),
        "node n3 is too old",
    );
}

#[test]
fn one_changed_task_costs_the_same_among_few_and_many_members_and_peers() {
    let cost = |replicas: u64| {
        let mut log = cluster();
        log.start(2, app("db", "db"));
        log.create(1, app("web", "web"));
        for slot in 1..=replicas {
            log.running(slot.into(), 1, slot);
        }
        accepted(log.selector(selector("front", "app=web", &["80"])));
        accepted(log.policy(("db", "app=db"), &["tasks=app=web"], &[]));
        let mut sessions = Sessions::default();
        sessions.sync(&log.state);
        log.report(task(2), TaskState::Failed);
        sessions.sync(&log.state)
    };
    let small = cost(3);
    let large = cost(300);
    assert!(large < small + 30, "{small} and {large} bytes");
}
