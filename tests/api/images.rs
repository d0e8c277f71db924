//! The images of all nodes as one list.

use serde_json::json;
use swarmr_protocol::image::HeldImage;
use swarmr_spec::{NodeId, Timestamp};

use super::fake_control::FakeControl;
use super::fake_engine::FakeEngine;
use super::harness::{Recorded, Server};

const WORKER: NodeId = NodeId::from_bits(77);
const OTHER: NodeId = NodeId::from_bits(78);

fn image(digit: &str, names: &[&str]) -> HeldImage {
    HeldImage {
        id: format!("sha256:{}", digit.repeat(64)),
        names: names.iter().map(|name| (*name).to_owned()).collect(),
        bytes: 7,
        created_at: Timestamp(0),
    }
}

/// Starts a manager with an engine and two workers. `images` holds each node's images.
fn server(engine: &FakeEngine, images: [Vec<HeldImage>; 3]) -> Server {
    let recorded = Recorded::load("api-1.41");
    let control = FakeControl::manager(&recorded);
    control.add_worker(WORKER, "h2");
    control.add_worker(OTHER, "h3");
    let nodes = [recorded.node, WORKER, OTHER];
    *control.images.lock().unwrap() = nodes.into_iter().zip(images).collect();
    Server::start(control, engine.address())
}

#[tokio::test]
async fn images_are_listed_with_their_nodes_and_removed_from_all() {
    let engine = FakeEngine::start().await;
    let one = image("1", &["web:1", "app/web:1"]);
    let server = server(
        &engine,
        [vec![one.clone()], vec![one], vec![image("2", &["used:1"])]],
    );
    let list = server.get("/swarmr/v1/images").await.expect(200).json();
    let rows: Vec<(&str, usize)> = list["Images"]
        .as_array()
        .unwrap()
        .iter()
        .map(|row| {
            (
                row["Name"].as_str().unwrap(),
                row["Nodes"].as_array().unwrap().len(),
            )
        })
        .collect();
    assert_eq!(rows, [("app/web:1", 2), ("used:1", 1), ("web:1", 2)]);
    let removed = server
        .http_request("DELETE", "/swarmr/v1/images/app%2Fweb:1", "")
        .await
        .expect(200)
        .json();
    assert_eq!(removed["Nodes"].as_array().unwrap().len(), 2, "{removed}");
    let removed = server
        .http_request("DELETE", "/swarmr/v1/images/used:1", "")
        .await
        .expect(200)
        .json();
    let expected_errors = json!([{"Hostname": "h3", "Error": "a container has it"}]);
    assert_eq!(
        (&removed["Nodes"], &removed["Errors"]),
        (&json!([]), &expected_errors)
    );
    let refused = server
        .http_request("DELETE", "/swarmr/v1/images/nobody", "")
        .await
        .expect(404);
    assert!(
        refused.message().contains("image ls"),
        "{}",
        refused.message()
    );
}

#[tokio::test]
async fn a_namespace_leaves_no_image_to_the_next_one_of_its_name() {
    let engine = FakeEngine::start().await;
    let other = image("1", &["swarmr.internal/teams/web:1"]);
    let server = server(&engine, [vec![other], vec![], vec![]]);
    let build = || {
        for images in server.control.images.lock().unwrap().values_mut() {
            images.push(image("2", &["swarmr.internal/team/web:1"]));
        }
    };
    let create = "/swarmr/v1/namespaces/create";
    let spec = json!({"Name": "team"});
    server.post(create, &spec).await.expect(201);
    build();
    server
        .http_request("DELETE", "/swarmr/v1/namespaces/team", "")
        .await;
    let list = server
        .get("/swarmr/v1/images")
        .await
        .expect(200)
        .json()
        .to_string();
    assert!(
        list.contains("teams/web") && !list.contains("team/web"),
        "{list}"
    );

    build();
    let refusal = server
        .post(create, &spec)
        .await
        .expect(409)
        .json()
        .to_string();
    assert!(
        refusal.contains("image rm swarmr.internal/team/web:1"),
        "{refusal}"
    );
}
