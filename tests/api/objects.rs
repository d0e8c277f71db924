//! Namespaces, selector services and network policies over HTTP.

use serde_json::{Value, json};
use swarmr_state::objects::task::{Slot, TaskState};

use super::harness::{Recorded, Server, encoded, service, version_of};
use crate::page::upgrade;

pub(crate) const NAMESPACE: &str = "/swarmr/v1/namespaces/team";
pub(crate) const SELECTOR: &str = "/swarmr/v1/selector-services/team_shop";
pub(crate) const POLICY: &str = "/swarmr/v1/network-policies/team_closed";

async fn create(server: &Server, path: &str, mut spec: Value) {
    let (kind, name) = path.rsplit_once('/').unwrap();
    spec["Name"] = json!(name);
    let created = server.post(&format!("{kind}/create"), &spec).await;
    assert_eq!(created.expect(201).json()["ID"], name);
}

/// Starts a manager with the namespace `team`, whose services `team_blue` and `team_green` have one
/// task each, and with the service `private` outside it.
pub(crate) async fn with_team() -> Server {
    let server = Server::manager();
    upgrade(&server);
    let team = json!({"Labels": {"tier": "gold"}, "Quota": {"Services": 3}, "Weight": 2});
    create(&server, NAMESPACE, team).await;
    let network = json!({"Name": "team_net", "Driver": "overlay"});
    server.post("/networks/create", &network).await.expect(201);
    for (name, colour) in [
        ("team_blue", "blue"),
        ("team_green", "green"),
        ("private", "blue"),
    ] {
        let mut spec = service(name, "nginx:1");
        // This key is also a field's name, whose case the API corrects.
        spec["Labels"] = json!({"name": colour});
        spec["TaskTemplate"]["Networks"] = json!([{"Target": "team_net"}]);
        server.post("/services/create", &spec).await.expect(201);
        let id = server.control.state().find_service(name).unwrap().id;
        let node = Recorded::load("api-1.41").node;
        server
            .control
            .run_task(id, Slot::Replica(1), node, TaskState::Running);
    }
    let blue = json!({"MatchLabels": {"name": "blue"}});
    let shop =
        json!({"Selector": blue, "Network": "team_net", "Ports": [{"Port": 80, "Target": 8080}]});
    create(&server, SELECTOR, shop).await;
    create(&server, POLICY, json!({"Selector": blue, "Ingress": []})).await;
    server
}

/// Changes an object's spec, and returns the warnings.
async fn update(server: &Server, path: &str, change: impl FnOnce(&mut Value)) -> Value {
    let mut spec = server.get(path).await.expect(200).json()["Spec"].take();
    change(&mut spec);
    let path = format!("{path}/update?version={}", version_of(server, path).await);
    server.post(&path, &spec).await.expect(200).json()["Warnings"].take()
}

#[tokio::test]
async fn objects_are_listed_updated_by_version_and_removed() {
    let server = with_team().await;
    for path in [POLICY, SELECTOR, NAMESPACE] {
        let (kind, name) = path.rsplit_once('/').unwrap();
        let old = server.get(path).await.json();
        let version = version_of(&server, path).await;
        let again = server.post(&format!("{kind}/create"), &old["Spec"]).await;
        again.expect(409);
        update(&server, path, |spec| {
            spec["Labels"] = json!({"seen": "yes"})
        })
        .await;
        let outdated = format!("{path}/update?version={version}");
        server.post(&outdated, &old["Spec"]).await.expect(409);
        let mut renamed = old["Spec"].clone();
        renamed["Name"] = json!("other");
        let refused = server.post(&outdated, &renamed).await.expect(400);
        assert!(
            refused.message().contains("cannot be renamed"),
            "{}",
            refused.message()
        );
        let filters = encoded(r#"{"label": ["seen=yes"]}"#);
        let listed = server
            .get(&format!("{kind}?filters={filters}"))
            .await
            .json();
        assert_eq!(listed.as_array().unwrap().len(), 1, "{listed}");
        assert_eq!(listed[0]["Spec"]["Name"], name);
    }
    server
        .http_request("DELETE", NAMESPACE, "")
        .await
        .expect(409);
    for path in [POLICY, SELECTOR] {
        server.http_request("DELETE", path, "").await.expect(204);
        server.http_request("DELETE", path, "").await.expect(404);
        server.get(path).await.expect(404);
    }
}

#[tokio::test]
async fn selectors_match_only_in_their_namespace() {
    let server = with_team().await;
    assert_eq!(
        server.get(POLICY).await.json()["Services"],
        json!(["team_blue"])
    );
    let blue = server.get(SELECTOR).await.json();
    assert_eq!(blue["NetworkName"], "team_net");
    assert_eq!(blue["Members"].as_array().unwrap().len(), 1, "{blue}");
    assert_eq!(blue["Members"][0]["Name"], "team_blue.1");

    let select =
        |colour| move |spec: &mut Value| spec["Selector"]["MatchLabels"]["name"] = json!(colour);
    assert_eq!(
        update(&server, SELECTOR, select("green")).await,
        Value::Null
    );
    let green = server.get(SELECTOR).await.json();
    assert_eq!(green["Members"][0]["Name"], "team_green.1");
    assert!(blue["VirtualIP"].is_string() && green["VirtualIP"] == blue["VirtualIP"]);

    let warnings = update(&server, SELECTOR, select("red")).await.to_string();
    assert!(
        warnings.contains("no ready task on network team_net"),
        "{warnings}"
    );
    let status = server.get("/swarmr/v1/status").await.json()["warnings"].to_string();
    assert!(
        status.contains("selector service team_shop has no ready member"),
        "{status}"
    );
}

#[tokio::test]
async fn a_namespace_reports_its_usage() {
    let server = with_team().await;
    let warnings = update(&server, NAMESPACE, |spec| {
        spec["Quota"]["Services"] = json!(1)
    })
    .await;
    assert!(
        warnings.to_string().contains("it uses 2 of 1"),
        "{warnings}"
    );
    let usage = server.get(NAMESPACE).await.json()["Usage"].take();
    let limited: Vec<&Value> = usage
        .as_array()
        .unwrap()
        .iter()
        .filter(|it| it["Limit"] == 1)
        .collect();
    assert!(
        matches!(limited[..], [services] if services["Used"] == 2),
        "{usage}"
    );
    let status = server.get("/swarmr/v1/status").await.json()["warnings"].to_string();
    assert!(
        status.contains("team has reached its quota for services (2 of 1)"),
        "{status}"
    );
}

#[tokio::test]
async fn services_get_the_defaults_of_their_namespace_and_state_what_its_quota_counts() {
    let server = with_team().await;
    update(&server, NAMESPACE, |spec| {
        spec["Quota"]["MemoryBytes"] = json!(1 << 30)
    })
    .await;
    let new = service("team_new", "nginx:1");
    for path in ["/services/create", "/swarmr/v1/services/plan"] {
        let refused = server.post(path, &new).await.expect(400);
        assert!(
            refused.message().contains("Reservations"),
            "{}",
            refused.message()
        );
    }
    // An older service can still shrink.
    let scale_down = |spec: &mut Value| spec["Mode"]["Replicated"]["Replicas"] = json!(0);
    update(&server, "/services/team_blue", scale_down).await;

    let default = json!({"MemoryBytes": 64 << 20});
    update(&server, NAMESPACE, |spec| {
        spec["DefaultReservations"] = default.clone()
    })
    .await;
    server.post("/services/create", &new).await.expect(201);
    server
        .post("/services/create", &service("new", "nginx:1"))
        .await
        .expect(201);
    for (name, expected) in [("team_new", default), ("new", Value::Null)] {
        let spec = server.get(&format!("/services/{name}")).await.json()["Spec"].take();
        assert_eq!(spec["TaskTemplate"]["Resources"]["Reservations"], expected);
    }
}
