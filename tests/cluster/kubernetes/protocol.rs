//! Tests of discovery, reads and writes, on ConfigMaps.

use std::thread;

use serde_json::{Value, json};

use super::client::{APPLY, JSON};
use super::{CONFIG_MAPS, Cluster, NAMESPACES, config_map, names, version};
use crate::cluster::helpers::text;

#[test]
fn the_api_describes_itself_and_has_its_built_in_objects() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let anonymous = cluster.admin.anonymous();
    for path in ["/healthz", "/livez", "/readyz", "/readyz/ping"] {
        assert_eq!(anonymous.get(path).expect_status(200), "ok");
    }
    assert_eq!(anonymous.get("/version").expect_status(200)["minor"], "34");
    anonymous.get("/api").expect_error(401, "Unauthorized");
    assert_eq!(
        admin.get("/api").expect_status(200)["versions"],
        json!(["v1"])
    );
    let apps = admin.get("/apis/apps/v1").expect_status(200).to_string();
    assert!(apps.contains("deployments/scale"), "{apps}");
    let index = admin.get("/openapi/v3").expect_status(200);
    let core = admin.get(&text(&index, "/paths/api~1v1/serverRelativeURL"));
    assert!(core.warnings.is_empty());
    assert!(core.expect_status(200)["components"]["schemas"]["io.k8s.api.core.v1.Pod"].is_object());
    let protobuf = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf";
    assert_eq!(
        admin
            .with("Accept", protobuf)
            .get("/openapi/v2")
            .expect_status(200),
        ""
    );

    let namespaces = ["default", "kube-node-lease", "kube-public", "kube-system"];
    assert_eq!(names(&admin.get(NAMESPACES).expect_status(200)), namespaces);
    admin
        .get("/apis/rbac.authorization.k8s.io/v1/clusterroles/view")
        .expect_status(200);
    let service = admin.get("/api/v1/namespaces/default/services/kubernetes");
    let address = text(&service.expect_status(200), "/spec/clusterIP");
    for name in [&address, "localhost", "kubernetes.default.svc"] {
        anonymous
            .with_server_name(name)
            .get("/livez")
            .expect_status(200);
    }
    let other = anonymous.with_server_name("192.0.2.1").try_get("/livez");
    assert!(format!("{:#}", other.unwrap_err()).contains("certificate"));
}

#[test]
fn an_update_needs_the_latest_version_and_a_write_without_a_change_keeps_it() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let path = format!("{CONFIG_MAPS}/a");
    let first = cluster.create(CONFIG_MAPS, &config_map("a", "1"));
    assert_eq!(first["metadata"]["managedFields"][0]["manager"], "test");
    assert_eq!(admin.get(&path).expect_status(200), first);
    admin
        .post(CONFIG_MAPS, &config_map("a", "2"))
        .expect_error(409, "already exists");
    assert_eq!(admin.put(&path, &first).expect_status(200), first);

    let mut changed = first.clone();
    changed["data"]["key"] = json!("2");
    let second = admin.put(&path, &changed).expect_status(200);
    assert_ne!(version(&second), version(&first));
    assert_eq!(second["metadata"]["uid"], first["metadata"]["uid"]);
    admin
        .put(&path, &first)
        .expect_error(409, "has been modified");
    let stale = json!({"metadata": {"resourceVersion": version(&first)}, "data": {"key": "3"}});
    admin
        .patch(&path, &stale)
        .expect_error(409, "has been modified");
    let same = admin.patch(&path, &json!({"data": {"key": "2"}}));
    assert_eq!(same.expect_status(200), second);

    for precondition in [
        json!({"uid": "other"}),
        json!({"resourceVersion": version(&first)}),
    ] {
        let options = json!({"preconditions": precondition});
        admin
            .send("DELETE", &path, JSON, &options)
            .expect_error(409, "precondition");
    }
    assert_eq!(admin.delete(&path).expect_status(200)["status"], "Success");
    admin
        .get(&path)
        .expect_error(404, "configmaps \"a\" not found");
    admin
        .put(&path, &config_map("a", "1"))
        .expect_error(404, "not found");
}

#[test]
fn every_kind_of_patch_is_applied() {
    let cluster = Cluster::start(1);
    let patch = |query: &str, kind: &str, body: &Value| {
        let path = format!("{CONFIG_MAPS}/a?{query}");
        cluster.admin.send("PATCH", &path, kind, body)
    };
    patch("fieldManager=one", APPLY, &config_map("a", "1")).expect_status(201);
    patch("fieldManager=two", APPLY, &config_map("a", "2"))
        .expect_error(409, "conflict with \"one\"");
    patch("fieldManager=two&force=true", APPLY, &config_map("a", "2")).expect_status(200);
    let add = json!([{"op": "add", "path": "/data/json", "value": "x"}]);
    patch("", "application/json-patch+json", &add).expect_status(200);
    let strategic = "application/strategic-merge-patch+json";
    let last = patch("", strategic, &json!({"data": {"strategic": "y"}})).expect_status(200);
    assert_eq!(
        last["data"],
        json!({"key": "2", "json": "x", "strategic": "y"})
    );
}

#[test]
fn dry_run_returns_the_write_result_and_stores_nothing() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let path = format!("{CONFIG_MAPS}/a");
    let tried = cluster.create(&format!("{CONFIG_MAPS}?dryRun=All"), &config_map("a", "1"));
    assert_eq!(
        (&tried["data"]["key"], version(&tried)),
        (&json!("1"), String::new())
    );
    admin.get(&path).expect_status(404);
    let stored = cluster.create(CONFIG_MAPS, &config_map("a", "1"));
    let dry = format!("{path}?dryRun=All");
    let tried = admin
        .patch(&dry, &json!({"data": {"key": "2"}}))
        .expect_status(200);
    assert_eq!(
        (&tried["data"]["key"], version(&tried)),
        (&json!("2"), version(&stored))
    );
    admin.delete(&dry).expect_status(200);
    assert_eq!(admin.get(&path).expect_status(200), stored);
}

#[test]
fn lists_are_filtered_and_come_as_objects_metadata_or_tables() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let generated = json!({"metadata": {"generateName": "job-", "labels": {"set": "x"}}});
    let mut created =
        [(); 3].map(|()| text(&cluster.create(CONFIG_MAPS, &generated), "/metadata/name"));
    created.sort();
    assert!(
        created
            .iter()
            .all(|it| it.starts_with("job-") && it.len() == 9)
    );
    let selected = format!("{CONFIG_MAPS}?labelSelector=set%3Dx");
    let list = admin.get(&selected).expect_status(200);
    assert_eq!(names(&list), created);
    assert_eq!(list["metadata"], json!({"resourceVersion": version(&list)}));
    let by_name = format!(
        "/api/v1/configmaps?fieldSelector=metadata.name%3D{}",
        created[1]
    );
    assert_eq!(
        names(&admin.get(&by_name).expect_status(200)),
        created[1..2]
    );

    let accepting = |kind| admin.with("Accept", &format!("{JSON};as={kind};g=meta.k8s.io;v=v1"));
    let table = accepting("Table").get(&selected).expect_status(200);
    assert_eq!(table["rows"][2]["cells"][0], created[2]);
    assert_eq!(version(&table).parse::<u64>().unwrap() % 2, 1);
    let partial = accepting("PartialObjectMetadataList")
        .get(&selected)
        .expect_status(200);
    assert_eq!(partial["items"][0]["kind"], "PartialObjectMetadata");
    assert_eq!(names(&partial), created);

    assert_eq!(names(&admin.delete(&selected).expect_status(200)), created);
    assert!(names(&admin.get(&selected).expect_status(200)).is_empty());
    let exact = format!("{selected}&resourceVersionMatch=Exact&resourceVersion=");
    let then = admin.get(&format!("{exact}{}", version(&list)));
    assert_eq!(names(&then.expect_status(200)), created);
    admin.get(&format!("{exact}1")).expect_error(410, "too old");
    admin
        .get(&format!("{exact}99999999"))
        .expect_error(504, "Too large resource version");
}

#[test]
fn concurrent_patches_of_one_object_through_all_managers_lose_nothing() {
    let cluster = Cluster::start(3);
    let path = &format!("{CONFIG_MAPS}/shared");
    cluster.create(CONFIG_MAPS, &config_map("shared", ""));
    thread::scope(|scope| {
        for writer in 0..64 {
            let client = cluster.admin.at(1 + writer % 3);
            let patch = json!({"data": {format!("writer-{writer}"): "here"}});
            scope.spawn(move || client.patch(path, &patch).expect_status(200));
        }
    });
    let data = &cluster.admin.at(3).get(path).expect_status(200)["data"];
    assert_eq!(data.as_object().unwrap().len(), 65);
}
