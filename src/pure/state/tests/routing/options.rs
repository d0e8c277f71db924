//! The options of routes that need format level 4.

use swarmr_spec::Role;

use super::super::assignment_deltas::Sessions;
use super::super::files::{create as create_secret, secret};
use super::super::level::older;
use super::super::rules::create_network;
use super::*;
use crate::objects::level::Release;

const PROTECTED: &[&str] = &["a.test=80,forward-auth=login:9091"];

fn add_third_level_worker(log: &mut Log, id: u128) {
    let mut worker = older(id, Role::Worker);
    worker.description.release = Some(Release {
        level: ClusterVersion::THIRD,
        version: "1.3.0".to_owned(),
    });
    accepted(log.apply(Op::AddNode(Box::new(worker))));
}

/// Returns how many backends node 1 finds for the authentication service of the service `web`.
fn auth_backends(log: &Log) -> Option<usize> {
    let state = &log.state;
    let assignment = state.assignment(node(1), Stamp::default(), &BTreeSet::new());
    let assignment = assignment.unwrap();
    let mut routes = assignment.routing.routes.iter();
    let web = routes.find(|it| it.service_name == "web").unwrap();
    let auth = assignment.auth_route(web);
    assert_eq!(auth.is_none(), state.auth_service_problem(web).is_some());
    let is_out = auth.as_ref().is_none_or(|auth| auth.backends.is_empty());
    assert_eq!(is_out, state.auth_outage(web).is_some());
    auth.map(|auth| {
        assert_eq!(auth.route.port, 9091);
        auth.backends.len()
    })
}

#[test]
fn an_older_worker_blocks_the_options_or_serves_no_routes() {
    let mut log = Log::started();
    accepted(log.create(1, routed("web", PROTECTED)));
    add_third_level_worker(&mut log, 2);
    assert_eq!(routing(&log, 2), AssignedRouting::default());
    assert_eq!(routing(&log, 1).routes.len(), 1);
    let compressed = routed("api", &["b.test=80,compress"]);
    refused(
        log.create(2, compressed),
        "too old for the options of route",
    );
    let balancers = configure(&log, &json!({"ProxyProtocolFrom": ["10.0.0.1"]}));
    refused(log.apply(balancers), "too old for the PROXY protocol");
    accepted(update_spec(&mut log, 1, routed("web", &["a.test=80"])));
    assert_eq!(routing(&log, 2).routes.len(), 1);
}

#[test]
fn the_authentication_service_shares_the_network_or_has_a_route() {
    let mut log = Log::started();
    create_network(&mut log, 2, "app", "");
    create_network(&mut log, 3, "other", "");
    accepted(log.create(1, on_network(routed("web", PROTECTED), 2)));
    assert_eq!(auth_backends(&log), None);
    for (id, spec, expected) in [
        (2, on_network(named("login"), 2), Some(1)),
        (3, on_network(named("login"), 3), None),
        (4, on_network(routed("login", &["b.test=80"]), 3), Some(1)),
    ] {
        accepted(log.create(id, spec));
        log.running(id, id, 1);
        assert_eq!(auth_backends(&log), expected, "{id}");
        accepted(log.apply(Op::RemoveService { id: service(id) }));
    }
}

#[test]
fn a_redirect_has_no_backends_and_a_ca_reaches_the_nodes() {
    let mut log = Log::started();
    let mut sessions = Sessions::default();
    create_secret(&mut log, 1, "root", "PEM");
    sessions.sync(&log.state);
    let routes = [
        "a.test=443,backend-tls=ca:root",
        "b.test,redirect-to=a.test",
    ];
    accepted(log.create(1, routed("web", &routes)));
    log.running(1, 1, 1);
    sessions.sync(&log.state);
    let routing = routing(&log, 1);
    let backends = Vec::from_iter(routing.routes.iter().map(|it| it.backends.len()));
    assert_eq!(backends, [1, 0]);
    assert!(log.state.has_destination(&routing.routes[1]));
    let expected = ("root".to_owned(), SecretPayload::new("PEM"));
    assert_eq!(routing.passwords, [expected]);
}

#[test]
fn the_dns_providers_secret_must_exist_and_cannot_be_removed() {
    let mut log = Log::started();
    let settings = json!({"AcmeDns": {"Provider": "pdns", "Secret": "dns"}});
    refused(log.apply(configure(&log, &settings)), "dns");
    create_secret(&mut log, 1, "dns", "A=b");
    accepted(log.apply(configure(&log, &settings)));
    let remove = Op::RemoveSecret { id: secret(1) };
    refused(log.apply(remove), "--acme-dns-secret");
}
