//! Tests that a malformed request gets a `Status` that names the mistake.

use serde_json::json;

use super::client::{APPLY, JSON, MERGE};
use super::{CONFIG_MAPS, Cluster, config_map, deployment};

const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";

#[test]
fn bad_requests_are_refused_and_change_nothing() {
    let cluster = Cluster::start(1);
    let stored = cluster.create(CONFIG_MAPS, &config_map("a", "1"));
    let large = " ".repeat(4 << 20);
    let deep = "[".repeat(100_000);
    let valid = r#"{"metadata": {"name": "b"}}"#;
    #[rustfmt::skip]
    let cases = [
        ("POST", "", JSON, "{", 400, ""),
        ("POST", "", JSON, "[]", 400, "object"),
        ("POST", "", JSON, &deep, 400, ""),
        ("POST", "", JSON, &large, 413, "3145728 bytes"),
        ("POST", "", PROTOBUF, "k8s\0\x0a\x7f", 400, ""),
        ("POST", "", "text/csv", valid, 415, ""),
        ("POST", "", JSON, "{}", 422, "metadata.name"),
        ("POST", "", JSON, r#"{"metadata": {"name": "B_"}}"#, 422, "metadata.name"),
        ("POST", "", JSON, r#"{"metadata": {"name": "b"}, "data": 1}"#, 400, "data"),
        ("POST", "", JSON, r#"{"metadata": {"name": "b"}, "kind": "Secret"}"#, 400, "Secret"),
        ("POST", "", JSON, r#"{"metadata": {"name": "b", "namespace": "x"}}"#, 400, "namespace"),
        ("POST", "?dryRun=yes", JSON, valid, 422, "dryRun"),
        ("POST", "?fieldValidation=strict", JSON, valid, 422, "fieldValidation"),
        ("POST", "/b", JSON, valid, 405, "method"),
        ("PUT", "/a", JSON, valid, 400, "does not match the name on the URL"),
        ("PATCH", "/a", JSON, "{}", 415, "merge-patch"),
        ("PATCH", "/a", MERGE, r#"{"data": 1}"#, 422, "data"),
        ("PATCH", "/a", MERGE, r#"{"metadata": {"uid": "x"}}"#, 422, "metadata.uid"),
        ("PATCH", "/a", MERGE, valid, 400, "does not match the name on the URL"),
        ("PATCH", "/a?force=true", MERGE, "{}", 422, "force"),
        ("PATCH", "/a", APPLY, "{}", 422, "fieldManager"),
        ("PATCH", "/a?fieldManager=m", APPLY, "{}", 400, "apiVersion and kind"),
        ("DELETE", "/a?propagationPolicy=Later", JSON, "", 422, "propagationPolicy"),
        ("GET", "/a/scale", JSON, "", 404, "could not find"),
        ("GET", "/a%2Fb", JSON, "", 400, "invalid name"),
        ("GET", "?resourceVersion=x", JSON, "", 400, "resourceVersion"),
        ("GET", "?limit=many", JSON, "", 400, "limit"),
        ("GET", "?continue=abc", JSON, "", 400, "continue"),
        ("GET", "?labelSelector=%3D%3D", JSON, "", 400, ""),
        ("GET", "?fieldSelector=data%3Dx", JSON, "", 400, "data"),
        ("GET", "?watch=true&sendInitialEvents=true", JSON, "", 422, "NotOlderThan"),
    ];
    for (method, rest, content_type, body, code, reason) in cases {
        let path = format!("{CONFIG_MAPS}{rest}");
        let reply = cluster
            .admin
            .send_raw(method, &path, content_type, body.as_bytes());
        reply.unwrap().expect_error(code, reason);
    }
    let admin = &cluster.admin;
    admin
        .with("Accept", PROTOBUF)
        .get(CONFIG_MAPS)
        .expect_error(406, JSON);
    admin
        .get("/api/v1/namespaces/default/nodes")
        .expect_error(404, "could not find");
    admin
        .delete("/api/v1/configmaps")
        .expect_error(405, "method");
    let api_services = "/apis/apiregistration.k8s.io/v1/apiservices";
    admin
        .delete(&format!("{api_services}/v1.absent.test"))
        .expect_error(404, "not found");
    admin
        .delete(&format!("{api_services}/v1.apps"))
        .expect_error(405, "aggregated APIs");
    let missing = admin.post("/api/v1/namespaces/none/configmaps", &config_map("b", ""));
    missing.expect_error(404, "namespaces \"none\" not found");
    assert_eq!(
        admin.get(&format!("{CONFIG_MAPS}/a")).expect_status(200),
        stored
    );
    admin.get(&format!("{CONFIG_MAPS}/b")).expect_status(404);
}

#[test]
fn unknown_fields_and_parameters_are_reported() {
    let cluster = Cluster::start(1);
    let object = json!({"metadata": {"generateName": "a-"}, "date": {}});
    let post = |query: &str| {
        cluster
            .admin
            .post(&format!("{CONFIG_MAPS}?{query}"), &object)
    };
    post("fieldValidation=Strict").expect_error(400, "unknown field \"date\"");
    let warned = post("dryrun=All");
    let expected = [
        r#"299 - "unknown field \"date\"""#,
        r#"299 - "the parameter \"dryrun\" has no effect on this request""#,
    ];
    assert_eq!(warned.warnings, expected);
    assert!(warned.expect_status(201).get("date").is_none());
    assert!(post("fieldValidation=Ignore").warnings.is_empty());
}

#[test]
fn scaling_or_labelling_does_not_repeat_a_warning() {
    let cluster = Cluster::start(1);
    let all = "/apis/apps/v1/namespaces/default/deployments";
    let mut web = deployment("web", 0);
    web["spec"]["template"]["spec"]["containers"][0]["resources"] =
        json!({"requests": {"ephemeral-storage": "1Gi"}});
    let warned = cluster.admin.post(all, &web).warnings;
    assert_eq!(warned.len(), 1);
    for (rest, patch, is_repeated) in [
        ("/scale", json!({"spec": {"replicas": 1}}), false),
        ("/scale", json!({"spec": {"replicas": 1}}), false),
        ("", json!({"metadata": {"labels": {"a": "b"}}}), false),
        ("", json!({"spec": {"minReadySeconds": 1}}), true),
    ] {
        let reply = cluster.admin.patch(&format!("{all}/web{rest}"), &patch);
        let expected = if is_repeated { &warned[..] } else { &[] };
        assert_eq!(reply.warnings, expected, "{patch}");
        reply.expect_status(200);
    }
}
