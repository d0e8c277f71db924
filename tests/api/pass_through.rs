//! Requests that swarmr does not handle are proxied to the engine: plain responses, streams,
//! uploads, and upgrades with half-close.

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper_util::rt::TokioIo;
use serde_json::json;
use swarmr_io::engine_address::EngineAddress;
use swarmr_state::objects::task::{Slot, TaskState};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use super::fake_control::FakeControl;
use super::fake_engine::FakeEngine;
use super::harness::{Recorded, Server, WAIT_LIMIT, send};

fn server(engine: &FakeEngine) -> Server {
    let recorded = Recorded::load("api-1.41");
    Server::start(FakeControl::manager(&recorded), engine.address())
}

#[tokio::test]
async fn engine_requests_use_a_supported_version() {
    let engine = FakeEngine::start().await;
    let server = server(&engine);
    for path in [
        "/v1.24/images/json",
        "/v1.41/images/json?all=1",
        "/v1.53/images/json",
        "/images/json",
    ] {
        let response = server.get(path).await.expect(404);
        assert_eq!(response.message(), "page not found");
        assert_eq!(
            response.headers["api-version"], "1.53",
            "the client is connected to swarmr"
        );
    }
    assert_eq!(
        engine.request_log(),
        [
            "GET /v1.41/images/json",
            "GET /v1.41/images/json?all=1",
            "GET /v1.41/images/json",
            "GET /v1.41/images/json"
        ]
    );
}

#[tokio::test]
async fn upgraded_connection_is_proxied_in_both_directions() {
    let engine = FakeEngine::start().await;
    let server = server(&engine);
    let request = Request::builder()
        .method("POST")
        .uri("/v1.41/exec/e/start")
        .header("host", "docker")
        .header("connection", "Upgrade")
        .header("upgrade", "tcp")
        .header("content-type", "application/json")
        .body(Full::new(Bytes::from("{\"Detach\":false,\"Tty\":true}")))
        .unwrap();
    let mut response = send(&server.socket, request).await;
    assert_eq!(response.status().as_u16(), 101);
    assert_eq!(response.headers()["upgrade"], "tcp");
    assert_eq!(
        response.headers()["content-type"],
        "application/vnd.docker.raw-stream"
    );
    let mut stream = TokioIo::new(hyper::upgrade::on(&mut response).await.unwrap());
    let exchange = async {
        for line in ["hello\n", "again\n"] {
            stream.write_all(line.as_bytes()).await.unwrap();
            let mut echo = vec![0; line.len()];
            stream.read_exact(&mut echo).await.unwrap();
            assert_eq!(echo, line.as_bytes());
        }
        // The client half-closes and keeps reading.
        stream.shutdown().await.unwrap();
        let mut rest = String::new();
        stream.read_to_string(&mut rest).await.unwrap();
        assert_eq!(rest, "got 12 bytes");
    };
    timeout(WAIT_LIMIT, exchange).await.unwrap();
}

#[tokio::test]
async fn streams_are_proxied_without_buffering() {
    let engine = FakeEngine::start().await;
    let server = server(&engine);
    let request = Request::builder()
        .uri("/containers/c/logs?follow=1")
        .header("host", "docker")
        .body(Full::default())
        .unwrap();
    let mut response = send(&server.socket, request).await;
    let frame = timeout(WAIT_LIMIT, response.body_mut().frame())
        .await
        .unwrap();
    let data = frame.unwrap().unwrap().into_data().unwrap();
    assert_eq!(&data[..], b"first line\n");
    drop(response);
    server.stop().await;
}

#[tokio::test]
async fn large_uploads_are_proxied() {
    let engine = FakeEngine::start().await;
    let server = server(&engine);
    // Larger than any body that the server buffers.
    let length = 16 << 20;
    let response = server
        .http_request("POST", "/v1.41/build?t=a", &"x".repeat(length))
        .await
        .expect(200);
    assert_eq!(response.json(), json!({"Length": length}));
}

#[tokio::test]
async fn engine_responses_are_merged_with_cluster_data() {
    let engine = FakeEngine::start().await;
    let server = server(&engine);
    let info = server.get("/info").await.expect(200).json();
    assert_eq!(info["ID"], "engine");
    assert_eq!(info["Swarm"]["LocalNodeState"], "active");
    assert_eq!(info["Swarm"]["ControlAvailable"], true);
    let version = server.get("/version").await.expect(200).json();
    assert_eq!(version["ApiVersion"], "1.53");
    assert_eq!(version["MinAPIVersion"], "1.24");
    assert_eq!(version["Components"][0]["Name"], "swarmr");
    assert_eq!(version["Components"][1]["Name"], "Engine");

    let names = |list: serde_json::Value| -> Vec<String> {
        let networks = list.as_array().unwrap().clone();
        networks
            .iter()
            .map(|network| network["Name"].as_str().unwrap().to_owned())
            .collect()
    };
    let networks = names(server.get("/networks").await.expect(200).json());
    assert_eq!(
        networks,
        ["ingress", "bridge"],
        "not the bridge below an overlay, and nothing of Docker's own swarm"
    );
    for method in ["GET", "DELETE"] {
        server
            .http_request(method, "/networks/theirs", "")
            .await
            .expect(404);
    }
    let local = server.get("/networks/bridge").await.expect(200).json();
    assert_eq!(local["Scope"], "local");
    let body = json!({"Name": "mine", "Driver": "bridge"});
    let created = server
        .post("/v1.41/networks/create", &body)
        .await
        .expect(201)
        .json();
    assert_eq!(created["Warning"], "mine", "the engine got the body");
    let filters = "%7B%22label!%22%3A%5B%22keep%22%5D%7D";
    let pruned = server
        .post(&format!("/networks/prune?filters={filters}"), &json!({}))
        .await
        .expect(200)
        .json();
    assert_eq!(pruned["NetworksDeleted"], json!(["old"]));
    let request_log = engine.request_log();
    let mut removed = request_log.iter().filter(|line| line.starts_with("DELETE"));
    assert!(
        removed.all(|line| line.ends_with("/old") || line.ends_with("/used")),
        "bridges below overlays and networks of Docker's own swarm are spared: {request_log:?}"
    );
    assert!(
        !request_log.iter().any(|line| line.contains("prune")),
        "{request_log:?}"
    );
}

#[tokio::test]
async fn unresponsive_registry_times_out() {
    let engine = FakeEngine::start().await;
    let server = server(&engine);
    let digest = server
        .get("/distribution/host:1/a/b:c/json")
        .await
        .expect(200)
        .json();
    assert_eq!(digest["Descriptor"]["digest"], "sha256:0");
    let skip_the_wait = async {
        let is_requested = || {
            engine
                .request_log()
                .iter()
                .any(|line| line.contains("/slow/"))
        };
        super::harness::WAIT
            .poll(|| is_requested().then_some(()))
            .await;
        tokio::time::pause();
        tokio::time::advance(std::time::Duration::from_secs(45)).await;
        tokio::time::resume();
    };
    let (response, ()) = tokio::join!(server.get("/distribution/slow/json"), skip_the_wait);
    let response = response.expect(503);
    assert!(
        response.message().contains("did not respond within 45 s"),
        "{}",
        response.message()
    );
    let response = server.get("/distribution/unknown/json").await.expect(404);
    assert_eq!(response.message(), "page not found");
}

#[tokio::test]
async fn unreachable_engine_error_names_its_socket() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("nobody.sock");
    let recorded = Recorded::load("api-1.41");
    let server = Server::start(
        FakeControl::manager(&recorded),
        EngineAddress::Unix(socket.clone()),
    );
    let response = server.get("/containers/json").await.expect(503);
    assert!(
        response.message().contains(&socket.display().to_string()),
        "{}",
        response.message()
    );
    assert_eq!(response.json()["code"], "engine-unreachable");
    let info = server.get("/info").await.expect(200).json();
    assert_eq!(info["Swarm"]["ControlAvailable"], true);
    assert!(
        info["Warnings"][0]
            .as_str()
            .unwrap()
            .contains("nobody.sock")
    );
    assert_eq!(
        server.get("/version").await.expect(200).json()["ApiVersion"],
        "1.53"
    );
    server.get("/networks").await.expect(200);
    server.get("/networks/none").await.expect(503);
}

#[tokio::test]
async fn version_is_renegotiated_when_the_engine_changes() {
    let engine = FakeEngine::start().await;
    let server = server(&engine);
    server.get("/images/json").await.expect(404);
    let EngineAddress::Unix(socket) = engine.address() else {
        panic!("a fake engine has a socket");
    };
    std::fs::remove_file(&socket).unwrap();
    server.get("/images/json").await.expect(503);
    // Start another engine on the socket, whose minimum version is above the one used before.
    let listener = tokio::net::UnixListener::bind(&socket).unwrap();
    let serving = tokio::spawn(async move {
        let mut paths = Vec::new();
        while paths.len() < 2 {
            let (stream, _) = listener.accept().await.unwrap();
            let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
            let service =
                hyper::service::service_fn(move |request: Request<hyper::body::Incoming>| {
                    let sender = sender.clone();
                    async move {
                        sender.send(request.uri().to_string()).await.unwrap();
                        let body =
                            json!({"ApiVersion": "1.60", "MinAPIVersion": "1.44"}).to_string();
                        Ok::<_, !>(hyper::Response::new(Full::new(Bytes::from(body))))
                    }
                });
            let connection = hyper::server::conn::http1::Builder::new()
                .serve_connection(TokioIo::new(stream), service);
            tokio::spawn(connection);
            paths.push(receiver.recv().await.unwrap());
        }
        paths
    });
    server.get("/v1.41/images/json").await.expect(200);
    let paths = timeout(WAIT_LIMIT, serving).await.unwrap().unwrap();
    assert_eq!(paths, ["/version", "/v1.44/images/json"]);
}

#[tokio::test]
async fn logs_of_local_tasks_identify_the_task() {
    let engine = FakeEngine::start().await;
    let server = server(&engine);
    let local_node = Recorded::load("api-1.41").node;
    let spec = json!({"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}});
    server.post("/services/create", &spec).await.expect(201);
    let web = server.control.state().find_service("web").unwrap().id;
    let task = server
        .control
        .run_task(web, Slot::Replica(1), local_node, TaskState::Running);

    let query = "stdout=1&stderr=1&timestamps=1&details=1&tail=all";
    for path in [
        format!("/v1.53/services/web/logs?{query}"),
        format!("/v1.53/tasks/{task}/logs?{query}"),
    ] {
        let response = server.get(&path).await.expect(200);
        assert_eq!(
            response.headers["content-type"],
            "application/vnd.docker.multiplexed-stream"
        );
        let text = String::from_utf8_lossy(&response.body).into_owned();
        let details = format!(
            "Z com.docker.swarm.node.id={local_node},com.docker.swarm.service.id={web},com.docker.swarm.task.id={task} "
        );
        assert_eq!(text.matches(&details).count(), 2, "{text}");
        assert!(text.contains(" out\n") && text.contains(" err\n"), "{text}");
    }
    let old = server
        .get("/v1.41/services/web/logs?stdout=1")
        .await
        .expect(200);
    assert_eq!(
        old.headers["content-type"],
        "application/vnd.docker.raw-stream"
    );
}
