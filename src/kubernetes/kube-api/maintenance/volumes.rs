//! PersistentVolumes: their binding to claims, their protection from deletion, and their reclaim policy.

use std::sync::Arc;

use swarmr_kube_lower::{Binding, NODE_ANNOTATION, UsedHostPath};
use swarmr_kube_model::storage::{BIND_COMPLETED, VOLUME_PROTECTION};
use swarmr_kube_model::{Kind, Status, k8s};
use swarmr_state::{Document, DocumentWrite, State};

use super::claims;
use super::pass::Pass;
use crate::object::{has_finalizer, remove_finalizer};
use crate::store;

pub(super) fn reconcile(pass: &mut Pass<'_>) {
    let state = pass.state;
    for binding in swarmr_kube_lower::new_bindings(state) {
        if !pass.is_full() {
            pass.add(bind(state, binding).map(Some));
        }
    }
    for claim in swarmr_kube_lower::provisionable_claims(state) {
        // Every write derives the claim's storage again.
        pass.edit(claim, |_| {});
    }
    for UsedHostPath { volume, node } in swarmr_kube_lower::used_host_paths(state) {
        pass.edit(volume, |it| {
            k8s::Object::edit(it)
                .metadata()
                .annotations()
                .insert(NODE_ANNOTATION, node);
        });
    }
    for volume in state.documents(Kind::PersistentVolume.key(), None) {
        reclaim(pass, volume);
    }
}

/// Returns the one write that changes both sides, so that neither is ever bound alone.
fn bind(state: &State, binding: Binding<'_>) -> Result<DocumentWrite, Status> {
    let Binding { claim, volume } = binding;
    let reference = k8s::PersistentVolumeClaim::new(&claim.json()).reference();
    let mut write = store::edit(state, Kind::PersistentVolume.resource(), volume, |it| {
        k8s::PersistentVolume::edit(it)
            .spec()
            .claim_ref()
            .set(reference);
    })?;
    let of_claim = store::edit(state, Kind::PersistentVolumeClaim.resource(), claim, |it| {
        let mut claim = k8s::PersistentVolumeClaim::edit(it);
        claim.spec().volume_name().set(volume.key.name.as_str());
        claim.metadata().annotations().insert(BIND_COMPLETED, "yes");
    })?;
    write.changes.extend(of_claim.changes);
    Ok(write)
}

/// Finishes the deletion of a volume that is not bound, and applies the policy of a released local one.
fn reclaim(pass: &mut Pass<'_>, document: &Arc<Document>) {
    let state = pass.state;
    let Some(volume) = document.persistent_volume() else {
        return;
    };
    let claim = match volume.provisioned() {
        Some(local) => state.local_claim(local),
        None => (state.document_by_uid(&volume.claim_uid))
            .filter(|it| it.claimed_volume() == Some(document.key.name.as_str())),
    };
    if let Some(claim) = claim {
        if document.content.deleting {
            pass.explain(
                document,
                &format!("it is bound to claim {}", claim.key.path()),
            );
        }
        return;
    }
    if let Some(local) = volume.provisioned() {
        if !state.has_volume_data(local) {
            pass.delete(document, None);
        } else if !volume.claim_uid.is_empty() && deletes_data(state, document) {
            match state.volume_users(local).first() {
                Some((service, _)) => pass.explain(
                    document,
                    &format!("service {} mounts its volume", service.name()),
                ),
                None => drop(claims::remove_data(pass, document, local)),
            }
            return;
        }
    }
    if document.content.deleting && has_finalizer(&document.json(), VOLUME_PROTECTION) {
        pass.edit(document, |it| remove_finalizer(it, VOLUME_PROTECTION));
    }
}

/// A policy from a restored state does not count, because the data may have been in use since.
fn deletes_data(state: &State, volume: &Document) -> bool {
    let object = volume.json();
    let policy = k8s::PersistentVolume::new(&object)
        .spec()
        .persistent_volume_reclaim_policy();
    policy == "Delete" && !state.was_recovered_since(volume.meta.updated_at)
}
