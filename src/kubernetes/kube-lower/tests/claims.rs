//! Tests of StatefulSets and the claims of their templates.

use swarmr_spec::extension::ReplaceAfter;

use super::*;
use crate::{missing_claims, outdated_claims, surplus_claims};

fn database(policy: Value) -> Value {
    let claim =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let spec = json!({
        "replicas": 2, "serviceName": "peers", "persistentVolumeClaimRetentionPolicy": policy,
        "updateStrategy": {"rollingUpdate": {"partition": 1}, "type": "RollingUpdate"},
        "volumeClaimTemplates": [object("data", json!({"spec": claim}))],
    });
    workload(
        "db",
        spec,
        pod(
            json!({}),
            json!({"volumeMounts": [{"name": "data", "mountPath": "/data"}]}),
        ),
    )
}

#[test]
fn a_stateful_set_has_a_claim_for_each_ordinal() {
    let mut cluster = Cluster::new();
    cluster.create(Kind::StatefulSet, database(json!({})));
    let spec = cluster.spec("db");
    assert_eq!(
        (spec.ordered().unwrap().partition, spec.replace_after()),
        (1, Some(ReplaceAfter::Never))
    );
    assert_eq!(spec.workload().unwrap().subdomain, "peers");
    assert_eq!(
        spec.mounts().next().unwrap().source,
        "shop_pvc-data-db-{{.Task.Ordinal}}"
    );
    let missing = missing_claims(&cluster.state, None);
    assert_eq!(
        Vec::from_iter(missing.iter().map(name_of)),
        ["data-db-0", "data-db-1"]
    );
    assert_eq!(
        missing[0]["metadata"],
        json!({"name": "data-db-0", "namespace": SHOP, "labels": {"app": "db"}})
    );
    for claim in missing {
        cluster.create(Kind::PersistentVolumeClaim, claim);
    }
    cluster.patch(Kind::StatefulSet, "db", json!({"spec": {"replicas": 0}}));
    assert_eq!(
        (
            missing_claims(&cluster.state, None),
            surplus_claims(&cluster.state)
        ),
        (vec![], vec![])
    );
}

#[test]
fn a_claim_that_was_retained_survives_a_change_of_the_policy() {
    let mut cluster = Cluster::new();
    cluster.create(Kind::StatefulSet, database(json!({})));
    for claim in missing_claims(&cluster.state, None) {
        cluster.create(Kind::PersistentVolumeClaim, claim);
    }
    cluster.patch(Kind::StatefulSet, "db", json!({"spec": {"replicas": 1}}));
    let policy =
        json!({"spec": {"persistentVolumeClaimRetentionPolicy": {"whenScaled": "Delete"}}});
    cluster.patch(Kind::StatefulSet, "db", policy);
    assert!(surplus_claims(&cluster.state).is_empty());
    let uid = cluster.get(Kind::StatefulSet, "db")["metadata"]["uid"].clone();
    let outdated = outdated_claims(&cluster.state, None).into_iter();
    assert_eq!(
        Vec::from_iter(outdated.map(|(key, value)| (key.name, value))),
        [("data-db-0".to_owned(), uid)]
    );
}

#[test]
fn claims_are_deleted_only_as_the_retention_policy_says() {
    let mut cluster = Cluster::new();
    cluster.create(
        Kind::StatefulSet,
        database(json!({"whenScaled": "Delete", "whenDeleted": "Delete"})),
    );
    let owner = cluster.get(Kind::StatefulSet, "db")["metadata"]["uid"].clone();
    for claim in missing_claims(&cluster.state, None) {
        assert_eq!(claim["metadata"]["ownerReferences"][0]["uid"], owner);
        cluster.create(Kind::PersistentVolumeClaim, claim.clone());
        let similar = format!("data-db-0{}", &name_of(&claim)["data-db-".len()..]);
        cluster.create(
            Kind::PersistentVolumeClaim,
            object(&similar, json!({"spec": claim["spec"]})),
        );
    }
    cluster.patch(Kind::StatefulSet, "db", json!({"spec": {"replicas": 1}}));
    assert_eq!(
        Vec::from_iter(surplus_claims(&cluster.state).into_iter().map(|it| it.name)),
        ["data-db-1"]
    );
    let retain =
        json!({"spec": {"persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Retain"}}});
    assert_has(
        &cluster.refused_patch(Kind::StatefulSet, "db", retain),
        &["422", "data-db-0 would still be deleted"],
    );
}

#[test]
fn a_scale_down_keeps_a_claim_that_another_workload_mounts() {
    let mut cluster = Cluster::new();
    cluster.create(Kind::StatefulSet, database(json!({"whenScaled": "Delete"})));
    for claim in missing_claims(&cluster.state, None) {
        cluster.create(Kind::PersistentVolumeClaim, claim);
    }
    let volume = json!({"name": "data", "persistentVolumeClaim": {"claimName": "data-db-0"}});
    let mounts = json!({"volumeMounts": [{"name": "data", "mountPath": "/data"}]});
    let reader = pod(json!({"volumes": [volume]}), mounts);
    cluster.create(Kind::Deployment, workload("backup", json!({}), reader));
    cluster.patch(Kind::StatefulSet, "db", json!({"spec": {"replicas": 0}}));
    assert_eq!(
        Vec::from_iter(surplus_claims(&cluster.state).into_iter().map(|it| it.name)),
        ["data-db-1"]
    );
}
