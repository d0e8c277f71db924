//! Networks of the cluster.

use serde_json::{Value, json};
use swarmr_spec::{NodeId, TaskId};
use swarmr_state::objects::task::{Slot, TaskState};
use swarmr_state::{Change, Op};

use super::fake_control::FakeControl;
use super::harness::{Recorded, Server, WAIT, encoded, names};

/// Stops a task and deletes it.
fn stop_and_delete_task(control: &FakeControl, task: TaskId, node: NodeId) {
    control.report(task, node, TaskState::Shutdown);
    control.apply(Op::Plan(vec![Change::DeleteTask { task }]));
}

#[tokio::test]
async fn cluster_networks_are_created_and_removed() {
    let server = Server::manager();
    // Unlike in Docker, an overlay network is encrypted by default.
    let created = server
        .post(
            "/networks/create",
            &json!({"Name": "app", "Scope": "swarm", "Attachable": true}),
        )
        .await
        .expect(201)
        .json();
    assert_eq!(created["Warning"], "");
    let got = server.get("/networks/app").await.expect(200).json();
    assert_eq!(got["Options"]["encrypted"], "true");
    let body = json!({"Name": "plain", "Driver": "overlay", "Options": {"encrypted": "false"},
        "IPAM": {"Driver": "default", "Options": {}, "Config": [{"Subnet": "10.77.0.0/24"}]}});
    let created = server
        .post("/networks/create", &body)
        .await
        .expect(201)
        .json();
    assert_eq!(created["Warning"], "");
    let got = server.get("/networks/plain").await.expect(200).json();
    assert_eq!(got["IPAM"]["Config"][0]["Subnet"], "10.77.0.0/24");
    assert_eq!(got["Options"]["encrypted"], "false");

    let body = json!({"Name": "six", "Driver": "overlay", "EnableIPv6": true,
        "IPAM": {"Config": [{"Subnet": "fd00:77::/64"}]}});
    server.post("/networks/create", &body).await.expect(201);
    let got = server.get("/networks/six").await.expect(200).json();
    assert_eq!(got["EnableIPv6"], true);
    let second = json!({"Subnet": "fd00:77::/64", "Gateway": "fd00:77::1"});
    assert_eq!(got["IPAM"]["Config"][1], second);
    let mut other = body;
    other["Name"] = "seven".into();
    let refused = server.post("/networks/create", &other).await.expect(400);
    let expected_text = "fd00:77::/64 overlaps network six";
    assert!(
        refused.message().contains(expected_text),
        "{}",
        refused.message()
    );
    server
        .http_request("DELETE", "/networks/six", "")
        .await
        .expect(204);

    let spec = json!({"Name": "web",
        "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}, "Networks": [{"Target": "app"}]},
        "EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 8080}]}});
    server.post("/services/create", &spec).await.expect(201);
    let node = Recorded::load("api-1.41").node;
    let web = server.control.state().find_service("web").unwrap().id;
    let task = server
        .control
        .run_task(web, Slot::Replica(1), node, TaskState::Running);
    let got = server
        .get("/networks/app?verbose=true")
        .await
        .expect(200)
        .json();
    assert_eq!(got["Attachable"], true);
    assert_eq!(got["Peers"][0]["IP"], "10.99.0.1");
    assert_eq!(
        got["Services"]["web"]["Tasks"][0]["Name"],
        format!("web.1.{task}")
    );
    let service = &got["Services"]["web"];
    assert_eq!(service["Ports"], json!(["Target: 80, Publish: 8080"]));
    let inside = |address: &Value| {
        let address = address.as_str().and_then(|it| it.parse().ok());
        let subnet = got["IPAM"]["Config"][0]["Subnet"].as_str().unwrap();
        let subnet: swarmr_spec::network::Subnet = subnet.parse().unwrap();
        address.is_some_and(|address| subnet.contains(address))
    };
    assert!(inside(&service["VIP"]) && inside(&service["Tasks"][0]["EndpointIP"]));
    let listed = server
        .get(&format!(
            "/networks?filters={}",
            encoded(r#"{"name":["^app$"],"driver":["overlay"],"scope":["swarm"]}"#)
        ))
        .await
        .json();
    assert_eq!(names(&listed), ["app"]);
    let containers = got["Containers"].as_object().unwrap();
    assert_eq!(
        containers.values().next().unwrap()["Name"],
        format!("web.1.{task}")
    );

    let response = server
        .http_request("DELETE", "/networks/app", "")
        .await
        .expect(403);
    assert!(response.message().contains("in use by service web"));
    let list = server
        .get(&format!(
            "/networks?filters={}",
            encoded(r#"{"dangling":["true"]}"#)
        ))
        .await
        .json();
    assert!(!names(&list).contains(&"app".to_owned()));
    let pruned = server
        .http_request("POST", "/networks/prune", "")
        .await
        .expect(200)
        .json();
    assert_eq!(pruned, json!({"NetworksDeleted": ["plain"]}));
    server
        .http_request("DELETE", "/services/web", "")
        .await
        .expect(200);
    stop_and_delete_task(&server.control, task, node);
    server
        .http_request("DELETE", "/networks/app", "")
        .await
        .expect(204);
}

#[tokio::test]
async fn a_network_is_removed_once_the_last_container_has_stopped() {
    let server = Server::manager();
    let node = Recorded::load("api-1.41").node;
    let network = json!({"Name": "app", "Driver": "overlay"});
    server.post("/networks/create", &network).await.expect(201);
    let spec = json!({"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "nginx"},
        "Networks": [{"Target": "app"}]}});
    server.post("/services/create", &spec).await.expect(201);
    let web = server.control.state().find_service("web").unwrap().id;
    let task = server
        .control
        .run_task(web, Slot::Replica(1), node, TaskState::Running);
    server
        .http_request("DELETE", "/services/web", "")
        .await
        .expect(200);
    let watchers = server.control.watchers();
    let stopping = async {
        let control = &server.control;
        WAIT.poll(|| (control.watchers() > watchers).then_some(()))
            .await;
        stop_and_delete_task(control, task, node);
    };
    let (removed, ()) = tokio::join!(server.http_request("DELETE", "/networks/app", ""), stopping);
    removed.expect(204);
    server.get("/networks/app").await.expect(404);
}

#[tokio::test]
async fn a_node_local_network_is_listed_used_and_pruned_like_an_overlay() {
    let server = Server::manager();
    let body = json!({"Name": "lan", "Driver": "macvlan", "Scope": "swarm",
        "IPAM": {"Driver": "default", "Config": []}, "ConfigFrom": {"Network": "lan-config"}});
    let created = server.post("/networks/create", &body).await.expect(201);
    let id = created.json()["Id"].clone();
    let got = server.get("/networks/lan").await.expect(200).json();
    let shown = [
        &got["Id"],
        &got["Driver"],
        &got["Scope"],
        &got["ConfigFrom"],
    ];
    assert_eq!(
        shown,
        [&id, &body["Driver"], &body["Scope"], &body["ConfigFrom"]]
    );
    let filters = encoded(r#"{"driver":["macvlan"]}"#);
    let listed = server.get(&format!("/networks?filters={filters}")).await;
    assert_eq!(listed.expect(200).json()[0]["Id"], id);

    let spec = json!({"Name": "dhcp",
        "TaskTemplate": {"ContainerSpec": {"Image": "dhcp"}, "Networks": [{"Target": "lan"}]}});
    server.post("/services/create", &spec).await.expect(201);
    let service = server.get("/services/dhcp").await.expect(200).json();
    assert_eq!(service["Spec"]["TaskTemplate"]["Networks"][0]["Target"], id);
    let pruned = server
        .http_request("POST", "/networks/prune", "")
        .await
        .expect(200);
    assert_eq!(pruned.json()["NetworksDeleted"], json!([]));
    server
        .http_request("DELETE", "/services/dhcp", "")
        .await
        .expect(200);
    let pruned = server
        .http_request("POST", "/networks/prune", "")
        .await
        .expect(200);
    assert_eq!(pruned.json()["NetworksDeleted"], json!(["lan"]));
}

#[tokio::test]
async fn a_node_local_network_that_no_engine_could_create_is_refused() {
    let server = Server::manager();
    for (settings, expected) in [
        (json!({"Driver": "host"}), "--network host"),
        (json!({"Ingress": true}), "must use the driver overlay"),
        (
            json!({"IPAM": {"Config": [{"Subnet": "192.168.1.0/33"}]}}),
            "IPAM.Config.Subnet",
        ),
        (
            json!({"ConfigFrom": {"Network": "a"}, "Options": {"parent": "eth0"}}),
            "--config-only",
        ),
    ] {
        let mut body = json!({"Name": "lan", "Driver": "macvlan", "Scope": "swarm"});
        for (key, value) in settings.as_object().unwrap() {
            body[key] = value.clone();
        }
        let refused = server.post("/networks/create", &body).await.expect(400);
        assert!(
            refused.message().contains(expected),
            "{}",
            refused.message()
        );
    }
}

/// Docker's client resolves `--network host` in scope `swarm` and sends the ID that it finds.
#[tokio::test]
async fn the_predefined_networks_resolve_to_targets_that_services_accept() {
    let server = Server::manager();
    for name in ["host", "bridge"] {
        let found = server.get(&format!("/networks/{name}?scope=swarm")).await;
        let target = found.expect(200).json()["Id"].clone();
        let spec = json!({"Name": name,
            "TaskTemplate": {"ContainerSpec": {"Image": "a"}, "Networks": [{"Target": target}]}});
        server.post("/services/create", &spec).await.expect(201);
        let service = server.get(&format!("/services/{name}")).await.json();
        assert_eq!(
            service["Spec"]["TaskTemplate"]["Networks"][0]["Target"],
            name
        );
    }
}

#[tokio::test]
async fn inspect_counts_addresses_for_recent_clients() {
    let server = Server::manager();
    let pool = json!({"Subnet": "172.30.0.0/24"});
    let body = json!({"Name": "a", "Driver": "overlay", "IPAM": {"Config": [pool]}});
    server.post("/networks/create", &body).await.expect(201);
    let recent = server.get("/v1.52/networks/a").await.expect(200).json();
    let expected = json!({"172.30.0.0/24": {"IPsInUse": 3, "DynamicIPsAvailable": 253}});
    assert_eq!(recent["Status"]["IPAM"]["Subnets"], expected);
    let old = server.get("/v1.51/networks/a").await.expect(200).json();
    assert_eq!(old.get("Status"), None);
}
