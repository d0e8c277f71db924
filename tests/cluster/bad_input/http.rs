//! Tests malformed HTTP requests, sent as raw bytes. The client half-closes its connection after
//! sending, as `nc -N` does, and must still get a response.

use std::io::{Read as _, Write as _};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;

use anyhow::{Result, ensure};
use testhosts::LocalNode;

use super::super::helpers::{RESPONSE_TIMEOUT, cluster, config, config_names, replicated_state};
use super::super::refusal::verify_all;

/// Builds a request that creates a config with this body.
fn create(body: &[u8]) -> Vec<u8> {
    let head = testhosts::http::head(
        "POST",
        "/configs/create",
        "docker",
        "application/json",
        body.len(),
    );
    [&head[..], body].concat()
}

fn send_raw(node: &LocalNode, raw_request: &[u8]) -> Result<String> {
    let mut stream = UnixStream::connect(node.socket())?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    stream.set_write_timeout(Some(RESPONSE_TIMEOUT))?;
    // The server may refuse a request without reading all of it.
    let _ = stream.write_all(raw_request);
    let _ = stream.shutdown(Shutdown::Write);
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response);
    Ok(String::from_utf8_lossy(&response).into_owned())
}

#[test]
fn malformed_http_requests_get_a_response() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    let before = replicated_state(node).unwrap();
    let with_header = |bytes: usize| {
        let long = "x".repeat(bytes);
        format!("GET /info HTTP/1.1\r\nHost: docker\r\nX-Long: {long}\r\n\r\n").into_bytes()
    };
    let negative = "POST /configs/create HTTP/1.1\r\nHost: docker\r\nContent-Length: -1\r\n\r\n{}";
    let deep = [b"{\"Labels\":".to_vec(), b"[".repeat(100_000)].concat();
    let table: [(&str, Vec<u8>, u16, &str); 6] = [
        ("a header of 100 kB", with_header(100_000), 200, "Swarm"),
        ("a header of 5 MB", with_header(5_000_000), 431, "Too Large"),
        ("a negative length", negative.into(), 400, "Bad Request"),
        (
            "invalid characters",
            create(b"{\"Name\":\"\xff\xfe\"}"),
            400,
            "invalid JSON",
        ),
        ("lists in lists", create(&deep), 400, "recursion limit"),
        (
            "a name twice",
            create(br#"{"Name":"one","Name":"two","Data":"eA=="}"#),
            400,
            "duplicate key",
        ),
    ];
    verify_all(table.iter().map(|(what, raw_request, status, phrases)| {
        let output = send_raw(node, raw_request)?;
        let has_status = output.starts_with(&format!("HTTP/1.1 {status} "));
        ensure!(
            has_status && output.contains(phrases),
            "{what}: {output:.300}"
        );
        Ok(())
    }))
    .unwrap();
    assert_eq!(replicated_state(node).unwrap(), before);

    let good = create(config("heard", "x").to_string().as_bytes());
    let output = send_raw(node, &good).unwrap();
    assert!(output.starts_with("HTTP/1.1 201 "), "{output}");
    assert!(config_names(node).unwrap().contains("heard"));
}

#[test]
fn client_rejected_on_headers_may_send_the_body_and_retry() -> Result<()> {
    let local = cluster(1, 1)?;
    // The body exceeds the socket buffer, so the client is still writing when the server has its
    // response.
    let body = "x".repeat(1 << 20);
    let next = "GET /_ping HTTP/1.1\r\nHost: docker\r\nConnection: close\r\n\r\n";
    let heads = [
        "POST /configs/create HTTP/1.1\r\nIdempotency-Key: two words",
        "POST /v1.1/configs/create HTTP/1.1",
    ];
    verify_all(heads.iter().map(|head| {
        let length = body.len();
        let raw_request =
            format!("{head}\r\nHost: docker\r\nContent-Length: {length}\r\n\r\n{body}{next}");
        let output = send_raw(&local[0], raw_request.as_bytes())?;
        let has_both = output.starts_with("HTTP/1.1 400 ") && output.contains("HTTP/1.1 200 ");
        ensure!(has_both, "{head}: {output}");
        Ok(())
    }))
}

#[test]
fn rejection_with_an_unread_body_announces_connection_close() -> Result<()> {
    let local = cluster(1, 1)?;
    let bodies = [
        "Content-Length: 1000000000",
        "Content-Length: 2\r\nExpect: 100-continue",
        "Content-Length: 2",
    ];
    verify_all(bodies.iter().map(|body| {
        let mut stream = UnixStream::connect(local[0].socket())?;
        stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        let head = "POST /v1.1/configs/create HTTP/1.1\r\nHost: docker";
        write!(stream, "{head}\r\n{body}\r\n\r\n")?;
        let output = std::io::read_to_string(stream)?;
        let announces_close =
            output.starts_with("HTTP/1.1 400 ") && output.contains("connection: close");
        ensure!(announces_close, "{body}: {output}");
        Ok(())
    }))
}
