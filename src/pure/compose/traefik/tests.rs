//! Tests the routes that are suggested for Traefik labels.

use proptest::prelude::*;
use serde_json::json;

use super::*;

fn service(name: &str, labels: &str) -> ServiceSpec {
    let lines = labels.lines().filter_map(|it| it.trim().split_once('='));
    ServiceSpec {
        name: format!("shop_{name}"),
        labels: lines
            .map(|(key, value)| (format!("traefik.{key}"), value.to_owned()))
            .collect(),
        ..ServiceSpec::default()
    }
}

fn stack(services: Vec<ServiceSpec>) -> Stack {
    Stack {
        name: "shop".to_owned(),
        services,
        ..Stack::default()
    }
}

/// Returns the items of the routes of a service that listens on port 80.
fn routes(labels: &str) -> Vec<String> {
    let labels = format!("http.services.web.loadbalancer.server.port=80\n{labels}");
    let services = vec![service("web", &labels), service("auth", "")];
    let lines = equivalent_routes(&stack(services));
    lines[4..].iter().map(|it| it.trim().to_owned()).collect()
}

#[test]
fn routes_are_written_as_a_compose_file() {
    let labels = "http.routers.web.rule=Host(`wiki.test`)
        http.services.web.loadbalancer.server.port=8080";
    assert_eq!(
        equivalent_routes(&stack(vec![service("web", labels)])).join("\n"),
        "services:\n  web:\n    x-swarmr:\n      routes:\n        - 'wiki.test=8080'"
    );
}

#[test]
fn services_that_are_disabled_or_already_routed_get_no_routes() {
    let rule = "http.routers.web.rule=Host(`a.test`)";
    let disabled = service("db", &format!("enable=false\n{rule}"));
    let mut routed = service("web", rule);
    let label = swarmr_spec::routing::LABEL.to_owned();
    routed.labels.insert(label, "a.test=80".to_owned());
    let services = vec![disabled, routed, service("plain", "")];
    assert_eq!(equivalent_routes(&stack(services)), [""; 0]);
}

#[test]
fn each_alternative_of_a_rule_is_a_route() {
    let rule = "(Host(`a.test`) || Host(\"b.test\")) && (PathPrefix(`/api`) || Path(`/up`))";
    assert_eq!(
        routes(&format!("http.routers.web.rule={rule}")),
        [
            "- 'a.test/api=80'",
            "- 'a.test/up=80,exact'",
            "- 'b.test/api=80'",
            "- 'b.test/up=80,exact'"
        ]
    );
    assert_eq!(
        routes("frontend.rule=Host:a.test,b.test;PathPrefix:/v1"),
        ["- 'a.test/v1=80'", "- 'b.test/v1=80'"]
    );
}

#[test]
fn rules_with_other_conditions_are_only_named() {
    for rule in [
        "Host(`a.test`) && ClientIP(`10.0.0.0/8`)",
        "Host(`a.test`) && !PathPrefix(`/admin`)",
        "HostRegexp(`.+`)",
        "Host(`a.test`",
    ] {
        let lines = routes(&format!("http.routers.web.rule={rule}"));
        assert_eq!(lines.len(), 1, "{lines:?}");
        assert!(lines[0].starts_with("# ") && lines[0].ends_with(rule));
    }
}

#[test]
fn routers_for_http_and_https_become_one_route() {
    let labels = "http.routers.a.rule=Host(`a.test`)
        http.routers.a.entrypoints=web
        http.routers.a.middlewares=secure
        http.middlewares.secure.redirectscheme.scheme=https
        http.routers.b.rule=Host(`a.test`)
        http.routers.b.tls.certresolver=letsencrypt
        http.routers.b.middlewares=gzip@swarm
        http.middlewares.gzip.compress=true";
    assert_eq!(routes(labels), ["- 'a.test=80,compress'"]);
}

#[test]
fn middlewares_become_options() {
    let labels = "http.routers.web.rule=Host(`a.test`) && PathPrefix(`/api`)
        http.routers.web.middlewares=all
        http.middlewares.all.chain.middlewares=strip, lan, slow, sso, safe
        http.middlewares.strip.stripPrefix.prefixes=/api
        http.middlewares.lan.ipallowlist.sourcerange=10.0.0.0/8, 192.168.0.0/16
        http.middlewares.slow.ratelimit.average=100
        http.middlewares.slow.ratelimit.period=1m
        http.middlewares.slow.ratelimit.burst=50
        http.middlewares.sso.forwardauth.address=http://auth:9091/verify
        http.middlewares.sso.forwardauth.authResponseHeaders=Remote-User
        http.middlewares.safe.headers.frameDeny=true
        http.middlewares.safe.headers.customRequestHeaders.X-Price=$5 'net'
        http.middlewares.safe.headers.customResponseHeaders.Server=";
    assert_eq!(
        routes(labels),
        [
            "- 'a.test/api=80,strip-prefix,allow=10.0.0.0/8,allow=192.168.0.0/16,\
             request-header=X-Price:$$5 ''net'',response-header=X-Frame-Options:DENY,\
             remove-response-header=Server,rate-limit=100/m,rate-burst=50,\
             forward-auth=auth:9091/verify,forward-auth-header=Remote-User'"
        ]
    );
}

#[test]
fn redirect_from_www_becomes_its_own_route() {
    let labels = r"http.routers.web.rule=Host(`a.test`, `www.a.test`)
        http.routers.web.middlewares=bare
        http.middlewares.bare.redirectregex.regex=^https?://www\.(.+)
        http.middlewares.bare.redirectregex.replacement=https://${1}
        http.middlewares.bare.redirectregex.permanent=true";
    assert_eq!(
        routes(labels),
        ["- 'a.test=80'", "- 'www.a.test,redirect-to=a.test'"]
    );
}

#[test]
fn route_that_would_lose_a_middleware_is_commented_out() {
    for middleware in ["sso@file", "digest", "cycle"] {
        let lines = routes(&format!(
            "http.routers.web.rule=Host(`a.test`)
            http.routers.web.middlewares={middleware}
            http.middlewares.digest.digestauth.users=a:b:c
            http.middlewares.cycle.chain.middlewares=cycle"
        ));
        assert_eq!(lines.len(), 2, "{lines:?}");
        assert_eq!(lines[1], "# - 'a.test=80'");
    }
}

#[test]
fn only_traefik_itself_counts_as_traefik() {
    let runs = |image: &str| {
        let spec = json!({"TaskTemplate": {"ContainerSpec": {"Image": image}}});
        runs_traefik(&serde_json::from_value(spec).unwrap())
    };
    assert!(runs("traefik") && runs("mirror.test:5000/library/traefik:v3@sha256:00"));
    assert!(!runs("traefik/whoami") && !runs("traefik-forward-auth:2"));
}

proptest! {
    #[test]
    fn any_rule_gives_only_list_items_and_comments(
        rule in r"(Host\(|Path\(|PathPrefix\(|`a\.test`|`/b`|[`(),!:;é]|&&|\|\|| ){0,24}"
    ) {
        for line in routes(&format!("http.routers.web.rule={rule}")) {
            prop_assert!(line.starts_with("- '") || line.starts_with("# "), "{}", line);
        }
    }
}
