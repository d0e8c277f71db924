//! Nodes that temporarily or permanently cannot serve a request report the reason.

use std::sync::atomic::Ordering;

use swarmr_protocol::status::LocalNodeState;
use swarmr_spec::{NodeId, Role};

use super::harness::{Recorded, Server, service};

#[tokio::test]
async fn unavailability_errors_have_a_reason_and_a_code() {
    let recorded = Recorded::load("api-1.41");
    let server = Server::manager();
    let spec = service("web", "nginx");

    server.control.faults.unknown.store(true, Ordering::Relaxed);
    let response = server
        .post("/services/create", &spec)
        .await
        .expect(500)
        .json();
    assert_eq!(response["code"], "outcome-unknown");
    server
        .control
        .faults
        .unknown
        .store(false, Ordering::Relaxed);

    server
        .control
        .faults
        .no_quorum
        .store(true, Ordering::Relaxed);
    let response = server.get("/services").await.expect(503).json();
    assert_eq!(response["code"], "no-quorum");
    server.get("/networks").await.expect(200);
    server
        .control
        .faults
        .no_quorum
        .store(false, Ordering::Relaxed);

    server.control.faults.panics.store(true, Ordering::Relaxed);
    let response = server.get("/services").await.expect(500);
    assert_eq!(response.headers["swarm"], "active/manager");
    server.control.faults.panics.store(false, Ordering::Relaxed);
    server.get("/services").await.expect(200);

    server.control.set_local_node_state(LocalNodeState::Member {
        node: NodeId::from_bits(2),
        cluster: recorded.cluster,
        role: Role::Worker,
        addr: "10.99.0.2:2377".to_owned(),
        managers: vec![(recorded.node, "10.99.0.1:2377".to_owned())],
    });
    let response = server.get("/services").await.expect(503);
    assert_eq!(response.json()["code"], "not-manager");
    assert_eq!(response.headers["swarm"], "active/worker");
    assert!(
        response
            .message()
            .contains("This node is not a swarm manager")
    );

    server
        .control
        .set_local_node_state(LocalNodeState::Inactive);
    let response = server.get("/swarm").await.expect(503);
    assert_eq!(response.json()["code"], "not-in-cluster");
    assert_eq!(response.headers["swarm"], "inactive");
    let info = server.get("/info").await.expect(200).json();
    assert_eq!(info["Swarm"]["LocalNodeState"], "inactive");
}
