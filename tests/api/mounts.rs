//! Writing a service warns about nodes that lack its bind-mount sources.

use serde_json::{Value, json};
use swarmr_io::engine_address::EngineAddress;
use swarmr_spec::NodeId;

use super::fake_control::FakeControl;
use super::harness::{Recorded, Server};

const WORKER: NodeId = NodeId::from_bits(77);
const UNRESPONSIVE_NODE: NodeId = NodeId::from_bits(78);

fn service(constraint: &str) -> Value {
    let mount = |kind: &str, source: &str, options: Value| json!({"Type": kind, "Source": source, "Target": format!("/in/{source}"), "BindOptions": options});
    json!({"Name": "web", "TaskTemplate": {
        "ContainerSpec": {"Image": "web:1", "Mounts": [
            mount("bind", "/srv/data", json!({})),
            mount("bind", "/srv/there", json!({})),
            mount("bind", "/srv/made", json!({"CreateMountpoint": true})),
            mount("volume", "data", json!({})),
        ]},
        "Placement": {"Constraints": [constraint]}
    }})
}

#[tokio::test]
async fn service_write_warns_about_what_nodes_lack() {
    let recorded = Recorded::load("api-1.41");
    let control = FakeControl::manager(&recorded);
    control.add_worker(WORKER, "h2");
    control.add_worker(UNRESPONSIVE_NODE, "h3");
    *control.paths.lock().unwrap() = [
        (
            recorded.node,
            vec!["/srv/there".to_owned(), "/srv/data".to_owned()],
        ),
        (WORKER, vec!["/srv/there".to_owned()]),
    ]
    .into();
    let server = Server::start(control, EngineAddress::Fake);
    let created = server
        .post("/services/create", &service("node.hostname!=x"))
        .await;
    let created = created.expect(201).json();
    let warnings = created["Warnings"].as_array().unwrap();
    let [warning] = warnings.as_slice() else {
        panic!("{created}");
    };
    let warning = warning.as_str().unwrap();
    assert!(
        warning.starts_with("bind mount source /srv/data does not exist on h2:"),
        "{warning}"
    );

    let version = server.get("/services/web").await.json()["Version"]["Index"].clone();
    let update = format!("/services/web/update?version={version}");
    let updated = server.post(&update, &service("node.hostname!=h2")).await;
    let updated = updated.expect(200).json();
    assert_eq!(updated["Warnings"], Value::Null, "it may not run there");
}
