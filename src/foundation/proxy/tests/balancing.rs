//! Weights, affinity, retries, pooled connections, held requests and counters.

use std::collections::BTreeMap;

use super::support::*;
use crate::limits::Limits;
use crate::{Route, Target};

async fn shares(fixture: &TestProxy, requests: usize, request: &str) -> Vec<(String, usize)> {
    let mut client = RawConnection::connect(fixture.http).await;
    let mut counts = BTreeMap::new();
    for _ in 0..requests {
        let response = client.round_trip(request).await;
        *counts.entry(response.header("backend")).or_default() += 1;
    }
    counts.into_iter().collect()
}

#[tokio::test]
async fn each_request_is_balanced_by_weight() {
    let mut blue = target(
        "blue",
        &[echo("a").await, echo("b").await, echo("off").await],
    );
    blue.weight = 80;
    blue.backends[0].weight = 3;
    blue.backends[2].weight = 0;
    let mut green = target("green", &[echo("c").await]);
    green.weight = 20;
    let mut off = target("off", &[echo("off").await]);
    off.weight = 0;
    let route = Route {
        targets: vec![off, blue, target("empty", &[]), green],
        ..route("a.test", &[])
    };
    let fixture = TestProxy::new(vec![route]).await;
    let expected = [("a", 30), ("b", 10), ("c", 10)].map(|(name, n)| (name.to_owned(), n));
    assert_eq!(shares(&fixture, 50, GET).await, expected);
}

#[tokio::test]
async fn a_cookie_keeps_the_task_on_any_node_and_then_the_service() {
    let blue = target("blue", &[echo("blue 1").await, echo("blue 2").await]);
    let green = target("green", &[echo("green 1").await, echo("green 2").await]);
    let mut route = Route {
        sticky: true,
        targets: vec![blue, green],
        ..route("a.test", &[])
    };
    let first = TestProxy::new(vec![route.clone()]).await.raw(GET).await;
    let backend = first.header("backend");
    let set_cookie = first.header("set-cookie");
    let (cookie, attributes) = set_cookie.split_once("; ").unwrap();
    assert_eq!(attributes, "Path=/; HttpOnly; SameSite=Lax");
    assert!(!cookie.contains("task"));
    let request = format!("GET / HTTP/1.1\r\nHost: a.test\r\nCookie: x=1; {cookie}\r\n\r\n");

    let other = TestProxy::new(vec![route.clone()]).await;
    assert_eq!(shares(&other, 8, &request).await, [(backend.clone(), 8)]);
    assert_eq!(other.raw(&request).await.header("set-cookie"), "");

    let (service, number) = backend.split_once(' ').unwrap();
    let backends = &mut route.targets[usize::from(service == "green")].backends;
    backends.remove(usize::from(number == "2"));
    other.configure(config(vec![route]));
    let sibling = format!("{service} {}", if number == "1" { 2 } else { 1 });
    assert_eq!(shares(&other, 8, &request).await, [(sibling, 8)]);
    let renewed = other.raw(&request).await.header("set-cookie");
    assert!(renewed.starts_with("swarmr_") && renewed != set_cookie);
}

#[tokio::test]
async fn an_unsent_request_is_retried_and_the_failed_backend_avoided() {
    let (_socket, dead) = refusing_socket();
    let routes = vec![
        route("a.test", &[dead, echo("web").await]),
        route("b.test", &[dead]),
    ];
    let fixture = TestProxy::new(routes).await;
    let mut client = RawConnection::connect(fixture.http).await;
    for _ in 0..8 {
        assert_eq!(
            client
                .round_trip(&post("Content-Length: 2", "ab"))
                .await
                .body,
            "ab"
        );
    }
    let stats = &fixture.proxy.stats().targets[0];
    assert_eq!((stats.requests, stats.errors), (8, 0));
    let tasks: Vec<_> = stats.tasks.iter().map(|t| (t.requests, t.errors)).collect();
    assert_eq!(tasks, [(1, 1), (8, 0)]);

    let response = fixture.get("b.test", "/", "").await;
    assert_eq!(response.status, 502);
    assert!(response.body.contains("does not accept connections"));
}

#[tokio::test]
async fn a_sent_request_is_retried_only_if_it_is_idempotent_and_has_no_body() {
    let put = post("Content-Length: 1", "a").replace("POST", "PUT");
    for (request, status) in [
        (GET, 200),
        (&post("Content-Length: 0", ""), 502),
        (&put, 502),
    ] {
        let (one, first) = listen().await;
        let (two, second) = listen().await;
        let fixture = TestProxy::new(vec![route("a.test", &[first, second])]).await;
        let mut client = fixture.begin(request).await;
        let other = tokio::select! {
            accepted = one.accept() => (RawConnection(accepted.unwrap().0), &two),
            accepted = with_timeout(two.accept()) => (RawConnection(accepted.unwrap().0), &one),
        };
        let (mut failing, other) = other;
        failing.head().await;
        drop(failing);
        if status == 200 {
            let (mut backend, retried) = RawConnection::accept(other).await;
            assert_eq!(retried.header("x-forwarded-for"), "127.0.0.1");
            backend.send(OK).await;
        }
        assert_eq!(client.message().await.status, status, "{request}");
    }
}

#[tokio::test]
async fn connections_are_reused_and_a_stale_one_is_no_error() {
    let (listener, address) = listen().await;
    let fixture = TestProxy::new(vec![route("a.test", &[address])]).await;
    let mut client = fixture.begin(GET).await;
    let (mut backend, _) = RawConnection::accept(&listener).await;
    backend.send(OK).await;
    client.message().await;

    // The backend closes the connection just as the next request arrives.
    client = fixture.begin(GET).await;
    backend.head().await;
    drop(backend);
    let (mut backend, _) = RawConnection::accept(&listener).await;
    backend.send(OK).await;
    assert_eq!(client.message().await.body, "ok");

    // It closed the connection earlier, so even a POST is safe.
    drop(backend);
    client.send(&post("Content-Length: 1", "a")).await;
    let (mut backend, _) = RawConnection::accept(&listener).await;
    assert_eq!(backend.read_through("a").await, "a");
    backend.send(OK).await;
    assert_eq!(client.message().await.body, "ok");
    let task = &fixture.proxy.stats().targets[0].tasks[0];
    assert_eq!((task.requests, task.errors), (3, 0));
}

#[tokio::test]
async fn a_post_reuses_a_connection_only_once_the_backend_has_kept_many_open() {
    let (listener, address) = listen().await;
    let fixture = TestProxy::new(vec![route("a.test", &[address])]).await;
    let request = post("Content-Length: 0", "");
    let mut client = fixture.begin(&request).await;
    let (mut backend, _) = RawConnection::accept(&listener).await;
    for _ in 0..crate::backend::KEEP_ALIVE_EVIDENCE {
        backend.send(OK).await;
        client.message().await;
        client.send(&request).await;
        assert_eq!(backend.read_until_closed().await, "");
        (backend, _) = RawConnection::accept(&listener).await;
    }
    backend.send(OK).await;
    client.message().await;
    client.send(&request).await;
    backend.head().await;
    backend.send(OK).await;
    assert_eq!(client.message().await.body, "ok");
}

#[tokio::test]
async fn unused_connections_close_when_they_expire_or_their_backend_is_removed() {
    let expiring = Limits {
        backend_idle_timeout: SHORT,
        ..limits()
    };
    for (limits, remove) in [(expiring, false), (limits(), true)] {
        let (listener, address) = listen().await;
        let fixture = TestProxy::with(limits, config(vec![route("a.test", &[address])])).await;
        let mut client = fixture.begin(GET).await;
        let (mut backend, _) = RawConnection::accept(&listener).await;
        backend.send(OK).await;
        client.message().await;
        if remove {
            fixture.configure(config(Vec::new()));
        }
        assert_eq!(backend.read_until_closed().await, "");
    }
}

fn sleeping() -> Route {
    let target = Target {
        wakes: true,
        ..target("web", &[])
    };
    Route {
        targets: vec![target],
        ..route("a.test", &[])
    }
}

#[tokio::test]
async fn a_limited_number_of_requests_wait_for_a_sleeping_service() {
    let limits = Limits {
        held_requests: 1,
        ..limits()
    };
    let fixture = TestProxy::with(limits, config(vec![sleeping()])).await;
    let mut waiting = fixture.proxy.waiting();
    let mut held = fixture.begin(&post("Content-Length: 2", "ab")).await;
    with_timeout(waiting.wait_for(|services| services.contains("web")))
        .await
        .unwrap();
    assert_eq!(fixture.proxy.stats().targets[0].active, 1);
    let refused = fixture.raw(GET).await;
    assert_eq!(refused.status, 503);
    assert!(refused.body.contains("too many requests are waiting"));

    fixture.configure(config(vec![sleeping()]));
    fixture.configure(config(vec![route("a.test", &[echo("web").await])]));
    assert_eq!(held.message().await.body, "ab");
    assert!(waiting.borrow().is_empty());
}

#[tokio::test]
async fn a_service_without_backends_is_unavailable() {
    let mut sleeping = sleeping();
    sleeping.timeout = Some(SHORT);
    let fixture = TestProxy::new(vec![sleeping, route("b.test", &[])]).await;
    for (host, reason) in [
        ("a.test", "did not start in time"),
        ("b.test", "has no task"),
    ] {
        let response = fixture.get(host, "/", "").await;
        assert_eq!(response.status, 503);
        assert!(response.body.contains(reason), "{}", response.body);
    }
    assert!(fixture.proxy.waiting().borrow().is_empty());
    assert!(fixture.proxy.stats().targets.iter().all(|t| t.errors == 1));
}

#[tokio::test]
async fn counters_survive_changes_and_go_with_their_route_or_task() {
    let (listener, address) = listen().await;
    let routes = vec![route("a.test", &[address])];
    let fixture = TestProxy::new(routes.clone()).await;
    let mut client = fixture.begin(GET).await;
    let (mut backend, _) = RawConnection::accept(&listener).await;
    fixture.configure(config(routes));
    backend.send(&OK.replace("200 OK", "500 Oops")).await;
    client.message().await;
    let stats = fixture.proxy.stats();
    let target = &stats.targets[0];
    assert_eq!(
        (&*target.host, &*target.path, &*target.service),
        ("a.test", "/", "web")
    );
    assert_eq!((target.requests, target.errors, target.active), (1, 1, 0));
    assert_eq!(
        (target.latency.len(), target.latency.iter().sum()),
        (15, 1_u64)
    );
    assert!(target.latency_sum_us > 0);
    assert_eq!((target.tasks[0].errors, stats.connections), (1, 1));

    fixture.configure(config(vec![route("a.test", &[])]));
    let target = &fixture.proxy.stats().targets[0];
    assert_eq!((target.requests, target.tasks.len()), (1, 0));
    fixture.configure(config(Vec::new()));
    assert_eq!(fixture.proxy.stats().targets, []);
}

#[tokio::test]
async fn requests_are_counted_by_path_without_ids_and_queries() {
    let fixture = TestProxy::new(vec![route("a.test", &[echo("web").await])]).await;
    for target in ["/orders/17?token=secret", "/orders/18"] {
        fixture.get("a.test", target, "").await;
    }
    let stats = fixture.proxy.stats();
    let [path] = &stats.targets[0].paths[..] else {
        panic!("{stats:?}")
    };
    assert_eq!(path.path, "GET /orders/*");
    assert_eq!(path.latency.iter().sum::<u32>(), 2);
    assert_eq!(fixture.proxy.stats().targets[0].paths, []);
}
