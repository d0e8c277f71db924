//! Tests of finalizers, garbage collection, and the deletion of namespaces and definitions.

use serde_json::{Value, json};

use super::{CONFIG_MAPS, Cluster, NAMESPACES, PODS, config_map, deployment, named, names};
use crate::cluster::helpers::{check_engine_containers, run};

const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const WIDGETS: &str = "/apis/example.com/v1/namespaces/default/widgets";

fn path(name: &str) -> String {
    format!("{CONFIG_MAPS}/{name}")
}

fn dependent(name: &str, owners: &[&Value]) -> Value {
    let reference = |it: &&Value| {
        json!({"apiVersion": it["apiVersion"], "kind": it["kind"], "blockOwnerDeletion": true,
            "name": it["metadata"]["name"], "uid": it["metadata"]["uid"]})
    };
    let references = Vec::from_iter(owners.iter().map(reference));
    json!({"metadata": {"name": name, "ownerReferences": references}})
}

fn finalizers(list: &[&str]) -> Value {
    json!({"metadata": {"finalizers": list}})
}

#[test]
fn dependents_are_collected_once_all_of_their_owners_are_gone() {
    let cluster = Cluster::start(1);
    let [one, two] = ["one", "two"].map(|it| cluster.create(CONFIG_MAPS, &named(it)));
    let node = cluster.admin.get("/api/v1/nodes").expect_status(200)["items"][0].take();
    let child = cluster.create(CONFIG_MAPS, &dependent("child", &[&one]));
    cluster.create(CONFIG_MAPS, &dependent("grandchild", &[&child]));
    cluster.create(CONFIG_MAPS, &dependent("shared", &[&one, &two]));
    cluster.create(CONFIG_MAPS, &dependent("of-node", &[&node]));
    cluster.admin.delete(&path("one")).expect_status(200);
    cluster.wait_until_gone(&path("grandchild"));
    cluster.wait_for(
        &path("shared"),
        "/metadata/ownerReferences/0/name",
        &json!("two"),
    );

    cluster
        .admin
        .delete(&path("two?propagationPolicy=Orphan"))
        .expect_status(200);
    cluster.wait_until_gone(&path("two"));
    let orphan = cluster.admin.get(&path("shared")).expect_status(200);
    assert!(orphan["metadata"].get("ownerReferences").is_none());
    cluster.admin.get(&path("of-node")).expect_status(200);
}

#[test]
fn a_finalizer_holds_its_object_and_an_owner_that_is_deleted_in_the_foreground() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let owner = cluster.create(CONFIG_MAPS, &named("owner"));
    cluster.create(CONFIG_MAPS, &dependent("child", &[&owner]));
    admin
        .patch(&path("child"), &finalizers(&["example.com/hold"]))
        .expect_status(200);
    let marked = admin
        .delete(&path("owner?propagationPolicy=Foreground"))
        .expect_status(200);
    assert_eq!(
        marked["metadata"]["finalizers"],
        json!(["foregroundDeletion"])
    );
    cluster.wait_for(
        &path("child"),
        "/metadata/deletionGracePeriodSeconds",
        &json!(0),
    );
    admin
        .post(CONFIG_MAPS, &named("child"))
        .expect_error(409, "object is being deleted");
    let more = finalizers(&["example.com/hold", "example.com/more"]);
    admin
        .patch(&path("child"), &more)
        .expect_error(422, "finalizers");
    admin.get(&path("owner")).expect_status(200);
    admin
        .patch(&path("child"), &finalizers(&[]))
        .expect_status(200);
    admin.get(&path("child")).expect_status(404);
    cluster.wait_until_gone(&path("owner"));
}

#[test]
fn a_namespace_is_emptied_and_removed_unless_it_has_swarm_objects() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let team = format!("{NAMESPACES}/team");
    admin
        .delete(&format!("{NAMESPACES}/default"))
        .expect_error(403, "may not be deleted");
    cluster.create(NAMESPACES, &named("team"));
    let maps = format!("{team}/configmaps");
    for number in 0..140 {
        cluster.create(&maps, &config_map(&format!("map-{number}"), ""));
    }
    let held = format!("{maps}/map-0");
    admin
        .patch(&held, &finalizers(&["example.com/hold"]))
        .expect_status(200);
    cluster.create(
        "/apis/apps/v1/namespaces/team/deployments",
        &deployment("web", 2),
    );
    run(cluster.node(), "network create --driver overlay team_own");
    admin.delete(&team).expect_error(403, "network team_own");
    run(cluster.node(), "network rm team_own");

    assert_eq!(
        admin.delete(&team).expect_status(200)["status"]["phase"],
        "Terminating"
    );
    admin
        .post(&maps, &named("late"))
        .expect_error(403, "being terminated");
    cluster.wait_until_gone(&format!("{maps}/map-99"));
    admin.get(&team).expect_status(200);
    admin.patch(&held, &finalizers(&[])).expect_status(200);
    cluster.wait_until_gone(&team);
    assert!(!run(cluster.node(), "service ls").contains("web"));
    assert!(!run(cluster.node(), "namespace ls").contains("team"));
}

#[test]
fn network_policies_outlive_the_pods_of_a_deleted_namespace() {
    let cluster = Cluster::start(1);
    let team = format!("{NAMESPACES}/team");
    cluster.create(NAMESPACES, &named("team"));
    let policies = "/apis/networking.k8s.io/v1/namespaces/team/networkpolicies";
    let policy = json!({"metadata": {"name": "closed"}, "spec": {"podSelector": {}}});
    cluster.create(policies, &policy);
    cluster.create(&format!("{team}/configmaps"), &named("unused"));
    // The fake engine's container ignores its stop signal.
    let container = json!({"name": "main", "image": "stubborn:1"});
    let spec = json!({"terminationGracePeriodSeconds": 4, "containers": [container]});
    let pods = format!("{team}/pods");
    cluster.create(&pods, &json!({"metadata": {"name": "slow"}, "spec": spec}));
    let pod = format!("{pods}/slow");
    cluster.wait_for(&pod, "/status/phase", &json!("Running"));

    cluster.admin.delete(&team).expect_status(200);
    cluster.wait_until_gone(&format!("{team}/configmaps/unused"));
    cluster.wait_until_gone(&format!("{policies}/closed"));
    check_engine_containers(&[cluster.node().state_dir()], &[]).unwrap();
    cluster.wait_until_gone(&team);
}

#[test]
fn a_definition_serves_its_resources_until_it_is_deleted_with_them() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let widget = format!("{WIDGETS}/a");
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let scale = json!({"specReplicasPath": ".spec.size", "statusReplicasPath": ".status.size"});
    let definition = json!({"metadata": {"name": "widgets.example.com"}, "spec": {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [{"name": "v1", "served": true, "storage": true,
            "schema": {"openAPIV3Schema": schema}, "subresources": {"status": {}, "scale": scale}}],
    }});
    admin.get(WIDGETS).expect_status(404);
    cluster.create(DEFINITIONS, &definition);
    let mut watch = admin.watch(WIDGETS, "");
    let object = json!({"metadata": {"name": "a"}, "spec": {"size": 1}, "status": {"size": 9}});
    let created = cluster.create(WIDGETS, &object);
    assert!(created.get("status").is_none());
    admin
        .put(&widget, &object)
        .expect_error(422, "must be specified for an update");
    let both = json!({"spec": {"size": 5}, "status": {"size": 1}});
    admin
        .patch(&format!("{widget}/status"), &both)
        .expect_status(200);
    assert_eq!(admin.get(&widget).expect_status(200)["spec"]["size"], 1);
    admin
        .patch(
            &format!("{widget}/scale"),
            &json!({"spec": {"replicas": 2}}),
        )
        .expect_status(200);
    let stored = admin.get(&widget).expect_status(200);
    assert_eq!([&stored["spec"]["size"], &stored["status"]["size"]], [2, 1]);
    assert_eq!(stored["metadata"]["generation"], 2);
    assert_eq!(
        names(&admin.get("/apis/example.com/v1/widgets").expect_status(200)),
        ["a"]
    );

    cluster.create(CONFIG_MAPS, &dependent("of-widget", &[&created]));
    let definition = format!("{DEFINITIONS}/widgets.example.com");
    admin.delete(&definition).expect_status(200);
    cluster.wait_until_gone(&definition);
    cluster.wait_until_gone(&path("of-widget"));
    assert_eq!(
        watch.summaries(4),
        ["ADDED a", "MODIFIED a", "MODIFIED a", "DELETED a"]
    );
    assert_eq!(watch.try_event().unwrap(), None);
    admin.get(WIDGETS).expect_status(404);
}

#[test]
fn a_force_deleted_pod_is_gone_before_its_containers_have_stopped() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let replica = cluster.deploy("web", 1).remove(0);
    for name in ["bare", "terminating"] {
        let containers = json!([{"name": "main", "image": "web"}]);
        let pod = json!({"metadata": {"name": name}, "spec": {"containers": containers}});
        cluster.create(PODS, &pod);
        cluster.wait_for(
            &format!("{PODS}/{name}"),
            "/status/phase",
            &json!("Running"),
        );
    }
    // Without its engine, the node can stop nothing.
    std::fs::write(cluster.node().state_dir().join("fake-engine.down"), "").unwrap();
    let terminating = format!("{PODS}/terminating");
    admin.delete(&terminating).expect_status(200);
    admin.get(&terminating).expect_status(200);

    for name in ["bare", "terminating", &replica] {
        let path = format!("{PODS}/{name}");
        admin
            .delete(&format!("{path}?gracePeriodSeconds=0"))
            .expect_status(200);
        admin.get(&path).expect_status(404);
    }
}
