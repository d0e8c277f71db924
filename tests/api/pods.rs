//! Tasks of several containers over HTTP: admission, readiness, status, metrics and logs.

use futures::StreamExt as _;
use http_body_util::{BodyExt as _, Full};
use hyper::Request;
use serde_json::{Value, json};
use swarmr_control::daemon::Control as _;
use swarmr_spec::extension::{ContainerRole, Probe};
use swarmr_spec::{TaskId, Timestamp};
use swarmr_state::Op;
use swarmr_state::command::TaskReport;
use swarmr_state::objects::task::{
    ContainerPhase, ContainerReport, ContainerStatus, PreviousContainer, Slot, TaskDetail,
    TaskState,
};
use tokio::time::timeout;

use super::fake_control::FakeControl;
use super::fake_engine::FakeEngine;
use super::harness::{Recorded, Server, WAIT_LIMIT, encoded, send, version_of};
use crate::page::upgrade;

pub(crate) const NOT_READY: &str = "container main: readiness probe failed: <refused>";

/// A manager with one task of the service `web`, which has the sidecar `proxy`.
pub(crate) struct Pod {
    pub(crate) engine: FakeEngine,
    pub(crate) server: Server,
    pub(crate) task: TaskId,
}

pub(crate) fn pod_spec(name: &str) -> Value {
    let probe: Probe = "tcp=80".parse().unwrap();
    json!({
        "Name": name,
        "TaskTemplate": {"ContainerSpec": {"Image": "nginx:1"}},
        "Swarmr": {
            "Container": {"ReadinessProbe": probe},
            "Containers": [{"Name": "proxy", "ContainerSpec": {"Image": "envoy:1"}}],
            "Restart": {"InPlace": true},
        },
    })
}

/// Returns a spec of `web` in which `proxy` is an entry of `InitContainers`.
pub(crate) fn init_spec() -> Value {
    json!({
        "Name": "web",
        "TaskTemplate": {"ContainerSpec": {"Image": "nginx:1"}},
        "Swarmr": {"InitContainers": [{"Name": "proxy", "Image": "envoy:1"}]},
    })
}

impl Pod {
    pub(crate) async fn start() -> Self {
        let pod = Self::unreported(&pod_spec("web")).await;
        pod.report(1, 0, ContainerPhase::Running, true);
        pod
    }

    /// Starts with a task that has reported no container yet.
    pub(crate) async fn unreported(spec: &Value) -> Self {
        let engine = FakeEngine::start().await;
        let recorded = Recorded::load("api-1.41");
        let server = Server::start(FakeControl::manager(&recorded), engine.address());
        upgrade(&server);
        let created = server.post("/services/create", spec).await;
        created.expect(201);
        let control = &server.control;
        let web = control.state().find_service("web").unwrap().id;
        let task = control.run_task(web, Slot::Replica(1), recorded.node, TaskState::Starting);
        Self {
            engine,
            server,
            task,
        }
    }

    /// Reports the main container. After `restarts` restarts, it is `main-RESTARTS` on the engine.
    pub(crate) fn report(&self, sequence: u64, restarts: u32, phase: ContainerPhase, ready: bool) {
        let id = |name: &str, restarts: u32| {
            let id = format!("{name}-{restarts}");
            self.engine.add_container(&id, 1, &json!({}));
            id.as_str().into()
        };
        let sidecar = ContainerReport {
            name: "proxy".to_owned(),
            role: ContainerRole::Sidecar,
            id: id("proxy", 0),
            phase: ContainerPhase::Running,
            ready: true,
            reason: String::new(),
            restarts: 0,
            started_at: Some(Timestamp(0)),
            exit_code: None,
            previous: None,
            ..ContainerReport::default()
        };
        let main = ContainerReport {
            name: "main".to_owned(),
            role: ContainerRole::Main,
            id: id("main", restarts),
            phase,
            ready,
            restarts,
            previous: restarts.checked_sub(1).map(|before| PreviousContainer {
                id: id("main", before),
                exit_code: 3,
                reason: String::new(),
                finished_at: Timestamp(0),
                ..PreviousContainer::default()
            }),
            ..sidecar.clone()
        };
        let control = &self.server.control;
        control.apply(Op::Report(vec![TaskReport {
            node: Recorded::load("api-1.41").node,
            task: self.task,
            state: TaskState::Running,
            at: control.now(),
            message: "started".to_owned(),
            err: String::new(),
            container: Some(ContainerStatus {
                id: main.id.clone(),
                detail: Some(Box::new(TaskDetail {
                    sequence,
                    ready,
                    reason: if ready { "" } else { NOT_READY }.to_owned(),
                    containers: vec![sidecar, main],
                    ..TaskDetail::default()
                })),
                ..ContainerStatus::default()
            }),
        }]));
    }

    /// Returns the containers whose logs the engine was asked for, after the first `skip` requests.
    pub(crate) fn logs_read(&self, skip: usize) -> Vec<String> {
        let request_log = self.engine.request_log().into_iter().skip(skip);
        let ids = request_log.filter_map(|line| {
            let (id, _) = line.split_once("/containers/")?.1.split_once("/logs")?;
            Some(id.to_owned())
        });
        let mut ids: Vec<String> = ids.collect();
        ids.sort();
        ids.dedup();
        ids
    }

    async fn text(&self, path: &str) -> String {
        String::from_utf8_lossy(&self.server.get(path).await.expect(200).body).into_owned()
    }
}

#[tokio::test]
async fn readiness_is_in_tasks_counts_status_and_metrics() {
    let pod = Pod::start().await;
    let server = &pod.server;
    let counts =
        async || server.get("/services?status=true").await.json()[0]["ServiceStatus"].take();
    assert_eq!(counts().await["RunningTasks"], 1);

    pod.report(2, 1, ContainerPhase::Running, false);
    let task = server.get(&format!("/tasks/{}", pod.task)).await.json();
    assert_eq!(task["Status"]["State"], "running");
    assert_eq!(task["Swarmr"]["Ready"], false);
    assert_eq!(task["Swarmr"]["NotReadyReason"], NOT_READY);
    let main = &task["Swarmr"]["Containers"][1];
    assert_eq!(
        (&main["ContainerID"], &main["Restarts"]),
        (&json!("main-1"), &json!(1))
    );
    assert_eq!(main["Previous"]["ContainerID"], "main-0");
    let current = counts().await;
    assert_eq!(
        (&current["RunningTasks"], &current["NotReady"]),
        (&json!(0), &json!(1))
    );
    let status = pod.text("/swarmr/v1/status").await;
    assert!(
        status.contains(&format!("1 task of web is not ready: {NOT_READY}")),
        "{status}"
    );
    let metrics = pod.text("/metrics").await;
    for line in [
        r#"swarmr_service_tasks_not_ready{service="web"} 1"#,
        r#"swarmr_container_restarts{service="web",container="main"} 1"#,
    ] {
        assert!(metrics.contains(line), "{line} is not in {metrics}");
    }

    pod.report(3, 2, ContainerPhase::Waiting, false);
    assert_eq!(counts().await["CrashLooping"], 1);
    let status = pod.text("/swarmr/v1/status").await;
    assert!(
        status.contains("crash loop: container main exited with code 3"),
        "{status}"
    );
}

#[tokio::test]
async fn the_docker_cli_does_not_count_a_task_that_is_not_ready() {
    let pod = Pod::start().await;
    pod.report(2, 0, ContainerPhase::Running, false);
    for (filters, state) in [
        (
            json!({"service": ["web"], "_up-to-date": ["true"]}),
            "starting",
        ),
        (json!({"service": ["web"]}), "running"),
    ] {
        let request = Request::get(format!("/tasks?filters={}", encoded(&filters.to_string())))
            .header("host", "docker")
            .header("user-agent", "Docker-Client/27.0.0 (linux)");
        let response = send(&pod.server.socket, request.body(Full::default()).unwrap()).await;
        let body = response.into_body().collect().await.unwrap().to_bytes();
        let tasks: Value = serde_json::from_slice(&body).unwrap();
        assert_eq!(tasks[0]["Status"]["State"], state);
        assert_eq!(tasks[0]["Status"]["Err"], format!("not ready: {NOT_READY}"));
    }
}

#[tokio::test]
async fn logs_are_read_from_the_selected_containers() {
    let pod = Pod::start().await;
    pod.engine.set_log(&["2026-11-23T00:00:01.000000000Z a"]);
    let of_task = format!("/tasks/{}/logs", pod.task);
    for path in ["/services/web/logs", &of_task] {
        for (query, status, expected_text) in [
            ("previous=true", 404, "no previous container"),
            ("container=db", 400, "its containers are main, proxy"),
            (
                "container=main&all-containers=true",
                400,
                "mutually exclusive",
            ),
        ] {
            let refused = pod.server.get(&format!("{path}?stdout=1&{query}")).await;
            let message = refused.expect(status).message();
            assert!(message.contains(expected_text), "{message}");
        }
    }
    pod.report(2, 1, ContainerPhase::Running, true);
    for path in ["/services/web/logs", &of_task] {
        for (query, containers) in [
            ("", &["main-1"][..]),
            ("container=proxy", &["proxy-0"]),
            ("previous=true&follow=1", &["main-0"]),
            ("all-containers=true", &["main-1", "proxy-0"]),
        ] {
            let before = pod.engine.request_log().len();
            let log = pod
                .text(&format!("{path}?stdout=1&details=1&{query}"))
                .await;
            assert_eq!(pod.logs_read(before), containers, "{query}");
            let is_labelled = log.contains(",io.swarmr.container=proxy a\n");
            assert_eq!(is_labelled, containers.len() == 2, "{log}");
        }
    }
}

#[tokio::test]
async fn logs_of_an_init_container_are_selected_by_name() {
    let pod = Pod::unreported(&init_spec()).await;
    pod.engine.add_container("current", 1, &json!({}));
    pod.engine.set_log(&["2026-11-23T00:00:01.000000000Z a"]);
    let path = |name: &str| format!("/tasks/{}/logs?stdout=1&container={name}", pod.task);
    let running = "waiting for init container proxy to complete (1 of 1)";
    for (err, present, absent) in [
        (running, "proxy", "main"),
        ("init container proxy: exit 1", "proxy", "main"),
        ("", "main", "proxy"),
    ] {
        let control = &pod.server.control;
        control.apply(Op::Report(vec![TaskReport {
            node: Recorded::load("api-1.41").node,
            task: pod.task,
            state: TaskState::Starting,
            at: control.now(),
            message: String::new(),
            err: err.to_owned(),
            container: Some(ContainerStatus {
                id: "current".into(),
                ..ContainerStatus::default()
            }),
        }]));
        for name in [present, ""] {
            assert!(pod.text(&path(name)).await.ends_with("a\n"), "{err}");
        }
        pod.server.get(&path(absent)).await.expect(404);
    }
}

#[tokio::test]
async fn a_followed_log_continues_after_restarts_in_place() {
    let pod = Pod::start().await;
    pod.engine.set_log(&["2026-11-23T00:00:01.000000000Z a"]);
    let request = Request::get(format!("/tasks/{}/logs?stdout=1&follow=1", pod.task));
    let request = request
        .header("host", "docker")
        .body(Full::default())
        .unwrap();
    let body = send(&pod.server.socket, request).await.into_body();
    let mut chunks = std::pin::pin!(body.into_data_stream());
    let read = async {
        chunks.next().await.unwrap().unwrap();
        // `main-1` is never reported as the current container.
        pod.report(2, 2, ContainerPhase::Running, true);
        while pod.logs_read(0) != ["main-0", "main-1", "main-2"] {
            chunks.next().await.expect("the stream is open").unwrap();
        }
    };
    timeout(WAIT_LIMIT, read).await.unwrap();
}

#[tokio::test]
async fn an_update_without_the_extension_keeps_the_other_containers() {
    let pod = Pod::start().await;
    let server = &pod.server;
    let mut spec = server.get("/services/web").await.json()["Spec"].take();
    let extension = spec.as_object_mut().unwrap().remove("Swarmr").unwrap();
    spec["TaskTemplate"]["ContainerSpec"]["Image"] = json!("nginx:2");
    let version = version_of(server, "/services/web").await;
    let path = format!("/services/web/update?version={version}");
    server.post(&path, &spec).await.expect(200);
    assert_eq!(
        server.get("/services/web").await.json()["Spec"]["Swarmr"],
        extension
    );
}

#[tokio::test]
async fn other_containers_are_admitted_like_the_main_one() {
    let Pod {
        server,
        engine: _engine,
        ..
    } = Pod::start().await;
    for (key, value, status, expected_text) in [
        ("Colour", json!("red"), 400, "Containers[0].Colour"),
        (
            "ContainerSpec",
            json!({"Image": "a:1", "Mounts": [{"Type": "floppy", "Target": "/a"}]}),
            400,
            "Swarmr.Containers[0].ContainerSpec.Mounts[0].Type",
        ),
        (
            "ContainerSpec",
            json!({"Image": "a:1", "Privileges": {"CredentialSpec": {"File": "a"}}}),
            501,
            "credential specs",
        ),
    ] {
        let mut spec = pod_spec("other");
        spec["Swarmr"]["Containers"][0][key] = value;
        let message = server
            .post("/services/create", &spec)
            .await
            .expect(status)
            .message();
        assert!(message.contains(expected_text), "{message}");
    }

    let mut spec = pod_spec("other");
    let sources = json!([
        {"Name": "A", "From": {"Name": "absent"}},
        {"Name": "B", "From": {"Name": "spare", "Optional": true}},
    ]);
    spec["Swarmr"]["Containers"][0]["Options"] = json!({"EnvFrom": sources});
    let created = server.post("/services/create", &spec).await.expect(201);
    assert_eq!(
        created.json()["Warnings"],
        json!(["secret absent does not exist yet: the service's tasks wait until it is created"])
    );
    super::planning::plan(&server);
    let status = server.get("/swarmr/v1/status").await.json()["problems"].to_string();
    assert!(
        status.contains("other cannot start without secret absent"),
        "{status}"
    );
}
