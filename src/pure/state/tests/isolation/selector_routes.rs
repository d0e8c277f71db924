//! HTTP routes to selector services.

use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::secret::SecretPayload;

use super::super::assignment_deltas::Sessions;
use super::super::routing::routed;
use super::kubernetes_services::{kube_cluster, owned, workload};
use super::*;
use crate::{DocumentChange, DocumentContent, DocumentKey};

fn with_routes(spec: SelectorServiceSpec, routes: &[&str]) -> SelectorServiceSpec {
    SelectorServiceSpec {
        routes: routes.iter().map(|it| it.parse().unwrap()).collect(),
        ..spec
    }
}

#[test]
fn each_member_is_a_backend_on_its_own_port_and_no_service_changes() {
    let mut log = cluster();
    let mut sessions = Sessions::default();
    let blue = log.start(1, with_http_port(app("blue", "shop"), 8080));
    let green = log.start(2, with_http_port(app("green", "shop"), 9090));
    log.start(3, app("unnamed", "shop"));
    sessions.sync(&log.state);
    let before = log.state.clone();
    let shop = selector("shop", "app=shop", &["80:http"]);
    accepted(log.selector(with_routes(shop.clone(), &["shop.test=80"])));
    assert_eq!(log.state.changed_services(&before).count(), 0);
    sessions.sync(&log.state);
    // Node 2 has no task, but its proxy must reach the network.
    let backends = |log: &Log| {
        let assignment = log.assigned(2);
        let route = &assignment.routing.routes[0];
        assert_eq!(route.network, assignment.networks[0].id);
        Vec::from_iter(
            route
                .backends
                .iter()
                .map(|it| (it.address, it.port(&route.route))),
        )
    };
    assert_eq!(backends(&log), [(blue, Some(8080)), (green, Some(9090))]);
    log.set_ready(task_of(1, 1), 1, false);
    sessions.sync(&log.state);
    assert_eq!(backends(&log), [(green, Some(9090))]);

    accepted(log.selector(shop));
    sessions.sync(&log.state);
    assert!(!log.state.has_routes() && log.assigned(2).networks.is_empty());
}

#[test]
fn routes_conflict_with_those_of_services_and_with_published_ports() {
    let mut log = cluster();
    let front = |routes: &[&str]| with_routes(selector("front", "app=web", &[]), routes);
    accepted(log.selector(selector("lb", "app=web", &["80,published=80"])));
    refused(
        log.selector(front(&["a.test=80"])),
        "selector service lb publishes it",
    );
    log.apply(Op::RemoveSelectorService {
        name: "lb".to_owned(),
    });

    accepted(log.create(
        1,
        on_network(routed("web", &["a.test=80", "w.test=80,weight=9"]), BACK),
    ));
    refused(
        log.selector(front(&["a.test=80"])),
        "a route of service web",
    );
    refused(
        log.selector(front(&["b.test=80,basic-auth=users"])),
        "users",
    );
    accepted(log.selector(front(&[
        "a.test=80,exact",
        "b.test=80",
        "w.test=80,weight=1",
        "*=80",
    ])));
    let other = on_network(routed("other", &["b.test=80"]), BACK);
    refused(log.create(2, other), "a route of selector service front");

    log.namespace("team", "");
    let team = |route| with_routes(selector("team_front", "app=web", &[]), &[route]);
    refused(log.selector(team("b.test/team=80")), "another namespace");
    refused(log.selector(team("*=80")), "same host and path");
    accepted(log.selector(team("localhost=80")));
    accepted(log.selector(team("*/team=80")));
}

#[test]
fn one_write_can_move_a_path_between_services_but_not_duplicate_it() {
    let mut log = kube_cluster();
    let service = |name, routes: &[&str]| with_routes(owned(name, "app=web", &["80"]), routes);
    accepted(log.expose(&[service("a", &["shop.test=80"]), service("b", &[])]));
    accepted(log.expose(&[service("b", &["shop.test=80"]), service("a", &[])]));
    refused(
        log.expose(&[service("a", &["shop.test=80"])]),
        "selector service b",
    );
    assert_eq!(log.state.routed_selectors().count(), 1);
}

#[test]
fn a_certificate_follows_its_kubernetes_secret() {
    let mut log = kube_cluster();
    let mut sessions = Sessions::default();
    log.namespace("team", "");
    log.run_pods(1, workload("web", WorkloadKind::Deployment), 1);
    let route = ["shop.test=80,tls=kubernetes-secret:tls"];
    accepted(log.expose(&[with_routes(owned("web", "app=web", &["80"]), &route)]));
    let mut write = |namespace: &str, data: Option<serde_json::Value>| {
        let key = DocumentKey::new("secrets", namespace, "tls");
        let change = DocumentChange {
            version: log.state.document(&key).map(|it| it.meta.version),
            content: data.map(|data| DocumentContent {
                body: SecretPayload::new(json!({"data": data}).to_string()),
                ..DocumentContent::default()
            }),
            key,
        };
        accepted(log.write_documents(vec![change], Vec::new()));
        sessions.sync(&log.state);
        let certificates = log.assigned(2).routing.certificates;
        certificates.first().map(|it| it.pem.expose().to_vec())
    };
    // The values are "a", "b" and "c" in Base64.
    let first = json!({"tls.crt": "YQ==", "tls.key": "Yg==", "ca.key": "Yw=="});
    assert_eq!(write("team", Some(first.clone())), None);
    assert_eq!(write("default", Some(json!({"tls.crt": "YQ=="}))), None);
    assert_eq!(write("default", Some(first)), Some(b"a\nb".to_vec()));
    let second = json!({"tls.crt": "Yw==", "tls.key": "Yg=="});
    assert_eq!(write("default", Some(second)), Some(b"c\nb".to_vec()));
    assert_eq!(write("default", None), None);
}
