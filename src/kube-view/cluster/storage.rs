//! PersistentVolumeClaims and PersistentVolumes, which are views of the volumes' bindings.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use swarmr_kube_model::Kind;
use swarmr_kube_model::k8s;
use swarmr_kube_model::names::PROVISIONER;
use swarmr_spec::kubernetes::claim_volume;
use swarmr_spec::namespace::short_name;
use swarmr_state::{Document, State};

use crate::delta::{Delta, Key, covers, key, key_of};
use crate::json::{self, compact, computed, derived_uid};

const CLAIMS: Kind = Kind::PersistentVolumeClaim;

/// The annotation that keeps a claim's policy `Retain` in force after its StorageClass is deleted.
pub const RECLAIM_POLICY: &str = "swarmr.io/reclaim-policy";

/// Returns whether a claim's volume outlives the claim.
pub fn is_retained(state: &State, claim: &Value) -> bool {
    let claim = k8s::PersistentVolumeClaim::new(claim);
    let class = claim.spec().storage_class_name();
    let class = class.and_then(|it| json::document(state, Kind::StorageClass, "", it));
    claim.metadata().annotations().get(RECLAIM_POLICY) == "Retain"
        || class
            .is_some_and(|it| k8s::StorageClass::new(&it.json()).reclaim_policy() == Some("Retain"))
}

/// Returns the name of the PersistentVolume of the claim with that UID.
pub(crate) fn volume_name(claim_uid: &str) -> String {
    format!("pvc-{claim_uid}")
}

/// The place of a claim's data.
struct Location {
    native_name: String,
    /// `None` if the volume is not bound to one node.
    host: Option<String>,
    /// Whether the node or its copy is gone.
    is_lost: bool,
    version: u64,
}

impl Location {
    /// Returns `None` until a pod has used the claim.
    fn of(state: &State, claim: &Document) -> Option<Self> {
        let name = claim_volume(&claim.key.namespace, &claim.key.name);
        let binding = state.volume_binding(&name);
        let holder = binding
            .map(|it| it.node)
            .or_else(|| state.volume_holders(&name).pop())?;
        let node = state.node(holder);
        let written = state.volume(&name).map_or(0, |it| it.meta.version);
        Some(Self {
            host: binding.map(|it| {
                node.map_or_else(|| it.hostname.clone(), |it| state.kubernetes_node_name(it))
            }),
            is_lost: node.is_none() || state.is_volume_missing(&name),
            version: written
                .max(node.map_or(0, |it| it.meta.version))
                .max(claim.meta.version),
            native_name: name,
        })
    }
}

pub(crate) fn claim(state: &State, document: &Document) -> Value {
    let mut claim = json::stored(document);
    let mut status = json!({"phase": "Pending"});
    if let Some(location) = Location::of(state, document) {
        let spec = k8s::PersistentVolumeClaim::new(&claim).spec();
        status = json!({
            "phase": if location.is_lost { "Lost" } else { "Bound" },
            "accessModes": spec.access_modes().json(),
            "capacity": spec.resources().requests().json(),
        });
        let volume = volume_name(&document.content.uid);
        k8s::PersistentVolumeClaim::edit(&mut claim)
            .spec()
            .volume_name()
            .set(volume);
        json::set_version(&mut claim, location.version);
    }
    k8s::PersistentVolumeClaim::edit(&mut claim)
        .status()
        .set(status);
    claim
}

pub(crate) fn volume(state: &State, name: &str) -> Option<Value> {
    let document = state.document_by_uid(name.strip_prefix("pvc-")?);
    let document = document.filter(|it| it.key.resource == CLAIMS.key())?;
    let location = Location::of(state, document)?;
    let claim = document.json();
    let uid = derived_uid(&[name]);
    let mut volume = computed(
        Kind::PersistentVolume,
        "",
        name,
        &uid,
        document.meta.created_at,
    );
    k8s::PersistentVolume::edit(&mut volume)
        .metadata()
        .annotations()
        .set(json!({"pv.kubernetes.io/provisioned-by": PROVISIONER}));
    let affinity = location.host.map(|host| {
        let on_host = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [host]});
        json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [on_host]}]}})
    });
    let request = k8s::PersistentVolumeClaim::new(&claim).spec();
    let spec = json!({
        "capacity": request.resources().requests().json(),
        "accessModes": request.access_modes().json(),
        "storageClassName": request.storage_class_name(),
        "volumeMode": "Filesystem",
        "persistentVolumeReclaimPolicy": if is_retained(state, &claim) { "Retain" } else { "Delete" },
        "csi": {"driver": PROVISIONER, "volumeHandle": location.native_name},
        "nodeAffinity": affinity,
        "claimRef": {
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "namespace": document.key.namespace,
            "name": document.key.name,
            "uid": document.content.uid,
        },
    });
    k8s::PersistentVolume::edit(&mut volume)
        .spec()
        .set(compact(spec, &[]));
    k8s::PersistentVolume::edit(&mut volume)
        .status()
        .set(if location.is_lost {
            json!({"phase": "Failed", "message": "the volume's node or its data is gone"})
        } else {
            json!({"phase": "Bound"})
        });
    let classes = state.documents_written(Kind::StorageClass.key());
    json::set_version(&mut volume, location.version.max(classes));
    Some(volume)
}

fn volume_key(claim: &Document) -> Key {
    (String::new(), volume_name(&claim.content.uid))
}

pub(crate) fn volume_keys(state: &State) -> Vec<Key> {
    let claims = state.documents(CLAIMS.key(), None);
    claims.map(|it| volume_key(it)).collect()
}

pub(crate) fn affected_claims(delta: &Delta<'_>) -> Vec<Key> {
    if !delta.nodes().is_empty() {
        let claims = delta.after.documents(CLAIMS.key(), delta.scope);
        return claims.map(|it| key_of(it)).collect();
    }
    let changed = delta.after.changed_volumes(delta.before);
    let changed = changed.filter_map(|(old, new)| old.or(new));
    let mut volumes = BTreeSet::from_iter(changed.map(|it| it.name.as_str()));
    for (old, new) in delta.after.changed_nodes(delta.before) {
        let lists = [old, new].map(|it| it.and_then(|it| it.description.volumes.as_ref()));
        if let Some(node) = new.filter(|_| lists[0] != lists[1]) {
            volumes.extend(
                lists
                    .into_iter()
                    .flatten()
                    .flatten()
                    .map(|it| it.name.as_str()),
            );
            volumes.extend(delta.after.volumes_bound_to(node.id));
        }
    }
    let claims = volumes.into_iter().filter_map(|volume| {
        let namespace = delta.after.namespace_of(volume);
        let name = short_name(namespace, volume).strip_prefix("pvc-")?;
        covers(delta.scope, namespace).then(|| key(namespace, name))
    });
    claims.collect()
}

pub(crate) fn affected_volumes(delta: &Delta<'_>) -> Vec<Key> {
    let written = delta.documents(CLAIMS.key()).into_iter().map(|it| it.1);
    let others = affected_claims(delta).into_iter();
    let others = others.filter_map(|it| json::document(delta.after, CLAIMS, &it.0, &it.1));
    let mut affected = Vec::from_iter(written.chain(others).map(volume_key));
    if !delta.documents(Kind::StorageClass.key()).is_empty() {
        affected.extend(volume_keys(delta.after));
    }
    affected
}
