//! Which route a request takes, the route's rules, and what the backend is told.

use std::io;
use std::sync::{Arc, Mutex};

use super::support::*;
use crate::{Config, Route};

#[tokio::test]
async fn the_exact_host_and_then_the_longest_path_win() {
    let mut routes = Vec::new();
    for host_and_path in [
        "*.test",
        "*.test/x/y/z",
        "a.test",
        "a.test/x/y",
        "a.test/x",
        "b.test/x",
    ] {
        routes.push(route(host_and_path, &[echo(host_and_path).await]));
    }
    let fixture = TestProxy::new(routes).await;
    for (host, path, backend) in [
        ("a.test", "/xy", "a.test"),
        ("A.Test.:8080", "/x?q=/y", "a.test/x"),
        ("a.test", "/x/y/z", "a.test/x/y"),
        ("b.test", "/", "*.test"),
        ("c.test", "/x/y/z/", "*.test/x/y/z"),
    ] {
        let response = fixture.get(host, path, "").await;
        assert_eq!(response.header("backend"), backend);
        assert_eq!(response.header("target"), path);
        assert_eq!(response.header("got-host"), host);
    }
    for (uri, target) in [("http://a.test?q", "/?q"), ("http://a.test", "/")] {
        let response = fixture.get("c.test", uri, "").await;
        assert_eq!(response.header("got-host"), "a.test");
        assert_eq!(response.header("target"), target);
    }
    for host in ["test", "a.b.test", "a.localhost"] {
        let response = fixture.get(host, "/", "").await;
        assert_eq!(response.status, 404);
        assert_eq!(response.body, "No route matches this host and path.\n");
        let status = response.header("proxy-status");
        assert_eq!(status, "swarmr; error=destination_not_found");
    }
    assert_eq!(fixture.raw("GET / HTTP/1.1\r\n\r\n").await.status, 400);
    let twice = fixture.get("a.test", "/", "Host: b.test\r\n").await;
    assert_eq!(twice.status, 400);
    let connect = "CONNECT a.test:80 HTTP/1.1\r\nHost: a.test\r\n\r\n";
    assert_eq!(fixture.raw(connect).await.status, 501);
}

#[tokio::test]
async fn an_exact_path_matches_only_itself_and_the_catch_all_only_unknown_hosts() {
    let mut routes = Vec::new();
    for (host_and_path, exact, name) in [
        ("a.test/x", false, "prefix"),
        ("a.test/x", true, "exact"),
        ("a.test/y/", true, "slash"),
        ("a.test/", true, "root"),
        ("*", false, "any"),
    ] {
        let route = route(host_and_path, &[echo(name).await]);
        routes.push(Route { exact, ..route });
    }
    let fixture = TestProxy::new(routes).await;
    for (host, path, backend) in [
        ("a.test", "/x?q", "exact"),
        ("a.test", "/./%78", "exact"),
        ("a.test", "/x/", "prefix"),
        ("a.test", "/x/y", "prefix"),
        ("a.test", "/y/", "slash"),
        ("a.test", "/", "root"),
        ("b.test", "/x", "any"),
        ("127.0.0.1", "/", "any"),
    ] {
        let response = fixture.get(host, path, "").await;
        assert_eq!(response.header("backend"), backend, "{host}{path}");
    }
    for path in ["/y", "/y/z", "/z"] {
        assert_eq!(fixture.get("a.test", path, "").await.status, 404, "{path}");
    }
}

#[tokio::test]
async fn no_spelling_of_an_exact_path_bypasses_its_protection() {
    let backend = [echo("web").await];
    let protected = Route {
        exact: true,
        allow: vec!["192.0.2.0/24".to_owned()],
        ..route("a.test/admin", &backend)
    };
    let fixture = TestProxy::new(vec![route("a.test", &backend), protected]).await;
    for (path, status) in [
        ("//admin", 403),
        ("/admin/", 400),
        ("/ADMIN", 400),
        ("/admin;x", 400),
        ("/admin/help", 200),
    ] {
        assert_eq!(
            fixture.get("a.test", path, "").await.status,
            status,
            "{path}"
        );
    }
}

#[tokio::test]
async fn no_spelling_of_a_path_bypasses_its_protection() {
    let backend = [echo("web").await];
    let protected = Route {
        allow: vec!["192.0.2.0/24".to_owned()],
        ..route("a.test/admin", &backend)
    };
    let open = route("a.test/admin/open", &backend);
    let fixture = TestProxy::new(vec![route("a.test", &backend), protected, open]).await;
    for (path, status) in [
        ("/admin", 403),
        ("//admin/", 403),
        ("/./%61dmin", 403),
        ("/x/%2e%2e/admin", 403),
        ("/admin/open/../x", 403),
        ("/admin/open%2Fx", 403),
        ("/ADMIN", 400),
        ("/admin%2fx", 400),
        ("/admin;x", 400),
        ("/x/..%2Fadmin", 400),
        ("/admin/open/..;/x", 400),
        ("/admin%00", 400),
        ("/administrator", 200),
        ("/projects/a%2Fb", 200),
    ] {
        assert_eq!(
            fixture.get("a.test", path, "").await.status,
            status,
            "{path}"
        );
    }
    let resolved = fixture.get("a.test", "/admin/../x?a=/../b", "").await;
    assert_eq!(resolved.header("target"), "/x?a=/../b");
}

#[tokio::test]
async fn a_stripped_prefix_is_reported() {
    let route = Route {
        strip_prefix: true,
        ..route("a.test/app", &[echo("web").await])
    };
    let fixture = TestProxy::new(vec![route]).await;
    for (path, target) in [("/app?q", "/?q"), ("/app/a%20b/", "/a%20b/")] {
        let response = fixture.get("a.test", path, "").await;
        assert_eq!(response.header("target"), target);
        assert_eq!(response.header("got-x-forwarded-prefix"), "/app");
    }
}

const CLAIMS: &str = "X-Forwarded-For: 192.0.2.1, 198.51.100.7\r\nX-Forwarded-For: 10.0.0.1\r\n\
    X-Forwarded-Proto: https\r\nX-Forwarded-Host: front.test\r\nX-Forwarded-Prefix: /p\r\n\
    X-Real-IP: 192.0.2.1\r\nForwarded: for=192.0.2.1\r\nX_Forwarded_For: 192.0.2.1\r\n";

#[tokio::test]
async fn forwarding_headers_from_clients_are_replaced() {
    let fixture = TestProxy::new(vec![route("a.test", &[echo("web").await])]).await;
    let claims = format!("{CLAIMS}Connection: x-real-ip, host\r\n");
    let response = fixture.get("a.test:81", "/", &claims).await;
    for (name, value) in [
        ("forwarded", r#"for=127.0.0.1;host="a.test:81";proto=http"#),
        ("host", "a.test:81"),
        ("x-forwarded-for", "127.0.0.1"),
        ("x-forwarded-host", "a.test:81"),
        ("x-forwarded-port", "81"),
        ("x-forwarded-prefix", ""),
        ("x-forwarded-proto", "http"),
        ("x-real-ip", "127.0.0.1"),
        ("x_forwarded_for", ""),
    ] {
        assert_eq!(response.header(&format!("got-{name}")), value, "{name}");
    }
}

#[tokio::test]
async fn a_trusted_proxy_decides_the_client_and_the_scheme() {
    let route = Route {
        allow: vec!["198.51.100.7".to_owned(), "127.0.0.1".to_owned()],
        redirect: true,
        ..route("a.test", &[echo("web").await])
    };
    let config = Config {
        trusted_proxies: vec!["127.0.0.1".to_owned(), "10.0.0.0/8".to_owned()],
        certificates: vec![certificate("a.test")],
        ..config(vec![route])
    };
    let fixture = TestProxy::with(limits(), config).await;
    let response = fixture.get("a.test", "/", CLAIMS).await;
    for (name, value) in [
        (
            "forwarded",
            "for=192.0.2.1, for=127.0.0.1;host=a.test;proto=http",
        ),
        (
            "x-forwarded-for",
            "192.0.2.1, 198.51.100.7, 10.0.0.1, 127.0.0.1",
        ),
        ("x-forwarded-host", "front.test"),
        ("x-forwarded-port", "443"),
        ("x-forwarded-prefix", "/p"),
        ("x-forwarded-proto", "https"),
        ("x-real-ip", "198.51.100.7"),
        ("x_forwarded_for", ""),
    ] {
        assert_eq!(response.header(&format!("got-{name}")), value, "{name}");
    }
    for (claim, status) in [
        ("Forwarded: for=\"198.51.100.7:1\";proto=https", 200),
        ("X-Forwarded-For: 198.51.100.7", 308),
        ("X-Forwarded-For: 198.51.100.7, 192.0.2.1", 403),
        ("X-Forwarded-For: 198.51.100.7, unknown", 403),
    ] {
        let response = fixture.get("a.test", "/", &format!("{claim}\r\n")).await;
        assert_eq!(response.status, status, "{claim}");
    }
    let mut other_client = RawConnection::connect_from(2, fixture.http).await;
    let request = format!("GET / HTTP/1.1\r\nHost: a.test\r\n{CLAIMS}\r\n");
    assert_eq!(other_client.round_trip(&request).await.status, 403);
}

#[tokio::test]
async fn basic_authentication_follows_the_secret() {
    let backend = [echo("web").await];
    let with_password = |password| {
        let hash = bcrypt::hash(password, 4).unwrap().replace("$2b$", "$2y$");
        config(vec![Route {
            passwords: Some(format!("ann:{hash}\n")),
            ..route("a.test", &backend)
        }])
    };
    let fixture = TestProxy::with(limits(), with_password("one")).await;
    let anonymous = fixture.raw(GET).await;
    assert_eq!(anonymous.status, 401);
    assert!(anonymous.header("www-authenticate").starts_with("Basic "));
    let statuses = async || {
        let one = fixture.get("a.test", "/", "Authorization: Basic YW5uOm9uZQ==\r\n");
        let two = fixture.get("a.test", "/", "Authorization: Basic YW5uOnR3bw==\r\n");
        (one.await.status, two.await.status)
    };
    assert_eq!(statuses().await, (200, 401));
    fixture.configure(with_password("two"));
    assert_eq!(statuses().await, (401, 200));
    assert_eq!(fixture.proxy.stats().targets[0].requests, 2);
}

#[tokio::test]
async fn invalid_access_rules_are_reported_and_deny_all() {
    let backend = [echo("web").await];
    let fixture = TestProxy::new(Vec::new()).await;
    let problems = fixture.proxy.configure(config(vec![
        Route {
            passwords: Some("ann:one".to_owned()),
            ..route("a.test/a", &backend)
        },
        Route {
            allow: vec!["nonsense".to_owned()],
            ..route("a.test/b", &backend)
        },
        route("a.test/b", &backend),
        route("a.test", &backend),
    ]));
    assert_eq!(problems.len(), 3, "{problems:?}");
    assert!(problems[0].starts_with("The route a.test/a admits nobody"));
    for (path, status) in [("/a", 401), ("/b", 403), ("/c", 200)] {
        let response = fixture.get("a.test", path, "Authorization: Basic YW5uOm9uZQ==\r\n");
        assert_eq!(response.await.status, status);
    }
}

#[tokio::test]
async fn redirects_need_a_certificate_and_yield_to_challenges() {
    let mut config = config(vec![Route {
        redirect: true,
        passwords: Some(String::new()),
        ..route("a.test", &[])
    }]);
    config.challenges.insert("t".to_owned(), "t.key".to_owned());
    let fixture = TestProxy::with(limits(), config.clone()).await;
    assert_eq!(fixture.raw(GET).await.status, 401);

    config.certificates.push(certificate("a.test"));
    for (port, location) in [
        (443, "https://a.test/x?q"),
        (8443, "https://a.test:8443/x?q"),
    ] {
        config.https_port = port;
        fixture.configure(config.clone());
        let response = fixture.get("a.test:8080", "/x?q", "").await;
        assert_eq!(
            (response.status, &*response.header("location")),
            (308, location)
        );
    }
    config.routes[0].allow.push("192.0.2.1".to_owned());
    fixture.configure(config);
    let known = fixture.get("a.test", "/.well-known/acme-challenge/t", "");
    assert_eq!(known.await.body, "t.key");
    let unknown = fixture.get("a.test", "/.well-known/acme-challenge/u", "");
    assert_eq!(unknown.await.status, 403);
}

#[derive(Clone, Default)]
struct Log(Arc<Mutex<String>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut text = self.0.lock().unwrap();
        text.push_str(str::from_utf8(bytes).unwrap());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn the_access_log_is_optional_and_escaped() {
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt().json();
    let subscriber = subscriber.with_writer(move || writer.clone()).finish();
    let _guard = tracing::subscriber::set_default(subscriber);
    let mut config = config(vec![route("a.test", &[echo("web").await])]);
    let fixture = TestProxy::with(limits(), config.clone()).await;
    fixture.get("a.test", "/unlogged", "").await;
    config.access_log = true;
    fixture.configure(config);
    let agent = "User-Agent: \u{9b}2J\t\r\n";
    fixture.get("b.test", "/x?token=1", agent).await;

    let line: serde_json::Value = serde_json::from_str(&log.0.lock().unwrap()).unwrap();
    assert_eq!(line["target"], "swarmr::access");
    let fields = &line["fields"];
    assert_eq!(fields["client"], "127.0.0.1");
    assert_eq!(fields["path"], "/x");
    assert_eq!(fields["status"], 404);
    assert_eq!(fields["bytes"], 37);
    assert_eq!(fields["user_agent"], r"\xc2\x9b2J");
}

#[test]
fn configurations_hide_keys_and_tolerate_other_releases() {
    let json = r#"{"new":1,"routes":[{"passwords":"hunter2"}],"certificates":[{"pem":"hunter2"}]}"#;
    let config: Config = serde_json::from_str(json).unwrap();
    assert_eq!(config.certificates[0].pem, "hunter2");
    assert!(!format!("{config:?}").contains("hunter2"));
}
