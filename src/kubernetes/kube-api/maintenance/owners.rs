//! Garbage collection by owner references, and the finalizers of the propagation policies.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;
use swarmr_kube_model::{Kind, k8s};
use swarmr_state::{
    Document, DocumentContent, DocumentKey, DocumentScope, DocumentWrite, Op, ServiceFeature, State,
};

use super::pass::Pass;
use crate::object::{has_finalizer, remove_finalizer};
use crate::request::Propagation;
use crate::store::{self, FOREGROUND, ORPHAN, replacement, write_of};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Owner {
    /// It exists, or cannot be looked up.
    Present,
    Gone,
    /// It is being deleted, and waits for its dependents.
    Waiting,
    /// It is being deleted, and leaves its dependents behind.
    Orphaning,
}

/// Deletes the documents whose owners are all gone, and drops the others' references to those.
pub(super) fn collect(pass: &mut Pass<'_>) {
    let state = pass.state;
    for document in state.owned_documents() {
        let is_present = |uid: &String| {
            stored_owner(state, document, uid).is_some_and(|it| !it.content.deleting)
        };
        if pass.is_full() || document.content.owners.iter().all(is_present) {
            continue;
        }
        let object = document.json();
        let references = k8s::metadata(&object).owner_references();
        let owners: Vec<Owner> = references
            .clone()
            .map(|it| owner(pass, document, it))
            .collect();
        let has_live_owner = owners.contains(&Owner::Present) || owners.contains(&Owner::Orphaning);
        if !has_live_owner {
            // Dependents that are being deleted do not count, so that a cycle ends.
            let has_dependents = || {
                let mut all = state.owned_documents().filter(|it| !it.content.deleting);
                all.any(|it| it.content.owners.contains(&document.content.uid))
            };
            let is_awaited = owners.contains(&Owner::Waiting) && has_dependents();
            pass.delete(document, is_awaited.then_some(Propagation::Foreground));
        } else if owners.iter().any(|it| *it != Owner::Present) {
            let kept = references.zip(owners);
            let kept = kept.filter(|(_, owner)| *owner == Owner::Present);
            let kept = Value::from_iter(kept.map(|(reference, _)| reference.json().clone()));
            pass.edit(document, |it| {
                k8s::Object::edit(it)
                    .metadata()
                    .owner_references()
                    .set_unless_empty(kept)
            });
        }
    }
}

/// An owner is cluster-scoped, or in its dependent's namespace.
fn stored_owner<'a>(
    state: &'a State,
    dependent: &Document,
    uid: &str,
) -> Option<&'a Arc<Document>> {
    let owner = state.document_by_uid(uid);
    owner.filter(|it| it.key.namespace.is_empty() || it.key.namespace == dependent.key.namespace)
}

fn owner(pass: &Pass<'_>, dependent: &Document, reference: k8s::OwnerReference<'_>) -> Owner {
    let uid = reference.uid();
    let namespace = &dependent.key.namespace;
    if let Some(owner) = stored_owner(pass.state, dependent, uid) {
        return match owner.content.deleting.then(|| owner.json()) {
            Some(object) if has_finalizer(&object, ORPHAN) => Owner::Orphaning,
            Some(object) if has_finalizer(&object, FOREGROUND) => Owner::Waiting,
            _ => Owner::Present,
        };
    }
    // Pods, nodes and other computed objects have no documents.
    let version = reference.api_version();
    let kind = reference.kind();
    let resource = pass.registry.find_kind(version, kind);
    let Some(resource) = resource.filter(|it| !it.namespaced || !namespace.is_empty()) else {
        return Owner::Present;
    };
    match swarmr_kube_view::get(pass.state, resource, namespace, reference.name()) {
        Some(view) if k8s::metadata(&view).uid() == uid => Owner::Present,
        _ => Owner::Gone,
    }
}

/// Removes the finalizers of the propagation policies from the owners that have no more dependents
/// to wait for.
pub(super) fn finalize(pass: &mut Pass<'_>) {
    let state = pass.state;
    if state.deleting_documents().next().is_none() {
        return;
    }
    let mut dependents: BTreeMap<&str, Vec<&Document>> = BTreeMap::new();
    for document in state.owned_documents() {
        let owners = document.content.owners.iter();
        for uid in owners.filter(|uid| stored_owner(state, document, uid).is_some()) {
            dependents.entry(uid).or_default().push(document);
        }
    }
    for document in state.deleting_documents() {
        let object = document.json();
        let uid = document.content.uid.as_str();
        let dependents = dependents.get(uid).map_or(&[][..], Vec::as_slice);
        if has_finalizer(&object, ORPHAN) && orphan_pods(pass, document) && dependents.is_empty() {
            pass.edit(document, |it| remove_finalizer(it, ORPHAN));
        } else if has_finalizer(&object, FOREGROUND)
            && stop_pods(pass, document)
            && !dependents.iter().any(|it| blocks(it, uid))
        {
            pass.edit(document, |it| remove_finalizer(it, FOREGROUND));
        }
    }
}

fn blocks(dependent: &Document, owner: &str) -> bool {
    let is_blocking =
        |it: k8s::OwnerReference<'_>| it.uid() == owner && it.block_owner_deletion() == Some(true);
    !dependent.content.deleting
        || k8s::metadata(&dependent.json())
            .owner_references()
            .any(is_blocking)
}

/// Removes a workload's service ahead of its document. Returns whether its tasks are gone.
fn stop_pods(pass: &mut Pass<'_>, workload: &Document) -> bool {
    let (state, Some(service)) = (pass.state, workload.content.service) else {
        return true;
    };
    if state.service(service).is_some()
        && let Some((resource, view)) = pass.view(workload)
    {
        let changes = vec![replacement(workload, Some(workload.content.clone()))];
        let removal = store::removal(state, resource, &view);
        pass.add(removal.map(|(write, _)| Some(DocumentWrite { changes, ..write })));
    }
    state.service_or_departed(service).is_none()
}

/// Detaches a workload's service from its document. Returns whether that is done.
fn orphan_pods(pass: &mut Pass<'_>, workload: &Document) -> bool {
    let state = pass.state;
    let service = workload.content.service.and_then(|id| state.service(id));
    let Some(service) = service.filter(|_| workload.key.resource != Kind::Pod.key()) else {
        return true;
    };
    let content = DocumentContent {
        service: None,
        ..workload.content.clone()
    };
    pass.writes.push(DocumentWrite {
        effects: vec![swarmr_kube_lower::orphan(service)],
        ..write_of(state, vec![replacement(workload, Some(content))])
    });
    false
}

/// Removes the orphaned services that have no pods left, or whose namespace is being deleted.
pub(super) fn remove_orphaned_services(pass: &mut Pass<'_>) {
    let state = pass.state;
    for service in state.services_with(ServiceFeature::Orphaned) {
        let Some(workload) = service.spec.workload() else {
            continue;
        };
        let namespace = state.namespace_of(service.name());
        let document = state.document(&DocumentKey::new(Kind::Namespace.key(), "", namespace));
        if document.is_some_and(|namespace| namespace.content.deleting)
            || !swarmr_kube_view::has_pods(state, service)
        {
            pass.writes.push(DocumentWrite {
                effects: vec![Op::RemoveService { id: service.id }],
                // A new workload may adopt it meanwhile.
                guards: vec![DocumentScope {
                    resource: workload.kind.resource().to_owned(),
                    namespace: namespace.to_owned(),
                }],
                ..write_of(state, Vec::new())
            });
        }
    }
}
