//! Resolution of tags: logins, fallbacks, local builds and forced updates.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE;
use hyper::Request;
use serde_json::{Value, json};
use swarmr_protocol::image::{ImageDetails, ImageHolder, ImagePlatform, Provenance};
use swarmr_spec::{Digest, NodeId, Timestamp};

use super::fake_control::FakeControl;
use super::fake_engine::{CURRENT_DIGEST, FakeEngine, OLD_DIGEST};
use super::harness::{Recorded, Server, service};

const APP: &str = "reg.example/app:1";
const DOWN: &str = "reg.example/down:1";

struct Cluster {
    server: Server,
    manager: NodeId,
    _engine: FakeEngine,
}

#[derive(Clone, Copy)]
enum Source {
    Build,
    SwarmrBuild,
    /// By this registry digest.
    Pull(Digest),
    /// In the containerd image store, which does not report whether it was pulled.
    Unknown,
}

const fn id(number: u8) -> Digest {
    Digest::from_bytes([number; 32])
}

impl Cluster {
    async fn start() -> Self {
        let engine = FakeEngine::start().await;
        let recorded = Recorded::load("api-1.41");
        Self {
            server: Server::start(FakeControl::manager(&recorded), engine.address()),
            manager: recorded.node,
            _engine: engine,
        }
    }

    /// Gives node 1 (the manager) or a worker an image under `tag`, newer than those before it.
    fn add(&self, node: u128, tag: &str, image: Digest, source: Source) {
        let mut provenance = Provenance::default();
        match source {
            Source::Build | Source::SwarmrBuild => {}
            Source::Pull(digest) => {
                provenance.aliases.push(digest);
                provenance
                    .repositories
                    .push(swarmr_spec::image::repository(tag));
            }
            Source::Unknown => provenance.unverified_manifest = Some(image),
        }
        let mut holders = self.server.control.holders.lock().unwrap();
        let platform = ImagePlatform {
            architecture: "arm64".to_owned(),
            os: "linux".to_owned(),
            variant: String::new(),
        };
        let holder = ImageHolder {
            node: if node == 1 {
                self.manager
            } else {
                NodeId::from_bits(node)
            },
            hostname: format!("h{node}"),
            image,
            details: Some(ImageDetails {
                platforms: vec![platform],
                is_manifest: matches!(source, Source::Unknown),
                bytes: 7,
                created_at: Timestamp(holders.len().try_into().unwrap()),
                provenance,
                build_names: match source {
                    Source::SwarmrBuild => vec![format!("{tag}-permanent")],
                    _ => Vec::new(),
                },
            }),
            is_trusted: node == 1,
        };
        for (name, earlier) in holders.iter_mut() {
            if name.as_str() == tag && earlier.node == holder.node {
                name.clear();
            }
        }
        holders.push((tag.to_owned(), holder));
    }

    /// The digest and the warnings.
    async fn resolve(&self, name: &str) -> (Digest, String) {
        let path = format!("/distribution/{name}/json?warnings=true");
        let response = self.server.get(&path).await.expect(200).json();
        let digest = response["Descriptor"]["digest"].as_str().unwrap();
        (digest.parse().unwrap(), joined(&response["Warnings"]))
    }

    /// Returns the warnings.
    async fn create(&self, name: &str, image: &str) -> String {
        let created = self
            .server
            .post("/services/create", &service(name, image))
            .await;
        joined(&created.expect(201).json()["Warnings"])
    }

    /// Returns the task template afterwards, and the warnings.
    async fn force(&self, name: &str, query: &str) -> (Value, String) {
        let path = format!("/services/{name}");
        let mut before = self.server.get(&path).await.expect(200).json();
        let counter = &mut before["Spec"]["TaskTemplate"]["ForceUpdate"];
        *counter = json!(counter.as_u64().unwrap_or_default() + 1);
        let update = format!(
            "{path}/update?version={}{query}",
            before["Version"]["Index"]
        );
        let updated = self
            .server
            .post(&update, &before["Spec"])
            .await
            .expect(200)
            .json();
        let after = self.server.get(&path).await.expect(200).json();
        (
            after["Spec"]["TaskTemplate"].clone(),
            joined(&updated["Warnings"]),
        )
    }

    async fn forced_digest(&self, name: &str, query: &str) -> Digest {
        let (template, _) = self.force(name, query).await;
        swarmr_spec::image::digest(template["ContainerSpec"]["Image"].as_str().unwrap()).unwrap()
    }
}

fn joined(warnings: &Value) -> String {
    let warnings = warnings.as_array().into_iter().flatten();
    let warnings: Vec<&str> = warnings.filter_map(Value::as_str).collect();
    warnings.join("\n")
}

#[tokio::test]
async fn the_login_of_the_client_a_service_or_the_cluster_is_used() {
    let name = "reg.example/private:1";
    let path = format!("/distribution/{name}/json");
    let request = |method: &str, path: &str, password: &str| {
        let login = URL_SAFE.encode(json!({"username": "u", "password": password}).to_string());
        Request::builder()
            .method(method)
            .uri(path)
            .header("x-registry-auth", login)
    };
    let cluster = Cluster::start().await;
    let server = &cluster.server;
    server.get(&path).await.expect(500);
    server
        .http_request_with(request("GET", &path, "secret"), "")
        .await
        .expect(200);
    let create = request("POST", "/services/create", "secret");
    server
        .http_request_with(create, &service("web", name).to_string())
        .await
        .expect(201);
    assert_eq!(cluster.resolve(name).await, (CURRENT_DIGEST, String::new()));

    let other = "/distribution/reg.example/private-too:1/json";
    server.get(other).await.expect(500);
    let login = json!({"Name": "reg.example", "Username": "robot", "Password": "secret"});
    assert!(
        server
            .post("/swarmr/v1/registries", &login)
            .await
            .status
            .is_success()
    );
    server.get(other).await.expect(200);
    server
        .http_request_with(request("GET", other, "expired"), "")
        .await
        .expect(200);
}

#[tokio::test]
async fn the_login_of_a_service_is_used_for_the_image_of_its_init_container() {
    let name = "reg.example/private:1";
    let cluster = Cluster::start().await;
    let mut spec = service("web", APP);
    spec["Swarmr"] = json!({"InitContainers": [{"Name": "setup", "Image": name}]});
    let login = URL_SAFE.encode(json!({"username": "u", "password": "secret"}).to_string());
    let create = Request::post("/services/create").header("x-registry-auth", login);
    cluster
        .server
        .http_request_with(create, &spec.to_string())
        .await
        .expect(201);
    assert_eq!(cluster.resolve(name).await, (CURRENT_DIGEST, String::new()));
}

#[tokio::test]
async fn a_slow_registry_is_waited_for() {
    let cluster = Cluster::start().await;
    let name = "reg.example/slow:1";
    cluster.add(1, name, id(1), Source::Pull(OLD_DIGEST));
    assert_eq!(cluster.resolve(name).await, (CURRENT_DIGEST, String::new()));
}

#[tokio::test]
async fn digest_fallback_warning_reaches_swarmr_and_docker_clients() {
    let cluster = Cluster::start().await;
    cluster.add(1, DOWN, id(1), Source::Pull(id(11)));
    let (digest, warning) = cluster.resolve(DOWN).await;
    let pinned = format!("{DOWN}@{digest}");
    assert_eq!(digest, id(1));
    assert!(
        warning.contains(&pinned) && warning.contains("connection refused"),
        "{warning}"
    );
    // Docker's client asks without the flag.
    cluster
        .server
        .get(&format!("/distribution/{DOWN}/json"))
        .await
        .expect(200);
    assert_eq!(cluster.create("first", &pinned).await, warning);
    assert_eq!(
        cluster.create("second", &pinned).await,
        "",
        "each is shown once"
    );
}

#[tokio::test]
async fn an_outage_does_not_return_a_service_to_an_older_tag() {
    let cluster = Cluster::start().await;
    cluster.add(1, DOWN, id(1), Source::Pull(id(11)));
    cluster.add(2, "reg.example/down:untagged", id(2), Source::Pull(id(12)));
    cluster.create("web", &format!("{DOWN}@{}", id(12))).await;
    let (digest, warning) = cluster.resolve(DOWN).await;
    assert_eq!(digest, id(12));
    assert!(warning.contains("already deployed"), "{warning}");
}

#[tokio::test]
async fn a_stack_that_does_not_pull_gets_what_the_cluster_has() {
    let cluster = Cluster::start().await;
    let path = format!("/distribution/{APP}/json?warnings=true&cached-for=shop");
    let cached = async || {
        let response = cluster.server.get(&path).await.expect(200).json();
        assert_eq!(joined(&response["Warnings"]), "");
        response["Descriptor"]["digest"].clone()
    };
    cluster.server.get(&path).await.expect(404);
    cluster.add(2, "reg.example/app:untagged", id(1), Source::Pull(id(11)));
    cluster.add(2, "reg.example/app:other", id(2), Source::Pull(id(12)));
    let mut web = service("shop_web", &format!("{APP}@{}", id(11)));
    web["Labels"] = json!({"com.docker.stack.namespace": "shop"});
    cluster
        .server
        .post("/services/create", &web)
        .await
        .expect(201);
    cluster.create("other", &format!("{APP}@{}", id(12))).await;
    assert_eq!(cached().await, json!(id(11)));
    cluster.add(1, APP, id(3), Source::Build);
    assert_eq!(cached().await, json!(id(3)));
}

#[tokio::test]
async fn an_image_that_only_nodes_have_is_pinned_by_its_id() {
    let cluster = Cluster::start().await;
    cluster.add(2, "app:2", id(2), Source::Build);
    cluster.add(1, "app:2", id(1), Source::Build);
    cluster.add(2, "db:latest", id(2), Source::Build);
    assert_eq!(cluster.resolve("app:2").await, (id(1), String::new()));
    assert_eq!(cluster.resolve("docker.io/library/db").await.0, id(2));
    cluster.add(3, "app:2", id(3), Source::Build);
    let (digest, warning) = cluster.resolve("app:2").await;
    assert_eq!(digest, id(1));
    assert!(
        warning.contains("node h3 has a different app:2"),
        "{warning}"
    );
    cluster.add(3, "db:latest", id(3), Source::Build);
    let refused = cluster
        .server
        .get("/distribution/db/json")
        .await
        .expect(404)
        .message();
    assert!(
        refused.contains("h2 has") && refused.contains("h3 has"),
        "{refused}"
    );
    cluster
        .server
        .get("/distribution/..%2Finfo/json")
        .await
        .expect(400);
}

#[tokio::test]
async fn the_registry_wins_over_every_nodes_image() {
    let cluster = Cluster::start().await;
    for (node, image, source, warning) in [
        (
            1,
            id(1),
            Source::Build,
            "not the build of that name on node h1",
        ),
        (1, id(2), Source::Unknown, ""),
        (1, id(3), Source::Pull(OLD_DIGEST), ""),
        (1, OLD_DIGEST, Source::Unknown, ""),
        (
            2,
            id(4),
            Source::Build,
            "not the build of that name on node h2",
        ),
    ] {
        cluster.add(node, APP, image, source);
        let (digest, warnings) = cluster.resolve(APP).await;
        assert_eq!(digest, CURRENT_DIGEST);
        assert!(
            warnings.contains(warning) && warnings.is_empty() == warning.is_empty(),
            "{warnings}"
        );
    }
}

#[tokio::test]
async fn a_forced_update_picks_up_a_rebuild_and_a_rollback_undoes_it() {
    for source in [Source::Build, Source::Unknown] {
        let cluster = Cluster::start().await;
        cluster.add(1, "app:1", id(1), source);
        cluster.create("web", &format!("app:1@{}", id(1))).await;
        cluster.create("idle", &format!("app:1@{}", id(1))).await;
        assert_eq!(cluster.forced_digest("web", "").await, id(1));
        cluster.add(1, "app:1", id(2), source);
        assert_eq!(cluster.forced_digest("web", "&keepImage=true").await, id(1));
        let restarted = cluster
            .server
            .http_request("POST", "/swarmr/v1/services/idle/restart", "");
        restarted.await.expect(200);
        let shown = cluster
            .server
            .get("/services/idle")
            .await
            .expect(200)
            .json();
        assert!(shown["Spec"].to_string().contains(&id(1).hex()), "{shown}");
        let (template, _) = cluster.force("web", "").await;
        assert_eq!(
            template["ContainerSpec"]["Image"],
            format!("app:1@{}", id(2))
        );
        let platforms = json!([{"Architecture": "arm64", "OS": "linux"}]);
        assert_eq!(template["Placement"]["Platforms"], platforms);
        assert_eq!(
            cluster.forced_digest("web", "&rollback=previous").await,
            id(1)
        );
    }
}

#[tokio::test]
async fn a_forced_update_keeps_a_registry_digest() {
    for (image, source) in [
        (id(1), Source::Pull(OLD_DIGEST)),
        (OLD_DIGEST, Source::Unknown),
    ] {
        let cluster = Cluster::start().await;
        cluster.add(1, APP, image, source);
        cluster.create("web", &format!("{APP}@{OLD_DIGEST}")).await;
        assert_eq!(cluster.forced_digest("web", "").await, OLD_DIGEST);
        cluster.add(1, APP, id(2), Source::Build);
        assert_eq!(cluster.forced_digest("web", "").await, OLD_DIGEST);
    }
}

#[tokio::test]
async fn a_forced_update_ends_a_fallback_but_keeps_a_build_from_a_public_image() {
    let cluster = Cluster::start().await;
    cluster.add(1, APP, id(1), Source::Pull(OLD_DIGEST));
    cluster
        .create("fallback", &format!("{APP}@{}", id(1)))
        .await;
    let (template, _) = cluster.force("fallback", "").await;
    assert_eq!(
        template["ContainerSpec"]["Image"],
        format!("{APP}@{CURRENT_DIGEST}")
    );
    let platforms = json!([{"Architecture": "amd64", "OS": "linux"}, {"OS": "linux"}]);
    assert_eq!(template["Placement"]["Platforms"], platforms);

    let pinned = format!("reg.example/own:1@{}", id(2));
    cluster.add(1, "renamed:1", id(2), Source::Build);
    cluster.create("build", &pinned).await;
    let (template, warning) = cluster.force("build", "").await;
    assert_eq!(template["ContainerSpec"]["Image"], pinned);
    assert!(
        warning.starts_with(&format!("keeping image {pinned}")),
        "{warning}"
    );
}

#[tokio::test]
async fn internal_and_pinned_builds_are_resolved_without_a_registry() {
    let cluster = Cluster::start().await;
    let internal = "swarmr.internal/shop/app:1";
    let path = format!("/distribution/{internal}/json");
    let missing = cluster.server.get(&path).await.expect(404).json();
    let message = missing["message"].as_str().unwrap();
    assert!(message.contains("swarmr build"), "{message}");

    // A query to the registry of `DOWN` would fail.
    let pinned = format!("{DOWN}@{}", id(3));
    cluster.add(2, internal, id(1), Source::SwarmrBuild);
    cluster.add(2, &pinned, id(3), Source::SwarmrBuild);
    for (name, image) in [(internal, id(1)), (pinned.as_str(), id(3))] {
        assert_eq!(cluster.resolve(name).await, (image, String::new()));
    }

    // A worker cannot take over a registry's name by claiming to have built it.
    cluster.add(2, APP, id(4), Source::SwarmrBuild);
    assert_eq!(cluster.resolve(APP).await.0, CURRENT_DIGEST);

    // Nor can a manager.
    cluster.add(1, APP, id(2), Source::SwarmrBuild);
    assert_eq!(cluster.resolve(APP).await.0, CURRENT_DIGEST);
}

#[tokio::test]
async fn a_strict_lookup_falls_back_only_to_what_no_registry_has_supplied() {
    let cluster = Cluster::start().await;
    let strict = async |name: &str| {
        let path = format!("/distribution/{name}/json?warnings=true&strict=true");
        cluster.server.get(&path).await
    };
    cluster.add(1, DOWN, id(1), Source::Build);
    let local = strict(DOWN).await.expect(200).json();
    assert_eq!(local["Descriptor"]["digest"], json!(id(1)));

    // A denial is not repeated, so this takes no time.
    let private = "reg.example/private:1";
    strict(private).await.expect(500);
    cluster.add(
        2,
        "reg.example/private:untagged",
        id(2),
        Source::Pull(id(12)),
    );
    cluster
        .create("web", &format!("{private}@{}", id(12)))
        .await;
    strict(private).await.expect(424);
    cluster.add(1, private, id(3), Source::Build);
    strict(private).await.expect(424);
    assert_eq!(cluster.resolve(private).await.0, id(12));
}
