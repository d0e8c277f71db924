//! Limits on connections and streams, and responses that are sent in chunks.

use hyper::Method;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};
use swarmr_client::{Client, ClientError, Streamed};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;

use super::harness::{Server, WAIT_LIMIT, encoded};
use super::remote::RemoteManager;

/// Both ends of every connection are in this process.
fn allow_many_files() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let current = maximum;
    setrlimit(Resource::Nofile, Rlimit { current, maximum }).unwrap();
}

/// Opens `limit` event streams, and checks that one more is refused with `message`.
async fn hold_streams(client: &Client, limit: usize, message: &str) -> Vec<Streamed> {
    let target = format!("/events?filters={}", encoded(r#"{"scope":["swarm"]}"#));
    let mut streams = Vec::new();
    for _ in 0..limit {
        streams.push(client.stream(&target).await.unwrap());
    }
    let refusal = client.stream(&target).await.unwrap_err();
    let is_unavailable = matches!(&refusal, ClientError::Refused { status, .. } if *status == 503);
    assert!(
        is_unavailable && refusal.to_string().contains(message),
        "{refusal:?}"
    );
    streams
}

#[tokio::test]
async fn streams_and_idle_or_slow_connections_leave_the_socket_usable() {
    allow_many_files();
    let server = Server::manager();
    let client = Client::new(&server.socket, "test").with_deadline(WAIT_LIMIT);
    let limit = "the limit on the API socket is 1024 per client";
    let mut streams = hold_streams(&client, 1024, limit).await;
    let slow = "POST /configs/create HTTP/1.1\r\nHost: docker\r\nContent-Length: 9\r\n\r\n{";
    let mut waiting = Vec::new();
    for number in 0..1200 {
        let mut stream = UnixStream::connect(&server.socket).await.unwrap();
        let sent = ["", "GET /_pi", slow][number % 3];
        stream.write_all(sent.as_bytes()).await.unwrap();
        waiting.push(stream);
    }
    let config = json!({"Name": "c", "Data": "Yw=="});
    server.post("/configs/create", &config).await.expect(201);
    let event = timeout(WAIT_LIMIT, streams[0].next()).await.unwrap();
    let event: Value = serde_json::from_slice(&event.unwrap().unwrap()).unwrap();
    assert_eq!(event["Type"], "config", "the oldest stream is still open");
    let closed = timeout(WAIT_LIMIT, waiting[0].read(&mut [0]))
        .await
        .unwrap();
    assert_eq!(closed.unwrap(), 0);
}

#[tokio::test]
async fn viewer_and_unauthenticated_clients_cannot_lock_out_a_remote_admin() {
    allow_many_files();
    let manager = RemoteManager::start().await;
    let viewer = manager.client("viewer").await;
    let admin = manager.client("admin").await;
    let limit = "the limit for remote viewers is 384 per client";
    let _streams = hold_streams(&viewer, 384, limit).await;
    let mut idle = Vec::new();
    let mut unauthenticated = Vec::new();
    for _ in 0..200 {
        idle.push(viewer.connect().await.unwrap());
    }
    for _ in 0..1200 {
        unauthenticated.push(
            TcpStream::connect(("127.0.0.1", manager.port))
                .await
                .unwrap(),
        );
    }
    admin.stream("/events").await.unwrap();
    viewer.exchange(Method::GET, "/nodes", None).await.unwrap();
}

#[tokio::test]
async fn a_long_list_is_sent_in_chunks_even_after_a_half_close() {
    let server = Server::manager();
    for number in 0..20 {
        let config = json!({"Name": format!("c{number}"), "Data": "AAAA".repeat(20_000)});
        server.post("/configs/create", &config).await.expect(201);
    }
    let listed = server.get("/configs").await.expect(200);
    assert_eq!(listed.headers["transfer-encoding"], "chunked");
    assert_eq!(listed.json().as_array().unwrap().len(), 20);
    assert!(
        server
            .get("/nodes")
            .await
            .headers
            .contains_key("content-length")
    );

    let mut stream = UnixStream::connect(&server.socket).await.unwrap();
    stream
        .write_all(b"GET /configs HTTP/1.0\r\n\r\n")
        .await
        .unwrap();
    stream.shutdown().await.unwrap();
    let mut response = Vec::new();
    let read = timeout(WAIT_LIMIT, stream.read_to_end(&mut response)).await;
    read.unwrap().unwrap();
    assert!(response.ends_with(&listed.body), "{} bytes", response.len());
}
