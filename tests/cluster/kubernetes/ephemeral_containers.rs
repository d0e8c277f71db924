//! Tests of the subresource `ephemeralcontainers`.

use serde_json::{Value, json};

use super::client::{Client, Reply};
use super::{Cluster, NAMESPACES, PODS, named};
use crate::cluster::helpers::text;

const STRATEGIC: &str = "application/strategic-merge-patch+json";

fn pod(name: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {
        "containers": [{"name": "main", "image": "web:1"}],
        "volumes": [{"name": "unused", "emptyDir": {}}],
    }})
}

fn debugger(name: &str, mut fields: Value) -> Value {
    fields["name"] = name.into();
    fields["image"] = "tools:1".into();
    json!({"spec": {"ephemeralContainers": [fields]}})
}

fn add(client: &Client, pod: &str, name: &str, fields: Value) -> Reply {
    let path = format!("{pod}/ephemeralcontainers");
    client.send("PATCH", &path, STRATEGIC, &debugger(name, fields))
}

#[test]
fn ephemeral_containers_run_in_bare_pods_and_in_one_pod_of_a_workload() {
    let cluster = Cluster::start(1);
    let replicas = cluster.deploy("web", 2);
    cluster.create(PODS, &pod("bare"));
    for name in ["bare", &replicas[0]] {
        let path = format!("{PODS}/{name}");
        let targeted = json!({"targetContainerName": "main"});
        add(&cluster.admin, &path, "first", targeted).expect_status(200);
        let added = add(&cluster.admin, &path, "second", json!({})).expect_status(200);
        assert_eq!(
            added["spec"]["ephemeralContainers"]
                .as_array()
                .unwrap()
                .len(),
            2
        );
        for index in 0..2 {
            let started = format!("/status/ephemeralContainerStatuses/{index}/started");
            cluster.wait_for(&path, &started, &json!(true));
        }
        let label = json!({"metadata": {"labels": {"debugged": "yes"}}});
        let labelled = cluster.admin.patch(&path, &label).expect_status(200);
        assert_eq!(
            labelled["spec"],
            cluster
                .admin
                .get(&format!("{path}/ephemeralcontainers"))
                .expect_status(200)["spec"]
        );
        assert_eq!(
            labelled["spec"]["ephemeralContainers"],
            added["spec"]["ephemeralContainers"]
        );
    }
    let listed = cluster.admin.get(PODS).expect_status(200);
    let pods = listed["items"].as_array().unwrap().iter();
    let plain = pods.filter(|it| it["spec"]["ephemeralContainers"].is_null());
    assert_eq!(
        Vec::from_iter(plain.map(|it| text(it, "/metadata/name"))),
        replicas[1..]
    );
}

#[test]
fn ephemeral_containers_are_validated_and_can_only_be_added() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    cluster.create(PODS, &pod("bare"));
    let path = format!("{PODS}/bare");
    add(admin, &path, "debug", json!({})).expect_status(200);
    let refusal = |reply: Reply| text(&reply.expect_status(422), "/message");
    for (name, fields, expected) in [
        ("debug", json!({"tty": true}), "may not be changed"),
        ("main", json!({}), "Duplicate value"),
        ("new", json!({"targetContainerName": "debug"}), "Not found"),
        (
            "new",
            json!({"ports": [{"containerPort": 80}]}),
            "cannot be set",
        ),
        (
            "new",
            json!({"volumeMounts": [{"name": "unused", "mountPath": "/a"}]}),
            "no other container",
        ),
        (
            "new",
            json!({"envFrom": [{"secretRef": {"name": "other"}}]}),
            "no other container",
        ),
    ] {
        let message = refusal(add(admin, &path, name, fields));
        assert!(message.contains(expected), "{message}");
    }
    let removal = admin.put(&format!("{path}/ephemeralcontainers"), &named("bare"));
    assert!(refusal(removal).contains("may not be removed"));
    let direct = admin.send("PATCH", &path, STRATEGIC, &debugger("new", json!({})));
    assert!(refusal(direct).contains("pod updates may not change"));
}

#[test]
fn an_ephemeral_container_gets_no_more_than_its_author_could_put_into_a_spec() {
    let cluster = Cluster::start(1);
    let operator = cluster.client("olga", "--role operator");
    let viewer = cluster.client("vera", "--role viewer");
    let privileged = json!({"securityContext": {"privileged": true}});
    cluster.create(PODS, &pod("bare"));
    let path = format!("{PODS}/bare");
    add(&viewer, &path, "plain", json!({})).expect_error(403, "cannot patch resource");
    add(&operator, &path, "root", privileged.clone()).expect_error(403, "Privileged");
    add(&operator, &path, "plain", json!({})).expect_status(200);
    add(&cluster.admin, &path, "root", privileged.clone()).expect_status(200);
    add(&operator, &path, "beside", json!({})).expect_error(403, "container root");

    let labels = json!({"pod-security.kubernetes.io/enforce": "baseline"});
    cluster.create(
        NAMESPACES,
        &json!({"metadata": {"name": "shop", "labels": labels}}),
    );
    cluster.create(&format!("{NAMESPACES}/shop/pods"), &pod("bare"));
    let path = format!("{NAMESPACES}/shop/pods/bare");
    let refused = add(&cluster.admin, &path, "root", privileged).expect_status(403);
    assert!(
        text(&refused, "/message").contains("PodSecurity"),
        "{refused}"
    );
}
