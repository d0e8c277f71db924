//! The check of a release's images before a rollback.

use serde_json::json;
use swarmr_protocol::image::ImageHolder;
use swarmr_spec::Digest;

use super::fake_control::FakeControl;
use super::fake_engine::FakeEngine;
use super::harness::{Recorded, Server, service};

const IN_REGISTRY: &str = "reg.example/app:1";

#[tokio::test]
async fn rollback_needs_each_image_on_a_node_or_in_the_registry() {
    let engine = FakeEngine::start().await;
    let recorded = Recorded::load("api-1.41");
    let server = Server::start(FakeControl::manager(&recorded), engine.address());
    let create = async |name: &str, image: &str| {
        let mut spec = service(name, image);
        spec["Labels"] = json!({"com.docker.stack.namespace": "shop"});
        server.post("/services/create", &spec).await.expect(201);
    };
    let id = Digest::from_bytes([1; 32]);
    let built = format!("swarmr.internal/shop/app:1@{id}");
    create("shop_built", &built).await;
    create("shop_pulled", IN_REGISTRY).await;
    let releases = "/swarmr/v1/stacks/shop/releases";
    let created = server.post(releases, &json!({})).await.expect(201);
    assert_eq!(created.json(), json!({"Release": 1}));
    create("shop_next", IN_REGISTRY).await;
    for path in ["/services/shop_built", "/services/shop_pulled"] {
        server.http_request("DELETE", path, "").await.expect(200);
    }

    let check = format!("{releases}/1/check");
    let response = server.get(&check).await.expect(200).json();
    let problems = response["Problems"].as_array().unwrap();
    assert_eq!(problems.len(), 1, "{response}");
    let problem = problems[0].as_str().unwrap();
    let expected = format!("no reachable node has image {built}: start");
    assert!(problem.starts_with(&expected), "{problem}");

    let holder = ImageHolder {
        node: recorded.node,
        hostname: "h1".to_owned(),
        image: id,
        details: None,
        is_trusted: true,
    };
    server.control.holders.lock().unwrap().push((built, holder));
    assert_eq!(server.get(&check).await.json(), json!({"Problems": []}));
}

#[tokio::test]
async fn an_empty_secret_of_a_stack_is_named() {
    let server = Server::manager();
    let secret = json!({"Name": "shop_mailer", "Labels": {}, "Data": ""});
    let request = json!({"Stack": {"Secrets": [secret]}});
    let response = server.post("/swarmr/v1/stacks/shop/plan", &request).await;
    let message = response.expect(400).json()["message"].to_string();
    assert!(message.contains("shop_mailer: got 0 bytes"), "{message}");
}
