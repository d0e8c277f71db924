//! swarmr's own service endpoints: rollout control, stop and start, and revisions.

use serde_json::{Value, json};
use swarmr_spec::NodeId;
use swarmr_state::objects::service::{Hold, Rollout};
use swarmr_state::{Change, Op};

use super::harness::{Recorded, Server};

fn web(image: &str) -> Value {
    json!({
        "Name": "web",
        "TaskTemplate": {"ContainerSpec": {"Image": image}},
        "Mode": {"Replicated": {"Replicas": 3}},
        "Swarmr": {
            "Update": {"Steps": ["10%", "2:5m"], "ProgressDeadline": 60_000_000_000_i64},
            "Restart": {"Backoff": 3, "MaxDelay": 60_000_000_000_i64},
            "RevisionsLimit": 5
        }
    })
}

async fn update(server: &Server, spec: &Value) {
    let service = server.get("/services/web").await.expect(200).json();
    let version = &service["Version"]["Index"];
    server
        .post(&format!("/services/web/update?version={version}"), spec)
        .await
        .expect(200);
}

async fn post_action(server: &Server, action: &str, status: u16) -> String {
    let response = server
        .http_request("POST", &format!("/swarmr/v1/services/web/{action}"), "")
        .await
        .expect(status);
    if status == 200 {
        String::new()
    } else {
        response.message()
    }
}

/// Modifies the rollout as the leader would.
fn edit_rollout(server: &Server, change: impl FnOnce(&mut Rollout)) {
    let state = server.control.state();
    let service = state.find_service("web").unwrap();
    let mut rollout = service.rollout.clone().unwrap();
    change(&mut rollout);
    server.control.apply(Op::Plan(vec![Change::SetRollout {
        service: service.id,
        spec_version: service.spec_version,
        rollout: Box::new(rollout),
    }]));
}

#[tokio::test]
async fn waiting_step_appears_paused_to_docker_and_resumes_when_promoted() {
    let server = Server::manager();
    server
        .post("/services/create", &web("web:1"))
        .await
        .expect(201);
    let output = post_action(&server, "promote", 409).await;
    assert!(output.contains("does not wait for a promotion"), "{output}");
    update(&server, &web("web:2")).await;
    edit_rollout(&server, |rollout| rollout.hold = Some(Hold::Promotion));
    let service = server.get("/services/web").await.expect(200).json();
    assert_eq!(service["UpdateStatus"]["State"], "paused");
    assert_eq!(service["Swarmr"], json!({"Hold": "promotion"}));
    assert_eq!(
        service["Spec"]["Swarmr"]["Update"]["Steps"],
        json!(["10%", "2:5m"])
    );
    post_action(&server, "promote", 200).await;
    let service = server.get("/services/web").await.expect(200).json();
    assert_eq!(service["UpdateStatus"]["State"], "updating");
    assert_eq!(service.get("Swarmr"), None);
    let state = server.control.state();
    let rollout = state.find_service("web").unwrap().rollout.clone().unwrap();
    assert_eq!(rollout.step, 1);
    edit_rollout(&server, |rollout| rollout.hold = Some(Hold::Promotion));
    post_action(&server, "promote?full=true", 200).await;
    let state = server.control.state();
    let rollout = state.find_service("web").unwrap().rollout.clone().unwrap();
    assert_eq!(rollout.step, u64::MAX);
}

#[tokio::test]
async fn updates_are_paused_and_resumed() {
    let server = Server::manager();
    server
        .post("/services/create", &web("web:1"))
        .await
        .expect(201);
    let output = post_action(&server, "pause", 409).await;
    assert!(output.contains("no update is in progress"), "{output}");
    update(&server, &web("web:2")).await;
    for _ in 0..2 {
        post_action(&server, "pause", 200).await;
    }
    let service = server.get("/services/web").await.expect(200).json();
    assert_eq!(service["UpdateStatus"]["State"], "paused");
    assert_eq!(
        service["UpdateStatus"]["Message"],
        "update paused by the user"
    );
    assert_eq!(service["Swarmr"], json!({"Hold": "user"}));
    let status = server.get("/swarmr/v1/status").await.expect(200).json();
    let problems = status["problems"].to_string();
    assert!(problems.contains("swarmr service resume web"), "{problems}");
    for _ in 0..2 {
        post_action(&server, "resume", 200).await;
    }
    let service = server.get("/services/web").await.expect(200).json();
    assert_eq!(service["UpdateStatus"]["State"], "updating");
    assert_eq!(post_action(&server, "explode", 404).await, "page not found");
}

#[tokio::test]
async fn revisions_are_listed_inspected_and_restored() {
    let server = Server::manager();
    server
        .post("/services/create", &web("web:1"))
        .await
        .expect(201);
    update(&server, &web("web:2")).await;
    let mut scaled = web("web:2");
    scaled["Mode"]["Replicated"]["Replicas"] = json!(7);
    update(&server, &scaled).await;
    let list = server
        .get("/swarmr/v1/services/web/revisions")
        .await
        .expect(200)
        .json();
    assert_eq!(list.as_array().unwrap().len(), 2);
    assert_eq!(list[0]["Revision"], 2);
    assert_eq!(list[0]["Cause"], "updated");
    assert_eq!(list[0]["Current"], true);
    let changes = json!(["image web:1 to web:2", "replicas 3 to 7"]);
    assert_eq!(list[0]["Changes"], changes);
    assert_eq!(list[1]["Current"], false);
    let first = server
        .get("/swarmr/v1/services/web/revisions/1")
        .await
        .expect(200)
        .json();
    let image = "/Spec/TaskTemplate/ContainerSpec/Image";
    assert_eq!(first.pointer(image).unwrap(), "web:1");
    post_action(&server, "rollback?revision=1", 200).await;
    let service = server.get("/services/web").await.expect(200).json();
    assert_eq!(service.pointer(image).unwrap(), "web:1");
    assert_eq!(service["Spec"]["Mode"]["Replicated"]["Replicas"], 7);
    assert_eq!(service["UpdateStatus"]["State"], "rollback_started");
    let list = server
        .get("/swarmr/v1/services/web/revisions")
        .await
        .expect(200)
        .json();
    assert_eq!(list[0]["Cause"], "rolled back to 1");
    for (path, status, expected_text) in [
        ("rollback?revision=9", 404, "no revision 9"),
        ("rollback?revision=x", 400, "expected a number"),
        ("rollback", 400, "expected a number"),
        ("rollback?revision=3", 409, "revision 3 already"),
    ] {
        let output = post_action(&server, path, status).await;
        assert!(output.contains(expected_text), "{path}: {output}");
    }
    server
        .get("/swarmr/v1/services/web/revisions/9")
        .await
        .expect(404);
}

#[tokio::test]
async fn services_are_stopped_started_and_restarted() {
    let server = Server::manager();
    let local_node: NodeId = Recorded::load("api-1.41").node;
    server
        .post("/services/create", &web("web:1"))
        .await
        .expect(201);
    let id = server.control.state().find_service("web").unwrap().id;
    let slot = swarmr_state::objects::task::Slot::Replica(1);
    let running = swarmr_state::objects::task::TaskState::Running;
    server.control.run_task(id, slot, local_node, running);
    for _ in 0..2 {
        post_action(&server, "stop", 200).await;
    }
    let services = server.get("/services?status=true").await.expect(200).json();
    assert_eq!(services[0]["Swarmr"], json!({"Stopped": true}));
    assert_eq!(services[0]["ServiceStatus"]["DesiredTasks"], 3);
    let output = post_action(&server, "restart", 409).await;
    assert!(output.contains("swarmr service start"), "{output}");
    post_action(&server, "start", 200).await;
    let before = server.get("/services/web").await.expect(200).json();
    assert_eq!(before.get("Swarmr"), None);
    post_action(&server, "restart", 200).await;
    let after = server.get("/services/web").await.expect(200).json();
    assert_eq!(after["UpdateStatus"]["Message"], "restart in progress");
    assert_eq!(after["Spec"], before["Spec"]);
    assert_eq!(after.get("PreviousSpec"), None);
    let revisions = server
        .get("/swarmr/v1/services/web/revisions")
        .await
        .expect(200)
        .json();
    assert_eq!(revisions.as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn invalid_settings_are_rejected_with_advice() {
    let server = Server::manager();
    for (pointer, value, expected_text) in [
        (
            "/Swarmr/Update/Steps",
            json!(["50%", "10%"]),
            "each step must cover more",
        ),
        (
            "/Swarmr/Update/Steps",
            json!(["0%"]),
            "a percentage or number of tasks",
        ),
        ("/Swarmr/Update/ProgressDeadline", json!(-1), "0 or more"),
        (
            "/Swarmr/Restart/Backoff",
            json!(0.5),
            "a factor from 1 to 100",
        ),
        (
            "/Swarmr/Restart/MaxDelay",
            json!(1),
            "must be at least the restart delay of 5s",
        ),
        ("/Swarmr/RevisionsLimit", json!(0), "1 to 100 revisions"),
    ] {
        let mut spec = web("web:1");
        *spec.pointer_mut(pointer).unwrap() = value;
        let response = server.post("/services/create", &spec).await.expect(400);
        let output = response.message();
        assert!(output.contains(expected_text), "{pointer}: {output}");
    }
    let mut unknown = web("web:1");
    unknown["Swarmr"]["Update"]["Canary"] = json!(true);
    let response = server.post("/services/create", &unknown).await.expect(400);
    assert!(response.message().contains("Swarmr.Update.Canary"));
}
