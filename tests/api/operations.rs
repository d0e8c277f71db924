//! Idempotent writes, stale reads and the audit log.

use std::sync::atomic::Ordering;

use hyper::Request;
use serde_json::{Value, json};
use swarmr_io::engine_address::EngineAddress;
use swarmr_state::audit::file as audit;

use super::fake_control::FakeControl;
use super::harness::{Recorded, Server, TestResponse};

const KEY: &str = "8e03978e-40d5-43e8-bc93-6894a57f9324";

async fn request_with_key(
    server: &Server,
    method: &str,
    path: &str,
    key: &str,
    body: &Value,
) -> TestResponse {
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header("Idempotency-Key", key);
    server.http_request_with(request, &body.to_string()).await
}

fn config(name: &str) -> Value {
    json!({"Name": name, "Data": "YQ=="})
}

fn service(name: &str) -> Value {
    json!({"Name": name, "TaskTemplate": {"ContainerSpec": {"Image": "a"}}})
}

/// Starts a second manager of the same cluster, with a copy of the first one's state.
fn second_manager(server: &Server) -> Server {
    let control = FakeControl::outside();
    control.take_over(&server.control);
    Server::start(control, EngineAddress::Fake)
}

async fn get_operation(server: &Server, key: &str) -> Value {
    let path = format!("/swarmr/v1/operations/{key}");
    server.get(&path).await.expect(200).json()
}

#[tokio::test]
async fn same_idempotency_key_creates_one_object_and_repeats_the_response() {
    let first = Server::manager();
    for (path, body) in [
        ("/services/create", service("web")),
        ("/configs/create", config("settings")),
        ("/secrets/create", config("password")),
        (
            "/networks/create",
            json!({"Name": "app", "Driver": "overlay"}),
        ),
        ("/swarmr/v1/tokens", json!({"Role": "worker"})),
    ] {
        let created = request_with_key(&first, "POST", path, path, &body)
            .await
            .expect(201);
        assert_eq!(created.headers["x-swarmr-operation"], path);
        let second = second_manager(&first);
        let again = request_with_key(&second, "POST", path, path, &body)
            .await
            .expect(201);
        assert_eq!(again.json(), created.json(), "{path}");
        let other = json!({"Name": "other"});
        let refused = request_with_key(&second, "POST", path, path, &other).await;
        let refused = refused.expect(409);
        assert!(
            refused
                .message()
                .contains("already used for a different request")
        );
    }
    let state = first.control.state();
    assert_eq!(state.services().count(), 1);
    assert_eq!(state.tokens().len(), 1);
}

#[tokio::test]
async fn removal_can_be_retried_with_the_same_key() {
    let server = Server::manager();
    server
        .post("/services/create", &service("web"))
        .await
        .expect(201);
    for _ in 0..2 {
        request_with_key(&server, "DELETE", "/services/web", KEY, &Value::Null)
            .await
            .expect(200);
    }
    server
        .http_request("DELETE", "/services/web", "")
        .await
        .expect(404);
    let run = json!({"Name": "job", "Mode": {"ReplicatedJob": {}},
        "TaskTemplate": {"ContainerSpec": {"Image": "a"}}});
    server.post("/services/create", &run).await.expect(201);
    let no_body = Value::Null;
    let runs =
        [(); 2].map(|()| request_with_key(&server, "POST", "/services/job/run", "run", &no_body));
    let [first, again] = runs;
    let first = first.await.expect(201).json();
    assert!(first["Run"].is_u64(), "{first}");
    assert_eq!(again.await.expect(201).json(), first);
}

#[tokio::test]
async fn write_with_a_lost_response_can_be_queried_and_retried() {
    let server = Server::manager();
    let faults = &server.control.faults;
    faults.responses_lost.store(true, Ordering::Relaxed);
    let lost = request_with_key(&server, "POST", "/configs/create", KEY, &config("settings")).await;
    let lost = lost.expect(500).json();
    assert_eq!(lost["operation"], KEY);
    let message = lost["message"].as_str().unwrap();
    assert!(message.contains(&format!("swarmr op {KEY}")), "{message}");
    // A write without an idempotency key still gets an operation ID.
    let unnamed = server.post("/configs/create", &config("other")).await;
    let id = unnamed.headers["x-swarmr-operation"].to_str().unwrap();
    assert_eq!(unnamed.json()["operation"], id);
    faults.responses_lost.store(false, Ordering::Relaxed);

    let done = get_operation(&server, KEY).await;
    assert_eq!(done["Outcome"], "done", "{done}");
    assert_eq!(done["Record"]["Name"], "settings");
    assert_eq!(get_operation(&server, id).await["Record"]["Name"], "other");
    let again =
        request_with_key(&server, "POST", "/configs/create", KEY, &config("settings")).await;
    assert_eq!(again.expect(201).json()["ID"], done["Record"]["ID"]);

    let taken = server.post("/configs/create", &config("other")).await;
    let id = taken.headers["x-swarmr-operation"].to_str().unwrap();
    let refused = get_operation(&server, id).await;
    assert_eq!(refused["Outcome"], "refused");
    let why = refused["Message"].as_str().unwrap();
    assert!(why.contains("already exists"), "{why}");
    assert_eq!(
        get_operation(&server, "never").await["Outcome"],
        "never-taken"
    );
}

#[tokio::test]
async fn invalid_idempotency_key_is_rejected() {
    let server = Server::manager();
    let long = "x".repeat(200);
    let response = request_with_key(&server, "POST", "/configs/create", &long, &config("a")).await;
    assert!(response.expect(400).message().contains("Idempotency-Key"));
    assert_eq!(server.control.state().configs().count(), 0);
}

#[tokio::test]
async fn without_a_quorum_a_manager_serves_stale_reads_on_request() {
    let server = Server::manager();
    server
        .post("/services/create", &service("web"))
        .await
        .expect(201);
    let no_quorum = &server.control.faults.no_quorum;
    no_quorum.store(true, Ordering::Relaxed);
    server.get("/services").await.expect(503);
    let stale = server.get("/services?stale=true").await.expect(200);
    assert_eq!(stale.json()[0]["Spec"]["Name"], "web");
    assert_eq!(stale.headers["x-swarmr-age"], "12.000");
    assert_eq!(stale.headers["x-swarmr-behind"], "3");
    let request = Request::builder()
        .uri("/services/web")
        .header("x-swarmr-stale", "true");
    server.http_request_with(request, "").await.expect(200);
    server.get("/services?stale=maybe").await.expect(400);
    let body = service("b");
    let write = server.post("/services/create?stale=true", &body);
    write.await.expect(503);
}

#[tokio::test]
async fn audit_log_tampering_is_detected() {
    let server = Server::manager();
    for name in ["a1", "a2", "a3"] {
        let body = config(name);
        let created = server.post("/configs/create", &body);
        created.await.expect(201);
    }
    let check = async || {
        let checked = server.get("/swarmr/v1/audit/check").await;
        checked.expect(200).json()
    };
    let state = server.control.state();
    let lines: Vec<String> = state
        .trail()
        .entries()
        .map(|entry| audit::line(entry))
        .collect();
    let write = |text: String| *server.control.written_trail.lock().unwrap() = text;
    write(lines.join("\n"));
    let intact = check().await;
    assert_eq!(intact["Problems"], json!([]));
    assert_eq!((&intact["First"], &intact["Last"]), (&json!(1), &json!(3)));

    write(lines.join("\n").replace("\"a2\"", "\"b2\""));
    let changed = check().await;
    assert_eq!(changed["Problems"], json!(["record 2 was modified"]));
    write([&*lines[0], &*lines[2]].join("\n"));
    assert_eq!(check().await["Problems"], json!(["record 2 is missing"]));
}

#[tokio::test]
async fn audit_records_are_filtered_by_time_and_count() {
    let server = Server::start(
        FakeControl::manager(&Recorded::load("api-1.41")),
        EngineAddress::Fake,
    );
    for name in ["a1", "a2", "a3"] {
        let body = config(name);
        let created = server.post("/configs/create", &body);
        created.await.expect(201);
    }
    let names = async |query: &str| -> Vec<Value> {
        let path = format!("/swarmr/v1/audit?{query}");
        let records = server.get(&path).await.expect(200).json();
        let records = records.as_array().unwrap();
        records
            .iter()
            .map(|record| record["Name"].clone())
            .collect()
    };
    assert_eq!(names("limit=2").await, ["a2", "a3"]);
    assert_eq!(names("since=1h").await, ["a1", "a2", "a3"]);
    assert_eq!(names("until=1h").await, [""; 0]);
    assert_eq!(names("by=nobody").await, [""; 0]);
    server.get("/swarmr/v1/audit?limit=few").await.expect(400);
}
