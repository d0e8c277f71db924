//! Admission of claims and PersistentVolumes, and the storage that each of them represents.

use serde_json::Value;
use swarmr_kube_model::storage::{NO_PROVISIONER, is_shared, provisions_local_volumes};
use swarmr_kube_model::{DEFAULT_STORAGE_CLASS, Kind, Status, k8s};
use swarmr_spec::kubernetes::claim_volume;
use swarmr_state::objects::volume::{PersistentVolume, Storage, VolumeSource};
use swarmr_state::{Document, DocumentKey, State};

use super::limit_range;
use crate::lowering::Lowering;
use crate::pod::node_selection::{node_constraint, selector_constraints};

/// The annotation that names the node of a hostPath volume without node affinity.
pub const NODE_ANNOTATION: &str = "swarmr.io/node";
/// The older way to set `mountOptions`. It takes precedence over the field.
const MOUNT_OPTIONS: &str = "volume.beta.kubernetes.io/mount-options";
/// The classes that common distributions and clouds come with. A manifest that names one expects a new
/// volume, whereas another class that does not exist, such as `manual`, selects a PersistentVolume.
const WELL_KNOWN_CLASSES: &str = "local-path default hostpath microk8s-hostpath openebs-hostpath longhorn \
    gp2 gp3 standard-rwo premium-rwo managed-csi managed-premium do-block-storage linode-block-storage \
    linode-block-storage-retain hcloud-volumes civo-volume";

fn document<'a>(state: &'a State, kind: Kind, name: &str) -> Option<&'a Document> {
    state
        .document(&DocumentKey::new(kind.key(), "", name))
        .map(AsRef::as_ref)
}

pub(super) fn class_of(state: &State, claim: k8s::PersistentVolumeClaim<'_>) -> Option<Value> {
    let name = claim.class_name().unwrap_or(DEFAULT_STORAGE_CLASS);
    document(state, Kind::StorageClass, name).map(Document::json)
}

/// Returns the claim's field that no local volume satisfies, if there is one.
pub(super) fn field_that_needs_a_volume(
    claim: k8s::PersistentVolumeClaim<'_>,
) -> Option<&'static str> {
    let spec = claim.spec();
    if !spec.volume_name().is_empty() {
        Some("volumeName")
    } else if spec.selector().is_set() {
        Some("selector")
    } else {
        is_shared(spec.access_modes()).then_some("accessModes")
    }
}

/// Returns whether a claim's class provides local volumes.
fn has_local_class(state: &State, claim: k8s::PersistentVolumeClaim<'_>) -> bool {
    match class_of(state, claim) {
        Some(class) => provisions_local_volumes(k8s::StorageClass::new(&class).provisioner()),
        None => claim.class_name().is_none_or(|name| {
            name == DEFAULT_STORAGE_CLASS
                || WELL_KNOWN_CLASSES.split_whitespace().any(|it| it == name)
        }),
    }
}

/// Returns the PersistentVolumes that no claim has had since they were created or made available.
fn available_volumes(state: &State) -> impl Iterator<Item = Value> {
    let volumes = state.documents(Kind::PersistentVolume.key(), None);
    let available = volumes.filter(|it| {
        it.persistent_volume()
            .is_some_and(|it| it.claim_uid.is_empty() && it.provisioned().is_none())
    });
    available.map(|it| it.json())
}

fn has_match(state: &State, claim: k8s::PersistentVolumeClaim<'_>) -> bool {
    available_volumes(state).any(|it| k8s::PersistentVolume::new(&it).matches(claim))
}

/// Returns the storage to record with an object's document.
pub fn storage_of(state: &State, kind: Kind, object: &Value) -> Option<Storage> {
    match kind {
        Kind::PersistentVolumeClaim => {
            claim_storage(state, k8s::PersistentVolumeClaim::new(object))
        }
        Kind::PersistentVolume => {
            let volume = k8s::PersistentVolume::new(object);
            Some(Storage::Volume(Box::new(PersistentVolume {
                source: source(volume),
                claim_uid: volume.spec().claim_ref().uid().to_owned(),
                constraints: constraints(state, volume),
            })))
        }
        _ => None,
    }
}

fn claim_storage(state: &State, claim: k8s::PersistentVolumeClaim<'_>) -> Option<Storage> {
    let metadata = claim.metadata();
    let local = claim_volume(metadata.namespace(), metadata.name());
    // The local volume that an earlier claim of this name has left behind.
    let retained = state.provisioned_volume(&local);
    let named = claim.spec().volume_name();
    let is_local = state.local_claim(&local).is_some();
    if !named.is_empty() {
        let has_local = (is_local && state.has_volume_data(&local))
            || retained.is_some_and(|it| it.key.name == named);
        let volume = named.to_owned();
        return (!has_local).then_some(Storage::Claim { volume });
    }
    let has_retained_class = || {
        retained.is_some_and(|it| {
            Some(k8s::PersistentVolume::new(&it.json()).class_name()) == claim.class_name()
        })
    };
    let gets_local = || {
        field_that_needs_a_volume(claim).is_none()
            && (has_local_class(state, claim) || has_retained_class())
            && !has_match(state, claim)
    };
    (!is_local && !gets_local()).then_some(Storage::Unbound)
}

fn source(volume: k8s::PersistentVolume<'_>) -> VolumeSource {
    let spec = volume.spec();
    let absolute = |path: &str| format!("/{}", path.trim_start_matches('/'));
    if let Some(host) = spec.host_path().if_set() {
        VolumeSource::HostPath {
            path: absolute(host.path()),
            creates: matches!(host.type_(), None | Some("" | "DirectoryOrCreate")),
        }
    } else if let Some(local) = spec.local().if_set() {
        let path = absolute(local.path());
        VolumeSource::Local { path }
    } else if let Some(nfs) = spec.nfs().if_set() {
        let annotated = volume.metadata().annotations().find(MOUNT_OPTIONS);
        VolumeSource::Nfs {
            server: nfs.server().to_owned(),
            path: nfs.path().to_owned(),
            options: annotated.map_or_else(
                || spec.mount_options().to_strings(),
                |it| vec![it.to_owned()],
            ),
            read_only: nfs.read_only(),
        }
    } else {
        let volume = spec.csi().volume_handle().to_owned();
        VolumeSource::Provisioned { volume }
    }
}

fn constraints(state: &State, volume: k8s::PersistentVolume<'_>) -> Vec<String> {
    let affinity = selector_constraints(volume.spec().node_affinity().required(), state);
    let annotated = volume.metadata().annotations().find(NODE_ANNOTATION);
    match annotated.filter(|_| affinity.is_empty()) {
        Some(node) => Vec::from_iter(node_constraint(node, state)),
        None => affinity,
    }
}

pub(crate) fn admit_claim(
    lowering: &mut Lowering<'_>,
    claim: k8s::PersistentVolumeClaim<'_>,
) -> Result<(), Status> {
    let Some(document) = lowering.stored() else {
        limit_range::check_claim(lowering, claim)?;
        return check_claim(lowering, claim, "spec");
    };
    let stored = document.json();
    let stored = k8s::PersistentVolumeClaim::new(&stored).spec();
    if stored.resources() == claim.spec().resources() {
        return Ok(());
    }
    if lowering.state.bound_volume(document).is_some() {
        let why = "only dynamically provisioned pvc can be resized; change the capacity of its PersistentVolume";
        return Err(lowering.forbidden(why));
    }
    limit_range::check_claim(lowering, claim)
}

/// Checks a new claim or a template, and reports what it waits for. `path` leads to its spec.
pub(crate) fn check_claim(
    lowering: &mut Lowering<'_>,
    claim: k8s::PersistentVolumeClaim<'_>,
    path: &str,
) -> Result<(), Status> {
    let state = lowering.state;
    lowering.guard(Kind::StorageClass.key(), "");
    lowering.guard(Kind::PersistentVolume.key(), "");
    let field = field_that_needs_a_volume(claim);
    if field == Some("volumeName") || has_match(state, claim) {
        return Ok(());
    }
    let name = claim.class_name().unwrap_or(DEFAULT_STORAGE_CLASS);
    let class_path = format!("{path}.storageClassName");
    let class = class_of(state, claim);
    let notice = match class
        .as_ref()
        .map(|it| k8s::StorageClass::new(it).provisioner())
    {
        // The class promises storage that does not exist here, such as an encrypted cloud disk.
        Some(provisioner)
            if provisioner != NO_PROVISIONER && !provisions_local_volumes(provisioner) =>
        {
            let why = format!(
                "the provisioner {provisioner} of class {name} is not available; omit the class to use local storage, \
                 or create a matching PersistentVolume first"
            );
            return Err(lowering.refused(class_path, why));
        }
        Some(NO_PROVISIONER) => format!(
            "{class_path}: the claim is Pending until a PersistentVolume of class {name} matches it"
        ),
        _ if field == Some("selector") => {
            format!("{path}.selector: the claim is Pending until a PersistentVolume matches it")
        }
        _ if field.is_some() => format!(
            "{path}.accessModes: a local volume is on one node, so the claim is Pending until a PersistentVolume \
             matches it; create an nfs volume, or use ReadWriteOnce"
        ),
        Some(_) => return Ok(()),
        None if has_local_class(state, claim) => format!(
            "{class_path}: there is no StorageClass {name:?}, so the data is stored on the node of the first pod"
        ),
        None => format!(
            "{class_path}: there is no StorageClass {name:?}, so the claim is Pending until a PersistentVolume matches it; \
             omit the class to use local storage"
        ),
    };
    lowering.notice(notice);
    Ok(())
}

pub(crate) fn admit_volume(
    lowering: &mut Lowering<'_>,
    volume: k8s::PersistentVolume<'_>,
    current: Option<&Value>,
) -> Result<(), Status> {
    let spec = volume.spec();
    let current = current.map(k8s::PersistentVolume::new);
    if let Some(current) = current.filter(|_| spec.csi().is_set()) {
        return check_provisioned(lowering, volume, current);
    }
    if current.is_none()
        && spec.host_path().is_set()
        && !spec.node_affinity().is_set()
        && !is_shared(spec.access_modes())
    {
        lowering.notice(
            "spec.hostPath: without nodeAffinity, the volume stays on the node of its first pod, even if the data is on another"
                .to_owned(),
        );
    }
    Ok(())
}

/// Refuses changes of what follows from a local volume and its claim.
fn check_provisioned(
    lowering: &Lowering<'_>,
    volume: k8s::PersistentVolume<'_>,
    current: k8s::PersistentVolume<'_>,
) -> Result<(), Status> {
    let new = volume.spec();
    let old = current.spec();
    let local = new.csi().volume_handle();
    if new.node_affinity() != old.node_affinity() {
        let why = format!("it follows the data; run swarmr volume move {local} NODE");
        return Err(lowering.refused("spec.nodeAffinity", why));
    }
    if lowering.state.local_claim(local).is_some() {
        if new.claim_ref() != old.claim_ref() {
            return Err(lowering.refused(
                "spec.claimRef",
                "the volume is bound; delete its claim first",
            ));
        }
        if new.capacity() != old.capacity() {
            return Err(lowering.refused(
                "spec.capacity",
                "it follows the claim; change the claim's request",
            ));
        }
    }
    let reserved = new.claim_ref().if_set();
    if reserved.is_some_and(|it| claim_volume(it.namespace(), it.name()) != local) {
        let why = format!(
            "only a claim with the namespace and name of the original one can get the local volume {local}; \
             copy its data with swarmr volume backup and swarmr volume restore"
        );
        return Err(lowering.refused("spec.claimRef", why));
    }
    Ok(())
}

/// Refuses to delete a PersistentVolume that only shows a claim's local volume.
pub(crate) fn remove_volume(lowering: &Lowering<'_>, current: &Value) -> Result<(), Status> {
    if lowering.stored().is_some() {
        return Ok(());
    }
    let claim = k8s::PersistentVolume::new(current).spec().claim_ref();
    Err(lowering.forbidden(format!(
        "it is bound to claim {}/{}, and is deleted with it; delete the claim",
        claim.namespace(),
        claim.name()
    )))
}
