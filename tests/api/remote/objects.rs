//! The matrix of operation by role by object. The engine is a mock that connects to nothing, and
//! responds with 404 to requests that it does not implement.

use std::sync::atomic::Ordering;

use serde_json::{Value, json};
use swarmr_state::Op;
use swarmr_state::command::ServiceChange;

use super::RemoteManager;
use super::roles::{OK, http_request};

const ROLES: [&str; 3] = ["viewer", "operator", "admin"];
const LOGS: &str = "tcp://logs.example:514";

async fn start() -> RemoteManager {
    let cluster = RemoteManager::start().await;
    cluster.server.control.raise_level();
    cluster
}

/// Returns a spec with a setting of this kind, and with an image and a volume of the service's name.
fn service(name: &str, kind: &str) -> Value {
    let mount = json!({"Type": "volume", "Source": name, "Target": "/data"});
    let mut spec = json!({"Name": name, "Swarmr": {},
        "TaskTemplate": {"ContainerSpec": {"Image": format!("{name}:1"), "Mounts": [mount]}}});
    let task = &mut spec["TaskTemplate"];
    let bind = |source: &str| json!({"Type": "bind", "Source": source, "Target": "/host"});
    let logs = |address: &str| json!({"Name": "syslog", "Options": {"syslog-address": address}});
    let mounts = task["ContainerSpec"]["Mounts"].as_array_mut().unwrap();
    match kind {
        "plain" => {}
        "allowed-mount" => mounts.push(bind("/mnt/shared")),
        "host-mount" => mounts.push(bind("/etc")),
        "allowed-logs" => task["LogDriver"] = logs(LOGS),
        "other-logs" => task["LogDriver"] = logs("tcp://other.example:514"),
        "privileged" => spec["Swarmr"]["HostConfig"] = json!({"Privileged": true}),
        "cgroupns" => spec["Swarmr"]["HostConfig"] = json!({"CgroupnsMode": "host"}),
        other => panic!("{other}"),
    }
    spec
}

fn version(cluster: &RemoteManager, name: &str) -> u64 {
    let state = cluster.server.control.state();
    state.find_service(name).unwrap().meta.version
}

/// Returns an admin's update of a service to a spec of this kind.
fn update(cluster: &RemoteManager, name: &str, kind: &str) -> Op {
    let spec = serde_json::from_value(service(name, kind)).unwrap();
    Op::UpdateService {
        id: cluster
            .server
            .control
            .state()
            .find_service(name)
            .unwrap()
            .id,
        version: version(cluster, name),
        change: Box::new(ServiceChange::Spec(spec)),
        login: None,
    }
}

async fn allow_logs(cluster: &RemoteManager) {
    let swarm = cluster.server.get("/swarm").await.expect(200).json();
    let mut spec = swarm["Spec"].clone();
    spec["Swarmr"]["OperatorLogDestinations"] = json!([LOGS]);
    let path = format!("/swarm/update?version={}", swarm["Version"]["Index"]);
    cluster.server.post(&path, &spec).await.expect(200);
}

/// The requests about a service `NAME` with one revision and a running task, and their status for a
/// caller who is authorized. Updates send a spec of the same kind, or a plain one.
const ON_SERVICE: [(&str, &str, &str, u16); 23] = [
    ("POST", "/services/NAME/update?version=VERSION", "same", OK),
    ("POST", "/services/NAME/update?version=VERSION", "plain", OK),
    (
        "POST",
        "/services/NAME/update?version=VERSION&rollback=previous",
        "",
        400,
    ),
    ("POST", "/services/NAME/run", "", 400),
    ("DELETE", "/services/NAME", "", OK),
    ("POST", "/swarmr/v1/services/NAME/restart", "", OK),
    ("POST", "/swarmr/v1/services/NAME/stop", "", OK),
    ("POST", "/swarmr/v1/services/NAME/start", "", OK),
    ("POST", "/swarmr/v1/services/NAME/pause", "", 409),
    ("POST", "/swarmr/v1/services/NAME/resume", "", 409),
    ("POST", "/swarmr/v1/services/NAME/promote", "", 409),
    (
        "POST",
        "/swarmr/v1/services/NAME/rollback?revision=1",
        "",
        409,
    ),
    ("DELETE", "/swarmr/v1/volumes/NAME", "", 409),
    ("POST", "/swarmr/v1/volumes/NAME/bind?node=eco1", "", OK),
    ("POST", "/swarmr/v1/volumes/NAME/cancel-move", "", 409),
    ("POST", "/swarmr/v1/volumes/NAME/restore?node=eco1", "", 503),
    (
        "POST",
        "/swarmr/v1/volumes/NAME/backup?node=eco1&pause=1",
        "",
        503,
    ),
    ("DELETE", "/volumes/NAME", "", 404),
    ("POST", "/images/mine/tag?repo=NAME&tag=1", "", 404),
    ("DELETE", "/images/NAME:1", "", 404),
    ("DELETE", "/swarmr/v1/images/NAME:1", "", 404),
    ("POST", "/containers/CONTAINER/kill", "", 404),
    ("POST", "/containers/CONTAINER/exec", "exec", OK),
];

#[tokio::test]
async fn operators_act_only_on_services_that_they_could_create() {
    let mut mismatches = Vec::new();
    for (kind, is_for_operators) in [
        ("plain", true),
        ("allowed-mount", true),
        ("allowed-logs", true),
        ("privileged", false),
        ("host-mount", false),
        ("cgroupns", false),
        ("other-logs", false),
    ] {
        let cluster = start().await;
        allow_logs(&cluster).await;
        let paths = &cluster.server.control.paths;
        let existing = vec!["/etc".to_owned(), "/mnt/shared".to_owned()];
        paths
            .lock()
            .unwrap()
            .insert(cluster.recorded.node, existing);
        for (role, is_allowed) in ROLES.into_iter().zip([false, is_for_operators, true]) {
            let client = cluster.client(role).await;
            let mut check = |request: &str, got: (u16, String), allowed: u16| {
                let expected = if is_allowed { allowed } else { 403 };
                if got.0 != expected {
                    mismatches.push(format!("{role}, {kind}: {request}: {expected} != {got:?}"));
                }
            };
            let created =
                http_request(&client, "POST", "/services/create", &service(role, kind)).await;
            check("create", created, OK);
            for (number, (method, path, body, status)) in ON_SERVICE.into_iter().enumerate() {
                let name = format!("{role}-{number}");
                let container = cluster.service(&service(&name, kind)).await;
                let path = path
                    .replace("NAME", &name)
                    .replace("CONTAINER", &container)
                    .replace("VERSION", &version(&cluster, &name).to_string());
                let body = match body {
                    "" => Value::Null,
                    "exec" => json!({"Cmd": ["sh"]}),
                    "same" => service(&name, kind),
                    other => service(&name, other),
                };
                check(
                    &path,
                    http_request(&client, method, &path, &body).await,
                    status,
                );
            }
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

#[tokio::test]
async fn denied_requests_never_reach_the_engine() {
    let cluster = start().await;
    allow_logs(&cluster).await;
    let logs = |address: &str| json!({"LogConfig": {"Type": "syslog", "Config": {"syslog-address": address}}});
    let run = |config: Value, statuses| {
        let body = json!({"Image": "a", "HostConfig": config});
        ("POST", "/containers/create", body, statuses)
    };
    let bare = |method, path, statuses| (method, path, Value::Null, statuses);
    let requests = [
        run(json!({"CgroupnsMode": "private"}), [403, 404, 404]),
        run(json!({"CgroupnsMode": "host"}), [403, 403, 404]),
        run(json!({"Binds": ["data:/data"]}), [403, 404, 404]),
        run(json!({"Binds": ["host-etc:/data"]}), [403, 403, 404]),
        run(logs(LOGS), [403, 404, 404]),
        run(logs("tcp://other.example:514"), [403, 403, 404]),
        bare("DELETE", "/volumes/host-etc", [403, 403, 404]),
        bare("POST", "/images/create?fromSrc=-&repo=a", [403, 404, 404]),
        bare("POST", "/images/create?fromImage=a", [403, 404, 404]),
        bare(
            "POST",
            "/images/create?fromSrc=http://files.example/a.tar",
            [403, 403, 404],
        ),
        bare(
            "POST",
            "/images/create?fromSrc=files.example/a.tar",
            [403, 403, 404],
        ),
        bare(
            "POST",
            "/images/create?fromSrc=-&fromSrc=files.example",
            [403, 403, 404],
        ),
        bare(
            "POST",
            "/images/create?tag=a;fromSrc=files.example",
            [403, 400, 404],
        ),
        bare("POST", "/images/a/tag?repo=b&repo=c", [403, 400, 404]),
        bare("GET", "/distribution/reg.example/a:1/json", [403, OK, OK]),
        bare("GET", "/images/search?term=reg.example/a", [403, 404, 404]),
        bare("GET", "/containers/a/top?ps_args=aux", [404, 404, 404]),
        bare("GET", "/containers/a/top?ps_args=auxe", [403, 404, 404]),
    ];
    for (rank, role) in ROLES.into_iter().enumerate() {
        let client = cluster.client(role).await;
        for (method, path, body, statuses) in &requests {
            let before = cluster.engine.request_log().len();
            let (status, message) = http_request(&client, method, path, body).await;
            assert_eq!(status, statuses[rank], "{role}: {path} {body}: {message}");
            let request_log = cluster.engine.request_log().split_off(before);
            let route = path.split(['?', ':']).next().unwrap();
            let is_this_request = |line: &String| line.starts_with(method) && line.contains(route);
            let is_forwarded = request_log.iter().any(is_this_request);
            assert_eq!(
                is_forwarded,
                matches!(status, OK | 404),
                "{role}: {path}: {request_log:?}"
            );
        }
    }
}

#[tokio::test]
async fn operators_name_images_with_encoded_slashes() {
    let cluster = start().await;
    let operator = cluster.client("operator").await;
    for (method, path, expected) in [
        ("GET", "/distribution/reg.example%2Fa%3A1/json", OK),
        ("GET", "/distribution/..%2Finfo/json", 400),
        ("DELETE", "/swarmr/v1/images/reg.example%2Fa%3A1", 404),
    ] {
        let (status, message) = http_request(&operator, method, path, &Value::Null).await;
        assert_eq!(status, expected, "{path}: {message}");
    }
}

#[tokio::test]
async fn only_admins_change_what_selects_managers_or_remove_node_local_networks() {
    let cluster = start().await;
    let network = json!({"Name": "lan", "Driver": "macvlan", "Scope": "swarm"});
    cluster
        .server
        .post("/networks/create", &network)
        .await
        .expect(201);
    let node = cluster.recorded.node;
    for (role, [ordinary, reserved]) in ROLES.into_iter().zip([[403, 403], [OK, 403], [OK, OK]]) {
        let client = cluster.client(role).await;
        for (label, expected) in [("disk", ordinary), ("swarmr.manager", reserved)] {
            let version = cluster
                .server
                .control
                .state()
                .node(node)
                .unwrap()
                .meta
                .version;
            let path = format!("/nodes/{node}/update?version={version}");
            let spec =
                json!({"Role": "manager", "Availability": "active", "Labels": {label: "never"}});
            let (status, message) = http_request(&client, "POST", &path, &spec).await;
            assert_eq!(status, expected, "{role}: {label}: {message}");
        }
        let (status, message) =
            http_request(&client, "DELETE", "/networks/lan", &Value::Null).await;
        assert_eq!(status, reserved, "{role}: {message}");
    }
}

#[tokio::test]
async fn a_lagging_manager_authorizes_against_the_current_state() {
    let cluster = start().await;
    let control = &cluster.server.control;
    let operator = cluster.client("operator").await;
    let container = cluster.service(&service("web", "plain")).await;
    *control.faults.stale_state.lock().unwrap() = Some(control.state());
    control.apply(update(&cluster, "web", "privileged"));
    for path in [
        "/swarmr/v1/services/web/stop".to_owned(),
        format!("/containers/{container}/kill"),
    ] {
        let (status, message) = http_request(&operator, "POST", &path, &Value::Null).await;
        assert_eq!(status, 403, "{path}: {message}");
    }
}

#[tokio::test]
async fn an_operation_is_authorized_again_after_a_concurrent_update() {
    let cluster = start().await;
    let control = &cluster.server.control;
    let operator = cluster.client("operator").await;
    for (kind, expected) in [("allowed-mount", OK), ("privileged", 403)] {
        cluster.service(&service(kind, "plain")).await;
        *control.faults.concurrent_write.lock().unwrap() = Some(update(&cluster, kind, kind));
        let path = format!("/services/{kind}");
        let (status, message) = http_request(&operator, "DELETE", &path, &Value::Null).await;
        assert_eq!(status, expected, "{kind}: {message}");
        assert_eq!(control.state().find_service(kind).is_ok(), expected == 403);
    }
}

#[tokio::test]
async fn an_update_cannot_name_the_version_of_a_later_write() {
    let cluster = start().await;
    let control = &cluster.server.control;
    let operator = cluster.client("operator").await;
    cluster.service(&service("web", "plain")).await;
    *control.faults.concurrent_write.lock().unwrap() = Some(update(&cluster, "web", "privileged"));
    let path = format!(
        "/services/web/update?version={}",
        control.state().index() + 1
    );
    let (status, message) = http_request(&operator, "POST", &path, &service("web", "plain")).await;
    assert_eq!(status, 409, "{message}");
}

#[tokio::test]
async fn without_a_quorum_no_allow_list_applies_to_containers() {
    let cluster = start().await;
    let operator = cluster.client("operator").await;
    let mut containers = Vec::new();
    for (kind, expected) in [("plain", OK), ("allowed-mount", 503), ("privileged", 403)] {
        containers.push((cluster.service(&service(kind, kind)).await, expected));
    }
    let faults = &cluster.server.control.faults;
    faults.no_quorum.store(true, Ordering::Relaxed);
    for (container, expected) in containers {
        let path = format!("/containers/{container}/exec");
        let (status, message) =
            http_request(&operator, "POST", &path, &json!({"Cmd": ["sh"]})).await;
        assert_eq!(status, expected, "{message}");
    }
}
