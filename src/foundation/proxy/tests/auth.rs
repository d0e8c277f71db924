//! Forward authentication.

use std::net::SocketAddr;

use super::support::*;
use crate::config::ForwardAuth;
use crate::{Config, Route};

fn protected(host_and_path: &str, backend: SocketAddr, auth: &[SocketAddr]) -> Route {
    let mut route = route(host_and_path, &[backend]);
    route.options.forward_auth = Some(ForwardAuth {
        target: target("auth", auth),
        path: "/verify?a=1".to_owned(),
        headers: vec!["Remote-User".to_owned(), "Remote-Groups".to_owned()],
    });
    route
}

#[tokio::test]
async fn the_service_learns_the_real_request_and_only_its_listed_headers_are_passed_on() {
    let (listener, address) = listen().await;
    let route = Route {
        strip_prefix: true,
        ..protected("a.test/app", echo("web").await, &[address])
    };
    let config = Config {
        trusted_proxies: vec!["127.0.0.1".to_owned()],
        ..config(vec![route])
    };
    let fixture = TestProxy::with(limits(), config).await;
    let request = "POST /open/../%61pp/x?q HTTP/1.1\r\nHost: A.test.\r\nCookie: s=1\r\n\
        X-Forwarded-Uri: /open\r\nX-Forwarded-Method: GET\r\nX-Forwarded-Host: open.test\r\n\
        X-Original-URL: /open\r\nRemote-User: root\r\nRemote-Groups: root\r\nRemote_User: root\r\n\
        Content-Length: 4\r\n\r\nbody";
    let mut client = RawConnection::connect(fixture.http).await;
    client.send(request).await;
    let mut service = RawConnection(with_timeout(listener.accept()).await.unwrap().0);
    let seen = service.read_through("\r\n\r\n").await;
    assert!(seen.starts_with("GET /verify?a=1 HTTP/1.1\r\n"), "{seen}");
    for line in [
        "cookie: s=1",
        "x-forwarded-method: POST",
        "x-forwarded-host: a.test",
        "x-forwarded-uri: /app/x?q",
        "x-original-method: POST",
        "x-original-url: http://a.test/app/x?q",
        "x-forwarded-proto: http",
        "x-forwarded-for: 127.0.0.1",
    ] {
        assert!(seen.lines().any(|it| it == line), "{line} in {seen}");
    }
    assert!(
        !seen.contains("open") && !seen.contains("content-length"),
        "{seen}"
    );

    let approval =
        "HTTP/1.1 202 Accepted\r\nRemote-User: ann\r\nOther: 1\r\nContent-Length: 2\r\n\r\nok";
    service.send(approval).await;
    let response = client.message().await;
    assert_eq!((response.status, &*response.body), (200, "body"));
    for (name, value) in [
        ("target", "/x?q"),
        ("got-remote-user", "ann"),
        ("got-remote_user", ""),
        ("got-remote-groups", ""),
        ("got-other", ""),
    ] {
        assert_eq!(response.header(name), value, "{name}");
    }
}

#[tokio::test]
async fn a_denial_goes_to_the_client_and_is_not_counted() {
    let (listener, address) = listen().await;
    let fixture = TestProxy::new(vec![protected("a.test", echo("web").await, &[address])]).await;
    let mut client = fixture.begin(super::protocols::UPGRADE).await;
    let (mut service, request) = RawConnection::accept(&listener).await;
    assert_eq!(request.header("upgrade"), "");
    let denial =
        "HTTP/1.1 302 Found\r\nLocation: /login\r\nSet-Cookie: a=1\r\nContent-Length: 2\r\n\r\nno";
    service.send(denial).await;
    let response = client.message().await;
    assert_eq!((response.status, &*response.body), (302, "no"));
    assert_eq!(response.header("location"), "/login");
    assert_eq!(response.header("set-cookie"), "a=1");
    assert_eq!(fixture.proxy.stats().targets[0].requests, 0);
}

#[tokio::test]
async fn an_unavailable_service_admits_nobody() {
    let backend = echo("web").await;
    let (_socket, refusing) = refusing_socket();
    let (listener, broken) = listen().await;
    let fixture = TestProxy::new(vec![
        protected("a.test", backend, &[broken]),
        protected("b.test", backend, &[]),
        protected("c.test", backend, &[refusing]),
    ])
    .await;
    let mut client = fixture.begin(GET).await;
    let (mut service, _) = RawConnection::accept(&listener).await;
    service.send("nonsense\r\n\r\n").await;
    for response in [
        client.message().await,
        fixture.get("b.test", "/", "").await,
        // The retry must not go to the route's own backend, which would approve.
        fixture.get("c.test", "/", "").await,
    ] {
        assert_eq!(response.status, 503);
        assert!(response.body.contains("authentication service"));
    }
}

#[tokio::test]
async fn another_task_of_the_service_is_tried() {
    let (_socket, refusing) = refusing_socket();
    let route = protected("a.test", echo("web").await, &[refusing, echo("auth").await]);
    let fixture = TestProxy::new(vec![route]).await;
    for _ in 0..2 {
        assert_eq!(fixture.raw(GET).await.header("backend"), "web");
    }
}

#[tokio::test]
async fn no_spelling_of_a_path_bypasses_the_service() {
    let backend = echo("web").await;
    let fixture = TestProxy::new(vec![
        route("a.test", &[backend]),
        protected("a.test/admin", backend, &[]),
        protected("b.test", backend, &[backend]),
    ])
    .await;
    for (host, path, status) in [
        ("a.test", "/x/../admin?\"", 503),
        ("a.test", "/ADMIN", 400),
        ("a.test", "/admin%2Fx", 400),
        ("a.test", "/open", 200),
        ("b.test", "/open/..;/admin", 400),
    ] {
        assert_eq!(fixture.get(host, path, "").await.status, status, "{path}");
    }
}

#[tokio::test]
async fn the_cookies_of_an_approval_reach_the_client_if_they_are_listed() {
    for (listed, expected) in [("Set-Cookie", "a=1 b=2 a=0"), ("Other", "a=0")] {
        let (auth_listener, auth_address) = listen().await;
        let (web_listener, web_address) = listen().await;
        let mut route = protected("a.test", web_address, &[auth_address]);
        route.options.forward_auth.as_mut().unwrap().headers = vec![listed.to_owned()];
        let fixture = TestProxy::new(vec![route]).await;
        let mut client = fixture.begin(GET).await;
        let (mut service, _) = RawConnection::accept(&auth_listener).await;
        service
            .send("HTTP/1.1 204 OK\r\nSet-Cookie: a=1\r\nSet-Cookie: b=2\r\n\r\n")
            .await;
        let (mut web, request) = RawConnection::accept(&web_listener).await;
        assert_eq!(request.header("set-cookie"), "");
        web.send("HTTP/1.1 204 OK\r\nSet-Cookie: a=0\r\n\r\n").await;
        let head = client.read_through("\r\n\r\n").await.to_lowercase();
        let cookies = head
            .lines()
            .filter_map(|line| line.strip_prefix("set-cookie: "));
        assert_eq!(Vec::from_iter(cookies).join(" "), expected);
    }
}
