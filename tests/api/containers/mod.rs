//! Access to task containers on other nodes through this node's socket: lists, execs and logs. Also
//! tests what a node allows other nodes to do with its engine.

mod logs;

use bytes::Bytes;
use http_body_util::Full;
use hyper::Request;
use hyper_util::rt::TokioIo;
use serde_json::json;
use swarmr_control::daemon::Control as _;
use swarmr_docker_api::EngineProxy;
use swarmr_spec::{NodeId, TaskId};
use swarmr_state::objects::level::Release;
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::{Slot, TaskState};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::fake_control::FakeControl;
use super::fake_engine::FakeEngine;
use super::harness::{Recorded, Server, WAIT_LIMIT, send};

const REMOTE_NODE: NodeId = NodeId::from_bits(77);
/// A container that does not belong to a task.
const PRIVATE: &str = "abcd";

/// Two nodes with an engine each, and a task of `web` on both.
pub(crate) struct Cluster {
    pub(crate) here: FakeEngine,
    pub(crate) there: FakeEngine,
    pub(crate) server: Server,
    local_task: TaskId,
    remote_task: TaskId,
}

impl Cluster {
    pub(crate) async fn start() -> Self {
        let recorded = Recorded::load("api-1.41");
        let here = FakeEngine::start().await;
        let there = FakeEngine::start().await;
        let server = Server::start(FakeControl::manager(&recorded), here.address());
        server.control.add_worker(REMOTE_NODE, "eco2");
        let proxy = EngineProxy::new(
            there.address(),
            recorded.cluster,
            TaskTracker::new(),
            CancellationToken::new(),
        );
        server.control.set_proxy(REMOTE_NODE, Some(proxy));
        let spec = json!({"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}});
        server.post("/services/create", &spec).await.expect(201);
        let web = server.control.state().find_service("web").unwrap().id;
        let run = |slot, node, engine: &FakeEngine, created| {
            let slot = Slot::Replica(slot);
            let task = server.control.run_task(web, slot, node, TaskState::Running);
            let labels = json!({"com.docker.swarm.task.id": task.to_string(),
                "io.swarmr.cluster": recorded.cluster.to_string()});
            engine.add_container(&container(task), created, &labels);
            task
        };
        let local_task = run(1, recorded.node, &here, 10);
        let remote_task = run(2, REMOTE_NODE, &there, 20);
        there.add_container(PRIVATE, 30, &json!({}));
        Self {
            here,
            there,
            server,
            local_task,
            remote_task,
        }
    }

    async fn list(&self, query: &str) -> Vec<String> {
        let response = self.server.get(&format!("/containers/json{query}")).await;
        let listed = response.expect(200).json();
        let ids = listed.as_array().unwrap().iter();
        ids.map(|it| it["Id"].as_str().unwrap().to_owned())
            .collect()
    }
}

/// Returns the container ID that the fake manager gives a task.
fn container(task: TaskId) -> String {
    format!("{:064x}", task.bits())
}

#[tokio::test]
async fn a_list_has_the_containers_of_every_node() {
    let cluster = Cluster::start().await;
    let local_container = container(cluster.local_task);
    let remote_container = container(cluster.remote_task);
    // The fake engine filters nothing.
    let all = [local_container.as_str(), remote_container.as_str(), PRIVATE];
    assert_eq!(
        cluster.list("?all=1").await[0],
        local_container,
        "this node's come first"
    );
    let mut listed = cluster.list("").await;
    listed.sort();
    let mut expected = all.to_vec();
    expected.sort();
    assert_eq!(listed, expected);
    assert_eq!(cluster.list("?limit=1").await, [PRIVATE], "the latest");
    assert_eq!(
        cluster.list("?filters={%22node%22:[%22eco1%22]}").await,
        std::slice::from_ref(&local_container)
    );
    let request_log = cluster.there.request_log().join("\n");
    assert!(
        request_log.contains("io.swarmr.cluster"),
        "only tasks' containers are requested: {request_log}"
    );
    let relative = async |key: &str, to: &str| {
        let mut listed = cluster
            .list(&format!("?filters={{%22{key}%22:[%22{to}%22]}}"))
            .await;
        listed.retain(|id| id != PRIVATE);
        listed
    };
    // The engine that has the reference container applies the filter itself, which the fake engine
    // does not.
    assert_eq!(
        relative("since", &remote_container).await,
        std::slice::from_ref(&remote_container)
    );
    assert_eq!(
        relative("before", &local_container).await,
        std::slice::from_ref(&local_container)
    );
    assert_eq!(
        relative("since", &local_container).await,
        [local_container.clone(), remote_container.clone()]
    );
    let request_log = cluster.there.request_log();
    let has_since_filter = |request_log: &String| {
        request_log.contains("since") && request_log.contains(&remote_container)
    };
    assert!(request_log.iter().any(has_since_filter), "{request_log:?}");
    let unknown = format!(
        "/containers/json?filters={{%22since%22:[%22{}%22]}}",
        "0".repeat(64)
    );
    cluster.server.get(&unknown).await.expect(404);

    cluster.server.control.set_proxy(REMOTE_NODE, None);
    let response = cluster.server.get("/containers/json").await.expect(200);
    assert_eq!(response.headers["x-swarmr-missing-nodes"], "eco2");
    assert_eq!(response.json().as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn a_command_runs_in_a_container_on_another_node() {
    let cluster = Cluster::start().await;
    let server = &cluster.server;
    let id = container(cluster.remote_task);
    for reference in [
        format!("web.2.{}", cluster.remote_task),
        id.clone(),
        id[..48].to_owned(),
    ] {
        let path = format!("/v1.41/containers/{reference}/json");
        // The fake engine cannot look up containers by name and returns its own 404.
        let known = reference.starts_with(&id[..48]);
        let found = server
            .get(&path)
            .await
            .expect(if known { 200 } else { 404 });
        assert!(!known || found.json()["Id"] == id.as_str());
        assert!(
            cluster
                .there
                .request_log()
                .last()
                .unwrap()
                .contains(&reference)
        );
    }
    let created = server
        .post(&format!("/containers/{id}/exec"), &json!({}))
        .await;
    let exec = created.expect(201).json()["Id"]
        .as_str()
        .unwrap()
        .to_owned();
    assert_eq!(exec, format!("e.{REMOTE_NODE}"));

    let request = Request::builder()
        .method("POST")
        .uri(format!("/v1.41/exec/{exec}/start"))
        .header("host", "docker")
        .header("connection", "Upgrade")
        .header("upgrade", "tcp")
        .body(Full::new(Bytes::from("{\"Detach\":false}")))
        .unwrap();
    let mut response = send(&server.socket, request).await;
    assert_eq!(response.status().as_u16(), 101);
    let mut stream = TokioIo::new(hyper::upgrade::on(&mut response).await.unwrap());
    let exchange = async {
        stream.write_all(b"hello").await.unwrap();
        stream.shutdown().await.unwrap();
        let mut output = String::new();
        stream.read_to_string(&mut output).await.unwrap();
        assert_eq!(output, "hellogot 5 bytes");
    };
    timeout(WAIT_LIMIT, exchange).await.unwrap();
    let here = cluster.here.request_log();
    assert!(!here.iter().any(|line| line.contains("exec")), "{here:?}");
}

#[tokio::test]
async fn connect_tunnels_to_a_container_port_on_another_node() {
    let cluster = Cluster::start().await;
    // The fake engines' containers share this process's network namespace.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let http_request = async |container: &str, port: u16| {
        let request = Request::builder()
            .method("POST")
            .uri(format!(
                "/swarmr/v1/containers/{container}/connect?port={port}"
            ))
            .header("host", "docker")
            .header("connection", "Upgrade")
            .header("upgrade", "tcp");
        let request = request.body(Full::default()).unwrap();
        send(&cluster.server.socket, request).await
    };
    for task in [cluster.local_task, cluster.remote_task] {
        let mut response = http_request(&container(task), port).await;
        assert_eq!(response.status().as_u16(), 101);
        let mut client = TokioIo::new(hyper::upgrade::on(&mut response).await.unwrap());
        let (mut application, _) = listener.accept().await.unwrap();
        let exchange = async {
            client.write_all(b"question").await.unwrap();
            client.shutdown().await.unwrap();
            let mut received = String::new();
            application.read_to_string(&mut received).await.unwrap();
            application.write_all(b"answer").await.unwrap();
            drop(application);
            client.read_to_string(&mut received).await.unwrap();
            assert_eq!(received, "questionanswer");
        };
        timeout(WAIT_LIMIT, exchange).await.unwrap();
    }
    drop(listener);
    let remote_container = container(cluster.remote_task);
    assert_eq!(
        http_request(&remote_container, port)
            .await
            .status()
            .as_u16(),
        502,
        "nothing listens on the port"
    );
    assert_eq!(
        http_request(&remote_container, 0).await.status().as_u16(),
        400
    );
    let path = format!("/swarmr/v1/containers/{remote_container}/connect?port=80");
    let refused = cluster.server.post(&path, &json!({})).await.expect(400);
    assert!(
        refused.message().contains("Upgrade"),
        "{}",
        refused.message()
    );
}

#[tokio::test]
async fn a_route_may_not_ask_a_running_service_on_a_closed_port() {
    for is_local in [true, false] {
        let cluster = Cluster::start().await;
        let server = &cluster.server;
        for node in server.control.state().nodes() {
            let release = Some(Release::of_this_program());
            server.control.describe(node.id, |it| it.release = release);
        }
        server.control.raise_level();
        let create = async |name: &str, route: String| {
            let spec = json!({"Name": name, "Labels": {"swarmr.route": route},
                "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}});
            server.post("/services/create", &spec).await
        };
        create("login", "login.test=80".to_owned())
            .await
            .expect(201);
        let login = server.control.state().find_service("login").unwrap().id;
        let recorded = Recorded::load("api-1.41");
        let (node, engine) = if is_local {
            (recorded.node, &cluster.here)
        } else {
            (REMOTE_NODE, &cluster.there)
        };
        let slot = Slot::Replica(1);
        let task = server
            .control
            .run_task(login, slot, node, TaskState::Running);
        let labels = json!({"com.docker.swarm.task.id": task.to_string(),
            "io.swarmr.cluster": recorded.cluster.to_string()});
        engine.add_container(&container(task), 40, &labels);

        // The fake engines' containers share this process's network namespace.
        let open = TcpListener::bind("0.0.0.0:0").await.unwrap();
        let closed = TcpSocket::new_v4().unwrap();
        closed.bind("0.0.0.0:0".parse().unwrap()).unwrap();
        let route = |port: u16| format!("app.test=80,forward-auth=login:{port}");
        let refused = create("app", route(closed.local_addr().unwrap().port())).await;
        let message = refused.expect(400).message();
        assert!(message.contains("does not listen on port"), "{message}");
        let accepted = create("app", route(open.local_addr().unwrap().port())).await;
        accepted.expect(201);
    }
}

#[tokio::test]
async fn unsupported_cross_node_request_is_rejected_with_the_node_name() {
    let cluster = Cluster::start().await;
    let path = format!("/containers/{}", container(cluster.remote_task));
    let refused = cluster
        .server
        .http_request("DELETE", &path, "")
        .await
        .expect(409);
    assert!(
        refused.message().contains("on node eco2"),
        "{}",
        refused.message()
    );
    cluster
        .server
        .control
        .node_state(REMOTE_NODE, NodeState::Down);
    let refused = cluster
        .server
        .get(&format!("{path}/json"))
        .await
        .expect(503);
    assert!(
        refused.message().contains("eco2, which is down"),
        "{}",
        refused.message()
    );
}

#[tokio::test]
async fn node_exposes_only_task_containers_to_peers() {
    let cluster = Cluster::start().await;
    let http_request = async |method: &str, path: &str| {
        let stream = cluster
            .server
            .control
            .reach_engine(REMOTE_NODE, "")
            .await
            .unwrap();
        let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
            .await
            .unwrap();
        tokio::spawn(connection);
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("host", "docker");
        let request = request.body(Full::<Bytes>::default()).unwrap();
        let response = timeout(WAIT_LIMIT, sender.send_request(request))
            .await
            .unwrap();
        response.unwrap().status().as_u16()
    };
    let remote_container = container(cluster.remote_task);
    assert_eq!(
        http_request("GET", &format!("/v1.41/containers/{remote_container}/json")).await,
        200
    );
    assert_eq!(
        http_request("GET", &format!("/v1.41/containers/{PRIVATE}/json")).await,
        404
    );
    assert_eq!(
        http_request("POST", &format!("/v1.41/containers/{PRIVATE}/exec")).await,
        404
    );
    assert_eq!(
        http_request("POST", &format!("/containers/{PRIVATE}/connect?port=80")).await,
        404
    );
    assert_eq!(http_request("GET", "/v1.41/exec/other/json").await, 404);
    assert_eq!(
        http_request("DELETE", &format!("/v1.41/containers/{remote_container}")).await,
        403
    );
    assert_eq!(http_request("POST", "/v1.41/containers/create").await, 403);
    let request_log = cluster.there.request_log().join("\n");
    assert!(
        !request_log.contains("DELETE") && !request_log.contains("create"),
        "{request_log}"
    );
}
