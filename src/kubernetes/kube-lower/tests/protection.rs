//! Replication and backup settings of claims and classes, and the snapshot command of pods.

use swarmr_spec::Nanos;
use swarmr_spec::protection::{DestinationSpec, ProtectionSpec, Setting};
use swarmr_state::objects::protection::ProtectionChange;

use super::*;

const CLAIM: Kind = Kind::PersistentVolumeClaim;

fn with_destination() -> Cluster {
    let mut cluster = Cluster::new();
    let change = ProtectionChange::CreateDestination {
        name: "offsite".to_owned(),
        spec: DestinationSpec::new(
            "/mnt/backups".parse().unwrap(),
            SecretPayload::new("password"),
        ),
    };
    cluster.run(Op::ChangeProtection(Box::new(change)));
    cluster
}

fn claim(class: &str, annotations: Value) -> Value {
    let spec = json!({
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "1Gi"}},
        "storageClassName": class,
    });
    json!({"metadata": {"name": "data", "annotations": annotations}, "spec": spec})
}

fn class(name: &str, parameters: Value) -> Value {
    object(
        name,
        json!({"provisioner": "swarmr.io/local", "parameters": parameters}),
    )
}

fn annotate(annotations: Value) -> Value {
    json!({"metadata": {"annotations": annotations}})
}

fn settings(cluster: &Cluster) -> ProtectionSpec {
    let document = cluster
        .state
        .document(&DocumentKey::new(CLAIM.key(), SHOP, "data"));
    document.unwrap().content.protection.clone()
}

#[test]
fn annotations_override_the_class_whose_settings_outlive_it() {
    let mut cluster = with_destination();
    let parameters = json!({"replicate": "every=30s", "backup": "to=offsite"});
    let lowered = cluster.create(Kind::StorageClass, class("durable", parameters));
    assert_eq!(lowered.warnings, [""; 0]);
    cluster.create(CLAIM, claim("durable", json!({"swarmr.io/backup": "off"})));
    let mut expected = ProtectionSpec {
        replicate: Some("every=30s".parse().unwrap()),
        backup: Some(Setting::Off),
    };
    assert_eq!(settings(&cluster), expected);

    cluster.delete(Kind::StorageClass, "durable");
    assert!(crate::outdated_protection(&cluster.state).is_empty());
    cluster.patch(CLAIM, "data", annotate(json!({"swarmr.io/backup": null})));
    expected.backup = None;
    assert_eq!(settings(&cluster), expected);
}

#[test]
fn a_claim_follows_a_class_that_is_created_later() {
    let mut cluster = Cluster::new();
    cluster.create(CLAIM, claim("longhorn", json!({})));
    assert!(crate::outdated_protection(&cluster.state).is_empty());
    cluster.create(
        Kind::StorageClass,
        class("longhorn", json!({"replicate": "copies=2"})),
    );
    let outdated = crate::outdated_protection(&cluster.state);
    assert_eq!(outdated[0].0.key.name, "data");
    assert_eq!(outdated[0].1.replication_policy().unwrap().copies, 2);
}

#[test]
fn settings_that_cannot_take_effect_are_refused() {
    let mut cluster = with_destination();
    for (key, value, reason) in [
        ("replicate", "every=1s", "10s to 168h"),
        ("replicate", "auto-failover=5m", "needs fencing"),
        ("backup", "to=unknown", "no backup destination"),
    ] {
        let refusal = cluster.refusal(Kind::StorageClass, class("own", json!({key: value})));
        assert_has(&refusal, &["422", &format!("parameters[{key}]"), reason]);

        let annotation = format!("swarmr.io/{key}");
        let path = format!("metadata.annotations[{annotation}]");
        let annotated = claim("standard", json!({annotation: value}));
        assert_has(
            &cluster.refusal(CLAIM, annotated.clone()),
            &["422", &path, reason],
        );

        let set = workload(
            "db",
            json!({"volumeClaimTemplates": [annotated]}),
            plain_pod(),
        );
        let path = format!("spec.volumeClaimTemplates[0].{path}");
        assert_has(
            &cluster.refusal(Kind::StatefulSet, set),
            &["422", &path, reason],
        );
    }
    let refusal = cluster.refusal(Kind::StorageClass, class("own", json!({"replicas": "2"})));
    assert_has(&refusal, &["422", "parameters[replicas]"]);
    let annotated = claim("standard", json!({"swarmr.io/backup": "to=offsite"}));
    let shared = merged(
        annotated,
        json!({"spec": {"accessModes": ["ReadWriteMany"]}}),
    );
    assert_has(
        &cluster.refusal(CLAIM, shared),
        &["422", "only a local volume"],
    );
}

#[test]
fn pod_annotations_set_the_snapshot_command() {
    let mut cluster = Cluster::new();
    let annotations =
        json!({"swarmr.io/snapshot-command": "dump", "swarmr.io/snapshot-timeout": "1m"});
    let template = json!({"template": annotate(annotations)});
    cluster.create(Kind::Deployment, workload("db", template, plain_pod()));
    let spec = cluster.spec("db");
    let command = spec.snapshot_command().unwrap();
    assert_eq!(command.command, ["/bin/sh", "-c", "dump"]);
    assert_eq!(command.timeout, Nanos::from_secs(60));

    let patch = |annotations| json!({"spec": {"template": annotate(annotations)}});
    for (annotations, reason) in [
        (
            json!({"swarmr.io/snapshot-container": "other"}),
            "keeps running: app",
        ),
        (
            json!({"swarmr.io/snapshot-timeout": "soon"}),
            "invalid duration",
        ),
        (
            json!({"swarmr.io/snapshot-command": null}),
            "no effect without it",
        ),
    ] {
        let refusal = cluster.refused_patch(Kind::Deployment, "db", patch(annotations));
        assert_has(
            &refusal,
            &["422", "spec.template.metadata.annotations", reason],
        );
    }
}
