//! Behaviour on which the client libraries for Python and Rust rely.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::client::JSON;
use super::{CONFIG_MAPS, Cluster, PODS, config_map, names};
use crate::cluster::helpers::text;

const SIGNING_REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";

fn pod(name: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {"containers": [{"name": "main", "image": "web:1"}]}})
}

fn pem(label: &str) -> String {
    STANDARD.encode(format!(
        "-----BEGIN {label}-----\nYQ==\n-----END {label}-----\n"
    ))
}

fn signing_request(name: &str, signer: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {
        "request": pem("CERTIFICATE REQUEST"),
        "signerName": signer,
        "usages": ["client auth"],
        "username": "forged",
    }})
}

fn condition(kind: &str) -> Value {
    json!({"status": {"conditions": [{"type": kind, "status": "True"}]}})
}

#[test]
fn an_error_has_the_bytes_of_kubernetes() {
    let cluster = Cluster::start(1);
    cluster.create(CONFIG_MAPS, &config_map("a", "1"));
    let body = config_map("a", "1").to_string();
    let response = cluster
        .admin
        .open("POST", CONFIG_MAPS, JSON, body.as_bytes());
    let expected = concat!(
        r#"{"kind":"Status","apiVersion":"v1","metadata":{},"status":"Failure","#,
        r#""message":"configmaps \"a\" already exists","reason":"AlreadyExists","#,
        r#""details":{"name":"a","kind":"configmaps"},"code":409}"#,
        "\n"
    );
    assert_eq!(response.unwrap().text().unwrap(), expected);
}

#[test]
fn a_component_is_healthy_and_its_kind_comes_first() {
    let cluster = Cluster::start(1);
    let path = "/api/v1/componentstatuses/scheduler";
    let response = cluster.admin.open("GET", path, JSON, b"").unwrap();
    let text = response.text().unwrap();
    assert!(text.starts_with(r#"{"kind":"ComponentStatus","#), "{text}");
    assert!(
        text.contains(r#""status":"True","type":"Healthy""#),
        "{text}"
    );
}

#[test]
fn the_version_is_refused_to_an_invalid_token() {
    let cluster = Cluster::start(1);
    let response = cluster.admin.with_token("wrong").get("/version");
    response.expect_error(401, "invalid bearer token");
}

#[test]
fn a_bare_pod_gains_a_toleration_in_place() {
    let cluster = Cluster::start(1);
    let node = &names(&cluster.admin.get("/api/v1/nodes").expect_status(200))[0];
    let running = format!("{PODS}/running");
    cluster.create(PODS, &pod("running"));
    // The phase is Running slightly before the container is ready.
    let before = cluster.wait_for(&running, "/status/containerStatuses/0/ready", &json!(true));
    let taint = json!({"spec": {"taints": [{"key": "gpu", "effect": "NoSchedule"}]}});
    let tainted = cluster
        .admin
        .patch(&format!("/api/v1/nodes/{node}"), &taint);
    tainted.expect_status(200);
    let pending = format!("{PODS}/pending");
    cluster.create(PODS, &pod("pending"));
    cluster.wait_for(
        &pending,
        "/status/conditions/0/reason",
        &json!("Unschedulable"),
    );
    let toleration = json!({"spec": {"tolerations": [{"key": "gpu", "operator": "Exists"}]}});
    for path in [&running, &pending] {
        cluster.admin.patch(path, &toleration).expect_status(200);
    }
    cluster.wait_for(&pending, "/status/phase", &json!("Running"));
    let after = cluster.admin.get(&running).expect_status(200);
    let container = "/status/containerStatuses/0";
    assert_eq!(after.pointer(container), before.pointer(container));
}

#[test]
fn the_last_event_of_a_pod_is_not_ready() {
    let cluster = Cluster::start(1);
    let path = format!("{PODS}/{}", cluster.deploy("web", 1)[0]);
    let mut watch = cluster.admin.watch(PODS, "");
    cluster.admin.delete(&path).expect_status(200);
    let mut events = std::iter::repeat_with(|| watch.event());
    let deleted = events.find(|it| it["type"] == "DELETED").unwrap();
    let ready = &deleted["object"]["status"]["conditions"][2];
    assert_eq!([&ready["type"], &ready["status"]], ["Ready", "False"]);
}

#[test]
fn a_signing_request_names_its_requester_and_is_approved_once() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let request = signing_request("a", "kubernetes.io/kube-apiserver-client");
    let created = admin.post(SIGNING_REQUESTS, &request);
    assert!(created.warnings[0].contains("no certificate is issued"));
    assert_eq!(text(&created.expect_status(201), "/spec/username"), "root");
    let patch =
        |part: &str, body: Value| admin.patch(&format!("{SIGNING_REQUESTS}/a{part}"), &body);
    patch("", json!({"spec": {"usages": ["any"]}})).expect_error(422, "immutable");
    patch("/status", condition("Approved")).expect_error(422, "subresource approval");
    patch("/approval", condition("Approved")).expect_status(200);
    patch("/approval", condition("Denied")).expect_error(422, "may not remove");
    let signed = json!({"status": {"certificate": pem("CERTIFICATE")}});
    let signed = patch("/status", signed).expect_status(200);
    assert_eq!(text(&signed, "/status/conditions/0/type"), "Approved");
    assert_eq!(text(&signed, "/status/certificate"), pem("CERTIFICATE"));
    let invalid = admin.post(SIGNING_REQUESTS, &signing_request("b", "plain"));
    invalid.expect_error(422, "spec.signerName");
}

#[test]
fn approving_and_signing_need_rights_on_the_signer() {
    let cluster = Cluster::start(1);
    let rule = |resource: &str, verb: &str, names: &[&str]| json!({"apiGroups": ["certificates.k8s.io"], "resources": [resource], "verbs": [verb], "resourceNames": names});
    let role = json!({"metadata": {"name": "approver"}, "rules": [
        rule("certificatesigningrequests/approval", "patch", &[]),
        rule("certificatesigningrequests/status", "patch", &[]),
        rule("signers", "approve", &["example.com/*"]),
    ]});
    cluster.create(&format!("{RBAC}/clusterroles"), &role);
    let binding = json!({
        "metadata": {"name": "approver"},
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "approver"},
        "subjects": [{"kind": "ServiceAccount", "namespace": "default", "name": "default"}],
    });
    cluster.create(&format!("{RBAC}/clusterrolebindings"), &binding);
    cluster.create(SIGNING_REQUESTS, &signing_request("own", "example.com/a"));
    cluster.create(SIGNING_REQUESTS, &signing_request("other", "example.org/a"));
    let account = "system:serviceaccount:default:default";
    let approver = cluster.admin.with("Impersonate-User", account);
    let patch =
        |path: &str, body: Value| approver.patch(&format!("{SIGNING_REQUESTS}/{path}"), &body);
    patch("own/approval", condition("Approved")).expect_status(200);
    patch("other/approval", condition("Approved")).expect_error(403, "cannot approve");
    let signed = json!({"status": {"certificate": pem("CERTIFICATE")}});
    patch("own/status", signed).expect_error(403, "cannot sign");
}
