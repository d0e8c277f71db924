//! Behaviour common to all requests: API versions, request IDs, long request lines and shutdown.

use hyper::Request;
use serde_json::json;

use super::harness::{Server, send, service, version_of};

#[tokio::test]
async fn api_versions_from_1_24_are_accepted() {
    let server = Server::manager();
    for prefix in ["", "/v1.24", "/v1.41", "/v1.53", "/v1.99"] {
        let response = server.get(&format!("{prefix}/services")).await.expect(200);
        assert_eq!(response.headers["api-version"], "1.53", "{prefix}");
        assert_eq!(response.json(), json!([]));
    }
    for prefix in ["/v1.23", "/v1.12", "/v0.1"] {
        let response = server.get(&format!("{prefix}/_ping")).await.expect(400);
        assert!(
            response
                .message()
                .contains("Minimum supported API version is 1.24")
        );
    }
}

#[tokio::test]
async fn request_id_is_echoed_or_generated() {
    let server = Server::manager();
    let given = Request::builder()
        .uri("/services")
        .header("X-Swarmr-Request", "from-the-cli-1");
    let response = server.http_request_with(given, "").await;
    assert_eq!(response.headers["x-swarmr-request"], "from-the-cli-1");
    let minted = server.get("/services").await.headers["x-swarmr-request"].clone();
    let other = server.get("/nothing/here").await.headers["x-swarmr-request"].clone();
    assert_eq!(minted.len(), 32);
    assert_ne!(minted, other);
}

#[tokio::test]
async fn very_long_request_lines_are_read() {
    let server = Server::manager();
    let web = service("web", "nginx");
    server.post("/services/create", &web).await.expect(201);
    let version = version_of(&server, "/services/web").await;
    // Some clients repeat the spec in the query.
    let path = format!(
        "/services/web/update?version={version}&junk={}",
        "x".repeat(60_000)
    );
    server.post(&path, &web).await.expect(200);
}

#[tokio::test]
async fn a_server_stops_even_while_clients_listen() {
    let server = Server::manager();
    let request = Request::builder()
        .uri("/events")
        .header("host", "docker")
        .body(http_body_util::Full::default())
        .unwrap();
    let listening = send(&server.socket, request).await;
    assert_eq!(listening.status().as_u16(), 200);
    server.stop().await;
    drop(listening);
}
