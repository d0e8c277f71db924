//! The containers that a client of one namespace reaches, on this node and on another.

use serde_json::{Value, json};
use swarmr_client::Client;
use swarmr_docker_api::EngineProxy;
use swarmr_protocol::load::{NodeLoad, PathRequests, RouteRequests};
use swarmr_protocol::volume::HeldVolume;
use swarmr_spec::container::{LABEL_SANDBOX, LABEL_SECRET_ENV};
use swarmr_spec::{NodeId, TaskId};
use swarmr_state::objects::level::Release;
use swarmr_state::objects::task::{Slot, TaskState};
use swarmr_state::objects::volume::{NODE_VOLUMES_MAX, NodeVolume};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::roles::{OK, http_request};
use super::{RemoteManager, container};
use crate::api::fake_engine::FakeEngine;

const REMOTE_NODE: NodeId = NodeId::from_bits(77);

/// Two nodes, and the namespaces `team`, `lab` and `other`.
struct Cluster {
    manager: RemoteManager,
    worker_engine: FakeEngine,
}

impl Cluster {
    async fn start() -> Self {
        let manager = RemoteManager::start().await;
        let worker_engine = FakeEngine::start().await;
        let control = &manager.server.control;
        control.raise_level();
        control.add_worker(REMOTE_NODE, "eco2");
        let tasks = TaskTracker::new();
        let shutdown = CancellationToken::new();
        let proxy = EngineProxy::new(
            worker_engine.address(),
            manager.recorded.cluster,
            tasks,
            shutdown,
        );
        control.set_proxy(REMOTE_NODE, Some(proxy));
        for name in ["team", "lab", "other"] {
            let spec = json!({"Name": name});
            let created = manager.server.post("/swarmr/v1/namespaces/create", &spec);
            created.await.expect(201);
        }
        Self {
            manager,
            worker_engine,
        }
    }

    async fn client(&self) -> Client {
        let request_log = json!({"Name": "alice", "Role": "operator", "Lifetime": 3_600_000_000_000_i64,
            "Namespaces": {"team": "operator", "lab": "viewer"}});
        let created = self
            .manager
            .server
            .post("/swarmr/v1/clients", &request_log)
            .await;
        let created = created.expect(201).json();
        let pem = |field: &str| created[field].as_str().unwrap().to_owned();
        self.manager
            .client_with_identity(&pem("Ca"), &pem("Certificate"), &pem("Key"))
    }

    fn labels(&self, task: TaskId) -> Value {
        json!({"com.docker.swarm.task.id": task.to_string(),
            "io.swarmr.cluster": self.manager.recorded.cluster.to_string()})
    }

    /// Creates a service with a task on each node, and returns this node's first.
    async fn service(&self, name: &str) -> [TaskId; 2] {
        let spec = json!({"Name": name, "TaskTemplate": {"ContainerSpec": {"Image": "a"}}});
        let server = &self.manager.server;
        server.post("/services/create", &spec).await.expect(201);
        let id = server.control.state().find_service(name).unwrap().id;
        let manager = (1, self.manager.recorded.node, &self.manager.engine);
        [manager, (2, REMOTE_NODE, &self.worker_engine)].map(|(slot, node, engine)| {
            let slot = Slot::Replica(slot);
            let task = server.control.run_task(id, slot, node, TaskState::Running);
            engine.add_container(&container(task), 1, &self.labels(task));
            task
        })
    }
}

async fn list_container_ids(client: &Client) -> Vec<String> {
    let all: Vec<Value> = client.get("/containers/json?all=1").await.unwrap();
    let ids = all.iter().map(|it| it["Id"].as_str().unwrap().to_owned());
    let mut ids: Vec<String> = ids.collect();
    ids.sort();
    ids
}

#[tokio::test]
async fn only_the_containers_of_own_tasks_exist() {
    let cluster = Cluster::start().await;
    // The mock's only exec belongs to the first container of each engine.
    let foreign = [
        cluster.service("other_web").await,
        cluster.service("web").await,
    ];
    let own = cluster.service("team_web").await;
    let viewed = cluster.service("lab_web").await;
    // A container that only claims to belong to a task, as one from a committed image does.
    let impostor = "abcd".repeat(16);
    let engine = &cluster.manager.engine;
    engine.add_container(&impostor, 1, &cluster.labels(own[0]));
    let client = cluster.client().await;
    let exec = json!({"Cmd": ["sh"]});

    let mut visible: Vec<String> = own.into_iter().chain(viewed).map(container).collect();
    visible.sort();
    assert_eq!(list_container_ids(&client).await, visible);
    for id in &visible {
        let path = format!("/containers/{id}/json");
        assert_eq!(http_request(&client, "GET", &path, &exec).await.0, OK);
    }
    for (tasks, expected) in [(own, OK), (viewed, 403)] {
        for id in tasks.map(container) {
            let path = format!("/containers/{id}/exec");
            let (status, message) = http_request(&client, "POST", &path, &exec).await;
            assert_eq!(status, expected, "{message}");
        }
    }

    let hidden = foreign.into_iter().flatten().map(container);
    for id in hidden.chain([impostor]) {
        for (method, action) in [
            ("GET", "json"),
            ("GET", "logs"),
            ("GET", "stats"),
            ("GET", "top"),
            ("GET", "archive?path=/"),
            ("POST", "exec"),
            ("POST", "attach"),
            ("POST", "kill"),
            ("POST", "wait"),
        ] {
            let path = format!("/containers/{id}/{action}");
            let expected = (404, format!("No such container: {id}"));
            assert_eq!(http_request(&client, method, &path, &exec).await, expected);
        }
        let connect = format!("/swarmr/v1/containers/{id}/connect?port=80");
        assert_eq!(http_request(&client, "POST", &connect, &exec).await.0, 404);
        let since = format!("/containers/json?filters={{%22since%22:[%22{id}%22]}}");
        assert_eq!(http_request(&client, "GET", &since, &exec).await.0, 404);
        let request_log = [engine.request_log(), cluster.worker_engine.request_log()].concat();
        assert!(
            !request_log
                .iter()
                .any(|it| it.contains(&format!("{id}/exec")))
        );
    }
    for id in ["e".to_owned(), format!("e.{REMOTE_NODE}")] {
        for (method, action) in [("GET", "json"), ("POST", "start"), ("POST", "resize")] {
            let path = format!("/exec/{id}/{action}");
            let expected = (404, format!("No such exec instance: {id}"));
            assert_eq!(http_request(&client, method, &path, &exec).await, expected);
        }
    }
}

#[tokio::test]
async fn own_execs_are_reached_and_the_rest_of_the_engine_is_not() {
    let cluster = Cluster::start().await;
    let id = container(cluster.service("team_web").await[0]);
    let client = cluster.client().await;
    let body = json!({});
    for exec in ["e".to_owned(), format!("e.{REMOTE_NODE}")] {
        let path = format!("/exec/{exec}/json");
        assert_eq!(http_request(&client, "GET", &path, &body).await.0, OK);
    }
    for (method, path) in [
        ("GET", format!("/containers/{id}/top?ps_args=-eo%20ppid")),
        ("POST", format!("/containers/{id}/start")),
        ("DELETE", format!("/containers/{id}")),
        ("POST", "/containers/create".to_owned()),
        ("GET", "/images/json".to_owned()),
        ("GET", "/volumes".to_owned()),
        ("GET", "/system/df".to_owned()),
    ] {
        assert_eq!(
            http_request(&client, method, &path, &body).await.0,
            403,
            "{path}"
        );
    }
    let info: Value = client.get("/info").await.unwrap();
    assert_eq!((&info["Name"], &info["ID"]), (&json!("eco1"), &json!("")));
    assert_eq!(info["Swarm"]["ControlAvailable"], true);
    assert!(!info.to_string().contains("/mnt/shared"), "{info}");
}

#[tokio::test]
async fn even_admins_see_neither_secret_variables_nor_sandboxes() {
    let cluster = Cluster::start().await;
    let tasks = cluster.service("web").await;
    let admin = cluster.manager.client("admin").await;
    let mut expected = tasks.map(container).to_vec();
    for (task, engine) in tasks
        .into_iter()
        .zip([&cluster.manager.engine, &cluster.worker_engine])
    {
        let mut labels = cluster.labels(task);
        labels[LABEL_SECRET_ENV] = json!("PASSWORD");
        // The mock finds containers only by ID, and other nodes are found by a task's name.
        let name = format!("web.1.{task}.helper.0");
        engine.add_container(&name, 1, &labels);
        engine.set_env(&["PASSWORD=canary", "MODE=plain"]);
        let found: Value = admin
            .get(&format!("/containers/{name}/json"))
            .await
            .unwrap();
        assert_eq!(
            found["Config"]["Env"],
            json!(["PASSWORD=<redacted>", "MODE=plain"])
        );
        labels[LABEL_SANDBOX] = json!("");
        engine.add_container("5a4d", 1, &labels);
        expected.push(name);
    }
    expected.sort();
    assert_eq!(list_container_ids(&admin).await, expected);
}

#[tokio::test]
async fn viewers_see_neither_the_variables_of_containers_nor_the_arguments_of_processes() {
    let cluster = Cluster::start().await;
    let viewer = cluster.manager.client("viewer").await;
    let operator = cluster.manager.client("operator").await;
    let member = cluster.client().await;
    let get = async |client: &Client, container: &str, endpoint: &str| {
        let path = format!("/containers/{container}/{endpoint}");
        let found: Value = client.get(&path).await.unwrap();
        found
    };
    for (service, is_operator) in [("lab_web", false), ("team_web", true)] {
        let [local, remote] = cluster.service(service).await;
        for (task, engine) in [
            (local, &cluster.manager.engine),
            (remote, &cluster.worker_engine),
        ] {
            engine.set_env(&["KEY=canary"]);
            engine.set_label("com.docker.swarm.service.name", service);
            let id = container(task);
            for (client, sees) in [(&viewer, false), (&operator, true), (&member, is_operator)] {
                let value = if sees { "canary" } else { "<redacted>" };
                let found = get(client, &id, "json").await;
                assert_eq!(found["Config"]["Env"], json!([format!("KEY={value}")]));
            }
            for (client, line) in [
                (&viewer, "serve <redacted>"),
                (&operator, "serve --key canary"),
            ] {
                assert_eq!(get(client, &id, "top").await["Processes"][0][1], line);
            }
        }
    }
    let list: Value = viewer.get("/containers/json").await.unwrap();
    assert!(!list.to_string().contains("canary"), "{list}");
}

#[tokio::test]
async fn a_new_namespace_does_not_take_over_unreported_volumes() {
    let cluster = Cluster::start().await;
    let server = &cluster.manager.server;
    let reported = (0..NODE_VOLUMES_MAX).map(|number| NodeVolume {
        name: format!("data{number}"),
        ..NodeVolume::default()
    });
    server
        .control
        .describe(REMOTE_NODE, |it| it.volumes = Some(reported.collect()));
    let create = async |name: &str| {
        let spec = json!({"Name": name});
        server.post("/swarmr/v1/namespaces/create", &spec).await
    };
    let message = create("shop").await.expect(409).json()["message"].to_string();
    assert!(message.contains("eco2 may have volumes"), "{message}");

    let volume = HeldVolume {
        name: "shop_data".to_owned(),
        ..HeldVolume::default()
    };
    server
        .control
        .volumes
        .lock()
        .unwrap()
        .insert(REMOTE_NODE, vec![volume]);
    let message = create("shop").await.expect(409).json()["message"].to_string();
    assert!(message.contains("shop_data on node eco2"), "{message}");
    create("sho").await.expect(201);
}

#[tokio::test]
async fn the_history_of_a_route_has_only_the_paths_of_own_services() {
    let cluster = Cluster::start().await;
    let server = &cluster.manager.server;
    let control = &server.control;
    control.describe(REMOTE_NODE, |it| {
        it.release = Some(Release::of_this_program())
    });
    control
        .loads
        .lock()
        .unwrap()
        .insert(REMOTE_NODE, NodeLoad::default());
    for namespace in ["team", "other"] {
        let name = format!("{namespace}_web");
        let spec = json!({"Name": name, "TaskTemplate": {"ContainerSpec": {"Image": "a"}},
            "Swarmr": {"Routes": [{"Host": format!("{namespace}.test"), "Port": 80}]}});
        server.post("/services/create", &spec).await.expect(201);
        // Each service has once served the other's host too.
        let history = ["team.test", "other.test"].map(|host| RouteRequests {
            host: host.to_owned(),
            path: "/".to_owned(),
            paths: vec![PathRequests {
                path: format!("GET /{name}"),
                ..PathRequests::default()
            }],
            ..RouteRequests::default()
        });
        let id = control.state().find_service(&name).unwrap().id;
        control.requests.lock().unwrap().insert(id, history.into());
    }
    let target = |host: &str| format!("/swarmr/v1/routes/stats?host={host}");
    let of_admin = server.get(&target("other.test")).await.expect(200).json();
    assert_eq!(of_admin["SlowestPaths"][0]["Path"], "GET /other_web");
    let client = cluster.client().await;
    for (host, own_paths) in [("team.test", 1), ("other.test", 0)] {
        let stats: Value = client.get(&target(host)).await.unwrap();
        assert_eq!(stats["SlowestPaths"].as_array().unwrap().len(), own_paths);
        assert!(!stats.to_string().contains("other_web"), "{stats}");
    }
}
