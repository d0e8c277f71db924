//! PersistentVolumeClaims and PersistentVolumes. The PersistentVolume of a claim's local volume is
//! computed, and has a document only once it is edited or retained.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use swarmr_kube_model::Kind;
use swarmr_kube_model::k8s;
use swarmr_kube_model::names::PROVISIONER;
use swarmr_kube_model::storage::{BIND_COMPLETED, VOLUME_PROTECTION};
use swarmr_kube_model::time;
use swarmr_spec::kubernetes::claim_volume;
use swarmr_spec::namespace::short_name;
use swarmr_state::objects::volume::Storage;
use swarmr_state::{Document, State};

use crate::delta::{Delta, Key, covers, document_keys, key, key_of};
use crate::json::{self, compact, computed, derived_uid};

const CLAIMS: Kind = Kind::PersistentVolumeClaim;
const VOLUMES: Kind = Kind::PersistentVolume;

/// The annotation that keeps a claim's policy `Retain` in force after its StorageClass is deleted.
pub const RECLAIM_POLICY: &str = "swarmr.io/reclaim-policy";

/// The annotations of a claim that has a local volume.
const PROVISIONED: [(&str, &str); 4] = [
    (BIND_COMPLETED, "yes"),
    ("pv.kubernetes.io/bound-by-controller", "yes"),
    ("volume.beta.kubernetes.io/storage-provisioner", PROVISIONER),
    ("volume.kubernetes.io/storage-provisioner", PROVISIONER),
];
const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";

/// Returns whether a claim's local volume outlives the claim.
pub fn is_retained(state: &State, claim: &Value) -> bool {
    let claim = k8s::PersistentVolumeClaim::new(claim);
    let local = claim_volume(claim.metadata().namespace(), claim.metadata().name());
    if let Some(volume) = state.provisioned_volume(&local) {
        return k8s::PersistentVolume::new(&volume.json())
            .spec()
            .persistent_volume_reclaim_policy()
            != "Delete";
    }
    let class = claim.class_name();
    let class = class.and_then(|it| json::document(state, Kind::StorageClass, "", it));
    claim.metadata().annotations().get(RECLAIM_POLICY) == "Retain"
        || class
            .is_some_and(|it| k8s::StorageClass::new(&it.json()).reclaim_policy() == Some("Retain"))
}

fn computed_name(claim: &Document) -> String {
    format!("pvc-{}", claim.content.uid)
}

fn local_volume(claim: &Document) -> String {
    claim_volume(&claim.key.namespace, &claim.key.name)
}

/// Returns the name of the PersistentVolume that shows a claim's local volume.
pub fn provisioned_name(state: &State, claim: &Document) -> String {
    let stored = state.provisioned_volume(&local_volume(claim));
    stored.map_or_else(|| computed_name(claim), |it| it.key.name.clone())
}

/// Removes what the view of a claim with a local volume has added.
pub(crate) fn remove_computed(state: &State, claim: &mut Value) {
    let document = state.document_by_uid(k8s::metadata(claim).uid());
    let named = k8s::PersistentVolumeClaim::new(claim).spec().volume_name();
    let Some(document) =
        document.filter(|it| it.content.storage.is_none() && provisioned_name(state, it) == named)
    else {
        return;
    };
    k8s::PersistentVolumeClaim::edit(claim)
        .spec()
        .volume_name()
        .take();
    let stored = document.json();
    let names = PROVISIONED
        .into_iter()
        .map(|(name, _)| name)
        .chain([SELECTED_NODE]);
    for name in names.filter(|it| k8s::metadata(&stored).annotations().find(it).is_none()) {
        json::remove_annotation(claim, name);
    }
}

/// The place of a local volume's data.
struct Location {
    /// `None` if the volume is not bound to one node.
    host: Option<String>,
    /// Whether the node or its copy is gone.
    is_lost: bool,
    version: u64,
}

impl Location {
    /// Returns `None` until a pod has used the volume.
    fn of(state: &State, name: &str) -> Option<Self> {
        let binding = state.volume_binding(name);
        let holder = binding
            .map(|it| it.node)
            .or_else(|| state.volume_holders(name).pop())?;
        let node = state.node(holder);
        let written = state.volume(name).map_or(0, |it| it.meta.version);
        Some(Self {
            host: binding.map(|it| {
                node.map_or_else(|| it.hostname.clone(), |it| state.kubernetes_node_name(it))
            }),
            is_lost: node.is_none() || state.is_volume_missing(name),
            version: written.max(node.map_or(0, |it| it.meta.version)),
        })
    }

    fn node_affinity(&self) -> Option<Value> {
        let on_host = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [self.host.as_ref()?]});
        Some(json!({"required": {"nodeSelectorTerms": [{"matchExpressions": [on_host]}]}}))
    }

    fn status(&self) -> Value {
        if self.is_lost {
            json!({"phase": "Failed", "message": "the volume's node or its data is gone"})
        } else {
            json!({"phase": "Bound"})
        }
    }
}

/// Returns the PersistentVolume that a claim names.
fn named_volume<'a>(state: &'a State, claim: &Document) -> Option<&'a Document> {
    json::document(state, VOLUMES, "", claim.claimed_volume()?)
}

pub(crate) fn claim(state: &State, document: &Document) -> Value {
    let mut claim = json::stored(document);
    let written = k8s::PersistentVolumeClaim::new(&claim);
    let mut status = json!({"phase": "Pending"});
    let mut version = document
        .meta
        .version
        .max(state.documents_written(VOLUMES.key()));
    if let Some(volume) = named_volume(state, document).filter(|_| !state.is_unbound(document)) {
        let volume = volume.json();
        let spec = k8s::PersistentVolume::new(&volume).spec();
        status = json!({"phase": "Bound", "accessModes": spec.access_modes().json(), "capacity": spec.capacity().json()});
    } else if let Some(storage) = &document.content.storage {
        let was_bound = written
            .metadata()
            .annotations()
            .find(BIND_COMPLETED)
            .is_some();
        if was_bound && *storage != Storage::Unbound {
            status = json!({"phase": "Lost"});
        }
    } else if let Some(location) = Location::of(state, &local_volume(document)) {
        status = json!({
            "phase": if location.is_lost { "Lost" } else { "Bound" },
            "accessModes": written.spec().access_modes().json(),
            "capacity": written.spec().resources().requests().json(),
        });
        let volume = provisioned_name(state, document);
        let mut edit = k8s::PersistentVolumeClaim::edit(&mut claim);
        edit.spec().volume_name().set(volume);
        let node = location.host.as_deref().map(|it| (SELECTED_NODE, it));
        for (name, value) in PROVISIONED.into_iter().chain(node) {
            edit.metadata().annotations().insert(name, value);
        }
        version = version.max(location.version);
    }
    json::set_version(&mut claim, version);
    k8s::PersistentVolumeClaim::edit(&mut claim)
        .status()
        .set(status);
    claim
}

/// Returns why a claim that needs a PersistentVolume has none.
pub(crate) fn binding_problem(state: &State, document: &Document) -> String {
    let claim = document.json();
    let claim = k8s::PersistentVolumeClaim::new(&claim);
    let Some(name) = document.claimed_volume() else {
        let class = claim.class_name().unwrap_or_default();
        let volumes = state.documents(VOLUMES.key(), None);
        let mut written = volumes.filter(|it| {
            it.persistent_volume()
                .is_some_and(|it| it.provisioned().is_none())
        });
        return if written.any(|it| k8s::PersistentVolume::new(&it.json()).matches(claim)) {
            "waiting for a pod that may run on the node of a matching PersistentVolume".to_owned()
        } else {
            format!(
                "no persistent volumes available for this claim: none of class {class:?} has its size, access modes and labels"
            )
        };
    };
    let Some(volume) = volume(state, name) else {
        return format!("PersistentVolume {name:?} does not exist");
    };
    let volume = k8s::PersistentVolume::new(&volume);
    let problem = match volume.mismatch(claim) {
        _ if volume.spec().csi().is_set() => format!(
            "only a claim with the namespace and name of the original one can get the local volume {}; copy its data with \
             swarmr volume backup and swarmr volume restore",
            volume.spec().csi().volume_handle()
        ),
        Some(mismatch) => mismatch.to_string(),
        None => return format!("waiting to be bound to PersistentVolume {name:?}"),
    };
    format!("Cannot bind to requested volume {name:?}: {problem}")
}

pub(crate) fn volume(state: &State, name: &str) -> Option<Value> {
    let (mut volume, version) = match json::document(state, VOLUMES, "", name) {
        Some(document) => stored_volume(state, document)?,
        None => computed_volume(state, name)?,
    };
    let inputs = [CLAIMS, VOLUMES, Kind::StorageClass].map(|it| state.documents_written(it.key()));
    json::set_version(&mut volume, inputs.into_iter().fold(version, u64::max));
    Some(volume)
}

/// Also returns the version of the native objects that it shows.
fn stored_volume(state: &State, document: &Document) -> Option<(Value, u64)> {
    let native = document.persistent_volume()?;
    let mut volume = json::stored(document);
    let claim = match native.provisioned() {
        Some(local) => state.local_claim(local),
        None => state.document_by_uid(&native.claim_uid),
    };
    let is_retained = k8s::PersistentVolume::new(&volume)
        .spec()
        .persistent_volume_reclaim_policy()
        == "Retain";
    let mut status = match claim {
        Some(_) if native.provisioned().is_some() => json!({"phase": "Bound"}),
        Some(claim) if claim.claimed_volume() == Some(document.key.name.as_str()) => {
            json!({"phase": "Bound"})
        }
        _ if native.claim_uid.is_empty() => json!({"phase": "Available"}),
        Some(claim) if claim.content.storage == Some(Storage::Unbound) => {
            json!({"phase": "Available"})
        }
        _ if is_retained || native.provisioned().is_some() => json!({"phase": "Released"}),
        _ => json!({
            "phase": "Failed",
            "message": "swarmr does not delete the files of this volume; remove them, and then delete the volume or its claimRef",
        }),
    };
    let mut edit = k8s::PersistentVolume::edit(&mut volume);
    let location = native.provisioned().and_then(|it| Location::of(state, it));
    if native.provisioned().is_some() {
        let affinity = location.as_ref().and_then(Location::node_affinity);
        edit.spec().node_affinity().set_unless_empty(affinity);
        if let Some(claim) = claim.map(|it| it.json()) {
            let claim = k8s::PersistentVolumeClaim::new(&claim);
            edit.spec().claim_ref().set(claim.reference());
            edit.spec()
                .capacity()
                .set(claim.spec().resources().requests().json().clone());
            status = location.as_ref().map_or(status, Location::status);
        }
    }
    edit.status().set(status);
    edit.status()
        .last_phase_transition_time()
        .set(time::format(document.meta.updated_at));
    Some((volume, location.map_or(0, |it| it.version)))
}

fn computed_volume(state: &State, name: &str) -> Option<(Value, u64)> {
    let document = state.document_by_uid(name.strip_prefix("pvc-")?)?;
    let is_local = document.key.resource == CLAIMS.key() && document.content.storage.is_none();
    if !is_local || provisioned_name(state, document) != name {
        return None;
    }
    let local = local_volume(document);
    let location = Location::of(state, &local)?;
    let object = document.json();
    let claim = k8s::PersistentVolumeClaim::new(&object);
    let spec = json!({
        "capacity": claim.spec().resources().requests().json(),
        "accessModes": claim.spec().access_modes().json(),
        "storageClassName": claim.class_name(),
        "volumeMode": "Filesystem",
        "persistentVolumeReclaimPolicy": if is_retained(state, &object) { "Retain" } else { "Delete" },
        "csi": {"driver": PROVISIONER, "volumeHandle": local},
        "nodeAffinity": location.node_affinity(),
        "claimRef": claim.reference(),
    });
    let mut volume = computed(
        VOLUMES,
        "",
        name,
        &derived_uid(&[name]),
        document.meta.created_at,
    );
    let mut edit = k8s::PersistentVolume::edit(&mut volume);
    edit.metadata()
        .annotations()
        .insert("pv.kubernetes.io/provisioned-by", PROVISIONER);
    edit.metadata().finalizers().push(VOLUME_PROTECTION.into());
    edit.spec().set(compact(spec, &[]));
    edit.status().set(location.status());
    Some((volume, location.version))
}

fn volume_key(claim: &Document) -> Key {
    (String::new(), computed_name(claim))
}

pub(crate) fn volume_keys(state: &State) -> Vec<Key> {
    let claims = state.documents(CLAIMS.key(), None);
    claims.map(|it| volume_key(it)).collect()
}

pub(crate) fn affected_claims(delta: &Delta<'_>) -> Vec<Key> {
    if !delta.nodes().is_empty() || !delta.all_namespaces().documents(VOLUMES.key()).is_empty() {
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
    let claims = affected_claims(delta);
    let others = claims
        .iter()
        .filter_map(|it| json::document(delta.after, CLAIMS, &it.0, &it.1));
    let mut affected = Vec::from_iter(written.chain(others).map(volume_key));
    if !affected.is_empty() || !claims.is_empty() || !delta.nodes().is_empty() {
        affected.extend(document_keys(delta.after, VOLUMES.key(), None));
    }
    if !delta.documents(Kind::StorageClass.key()).is_empty() {
        affected.extend(volume_keys(delta.after));
    }
    affected
}
