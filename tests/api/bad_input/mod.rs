//! Invalid requests. Each is rejected with the right status and a descriptive message, and leaves
//! the state unchanged.

mod services;

use serde_json::{Value, json};
use swarmr_io::engine_address::EngineAddress;

use super::fake_control::FakeControl;
use super::harness::{Recorded, Server, TestResponse, service};

/// Asserts that the response has this status and that its message contains `expected_text`.
fn assert_error(request: &str, response: &TestResponse, status: u16, expected_text: &str) {
    let output = response.message();
    assert_eq!(response.status.as_u16(), status, "{request}\n{output}");
    assert!(output.contains(expected_text), "{request}\n{output}");
}

#[tokio::test]
async fn all_problems_of_a_service_are_reported_at_once() {
    let server = Server::manager();
    let body = json!({
        "Name": "-", "TaskTemplate": {"ContainerSpec": {"Image": "Bad"}, "Resources": {"Limits": {"MemoryBytes": 1}}},
        "UpdateConfig": {"MaxFailureRatio": 2}
    });
    let response = server
        .post("/services/create", &body)
        .await
        .expect(400)
        .json();
    let fields: Vec<&str> = response["problems"]
        .as_array()
        .unwrap()
        .iter()
        .map(|problem| problem["field"].as_str().unwrap())
        .collect();
    assert_eq!(
        fields,
        [
            "Name",
            "TaskTemplate.ContainerSpec.Image",
            "TaskTemplate.Resources.Limits.MemoryBytes",
            "UpdateConfig.MaxFailureRatio"
        ]
    );
    for problem in response["problems"].as_array().unwrap() {
        assert!(
            response["message"]
                .as_str()
                .unwrap()
                .contains(problem["allowed"].as_str().unwrap())
        );
    }
}

#[tokio::test]
async fn invalid_requests_for_other_objects_are_rejected() {
    let server = Server::manager();
    server
        .post("/services/create", &service("web", "nginx"))
        .await
        .expect(201);
    server
        .post(
            "/networks/create",
            &json!({"Name": "app", "Driver": "overlay"}),
        )
        .await
        .expect(201);
    server
        .post("/configs/create", &json!({"Name": "c1", "Data": "Yw=="}))
        .await
        .expect(201);
    let node = Recorded::load("api-1.41").node.to_string();
    let node_version =
        server.get(&format!("/nodes/{node}")).await.json()["Version"]["Index"].to_string();
    let web_version = server.get("/services/web").await.json()["Version"]["Index"].to_string();
    let swarm_version = server.get("/swarm").await.json()["Version"]["Index"].to_string();
    let big = "QUFB".repeat(400_000);
    let spec = service("web", "nginx").to_string();
    let rows: Vec<(&str, String, String, u16, &str)> = vec![
        ("POST", "/services/web/update".into(), spec.clone(), 400, "invalid service version ''"),
        ("POST", "/services/web/update?version=x".into(), spec.clone(), 400, "invalid service version 'x'"),
        ("POST", "/services/web/update?version=1".into(), spec.clone(), 409, "update out of sequence"),
        ("POST", "/services/none/update?version=1".into(), spec.clone(), 404, "service none not found"),
        ("POST", format!("/services/web/update?version={web_version}&rollback=next"), spec.clone(), 400, "rollback"),
        ("POST", format!("/services/web/update?version={web_version}&rollback=previous"), String::new(), 400, "does not have a previous spec"),
        ("POST", format!("/services/web/update?version={web_version}&registryAuthFrom=me"), spec, 400, "registryAuthFrom"),
        ("POST", format!("/services/web/update?version={web_version}"), service("other", "nginx").to_string(), 501, "the name"),
        ("POST", format!("/services/web/update?version={web_version}"), json!({"Name": "web", "Mode": {"Global": {}}, "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}}).to_string(), 501, "the mode"),
        ("GET", "/services/none".into(), String::new(), 404, "service none not found"),
        ("DELETE", "/services/none".into(), String::new(), 404, "service none not found"),
        ("GET", "/services?filters={\"bad\":[\"x\"]}".into(), String::new(), 400, "invalid filter 'bad'"),
        ("GET", "/services?filters=nonsense".into(), String::new(), 400, "invalid filters"),
        ("GET", "/services?status=maybe".into(), String::new(), 400, "status"),
        ("GET", "/services/web/logs".into(), String::new(), 400, "stdout"),
        ("GET", "/tasks/none".into(), String::new(), 404, "task none not found"),
        ("GET", "/tasks?filters={\"service\":[\"none\"]}".into(), String::new(), 404, "service none not found"),
        ("GET", "/tasks?filters={\"desired-state\":[\"gone\"]}".into(), String::new(), 400, "desired-state=gone"),
        ("GET", "/nodes/self".into(), String::new(), 404, "node self not found"),
        ("GET", "/nodes?filters={\"role\":[\"king\"]}".into(), String::new(), 400, "role=king"),
        ("POST", format!("/nodes/{node}/update?version={node_version}"), json!({"Availability": "drain"}).to_string(), 400, "Role"),
        ("POST", format!("/nodes/{node}/update?version={node_version}"), json!({"Availability": "idle", "Role": "manager"}).to_string(), 400, "active, pause, drain"),
        ("POST", format!("/nodes/{node}/update?version={node_version}"), json!({"Availability": "active", "Role": "worker"}).to_string(), 400, "last manager"),
        ("POST", format!("/nodes/{node}/update?version=0"), json!({"Availability": "active", "Role": "manager"}).to_string(), 409, "update out of sequence"),
        ("DELETE", format!("/nodes/{node}"), String::new(), 400, "last manager"),
        ("POST", "/networks/create".into(), json!({"Name": "app", "Driver": "overlay"}).to_string(), 409, "already exists"),
        ("POST", "/networks/create".into(), json!({"Name": "", "Driver": "overlay"}).to_string(), 400, "network name"),
        ("POST", "/networks/create".into(), json!({"Name": "n", "Driver": "overlay", "IPAM": {"Config": [{"Subnet": "10.0.0.0/99"}]}}).to_string(), 400, "invalid subnet"),
        ("POST", "/networks/create".into(), json!({"Name": "n", "Driver": "overlay", "IPAM": {"Config": [{"Subnet": "10.9.0.0/24", "Gateway": "10.8.0.1"}]}}).to_string(), 400, "IPAM.Config.Gateway"),
        ("POST", "/networks/create".into(), json!({"Name": "n", "Driver": "overlay", "IPAM": {"Config": [{"Subnet": "10.0.0.0/25"}]}}).to_string(), 400, "overlaps network ingress"),
        ("POST", "/networks/create".into(), json!({"Name": "n", "Driver": "overlay", "ConfigFrom": {"Network": "c"}}).to_string(), 501, "ConfigFrom"),
        ("POST", "/networks/create".into(), json!({"Name": "n", "Driver": "overlay", "EnableIPv6": true, "IPAM": {"Config": [{"Subnet": "fd00::/126"}]}}).to_string(), 400, "IPAM.Config.Subnet"),
        ("POST", "/networks/create".into(), json!({"Name": "n", "Driver": "overlay", "IPAM": {"Config": [{"Subnet": "fd00::/64"}]}}).to_string(), 400, "add --ipv6"),
        ("POST", "/networks/create".into(), json!({"Name": "n", "Driver": "overlay", "Ingress": true}).to_string(), 409, "already present"),
        ("POST", "/networks/gone/connect".into(), json!({"Container": "c"}).to_string(), 404, "network gone not found"),
        ("POST", "/configs/create".into(), json!({"Name": "c1", "Data": "Yw=="}).to_string(), 409, "already exists"),
        ("POST", "/configs/create".into(), json!({"Name": "-c", "Data": "Yw=="}).to_string(), 400, "invalid config name"),
        ("POST", "/configs/create".into(), json!({"Name": "c2", "Data": ""}).to_string(), 400, "larger than 0"),
        ("POST", "/configs/create".into(), json!({"Name": "c2", "Data": big}).to_string(), 400, "at most 1024000 bytes"),
        ("POST", "/configs/create".into(), json!({"Name": "c2", "Data": "%"}).to_string(), 400, "Data"),
        ("POST", "/configs/create".into(), format!("{{\"Name\":\"{}\"}}", "x".repeat(5 << 20)), 413, "larger than"),
        ("GET", "/configs/none".into(), String::new(), 404, "config none not found"),
        ("POST", "/configs/c1/update?version=999".into(), json!({"Name": "c1", "Labels": {}}).to_string(), 409, "update out of sequence"),
        ("POST", "/secrets/create".into(), json!({"Name": "s"}).to_string(), 400, "secret data"),
        ("GET", "/secrets/s".into(), String::new(), 404, "secret s not found"),
        ("DELETE", "/secrets/s".into(), String::new(), 404, "secret s not found"),
        ("POST", "/swarm/init".into(), "{}".into(), 503, "already part of a swarm"),
        ("POST", "/swarm/leave".into(), String::new(), 503, "last manager"),
        ("POST", "/swarm/unlock".into(), json!({"UnlockKey": "k"}).to_string(), 409, "swarm is not locked"),
        ("POST", "/swarm/update?version=0".into(), json!({"Name": "default"}).to_string(), 409, "update out of sequence"),
        ("POST", format!("/swarm/update?version={swarm_version}"), json!({"Name": "mine"}).to_string(), 400, "must be named \"default\""),
        ("POST", format!("/swarm/update?version={swarm_version}&rotateWorkerToken=perhaps"), json!({}).to_string(), 400, "rotateWorkerToken"),
        ("POST", format!("/swarm/update?version={swarm_version}"), json!({"CAConfig": {"NodeCertExpiry": 5}}).to_string(), 400, "1h0m0s"),
        ("POST", format!("/swarm/update?version={swarm_version}"), json!({"EncryptionConfig": {"AutoLockManagers": "perhaps"}}).to_string(), 400, "AutoLockManagers"),
        ("GET", "/events?since=yesterday".into(), String::new(), 400, "invalid time"),
        ("GET", "/v1.23/info".into(), String::new(), 400, "client version 1.23 is too old"),
        ("PUT", "/services/web".into(), String::new(), 404, "does not support PUT, only GET and DELETE"),
        ("GET", "/services/web/what".into(), String::new(), 404, "page not found"),
        ("GET", "/swarmr/v1/what".into(), String::new(), 404, "page not found"),
        ("GET", "/containers/json".into(), String::new(), 503, "--engine fake"),
    ];
    let before = server.control.state();
    for (method, path, body, status, message) in rows {
        let response = server
            .http_request(
                method,
                &path
                    .replace('{', "%7B")
                    .replace('}', "%7D")
                    .replace('"', "%22"),
                &body,
            )
            .await;
        assert_error(&format!("{method} {path}"), &response, status, message);
        assert_eq!(response.headers["api-version"], "1.53");
    }
    let after = server.control.state();
    assert!(before.nodes().eq(after.nodes()));
    assert!(before.services().eq(after.services()));
    assert!(before.networks().eq(after.networks()));
    assert!(before.configs().eq(after.configs()));
}

#[tokio::test]
async fn joining_and_initialising_badly_is_refused() {
    let server = Server::start(FakeControl::outside(), EngineAddress::Fake);
    let token = super::fake_control::WORKER_TOKEN;
    let rows: Vec<(&str, Value, u16, &str)> = vec![
        (
            "/swarm/join",
            json!({"JoinToken": token}),
            400,
            "at least 1 RemoteAddr",
        ),
        (
            "/swarm/join",
            json!({"RemoteAddrs": ["a:1"]}),
            400,
            "JoinToken",
        ),
        (
            "/swarm/join",
            json!({"RemoteAddrs": ["a:1"], "JoinToken": "SWMTKN-1-x"}),
            403,
            "refused",
        ),
        (
            "/swarm/join",
            json!({"RemoteAddrs": ["a:1"], "JoinToken": token}),
            503,
            "no response from a:1",
        ),
        (
            "/swarm/join",
            json!({"RemoteAddrs": ["a:1"], "JoinToken": token, "Availability": "x"}),
            400,
            "availability",
        ),
        (
            "/swarm/init",
            json!({"DefaultAddrPool": ["10.0.0.0/99"]}),
            400,
            "DefaultAddrPool[0]",
        ),
        ("/swarm/init", json!({"SubnetSize": 31}), 400, "SubnetSize"),
        (
            "/swarm/init",
            json!({"DataPathPort": 80}),
            400,
            "DataPathPort",
        ),
        (
            "/swarm/init",
            json!({"Spec": {"Name": "x"}}),
            400,
            "must be named",
        ),
        ("/swarm/leave", json!({}), 503, "not part of a swarm"),
    ];
    for (path, body, status, message) in rows {
        let response = server.post(path, &body).await;
        assert_error(&format!("{path} {body}"), &response, status, message);
    }
    assert_eq!(server.control.state().index(), 0);
}
