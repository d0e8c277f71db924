//! Compares swarmr's responses with recorded responses of real engines for the same objects.
//! Fields, types and omissions must match, and so must values that do not vary between runs.

mod compare;

use serde_json::{Value, json};
use swarmr_io::engine_address::EngineAddress;
use swarmr_spec::ServiceId;
use swarmr_state::objects::task::{DesiredState, Slot, TaskState};

use self::compare::{assert_same, drop_nulls};
use super::fake_control::FakeControl;
use super::harness::{Recorded, Server};

const RECORDED: [&str; 2] = ["api-1.41", "api-1.56"];

/// Creates the recorded services with the requests that were used for the recording.
async fn recorded_services(server: &Server, recorded: &Recorded) -> Vec<Value> {
    let network = json!({"Name": "ov1", "Driver": "overlay", "CheckDuplicate": true});
    server.post("/networks/create", &network).await.expect(201);
    let expected: Vec<Value> = recorded.read("services_status").as_array().unwrap().clone();
    for service in &expected {
        let first = service.get("PreviousSpec").unwrap_or(&service["Spec"]);
        let created = server
            .post("/services/create", &with_network_names(first))
            .await
            .expect(201)
            .json();
        if service.get("PreviousSpec").is_some() {
            let id = created["ID"].as_str().unwrap();
            let version = &server.get(&format!("/services/{id}")).await.json()["Version"]["Index"];
            server
                .post(
                    &format!("/services/{id}/update?version={version}"),
                    &with_network_names(&service["Spec"]),
                )
                .await
                .expect(200);
        }
    }
    expected
}

/// Replaces network IDs with names, which clients may also send.
fn with_network_names(spec: &Value) -> Value {
    let mut spec = spec.clone();
    if let Some(networks) = spec.pointer_mut("/TaskTemplate/Networks") {
        *networks = json!([{"Target": "ov1"}]);
    }
    spec
}

fn service_id(server: &Server, name: &str) -> ServiceId {
    server.control.state().find_service(name).unwrap().id
}

#[tokio::test]
async fn services_match_the_engine_format() {
    for version in RECORDED {
        let recorded = Recorded::load(version);
        let server = Server::start(FakeControl::manager(&recorded), EngineAddress::Fake);
        let expected = recorded_services(&server, &recorded).await;
        let node = recorded.node;
        let job = service_id(&server, "job");
        for number in 0..2 {
            let slot = Slot::Completion { run: 0, number };
            let control = &server.control;
            control.run_task(job, slot, node, TaskState::Complete);
        }
        for (name, slots) in [("web", vec![1, 2]), ("hostp", vec![0])] {
            for slot in slots {
                let slot = match slot {
                    0 => Slot::Node(node),
                    number => Slot::Replica(number),
                };
                let id = service_id(&server, name);
                server.control.run_task(id, slot, node, TaskState::Running);
            }
        }
        let got = server.get("/v1.41/services?status=true").await.json();
        for mut expected in expected {
            let name = expected["Spec"]["Name"].clone();
            remove_ingress_entries(&mut expected["Endpoint"]["VirtualIPs"], |vip| {
                vip["Addr"].as_str().unwrap().starts_with("10.0.0.")
            });
            let got = got
                .as_array()
                .unwrap()
                .iter()
                .find(|service| service["Spec"]["Name"] == name)
                .unwrap();
            let mut got = got.clone();
            // The task counts depend on the moment of the recording.
            expected["ServiceStatus"]["RunningTasks"] =
                got["ServiceStatus"]["RunningTasks"].clone();
            expected["ServiceStatus"]["DesiredTasks"] =
                got["ServiceStatus"]["DesiredTasks"].clone();
            assert_same(
                &mut got,
                &mut expected,
                &format!("{version} service {name}"),
            );
        }
    }
}

#[tokio::test]
async fn defaults_are_inserted_where_an_engine_inserts_them() {
    for version in RECORDED {
        let recorded = Recorded::load(version);
        let server = Server::start(FakeControl::manager(&recorded), EngineAddress::Fake);
        recorded_services(&server, &recorded).await;
        let mut expected = recorded.read("service_insert_defaults");
        let mut got = server
            .get("/services/web?insertDefaults=true")
            .await
            .expect(200)
            .json();
        // The two responses were recorded at different times in the service's life.
        assert_same(
            &mut got["Spec"]["TaskTemplate"]["RestartPolicy"],
            &mut expected["Spec"]["TaskTemplate"]["RestartPolicy"],
            version,
        );
        for key in ["UpdateConfig", "RollbackConfig", "Mode", "EndpointSpec"] {
            let got = &mut got["Spec"][key];
            let expected = &mut expected["Spec"][key];
            assert_same(got, expected, &format!("{version} {key}"));
        }
        let keys =
            |value: &Value| -> Vec<String> { value.as_object().unwrap().keys().cloned().collect() };
        assert_eq!(
            keys(&got["Spec"]["TaskTemplate"]["ContainerSpec"]),
            keys(&expected["Spec"]["TaskTemplate"]["ContainerSpec"]),
            "{version}"
        );
    }
}

#[tokio::test]
async fn tasks_match_the_engine_format() {
    for version in RECORDED {
        let recorded = Recorded::load(version);
        let server = Server::start(FakeControl::manager(&recorded), EngineAddress::Fake);
        recorded_services(&server, &recorded).await;
        let control = &server.control;
        let node = recorded.node;
        let web = service_id(&server, "web");
        let hostp = service_id(&server, "hostp");
        let running = DesiredState::Running;
        control.task(web, Slot::Replica(1), node, running, TaskState::Running);
        control.task(
            web,
            Slot::Replica(2),
            node,
            DesiredState::Ready,
            TaskState::Ready,
        );
        let stopped = control.run_task(web, Slot::Replica(3), node, TaskState::Running);
        control.set_desired(stopped, DesiredState::Shutdown);
        control.report(stopped, node, TaskState::Shutdown);
        control.task(hostp, Slot::Node(node), node, running, TaskState::Running);
        let got = server.get("/tasks").await.expect(200).json();
        let image_env = |spec: &Value| spec["ContainerSpec"]["Args"].clone();
        let mut compared = 0;
        for mut expected in recorded.read("tasks").as_array().unwrap().clone() {
            let found = got.as_array().unwrap().iter().find(|task| {
                task["Status"]["State"] == expected["Status"]["State"]
                    && image_env(&task["Spec"]) == image_env(&expected["Spec"])
            });
            let Some(got) = found else { continue };
            let mut got = got.clone();
            remove_ingress_entries(&mut expected["NetworksAttachments"], |attachment| {
                attachment["Network"]["Spec"]["Ingress"] == true
            });
            // The recorded engine lists each host port twice, and its tasks ran different specs.
            if let Some(ports) = expected["Status"]["PortStatus"]["Ports"].as_array_mut() {
                ports.dedup();
            }
            expected["Spec"]["ContainerSpec"] = got["Spec"]["ContainerSpec"].clone();
            if let Some(attachments) = expected["NetworksAttachments"].as_array_mut() {
                // swarmr also reports that the network is not encrypted.
                let driver =
                    &mut got["NetworksAttachments"][0]["Network"]["Spec"]["DriverConfiguration"];
                driver.as_object_mut().unwrap().remove("Options");
                attachments[0]["Addresses"] = got["NetworksAttachments"][0]["Addresses"].clone();
            }
            drop_nulls(&mut expected);
            drop_nulls(&mut got);
            assert_same(&mut got, &mut expected, &format!("{version} task"));
            compared += 1;
        }
        assert!(compared >= 2, "{version}: only {compared} tasks compared");
    }
}

#[tokio::test]
async fn nodes_networks_secrets_and_configs_match_the_engine_format() {
    for version in RECORDED {
        let recorded = Recorded::load(version);
        let server = Server::start(FakeControl::manager(&recorded), EngineAddress::Fake);
        recorded_services(&server, &recorded).await;

        let mut got = server.get("/nodes").await.expect(200).json();
        let mut expected = recorded.read("nodes");
        expected[0]["Description"]["Engine"]["Plugins"] =
            got[0]["Description"]["Engine"]["Plugins"].clone();
        for (key, value) in [
            ("Hostname", json!("eco1")),
            ("Engine", got[0]["Description"]["Engine"].clone()),
        ] {
            expected[0]["Description"][key] = value;
        }
        expected[0]["Status"]["Addr"] = json!("10.99.0.1");
        expected[0]["ManagerStatus"]["Addr"] = json!("10.99.0.1:2377");
        assert_same(&mut got, &mut expected, &format!("{version} nodes"));

        let got = server.get("/networks").await.expect(200).json();
        let list = recorded.read("networks");
        for name in ["ov1", "ingress"] {
            let find_network = |networks: &Value| {
                let networks = networks.as_array().unwrap();
                networks
                    .iter()
                    .find(|network| network["Name"] == name)
                    .unwrap()
                    .clone()
            };
            let mut got = find_network(&got);
            let mut expected = find_network(&list);
            if name == "ingress" {
                // swarmr's ingress network also accepts IPv6 clients.
                expected["EnableIPv6"] = json!(true);
                let configs = expected["IPAM"]["Config"].as_array_mut().unwrap();
                configs.push(got["IPAM"]["Config"][1].clone());
            }
            assert_same(
                &mut got,
                &mut expected,
                &format!("{version} network {name}"),
            );
        }

        let config = recorded.read("configs")[0]["Spec"].clone();
        server.post("/configs/create", &config).await.expect(201);
        let mut got = server.get("/configs").await.expect(200).json();
        let mut expected = recorded.read("configs");
        assert_same(&mut got, &mut expected, &format!("{version} configs"));

        let mut secret = recorded.read("secrets")[0]["Spec"].clone();
        secret["Data"] = json!("Yw==");
        server.post("/secrets/create", &secret).await.expect(201);
        let mut got = server.get("/secrets").await.expect(200).json();
        let mut expected = recorded.read("secrets");
        assert_same(&mut got, &mut expected, &format!("{version} secrets"));
    }
}

#[tokio::test]
async fn cluster_matches_the_engine_format() {
    for version in RECORDED {
        let recorded = Recorded::load(version);
        let server = Server::start(FakeControl::manager(&recorded), EngineAddress::Fake);
        let pool = json!(["10.0.0.0/8"]);

        let mut got = server.get("/swarm").await.expect(200).json();
        let mut expected = recorded.read("swarm");
        // Newer engines show the default pool, older ones null.
        expected["DefaultAddrPool"] = pool.clone();
        assert_same(&mut got, &mut expected, &format!("{version} swarm"));

        let mut got = server.get("/info").await.expect(200).json()["Swarm"].clone();
        let mut expected = recorded.read("info_swarm");
        expected["Cluster"]["DefaultAddrPool"] = pool;
        expected["NodeAddr"] = json!("10.99.0.1");
        expected["RemoteManagers"][0]["Addr"] = json!("10.99.0.1:2377");
        assert_same(&mut got, &mut expected, &format!("{version} info"));

        let keys =
            |value: &Value| -> Vec<String> { value.as_object().unwrap().keys().cloned().collect() };
        let got = server.get("/version").await.expect(200).json();
        assert_eq!(keys(&got), keys(&recorded.read("version")), "{version}");
    }
}

#[tokio::test]
async fn a_ping_has_the_headers_of_an_engine() {
    let server = Server::manager();
    for version in RECORDED {
        let expected = Recorded::load(version).read("ping_headers");
        for method in ["HEAD", "GET"] {
            let got = server.http_request(method, "/_ping", "").await.expect(200);
            for (name, value) in expected.as_object().unwrap() {
                let engine_specific = [
                    "Api-Version",
                    "Server",
                    "Date",
                    "Builder-Version",
                    "Content-Length",
                ];
                let header = got.headers.get(name).map(|value| value.to_str().unwrap());
                if !engine_specific.contains(&name.as_str()) {
                    assert_eq!(header, value.as_str(), "{method} {name}");
                }
            }
            assert_eq!(got.headers["api-version"], "1.53");
            assert_eq!(got.headers["swarm"], "active/manager");
            assert_eq!(
                &got.body[..],
                if method == "GET" {
                    b"OK".as_slice()
                } else {
                    b""
                }
            );
        }
    }
}

/// Removes ingress network entries. swarmr reaches services through their own networks, so they
/// have no address on the ingress network.
fn remove_ingress_entries(list: &mut Value, is_ingress: impl Fn(&Value) -> bool) {
    if let Some(items) = list.as_array_mut() {
        items.retain(|item| !is_ingress(item));
    }
}
