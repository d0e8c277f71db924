//! Requests that hyper alone would refuse. Each that is passed on here is passed on by nginx 1.22 too.

use tokio::net::TcpListener;

use super::protocols::{SWITCH, UPGRADE};
use super::support::*;
use crate::Route;

const CLOSING: &str = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";

async fn fixture() -> (TestProxy, TcpListener) {
    let (listener, address) = listen().await;
    let stripping = Route {
        strip_prefix: true,
        ..route("a.test/app", &[address])
    };
    let routes = vec![
        route("a.test", &[address]),
        route("*", &[address]),
        stripping,
    ];
    (TestProxy::new(routes).await, listener)
}

/// Answers the next request, and returns what has arrived up to `end`, with escapes.
async fn received(listener: &TcpListener, end: &str) -> String {
    let mut backend = RawConnection(with_timeout(listener.accept()).await.unwrap().0);
    let bytes = backend.read_bytes_through(end).await;
    backend.send(CLOSING).await;
    let text = bytes.escape_ascii().to_string();
    assert!(!text.contains("swarmr-"), "{text}");
    text
}

async fn expect_target(listener: &TcpListener, target: &[u8]) {
    let head = received(listener, "\r\n\r\n").await;
    let expected = format!("GET {} HTTP/1.1\\r\\n", target.escape_ascii());
    assert!(head.starts_with(&expected), "{expected} in {head}");
}

#[tokio::test]
async fn backends_get_targets_as_they_were_sent() {
    let (fixture, listener) = fixture().await;
    let mut client = RawConnection::connect(fixture.http).await;
    let cases: [(&[u8], &[u8]); 7] = [
        (b"/q?query=up{job=\"a\"}", b"/q?query=up{job=\"a\"}"),
        (b"/<a>`?<%22>", b"/<a>`?<%22>"),
        (b"/caf\xe9?\xff\xa0", b"/caf\xe9?\xff\xa0"),
        (b"/admin\xa0?\"", b"/admin%A0?\""),
        (b"/x/../app/<?\"", b"/%3C?\""),
        (b"/?\"#/../a", b"/?\""),
        (b"http://a.test?\"", b"/?\""),
    ];
    for (sent, expected) in cases {
        let request = [&b"GET "[..], sent, b" HTTP/1.1\r\nHost: a.test\r\n\r\n"].concat();
        client.send_bytes(&request).await;
        expect_target(&listener, expected).await;
        assert_eq!(client.message().await.status, 200);
    }
}

#[tokio::test]
async fn a_connection_to_a_backend_is_not_confused_by_a_replaced_target() {
    let (fixture, listener) = fixture().await;
    let request = post("Content-Length: 4", "a b.").replace("POST /", "POST /?\"");
    let mut client = fixture.begin(&request).await;
    let (mut backend, _) = RawConnection::accept(&listener).await;
    assert_eq!(backend.read_through(".").await, "a b.");
    backend.send(OK).await;
    client.message().await;
    client.send(GET).await;
    assert_eq!(backend.read_through("\n").await, "GET / HTTP/1.1\r\n");
}

#[tokio::test]
async fn pipelined_requests_are_repaired_and_bodies_are_not() {
    let (fixture, listener) = fixture().await;
    let odd = GET.replace("GET /", "GET /?\"");
    let body = format!("{odd}A[]: \x01\r\n$");
    let sized = post(&format!("Content-Length: {}", body.len()), &body);
    let chunks = format!("{:x};a=b\r\n{body}\r\n0\r\nA: b\r\n\r\n", body.len());
    let chunked = post("Transfer-Encoding: chunked", &chunks);
    let mut client = fixture
        .begin(&format!("{sized}\r\n{odd}{chunked}{odd}"))
        .await;
    for end in ["$", "$\r\n0\r\n\r\n"] {
        let request = received(&listener, end).await;
        let unchanged = body.as_bytes().escape_ascii().to_string();
        assert!(request.contains(&unchanged), "{request}");
        expect_target(&listener, b"/?\"").await;
    }
    for _ in 0..4 {
        assert_eq!(client.message().await.status, 200);
    }
}

#[tokio::test]
async fn what_follows_an_upgrade_is_repaired_only_if_it_was_declined() {
    let (fixture, listener) = fixture().await;
    let odd = GET.replace("GET /", "GET /?\"");
    let mut client = fixture.begin(&format!("{UPGRADE}{odd}$")).await;
    let (mut backend, _) = RawConnection::accept(&listener).await;
    backend.send(SWITCH).await;
    assert_eq!(client.head().await.status, 101);
    assert_eq!(backend.read_through("$").await, format!("{odd}$"));

    let mut client = fixture.begin(UPGRADE).await;
    received(&listener, "\r\n\r\n").await;
    client.message().await;
    client.send(&odd).await;
    expect_target(&listener, b"/?\"").await;
}

#[tokio::test]
async fn irregular_lines_are_repaired() {
    let (fixture, listener) = fixture().await;
    for (head, expected) in [
        ("GET  /  HTTP/1.1 \r\nHost: a.test\r\n", "GET / HTTP/1.1"),
        ("GET / HTTP/1.2\nHost: a.test\n", "GET / HTTP/1.1"),
        ("GET / HTTP/1.0\r\n", "host: localhost"),
        ("GET / HTTP/1.0\r\nCookie: a=\x01b\r\n", "cookie: a= b"),
        ("GET / HTTP/1.0\r\nA[0]: no\r\nno\r\nB: 1\r\n", "b: 1"),
    ] {
        let mut client = fixture.begin(&format!("{head}\r\n")).await;
        let request = received(&listener, "\r\n\r\n").await;
        assert!(
            request.contains(expected) && !request.contains("no"),
            "{request}"
        );
        assert_eq!(client.message().await.status, 200);
    }
}

#[tokio::test]
async fn what_could_be_read_in_two_ways_is_still_refused() {
    let fixture = TestProxy::new(vec![route("a.test", &[echo("web").await])]).await;
    for line in [
        "Transfer-Encoding : chunked",
        "Transfer-Encoding: \x0bchunked",
        "Transfer-Encoding\u{a0}: chunked",
        "Content-Length: 0\x01",
        "Content-Length",
        "A: b\r\n Content-Length: 5",
        "A[]: b\rContent-Length: 5",
        "A: b\0",
    ] {
        assert_eq!(
            fixture.raw(&post(line, "0\r\n\r\n")).await.status,
            400,
            "{line:?}"
        );
    }
    for target in ["/a b\"", "/\x01\"", "/%\"", "*"] {
        let response = fixture.get("a.test", target, "Swarmr-Target: /\r\n").await;
        assert_eq!(response.status, 400, "{target:?}");
    }
    let response = fixture.get("a.test", "/a", "Swarmr-Target: /b\r\n").await;
    assert_eq!(response.header("target"), "/a");
    // The start of a TLS handshake has no line break to wait for.
    assert_eq!(fixture.raw("\x16\x03\x01").await.status, 400);
}

#[tokio::test]
async fn a_length_conflict_is_refused_behind_a_body() {
    let fixture = TestProxy::new(vec![route("a.test", &[echo("web").await])]).await;
    let both = post(
        "Content-Length: 5\r\nTransfer-Encoding: chunked",
        "0\r\n\r\n",
    );
    let mut client = fixture
        .begin(&(post("Content-Length: 1", "a") + &both))
        .await;
    assert_eq!(client.message().await.status, 200);
    assert_eq!(client.message().await.status, 400);
}

fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    let header = [0, 0, payload.len() as u8, kind, flags, 0, 0, 0, stream];
    [&header[..], payload].concat()
}

#[tokio::test]
async fn http2_targets_are_passed_on_in_every_encoding() {
    /// GET, http, and a.test as the authority, without a change of the dynamic table.
    const START: &[u8] = b"\x82\x86\x01\x06a.test";
    let (fixture, listener) = fixture().await;
    let mut client = fixture.begin("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await;
    client.send_bytes(&frame(4, 0, 0, b"")).await;
    let cases: [(&[u8], &[u8]); 7] = [
        (b"\x04\x03/?\xe9", b"/?\xe9"),
        // In Huffman's code.
        (b"\x14\x84\x63\xfc\xfe\x7f", b"/?\""),
        (b"\x00\x05:path\x02/<", b"/<"),
        // These two enter the table, and the next two refer to them.
        (b"\x44\x02/`", b"/`"),
        (b"\x44\x02/a\x40\x01b\x01c", b"/a"),
        (b"\xc0", b"/`"),
        (b"\xbf", b"/a"),
    ];
    for (stream, (path, expected)) in (1..).step_by(2).zip(cases) {
        client
            .send_bytes(&frame(1, 0x5, stream, &[START, path].concat()))
            .await;
        expect_target(&listener, expected).await;
    }
    // With padding and a priority, and continued in another frame.
    let first = [&b"\x02\0\0\0\0\x10"[..], START, b"\x04\x02/", b"\0\0"].concat();
    client.send_bytes(&frame(1, 0x29, 99, &first)).await;
    client.send_bytes(&frame(9, 0x4, 99, b">")).await;
    expect_target(&listener, b"/>").await;
}
