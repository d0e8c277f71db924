//! PersistentVolumeClaims: those of StatefulSets' templates, and the removal of deleted ones' volumes.

use std::sync::Arc;

use swarmr_control::volumes::remove_copies;
use swarmr_kube_model::Kind;
use swarmr_kube_model::k8s;
use swarmr_kube_view::{RECLAIM_POLICY, is_retained, provisioned_name};
use swarmr_spec::Nanos;
use swarmr_spec::kubernetes::claim_volume;
use swarmr_state::objects::volume::{BindProgress, VolumeAction};
use swarmr_state::{
    Document, DocumentContent, DocumentKey, DocumentScope, DocumentWrite, Op, State,
};

use super::commit;
use super::pass::{self, Pass};
use crate::api::Api;
use crate::object::{has_finalizer, remove_finalizer, set};
use crate::store::{creation, replacement, write_of};

const PROTECTION: &str = "kubernetes.io/pvc-protection";
/// How long a node may take to report a new volume, whose data would otherwise be left behind.
const LISTED_WITHIN: Nanos = Nanos::from_secs(30);

pub(super) fn reconcile(pass: &mut Pass<'_>) {
    let state = pass.state;
    let resource = Kind::PersistentVolumeClaim.resource();
    for claim in swarmr_kube_lower::missing_claims(state, pass.settled) {
        if !pass.is_full() {
            pass.add(pass::create(state, resource, claim, pass.now).map(|it| it.write));
        }
    }
    for (key, value) in swarmr_kube_lower::outdated_claims(state, pass.settled) {
        if let Some(claim) = state.document(&key) {
            let path = ["metadata", "annotations", swarmr_kube_lower::SCALED_WITH];
            pass.edit(claim, |it| set(it, &path, value));
        }
    }
    for key in swarmr_kube_lower::surplus_claims(state) {
        if let Some(claim) = state.document(&key) {
            pass.delete(claim, None);
        }
    }
    record_retention(pass);
    record_protection(pass);
    let claims = state.deleting_documents();
    for claim in claims.filter(|it| it.key.resource == resource.key()) {
        if !has_finalizer(&claim.json(), PROTECTION) {
            continue;
        }
        let volume = claim_volume(&claim.key.namespace, &claim.key.name);
        if let Some((service, _)) = state.volume_users(&volume).first() {
            let why = format!("service {} mounts its volume", service.name());
            pass.explain(claim, &why);
        } else if state.volume_tasks(&volume).any(|(it, _)| !it.has_ended()) {
            continue;
        } else if let Some(write) = retain_volume(state, claim) {
            pass.writes.push(write);
        } else if claim.content.storage.is_some()
            || is_retained(state, &claim.json())
            || is_deletion_restored(state, claim)
            || remove_data(pass, claim, &volume)
        {
            pass.edit(claim, |it| remove_finalizer(it, PROTECTION));
        }
    }
}

/// Returns the write that stores a claim's computed PersistentVolume, if that is to outlive the claim.
fn retain_volume(state: &State, claim: &Document) -> Option<DocumentWrite> {
    let resource = Kind::PersistentVolume.resource();
    let name = provisioned_name(state, claim);
    let is_stored = state
        .document(&DocumentKey::new(resource.key(), "", &name))
        .is_some();
    if is_stored || !is_retained(state, &claim.json()) {
        return None;
    }
    let view = swarmr_kube_view::get(state, resource, "", &name)?;
    Some(creation(state, resource, view))
}

/// Takes the next step in deleting the local volume of `owner`, which is a claim or a PersistentVolume.
/// Returns whether nothing is left of it.
pub(super) fn remove_data(pass: &mut Pass<'_>, owner: &Arc<Document>, volume: &str) -> bool {
    let state = pass.state;
    if state.volume_copies(volume).next().is_some() {
        pass.unused_claims.push(owner.clone());
        return false;
    }
    let Some(binding) = state.volume_binding(volume) else {
        return true;
    };
    if binding.progress == BindProgress::Used && pass.now < owner.meta.updated_at + LISTED_WITHIN {
        pass.wake_after = pass.wake_after.min(LISTED_WITHIN.to_std());
    } else {
        pass.writes
            .push(change(state, volume.to_owned(), VolumeAction::Release));
    }
    false
}

/// Returns whether the deletion of a claim, or of its namespace, comes from a restored state.
fn is_deletion_restored(state: &State, claim: &Document) -> bool {
    let key = DocumentKey::new(Kind::Namespace.key(), "", &claim.key.namespace);
    let namespace = state.document(&key).map(|it| &**it);
    namespace.into_iter().chain([claim]).any(|document| {
        let requested = k8s::metadata(&document.json()).deletion_timestamp();
        requested.is_some_and(|time| state.was_recovered_since(time))
    })
}

/// Annotates the claims whose volumes are retained. `kubectl delete -f` removes a class together with
/// its claims, so the class may be gone when a claim's pods have ended. A PersistentVolume may be
/// deleted by force.
fn record_retention(pass: &mut Pass<'_>) {
    let state = pass.state;
    let classes = state.documents_naming(Kind::StorageClass.key(), None, "Retain");
    let mut volumes = state.documents(Kind::PersistentVolume.key(), None);
    if !volumes.any(|it| {
        it.persistent_volume()
            .is_some_and(|it| it.provisioned().is_some())
    }) && !classes
        .iter()
        .any(|class| k8s::StorageClass::new(&class.json()).reclaim_policy() == Some("Retain"))
    {
        return;
    }
    let claims = state.documents(Kind::PersistentVolumeClaim.key(), None);
    for claim in claims.filter(|it| it.content.storage.is_none()) {
        let object = claim.json();
        let is_recorded = k8s::metadata(&object).annotations().get(RECLAIM_POLICY) == "Retain";
        if !is_recorded && is_retained(state, &object) {
            let path = ["metadata", "annotations", RECLAIM_POLICY];
            pass.edit(claim, |it| set(it, &path, "Retain".into()));
        }
    }
}

/// Gives claims the replication and backup settings of a class that was created after them.
fn record_protection(pass: &mut Pass<'_>) {
    for (claim, protection) in swarmr_kube_lower::outdated_protection(pass.state) {
        if pass.is_full() {
            return;
        }
        let content = DocumentContent {
            protection,
            ..claim.content.clone()
        };
        let write = write_of(pass.state, vec![replacement(claim, Some(content))]);
        pass.writes.push(write);
    }
}

fn change(state: &State, name: String, action: VolumeAction) -> DocumentWrite {
    DocumentWrite {
        effects: vec![Op::ChangeVolume { name, action }],
        ..write_of(state, Vec::new())
    }
}

/// Deletes the data of a claim, or of a released PersistentVolume, on the nodes. The document stays
/// until they no longer report it, so that a new claim of the same name starts empty.
pub(super) async fn remove_volume(api: &Api, owner: &Document) {
    let state = api.local_state();
    // Since the pass, a claim may have taken the released volume, or the policy may have changed.
    let (volume, guarded) = match owner.persistent_volume().and_then(|it| it.provisioned()) {
        Some(volume) if state.local_claim(volume).is_some() => return,
        Some(volume) => (volume.to_owned(), Kind::PersistentVolumeClaim),
        None if is_retained(&state, &owner.json()) => return,
        None => (
            claim_volume(&owner.key.namespace, &owner.key.name),
            Kind::PersistentVolume,
        ),
    };
    let removal = async {
        let mut nodes = state.volume_copies(&volume).filter_map(|id| state.node(id));
        if let Some(node) = nodes.find(|it| !it.responds()) {
            let name = &node.description.hostname;
            return Err(format!(
                "its data is on node {name}, which does not respond"
            ));
        }
        let mut write = change(&state, volume.clone(), VolumeAction::Remove { node: None });
        // This fails if the document has been replaced since the pass.
        let unchanged = Some(owner.content.clone());
        write.changes.push(replacement(owner, unchanged));
        write.guards.push(DocumentScope {
            resource: guarded.key().to_owned(),
            namespace: String::new(),
        });
        commit(api, write).await.map_err(|it| it.to_string())?;
        let deleted = remove_copies(&api.context, &state, &volume, None, false).await;
        deleted.map_err(|it| it.to_string())
    };
    let Err(why) = removal.await else { return };
    let state = api.local_state();
    let latest = state.document_by_uid(&owner.content.uid);
    if let Some(write) = latest.and_then(|it| pass::explanation(&state, it, &why))
        && let Err(error) = commit(api, write).await
    {
        tracing::warn!(%error, why, volume, "cannot remove the volume of a deleted claim");
    }
}
