use super::examples::EXAMPLES;
use super::*;

#[test]
fn paths_route_to_swarmr_the_engine_or_nowhere() {
    for (method, path, expected) in [
        (Method::HEAD, "/_ping", Route::Ping),
        (Method::GET, "/services", Route::ServiceList),
        (
            Method::GET,
            "/services/web",
            Route::ServiceInspect("web".to_owned()),
        ),
        (Method::PUT, "/services/web", Route::Unknown),
        (Method::GET, "/services/web/foo", Route::Unknown),
        (
            Method::GET,
            "/distribution/host:1/a/b:c/json",
            Route::Distribution("host:1/a/b:c".to_owned()),
        ),
        (Method::GET, "/containers/json", Route::ContainerList),
        (Method::GET, "/containers/web/json", Route::Engine),
        (Method::POST, "/networks/prune", Route::NetworkPrune),
        (
            Method::POST,
            "/networks/a/disconnect",
            Route::NetworkConnect("a".to_owned()),
        ),
        (Method::GET, "/swarmr/v1/nothing", Route::Unknown),
        (Method::GET, "/swarmr/v1/status", Route::Status),
        (
            Method::GET,
            "/swarmr/v1/services/web/explain",
            Route::ServiceExplain("web".to_owned()),
        ),
        (
            Method::POST,
            "/swarmr/v1/services/web/plan",
            Route::ServicePlan(Some("web".to_owned())),
        ),
        (
            Method::POST,
            "/swarmr/v1/services/plan",
            Route::ServicePlan(None),
        ),
        (
            Method::POST,
            "/swarmr/v1/services/web/promote",
            Route::ServiceSteer("web".to_owned(), Verb::Promote),
        ),
        (
            Method::GET,
            "/swarmr/v1/services/web/revisions/3",
            Route::ServiceRevision("web".to_owned(), "3".to_owned()),
        ),
        (
            Method::POST,
            "/swarmr/v1/services/web/explode",
            Route::Unknown,
        ),
        (
            Method::POST,
            "/swarmr/v1/selector-services/web/update",
            Route::Object(
                ObjectKind::SelectorService,
                ObjectAction::Update("web".to_owned()),
            ),
        ),
        (
            Method::GET,
            "/swarmr/v1/namespaces/create",
            Route::Object(
                ObjectKind::Namespace,
                ObjectAction::Inspect("create".to_owned()),
            ),
        ),
        (
            Method::DELETE,
            "/swarmr/v1/network-policies",
            Route::Unknown,
        ),
        (Method::GET, "/", Route::Unknown),
        (Method::GET, "/no/such/page", Route::Engine),
    ] {
        assert_eq!(route(&method, path), expected, "{method} {path}");
    }
}

/// Requests that are not reads, but change nothing or only something outside the replicated state.
const NON_PROPOSAL_WRITES: &[&str] = &[
    "/swarm/init",
    "/swarm/join",
    "/swarm/leave",
    "/swarm/unlock",
    "/networks/a/connect",
    "/swarmr/v1/containers/a/connect",
    "/swarmr/v1/backup",
    "/swarmr/v1/backup/check",
    "/swarmr/v1/restore",
    "/swarmr/v1/restore-backup",
    "/swarmr/v1/nodes/a/lead",
    "/swarmr/v1/nodes/a/hand-over-images",
    "/swarmr/v1/nodes/a/plan",
    "/swarmr/v1/nodes/a/upgrade",
    "/swarmr/v1/stacks/a/import",
    "/swarmr/v1/stacks/a/snapshots",
    "/swarmr/v1/upgrade/artifacts/a",
    "/swarmr/v1/network/doctor",
    "/swarmr/v1/page",
    "/swarmr/v1/images/a",
    "/swarmr/v1/images/prune",
    "/swarmr/v1/services/a/plan",
    // These are audited, but a stream cannot be replayed under an idempotency key.
    "/swarmr/v1/builds",
    "/swarmr/v1/stacks/a/plan",
    "/swarmr/v1/services/a/one-off",
    "/swarmr/v1/volumes/a/backup",
    "/swarmr/v1/volumes/a/restore",
    "/swarmr/v1/volumes/a/restore-backup",
    "/swarmr/v1/webhooks/a/test",
];

#[test]
fn every_write_route_is_a_proposal() {
    for (method, path) in EXAMPLES {
        let route = route(&method.parse().unwrap(), path);
        let reads = matches!(*method, "GET" | "HEAD");
        let changes = !reads && !NON_PROPOSAL_WRITES.contains(path);
        assert_eq!(route.proposes(), changes, "{method} {path}");
        assert!(reads || !route.shows_state(), "{method} {path}");
    }
}

#[test]
fn path_determines_its_allowed_methods() {
    assert_eq!(methods_of("/services"), [Method::GET]);
    assert_eq!(methods_of("/services/web"), [Method::GET, Method::DELETE]);
    assert!(methods_of("/swarmr/v1/nothing").is_empty());
}

#[test]
fn every_route_has_an_endpoint() {
    let source = include_str!("mod.rs").split_once("enum Route {").unwrap().1;
    let variants = source.split_once("\n}").unwrap().0.lines();
    let variants: Vec<&str> = variants
        .map(|line| line.trim().split(['(', ',']).next().unwrap_or_default())
        .filter(|name| name.starts_with(|first: char| first.is_ascii_uppercase()))
        .filter(|name| !matches!(*name, "Engine" | "Unknown"))
        .collect();
    assert!(variants.len() > 50, "only {variants:?} were found");
    for variant in variants {
        let is_example = |example: &&(&str, &str)| {
            let method = example.0.parse().unwrap();
            let debug_text = format!("{:?}", route(&method, example.1));
            debug_text.split('(').next() == Some(variant)
        };
        let example = EXAMPLES.iter().find(is_example);
        assert!(example.is_some(), "no example reaches {variant}");
    }
}
