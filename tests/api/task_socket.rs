//! The API as a task sees it through its mount of the engine's socket.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use swarmr_client::{Client, ClientError};
use swarmr_control::daemon::Control;
use swarmr_docker_api::serve_with_tasks;
use swarmr_io::task_socket::TaskConnection;
use swarmr_ui::WebUi;
use tokio::net::UnixListener;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::containers::Cluster;
use super::fake_engine::FakeEngine;
use super::harness::{Server, WAIT_LIMIT, run, service};

const TASK: &str = "agent.1.x";

/// A client whose connections reach a second server of the cluster as those of [`TASK`].
fn task_client(cluster: &Cluster) -> Client {
    let listen = |name| {
        let path = cluster.server.socket.with_file_name(name);
        (UnixListener::bind(&path).unwrap(), path)
    };
    let (own, _) = listen("own");
    let (listener, path) = listen("task");
    let (sender, connections) = mpsc::channel(1);
    let control: Arc<dyn Control> = cluster.server.control.clone();
    tokio::spawn(serve_with_tasks(
        own,
        connections,
        swarmr_control::start(control, &TaskTracker::new(), CancellationToken::new()),
        cluster.here.address(),
        Arc::new(WebUi::default()),
    ));
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let connection = TaskConnection {
                task: TASK.into(),
                stream,
                permit: Arc::new(Semaphore::new(1)).try_acquire_owned().unwrap(),
            };
            sender.send(connection).await.unwrap();
        }
    });
    Client::new(&path, "test")
}

#[tokio::test]
async fn a_task_sees_the_cluster_but_only_its_own_nodes_containers() {
    let cluster = Cluster::start().await;
    let task = task_client(&cluster);
    let tasks: Vec<Value> = task.get("/tasks").await.unwrap();
    assert_eq!(tasks.len(), 2);

    let local: Vec<Value> = task.get("/containers/json").await.unwrap();
    assert_eq!(local.len(), 1, "{local:?}");
    let id = |task: &Value| task["Status"]["ContainerStatus"]["ContainerID"].clone();
    let remote = tasks.iter().map(id).find(|id| *id != local[0]["Id"]);
    let remote = remote.unwrap().as_str().unwrap().to_owned();
    let inspect = format!("/containers/{remote}/json");
    let exec = format!("/containers/{remote}/exec");
    let inspected: Result<Value, ClientError> = task.get(&inspect).await;
    assert!(
        matches!(&inspected, Err(ClientError::Refused { status, .. }) if *status == 404),
        "{inspected:?}"
    );
    // The fake engine creates commands for any container, so the evidence is which engine is asked.
    drop(task.post_bytes(&exec, &json!({})).await);
    assert!(cluster.here.request_log().join("\n").contains(&exec));
    assert_eq!(cluster.there.request_log(), Vec::<String>::new());

    let _events = task.stream("/events").await.unwrap();
    let has_events = |engine: &FakeEngine| engine.request_log().join("\n").contains("/events");
    let subscribed = async {
        while !has_events(&cluster.here) {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(WAIT_LIMIT, subscribed).await.unwrap();
    // The daemon's own socket does reach that node. A subscription would have arrived there first.
    cluster.server.get(&inspect).await.expect(200);
    assert!(!has_events(&cluster.there));
}

#[tokio::test]
async fn a_tasks_writes_are_audited_under_its_name() {
    let cluster = Cluster::start().await;
    let task = task_client(&cluster);
    let spec = service("made", "nginx");
    task.post_bytes("/services/create", &spec).await.unwrap();
    let path = format!("/swarmr/v1/audit?by=task:{TASK}");
    let records = cluster.server.get(&path).await.expect(200).json();
    assert_eq!(records.as_array().unwrap().len(), 1, "{records}");
    assert!(records.to_string().contains("made"), "{records}");
}

#[tokio::test]
async fn a_mount_of_the_sockets_directory_is_warned_about() {
    let server = Server::manager();
    let bind = |source: &str, consistency: &str| json!({"Type": "bind", "Source": source, "Target": source, "Consistency": consistency});
    let table = [
        (json!([bind("/var/run", "")]), true),
        (json!([bind("/var/run", "bare-engine")]), false),
        (json!([bind("/var/run/docker.sock", "")]), false),
        (
            json!([bind("/run", ""), bind("/run/docker.sock", "")]),
            false,
        ),
    ];
    for (number, (mounts, is_warned)) in table.into_iter().enumerate() {
        let mut spec = service(&format!("s{number}"), "nginx");
        spec["TaskTemplate"]["ContainerSpec"]["Mounts"] = mounts.clone();
        let created = server.post("/services/create", &spec).await.expect(201);
        let warnings = created.json()["Warnings"].to_string();
        assert_eq!(
            warnings.contains("bare engine"),
            is_warned,
            "{mounts}: {warnings}"
        );
    }
}

#[tokio::test]
async fn a_compose_file_can_keep_the_bare_engine() {
    let server = Server::manager();
    server.control.raise_level();
    let file = tempfile::NamedTempFile::new().unwrap();
    let deploy = async |mount: &str| {
        let text = format!(
            "services: {{a: {{image: nginx, volumes: [{{{mount}, target: /x, x-swarmr: {{bare_engine: true}}}}]}}}}"
        );
        std::fs::write(file.path(), text).unwrap();
        let path = file.path().to_str().unwrap();
        let arguments = [
            "stack",
            "deploy",
            "--detach",
            "--resolve-image=never",
            "-c",
            path,
            "s",
        ];
        run(Path::new(env!("CARGO_BIN_EXE_swarmr")), &server, &arguments).await
    };
    let (succeeded, _, errors) = deploy("type: tmpfs").await;
    assert!(!succeeded && errors.contains("bare_engine"), "{errors}");
    let (succeeded, _, errors) = deploy("type: bind, source: /var/run/docker.sock").await;
    assert!(succeeded, "{errors}");
    let shown = server.get("/services/s_a").await.json();
    let mount = &shown["Spec"]["TaskTemplate"]["ContainerSpec"]["Mounts"][0];
    assert_eq!(mount["Consistency"], "bare-engine");
}
