//! HTTP/1.1, HTTP/2, gRPC, upgrades and streaming.

use bytes::Bytes;
use futures::channel::mpsc;
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;

use super::support::*;

#[tokio::test]
async fn hop_by_hop_headers_stay_on_their_connection() {
    let (listener, address) = listen().await;
    let fixture = TestProxy::new(vec![route("a.test", &[address])]).await;
    let headers = "Connection: a, upgrade\r\nA: 1\r\nB: 2\r\nKeep-Alive: 1\r\nTE: gzip\r\n\
        Upgrade: h2c\r\nProxy-Authorization: x";
    let mut client = fixture.begin(&post(headers, "")).await;
    let (mut backend, request) = RawConnection::accept(&listener).await;
    let reply = "HTTP/1.0 200 OK\r\nConnection: a\r\nA: 1\r\nB: 2\r\nKeep-Alive: 1\r\n\r\nend";
    backend.send(reply).await;
    drop(backend);
    let response = client.head().await;
    for message in [request, response] {
        assert_eq!(message.header("b"), "2");
        for name in [
            "connection",
            "a",
            "keep-alive",
            "te",
            "upgrade",
            "proxy-authorization",
        ] {
            assert_eq!(message.header(name), "", "{name}");
        }
    }
    assert_eq!(
        client.read_through("0\r\n\r\n").await,
        "3\r\nend\r\n0\r\n\r\n"
    );
}

#[tokio::test]
async fn bodies_stream_in_both_directions_at_once() {
    let (listener, address) = listen().await;
    let fixture = TestProxy::new(vec![route("a.test", &[address])]).await;
    let request = "GET / HTTP/1.1\r\nHost: a.test\r\nTransfer-Encoding: chunked\r\n\r\n";
    let mut client = fixture.begin(request).await;
    let (mut backend, _) = RawConnection::accept(&listener).await;
    backend
        .send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
        .await;
    assert_eq!(client.head().await.status, 200);
    for chunk in ["1\r\na\r\n", "2\r\nbc\r\n", "0\r\n\r\n"] {
        client.send(chunk).await;
        assert_eq!(backend.read_through(chunk).await, chunk);
        backend.send(chunk).await;
        assert_eq!(client.read_through(chunk).await, chunk);
    }
}

#[tokio::test]
async fn a_truncated_response_is_not_completed() {
    let (listener, address) = listen().await;
    let fixture = TestProxy::new(vec![route("a.test", &[address])]).await;
    let mut client = fixture.begin(GET).await;
    let (mut backend, _) = RawConnection::accept(&listener).await;
    backend
        .send("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n")
        .await;
    client.read_through("1\r\na\r\n").await;
    drop(backend);
    assert_eq!(client.read_until_closed().await, "");
}

#[tokio::test]
async fn head_keeps_the_length_and_the_connection() {
    let (listener, address) = listen().await;
    let fixture = TestProxy::new(vec![route("a.test", &[address])]).await;
    let mut client = fixture.begin(&GET.replace("GET", "HEAD")).await;
    let (mut backend, _) = RawConnection::accept(&listener).await;
    backend
        .send("HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\n")
        .await;
    assert_eq!(client.head().await.header("content-length"), "7");
    client.send(GET).await;
    backend.head().await;
    backend.send(OK).await;
    assert_eq!(client.message().await.body, "ok");
}

#[tokio::test]
async fn continue_is_sent_only_for_a_request_that_is_forwarded() {
    let mut route = route("a.test", &[echo("web").await]);
    route.max_body_bytes = Some(2);
    let fixture = TestProxy::new(vec![route]).await;
    let expecting = |length| {
        post(
            &format!("Expect: 100-continue\r\nContent-Length: {length}"),
            "",
        )
    };
    assert_eq!(fixture.raw(&expecting(3)).await.status, 413);
    let mut client = fixture.begin(&expecting(2)).await;
    assert_eq!(client.head().await.status, 100);
    let response = client.round_trip("ab").await;
    assert_eq!(
        (&*response.body, &*response.header("got-expect")),
        ("ab", "")
    );
}

#[tokio::test]
async fn http2_reaches_both_kinds_of_backend() {
    let backend = [echo("web").await];
    let mut h2c = route("b.test", &backend);
    h2c.targets[0].h2c = true;
    let fixture = TestProxy::new(vec![route("a.test", &backend), h2c]).await;
    let mut client = fixture.http2().await;
    let body = "0123456789".repeat(300_000);
    for (uri, version, target, host) in [
        ("http://a.test/x?q", "HTTP/1.1", "/x?q", "a.test"),
        ("http://b.test/x?q", "HTTP/2.0", "http://b.test/x?q", ""),
    ] {
        let request = Request::post(uri)
            .header("cookie", "a=1")
            .header("cookie", "b=2");
        let response = fetch(&mut client, request, &body).await;
        assert_eq!(response.header("version"), version);
        assert_eq!(response.header("target"), target);
        assert_eq!(response.header("got-host"), host);
        assert_eq!(response.header("got-cookie"), "a=1; b=2");
        assert!(response.body == body);
    }
    let (first, second) = tokio::join!(
        fixture.get("b.test", "/", ""),
        fixture.get("b.test", "/", "")
    );
    assert_eq!(first.header("version"), "HTTP/2.0");
    assert_eq!(first.header("peer"), second.header("peer"));
}

#[tokio::test]
async fn grpc_streams_over_http2_with_trailers() {
    let fixture = TestProxy::new(vec![route("a.test", &[echo("web").await])]).await;
    let mut client = http2(RawConnection::connect(fixture.http).await.0).await;
    let (frames, body) = mpsc::unbounded::<Result<Frame<Bytes>, !>>();
    let request = Request::post("http://a.test/pkg.Service/Method")
        .header("content-type", "application/grpc+proto")
        .header("te", "trailers");
    let request = request.body(StreamBody::new(body)).unwrap();
    let mut response = with_timeout(client.send_request(request)).await.unwrap();
    assert_eq!(response.headers()["version"], "HTTP/2.0");
    assert_eq!(response.headers()["got-te"], "trailers");
    let mut echoed = async |frame| {
        frames.unbounded_send(Ok(frame)).unwrap();
        with_timeout(response.frame()).await.unwrap().unwrap()
    };
    let message = echoed(Frame::data("one".into())).await;
    assert_eq!(message.into_data().unwrap(), "one");
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", 0.into());
    let end = echoed(Frame::trailers(trailers.clone())).await;
    assert_eq!(end.into_trailers().unwrap(), trailers);
}

pub(super) const UPGRADE: &str = "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: keep-alive, Upgrade\r\nUpgrade: websocket\r\n\r\n";
pub(super) const SWITCH: &str =
    "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n";

#[tokio::test]
async fn an_upgraded_connection_carries_bytes_and_outlives_its_route() {
    let (listener, address) = listen().await;
    let fixture = TestProxy::new(vec![route("a.test", &[address])]).await;
    let mut client = fixture.begin(&format!("{UPGRADE}early.")).await;
    let (mut backend, request) = RawConnection::accept(&listener).await;
    backend.send(&format!("{SWITCH}hello.")).await;
    let response = client.head().await;
    assert_eq!(response.status, 101);
    for message in [request, response] {
        assert_eq!(message.header("connection"), "upgrade");
        assert_eq!(message.header("upgrade"), "websocket");
    }
    assert_eq!(client.read_through(".").await, "hello.");
    assert_eq!(backend.read_through(".").await, "early.");
    assert_eq!(fixture.proxy.stats().targets[0].active, 1);

    fixture.configure(config(Vec::new()));
    with_timeout(fixture.proxy.drained()).await;
    fixture.stop.cancel();
    client.send("late.").await;
    assert_eq!(backend.read_through(".").await, "late.");
    assert!(!fixture.serving.is_finished());
    drop(client);
    assert_eq!(backend.read_until_closed().await, "");
    drop(backend);
    with_timeout(fixture.serving).await.unwrap();
}

#[tokio::test]
async fn invalid_responses_are_errors_and_are_not_retried() {
    let (listener, address) = listen().await;
    let fixture = TestProxy::new(vec![route("a.test", &[address])]).await;
    for reply in ["nonsense\r\n\r\n", SWITCH] {
        let mut client = fixture.begin(GET).await;
        let (mut backend, _) = RawConnection::accept(&listener).await;
        backend.send(reply).await;
        let response = client.message().await;
        assert_eq!(response.status, 502);
        assert_eq!(response.body, "The service's response is not valid HTTP.\n");
    }
}
