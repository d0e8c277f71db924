//! Cluster events: their format, order and filters, and merging with the engine's events.

use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::body::Incoming;
use serde_json::{Value, json};
use swarmr_io::engine_address::EngineAddress;
use swarmr_spec::NodeId;
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::{Slot, TaskState};
use tokio::time::timeout;

use super::containers::Cluster;
use super::fake_control::FakeControl;
use super::fake_engine::FakeEngine;
use super::harness::{Recorded, Server, WAIT_LIMIT, send, service};

/// A client that reads events line by line.
struct EventStream {
    body: Incoming,
    pending: Vec<u8>,
}

impl EventStream {
    async fn at(server: &Server, query: &str) -> Self {
        let request = Request::builder()
            .uri(format!("/events{query}"))
            .header("host", "docker")
            .body(Full::default())
            .unwrap();
        let response = send(&server.socket, request).await;
        assert_eq!(response.status().as_u16(), 200);
        Self {
            body: response.into_body(),
            pending: Vec::new(),
        }
    }

    /// Returns the next event, or `None` at the end of the stream.
    async fn next(&mut self) -> Option<Value> {
        loop {
            if let Some(end) = self.pending.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.pending.drain(..=end).collect();
                return Some(serde_json::from_slice(&line).unwrap());
            }
            let frame = timeout(WAIT_LIMIT, self.body.frame())
                .await
                .unwrap()?
                .unwrap();
            self.pending.extend_from_slice(&frame.into_data().unwrap());
        }
    }

    /// Returns the next event of this type and action.
    async fn find(&mut self, kind: &str, action: &str) -> Value {
        loop {
            let event = self.next().await.unwrap();
            if event["Type"] == kind && event["Action"] == action {
                return event;
            }
        }
    }
}

#[tokio::test]
async fn cluster_events_match_the_engine_format() {
    let server = Server::manager();
    let mut stream = EventStream::at(&server, "").await;
    let mut seen: Vec<Value> = Vec::new();

    server
        .post(
            "/networks/create",
            &json!({"Name": "some_stack_net", "Driver": "overlay"}),
        )
        .await
        .expect(201);
    seen.push(stream.find("network", "create").await);
    let spec = json!({"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}});
    server.post("/services/create", &spec).await.expect(201);
    seen.push(stream.find("service", "create").await);
    let mut spec = server.get("/services/web").await.json();
    let version = spec["Version"]["Index"].clone();
    spec["Spec"]["TaskTemplate"]["ForceUpdate"] = json!(1);
    server
        .post(
            &format!("/services/web/update?version={version}"),
            &spec["Spec"],
        )
        .await
        .expect(200);
    let update = stream.find("service", "update").await;
    assert_eq!(
        update["Actor"]["Attributes"],
        json!({"name": "web", "updatestate.new": "updating"})
    );
    seen.push(update);
    server
        .post("/configs/create", &json!({"Name": "c", "Data": "Yw=="}))
        .await
        .expect(201);
    seen.push(stream.find("config", "create").await);
    server
        .http_request("DELETE", "/configs/c", "")
        .await
        .expect(204);
    seen.push(stream.find("config", "remove").await);
    server
        .http_request("DELETE", "/services/web", "")
        .await
        .expect(200);
    seen.push(stream.find("service", "remove").await);
    server
        .http_request("DELETE", "/networks/some_stack_net", "")
        .await
        .expect(204);
    seen.push(stream.find("network", "remove").await);
    server.control.add_worker(NodeId::from_bits(5), "eco2");
    stream.find("node", "create").await;
    server
        .control
        .node_state(NodeId::from_bits(5), NodeState::Down);
    let down = loop {
        let event = stream.find("node", "update").await;
        if event["Actor"]["Attributes"]["state.new"] == "down" {
            break event;
        }
    };
    assert_eq!(down["Actor"]["Attributes"]["state.old"], "ready");

    // Each event has the same fields as an engine's event of that type.
    let recorded = Recorded::load("api-1.41").read("events");
    let mut compared = 0;
    for event in &seen {
        let same_kind = recorded.as_array().unwrap().iter().find(|recorded| {
            recorded["Type"] == event["Type"]
                && recorded["Action"] == event["Action"]
                && keys(&recorded["Actor"]["Attributes"]) == keys(&event["Actor"]["Attributes"])
        });
        if let Some(recorded) = same_kind {
            assert_eq!(keys(recorded), keys(event));
            assert_eq!(event["scope"], recorded["scope"]);
            assert!(event["time"].is_i64() && event["timeNano"].is_i64());
            compared += 1;
        }
    }
    assert_eq!(compared, seen.len());
}

fn keys(value: &Value) -> Vec<&String> {
    value.as_object().unwrap().keys().collect()
}

#[tokio::test]
async fn scale_and_image_events_have_old_and_new_values() {
    let server = Server::manager();
    let mut stream =
        EventStream::at(&server, "?filters=%7B%22type%22%3A%5B%22service%22%5D%7D").await;
    let spec = json!({"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}});
    server.post("/services/create", &spec).await.expect(201);
    stream.find("service", "create").await;
    let changed = json!({"Name": "web", "Mode": {"Replicated": {"Replicas": 4}},
        "TaskTemplate": {"ContainerSpec": {"Image": "nginx:2"}}});
    let version = server.get("/services/web").await.json()["Version"]["Index"].clone();
    server
        .post(&format!("/services/web/update?version={version}"), &changed)
        .await
        .expect(200);
    let event = stream.find("service", "update").await;
    assert_eq!(
        event["Actor"]["Attributes"],
        json!({"name": "web", "image.old": "nginx", "image.new": "nginx:2",
            "replicas.old": "1", "replicas.new": "4", "updatestate.new": "updating"})
    );
}

#[tokio::test]
async fn past_events_are_replayed_within_the_requested_range() {
    let server = Server::manager();
    for name in ["a", "b"] {
        server
            .post("/configs/create", &json!({"Name": name, "Data": "Yw=="}))
            .await
            .expect(201);
    }
    // `since=0` delivers past events first, then new ones.
    let mut live = EventStream::at(&server, "?since=0").await;
    let first = live.find("config", "create").await;
    let second = live.find("config", "create").await;
    assert_eq!(first["Actor"]["Attributes"]["name"], "a");
    assert_eq!(second["Actor"]["Attributes"]["name"], "b");

    let until = second["timeNano"].as_i64().unwrap();
    let until = format!("{}.{:09}", until / 1_000_000_000, until % 1_000_000_000);
    let query = format!("?until={until}&filters=%7B%22config%22%3A%5B%22b%22%5D%7D");
    let mut past = EventStream::at(&server, &query).await;
    assert_eq!(
        past.next().await.unwrap()["Actor"]["Attributes"]["name"],
        "b"
    );
    assert_eq!(past.next().await, None);
}

#[tokio::test]
async fn preexisting_objects_produce_no_events() {
    let recorded = Recorded::load("api-1.41");
    let control = FakeControl::outside();
    let server = Server::start(control, EngineAddress::Fake);
    // Simulate a starting manager, which goes from an empty state to one with old objects.
    let previous = FakeControl::manager(&recorded);
    previous.add_worker(NodeId::from_bits(5), "eco2");
    server.control.take_over(&previous);
    server
        .post("/configs/create", &json!({"Name": "c", "Data": "Yw=="}))
        .await
        .expect(201);
    let mut stream = EventStream::at(&server, "?since=0").await;
    let first = stream.next().await.unwrap();
    assert_eq!(first["Type"], "config", "{first}");
}

#[tokio::test]
async fn engine_events_are_merged_with_cluster_events() {
    let engine = FakeEngine::start().await;
    let recorded = Recorded::load("api-1.41");
    let server = Server::start(FakeControl::manager(&recorded), engine.address());
    let mut stream = EventStream::at(&server, "").await;
    let container = stream.find("container", "start").await;
    assert_eq!(container["scope"], "local");
    // The engine splits lines across chunks arbitrarily. Events of Docker's own swarm mode are
    // dropped.
    assert_eq!(stream.next().await.unwrap()["Action"], "die");
    server
        .post("/configs/create", &json!({"Name": "c", "Data": "Yw=="}))
        .await
        .expect(201);
    stream.find("config", "create").await;

    let only_ours = "?since=0&until=1&filters=%7B%22scope%22%3A%5B%22swarm%22%5D%7D";
    let mut swarm = EventStream::at(&server, only_ours).await;
    assert_eq!(swarm.next().await, None);
}

#[tokio::test]
async fn resuming_from_the_last_event_misses_none_on_any_node() {
    let cluster = Cluster::start().await;
    cluster.here.set_events(&[1, 3, 6]);
    cluster.there.set_events(&[2, 4, 5]);
    let filters = "filters=%7B%22type%22%3A%5B%22container%22%5D%7D";
    let mut seen = Vec::new();
    let mut since = 0;
    while seen.len() < 8 {
        let query = format!("?since={since}&{filters}");
        let mut stream = EventStream::at(&cluster.server, &query).await;
        for _ in 0..4 {
            since = stream.next().await.unwrap()["time"].as_i64().unwrap();
            seen.push(since);
        }
        if since == 4 {
            since = 3;
        }
    }
    assert_eq!(seen, [1, 2, 3, 4, 3, 4, 5, 6]);
    let request_log = cluster.there.request_log().join("\n");
    assert!(
        request_log.contains("io.swarmr.cluster"),
        "not only of tasks: {request_log}"
    );
}

#[tokio::test]
async fn task_events_are_sent_on_request() {
    let cluster = Cluster::start().await;
    let mut all = EventStream::at(&cluster.server, "?since=0&tasks=1").await;
    let task = all.find("task", "create").await;
    let attributes = &task["Actor"]["Attributes"];
    assert_eq!(attributes["com.docker.swarm.service.name"], "web");
    let mut running = task.clone();
    while running["Actor"]["Attributes"]["state.new"] != "running" {
        running = all.find("task", "update").await;
    }
    let until = running["timeNano"].as_i64().unwrap();
    assert!(until >= task["timeNano"].as_i64().unwrap());

    let until = format!("{}.{:09}", until / 1_000_000_000, until % 1_000_000_000);
    let query = format!("?until={until}&filters=%7B%22scope%22%3A%5B%22swarm%22%5D%7D");
    let mut docker = EventStream::at(&cluster.server, &query).await;
    while let Some(event) = docker.next().await {
        assert_ne!(
            event["Type"], "task",
            "Docker's clients do not support these events"
        );
    }
}

#[tokio::test]
async fn a_stream_that_drops_events_ends_with_an_error_and_a_cursor() {
    let server = Server::manager();
    let mut tasks = EventStream::at(&server, "?tasks=1").await;
    let mut docker = EventStream::at(&server, "").await;
    let created = server
        .post("/services/create", &service("web", "web:1"))
        .await;
    let id = created.expect(201).json()["ID"]
        .as_str()
        .unwrap()
        .parse()
        .unwrap();
    tasks.find("service", "create").await;
    // The test's runtime has one thread, so these all become one change.
    let node = Recorded::load("api-1.41").node;
    for slot in 1..=2100 {
        server
            .control
            .run_task(id, Slot::Replica(slot), node, TaskState::Running);
    }
    let last = tasks.find("error", "dropped").await;
    let cursor = last["Actor"]["Attributes"]["since"].as_str().unwrap();
    assert!(
        last["error"]
            .as_str()
            .unwrap()
            .ends_with(&format!("since={cursor}"))
    );
    let end = timeout(WAIT_LIMIT, tasks.body.frame()).await.unwrap();
    assert!(matches!(end, Some(Err(_))), "{end:?}");

    let resumed = server
        .get(&format!("/events?tasks=1&since={cursor}&until=0s"))
        .await;
    assert!(
        resumed
            .headers
            .contains_key("x-swarmr-events-dropped-until")
    );
    let lines = String::from_utf8_lossy(&resumed.body);
    assert_eq!(lines.matches(r#""Type":"task""#).count(), 2048);

    // A client that did not ask for task events has missed nothing.
    server
        .http_request("DELETE", "/services/web", "")
        .await
        .expect(200);
    for action in ["create", "remove"] {
        assert_eq!(docker.next().await.unwrap()["Action"], action);
    }
}
