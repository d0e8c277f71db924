//! Namespaces, selector services, network policies and settings of pods that are invalid.

use serde_json::{Value, json};

use super::super::refusal::{BadInput, bad_input, request};
use super::bad_service;

type Case = (&'static str, Value, u16, &'static [&'static str]);

fn create_requests(kind: &str, cases: Vec<Case>) -> Vec<BadInput<'static>> {
    let path = format!("/swarmr/v1/{kind}/create");
    let cases = cases.into_iter();
    cases
        .map(|(what, body, status, phrases)| {
            bad_input(what, None, request("POST", &path, body, status, phrases))
        })
        .collect()
}

fn namespaces() -> Vec<Case> {
    vec![
        (
            "an underscore in a namespace's name",
            json!({"Name": "a_b"}),
            400,
            &["Name", "a_b"],
        ),
        (
            "an unknown quota",
            json!({"Name": "a", "Quota": {"Pods": 1}}),
            400,
            &["Quota", "Pods"],
        ),
        (
            "a negative quota",
            json!({"Name": "a", "Quota": {"Tasks": -1}}),
            400,
            &["Quota.Tasks"],
        ),
        (
            "a weight of zero",
            json!({"Name": "a", "Weight": 0}),
            400,
            &["Weight"],
        ),
    ]
}

fn selector_services() -> Vec<Case> {
    let with = |key: &str, value: Value| {
        let mut spec =
            json!({"Name": "shop", "Network": "app", "Selector": {"MatchLabels": {"a": "b"}}});
        spec[key] = value;
        spec
    };
    vec![
        (
            "an empty selector",
            with("Selector", json!({})),
            400,
            &["Selector"],
        ),
        (
            "a selector service without its network",
            with("Network", json!("nowhere")),
            404,
            &["nowhere"],
        ),
        (
            "a selector service on the ingress network",
            with("Network", json!("ingress")),
            400,
            &["ingress", "overlay"],
        ),
        (
            "a selector service with a service's name",
            with("Name", json!("web")),
            409,
            &["web"],
        ),
        (
            "a selector port above 65535",
            with("Ports", json!([{"Port": 65536}])),
            400,
            &["Ports[0].Port", "65535"],
        ),
    ]
}

fn policies() -> Vec<Case> {
    let with_peer = |peer: Value| json!({"Name": "a", "Ingress": [{"Peers": [peer]}]});
    vec![
        (
            "a malformed CIDR in a policy",
            with_peer(json!({"CIDR": "10.0.0.0/33"})),
            400,
            &["10.0.0.0/33"],
        ),
        // Ignoring the key would allow more than was meant.
        (
            "a misspelled key in a policy",
            with_peer(json!({"Nodes": true, "Selecter": {"a": 1}})),
            400,
            &["Selecter"],
        ),
    ]
}

fn pods() -> Vec<BadInput<'static>> {
    let sidecar = json!({"Name": "proxy", "ContainerSpec": {"Image": "proxy:1"}});
    let cases: [Case; 4] = [
        (
            "two containers of one name",
            json!({"Containers": [sidecar, sidecar]}),
            400,
            &["proxy"],
        ),
        (
            "a sidecar without an image",
            json!({"Containers": [{"Name": "a"}]}),
            400,
            &["Containers[0]", "Image"],
        ),
        (
            "a probe without an action",
            json!({"Container": {"LivenessProbe": {"FailureThreshold": 2}}}),
            400,
            &["LivenessProbe"],
        ),
        (
            "a misspelled key in a probe",
            json!({"Container": {"LivenessProbe": {"Tcp": 80, "Peroid": 5}}}),
            400,
            &["LivenessProbe.Peroid"],
        ),
    ];
    let refused = cases.map(|(what, extension, status, phrases)| {
        bad_input(
            what,
            None,
            bad_service("/Swarmr", extension, status, phrases),
        )
    });
    refused.into()
}

pub(super) fn bad_inputs() -> Vec<BadInput<'static>> {
    let logs = "/services/web/logs?stdout=1&container=db";
    let unknown = request("GET", logs, Value::Null, 400, &["db", "main"]);
    [
        create_requests("namespaces", namespaces()),
        create_requests("selector-services", selector_services()),
        create_requests("network-policies", policies()),
        pods(),
        vec![bad_input("the log of an unknown container", None, unknown)],
    ]
    .concat()
}
