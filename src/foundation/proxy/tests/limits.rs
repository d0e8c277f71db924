//! Oversized, ambiguous and slow requests, and slow backends.

use http::Request;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::protocols::{SWITCH, UPGRADE};
use super::support::*;
use crate::Route;
use crate::limits::{Limits, MAX_HEADER_BYTES, MAX_HEADERS, MAX_STREAMS};

#[tokio::test]
async fn oversized_headers_are_refused() {
    let fixture = TestProxy::new(Vec::new()).await;
    let mut client = fixture.http2().await;
    for (count, size, status) in [
        (1, MAX_HEADER_BYTES - 1000, 404),
        (1, MAX_HEADER_BYTES, 431),
        (MAX_HEADERS - 1, 1, 404),
        (MAX_HEADERS + 1, 1, 431),
    ] {
        let value = "a".repeat(size);
        let lines = format!("A: {value}\r\n").repeat(count);
        assert_eq!(fixture.get("a.test", "/", &lines).await.status, status);
        let request = Request::get("http://a.test/");
        let request = (0..count).fold(request, |request, _| request.header("a", &value));
        assert_eq!(fetch(&mut client, request, "").await.status, status);
    }
}

#[tokio::test]
async fn http2_streams_are_limited() {
    let fixture = TestProxy::new(Vec::new()).await;
    let mut client = fixture.begin("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await;
    // The identifier of SETTINGS_MAX_CONCURRENT_STREAMS.
    client.read_through("\0\x03").await;
    assert_eq!(client.0.read_u32().await.unwrap(), MAX_STREAMS);
}

#[tokio::test]
async fn conflicting_lengths_are_refused() {
    let fixture = TestProxy::new(vec![route("a.test", &[echo("web").await])]).await;
    for (headers, status) in [
        ("Content-Length: 5\r\nContent-Length: 6", 400),
        ("Content-Length: +5", 400),
        ("Content-Length: 5\r\nTransfer-Encoding: chunked", 400),
        ("transfer-encoding: chunked\r\nCONTENT-LENGTH: 5", 400),
        ("Transfer-Encoding: chunked, gzip", 400),
        ("Transfer-Encoding: gzip, chunked", 501),
    ] {
        let request = post(headers, "0\r\n\r\n");
        assert_eq!(fixture.raw(&request).await.status, status, "{headers}");
        let mut pipelined = fixture.begin(&format!("{GET}{request}")).await;
        assert_eq!(pipelined.message().await.status, 200);
        assert_eq!(pipelined.message().await.status, status, "{headers}");
    }

    let request = Request::post("http://a.test/").header("content-length", 1);
    let request = request.header("content-length", 2).body("a".into());
    // hyper may reset the stream before the proxy sees it.
    match with_timeout(fixture.http2().await.send_request(request.unwrap())).await {
        Ok(response) => assert_eq!(response.status(), 400),
        Err(error) => assert!(format!("{error:?}").contains("PROTOCOL_ERROR, Remote")),
    }

    // Neither an earlier request nor a body counts against a request.
    let both = "Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n";
    let mut client = RawConnection::connect(fixture.http).await;
    let length = format!("Content-Length: {}", both.len());
    assert_eq!(client.round_trip(&post(&length, both)).await.body, both);
    let chunks = format!("{:x}\r\n{both}\r\n0\r\n\r\n", both.len());
    let response = client
        .round_trip(&post("Transfer-Encoding: chunked", &chunks))
        .await;
    assert_eq!(response.status, 200);
    client.read_through("\r\n0\r\n\r\n").await;
    assert_eq!(
        client
            .round_trip(&post(both.trim(), "0\r\n\r\n"))
            .await
            .status,
        400
    );
    assert_eq!(client.read_until_closed().await, "");
}

#[tokio::test]
async fn a_body_over_the_limit_never_arrives_complete() {
    let (listener, address) = listen().await;
    let mut route = route("a.test", &[address]);
    route.max_body_bytes = Some(4);
    let fixture = TestProxy::new(vec![route]).await;
    // The response must survive the unread rest of the body.
    let large = post("Content-Length: 9000000", &"a".repeat(9_000_000));
    assert_eq!(fixture.raw(&large).await.status, 413);

    let request = post("Transfer-Encoding: chunked", "4\r\nabcd\r\n");
    let mut client = fixture.begin(&request).await;
    let (mut backend, _) = RawConnection::accept(&listener).await;
    backend.read_through("abcd\r\n").await;
    assert_eq!(client.round_trip("1\r\ne\r\n0\r\n\r\n").await.status, 413);
    assert_eq!(backend.read_until_closed().await, "");
    assert_eq!(fixture.proxy.stats().targets[0].tasks[0].errors, 0);
}

#[tokio::test]
async fn timeout_is_attributed_to_the_stalled_side() {
    let (_listener, address) = listen().await;
    let mut route = route("a.test", &[address]);
    route.timeout = Some(SHORT);
    let mut h2c = route.clone();
    h2c.host = "b.test".to_owned();
    h2c.targets[0].h2c = true;
    let fixture = TestProxy::new(vec![route, h2c]).await;
    for host in ["a.test", "b.test"] {
        assert_eq!(fixture.get(host, "/", "").await.status, 504);
    }
    assert_eq!(
        fixture.raw(&post("Content-Length: 1", "a")).await.status,
        504
    );
    assert_eq!(
        fixture.raw(&post("Content-Length: 2", "a")).await.status,
        408
    );
}

#[tokio::test]
async fn an_upload_may_take_longer_than_the_timeout() {
    let (listener, address) = listen().await;
    let mut route = route("a.test", &[address]);
    route.timeout = Some(SHORT * 10);
    let fixture = TestProxy::new(vec![route]).await;
    let mut client = fixture.begin(&post("Content-Length: 12", "")).await;
    let (mut backend, _) = RawConnection::accept(&listener).await;
    for _ in 0..12 {
        tokio::time::sleep(SHORT).await;
        client.send("a").await;
        backend.read_through("a").await;
    }
    backend.send(OK).await;
    assert_eq!(client.message().await.status, 200);
}

#[tokio::test]
async fn idle_bodies_and_tunnels_are_closed() {
    let (listener, address) = listen().await;
    let route = Route {
        idle_timeout: Some(SHORT),
        ..route("a.test", &[address])
    };
    let fixture = TestProxy::new(vec![route]).await;
    for (request, reply) in [(GET, OK.trim_end_matches("ok")), (UPGRADE, SWITCH)] {
        let mut client = fixture.begin(request).await;
        let (mut backend, _) = RawConnection::accept(&listener).await;
        backend.send(reply).await;
        client.head().await;
        assert_eq!(client.read_until_closed().await, "");
        assert_eq!(backend.read_until_closed().await, "");
    }
}

#[tokio::test]
async fn slow_handshakes_and_headers_are_cut_off() {
    let slow_handshake = Limits {
        handshake_timeout: SHORT,
        ..limits()
    };
    let fixture = TestProxy::with(slow_handshake, config(Vec::new())).await;
    assert_eq!(
        RawConnection::connect(fixture.https)
            .await
            .read_until_closed()
            .await,
        ""
    );

    let slow_head = Limits {
        header_timeout: SHORT * 3,
        ..limits()
    };
    let fixture = TestProxy::with(slow_head, config(Vec::new())).await;
    let mut kept = fixture.begin(GET).await;
    let mut trickling = fixture.begin(GET).await;
    kept.message().await;
    trickling.message().await;
    assert_eq!(
        RawConnection::connect(fixture.http)
            .await
            .read_until_closed()
            .await,
        ""
    );
    trickling.send("GET /").await;
    with_timeout(async {
        while trickling.0.write_all(b"a").await.is_ok() {
            tokio::time::sleep(SHORT / 10).await;
        }
    })
    .await;
    assert_eq!(kept.round_trip(GET).await.status, 404);
}

#[tokio::test]
async fn idle_connections_are_closed_and_busy_ones_are_not() {
    let limits = Limits {
        idle_timeout: SHORT,
        send_timeout: SHORT,
        ..limits()
    };
    let (listener, address) = listen().await;
    let fixture = TestProxy::with(limits, config(vec![route("a.test", &[address])])).await;
    let mut busy = fixture.begin(GET).await;
    let (mut backend, _) = RawConnection::accept(&listener).await;
    backend.send(OK.trim_end_matches("ok")).await;
    busy.head().await;

    let multiplexed = fixture.http2().await;
    let mut idle = fixture.begin(&GET.replace("a.test", "b.test")).await;
    assert_eq!(idle.message().await.status, 404);
    assert_eq!(idle.read_until_closed().await, "");
    until(|| multiplexed.is_closed()).await;
    backend.send("ok").await;
    assert_eq!(busy.read_through("ok").await, "ok");
}

#[tokio::test]
async fn a_client_that_stops_reading_is_cut_off() {
    let limits = Limits {
        send_timeout: SHORT,
        ..limits()
    };
    let (listener, address) = listen().await;
    let fixture = TestProxy::with(limits, config(vec![route("a.test", &[address])])).await;
    let _plain = fixture.begin(GET).await;
    let mut multiplexed = fixture.http2().await;
    let request = Request::get("http://a.test/").body(Default::default());
    let _unread = multiplexed.send_request(request.unwrap());
    for _ in 0..2 {
        let (mut backend, _) = RawConnection::accept(&listener).await;
        backend.send("HTTP/1.1 200 OK\r\n\r\n").await;
        let chunk = vec![0; 1 << 16];
        with_timeout(async { while backend.0.write_all(&chunk).await.is_ok() {} }).await;
    }
    assert_eq!(fixture.proxy.stats().targets[0].active, 0);
}

#[tokio::test]
async fn a_client_that_leaves_releases_the_backend() {
    let (listener, address) = listen().await;
    let fixture = TestProxy::new(vec![route("a.test", &[address])]).await;
    let client = fixture.begin(GET).await;
    let (mut backend, _) = RawConnection::accept(&listener).await;
    drop(client);
    assert_eq!(backend.read_until_closed().await, "");
    let target = &fixture.proxy.stats().targets[0];
    assert_eq!((target.requests, target.errors, target.active), (1, 0, 0));
}

#[tokio::test]
async fn one_address_cannot_take_all_connections() {
    let limits = Limits {
        connections: 4,
        ..limits()
    };
    let (listener, address) = listen().await;
    let fixture = TestProxy::with(limits, config(vec![route("a.test", &[address])])).await;
    let unrouted = GET.replace("a.test", "b.test");
    let mut idle = RawConnection::connect_from(2, fixture.http).await;
    idle.round_trip(&unrouted).await;
    let mut busy = Vec::new();
    for _ in 0..3 {
        busy.push((
            fixture.begin(GET).await,
            RawConnection::accept(&listener).await,
        ));
    }
    assert_eq!(
        RawConnection::connect(fixture.http)
            .await
            .read_until_closed()
            .await,
        ""
    );
    let mut new_client = RawConnection::connect_from(3, fixture.http).await;
    assert_eq!(new_client.round_trip(&unrouted).await.status, 404);
    assert_eq!(idle.round_trip(&unrouted).await.status, 404);
    let stats = fixture.proxy.stats();
    assert_eq!((stats.refused, stats.targets[0].active), (2, 2));
}
