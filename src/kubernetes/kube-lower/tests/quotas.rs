//! Tests of the errors of quotas and limit ranges. The texts are those of kube-apiserver 1.34.

use super::*;

fn with_quota(hard: Value) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.create(
        Kind::ResourceQuota,
        object("few", json!({"spec": {"hard": hard}})),
    );
    cluster
}

fn with_limits(limit: Value) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.create(
        Kind::LimitRange,
        object("bounds", json!({"spec": {"limits": [limit]}})),
    );
    cluster
}

fn pod_refusal(cluster: &mut Cluster, resources: Value) -> String {
    let spec = pod(json!({}), json!({"resources": resources}));
    cluster.refusal(Kind::Pod, object("p", json!({"spec": spec})))
}

#[test]
fn a_quota_error_lists_every_exceeded_entry_of_a_pod() {
    let mut cluster = with_quota(json!({"cpu": "1", "limits.memory": "1G", "pods": "5"}));
    assert_eq!(
        pod_refusal(
            &mut cluster,
            json!({"limits": {"cpu": "1500m", "memory": "1500M"}})
        ),
        "403 pods \"p\" is forbidden: exceeded quota: few, requested: cpu=1500m,limits.memory=1500M, \
         used: cpu=0,limits.memory=0, limited: cpu=1,limits.memory=1G"
    );
}

#[test]
fn a_quota_error_lists_every_exceeded_entry_of_a_service() {
    let mut cluster = with_quota(json!({"services": "0", "services.nodeports": "0"}));
    let spec = json!({"type": "NodePort", "ports": [{"port": 80}]});
    assert_eq!(
        cluster.refusal(Kind::Service, object("web", json!({"spec": spec}))),
        "403 services \"web\" is forbidden: exceeded quota: few, requested: services=1,services.nodeports=1, \
         used: services=0,services.nodeports=0, limited: services=0,services.nodeports=0"
    );
}

#[test]
fn a_quota_names_the_containers_that_lack_resources() {
    let mut cluster = with_quota(json!({"cpu": "1", "limits.memory": "1Gi"}));
    let containers = json!([
        {"name": "z", "image": "app:1"},
        {"name": "b", "image": "app:1", "resources": {"requests": {"cpu": "1"}}},
    ]);
    assert_eq!(
        cluster.refusal(
            Kind::Pod,
            object("p", json!({"spec": {"containers": containers}}))
        ),
        "403 pods \"p\" is forbidden: failed quota: few: must specify cpu for: z; limits.memory for: b,z"
    );
}

#[test]
fn a_quota_counts_the_built_in_config_map() {
    let mut cluster = with_quota(json!({"configmaps": "1"}));
    assert_has(
        &cluster.refusal(Kind::ConfigMap, object("a", json!({}))),
        &["used: configmaps=1"],
    );
}

#[test]
fn a_limit_range_error_lists_every_broken_bound() {
    let mut cluster = with_limits(json!({
        "type": "Container", "min": {"cpu": "100m"}, "max": {"cpu": "1"}, "maxLimitRequestRatio": {"cpu": "2"},
    }));
    assert_eq!(
        pod_refusal(
            &mut cluster,
            json!({"requests": {"cpu": "50m"}, "limits": {"cpu": "2"}})
        ),
        "403 pods \"p\" is forbidden: [minimum cpu usage per Container is 100m, but request is 50m, \
         maximum cpu usage per Container is 1, but limit is 2, \
         cpu max limit to request ratio per Container is 2, but provided ratio is 40.000000]"
    );
}

#[test]
fn a_limit_range_error_names_what_is_not_specified() {
    let mut cluster = with_limits(json!({
        "type": "Pod", "max": {"memory": "1Gi"}, "maxLimitRequestRatio": {"memory": "2"},
    }));
    assert_eq!(
        pod_refusal(&mut cluster, json!({"requests": {"memory": "20Mi"}})),
        "403 pods \"p\" is forbidden: [maximum memory usage per Pod is 1Gi.  No limit is specified, \
         memory max limit to request ratio per Pod is 2, but no limit is specified or limit is 0]"
    );
}

#[test]
fn a_request_above_the_default_limit_is_invalid() {
    let mut cluster = with_limits(json!({"type": "Container", "default": {"cpu": "1"}}));
    assert_eq!(
        pod_refusal(&mut cluster, json!({"requests": {"cpu": "2"}})),
        "422 Pod \"p\" is invalid: spec.containers[0].resources.requests: Invalid value: \"2\": \
         must be less than or equal to cpu limit of 1"
    );
}
