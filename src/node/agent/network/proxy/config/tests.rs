//! Tests of the proxy configurations that are computed from synthetic assignments.

use std::time::Duration;

use swarmr_spec::routing::Routing;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{ServiceId, TaskId};
use swarmr_state::assignment::{AssignedCertificate, AssignedSelector};
use swarmr_state::objects::selector::route_id;

use super::*;
use crate::network::desired::tests::assignment;
use crate::network::desired::tests::kubernetes::{kubernetes_service, with_pods};

/// Builds an assignment in which services 1, 2 and so on have one route each. Their backends are
/// task 1 on this node and task 2 on another.
pub(crate) fn routed(routes: &[&str]) -> Assignment {
    let mut assignment = assignment();
    let network = &assignment.networks[0];
    let serving = network.services[0].endpoints.iter().filter(|it| it.serving);
    let backends = serving.map(|endpoint| RouteBackend {
        task: endpoint.task,
        node: endpoint.node,
        address: endpoint.address,
        weight: 1,
        targets: Vec::new(),
    });
    let routes = (1..).zip(routes).map(|(number, route)| AssignedRoute {
        service: ServiceId::from_bits(number),
        service_name: format!("s{number}"),
        route: route.parse().unwrap(),
        network: network.id,
        backends: backends.clone().collect(),
        wakes: false,
        alerts: None,
    });
    assignment.routing.routes = routes.collect();
    assignment.routing.settings = Some(Routing::default());
    assignment
}

fn config_excluding(assignment: &Assignment, exclusions: &Exclusions) -> Config {
    let installed = assignment.networks.iter().map(|it| it.id).collect();
    proxy_config(assignment, exclusions, &installed, &Addresses::new()).unwrap()
}

fn routes(assignment: &Assignment) -> Vec<Route> {
    config_excluding(assignment, &Exclusions::default()).routes
}

fn addresses(config: &Config) -> Vec<String> {
    let backends = config.routes[0].targets[0].backends.iter();
    backends.map(|it| it.address.to_string()).collect()
}

#[test]
fn without_routes_there_is_no_configuration() {
    let none = proxy_config(
        &assignment(),
        &Exclusions::default(),
        &BTreeSet::new(),
        &Addresses::new(),
    );
    assert_eq!(none, None);
}

#[test]
fn a_shared_route_shows_the_maintenance_page_only_if_no_service_is_left() {
    let mut assignment = routed(&["shop.test=80,weight=1", "shop.test=80,weight=1"]);
    for (service, expected) in [(1, (false, 1)), (2, (true, 2))] {
        let closed = &mut assignment.routing.maintenance;
        closed.insert(ServiceId::from_bits(service));
        let route = routes(&assignment).remove(0);
        assert_eq!((route.maintenance, route.targets.len()), expected);
    }
}

#[test]
fn an_exact_route_is_separate_and_a_member_has_its_own_port() {
    let mut assignment = routed(&["shop.test/api=80", "shop.test/api=80,exact"]);
    assignment.routing.routes[0].backends[0].targets = vec![(80, 9090)];
    let config = config_excluding(&assignment, &Exclusions::default());
    assert_eq!(
        Vec::from_iter(config.routes.iter().map(|it| it.exact)),
        [false, true]
    );
    assert_eq!(addresses(&config), ["10.0.1.21:9090", "10.0.1.22:80"]);
}

#[test]
fn options_and_settings_reach_the_proxy() {
    let route = "shop.test/api=8080,sticky,strip-prefix,timeout=5s,tls=off,protocol=h2c";
    let mut assignment = routed(&[route]);
    assignment.routing.challenges = vec![("token".to_owned(), "answer".to_owned())];
    let config = config_excluding(&assignment, &Exclusions::default());
    assert_eq!((config.http_port, config.https_port), (80, 443));
    assert_eq!(config.challenges["token"], "answer");
    assert_eq!(addresses(&config), ["10.0.1.21:8080", "10.0.1.22:8080"]);
    let route = &config.routes[0];
    assert_eq!((&*route.host, &*route.path), ("shop.test", "/api"));
    assert!(route.sticky && route.strip_prefix && route.targets[0].h2c && !route.tls);
    assert_eq!(route.timeout, Some(Duration::from_secs(5)));
    assert_eq!(route.idle_timeout, Some(Duration::from_secs(3600)));
}

#[test]
fn weighted_services_share_a_route_and_the_first_wins_a_conflict() {
    let weights = |texts: &[&str]| {
        let routes = routes(&routed(texts));
        assert_eq!(routes.len(), 1);
        let targets = routes[0].targets.iter();
        targets.map(|it| it.weight).collect::<Vec<_>>()
    };
    let nine = "shop.test=80,weight=9";
    let plain = "shop.test=80";
    assert_eq!(weights(&[nine, "shop.test=81,weight=2"]), [9, 2]);
    assert_eq!(weights(&[nine, plain]), [9]);
    assert_eq!(weights(&[plain, nine]), [1]);
    let protected = "shop.test=80,weight=2,basic-auth=users";
    assert_eq!(weights(&[nine, protected]), [9]);
}

#[test]
fn missing_password_secret_denies_all_requests() {
    let mut assignment = routed(&["shop.test=80,basic-auth=users"]);
    assert_eq!(routes(&assignment)[0].passwords.as_deref(), Some(""));
    assignment.routing.passwords = vec![("users".to_owned(), SecretPayload::new("ann:hash"))];
    assert_eq!(
        routes(&assignment)[0].passwords.as_deref(),
        Some("ann:hash")
    );
}

#[test]
fn no_password_is_requested_over_http_before_the_certificate_exists() {
    let assignment = routed(&["shop.example.com=80,basic-auth=users"]);
    assert!(routes(&assignment)[0].redirect);
}

#[test]
fn further_options_reach_the_proxy() {
    let mut assignment = routed(&[
        "a.test=80,request-header=A:1,remove-response-header=Server,hsts=1h,compress,rate-limit=5/m",
        "b.test,redirect-to=https://a.test:8443/new,redirect-status=302",
    ]);
    let settings = assignment.routing.settings.as_mut().unwrap();
    settings.proxy_protocol_from = vec!["192.0.2.0/24".to_owned()];
    let config = config_excluding(&assignment, &Exclusions::default());
    assert_eq!(config.proxy_protocol_from, ["192.0.2.0/24"]);
    let options = &config.routes[0].options;
    assert_eq!(options.request_headers.set["A"], "1");
    assert_eq!(options.response_headers.remove, ["Server"]);
    assert_eq!(options.hsts.as_deref(), Some("max-age=3600"));
    assert!(options.compress);
    let limit = options.rate_limit.unwrap();
    assert_eq!(
        (limit.requests, limit.period.as_secs(), limit.burst),
        (5, 60, 5)
    );
    let expected = swarmr_proxy::config::Redirect {
        status: 302,
        scheme: Some("https".to_owned()),
        authority: Some("a.test:8443".to_owned()),
        path: "/new".to_owned(),
        drop_path: false,
    };
    assert_eq!(config.routes[1].options.redirect_to, Some(expected));
}

#[test]
fn a_route_without_further_options_has_none_in_the_proxy() {
    let route = &routes(&routed(&["shop.test=80"]))[0];
    assert_eq!(route.options, Default::default());
    assert_eq!(route.targets[0].tls, None);
}

#[test]
fn a_missing_authentication_service_leaves_the_route_protected() {
    let backends = |service: &str| {
        let assignment = routed(&[&format!("shop.test=80,forward-auth={service}:9091/verify")]);
        let auth = routes(&assignment).remove(0).options.forward_auth.unwrap();
        assert_eq!(auth.path, "/verify");
        Vec::from_iter(auth.target.backends.iter().map(|it| it.address.to_string()))
    };
    let existing = assignment().networks[0].services[0].name.clone();
    assert_eq!(backends(&existing), ["10.0.1.21:9091", "10.0.1.22:9091"]);
    assert_eq!(backends("missing"), [""; 0]);
}

#[test]
fn a_missing_backend_ca_does_not_turn_verification_off() {
    let mut assignment = routed(&["shop.test=443,backend-tls=ca:roots"]);
    let tls = |it: &Assignment| routes(it)[0].targets[0].tls.clone().unwrap();
    let missing = tls(&assignment);
    assert_eq!((&*missing.roots, missing.insecure), ("", false));
    assert_eq!(missing.server_name.as_deref(), Some("shop.test"));
    assignment.routing.passwords = vec![("roots".to_owned(), SecretPayload::new("pem"))];
    assert_eq!(tls(&assignment).roots, "pem");
}

#[test]
fn the_default_redirect_waits_for_the_certificate() {
    let mut assignment = routed(&["a.test=80,tls=secret:pem", "b.test=80,redirect=true"]);
    let redirects = |it: &Assignment| Vec::from_iter(routes(it).iter().map(|it| it.redirect));
    assert_eq!(redirects(&assignment), [false, true]);
    assignment.routing.certificates = vec![AssignedCertificate {
        host: "a.test".to_owned(),
        pem: SecretPayload::new("pem"),
    }];
    assert_eq!(redirects(&assignment), [true, true]);
}

#[test]
fn failed_backends_are_left_out_and_suspected_ones_are_a_last_resort() {
    let assignment = routed(&["shop.test=80"]);
    let remote_node = assignment.routing.routes[0].backends[1].node;
    let chosen = |dead: &[u128], failure| {
        let exclusions = Exclusions {
            dead: dead.iter().map(|it| TaskId::from_bits(*it)).collect(),
            silent: [(remote_node, failure)].into(),
            ..Exclusions::default()
        };
        addresses(&config_excluding(&assignment, &exclusions))
    };
    assert_eq!(chosen(&[], PeerFailure::Suspected), ["10.0.1.21:80"]);
    assert_eq!(chosen(&[1], PeerFailure::Suspected), ["10.0.1.22:80"]);
    assert_eq!(chosen(&[], PeerFailure::Gone), ["10.0.1.21:80"]);
    assert_eq!(chosen(&[1], PeerFailure::Gone), ["10.0.1.22:80"]);
    assert_eq!(chosen(&[1, 2], PeerFailure::Gone), [""; 0]);
}

#[test]
fn local_backends_are_preferred_on_request_unless_they_have_no_weight() {
    let mut assignment = routed(&["shop.test=80"]);
    std::sync::Arc::make_mut(&mut assignment.networks[0].services[0]).prefer_local = true;
    let chosen = |it: &Assignment| addresses(&config_excluding(it, &Exclusions::default()));
    assert_eq!(chosen(&assignment), ["10.0.1.21:80"]);
    assignment.routing.routes[0].backends[0].weight = 0;
    assert_eq!(chosen(&assignment), ["10.0.1.21:80", "10.0.1.22:80"]);
}

#[test]
fn a_network_that_is_not_installed_has_no_backends() {
    let assignment = routed(&["shop.test=80"]);
    let config = proxy_config(
        &assignment,
        &Exclusions::default(),
        &BTreeSet::new(),
        &Addresses::new(),
    );
    assert_eq!(addresses(&config.unwrap()), [""; 0]);
}

#[test]
fn a_local_task_that_is_not_ready_gets_no_requests() {
    let exclusions = Exclusions {
        unready: [TaskId::from_bits(1)].into(),
        ..Exclusions::default()
    };
    let config = config_excluding(&routed(&["shop.test=80"]), &exclusions);
    assert_eq!(addresses(&config), ["10.0.1.22:80"]);
}

/// Returns the backends of a route to port 80 of the ExternalName Service `team_far`, given that
/// `nas.example` resolves to `resolved`.
fn behind_external_name(name: &str, resolved: &[&str]) -> Vec<String> {
    let far = AssignedSelector {
        external_name: name.to_owned(),
        ports: Vec::new(),
        members: Vec::new(),
        ..kubernetes_service("far", None)
    };
    let foreign = AssignedSelector {
        name: "other_web".to_owned(),
        namespace: "other".to_owned(),
        ..kubernetes_service("web", Some(111))
    };
    let mut assignment = with_pods(vec![far, foreign, kubernetes_service("web", Some(110))]);
    assignment.routing = routed(&["shop.test=80"]).routing;
    let route = &mut assignment.routing.routes[0];
    route.service_name = "team_far".to_owned();
    route.service = route_id("team_far");
    route.backends.clear();
    assert_eq!(
        names_to_resolve(&assignment).contains(name),
        name == "nas.example"
    );
    let resolved = resolved.iter().map(|it| it.parse().unwrap()).collect();
    let resolved = [("nas.example".to_owned(), resolved)].into();
    let installed = assignment.networks.iter().map(|it| it.id).collect();
    addresses(&proxy_config(&assignment, &Exclusions::default(), &installed, &resolved).unwrap())
}

#[test]
fn an_external_name_leads_only_to_its_allowed_addresses() {
    let resolved = [
        "198.51.100.7",
        "127.0.0.1",
        "169.254.0.9",
        "0.0.0.0",
        "10.0.1.111",
        "10.0.2.24",
    ];
    assert_eq!(
        behind_external_name("nas.example", &resolved),
        ["198.51.100.7:80"]
    );
}

#[test]
fn an_external_name_leads_to_a_service_only_in_its_own_namespace() {
    assert_eq!(
        behind_external_name("web.team.svc.cluster.local.", &[]),
        ["10.0.1.21:8081", "10.0.1.22:8082"]
    );
    assert_eq!(
        behind_external_name("web.other.svc.cluster.local", &[]),
        [""; 0]
    );
}
