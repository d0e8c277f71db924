//! Endpoints for the cluster and its nodes.

use serde_json::json;
use swarmr_io::engine_address::EngineAddress;
use swarmr_spec::NodeId;

use super::fake_control::FakeControl;
use super::harness::{Server, version_of};

#[tokio::test]
async fn cluster_init_token_rotation_and_leave() {
    let server = Server::start(FakeControl::outside(), EngineAddress::Fake);
    let init = json!({"ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": "", "Availability": "",
        "ForceNewCluster": false, "Spec": {"Labels": null, "Orchestration": {}, "Raft": {}, "CAConfig": {}}});
    let node = server.post("/swarm/init", &init).await.expect(200).json();
    assert_eq!(node.as_str().unwrap().len(), 25);
    let swarm = server.get("/swarm").await.expect(200).json();
    assert_eq!(swarm["Spec"]["Name"], "default");
    let version = swarm["Version"]["Index"].as_u64().unwrap();
    let before = swarm["JoinTokens"].clone();
    server
        .post(
            &format!("/swarm/update?version={version}&rotateWorkerToken=true"),
            &swarm["Spec"],
        )
        .await
        .expect(200);
    let after = server.get("/swarm").await.json()["JoinTokens"].clone();
    assert_ne!(after["Worker"], before["Worker"]);
    assert_eq!(after["Manager"], before["Manager"]);
    assert_eq!(
        server.get("/swarm/unlockkey").await.json(),
        json!({"UnlockKey": ""})
    );
    server
        .http_request("POST", "/swarm/leave?force=1", "")
        .await
        .expect(200);
    server.get("/swarm").await.expect(503);
}

#[tokio::test]
async fn nodes_are_updated_and_removed() {
    let server = Server::manager();
    let worker = NodeId::from_bits(77);
    server.control.add_worker(worker, "eco2");
    let version = version_of(&server, "/nodes/eco2").await;
    let spec = json!({"Name": "second", "Labels": {"zone": "b"}, "Role": "worker", "Availability": "drain"});
    server
        .post(&format!("/nodes/eco2/update?version={version}"), &spec)
        .await
        .expect(200);
    let got = server.get("/nodes/second").await.expect(200).json();
    assert_eq!(got["Spec"], spec);
    assert_eq!(got["Swarmr"], json!({"Drain": {"Tasks": []}}));
    let version = version_of(&server, "/nodes/second").await;
    let path = format!("/nodes/second/update?version={version}&drainTimeout");
    for wrong in ["soon", "-5m"] {
        let response = server.post(&format!("{path}={wrong}"), &spec).await;
        assert!(response.expect(400).message().contains("drainTimeout"));
    }
    server.post(&format!("{path}=5m"), &spec).await.expect(200);
    let got = server.get("/nodes/second").await.expect(200).json();
    assert!(got["Swarmr"]["Drain"]["Deadline"].is_string(), "{got}");
    let response = server
        .http_request("DELETE", "/nodes/second", "")
        .await
        .expect(400);
    assert!(response.message().contains("is not down"));
    server
        .http_request("DELETE", "/nodes/second?force=True", "")
        .await
        .expect(200);
    server.get("/nodes/second").await.expect(404);
}
