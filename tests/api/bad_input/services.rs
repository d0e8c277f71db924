//! Services that cannot be: one thing wrong with each.

use serde_json::{Value, json};

use super::assert_error;
use crate::api::harness::{Server, service};

/// A service with one thing changed.
fn web_with(pointer: &str, value: Value) -> String {
    let mut spec = json!({
        "Name": "other", "Labels": {}, "Mode": {"Replicated": {"Replicas": 1}},
        "TaskTemplate": {
            "ContainerSpec": {"Image": "nginx", "Mounts": [], "Healthcheck": {}, "Secrets": [], "Configs": [], "StopGracePeriod": 0},
            "Resources": {"Limits": {}, "Reservations": {}},
            "RestartPolicy": {}, "Placement": {}, "Networks": [], "PluginSpec": null, "Runtime": ""
        },
        "UpdateConfig": {}, "RollbackConfig": {}, "EndpointSpec": {}, "Swarmr": null
    });
    let (parent, key) = pointer.rsplit_once('/').unwrap();
    spec.pointer_mut(parent).unwrap()[key] = value;
    spec.to_string()
}

#[tokio::test]
async fn bad_services_are_refused_with_what_is_allowed() {
    let server = Server::manager();
    server
        .post("/services/create", &service("web", "nginx"))
        .await
        .expect(201);
    server
        .post(
            "/services/create",
            &json!({"Name": "front", "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}},
                "EndpointSpec": {"Ports": [{"TargetPort": 80, "PublishedPort": 8080}]}}),
        )
        .await
        .expect(201);
    let before = server.control.state();
    let port = |port: Value| json!([port]);
    let rows: Vec<(String, u16, &str)> = vec![
        (String::new(), 400, "no body"),
        ("{".to_owned(), 400, "invalid JSON"),
        ("[]".to_owned(), 400, "expected an object"),
        (
            web_with("/Name", json!("we b")),
            400,
            "name must be valid as a DNS name component",
        ),
        (web_with("/Name", json!("a".repeat(64))), 400, "1 to 63"),
        (
            web_with("/Name", json!("web")),
            409,
            "name conflicts with an existing object",
        ),
        (
            web_with("/TaskTemplate/ContainerSpec/Image", json!("")),
            400,
            "image reference must be provided",
        ),
        (
            web_with("/TaskTemplate/ContainerSpec/Image", json!("Nginx")),
            400,
            "must be lowercase",
        ),
        (
            web_with("/TaskTemplate/ContainerSpec/Image", json!("nginx:a b")),
            400,
            "invalid tag",
        ),
        (
            web_with("/Mode", json!({"Replicated": {"Replicas": -1}})),
            400,
            "Mode",
        ),
        (
            web_with("/Mode", json!({"Replicated": {}, "Global": {}})),
            400,
            "only one service mode",
        ),
        (
            web_with("/Swarmr", json!({"Schedule": {"Cron": "* * * *"}})),
            400,
            "Swarmr.Schedule.Cron: got \"* * * *\": got 4 fields",
        ),
        (
            web_with(
                "/TaskTemplate/Resources/Limits",
                json!({"MemoryBytes": 1024}),
            ),
            400,
            "Must be at least 4MiB",
        ),
        (
            web_with("/TaskTemplate/Resources/Limits", json!({"NanoCPUs": 10})),
            400,
            "invalid cpu value",
        ),
        (
            web_with(
                "/TaskTemplate/Resources/Limits",
                json!({"MemoryBytes": "1g"}),
            ),
            400,
            "invalid request: TaskTemplate",
        ),
        (
            web_with(
                "/TaskTemplate/Resources/Reservations",
                json!({"GenericResources": [{"DiscreteResourceSpec": {"Kind": "gpu", "Value": -1}}]}),
            ),
            400,
            "a count greater than 0 or a name",
        ),
        (
            web_with(
                "/TaskTemplate/Resources/Reservations",
                json!({"GenericResources": [{"NobodyKnows": {"Kind": "gpu", "Value": 1}}]}),
            ),
            400,
            "Reservations.GenericResources[0]",
        ),
        (
            web_with("/Swarmr", json!({"Devices": [{"PathOnHost": "dev/x"}]})),
            400,
            "Swarmr.Devices[0].PathOnHost",
        ),
        (
            web_with(
                "/Swarmr",
                json!({"DeviceRequests": [{"Count": 1, "DeviceIDs": ["0"], "Capabilities": [["gpu"]]}]}),
            ),
            400,
            "cannot set both Count and DeviceIDs",
        ),
        (
            web_with("/TaskTemplate/RestartPolicy/Delay", json!(-1)),
            400,
            "RestartPolicy.Delay",
        ),
        (
            web_with("/TaskTemplate/RestartPolicy/Condition", json!("sometimes")),
            400,
            "sometimes",
        ),
        (
            web_with("/UpdateConfig/MaxFailureRatio", json!(1.5)),
            400,
            "from 0 to 1",
        ),
        (
            web_with("/UpdateConfig/Delay", json!(-5)),
            400,
            "UpdateConfig.Delay",
        ),
        (
            web_with("/RollbackConfig/FailureAction", json!("retry")),
            400,
            "RollbackConfig.FailureAction",
        ),
        (
            web_with("/UpdateConfig/Order", json!("both-first")),
            400,
            "both-first",
        ),
        (
            web_with("/TaskTemplate/ContainerSpec/Healthcheck/Interval", json!(5)),
            400,
            "Healthcheck.Interval",
        ),
        (
            web_with(
                "/TaskTemplate/ContainerSpec/Mounts",
                json!([{"Target": "/a"}, {"Target": "/a"}]),
            ),
            400,
            "duplicate mount point",
        ),
        (
            web_with(
                "/TaskTemplate/ContainerSpec/Secrets",
                json!([{"SecretName": "s"}]),
            ),
            400,
            "malformed secret reference",
        ),
        (
            web_with(
                "/TaskTemplate/ContainerSpec/Configs",
                json!([{"ConfigName": "c"}]),
            ),
            400,
            "malformed config reference",
        ),
        (
            web_with(
                "/TaskTemplate/ContainerSpec/Privileges",
                json!({"CredentialSpec": {"File": "x"}}),
            ),
            501,
            "CredentialSpec",
        ),
        (
            web_with("/TaskTemplate/PluginSpec", json!({"Name": "p"})),
            501,
            "PluginSpec",
        ),
        (
            web_with("/TaskTemplate/Runtime", json!("attachment")),
            400,
            "unsupported runtime",
        ),
        (
            web_with(
                "/Swarmr",
                json!({"DependsOn": [{"Service": "db"}, {"Service": "db"}]}),
            ),
            400,
            "Swarmr.DependsOn[1].Service",
        ),
        (
            web_with(
                "/Swarmr",
                json!({"DependsOn": [{"Service": "db", "Condition": "well"}]}),
            ),
            400,
            "started",
        ),
        (
            web_with(
                "/Swarmr",
                json!({"InitContainers": [{"Name": "a", "Image": "UPPER"}]}),
            ),
            400,
            "Swarmr.InitContainers[0].Image",
        ),
        (
            web_with("/Swarmr", json!({"Autoscale": {"Max": 3}})),
            400,
            "Swarmr.Autoscale",
        ),
        (
            web_with(
                "/TaskTemplate/Placement/Constraints",
                json!(["node.role=worker"]),
            ),
            400,
            "Constraints[0]",
        ),
        (
            web_with("/TaskTemplate/Networks", json!([{"Target": "nowhere"}])),
            404,
            "network nowhere not found",
        ),
        (
            web_with("/TaskTemplate/Networks", json!([{"Target": "ingress"}])),
            400,
            "ingress network",
        ),
        (
            web_with(
                "/TaskTemplate/Networks",
                json!([{"Target": "host"}, {"Target": "ingress"}]),
            ),
            400,
            "cannot be combined with another network",
        ),
        (
            web_with("/Swarmr", json!({"HostConfig": {"PidMode": "container:x"}})),
            400,
            "Swarmr.HostConfig.PidMode",
        ),
        (
            web_with("/Swarmr", json!({"HostConfig": {"Binds": ["/:/host"]}})),
            400,
            "Swarmr.HostConfig.Binds",
        ),
        (
            web_with("/TaskTemplate/Resources", json!({"SwapBytes": 1})),
            400,
            "Resources.SwapBytes",
        ),
        (
            web_with("/EndpointSpec/Ports", port(json!({"TargetPort": 0}))),
            400,
            "TargetPort",
        ),
        (
            web_with("/EndpointSpec/Ports", port(json!({"TargetPort": 99999}))),
            400,
            "EndpointSpec.Ports[0].TargetPort",
        ),
        (
            web_with(
                "/EndpointSpec/Ports",
                port(json!({"TargetPort": 80, "PublishedPort": 8080})),
            ),
            400,
            "already in use by service front",
        ),
        (
            web_with(
                "/EndpointSpec/Ports",
                json!([{"TargetPort": 80, "PublishedPort": 81}, {"TargetPort": 82, "PublishedPort": 81}]),
            ),
            400,
            "duplicate published ports",
        ),
        (
            web_with(
                "/EndpointSpec",
                json!({"Mode": "dnsrr", "Ports": [{"TargetPort": 80}]}),
            ),
            400,
            "dnsrr",
        ),
        (web_with("/EndpointSpec/Mode", json!("magic")), 400, "magic"),
        (
            web_with("/EndpointSpec", json!({"Mode": "dnsrr"})).replace(
                r#""Swarmr":null"#,
                r#""Swarmr":{"Connections":{"Sticky":true}}"#,
            ),
            400,
            "a load-balancing policy on a dnsrr service",
        ),
        (
            web_with("/Swarmr", json!({"Connections": {"Stuck": true}})),
            400,
            "Stuck",
        ),
    ];
    for (body, status, message) in rows {
        let response = server.http_request("POST", "/services/create", &body).await;
        assert_error(&body, &response, status, message);
    }
    assert_eq!(
        before.services().count(),
        server.control.state().services().count()
    );
}
