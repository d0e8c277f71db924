//! Builds on fake engines: who may build, where, under which name, and what is recorded.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use serde_json::{Value, json};
use swarmr_api_types::build::{BUILDS_PATH, BuildEvent, BuildRequest, BuildSecret, BuiltImage};
use swarmr_client::{Client, ClientError};
use swarmr_docker_api::EngineProxy;
use swarmr_io::engine_address::EngineAddress;
use swarmr_protocol::image::{ImageDetails, ImageHolder};
use swarmr_spec::build::BUILDER_LABEL;
use swarmr_spec::{Availability, Digest, NodeId, NodeSpec};
use swarmr_state::objects::level::Release;
use swarmr_state::objects::node::NodeState;
use swarmr_state::{ClusterVersion, Op};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::roles::{OK, http_request};
use super::{RemoteManager, refused};
use crate::api::fake_control::FakeControl;
use crate::api::harness::{Server, WAIT_LIMIT, encoded};

const ONE: NodeId = NodeId::from_bits(71);
const TWO: NodeId = NodeId::from_bits(72);
const DOCKERFILE: &str = "FROM scratch\n";

/// A drained manager, the workers `one` and `two`, and the namespaces `team` and `lab`.
struct Cluster {
    manager: RemoteManager,
    admin: Client,
}

impl Cluster {
    async fn start() -> Self {
        let manager = RemoteManager::start().await;
        let control = &manager.server.control;
        control.raise_level();
        for (node, hostname) in [(ONE, "one"), (TWO, "two")] {
            control.add_worker(node, hostname);
            upgrade(control, node);
            let proxy = EngineProxy::new(
                EngineAddress::Fake,
                manager.recorded.cluster,
                TaskTracker::new(),
                CancellationToken::new(),
            );
            control.set_proxy(node, Some(proxy));
        }
        upgrade(control, manager.recorded.node);
        for name in ["team", "lab"] {
            let spec = json!({"Name": name});
            let created = manager.server.post("/swarmr/v1/namespaces/create", &spec);
            created.await.expect(201);
        }
        let admin = manager.client("admin").await;
        let cluster = Self { manager, admin };
        cluster.update_node(cluster.manager.recorded.node, |spec| {
            spec.availability = Availability::Drain;
        });
        cluster
    }

    fn control(&self) -> &FakeControl {
        &self.manager.server.control
    }

    fn update_node(&self, id: NodeId, change: impl FnOnce(&mut NodeSpec)) {
        let node = self.control().state().node(id).unwrap().clone();
        let mut spec = node.spec.clone();
        change(&mut spec);
        self.control().apply(Op::UpdateNode {
            id,
            version: node.meta.version,
            spec,
            drain_limit: None,
        });
    }

    fn label(&self, node: NodeId, value: &str) {
        self.update_node(node, |spec| {
            spec.labels.insert(BUILDER_LABEL.into(), value.into());
        });
    }

    /// Returns an operator of `team` who is a viewer of `lab`.
    async fn member(&self) -> Client {
        let spec = json!({"Name": "ci", "Role": "operator", "Lifetime": 3_600_000_000_000_i64,
            "Namespaces": {"team": "operator", "lab": "viewer"}});
        let created = self.manager.server.post("/swarmr/v1/clients", &spec).await;
        let created = created.expect(201).json();
        let pem = |field: &str| created[field].as_str().unwrap().to_owned();
        self.manager
            .client_with_identity(&pem("Ca"), &pem("Certificate"), &pem("Key"))
    }

    /// Returns the audit records of builds, as `CALLER ACTION NAME`.
    fn audit(&self) -> Vec<String> {
        let state = self.control().state();
        let records = state.trail().entries().map(|entry| &entry.record);
        let builds = records.filter(|it| it.action.starts_with("build "));
        builds
            .map(|it| format!("{} {} {}", it.by, it.action, it.name))
            .collect()
    }
}

fn upgrade(control: &FakeControl, node: NodeId) {
    control.describe(node, |description| {
        description.release = Some(Release {
            level: ClusterVersion::NEWEST,
            version: "0.2.0".to_owned(),
        });
    });
}

fn request(namespace: &str, name: &str) -> BuildRequest {
    BuildRequest {
        namespace: namespace.to_owned(),
        name: name.to_owned(),
        ..BuildRequest::default()
    }
}

fn archive(dockerfile: &str) -> Bytes {
    let mut archive = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_ustar();
    header.set_size(dockerfile.len() as u64);
    let content = dockerfile.as_bytes();
    archive
        .append_data(&mut header, "Dockerfile", content)
        .unwrap();
    archive.into_inner().unwrap().into()
}

async fn events(
    client: &Client,
    request: &BuildRequest,
    dockerfile: &str,
) -> Result<Vec<BuildEvent>, ClientError> {
    let context = request.git_url.is_empty().then(|| Ok(archive(dockerfile)));
    let mut response = client.build(request, stream::iter(context)).await?;
    let mut events = Vec::new();
    while let Some(event) = response.next().await? {
        events.push(event);
    }
    events.retain(|event| *event != BuildEvent::Heartbeat {});
    Ok(events)
}

async fn built(client: &Client, request: &BuildRequest) -> BuiltImage {
    let events = events(client, request, DOCKERFILE).await.unwrap();
    match events.last() {
        Some(BuildEvent::Built(image)) => image.clone(),
        _ => panic!("{events:?}"),
    }
}

async fn assert_refused(client: &Client, request: &BuildRequest, status: u16, expected: &str) {
    let refusal = refused(events(client, request, DOCKERFILE).await);
    assert!(
        refusal.0 == status && refusal.1.contains(expected),
        "{refusal:?}"
    );
}

#[tokio::test]
async fn a_build_passes_over_a_frozen_node() {
    let cluster = Cluster::start().await;
    for (frozen, other) in [(ONE, "two"), (TWO, "one")] {
        *cluster.control().frozen.lock().unwrap() = vec![frozen];
        assert_eq!(built(&cluster.admin, &request("", "app")).await.node, other);
    }
}

#[tokio::test]
async fn a_build_streams_its_output_and_is_recorded() {
    let cluster = Cluster::start().await;
    cluster.label(TWO, "true");
    let filters = encoded(r#"{"type":["build"],"scope":["swarm"]}"#);
    let path = format!("/events?filters={filters}");
    let mut subscription = cluster.admin.stream(&path).await.unwrap();
    let mut request = request("", "web");
    request.secrets = [("token".to_owned(), BuildSecret::new("hunter2"))].into();

    let image = built(&cluster.admin, &request).await;
    assert_eq!(image.reference, format!("web:latest@{}", image.id));
    assert_eq!(image.platform.architecture, "amd64");
    let failure = events(&cluster.admin, &request, "RUN false").await.unwrap();
    let output = |line: &str| BuildEvent::Output { line: line.into() };
    let expected = [
        BuildEvent::Started {
            node: "two".into(),
            name: "web:latest".into(),
        },
        output("context: Dockerfile"),
        output("secret: token"),
        BuildEvent::Failed {
            status: 422,
            message: "process \"false\" failed: exit code: 1".into(),
        },
    ];
    assert_eq!(failure, expected);
    let expected = [
        "the-admin build start web:latest".to_owned(),
        format!("the-admin build finish {}", image.reference),
        "the-admin build start web:latest".to_owned(),
        "the-admin build fail web:latest".to_owned(),
    ];
    assert_eq!(cluster.audit(), expected);

    let mut text = String::new();
    while text.matches('\n').count() < 4 {
        let chunk = timeout(WAIT_LIMIT, subscription.next()).await.unwrap();
        text += &String::from_utf8_lossy(&chunk.unwrap().unwrap());
    }
    let finish: Value = serde_json::from_str(text.lines().nth(1).unwrap()).unwrap();
    assert_eq!(finish["Action"], "finish");
    let attributes = json!({"name": "web:latest", "node": "two", "image": image.id});
    assert_eq!(finish["Actor"]["Attributes"], attributes);
}

#[tokio::test]
async fn a_manager_builds_on_its_own_engine() {
    let server = Server::manager();
    let node = server.control.state().nodes().next().unwrap().id;
    let archive = String::from_utf8(archive(DOCKERFILE).to_vec()).unwrap();
    let body = format!("{{\"Name\":\"web\"}}\n{archive}");
    upgrade(&server.control, node);
    server.control.raise_level();
    let response = server.http_request("POST", BUILDS_PATH, &body).await;
    let text = String::from_utf8(response.expect(200).body.to_vec()).unwrap();
    let last: Value = serde_json::from_str(text.lines().last().unwrap()).unwrap();
    assert_eq!(last["Built"]["Node"], "eco1", "{text}");
}

#[tokio::test]
async fn operators_build_only_where_an_admin_has_allowed_it() {
    let cluster = Cluster::start().await;
    let operator = cluster.manager.client("operator").await;
    let member = cluster.member().await;
    let web = request("team", "web");
    let command = "swarmr node update --label-add io.swarmr.builder=team one";
    assert_refused(&member, &web, 403, command).await;
    assert_refused(&operator, &web, 403, command).await;

    let node = cluster.control().state().node(ONE).unwrap().clone();
    let path = format!("/nodes/{ONE}/update?version={}", node.meta.version);
    let spec =
        json!({"Role": "worker", "Availability": "active", "Labels": {BUILDER_LABEL: "true"}});
    let (status, message) = http_request(&operator, "POST", &path, &spec).await;
    assert!(
        status == 403 && message.contains("who may build"),
        "{message}"
    );

    cluster.label(TWO, "lab,team");
    let image = built(&member, &web).await;
    assert_eq!(image.node, "two");
    let expected = format!("swarmr.internal/team/web:latest@{}", image.id);
    assert_eq!(image.reference, expected);
    assert_eq!(built(&operator, &web).await.reference, expected);
    assert_refused(&member, &request("lab", "web"), 403, "another namespace").await;
    assert_refused(&operator, &request("", "web"), 403, "namespace default").await;
    let mut over_ssh = web.clone();
    over_ssh.git_url = "git@git.test:web.git".to_owned();
    assert_refused(&member, &over_ssh, 403, "the node's keys").await;
    // Without a builder of its own, an admin's build avoids those of other namespaces.
    for name in ["a", "b", "c", "d"] {
        assert_eq!(built(&cluster.admin, &request("", name)).await.node, "one");
    }
}

#[tokio::test]
async fn a_namespace_neither_replaces_nor_runs_the_images_of_others() {
    let cluster = Cluster::start().await;
    cluster.label(ONE, "true");
    let member = cluster.member().await;
    let foreign = "swarmr.internal/lab/web:1";
    let image = built(&member, &request("team", foreign)).await;
    let expected = format!("swarmr.internal/team/{foreign}@{}", image.id);
    assert_eq!(image.reference, expected);

    let service = |name: &str, image: &str| json!({"Name": name, "TaskTemplate": {"ContainerSpec": {"Image": image}}});
    for (image, expected) in [(foreign, 403), (image.reference.as_str(), OK)] {
        let spec = service("team_web", image);
        let (status, message) = http_request(&member, "POST", "/services/create", &spec).await;
        assert_eq!(status, expected, "{message}");
    }

    let mut privileged = service("team_root", "swarmr.internal/team/root");
    privileged["Swarmr"] = json!({"HostConfig": {"Privileged": true}});
    let created = cluster.manager.server.post("/services/create", &privileged);
    created.await.expect(201);
    assert_refused(&member, &request("team", "root"), 403, "without a digest").await;
}

#[tokio::test]
async fn an_admins_build_belongs_to_the_namespace_that_runs_it() {
    let cluster = Cluster::start().await;
    let member = cluster.member().await;
    let id = Digest::from_bytes([1; 32]);
    let holder = ImageHolder {
        node: ONE,
        hostname: "one".to_owned(),
        image: id,
        details: Some(ImageDetails {
            build_names: vec!["shop-web:swarmr-build-010101010101".to_owned()],
            ..ImageDetails::default()
        }),
        is_trusted: false,
    };
    let names = ["shop-web:latest", "alias:1"];
    let holders = names.map(|name| (name.to_owned(), holder.clone()));
    *cluster.control().holders.lock().unwrap() = holders.into();
    let service = |name: &str, container: Value| json!({"Name": name, "TaskTemplate": {"ContainerSpec": container}});
    let mount = json!({"Type": "image", "Source": "alias:1", "Target": "/source"});
    let containers = [
        json!({"Image": "shop-web:latest"}),
        json!({"Image": format!("other:1@{id}")}),
        json!({"Image": "busybox:1", "Mounts": [mount]}),
    ];
    for container in &containers {
        let spec = service("team_web", container.clone());
        let (status, message) = http_request(&member, "POST", "/services/create", &spec).await;
        assert_eq!(status, 403, "{message}");
        assert!(
            message.contains("not a build of namespace team"),
            "{message}"
        );
    }

    let first = service(
        "team_first",
        json!({"Image": format!("shop-web:latest@{id}")}),
    );
    let created = cluster.manager.server.post("/services/create", &first);
    created.await.expect(201);
    let spec = service("team_web", containers[0].clone());
    let (status, message) = http_request(&member, "POST", "/services/create", &spec).await;
    assert_eq!(status, OK, "{message}");
}

#[tokio::test]
async fn a_name_returns_to_the_node_with_its_cache() {
    let cluster = Cluster::start().await;
    let node_of = async |name: &str| built(&cluster.admin, &request("", name)).await.node;
    let mut used = BTreeSet::new();
    for repository in "abcdefgh".chars() {
        let node = node_of(&format!("{repository}:1")).await;
        assert_eq!(node_of(&format!("{repository}:2")).await, node);
        used.insert(node);
    }
    assert_eq!(Vec::from_iter(used), ["one", "two"]);

    for (node, hostname) in [(ONE, "one"), (TWO, "two")] {
        let holder = ImageHolder {
            node,
            hostname: hostname.to_owned(),
            image: Digest::from_bytes([1; 32]),
            details: Some(ImageDetails {
                build_names: vec!["a:swarmr-build-010101010101".to_owned()],
                ..ImageDetails::default()
            }),
            is_trusted: false,
        };
        *cluster.control().holders.lock().unwrap() = vec![("a:1".to_owned(), holder)];
        assert_eq!(node_of("a:1").await, hostname);
    }
    cluster.control().node_state(TWO, NodeState::Down);
    assert_eq!(node_of("a:1").await, "one");
    cluster.label(TWO, "true");
    assert_refused(&cluster.admin, &request("", "a"), 503, "two is not ready").await;
}

#[tokio::test]
async fn only_an_admin_builds_elsewhere_while_the_builders_of_a_namespace_are_down() {
    let cluster = Cluster::start().await;
    let member = cluster.member().await;
    let web = request("team", "web");
    cluster.label(TWO, "team");
    cluster.control().node_state(TWO, NodeState::Down);
    assert_eq!(built(&cluster.admin, &web).await.node, "one");
    assert_refused(&member, &web, 503, "io.swarmr.builder=team NODE").await;
}

#[tokio::test]
async fn a_build_runs_on_a_node_of_its_platform() {
    let cluster = Cluster::start().await;
    cluster.control().describe(TWO, |description| {
        description.architecture = "aarch64".to_owned();
    });
    let mut request = request("", "web");
    let image = built(&cluster.admin, &request).await;
    assert_eq!(image.node, "one");
    assert_eq!(image.excluded_nodes, ["two"]);

    request.platform = "linux/arm64/v8".to_owned();
    let image = built(&cluster.admin, &request).await;
    assert_eq!(image.node, "two");
    assert_eq!(image.platform.architecture, "arm64");

    request.platform = "linux/riscv64".to_owned();
    let events = events(&cluster.admin, &request, DOCKERFILE).await.unwrap();
    assert!(
        matches!(&events[1], BuildEvent::Warning { message } if message.contains("emulates")),
        "{events:?}"
    );
}

#[tokio::test]
async fn builds_queue_and_a_disconnect_cancels_one() {
    let cluster = Cluster::start().await;
    cluster.label(ONE, "true");
    let start_until = async |dockerfile: &str, expected: &str| {
        let context = stream::iter([Ok(archive(dockerfile))]);
        let request = request("", "web");
        let mut build = cluster.admin.build(&request, context).await.unwrap();
        loop {
            let event = timeout(WAIT_LIMIT, build.next()).await.unwrap();
            if let BuildEvent::Output { line } = event.unwrap().unwrap() {
                assert!(line.starts_with(expected), "{line}");
                return build;
            }
        }
    };
    let mut running = Vec::new();
    for _ in 0..4 {
        running.push(start_until("RUN sleep infinity", "context").await);
    }
    let mut waiting = start_until(DOCKERFILE, "waiting for one of the node's 4 builds").await;
    running.pop();
    let finished = async {
        while !matches!(waiting.next().await.unwrap().unwrap(), BuildEvent::Built(_)) {}
        let cancelled = "the-admin build cancel web:latest".to_owned();
        while !cluster.audit().contains(&cancelled) {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    timeout(WAIT_LIMIT, finished).await.unwrap();
}

#[tokio::test]
async fn an_unreachable_builder_fails_the_build() {
    let cluster = Cluster::start().await;
    cluster.label(ONE, "true");
    cluster.control().set_proxy(ONE, None);
    let request = request("", "web");
    let events = events(&cluster.admin, &request, DOCKERFILE).await.unwrap();
    assert!(
        matches!(events.last(), Some(BuildEvent::Failed { status: 503, message }) if message.contains("node one")),
        "{events:?}"
    );
}

#[tokio::test]
async fn a_refusal_reaches_a_client_that_is_still_uploading() {
    let cluster = Cluster::start().await;
    let member = cluster.member().await;
    let chunks = stream::repeat_with(|| Ok(Bytes::from(vec![0; 64 << 10])));
    let context = chunks.take(128).chain(stream::pending());
    let (status, message) = refused(member.build(&request("team", "web"), context).await);
    assert_eq!(status, 403, "{message}");
}

#[tokio::test]
async fn invalid_parameters_are_refused_without_quoting_secrets() {
    let server = Server::manager();
    let large = "a".repeat(30_000);
    for (parameters, expected) in [
        (json!({}), "it is empty"),
        (json!({"Name": "Web"}), "lowercase"),
        (json!({"Name": "web:swarmr-build-1"}), "tag of this form"),
        (json!({"Name": "a", "Network": "host"}), "unknown field"),
        (json!({"Name": "a", "Secrets": "hunter2"}), "at Secrets"),
        (json!({"Name": "a", "Secrets": {"b": "hunter2!"}}), "base64"),
        (
            json!({"Name": "a", "RegistryAuth": {"b": "hunter2"}}),
            "AuthConfig",
        ),
        (json!({"Name": "a", "GitURL": "/srv/hunter2"}), "Git URL"),
        (
            json!({"Name": "a", "Dockerfile": "../a"}),
            "inside the context",
        ),
        (
            json!({"Name": "a", "Platform": "linux/amd64,linux/arm64"}),
            "platform",
        ),
        (json!({"Name": "a", "Args": {"A": large}}), "exceed 20 KiB"),
    ] {
        let response = server.post(BUILDS_PATH, &parameters).await;
        let message = response.expect(400).message();
        assert!(message.contains(expected), "{message}");
        assert!(!message.contains("hunter2"), "{message}");
    }
}

#[tokio::test]
async fn a_build_follows_its_base_but_only_to_a_builder() {
    let cluster = Cluster::start().await;
    let base = built(&cluster.admin, &request("", "base")).await;
    let mut request = request("", "");
    request.node_id.clone_from(&base.node_id);
    request.bases = [("base".to_owned(), base.reference)].into();
    for number in 0..8 {
        request.name = format!("app{number}");
        assert_eq!(built(&cluster.admin, &request).await.node, base.node);
    }
    cluster.label(if base.node == "one" { TWO } else { ONE }, "true");
    assert_refused(&cluster.admin, &request, 409, "is not a builder").await;
    request.bases = [("base".to_owned(), "base:latest".to_owned())].into();
    assert_refused(&cluster.admin, &request, 400, "NAME:TAG@ID").await;
}
