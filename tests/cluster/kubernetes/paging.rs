//! Tests of lists in pages, and of aggregated discovery.

use serde_json::{Value, json};

use super::{CONFIG_MAPS, Cluster, PODS, config_map, names, version};
use crate::cluster::helpers::text;

fn next_page(collection: &str, page: &Value) -> String {
    let token = text(page, "/metadata/continue");
    format!("{collection}?limit=2&continue={token}")
}

#[test]
fn later_pages_show_the_state_of_the_first() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    for name in ["a", "b", "c"] {
        cluster.create(CONFIG_MAPS, &config_map(name, ""));
    }
    let first = admin.get(&format!("{CONFIG_MAPS}?limit=2"));
    let first = first.expect_status(200);
    assert_eq!(names(&first), ["a", "b"]);
    assert_eq!(first["metadata"]["remainingItemCount"], 2);

    admin.delete(&format!("{CONFIG_MAPS}/c")).expect_status(200);
    cluster.create(CONFIG_MAPS, &config_map("d", ""));
    let second = admin.get(&next_page(CONFIG_MAPS, &first));
    let second = second.expect_status(200);
    assert_eq!(names(&second), ["c", "kube-root-ca.crt"]);
    let only_version = json!({"resourceVersion": version(&first)});
    assert_eq!(second["metadata"], only_version);
}

#[test]
fn pages_of_pods_add_up_to_their_list() {
    let cluster = Cluster::start(1);
    let pods = cluster.deploy("web", 3);
    for selector in ["", "&labelSelector=app"] {
        let get = |path: &str| cluster.admin.get(&format!("{path}{selector}"));
        let first = get(&format!("{PODS}?limit=2")).expect_status(200);
        let second = get(&next_page(PODS, &first)).expect_status(200);
        assert_eq!([names(&first), names(&second)], [&pods[..2], &pods[2..]]);
        assert_eq!(second["metadata"].get("continue"), None);
    }
}

#[test]
fn aggregated_discovery_lists_resources_with_their_subresources() {
    let cluster = Cluster::start(1);
    let accept = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,*/*";
    let client = cluster.admin.with("Accept", accept);
    let core = client.get("/api").expect_status(200);
    let resources = core["items"][0]["versions"][0]["resources"].as_array();
    let mut resources = resources.unwrap().iter();
    let controllers = resources.find(|it| it["resource"] == "replicationcontrollers");
    assert_eq!(
        controllers.unwrap()["subresources"][0]["responseKind"],
        json!({"group": "autoscaling", "version": "v1", "kind": "Scale"})
    );
    let plain = cluster.admin.get("/apis").expect_status(200);
    assert_eq!(plain["kind"], "APIGroupList");
}
