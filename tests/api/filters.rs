//! List filters.

use serde_json::json;
use swarmr_spec::NodeId;
use swarmr_state::objects::task::{Slot, TaskState};

use super::harness::{Recorded, Server, encoded, names, version_of};

#[tokio::test]
async fn lists_are_filtered_in_both_forms() {
    let server = Server::manager();
    let recorded = Recorded::load("api-1.41");
    let worker = NodeId::from_bits(77);
    server.control.add_worker(worker, "eco2");
    for (name, mode, tier) in [
        ("web", json!({"Replicated": {"Replicas": 2}}), "front"),
        ("worker", json!({"Replicated": {"Replicas": 1}}), "back"),
        ("agent", json!({"Global": {}}), "back"),
    ] {
        let spec = json!({"Name": name, "Mode": mode, "Labels": {"tier": tier},
            "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}});
        server.post("/services/create", &spec).await.expect(201);
    }
    for name in ["app", "app2"] {
        let network = json!({"Name": name, "Driver": "overlay", "Labels": {"team": name}});
        server.post("/networks/create", &network).await.expect(201);
        let config = json!({"Name": name, "Labels": {"team": name}, "Data": "Yw=="});
        server.post("/configs/create", &config).await.expect(201);
    }
    let id = server.get("/services/web").await.json()["ID"]
        .as_str()
        .unwrap()
        .to_owned();
    let node = recorded.node.to_string();
    for (path, filters, expected) in [
        (
            "/services",
            r#"{"name":{"w":true}}"#.to_owned(),
            vec!["web", "worker"],
        ),
        (
            "/services",
            r#"{"name":["web","agent"]}"#.to_owned(),
            vec!["agent", "web"],
        ),
        (
            "/services",
            format!(r#"{{"id":["{}"]}}"#, &id[..5]),
            vec!["web"],
        ),
        (
            "/services",
            r#"{"label":["tier=back"],"mode":["global"]}"#.to_owned(),
            vec!["agent"],
        ),
        (
            "/services",
            r#"{"label":{"tier":true}}"#.to_owned(),
            vec!["agent", "web", "worker"],
        ),
        ("/services", r#"{"runtime":["plugin"]}"#.to_owned(), vec![]),
        ("/services", String::new(), vec!["agent", "web", "worker"]),
        ("/nodes", r#"{"role":["worker"]}"#.to_owned(), vec!["eco2"]),
        (
            "/nodes",
            r#"{"name":["eco"]}"#.to_owned(),
            vec!["eco1", "eco2"],
        ),
        (
            "/nodes",
            r#"{"label":["disk=ssd"]}"#.to_owned(),
            vec!["eco2"],
        ),
        ("/nodes", r#"{"node.label":["x"]}"#.to_owned(), vec![]),
        (
            "/nodes",
            format!(r#"{{"id":["{node}"],"membership":["accepted"]}}"#),
            vec!["eco1"],
        ),
        (
            "/networks",
            r#"{"name":["app"]}"#.to_owned(),
            vec!["app", "app2"],
        ),
        (
            "/networks",
            r#"{"name":["pp2"],"driver":["overlay"]}"#.to_owned(),
            vec!["app2"],
        ),
        (
            "/networks",
            r#"{"scope":["swarm"],"type":["custom"]}"#.to_owned(),
            vec!["app", "app2", "ingress"],
        ),
        ("/networks", r#"{"scope":["local"]}"#.to_owned(), vec![]),
        (
            "/networks",
            r#"{"label":["team=app2"]}"#.to_owned(),
            vec!["app2"],
        ),
        ("/networks", r#"{"driver":["bridge"]}"#.to_owned(), vec![]),
        (
            "/configs",
            r#"{"name":["app"]}"#.to_owned(),
            vec!["app", "app2"],
        ),
        ("/configs", r#"{"names":["app"]}"#.to_owned(), vec!["app"]),
        (
            "/configs",
            r#"{"label":["team=app2"]}"#.to_owned(),
            vec!["app2"],
        ),
        ("/secrets", r#"{"name":["x"]}"#.to_owned(), vec![]),
    ] {
        let list = server
            .get(&format!("{path}?filters={}", encoded(&filters)))
            .await
            .expect(200);
        assert_eq!(names(&list.json()), expected, "{path} {filters}");
    }
}

#[tokio::test]
async fn tasks_are_found_by_service_node_state_and_version() {
    let server = Server::manager();
    let local_node = Recorded::load("api-1.41").node;
    let remote_node = NodeId::from_bits(77);
    server.control.add_worker(remote_node, "eco2");
    for name in ["web", "db"] {
        let spec = json!({"Name": name, "Labels": {"app": name}, "Mode": {"Replicated": {"Replicas": 2}},
            "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}});
        server.post("/services/create", &spec).await.expect(201);
    }
    let id_of = |name: &str| server.control.state().find_service(name).unwrap().id;
    let old = server.control.run_task(
        id_of("web"),
        Slot::Replica(1),
        local_node,
        TaskState::Running,
    );
    server.control.run_task(
        id_of("web"),
        Slot::Replica(2),
        remote_node,
        TaskState::Running,
    );
    server.control.run_task(
        id_of("db"),
        Slot::Replica(1),
        remote_node,
        TaskState::Running,
    );
    let mut spec = server.get("/services/web").await.json()["Spec"].clone();
    spec["TaskTemplate"]["ForceUpdate"] = json!(1);
    let version = version_of(&server, "/services/web").await;
    server
        .post(&format!("/services/web/update?version={version}"), &spec)
        .await
        .expect(200);
    server
        .control
        .set_desired(old, swarmr_state::objects::task::DesiredState::Shutdown);
    let new = server.control.run_task(
        id_of("web"),
        Slot::Replica(1),
        local_node,
        TaskState::Running,
    );

    let web = id_of("web").to_string();
    for (filters, expected) in [
        (r#"{"service":["web"]}"#.to_owned(), 3),
        (
            format!(r#"{{"service":{{"{web}":true}},"_up-to-date":{{"true":true}}}}"#),
            1,
        ),
        (
            r#"{"service":["web"],"desired-state":["running"]}"#.to_owned(),
            2,
        ),
        (r#"{"desired-state":["shutdown","running"]}"#.to_owned(), 4),
        (r#"{"node":["eco2"]}"#.to_owned(), 2),
        (r#"{"node":["eco2"],"service":["db"]}"#.to_owned(), 1),
        (r#"{"label":["app=db"]}"#.to_owned(), 1),
        (r#"{"name":["web.1"]}"#.to_owned(), 2),
        (format!(r#"{{"id":["{new}"]}}"#), 1),
        (r#"{"runtime":["container"]}"#.to_owned(), 4),
        (String::new(), 4),
    ] {
        let list = server
            .get(&format!("/tasks?filters={}", encoded(&filters)))
            .await
            .expect(200)
            .json();
        assert_eq!(list.as_array().unwrap().len(), expected, "{filters}");
    }
    let task = server
        .get(&format!("/tasks/{new}"))
        .await
        .expect(200)
        .json();
    assert_eq!(task["Spec"]["ForceUpdate"], 1);
    assert_eq!(task["Slot"], 1);
    let list = server.get("/services?status=1").await.json();
    let web = list
        .as_array()
        .unwrap()
        .iter()
        .find(|service| service["Spec"]["Name"] == "web")
        .unwrap();
    assert_eq!(
        web["ServiceStatus"],
        json!({"RunningTasks": 2, "DesiredTasks": 2, "CompletedTasks": 0})
    );
}
