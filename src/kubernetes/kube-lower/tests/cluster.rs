//! Tests of namespaces, nodes, quotas, limit ranges and classes.

use swarmr_spec::Availability;

use super::*;

fn claim(name: &str, size: &str, more: Value) -> Value {
    let spec =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}});
    object(name, json!({"spec": merged(spec, more)}))
}

fn quota(name: &str, hard: Value) -> Value {
    object(name, json!({"spec": {"hard": hard}}))
}

fn sized_pod(name: &str, resources: Value) -> Value {
    object(
        name,
        json!({"spec": pod(json!({}), json!({"resources": resources}))}),
    )
}

#[test]
fn bootstrapping_creates_only_what_is_missing() {
    let mut cluster = Cluster::new();
    let network = cluster.state.find_network("kube").unwrap();
    assert_eq!(
        (network.subnet.prefix(), network.spec.attachable),
        (16, true)
    );
    assert_eq!(bootstrap(&cluster.state, 2), []);
    for (kind, object) in initial_objects() {
        let lowered = cluster.create(kind, object);
        assert_eq!((lowered.effects, lowered.warnings), (vec![], vec![]));
    }
}

#[test]
fn a_namespaces_labels_are_native() {
    let mut cluster = Cluster::new();
    cluster.patch(
        Kind::Namespace,
        SHOP,
        json!({"metadata": {"labels": {"team": "a", "tier": "b"}}}),
    );
    cluster.patch(
        Kind::Namespace,
        SHOP,
        json!({"metadata": {"labels": {"team": null}}}),
    );
    assert_eq!(
        json!(cluster.state.namespace(SHOP).unwrap().spec.labels),
        json!({"tier": "b"})
    );
    assert_eq!(
        cluster
            .try_delete(Kind::Namespace, "kube-system")
            .unwrap_err()
            .code,
        403
    );
    cluster.delete(Kind::Namespace, SHOP);
    assert!(cluster.state.namespace(SHOP).is_none());
}

#[test]
fn a_node_can_be_labelled_tainted_and_cordoned() {
    let mut cluster = Cluster::new();
    let spec = |cluster: &Cluster| cluster.state.nodes().next().unwrap().spec.clone();
    let taints = json!([{"key": "gpu", "value": "yes", "effect": "NoSchedule"}]);
    cluster.patch(Kind::Node, "n1", json!({"metadata": {"labels": {"zone": "a"}}, "spec": {"taints": taints, "unschedulable": true}}));
    assert_eq!(
        json!(spec(&cluster).labels),
        json!({"zone": "a", "swarmr.taint.NoSchedule.gpu": "yes"})
    );
    assert_eq!(spec(&cluster).availability, Availability::Pause);
    cluster.patch(Kind::Node, "n1", json!({"metadata": {"labels": {"zone": null}}, "spec": {"taints": null, "unschedulable": null}}));
    assert_eq!(
        (spec(&cluster).labels.len(), spec(&cluster).availability),
        (0, Availability::Active)
    );
    let renamed = json!({"metadata": {"labels": {"kubernetes.io/hostname": "other"}}});
    assert_has(
        &cluster.refused_patch(Kind::Node, "n1", renamed),
        &["422", "computed"],
    );
}

#[test]
fn the_lowest_of_several_quotas_is_the_native_one() {
    let mut cluster = Cluster::new();
    let native = |cluster: &Cluster| {
        cluster
            .state
            .namespace(SHOP)
            .unwrap()
            .spec
            .quota
            .to_string()
    };
    cluster.create(
        Kind::ResourceQuota,
        quota("a", json!({"cpu": "2", "pods": "10"})),
    );
    cluster.create(
        Kind::ResourceQuota,
        quota(
            "b",
            json!({"requests.cpu": "1500m", "limits.memory": "1Gi"}),
        ),
    );
    assert_eq!(native(&cluster), "cpu=1.5,limit-memory=1g,tasks=10");
    let unsized_pods = workload("web", json!({}), plain_pod());
    assert_has(
        &cluster.refusal(Kind::Deployment, unsized_pods),
        &["403", "failed quota: a: must specify cpu for: app"],
    );
    let large = sized_pod("one", json!({"limits": {"cpu": "2", "memory": "1Gi"}}));
    assert_has(
        &cluster.refusal(Kind::Pod, large),
        &["403", "exceeded quota"],
    );
    cluster.delete(Kind::ResourceQuota, "b");
    assert_eq!(native(&cluster), "cpu=2,tasks=10");
    let gpus = quota("c", json!({"requests.nvidia.com/gpu": "1"}));
    assert_has(
        &cluster.refusal(Kind::ResourceQuota, gpus),
        &["422", "spec.hard[requests.nvidia.com/gpu]"],
    );
}

#[test]
fn quotas_count_objects_storage_and_node_ports() {
    let mut cluster = Cluster::new();
    let hard = json!({"count/secrets": "1", "requests.storage": "3Gi", "services.nodeports": "0", "fast.storageclass.storage.k8s.io/persistentvolumeclaims": "0"});
    cluster.create(Kind::ResourceQuota, quota("objects", hard));
    cluster.create(Kind::Secret, object("a", json!({})));
    cluster.patch(Kind::Secret, "a", json!({"stringData": {"a": "b"}}));
    assert_eq!(
        cluster.refusal(Kind::Secret, object("b", json!({}))),
        "403 secrets \"b\" is forbidden: exceeded quota: objects, requested: count/secrets=1, used: count/secrets=1, limited: count/secrets=1",
    );
    cluster.create(Kind::PersistentVolumeClaim, claim("a", "2Gi", json!({})));
    assert_has(
        &cluster.refusal(Kind::PersistentVolumeClaim, claim("b", "2Gi", json!({}))),
        &["403", "used: requests.storage=2Gi"],
    );
    assert_has(
        &cluster.refusal(
            Kind::PersistentVolumeClaim,
            claim("b", "1Gi", json!({"storageClassName": "fast"})),
        ),
        &["403", "fast.storageclass"],
    );
    cluster.create(
        Kind::Service,
        object("web", json!({"spec": {"ports": [{"port": 80}]}})),
    );
    assert_has(
        &cluster.refused_patch(Kind::Service, "web", json!({"spec": {"type": "NodePort"}})),
        &["403", "services.nodeports"],
    );
}

#[test]
fn a_limit_range_gives_defaults_and_bounds() {
    let mut cluster = Cluster::new();
    cluster.create(Kind::LimitRange, object("bounds", json!({"spec": {"limits": [
        {"type": "Container", "default": {"cpu": "500m"}, "defaultRequest": {"cpu": "250m"}, "min": {"cpu": "100m"}, "max": {"cpu": "1"}, "maxLimitRequestRatio": {"cpu": "4"}},
        {"type": "Pod", "max": {"cpu": "1"}},
        {"type": "PersistentVolumeClaim", "max": {"storage": "2Gi"}},
    ]}})));
    cluster.create(Kind::Pod, sized_pod("one", json!({})));
    let resources = &cluster.get(Kind::Pod, "one")["spec"]["containers"][0]["resources"];
    assert_eq!(
        *resources,
        json!({"limits": {"cpu": "500m"}, "requests": {"cpu": "250m"}})
    );
    for (resources, message) in [
        (
            json!({"limits": {"cpu": "2"}}),
            "maximum cpu usage per Container is 1, but limit is 2",
        ),
        (
            json!({"limits": {"cpu": "50m"}}),
            "minimum cpu usage per Container is 100m, but request is 50m",
        ),
        (
            json!({"limits": {"cpu": "1"}, "requests": {"cpu": "100m"}}),
            "ratio per Container is 4",
        ),
    ] {
        assert_has(
            &cluster.refusal(Kind::Pod, sized_pod("two", resources)),
            &["403", message],
        );
    }
    let containers = ["a", "b", "c"].map(|name| json!({"name": name, "image": "app:1"}));
    let crowded = workload("web", json!({}), json!({"containers": containers}));
    assert_has(
        &cluster.refusal(Kind::Deployment, crowded),
        &["403", "per Pod is 1, but limit is 1500m"],
    );
    assert_has(
        &cluster.refusal(Kind::PersistentVolumeClaim, claim("a", "3Gi", json!({}))),
        &["403", "request is 3Gi"],
    );
}

#[test]
fn a_priority_class_applies_whichever_is_created_first() {
    let mut cluster = Cluster::new();
    let urgent = pod(json!({"priorityClassName": "urgent"}), json!({}));
    assert_has(
        &cluster.refusal(Kind::Pod, object("one", json!({"spec": urgent}))),
        &["403", "no PriorityClass with name urgent"],
    );
    cluster.create(Kind::Deployment, workload("early", json!({}), urgent));
    cluster.create(
        Kind::PriorityClass,
        object(
            "urgent",
            json!({"value": 1000, "preemptionPolicy": "Never"}),
        ),
    );
    assert_eq!(
        (
            cluster.spec("early").priority(),
            cluster.spec("early").preempts()
        ),
        (1000, false)
    );
    assert!(cluster.service("early").rollout.is_none());
    cluster.create(
        Kind::PriorityClass,
        object("usual", json!({"value": 5, "globalDefault": true})),
    );
    cluster.create(Kind::Deployment, workload("late", json!({}), plain_pod()));
    assert_eq!(cluster.spec("late").priority(), 5);
}

#[test]
fn claims_report_storage_that_is_not_available() {
    let mut cluster = Cluster::new();
    let shared = claim("shared", "1Gi", json!({"accessModes": ["ReadWriteMany"]}));
    assert_has(
        &cluster.create(Kind::PersistentVolumeClaim, shared).notices[0],
        &["spec.accessModes", "Pending"],
    );
    let cloud = object(
        "cloud",
        json!({"provisioner": "ebs.csi.aws.com", "parameters": {"encrypted": "true"}}),
    );
    assert_has(
        &cluster.create(Kind::StorageClass, cloud.clone()).warnings[0],
        &["claims of this class are refused"],
    );
    let of_class = |class: &str| claim("a", "1Gi", json!({"storageClassName": class}));
    assert_has(
        &cluster.refusal(Kind::PersistentVolumeClaim, of_class("cloud")),
        &["422", "ebs.csi.aws.com"],
    );
    assert_has(
        &cluster
            .create(Kind::PersistentVolumeClaim, of_class("gp2"))
            .notices[0],
        &["no StorageClass \"gp2\""],
    );
    let own = merged(
        cloud,
        json!({"metadata": {"name": "own"}, "provisioner": "swarmr.io/local"}),
    );
    assert_has(
        &cluster.refusal(Kind::StorageClass, own),
        &["422", "parameters"],
    );
    assert_eq!(
        cluster
            .try_delete(Kind::PersistentVolumeClaim, "a")
            .unwrap()
            .effects,
        []
    );
}

#[test]
fn a_write_is_guarded_by_the_documents_that_it_read() {
    let mut cluster = Cluster::new();
    let guards = cluster
        .create(Kind::Deployment, workload("web", json!({}), plain_pod()))
        .guards;
    for kind in [
        Kind::HorizontalPodAutoscaler,
        Kind::PodDisruptionBudget,
        Kind::ServiceAccount,
        Kind::LimitRange,
        Kind::ResourceQuota,
    ] {
        assert!(
            guards
                .iter()
                .any(|it| it.resource == kind.key() && it.namespace == SHOP),
            "{kind:?}"
        );
    }
    // Workloads must not make each other retry.
    assert!(
        guards
            .iter()
            .all(|it| it.resource != Kind::Deployment.key())
    );
}

#[test]
fn a_definition_reports_unchecked_rules_and_deprecates_writes() {
    let mut cluster = Cluster::new();
    let schema = json!({"type": "object", "x-kubernetes-validations": [{"rule": "true"}]});
    let version = json!({"name": "v1", "served": true, "storage": true, "deprecated": true, "schema": {"openAPIV3Schema": schema}});
    let spec = json!({"group": "example.com", "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"}, "versions": [version]});
    let kind = Kind::CustomResourceDefinition;
    let name = "widgets.example.com";
    assert_has(
        &cluster
            .create(kind, object(name, json!({"spec": spec})))
            .warnings[0],
        &["spec.versions", "CEL"],
    );
    let registry = swarmr_kube_model::Registry::new([cluster.get(kind, name)].into_iter());
    let mut widget = json!({"metadata": {"name": "a", "namespace": SHOP}, "anything": 1});
    let lowered = crate::write(
        &cluster.state,
        registry.by_key(name).unwrap(),
        &mut widget,
        None,
        1,
    )
    .unwrap();
    assert_eq!(lowered.notices, ["example.com/v1 Widget is deprecated"]);
    assert_eq!((lowered.effects, lowered.is_stored), (vec![], true));
}
