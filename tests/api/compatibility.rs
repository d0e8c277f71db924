//! Each kind of difference from Docker Swarm that `scripts/test api-compatibility` has found, with Swarm's result.

use serde_json::{Value, json};

use super::harness::{Server, TestResponse, encoded, names, service, version_of};

const CONTAINER: &str = "/TaskTemplate/ContainerSpec";

/// A service named `name` with one value set, at a pointer whose parents are objects.
fn service_with(name: &str, pointer: &str, value: Value) -> Value {
    let mut spec = service(name, "nginx");
    let keys = pointer.split('/').skip(1);
    *keys.fold(&mut spec, |parent, key| &mut parent[key]) = value;
    spec
}

fn container(field: &str, value: Value) -> (String, Value) {
    (format!("{CONTAINER}/{field}"), value)
}

fn mount(mount: Value) -> (String, Value) {
    container("Mounts", Value::Array(vec![mount]))
}

fn task(field: &str, value: Value) -> (String, Value) {
    (format!("/TaskTemplate/{field}"), value)
}

async fn update(server: &Server, path: &str, spec: &Value) -> TestResponse {
    let version = version_of(server, path).await;
    server
        .post(&format!("{path}/update?version={version}"), spec)
        .await
}

#[tokio::test]
async fn a_probable_mistake_is_accepted_with_a_warning() {
    let server = Server::manager();
    let bind = |key: &str, value: Value| {
        mount(json!({"Type": "bind", "Source": "/", "Target": "/x", key: value}))
    };
    let tmpfs = |target: &str| json!({"Type": "tmpfs", "Target": target});
    let limited =
        json!({"Limits": {"MemoryBytes": 8 << 20}, "Reservations": {"MemoryBytes": 9 << 20}});
    let no_units = json!([{"DiscreteResourceSpec": {"Kind": "gpu", "Value": 0}}]);
    let cases = [
        (
            task("Placement/Constraints", json!(["node.color==red"])),
            "unknown key \"node.color\"",
        ),
        (task("Placement/Preferences", json!([{}])), "Preferences[0]"),
        (task("Resources", limited), "exceeds the limit"),
        (
            task("Resources/Limits/NanoCPUs", json!(1_i64 << 50)),
            "8192 CPUs",
        ),
        (
            task("Resources/Reservations/GenericResources", no_units),
            "a count greater than 0",
        ),
        (
            task("Colour", json!("red")),
            "TaskTemplate.Colour: the field is unknown",
        ),
        (
            bind("Source", json!("data")),
            "Mounts[0].Source: got \"data\"",
        ),
        (bind("Source", json!("")), "source=PATH"),
        (
            bind("Target", json!("../x")),
            "Mounts[0].Target: got \"../x\"",
        ),
        (
            bind("BindOptions", json!({"ReadOnlyForceRecursive": true})),
            "add readonly",
        ),
        (
            bind("BindOptions", json!({"Recursive": true})),
            "BindOptions.Recursive: the field is unknown",
        ),
        (
            bind("TmpfsOptions", json!({"SizeBytes": 1})),
            "only to type tmpfs",
        ),
        (
            mount(json!({"Type": "tmpfs", "Target": "/x", "TmpfsOptions": {"SizeBytes": -1}})),
            "SizeBytes: got -1",
        ),
        (
            container("Mounts", json!([tmpfs("/x"), tmpfs("/x/")])),
            "duplicate mount point",
        ),
        (container("Dir", json!("srv")), "absolute path"),
        (container("Env", json!(["=1"])), "Env[0]"),
        (container("StopGracePeriod", json!(-1)), "StopGracePeriod"),
        (container("Isolation", json!("hyperv")), "Isolation"),
        (container("Hosts", json!(["db:10.0.0.1"])), "Hosts[0]"),
        (container("OomScoreAdj", json!(2000)), "OomScoreAdj"),
        (container("Healthcheck/Test", json!(["curl"])), "CMD-SHELL"),
        (
            container("Privileges/Seccomp/Mode", json!("off")),
            "Seccomp.Mode",
        ),
        (
            ("/RollbackConfig/MaxFailureRatio".to_owned(), json!(2)),
            "from 0 to 1",
        ),
        (
            ("/Mode".to_owned(), json!({"Global": {"Replicas": 3}})),
            "Mode.Global.Replicas",
        ),
        (
            (
                "/Mode".to_owned(),
                json!({"ReplicatedJob": {"MaxConcurrent": 0, "TotalCompletions": 2}}),
            ),
            "MaxConcurrent",
        ),
    ];
    for (number, ((pointer, value), expected)) in cases.into_iter().enumerate() {
        let name = format!("web{number}");
        let spec = service_with(&name, &pointer, value);
        let created = server.post("/services/create", &spec).await.expect(201);
        let updated = update(&server, &format!("/services/{name}"), &spec)
            .await
            .expect(200);
        for response in [created.json(), updated.json()] {
            let warnings = response["Warnings"].as_array().cloned().unwrap_or_default();
            let warns = warnings
                .iter()
                .any(|it| it.as_str().unwrap().contains(expected));
            assert!(warns, "{spec}: {response}");
        }
    }
}

#[tokio::test]
async fn values_are_read_as_docker_reads_them() {
    let server = Server::manager();
    let cases = [
        (
            mount(json!({"Source": "/srv", "Target": "/x"})),
            json!([{"Type": "bind", "Source": "/srv", "Target": "/x"}]),
        ),
        (
            mount(json!({"type": "VOLUME", "target": "/x", "volumeoptions": {"nocopy": true}})),
            json!([{"Type": "volume", "Target": "/x", "VolumeOptions": {"NoCopy": true}}]),
        ),
        (
            mount(json!({"Type": "", "Target": "/x"})),
            json!([{"Target": "/x"}]),
        ),
        (
            container("Privileges", json!({"selinuxcontext": {"level": "s0"}})),
            json!({"SELinuxContext": {"Level": "s0"}}),
        ),
        (container("Labels", json!({"a": null})), json!({"a": ""})),
        (task("Resources/Limits/Pids", json!(-1)), json!(-1)),
        (
            (
                "/EndpointSpec/Ports".to_owned(),
                json!([{"TargetPort": 80, "Protocol": "Udp", "PublishMode": "HOST"}]),
            ),
            json!([{"TargetPort": 80, "Protocol": "udp", "PublishMode": "host"}]),
        ),
    ];
    for (number, ((pointer, value), expected)) in cases.into_iter().enumerate() {
        let spec = service_with(&format!("web{number}"), &pointer, value);
        server.post("/services/create", &spec).await.expect(201);
        let stored = server.get(&format!("/services/web{number}")).await.json();
        assert_eq!(stored["Spec"].pointer(&pointer), Some(&expected));
    }
    let filled = server.get("/services/web0?insertDefaults=1").await.json();
    let template = &filled["Spec"]["TaskTemplate"];
    assert_eq!(
        [&template["Resources"], &template["Placement"]],
        [&json!({}); 2]
    );
}

#[tokio::test]
async fn wrong_types_in_mounts_and_privileges_are_refused() {
    let server = Server::manager();
    for ((pointer, value), expected) in [
        (
            mount(json!({"Type": "disk", "Target": "/x"})),
            "Mounts[0].Type: expected one of bind",
        ),
        (
            mount(json!({"Target": "/x", "BindOptions": {"Propagation": "up"}})),
            "Propagation",
        ),
        (
            mount(json!({"Target": "/x", "VolumeOptions": {"NoCopy": "yes"}})),
            "NoCopy: expected true or false",
        ),
        (
            container("Privileges/NoNewPrivileges", json!("true")),
            "expected true or false",
        ),
        (
            container("Privileges/Seccomp/Profile", json!("{}")),
            "base64",
        ),
        (
            container("Secrets", json!([{"File": {"UID": 33}}])),
            "File.UID: expected a string",
        ),
        (("/Name".to_owned(), json!(1)), "Name"),
    ] {
        let response = server
            .post("/services/create", &service_with("web", &pointer, value))
            .await;
        let message = response.expect(400).message();
        assert!(message.contains(expected), "{message}");
    }
}

#[tokio::test]
async fn refusals_have_the_phrases_that_clients_match() {
    let server = Server::manager();
    let web = service("web", "nginx");
    server.post("/services/create", &web).await.expect(201);
    let version = version_of(&server, "/services/web").await;
    let rollback = format!("/services/web/update?version={version}&rollback=previous");
    let node = &server.get("/nodes").await.json()[0]["ID"];
    let node = format!("/nodes/{}", node.as_str().unwrap());
    let global = service_with("web", "/Mode", json!({"Global": {}}));
    let worker = json!({"Role": "WORKER", "Availability": "Active"});
    for (response, phrase) in [
        (
            server.post(&rollback, &web).await,
            "does not have a previous spec",
        ),
        (
            update(&server, "/services/web", &global).await,
            "service mode change is not allowed",
        ),
        (
            update(&server, "/services/web", &service("www", "nginx")).await,
            "renaming services is not supported",
        ),
        (
            update(&server, &node, &worker).await,
            "attempting to demote the last manager",
        ),
        (
            server.http_request("DELETE", &node, "").await,
            "is a cluster manager",
        ),
    ] {
        assert!(
            response.message().contains(phrase),
            "{}",
            response.message()
        );
    }
}

#[tokio::test]
async fn filters_ignore_case_and_empty_values() {
    let server = Server::manager();
    let web = service_with("web", "/Labels", json!({"tier": "front"}));
    server.post("/services/create", &web).await.expect(201);
    let list = async |path: &str, filters: Value| {
        let path = format!("{path}?filters={}", encoded(&filters.to_string()));
        server.get(&path).await.expect(200).json()
    };
    assert_eq!(
        names(&list("/services", json!({"label": ["tier="]})).await),
        ["web"]
    );
    assert_eq!(
        list("/services", json!({"mode": ["other"]})).await,
        json!([])
    );
    assert_eq!(
        list("/tasks", json!({"desired-state": ["FAILED"]})).await,
        json!([])
    );
    let managers = list("/nodes", json!({"role": ["MANAGER"], "membership": [""]})).await;
    assert_eq!(managers.as_array().unwrap().len(), 1);
}

#[tokio::test]
async fn files_take_wrapped_base64_and_warn_of_broken_templates() {
    let server = Server::manager();
    for kind in ["configs", "secrets"] {
        let path = format!("/{kind}/create");
        let wrapped = json!({"Name": "wrapped", "Data": "YWJj\nYWJj\n", "Templating": {}});
        let created = server.post(&path, &wrapped).await.expect(201).json();
        assert_eq!(created["Warnings"], Value::Null);
        let broken = json!({"Name": "broken", "Data": "e3s=", "Templating": {"Name": "golang"}});
        let created = server.post(&path, &broken).await.expect(201).json();
        assert!(
            created["Warnings"]
                .to_string()
                .contains("tasks that use it will fail")
        );
    }
    let stored = server.get("/configs/wrapped").await.json();
    assert_eq!(stored["Spec"]["Data"], "YWJjYWJj");
}

#[tokio::test]
async fn an_unknown_value_of_encrypted_warns_and_keeps_encryption() {
    let server = Server::manager();
    let network = json!({"Name": "app", "Driver": "overlay", "Options": {"encrypted": "maybe"}});
    let created = server
        .post("/networks/create", &network)
        .await
        .expect(201)
        .json();
    let warning = created["Warning"].as_str().unwrap();
    assert!(warning.contains("the network is encrypted"), "{warning}");
    let state = server.control.state();
    let stored = state.networks().find(|it| it.name() == "app").unwrap();
    assert!(stored.spec.is_encrypted());
}

#[tokio::test]
async fn network_settings_without_effect_are_named() {
    let server = Server::manager();
    let network = json!({"Name": "app", "Driver": "overlay", "Options": {"colour": "red"}, "IPAM": {"Options": {"a": "1"}}});
    let created = server
        .post("/networks/create", &network)
        .await
        .expect(201)
        .json();
    let warning = created["Warning"].as_str().unwrap();
    assert!(
        warning.contains("colour") && warning.contains("IPAM.Options"),
        "{warning}"
    );
    let twice = json!([{"Target": "app", "DriverOpts": {"a": "1"}}, {"Target": created["Id"], "Aliases": ["www"]}]);
    let web = service_with("web", "/TaskTemplate/Networks", twice);
    let created = server
        .post("/services/create", &web)
        .await
        .expect(201)
        .json();
    assert!(
        created["Warnings"].to_string().contains("DriverOpts"),
        "{created}"
    );
    let stored = server.get("/services/web").await.json();
    let networks = stored["Spec"]["TaskTemplate"]["Networks"]
        .as_array()
        .unwrap();
    assert_eq!(
        (networks.len(), &networks[0]["Aliases"]),
        (1, &json!(["www"]))
    );
    let local = json!({"Name": "local", "Driver": "overlay", "Scope": "local"});
    server.post("/networks/create", &local).await.expect(403);
}

#[tokio::test]
async fn raft_settings_have_defaults_and_are_reported_as_ignored() {
    let server = Server::manager();
    let spec = json!({"Raft": {"SnapshotInterval": 5000, "ElectionTick": 0}});
    update(&server, "/swarm", &spec).await.expect(200);
    let raft = &server.get("/swarm").await.json()["Spec"]["Raft"];
    assert_eq!(
        [&raft["SnapshotInterval"], &raft["ElectionTick"]],
        [5000, 10]
    );
    let status = server.get("/swarmr/v1/status").await.expect(200).json();
    assert!(
        status
            .to_string()
            .contains("chooses its own: SnapshotInterval\""),
        "{status}"
    );
    let wrong = json!({"Raft": {"SnapshotInterval": -1}});
    update(&server, "/swarm", &wrong).await.expect(400);
}
