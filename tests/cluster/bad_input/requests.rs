//! Tests invalid API requests.

use serde_json::{Value, json};

use super::super::helpers::{cluster, config, replicated_state, text};
use super::super::refusal::{request, verify_all};
use super::{bad_service, create_fixtures};

#[test]
fn invalid_requests_are_explained() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    create_fixtures(node);
    let before = replicated_state(node).unwrap();
    let web = node.api().get("/services/web").unwrap();
    let web_id = text(&web, "/ID");
    let spec = web["Spec"].clone();
    let version = web
        .pointer("/Version/Index")
        .and_then(Value::as_u64)
        .unwrap();
    let update = |version: u64| format!("/services/{web_id}/update?version={version}");
    let with = |pointer: &str, value: Value| {
        let mut spec = spec.clone();
        *spec.pointer_mut(pointer).unwrap() = value;
        spec
    };
    let template = "/TaskTemplate";
    let table = [
        request("POST", "/services/create", json!("{not json"), 400, &[]),
        request("POST", "/services/create", json!(null), 400, &[]),
        request("POST", "/services/create", json!([]), 400, &[]),
        bad_service("/Name", json!("web"), 409, &["web", "already exists"]),
        bad_service("/Name", json!("two words"), 400, &["Name", "two words"]),
        bad_service("/Name", json!("n".repeat(64)), 400, &["Name", "63"]),
        bad_service(
            "/Mode/Replicated",
            json!({"Replicas": -1}),
            400,
            &["Replicas"],
        ),
        bad_service("/Mode/Global", json!({}), 400, &["only one", "mode"]),
        bad_service(
            &format!("{template}/ContainerSpec/Image"),
            json!(""),
            400,
            &["Image"],
        ),
        bad_service(
            &format!("{template}/ContainerSpec/Image"),
            json!("UP:1"),
            400,
            &["Image", "UP:1", "lower case"],
        ),
        bad_service(
            &format!("{template}/Placement/Constraints"),
            json!(["node.role"]),
            400,
            &["Constraints[0]", "node.role", "=="],
        ),
        bad_service(
            &format!("{template}/Resources/Limits/MemoryBytes"),
            json!(1),
            400,
            &["MemoryBytes", "4MiB"],
        ),
        bad_service(
            &format!("{template}/Resources/Limits/NanoCPUs"),
            json!(1),
            400,
            &["NanoCPUs", "0.001"],
        ),
        bad_service(
            &format!("{template}/RestartPolicy/Delay"),
            json!(-1),
            400,
            &["Delay", "-1"],
        ),
        bad_service(
            &format!("{template}/RestartPolicy/Condition"),
            json!("never"),
            400,
            &["never"],
        ),
        bad_service(
            "/UpdateConfig/Delay",
            json!(-5),
            400,
            &["UpdateConfig.Delay", "-5"],
        ),
        bad_service(
            "/UpdateConfig/MaxFailureRatio",
            json!(2),
            400,
            &["MaxFailureRatio", "2", "from 0 to 1"],
        ),
        bad_service(
            "/UpdateConfig/FailureAction",
            json!("explode"),
            400,
            &["explode"],
        ),
        bad_service(
            "/EndpointSpec/Ports",
            json!([{"TargetPort": 0}]),
            400,
            &["TargetPort"],
        ),
        bad_service(
            "/EndpointSpec/Ports",
            json!([{"TargetPort": 80, "PublishedPort": 18081}]),
            400,
            &["18081", "web"],
        ),
        bad_service(
            "/EndpointSpec/Ports",
            json!([{"TargetPort": 80, "PublishedPort": 70000}]),
            400,
            &[],
        ),
        bad_service("/EndpointSpec/Mode", json!("ipvs"), 400, &["ipvs"]),
        bad_service(
            &format!("{template}/Networks"),
            json!([{"Target": "nowhere"}]),
            404,
            &["nowhere", "not found"],
        ),
        bad_service(
            "/Swarmr",
            json!({"Schedule": {"Cron": "* * * * *"}}),
            400,
            &["Swarmr.Schedule", "replicated-job"],
        ),
        bad_service("/Swarmr", json!({"Cron": "* * * * *"}), 400, &["Cron"]),
        request(
            "POST",
            update(version - 1),
            spec.clone(),
            409,
            &["out of sequence", "retry"],
        ),
        request(
            "POST",
            format!("/services/{web_id}/update"),
            spec.clone(),
            400,
            &["version"],
        ),
        request(
            "POST",
            format!("/services/{web_id}/update?version=x"),
            spec.clone(),
            400,
            &["version", "x"],
        ),
        request(
            "POST",
            update(version),
            with("/Name", json!("other")),
            501,
            &["name"],
        ),
        request(
            "POST",
            update(version),
            with("/Mode", json!({"Global": {}})),
            501,
            &["mode"],
        ),
        request(
            "POST",
            format!("/services/nobody/update?version={version}"),
            spec.clone(),
            404,
            &["nobody"],
        ),
        request(
            "POST",
            format!("{}&rollback=previous", update(version)),
            spec.clone(),
            400,
            &["previous"],
        ),
        request(
            "GET",
            "/services/nobody",
            json!(null),
            404,
            &["nobody", "not found"],
        ),
        request(
            "DELETE",
            "/services/nobody",
            json!(null),
            404,
            &["nobody", "not found"],
        ),
        request(
            "GET",
            "/services?filters=%7B%22color%22%3A%5B%22red%22%5D%7D",
            json!(null),
            400,
            &["color"],
        ),
        request(
            "GET",
            "/services?filters=nonsense",
            json!(null),
            400,
            &["filter"],
        ),
        request(
            "GET",
            "/tasks/nobody",
            json!(null),
            404,
            &["nobody", "not found"],
        ),
        request(
            "GET",
            "/nodes/nobody",
            json!(null),
            404,
            &["nobody", "not found"],
        ),
        request(
            "DELETE",
            "/nodes/nobody",
            json!(null),
            404,
            &["nobody", "not found"],
        ),
        request(
            "POST",
            "/configs/create",
            config("settings", "y"),
            409,
            &["settings", "already exists"],
        ),
        request(
            "POST",
            "/configs/create",
            config("bad/name", "y"),
            400,
            &["bad/name"],
        ),
        request(
            "POST",
            "/configs/create",
            config("empty", ""),
            400,
            &["larger than 0"],
        ),
        request(
            "POST",
            "/configs/create",
            config("huge", &"x".repeat(1_024_001)),
            400,
            &["1024000"],
        ),
        request(
            "POST",
            "/configs/create",
            json!({"Name": "c", "Data": "not base64!"}),
            400,
            &[],
        ),
        request(
            "GET",
            "/configs/nobody",
            json!(null),
            404,
            &["nobody", "not found"],
        ),
        request(
            "DELETE",
            "/configs/nobody",
            json!(null),
            404,
            &["nobody", "not found"],
        ),
        request(
            "POST",
            "/networks/create",
            json!({"Name": "app", "Driver": "overlay"}),
            409,
            &["app"],
        ),
        request(
            "POST",
            "/networks/create",
            json!({"Name": "odd", "Driver": "overlay", "IPAM": {"Config": [{"Subnet": "10.77.0.0/16"}]}}),
            400,
            &["10.77.0.0/16", "overlaps", "app"],
        ),
        request(
            "DELETE",
            "/networks/app",
            json!(null),
            403,
            &["app", "in use", "web"],
        ),
        request(
            "POST",
            "/swarm/update?version=0",
            json!({"Name": "default"}),
            409,
            &["out of sequence"],
        ),
        request("POST", "/swarm/init", json!("{"), 400, &[]),
        request(
            "POST",
            "/swarm/join",
            json!({"RemoteAddrs": []}),
            400,
            &["RemoteAddrs"],
        ),
        request(
            "GET",
            "/swarmr/v1/nothing",
            json!(null),
            404,
            &["not found"],
        ),
        request("PUT", "/services", json!(null), 404, &["not found"]),
        request("GET", "/secrets/none", json!(null), 404, &["none"]),
    ];
    verify_all(table.iter().map(|bad| bad.verify(node))).unwrap();
    assert_eq!(replicated_state(node).unwrap(), before);
}
