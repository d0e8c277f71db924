//! Tests of admission and conversion webhooks. The differential suite compares their requests and
//! errors with those of Kubernetes.

use std::net::TcpListener;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::webhook_server::WebhookServer;
use super::{CONFIG_MAPS, Cluster, DEPLOYMENTS, PODS, config_map, names};
use crate::cluster::helpers::run;

const MUTATING: &str = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations";
const VALIDATING: &str = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations";
const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

/// `deny` denies, `set-KEY` sets that key of a ConfigMap, `rename` changes an object's name, and `cap`
/// sets two replicas.
fn admit(path: &str, _: &Value) -> Value {
    let patch = match (path, path.strip_prefix("set-")) {
        ("deny", _) => {
            let status = json!({"code": 403, "message": "not today"});
            return json!({"allowed": false, "status": status, "warnings": ["come back"]});
        }
        ("rename", _) => json!([{"op": "replace", "path": "/metadata/name", "value": "other"}]),
        ("cap", _) => json!([{"op": "replace", "path": "/spec/replicas", "value": 2}]),
        (_, Some(key)) => json!([{"op": "add", "path": format!("/data/{key}"), "value": "set"}]),
        _ => return json!({"allowed": true}),
    };
    json!({"allowed": true, "patchType": "JSONPatch", "patch": STANDARD.encode(patch.to_string())})
}

fn webhook(server: &WebhookServer, path: &str, operation: &str, resource: &str) -> Value {
    json!({
        "name": format!("{path}.example.com"),
        "clientConfig": server.client_config(path),
        "rules": [{
            "operations": [operation],
            "apiGroups": ["*"],
            "apiVersions": ["*"],
            "resources": [resource],
        }],
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    })
}

fn configuration(webhooks: &[Value]) -> Value {
    json!({"metadata": {"name": "hooks"}, "webhooks": webhooks})
}

#[test]
fn a_mutating_webhook_is_reinvoked_after_a_later_change() {
    let cluster = Cluster::start(1);
    let server = WebhookServer::start(admit);
    let mut first = webhook(&server, "set-a", "CREATE", "configmaps");
    first["reinvocationPolicy"] = json!("IfNeeded");
    let second = webhook(&server, "set-b", "CREATE", "configmaps");
    cluster.create(MUTATING, &configuration(&[first, second]));
    let last = webhook(&server, "allow", "CREATE", "configmaps");
    cluster.create(VALIDATING, &configuration(&[last]));

    let created = cluster.create(CONFIG_MAPS, &config_map("settings", "1"));
    assert_eq!(created["data"], json!({"a": "set", "b": "set", "key": "1"}));
    assert_eq!(server.take_paths(), ["set-a", "set-b", "set-a", "allow"]);
}

#[test]
fn a_webhook_cannot_redirect_an_update_to_another_object() {
    let cluster = Cluster::start(1);
    let server = WebhookServer::start(admit);
    cluster.create(CONFIG_MAPS, &config_map("settings", "1"));
    let rename = webhook(&server, "rename", "UPDATE", "configmaps");
    cluster.create(MUTATING, &configuration(&[rename]));
    let path = format!("{CONFIG_MAPS}/settings");
    let reply = cluster.admin.put(&path, &config_map("settings", "2"));
    reply.expect_error(400, "does not match the name");
}

#[test]
fn a_denied_deletion_keeps_the_object_and_shows_the_warnings() {
    let cluster = Cluster::start(1);
    let server = WebhookServer::start(admit);
    cluster.create(CONFIG_MAPS, &config_map("settings", "1"));
    let deny = webhook(&server, "deny", "DELETE", "configmaps");
    cluster.create(VALIDATING, &configuration(&[deny]));

    let path = format!("{CONFIG_MAPS}/settings");
    let reply = cluster.admin.delete(&path);
    assert_eq!(reply.warnings, [r#"299 - "come back""#]);
    reply.expect_error(403, "denied the request: not today");
    let requests = server.take_requests();
    assert_eq!(requests.len(), 1);
    assert_eq!(requests[0].1["oldObject"]["data"]["key"], "1");
    let all = cluster.admin.delete(CONFIG_MAPS);
    all.expect_error(403, "not today");
    cluster.admin.get(&path).expect_status(200);
}

#[test]
fn webhooks_can_deny_scaling_evictions_and_exec() {
    let cluster = Cluster::start(1);
    let server = WebhookServer::start(admit);
    let pod = cluster.deploy("web", 1).remove(0);
    let deny = webhook(&server, "deny", "*", "*/*");
    cluster.create(VALIDATING, &configuration(&[deny]));

    let admin = &cluster.admin;
    let scale = json!({"spec": {"replicas": 2}});
    let eviction = json!({"metadata": {"name": pod}});
    for reply in [
        admin.patch(&format!("{DEPLOYMENTS}/web/scale"), &scale),
        admin.post(&format!("{PODS}/{pod}/eviction"), &eviction),
        admin.get(&format!("{PODS}/{pod}/exec?command=ls&stdout=1")),
    ] {
        reply.expect_error(403, "not today");
    }
    let requests = server.take_requests();
    let kinds = Vec::from_iter(requests.iter().map(|it| &it.1["kind"]["kind"]));
    assert_eq!(kinds, ["Scale", "Eviction", "PodExecOptions"]);
    assert_eq!(requests[2].1["object"]["command"], json!(["ls"]));
}

#[test]
fn a_mutating_webhook_changes_a_scale() {
    let cluster = Cluster::start(1);
    let server = WebhookServer::start(admit);
    cluster.deploy("web", 1);
    let cap = webhook(&server, "cap", "UPDATE", "deployments/scale");
    cluster.create(MUTATING, &configuration(&[cap]));

    let web = format!("{DEPLOYMENTS}/web");
    let scale = json!({"spec": {"replicas": 9}});
    let scaled = cluster.admin.patch(&format!("{web}/scale"), &scale);
    assert_eq!(scaled.expect_status(200)["spec"]["replicas"], 2);
    cluster.wait_for(&web, "/status/readyReplicas", &json!(2));
}

#[test]
fn a_dead_webhook_blocks_neither_swarmr_nor_its_own_removal() {
    let cluster = Cluster::start(1);
    cluster.deploy("web", 1);
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut dead = webhook(&WebhookServer::start(admit), "dead", "*", "*/*");
    dead["clientConfig"]["url"] = json!(format!("https://{}", silent.local_addr().unwrap()));
    dead["timeoutSeconds"] = json!(1);
    let registered = cluster.admin.post(MUTATING, &configuration(&[dead]));
    assert!(registered.warnings[0].contains("only for pods that clients create"));

    let create = || cluster.admin.post(CONFIG_MAPS, &config_map("a", "1"));
    create().expect_error(500, "context deadline exceeded");
    run(cluster.node(), "service scale web=2");
    let web = format!("{DEPLOYMENTS}/web");
    cluster.wait_for(&web, "/status/readyReplicas", &json!(2));
    let removed = cluster.admin.delete(&format!("{MUTATING}/hooks"));
    removed.expect_status(200);
    create().expect_status(201);
}

#[test]
fn an_ignored_failure_is_a_warning() {
    let cluster = Cluster::start(1);
    let server = WebhookServer::start(admit);
    let mut untrusted = webhook(&server, "deny", "CREATE", "configmaps");
    let other = WebhookServer::start(admit).client_config("");
    untrusted["clientConfig"]["caBundle"] = other["caBundle"].clone();
    untrusted["failurePolicy"] = json!("Ignore");
    cluster.create(VALIDATING, &configuration(&[untrusted]));

    let reply = cluster.admin.post(CONFIG_MAPS, &config_map("a", "1"));
    assert!(reply.warnings[0].contains("certificate"), "{reply:?}");
    reply.expect_status(201);
    assert!(server.take_paths().is_empty());
}

#[test]
fn operators_cannot_register_webhooks() {
    let cluster = Cluster::start(1);
    let server = WebhookServer::start(admit);
    let hooks = configuration(&[webhook(&server, "allow", "*", "secrets")]);
    let operator = cluster.client("olga", "--role operator");
    for collection in [MUTATING, VALIDATING] {
        operator.post(collection, &hooks).expect_error(403, "olga");
    }
}

/// `v1` has the field `size`, which `v2` calls `replicas`.
fn convert(_: &str, request: &Value) -> Value {
    let version = &request["desiredAPIVersion"];
    let mut objects = request["objects"].as_array().unwrap().clone();
    for object in &mut objects {
        object["apiVersion"] = version.clone();
        object["spec"] = if version == "example.com/v2" {
            json!({"replicas": object["spec"]["size"]})
        } else {
            json!({"size": object["spec"]["replicas"]})
        };
    }
    json!({"result": {"status": "Success"}, "convertedObjects": objects})
}

fn widget_version(name: &str, is_stored: bool) -> Value {
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    json!({"name": name, "served": true, "storage": is_stored, "schema": {"openAPIV3Schema": schema}})
}

fn define_widgets(cluster: &Cluster, server: &WebhookServer) {
    let webhook = json!({
        "clientConfig": server.client_config("convert"),
        "conversionReviewVersions": ["v1"],
    });
    let definition = json!({"metadata": {"name": "widgets.example.com"}, "spec": {
        "group": "example.com",
        "scope": "Cluster",
        "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [widget_version("v1", true), widget_version("v2", false)],
        "conversion": {"strategy": "Webhook", "webhook": webhook},
    }});
    cluster.create(DEFINITIONS, &definition);
}

const OLD_WIDGETS: &str = "/apis/example.com/v1/widgets";
const NEW_WIDGETS: &str = "/apis/example.com/v2/widgets";

#[test]
fn a_conversion_webhook_serves_writes_lists_and_watches() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let server = WebhookServer::start(convert);
    define_widgets(&cluster, &server);
    let mut watch = admin.watch(NEW_WIDGETS, "");

    let widget = json!({"metadata": {"name": "a"}, "spec": {"replicas": 1}});
    assert_eq!(cluster.create(NEW_WIDGETS, &widget)["spec"], widget["spec"]);
    assert_eq!(watch.event()["object"]["spec"], widget["spec"]);
    let patch = json!({"spec": {"replicas": 2}});
    let patched = admin.patch(&format!("{NEW_WIDGETS}/a"), &patch);
    assert_eq!(patched.expect_status(200)["spec"], patch["spec"]);
    assert_eq!(watch.event()["object"]["spec"], patch["spec"]);
    let list = admin.get(NEW_WIDGETS).expect_status(200);
    assert_eq!(list["items"][0]["spec"], patch["spec"]);

    server.take_requests();
    let stored = admin.get(OLD_WIDGETS).expect_status(200);
    assert_eq!(stored["items"][0]["spec"], json!({"size": 2}));
    assert!(server.take_requests().is_empty());
}

#[test]
fn a_stored_version_can_be_removed_only_after_a_migration() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let server = WebhookServer::start(convert);
    define_widgets(&cluster, &server);
    let widget = json!({"metadata": {"name": "a"}, "spec": {"size": 1}});
    cluster.create(OLD_WIDGETS, &widget);

    let definition = format!("{DEFINITIONS}/widgets.example.com");
    let set_versions = |it: Value| admin.patch(&definition, &json!({"spec": {"versions": it}}));
    let both = json!([widget_version("v1", false), widget_version("v2", true)]);
    set_versions(both).expect_status(200);
    let only_new = json!([widget_version("v2", true)]);
    set_versions(only_new.clone()).expect_error(422, "previously a storage version");

    let rewritten = admin.patch(&format!("{NEW_WIDGETS}/a"), &json!({}));
    rewritten.expect_status(200);
    let migrated = json!({"status": {"storedVersions": ["v2"]}});
    let status = admin.patch(&format!("{definition}/status"), &migrated);
    status.expect_status(200);
    set_versions(only_new).expect_status(200);
    server.take_requests();
    assert_eq!(names(&admin.get(NEW_WIDGETS).expect_status(200)), ["a"]);
    assert!(server.take_requests().is_empty());
}
