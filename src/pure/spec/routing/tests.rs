use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::{ClusterSpec, Nanos, ServiceSpec};

const FULL: &str = "shop.example.com/api=8080,weight=10,sticky,strip-prefix,basic-auth=users,allow=10.0.0.0/8,\
                    allow=::1,timeout=30s,idle-timeout=0s,max-body=10m,tls=secret:cert,redirect=false,protocol=h2c";

fn route(text: &str) -> HttpRoute {
    text.parse().unwrap()
}

#[test]
fn a_route_with_a_password_redirects_to_https() {
    for (text, redirects) in [
        ("a.test=80", false),
        ("a.test=80,basic-auth=users", true),
        ("a.test=80,basic-auth=users,redirect=false", false),
        ("a.test=80,basic-auth=users,tls=off", false),
        ("a.localhost=80,basic-auth=users", false),
    ] {
        assert_eq!(route(text).redirects(), redirects, "{text}");
    }
}

#[test]
fn an_exact_path_keeps_its_slash_and_has_an_address_of_its_own() {
    for (text, address) in [
        ("a.test/x/=80,exact", "a.test/x/$"),
        ("a.test/x=80,exact", "a.test/x$"),
        ("a.test=80,exact", "a.test/$"),
        ("*/x=80", "*/x"),
    ] {
        assert_eq!(route(text).to_string(), text);
        assert_eq!(route(text).address(), address);
        assert_eq!(parse_address(address).unwrap(), address);
    }
    assert_eq!(route("a.test/x/=80").address(), "a.test/x");
}

#[test]
fn catch_all_host_has_no_certificate() {
    assert_eq!(route("*=80").certificate_source(), None);
    for text in [
        "*=80,tls=cluster",
        "*=80,redirect",
        "*.*=80",
        "a.test=80,tls=kubernetes-secret:other/tls",
    ] {
        assert!(text.parse::<HttpRoute>().is_err(), "{text}");
    }
}

#[test]
fn every_option_has_a_text_and_a_json_form() {
    let json = json!({
        "Host": "shop.example.com", "Path": "/api", "Port": 8080, "Protocol": "h2c", "Weight": 10,
        "Sticky": true, "StripPrefix": true, "BasicAuth": "users", "Allow": ["10.0.0.0/8", "::1"],
        "Timeout": 30_000_000_000_i64, "IdleTimeout": 0, "MaxBodyBytes": 10 << 20,
        "Tls": "secret:cert", "Redirect": false,
    });
    let full = route(FULL);
    assert_eq!(json!(full), json);
    assert_eq!(serde_json::from_value::<HttpRoute>(json).unwrap(), full);
    let packed = rmp_serde::to_vec_named(&full).unwrap();
    assert_eq!(rmp_serde::from_slice::<HttpRoute>(&packed).unwrap(), full);
    assert_eq!(full.to_string(), FULL);
    assert_eq!(full.secrets().collect::<Vec<_>>(), ["users", "cert"]);
    assert_eq!(full.timeout(), Some(Nanos::from_secs(30)));
    assert_eq!(full.idle_timeout(), None);
}

#[test]
fn options_of_level_4_have_a_text_and_a_json_form() {
    let forwarding = "a.com=80,challenge=dns,request-header=Host:b.lan,remove-request-header=Cookie,\
        response-header=\"Cache-Control:no-cache=\"\"a\"\", private\",remove-response-header=Server,\
        hsts=1h,hsts-subdomains,hsts-preload,compress,rate-limit=5/m,rate-burst=9,\
        forward-auth=auth:9091/check?a=b,forward-auth-header=User,backend-tls=ca:root,backend-name=b.lan";
    let forwarding_json = json!({
        "Host": "a.com", "Port": 80, "Challenge": "dns", "Compress": true,
        "RequestHeaders": {"Set": {"Host": "b.lan"}, "Remove": ["Cookie"]},
        "ResponseHeaders": {"Set": {"Cache-Control": "no-cache=\"a\", private"}, "Remove": ["Server"]},
        "Hsts": {"MaxAge": 3_600_000_000_000_i64, "Subdomains": true, "Preload": true},
        "RateLimit": {"Requests": 5, "Period": 60_000_000_000_i64, "Burst": 9},
        "ForwardAuth": {"Service": "auth", "Port": 9091, "Path": "/check?a=b", "Headers": ["User"]},
        "BackendTls": {"Ca": "root", "ServerName": "b.lan"},
    });
    let redirect =
        "a.com/x,redirect-to=https://b.com:8443/y?z,redirect-status=302,redirect-drop-path";
    let redirect_json = json!({
        "Host": "a.com", "Path": "/x", "Port": 0,
        "RedirectTo": {"Target": "https://b.com:8443/y?z", "Status": 302, "DropPath": true},
    });
    for (text, json) in [(forwarding, forwarding_json), (redirect, redirect_json)] {
        let route = route(text);
        assert_eq!(json!(route), json);
        assert_eq!(route.to_string(), text);
        let packed = rmp_serde::to_vec_named(&route).unwrap();
        assert_eq!(rmp_serde::from_slice::<HttpRoute>(&packed).unwrap(), route);
        assert!(route.has_extended_options());
    }
    let header = route(forwarding).hsts.unwrap().header_value();
    assert_eq!(header, "max-age=3600; includeSubDomains; preload");
    assert_eq!(Hsts::default().header_value(), "max-age=31536000");
    assert_eq!(route(forwarding).secrets().collect::<Vec<_>>(), ["root"]);
    assert!(!route(FULL).has_extended_options());
    assert!(!route(FULL).uses_dns_challenge());
    assert!(route("*.a.com=80").uses_dns_challenge());
    assert!(!route("*.a.test=80").has_extended_options());
    assert!(!route("*.a.test=80").uses_dns_challenge());
}

#[test]
fn unknown_fields_of_an_option_are_refused() {
    let json = json!({"Host": "a.test", "Port": 80, "RateLimit": {"Requests": 1, "Brust": 2}});
    let route: HttpRoute = serde_json::from_value(json).unwrap();
    assert_eq!(route.problems()[0].field, "RateLimit.Brust");
}

#[test]
fn hosts_and_paths_are_normalized_and_defaults_are_omitted() {
    let plain = route("Web.Test/=80");
    assert_eq!(json!(plain), json!({"Host": "web.test", "Port": 80}));
    assert_eq!(plain.path(), "/");
    assert_eq!(plain.normalized().to_string(), "web.test=80");
    assert_eq!(plain.timeout(), Some(Nanos::from_secs(60)));
    assert_eq!(plain.idle_timeout(), Some(Nanos::from_secs(3_600)));
    assert_eq!(
        parse_address("*.Example.com/V1/").unwrap(),
        "*.example.com/V1"
    );
}

#[test]
fn invalid_routes_are_refused_with_the_reason() {
    for (text, reason) in [
        ("a.test", "HOST[/PATH]=PORT"),
        ("https://a.test=80", "without a scheme"),
        ("=80", "an ASCII host name"),
        ("a.test:80=80", "without a port"),
        ("a.test.=80", "an ASCII host name"),
        ("**=80", "an ASCII host name"),
        ("a.*.test=80", "an ASCII host name"),
        ("*.10.0.0.1=80", "an ASCII host name"),
        ("10.0.0.256=80", "an ASCII host name"),
        ("bücher.test=80", "an ASCII host name"),
        ("a.test/api/*=80", "use a prefix such as /api"),
        ("a.test//=80", "no empty, . or .. segments"),
        ("a.test/a/../b=80", "no empty, . or .. segments"),
        ("a.test/a%2fb=80", "a path of at most 255"),
        ("a.test=0", "a port from 1 to 65535"),
        ("a.test=65536", "a port from 1 to 65535"),
        ("a.test=80,stiky", "invalid route option \"stiky\""),
        ("a.test=80,weight", "weight=N"),
        ("a.test=80,weight=10001", "a weight from 0 to 10000"),
        ("a.test=80,weight=4294967296", "a weight from 0 to 10000"),
        ("a.test=80,weight=1,weight=2", "weight at most once"),
        ("a.test=80,allow=10.0.0.0/33", "a CIDR range"),
        ("a.test=80,basic-auth=", "the name of a secret"),
        ("a.test=80,tls=secret:a/b", "the name of a secret"),
        ("a.test=80,tls=on", "auto, acme, cluster, off"),
        ("a.test=80,max-body=0", "at least 1 byte"),
        ("a.test=80,tls=off,redirect", "remove redirect or tls=off"),
        ("*.a_b.example.com=80", "secret:NAME, cluster or off"),
        ("a_b.example.com=80", "names with _"),
        ("10.0.0.1=80,tls=acme", "no IP addresses"),
        ("a.test=80,challenge=dns", "set tls=acme"),
        (
            "a.test=80,redirect-to=b.test",
            "no port on a route that redirects",
        ),
        (
            "a.test,redirect-to=b.test,compress",
            "no compress on a route",
        ),
        (
            "a.test,redirect-to=https://A.test",
            "the route itself does not match",
        ),
        (
            "a.test/x,redirect-to=/x/",
            "the route itself does not match",
        ),
        ("a.test,redirect-to=//b.test", "[SCHEME://]HOST"),
        ("a.test,redirect-to=/\\b.test", "[SCHEME://]HOST"),
        ("a.test,redirect-to=ftp://b.test", "[SCHEME://]HOST"),
        ("a.test,redirect-to=u@b.test", "[SCHEME://]HOST"),
        ("a.test,redirect-to=b.test/x?y", "a query only if"),
        ("a.test,redirect-to=b.test/x\r\nA:b", "[SCHEME://]HOST"),
        ("a.test,redirect-to=b.test,redirect-status=200", "301, 302"),
        ("a.test=80,redirect-status=301", "redirect-to=example.com"),
        ("a.test=80,request-header=A", "NAME:VALUE"),
        ("a.test=80,request-header=A B:c", "the name of a header"),
        ("a.test=80,response-header=A:b\r\nC:d", "printable ASCII"),
        ("a.test=80,response-header=\"A:b,c", "a closing quote"),
        ("a.test=80,response-header=\"A:b\"c", "a closing quote"),
        (
            "a.test=80,request-header=A:b,remove-request-header=a",
            "at most once",
        ),
        (
            "a.test=80,request-header=Content-Length:1",
            "leave this header",
        ),
        (
            "a.test=80,remove-response-header=transfer-encoding",
            "leave this header",
        ),
        (
            "a.test=80,remove-request-header=host",
            "every request needs",
        ),
        ("a.test=80,request-header=Host:a/b", "every request needs"),
        ("a.test=80,tls=off,hsts", "remove hsts or tls=off"),
        ("a.test=80,rate-limit=10", "N/PERIOD"),
        ("a.test=80,rate-limit=0/s", "1 to 1000000 requests"),
        ("a.test=80,rate-limit=1/0", "a period from 1s to 24h"),
        ("a.test=80,rate-burst=5", "rate-limit=10/s"),
        ("a.test=80,forward-auth=http://auth:80", "without a scheme"),
        ("a.test=80,forward-auth=auth:80/a b", "an optional path"),
        (
            "a.test=80,forward-auth-header=User",
            "the name of a service",
        ),
        (
            "a.test=80,forward-auth=a:1,forward-auth-header=Host",
            "other than Host",
        ),
        ("a.test=80,backend-tls=true", "ca:SECRET, or insecure"),
        ("a.test=80,backend-name=b.test", "ca:SECRET or insecure"),
        ("*.a.test=80,backend-tls=ca:root", "set backend-name"),
    ] {
        let error = text.parse::<HttpRoute>().unwrap_err().to_string();
        assert!(error.contains(reason), "{text}: {error}");
    }
}

#[test]
fn the_host_decides_the_certificate_source_and_the_url() {
    let moved = Routing {
        http_port: Some(8080),
        https_port: Some(8443),
        ..Routing::default()
    };
    for (text, source, url) in [
        ("a.example.com/x=1", "acme", "https://a.example.com:8443/x"),
        ("a.contest=1", "acme", "https://a.contest:8443"),
        ("a.test=1,tls=acme", "acme", "https://a.test:8443"),
        ("a.com=1,redirect=false", "acme", "http://a.com:8080"),
        ("a.localhost=1", "cluster", "http://a.localhost:8080"),
        ("*.home.arpa=1", "cluster", "http://*.home.arpa:8080"),
        ("web=1,redirect", "cluster", "https://web:8443"),
        ("10.0.0.1=1", "cluster", "http://10.0.0.1:8080"),
        ("a.lan=1,tls=secret:s", "secret:s", "https://a.lan:8443"),
        ("a.com=1,tls=off", "", "http://a.com:8080"),
    ] {
        let route = route(text);
        let found = route.certificate_source().map(|it| it.to_string());
        assert_eq!(found.unwrap_or_default(), source, "{text}");
        assert_eq!(moved.url(&route), url);
    }
    let cluster = ClusterSpec::default();
    assert_eq!(cluster.routing().url(&route("a.com=1")), "https://a.com");
    assert_eq!(cluster.routing().url(&route("a.lan=1")), "http://a.lan");
}

#[test]
fn labels_add_routes_and_follow_renamed_secrets() {
    let mut spec: ServiceSpec = serde_json::from_value(json!({
        "Labels": {
            "swarmr.route": "B.test=80",
            "swarmr.route.admin": "c.test=80,basic-auth=users",
            "swarmr.route.malformed": "d.test",
            "swarmr.router": "e.test=80",
        },
        "Swarmr": {"Routes": [{"Host": "a.test", "Port": 80, "Tls": "secret:users"}]},
    }))
    .unwrap();
    spec.rename_route_secrets(|name| Some(format!("s_{name}")));
    let routes: Vec<String> = spec.routes().iter().map(ToString::to_string).collect();
    let expected = [
        "a.test=80,tls=secret:s_users",
        "b.test=80",
        "c.test=80,basic-auth=s_users",
    ];
    assert_eq!(routes, expected);
    assert_eq!(spec.labels[LABEL], "B.test=80");
    spec.retain_routes(|route| route.host == "b.test");
    assert_eq!(spec.routes(), [route("b.test=80")]);
    assert_eq!(spec.labels.len(), 3);
}

#[test]
fn routes_are_recognized() {
    for (spec, expected) in [
        (json!({"Swarmr": {"Update": {"Steps": ["10%"]}}}), false),
        (json!({"Labels": {"swarmr.route": "malformed"}}), false),
        (json!({"Labels": {"swarmr.route": "a.test=80"}}), true),
        (json!({"Swarmr": {"Routes": [{"Host": "a"}]}}), true),
    ] {
        let parsed: ServiceSpec = serde_json::from_value(spec.clone()).unwrap();
        assert_eq!(parsed.has_routes(), expected, "{spec}");
    }
}

fn cluster_problems(routing: &Value) -> Vec<String> {
    let spec = json!({"Swarmr": {"Routing": routing, "RemoteAPI": {"Port": 2376}}});
    let spec: ClusterSpec = serde_json::from_value(spec).unwrap();
    let problems = spec.swarmr.unwrap().problems();
    problems.iter().map(ToString::to_string).collect()
}

#[test]
fn each_cluster_setting_is_checked() {
    let root = "-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----\n";
    let valid = json!({
        "Domain": "apps.test", "HttpPort": 8080, "HttpsPort": 80, "AccessLog": true,
        "TrustedProxies": ["10.0.0.1", "fd00::/8"], "AcmeRoot": root,
        "AcmeDirectory": "https://ca.test:14000/dir", "AcmeEmail": "ops+ca@apps.test",
    });
    assert_eq!(cluster_problems(&valid), [""; 0]);
    let with_key = format!("{root}-----BEGIN PRIVATE KEY-----\nhidden");
    for (routing, start) in [
        (
            json!({"Domain": "*.apps.test"}),
            "Domain: got \"*.apps.test",
        ),
        (json!({"Domain": "10.0.0.1"}), "Domain: got \"10.0.0.1"),
        (json!({"HttpPort": 0}), "HttpPort: got 0"),
        (json!({"HttpPort": 443}), "HttpsPort: got 443"),
        (json!({"HttpsPort": 2376}), "HttpsPort: got 2376"),
        (json!({"TrustedProxies": ["::1", "x"]}), "TrustedProxies[1]"),
        (
            json!({"TrustedProxies": vec!["::1"; 257]}),
            "TrustedProxies: got 257",
        ),
        (json!({"AcmeDirectory": "http://ca.test"}), "AcmeDirectory"),
        (
            json!({"AcmeDirectory": "https://u:hidden@ca.test"}),
            "AcmeDirectory",
        ),
        (json!({"AcmeEmail": "a@b.test,c@d.test"}), "AcmeEmail"),
        (json!({"AcmeRoot": "root.pem"}), "AcmeRoot: got 8 bytes"),
        (json!({"AcmeRoot": with_key}), "AcmeRoot"),
        (json!({"ProxyProtocolFrom": ["x"]}), "ProxyProtocolFrom[0]"),
        (
            json!({"AcmeDns": {"Provider": "--help"}}),
            "AcmeDns.Provider",
        ),
        (
            json!({"AcmeDns": {"Provider": "manual"}}),
            "AcmeDns.Provider",
        ),
        (
            json!({"AcmeDns": {"Provider": "pdns", "Secret": "KEY=hidden"}}),
            "AcmeDns.Secret",
        ),
        (
            json!({"AcmeDns": {"Provider": "pdns", "Resolvers": ["a b"]}}),
            "AcmeDns.Resolvers",
        ),
        (json!({"Port": 80}), "Port: got \"Port\""),
    ] {
        let problems = cluster_problems(&routing);
        assert_eq!(problems.len(), 1, "{problems:?}");
        let start = format!("Swarmr.Routing.{start}");
        assert!(problems[0].starts_with(&start), "{problems:?}");
        assert!(!problems[0].contains("hidden"), "{problems:?}");
    }
}

fn any_route() -> impl Strategy<Value = HttpRoute> {
    let duration = || prop::option::of((0..=i64::MAX).prop_map(Nanos));
    let size = (1..5_000_u64, 0..45_u32).prop_map(|(number, bits)| number << bits);
    let tls = prop_oneof![
        Just(RouteTls::Auto),
        Just(RouteTls::Cluster),
        "[a-z_.]{1,9}".prop_map(RouteTls::Secret),
    ];
    let target = (
        r"(\*\.)?[a-z][a-z0-9]{0,9}\.test",
        "(/[a-zA-Z0-9~:@+_-]{1,9}){0,3}",
        1..=u16::MAX,
        prop_oneof![Just(BackendProtocol::Http), Just(BackendProtocol::H2c)],
        prop::option::of(0..=MAX_WEIGHT),
    );
    let access = (
        prop::option::of("[a-z_.]{1,9}"),
        prop::collection::vec(r"10\.[0-9]\.0\.0(/16)?|fd00::/8", 0..3),
        tls,
    );
    let limits = (duration(), duration(), prop::option::of(size));
    let switches = any::<(bool, bool, Option<bool>)>();
    (target, access, limits, switches).prop_map(|(target, access, limits, switches)| {
        let (host, path, port, protocol, weight) = target;
        let (basic_auth, allow, tls) = access;
        let (timeout, idle_timeout, max_body_bytes) = limits;
        let (sticky, strip_prefix, redirect) = switches;
        HttpRoute {
            host,
            path,
            port,
            protocol,
            weight,
            sticky,
            strip_prefix,
            basic_auth,
            allow,
            timeout,
            idle_timeout,
            max_body_bytes,
            tls,
            redirect,
            ..HttpRoute::default()
        }
    })
}

proptest! {
    #[test]
    fn header_values_round_trip_through_text(value in "([a\",=:;][a\",=:; ]{0,8}[a\",=:;])?") {
        let mut route = route("a.test=80,compress");
        route.response_headers.set.insert("A".to_owned(), value);
        prop_assert_eq!(route.to_string().parse::<HttpRoute>(), Ok(route));
    }

    #[test]
    fn route_round_trips_through_text(route in any_route()) {
        prop_assert_eq!(route.to_string().parse::<HttpRoute>(), Ok(route));
    }
}
