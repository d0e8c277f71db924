//! How routed services join the routing mesh's network.

use super::super::level::older_managers;
use super::super::rules::create_network;
use super::*;
use crate::command::{Change, Recovery};
use crate::objects::service::RolloutState;
use crate::objects::task::TaskState;
use crate::store::check::check;

const ROUTE: &[&str] = &["a.test=80"];

fn gateways(log: &Log, of: u128) -> usize {
    log.state.network(network(of)).unwrap().gateways().count()
}

/// Returns whether the last command made all tasks of service 1 outdated.
fn replaces_tasks(log: &Log) -> bool {
    let web = log.state.service(service(1)).unwrap();
    let index = log.state.index();
    let is_new = web.spec_version == index;
    if is_new {
        let rollout = web.rollout.as_ref().unwrap();
        assert!(rollout.state.is_active());
        assert_eq!((web.renewed, rollout.target), (index, index));
    }
    assert_eq!(check(&log.state), []);
    is_new
}

#[test]
fn every_node_is_on_the_network_of_a_routed_service() {
    let mut log = Log::started();
    log.create(1, routed("web", ROUTE));
    log.worker(2);
    assert_eq!(gateways(&log, 1), 2);
    let remove = Op::RemoveNetwork { id: network(1) };
    refused(log.apply(remove.clone()), "in use by service web");
    update_spec(&mut log, 1, named("web"));
    assert_eq!(gateways(&log, 1), 0);
    accepted(log.apply(remove));
    refused(update_spec(&mut log, 1, routed("web", ROUTE)), "no ingress");
    let mut on_host = on_network(routed("web", ROUTE), 2);
    "host".clone_into(&mut on_host.task_template.networks[0].target);
    refused(update_spec(&mut log, 1, on_host), "tasks on network host");
}

#[test]
fn routes_of_a_service_with_an_overlay_replace_no_tasks() {
    let mut log = Log::started();
    log.worker(2);
    create_network(&mut log, 2, "app", "");
    log.create(1, on_network(named("web"), 2));
    log.running(1, 1, 1);
    accepted(update_spec(
        &mut log,
        1,
        on_network(routed("web", ROUTE), 2),
    ));
    assert!(!replaces_tasks(&log));
    assert_eq!([gateways(&log, 1), gateways(&log, 2)], [0, 2]);
    let route = &routing(&log, 2).routes[0];
    assert_eq!((route.network, route.backends.len()), (network(2), 1));
}

#[test]
fn tasks_are_replaced_only_to_join_the_ingress_network() {
    let mut log = Log::started();
    log.create(1, named("web"));
    log.running(1, 1, 1);
    update_spec(&mut log, 1, routed("web", ROUTE));
    assert!(replaces_tasks(&log));
    assert_eq!(routing(&log, 1).routes[0].backends, []);
    for routes in [&["b.test=81"][..], &[]] {
        accepted(update_spec(&mut log, 1, routed("web", routes)));
        assert!(!replaces_tasks(&log));
    }
}

#[test]
fn a_rollback_to_a_route_replaces_tasks_that_were_created_without_it() {
    let mut log = Log::started();
    log.create(1, routed("web", ROUTE));
    log.running(1, 1, 1);
    update_spec(&mut log, 1, named("web"));
    let mut scaled = log.clone();
    accepted(update(&mut log, 1, ServiceChange::RollBack));
    assert!(!replaces_tasks(&log));
    scaled.running(2, 1, 2);
    accepted(update(&mut scaled, 1, ServiceChange::RollBack));
    assert!(replaces_tasks(&scaled));
}

/// Returns a cluster at level 2 that runs a service with the route label.
fn labelled() -> Log {
    let mut log = older_managers(1);
    log.upgrade(1);
    log.raise(ClusterVersion::SECOND, log.state.index());
    let mut spec = named("web");
    spec.labels.insert(LABEL.to_owned(), ROUTE[0].to_owned());
    accepted(log.create(1, spec));
    log.running(1, 1, 1);
    assert_eq!(gateways(&log, 1), 0);
    assert_eq!(routing(&log, 1), AssignedRouting::default());
    log
}

#[test]
fn a_route_label_takes_effect_when_the_level_rises() {
    let mut raised = labelled();
    let mut recovered = labelled();
    raised.raise(ClusterVersion::THIRD, raised.state.index());
    recovered.apply(Op::Recover(Box::new(Recovery {
        node: add_node(1, Role::Manager),
        raft_id: 9,
    })));
    for mut log in [raised, recovered] {
        assert!(replaces_tasks(&log));
        assert_eq!(gateways(&log, 1), 1);
        log.running(2, 1, 1);
        let backends = &routing(&log, 1).routes[0].backends;
        assert!(backends.iter().map(|it| it.task).eq([task(2)]));
    }
}

#[test]
fn a_route_label_waits_for_an_ingress_network() {
    let mut log = labelled();
    accepted(log.apply(Op::RemoveNetwork { id: network(1) }));
    log.raise(ClusterVersion::THIRD, log.state.index());
    assert!(!replaces_tasks(&log) && !log.state.has_routes());
    let spec = swarmr_spec::NetworkSpec {
        name: "edge".to_owned(),
        ingress: true,
        ..Default::default()
    };
    accepted(rules::create_spec(&mut log, 2, spec));
    assert!(replaces_tasks(&log) && log.state.has_routes());
}

#[test]
fn old_tasks_serve_on_their_network_and_port_until_the_rollout_completes() {
    let mut log = Log::started();
    log.worker(2);
    create_network(&mut log, 2, "old", "");
    create_network(&mut log, 3, "new", "");
    let spec = |network: u128, target: u16| {
        let web = on_network(routed("web", ROUTE), network);
        let mut web = publishing(web, 8080, PublishMode::Ingress);
        web.endpoint_spec.as_mut().unwrap().ports[0].target_port = target;
        web.task_template.networks[0].aliases = vec!["site".to_owned()];
        web
    };
    let assert_served = |log: &Log, on: u128, target: u16| {
        let route = &routing(log, 2).routes[0];
        assert_eq!((route.network, route.backends.len()), (network(on), 1));
        let port = &log.state.published_ports()[0];
        assert_eq!(
            (port.network, port.target, port.backends.len()),
            (network(on), target, 1)
        );
        assert_eq!(gateways(log, on), 2);
        assert_eq!(check(&log.state), []);
    };
    let old_names = |log: &Log| {
        let services = log
            .state
            .services_on(log.state.network(network(2)).unwrap());
        Vec::from_iter(
            services
                .into_iter()
                .map(|it| (it.aliases, it.virtual_address)),
        )
    };
    log.create(1, spec(2, 80));
    log.running(1, 1, 1);
    let names = old_names(&log);
    accepted(update_spec(&mut log, 1, spec(3, 81)));
    assert_served(&log, 2, 80);
    assert_eq!(old_names(&log), names);

    log.running(2, 1, 2);
    assert_served(&log, 3, 81);
    log.report(task(1), TaskState::Shutdown);
    let web = log.state.service(service(1)).unwrap().clone();
    let mut rollout = Box::new(web.rollout.clone().unwrap());
    rollout.state = RolloutState::Completed;
    log.plan(vec![Change::SetRollout {
        service: web.id,
        spec_version: web.spec_version,
        rollout,
    }]);
    assert_served(&log, 3, 81);
    assert_eq!((old_names(&log), gateways(&log, 2)), (vec![], 0));
    accepted(log.apply(Op::RemoveNetwork { id: network(2) }));
}
