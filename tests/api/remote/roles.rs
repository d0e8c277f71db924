//! The permissions of each role, and their audit records.

use std::sync::atomic::Ordering;
use std::time::Duration;

use hyper::Method;
use serde_json::{Value, json};
use swarmr_api_types::route::endpoint::rules;
use swarmr_client::Client;
use swarmr_docker_api::EngineProxy;
use swarmr_spec::NodeId;
use swarmr_spec::remote::ClientRole;
use swarmr_state::objects::task::{Slot, TaskState};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::{HOST, RemoteManager, container, refused};
use crate::api::fake_engine::FakeEngine;
use crate::api::harness::WAIT_LIMIT;

const REMOTE_NODE: NodeId = NodeId::from_bits(77);

/// The status that `refused` returns for a success, because the client does not expose 2xx codes.
pub(super) const OK: u16 = 0;

pub(super) async fn http_request(
    client: &Client,
    method: &str,
    path: &str,
    body: &Value,
) -> (u16, String) {
    match method {
        "GET" => refused(client.get_bytes(path).await),
        "POST" => refused(client.post_bytes(path, body).await),
        "DELETE" => refused(client.delete(path).await),
        other => panic!("{other}"),
    }
}

#[tokio::test]
async fn each_role_has_its_intended_permissions() {
    let remote = RemoteManager::start().await;
    remote.server.control.raise_level();
    let service = |name: &str, own: Value| json!({"Name": name, "TaskTemplate": {"ContainerSpec": {"Image": "a"}}, "Swarmr": own});
    let plain = remote.service(&service("plain", json!({}))).await;
    let root = json!({"HostConfig": {"Privileged": true}});
    let privileged = remote.service(&service("root", root.clone())).await;
    remote.engine.add_container("abcd", 1, &json!({}));
    let version = |name: &str| {
        let state = remote.server.control.state();
        state.find_service(name).unwrap().meta.version
    };
    let exec = json!({"Cmd": ["sh"]});
    let node = format!("/nodes/{}/update?version=0", remote.recorded.node);
    let demoted = json!({"Role": "worker", "Availability": "active"});
    let no_body = Value::Null;
    // The statuses for a viewer, an operator and an admin, in that order and on one cluster. The fake
    // engine responds with 404 to requests that it does not implement.
    let requests = [
        ("GET", "/services".to_owned(), no_body.clone(), [OK, OK, OK]),
        (
            "GET",
            "/containers/json".to_owned(),
            no_body.clone(),
            [OK, OK, OK],
        ),
        ("GET", "/secrets".to_owned(), no_body.clone(), [OK, OK, OK]),
        (
            "GET",
            "/swarm/unlockkey".to_owned(),
            no_body.clone(),
            [403, 403, OK],
        ),
        (
            "GET",
            "/swarmr/v1/clients".to_owned(),
            no_body.clone(),
            [403, 403, OK],
        ),
        (
            "GET",
            "/swarmr/v1/routes".to_owned(),
            no_body.clone(),
            [OK, OK, OK],
        ),
        (
            "POST",
            "/swarmr/v1/routes/none.test/renew".to_owned(),
            no_body.clone(),
            [403, 403, 404],
        ),
        (
            "GET",
            "/swarmr/v1/oidc".to_owned(),
            no_body.clone(),
            [403, 403, 404],
        ),
        (
            "DELETE",
            "/swarmr/v1/oidc".to_owned(),
            no_body.clone(),
            [403, 403, 404],
        ),
        (
            "GET",
            "/swarmr/v1/users".to_owned(),
            no_body.clone(),
            [403, 403, OK],
        ),
        (
            "POST",
            "/swarmr/v1/users/create".to_owned(),
            json!({"Name": "alice", "Role": "viewer", "Password": "correct horse"}),
            [403, 403, OK],
        ),
        (
            "POST",
            "/swarmr/v1/users/alice/update".to_owned(),
            json!({"Role": "admin"}),
            [403, 403, OK],
        ),
        (
            "DELETE",
            "/swarmr/v1/users/alice".to_owned(),
            no_body.clone(),
            [403, 403, OK],
        ),
        (
            "POST",
            "/services/create".to_owned(),
            service(
                "routed",
                json!({"Routes": [{"Host": "shop.test", "Port": 80}]}),
            ),
            [403, OK, 409],
        ),
        (
            "GET",
            format!("/containers/{plain}/archive?path=/"),
            no_body.clone(),
            [403, 404, 404],
        ),
        (
            "POST",
            "/services/create".to_owned(),
            service("made", json!({})),
            [403, OK, OK],
        ),
        (
            "POST",
            "/services/create".to_owned(),
            service("rooted", root.clone()),
            [403, 403, OK],
        ),
        (
            "POST",
            format!("/services/plain/update?version={}", version("plain")),
            service("plain", root),
            [403, 403, OK],
        ),
        // Fields that the client omits are kept, so the service would still be privileged.
        (
            "POST",
            format!("/services/root/update?version={}", version("root")),
            json!({"Name": "root", "TaskTemplate": {"ContainerSpec": {"Image": "mine"}}}),
            [403, 403, OK],
        ),
        (
            "POST",
            "/configs/create".to_owned(),
            json!({"Name": "made", "Data": "YQ=="}),
            [403, OK, 409],
        ),
        (
            "POST",
            "/networks/create".to_owned(),
            json!({"Name": "made", "Driver": "overlay"}),
            [403, OK, 409],
        ),
        (
            "POST",
            "/networks/create".to_owned(),
            json!({"Name": "own", "Driver": "macvlan"}),
            [403, 403, OK],
        ),
        ("POST", node, demoted, [403, 403, 409]),
        (
            "POST",
            format!("/containers/{plain}/exec"),
            exec.clone(),
            [403, OK, OK],
        ),
        (
            "POST",
            format!("/containers/{plain}/exec"),
            json!({"Cmd": ["sh"], "Privileged": true}),
            [403, 403, OK],
        ),
        (
            "POST",
            format!("/containers/{privileged}/exec"),
            exec.clone(),
            [403, 403, OK],
        ),
        (
            "POST",
            "/containers/abcd/exec".to_owned(),
            exec,
            [403, 403, OK],
        ),
        (
            "POST",
            "/containers/create".to_owned(),
            json!({"Image": "a"}),
            [403, 404, 404],
        ),
        (
            "POST",
            "/containers/create".to_owned(),
            json!({"Image": "a", "HostConfig": {"Binds": ["/:/host"]}}),
            [403, 403, 404],
        ),
        (
            "POST",
            "/containers/create".to_owned(),
            json!({"Image": "a", "hostconfig": {"privileged": true}}),
            [403, 403, 404],
        ),
        (
            "POST",
            "/volumes/create".to_owned(),
            json!({"DriverOpts": {"device": "/"}}),
            [403, 403, 404],
        ),
        ("POST", "/build".to_owned(), no_body.clone(), [403, 403, OK]),
        (
            "POST",
            "/plugins/pull".to_owned(),
            no_body.clone(),
            [403, 403, 404],
        ),
        (
            "POST",
            "/session".to_owned(),
            no_body.clone(),
            [403, 403, 404],
        ),
        (
            "DELETE",
            "/services/made".to_owned(),
            no_body,
            [403, OK, OK],
        ),
    ];
    let mut mismatches = Vec::new();
    for (rank, role) in ["viewer", "operator", "admin"].into_iter().enumerate() {
        let client = remote.client(role).await;
        for (method, path, body, statuses) in &requests {
            let (status, message) = http_request(&client, method, path, body).await;
            let expected = statuses[rank];
            let names_roles = message.contains(&format!("the-{role} has the role {role}"))
                && message.contains("needs the role");
            if status != expected || (status == 403 && !names_roles) {
                mismatches.push(format!(
                    "{role}: {method} {path} {body}: expected {expected}, got {status} {message}"
                ));
            }
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

#[tokio::test]
async fn every_request_requires_the_role_in_the_table() {
    let remote = RemoteManager::start().await;
    for role in [ClientRole::Viewer, ClientRole::Operator] {
        let client = remote.client(&role.to_string()).await;
        for (method, path, required_role, _) in rules().filter(|rule| rule.2 > role) {
            let path = path.replace("{..}", "a/b").replace("{}", "a");
            let (status, message) = match *method {
                "HEAD" => refused(client.head(&path).await),
                "PUT" => {
                    let no_body = futures::stream::empty();
                    refused(client.send_tar(Method::PUT, &path, no_body).await)
                }
                method => http_request(&client, method, &path, &Value::Null).await,
            };
            assert_eq!(status, 403, "{role}: {method} {path}: {message}");
            let names_role = message.contains(&format!("needs the role {required_role}"));
            assert!(
                names_role || *method == "HEAD",
                "{method} {path}: {message}"
            );
        }
    }
}

#[tokio::test]
async fn only_admins_prune_the_networks_of_a_nodes_engine() {
    let remote = RemoteManager::start().await;
    for (role, removes) in [("operator", false), ("admin", true)] {
        let client = remote.client(role).await;
        client.post_empty("/networks/prune").await.unwrap();
        let request_log = remote.engine.request_log();
        let removed = request_log.iter().any(|line| line.starts_with("DELETE"));
        assert_eq!(removed, removes, "{role}: {request_log:?}");
    }
}

#[tokio::test]
async fn audit_log_records_allowed_and_denied_requests() {
    let remote = RemoteManager::start().await;
    let viewer = remote.client("viewer").await;
    let operator = remote.client("operator").await;
    let admin = remote.client("admin").await;
    let network = json!({"Name": "made", "Driver": "overlay"});
    operator
        .post_bytes("/networks/create", &network)
        .await
        .unwrap();
    let (status, _) = refused(viewer.delete("/networks/made").await);
    assert_eq!(status, 403);
    let (status, _) = refused(operator.get_bytes("/swarmr/v1/audit").await);
    assert_eq!(status, 403, "it is for admins");

    let wait_for_denial = async {
        loop {
            let path = "/swarmr/v1/audit?limit=0";
            let records: Vec<Value> = admin.get(path).await.unwrap();
            let refused = records.iter().any(|record| record["By"] == "the-viewer");
            if refused {
                return records;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let records = timeout(WAIT_LIMIT, wait_for_denial).await.unwrap();
    let by = |name: &str| {
        let mut records = records.iter();
        records.find(|record| record["By"] == name).unwrap().clone()
    };
    let created = by("the-operator");
    assert_eq!(created["Action"], "network create");
    assert_eq!(
        (&created["Name"], &created["From"]),
        (&json!("made"), &json!(HOST))
    );
    let denied = by("the-viewer");
    assert_eq!(denied["Action"], "DELETE /networks/made");
    let why = denied["Refused"].as_str().unwrap();
    assert!(why.contains("needs the role operator"), "{why}");
    let uid = format!("uid:{}", nix::unistd::getuid());
    let path = format!("/swarmr/v1/audit?by={uid}");
    let own: Vec<Value> = admin.get(&path).await.unwrap();
    assert_eq!(
        (&own[0]["Action"], &own[0]["From"]),
        (&json!("client create"), &json!("socket"))
    );
}

#[tokio::test]
async fn a_command_in_a_container_is_recorded_at_each_level_and_needs_no_quorum() {
    for is_newest_level in [false, true] {
        let remote = RemoteManager::start().await;
        let control = &remote.server.control;
        if is_newest_level {
            control.raise_level();
        }
        let spec = json!({"Name": "db", "TaskTemplate": {"ContainerSpec": {"Image": "a"}}});
        let path = format!("/containers/{}/exec", remote.service(&spec).await);
        let operator = remote.client("operator").await;
        let admin = remote.client("admin").await;
        let exec = json!({"Cmd": ["mysql", "-pcanary"], "Env": ["KEY=canary"]});

        let no_quorum = &control.faults.no_quorum;
        no_quorum.store(is_newest_level, Ordering::Relaxed);
        let missing = http_request(&admin, "POST", "/containers/none/exec", &exec).await;
        assert_eq!(missing.0, 404);
        for client in [&operator, &admin] {
            assert_eq!(http_request(client, "POST", &path, &exec).await.0, OK);
        }
        no_quorum.store(false, Ordering::Relaxed);

        let recorded = async {
            loop {
                let mut records: Vec<Value> = admin.get("/swarmr/v1/audit").await.unwrap();
                records.retain(|record| record["Action"] == "exec");
                if records.len() >= 2 {
                    return records;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        let records = timeout(WAIT_LIMIT, recorded).await.unwrap();
        for (record, by) in records.iter().zip(["the-operator", "the-admin"]) {
            let name = record["Name"].as_str().unwrap();
            assert!(
                name.starts_with("db.1.") && name.ends_with(": mysql"),
                "{name}"
            );
            assert!(
                record["By"] == by && record["Refused"].is_null(),
                "{record}"
            );
        }
    }
}

#[tokio::test]
async fn privileged_containers_are_not_reachable_through_other_nodes_or_files() {
    let remote = RemoteManager::start().await;
    let server = &remote.server;
    let cluster = remote.recorded.cluster;
    let operator = remote.client("operator").await;
    server.control.add_worker(REMOTE_NODE, "eco2");
    for (name, privileged, status) in [("plain", false, OK), ("root", true, 403)] {
        let config = json!({"Name": format!("{name}-script"), "Data": "YQ=="});
        let config = server.post("/configs/create", &config).await.expect(201);
        let config = config.json()["ID"].clone();
        let reference = json!({"ConfigID": config, "ConfigName": format!("{name}-script"),
            "File": {"Name": "/run.sh", "UID": "0", "GID": "0", "Mode": 292}});
        let spec = json!({"Name": name, "Swarmr": {"HostConfig": {"Privileged": privileged}},
            "TaskTemplate": {"ContainerSpec": {"Image": "a", "Configs": [reference]}}});
        server.post("/services/create", &spec).await.expect(201);
        let service = server.control.state().find_service(name).unwrap().id;
        let running = TaskState::Running;
        let task = server
            .control
            .run_task(service, Slot::Replica(1), REMOTE_NODE, running);

        // Use one engine per case, because the fake engine attributes all execs to its first
        // container.
        let engine = FakeEngine::start().await;
        let labels = json!({"com.docker.swarm.task.id": task.to_string(), "io.swarmr.cluster": cluster.to_string()});
        engine.add_container(&container(task), 1, &labels);
        let tasks = TaskTracker::new();
        let stop = CancellationToken::new();
        let proxy = EngineProxy::new(engine.address(), cluster, tasks, stop);
        server.control.set_proxy(REMOTE_NODE, Some(proxy));
        let exec = format!("/containers/{}/exec", container(task));
        let created = refused(operator.post_bytes(&exec, &json!({"Cmd": ["sh"]})).await);
        assert_eq!(created.0, status, "{name}: {}", created.1);
        // Another user's exec, whose ID a client can read.
        let resize = format!("/exec/e.{REMOTE_NODE}/resize?h=1&w=1");
        let (resized, output) = refused(operator.post_empty(&resize).await);
        // The fake engine does not implement resizing.
        let expected = if privileged { 403 } else { 404 };
        assert_eq!(resized, expected, "{name}: {output}");

        let version = server
            .control
            .state()
            .find_config(&format!("{name}-script"))
            .unwrap()
            .meta
            .version;
        let renew = format!("/swarmr/v1/configs/{name}-script/renew?version={version}");
        let other = json!({"Name": format!("{name}-script"), "Data": "Yg=="});
        let (renewed, output) = refused(operator.post_bytes(&renew, &other).await);
        assert_eq!(renewed, status, "{name}: {output}");
    }
}

#[tokio::test]
async fn only_admins_see_join_tokens() {
    let remote = RemoteManager::start().await;
    for (role, sees) in [("viewer", false), ("operator", false), ("admin", true)] {
        let swarm: Value = remote.client(role).await.get("/swarm").await.unwrap();
        assert_eq!(swarm.get("JoinTokens").is_some(), sees, "{role}");
    }
}
