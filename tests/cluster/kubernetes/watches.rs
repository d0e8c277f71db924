//! Tests of watches, also across managers and leader changes.

use std::collections::BTreeSet;

use anyhow::ensure;
use serde_json::json;
use testhosts::eventually;

use super::client::JSON;
use super::{CONFIG_MAPS, Cluster, DEPLOYMENTS, PODS, config_map, deployment, named, version};
use crate::cluster::helpers::{WAIT_LIMIT, leader, text};

#[test]
fn a_watch_from_a_list_sees_every_change_once_and_in_order() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let path = format!("{CONFIG_MAPS}/a");
    let from = format!(
        "resourceVersion={}",
        version(&admin.get(CONFIG_MAPS).expect_status(200))
    );
    let created = cluster.create(CONFIG_MAPS, &config_map("a", "1"));
    for label in [json!("x"), json!("y"), json!(null)] {
        admin
            .patch(&path, &json!({"metadata": {"labels": {"set": label}}}))
            .expect_status(200);
    }
    admin.delete(&path).expect_status(200);
    let all = [
        "ADDED a",
        "MODIFIED a",
        "MODIFIED a",
        "MODIFIED a",
        "DELETED a",
    ];
    let mut watch = admin.watch(CONFIG_MAPS, &from);
    assert_eq!(watch.summaries(5), all);
    let mut selected = admin.watch(CONFIG_MAPS, &format!("{from}&labelSelector=set"));
    assert_eq!(
        selected.summaries(3),
        ["ADDED a", "MODIFIED a", "DELETED a"]
    );
    let mut later = admin.watch(
        CONFIG_MAPS,
        &format!("resourceVersion={}", version(&created)),
    );
    assert_eq!(later.summaries(4), all[1..]);
    let live = cluster.create(CONFIG_MAPS, &config_map("b", "1"));
    assert_eq!(watch.event(), json!({"type": "ADDED", "object": live}));
}

#[test]
fn initial_events_end_with_a_bookmark_and_so_does_a_timeout() {
    let cluster = Cluster::start(1);
    let secrets = "/api/v1/namespaces/default/secrets";
    let created = cluster.create(secrets, &named("a"));
    let query = "sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true";
    let mut watch = cluster
        .admin
        .watch(secrets, &format!("{query}&timeoutSeconds=1"));
    assert_eq!(watch.event()["object"], created);
    let end = watch.event();
    assert_eq!(
        (&end["type"], &end["object"]["kind"]),
        (&json!("BOOKMARK"), &json!("Secret"))
    );
    assert_eq!(
        end["object"]["metadata"]["annotations"]["k8s.io/initial-events-end"],
        "true"
    );
    assert_eq!(watch.event()["type"], "BOOKMARK");
    assert_eq!(watch.try_event().unwrap(), None);

    let tables = cluster
        .admin
        .with("Accept", "application/json;as=Table;g=meta.k8s.io;v=v1");
    assert_eq!(
        tables.watch(secrets, "").event()["object"]["rows"][0]["cells"][0],
        "a"
    );
}

#[test]
fn a_client_that_resumes_within_a_log_entry_gets_the_rest_of_it() {
    let cluster = Cluster::start(1);
    let mut watch = cluster.admin.watch(PODS, "");
    cluster.create(DEPLOYMENTS, &deployment("web", 3));
    let first = watch.event();
    let mut seen = BTreeSet::from([text(&first, "/object/metadata/name")]);
    let from = format!("resourceVersion={}", version(&first["object"]));
    let mut resumed = cluster.admin.watch(PODS, &from);
    while seen.len() < 3 {
        let event = resumed.event();
        let is_new = seen.insert(text(&event, "/object/metadata/name"));
        assert!(!is_new || event["type"] == "ADDED", "{event}");
    }
}

#[test]
fn no_event_is_lost_across_leader_changes() {
    let cluster = Cluster::start(3);
    let host = |index: usize| cluster.admin.at(u8::try_from(index % 3).unwrap() + 1);
    let create = |index: usize, name: &str| {
        let body = config_map(name, "").to_string();
        let created = eventually("a write is accepted", WAIT_LIMIT, || {
            let reply = host(index).send_raw("POST", CONFIG_MAPS, JSON, body.as_bytes())?;
            // An attempt with an unknown outcome may have created it.
            ensure!(matches!(reply.code, 201 | 409), "{reply:?}");
            Ok(())
        });
        cluster.local.explain(created).unwrap();
    };
    let mut position = version(&cluster.admin.get(CONFIG_MAPS).expect_status(200));
    for round in 0..2 {
        let old = leader(&cluster.local).unwrap();
        let from = |position: &str| format!("resourceVersion={position}");
        let names = ["a", "b", "c", "d"].map(|it| format!("{it}{round}"));
        let expected = names.clone().map(|it| format!("ADDED {it}"));
        let mut on_leader = host(old).watch(CONFIG_MAPS, &from(&position));
        let mut on_follower = host(old + 1).watch(CONFIG_MAPS, &from(&position));
        create(old + 2, &names[0]);
        position = version(&on_leader.event()["object"]);
        create(old, &names[1]);
        cluster.local[old].kill().unwrap();
        create(old + 1, &names[2]);
        create(old + 2, &names[3]);
        assert_eq!(on_follower.summaries(4), expected);
        let mut moved = host(old + 2).watch(CONFIG_MAPS, &from(&position));
        assert_eq!(moved.summaries(3), expected[1..]);

        cluster.local[old].start().unwrap();
        cluster.wait_until_ready(u8::try_from(old).unwrap() + 1);
        position = version(&host(old).get(CONFIG_MAPS).expect_status(200));
    }
}

#[test]
fn extended_a_client_that_is_too_far_behind_gets_410() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let from = format!(
        "resourceVersion={}",
        version(&admin.get(CONFIG_MAPS).expect_status(200))
    );
    // The history holds 64 MiB of log entries.
    let filler = "x".repeat(1_000_000);
    let path = format!("{CONFIG_MAPS}/large");
    cluster.create(CONFIG_MAPS, &config_map("large", ""));
    let page = admin
        .get(&format!("{CONFIG_MAPS}?limit=1"))
        .expect_status(200);
    for round in 0..70 {
        admin
            .put(&path, &config_map("large", &format!("{round}{filler}")))
            .expect_status(200);
    }
    let mut watch = admin.watch(CONFIG_MAPS, &from);
    let error = watch.event();
    assert_eq!(
        (&error["type"], &error["object"]["code"]),
        (&json!("ERROR"), &json!(410))
    );
    assert_eq!(watch.try_event().unwrap(), None);

    let token = text(&page, "/metadata/continue");
    let next = admin.get(&format!("{CONFIG_MAPS}?limit=1&continue={token}"));
    next.expect_error(410, "list the objects again");
}

#[test]
fn watch_limit_does_not_block_other_requests() {
    let cluster = Cluster::start(1);
    let path = "/api/v1/namespaces/default/serviceaccounts/default/token";
    let token = text(&cluster.create(path, &json!({})), "/status/token");
    let binding = json!({
        "metadata": {"name": "all"},
        "subjects": [{"kind": "ServiceAccount", "name": "default", "namespace": "default"}],
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"},
    });
    cluster.create(
        "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings",
        &binding,
    );
    let client = cluster.admin.with_token(&token);
    let watches: Vec<_> = (0..256).map(|_| client.watch(PODS, "")).collect();
    client
        .get(&format!("{PODS}?watch=true"))
        .expect_error(429, "is 256 per client");
    client.get(PODS).expect_status(200);
    cluster.admin.watch(PODS, "");
    drop(watches);
    eventually("closed watches are no longer counted", WAIT_LIMIT, || {
        let watch = client.open("GET", &format!("{PODS}?watch=true"), JSON, b"")?;
        ensure!(watch.code == 200, "status {}", watch.code);
        Ok(())
    })
    .unwrap();
}
