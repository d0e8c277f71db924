//! The conversion of objects to document writes.

use serde_json::Value;
use swarmr_access::rbac::records_author;
use swarmr_control::request::caller::Caller;
use swarmr_kube_lower::Lowered;
use swarmr_kube_model::k8s;
use swarmr_kube_model::{Kind, Resource, Status};
use swarmr_spec::ServiceId;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::secret::SecretPayload;
use swarmr_state::{Document, DocumentChange, DocumentContent, DocumentWrite, State};

use crate::object::{finalizers, key_of};

/// Returns a write of documents that has no effects.
pub(crate) const fn write_of(state: &State, changes: Vec<DocumentChange>) -> DocumentWrite {
    DocumentWrite {
        changes,
        effects: Vec::new(),
        seen: state.index(),
        guards: Vec::new(),
    }
}

/// Returns the change that gives an existing document new content, or removes it.
pub(crate) fn replacement(document: &Document, content: Option<DocumentContent>) -> DocumentChange {
    DocumentChange {
        key: document.key.clone(),
        version: Some(document.meta.version),
        content,
    }
}

/// Returns the change that stores an object. The object is left as it was.
pub(super) fn change(
    state: &State,
    resource: &Resource,
    object: &mut Value,
    (warnings, service): (Vec<String>, Option<ServiceId>),
) -> DocumentChange {
    let version = k8s::Object::edit(object)
        .metadata()
        .resource_version()
        .take();
    let fields = object.as_object_mut();
    let is_computed = resource.has_computed_status() && !resource.shares_status();
    let computed = fields.filter(|_| is_computed);
    let status = computed.and_then(|it| it.remove("status"));
    let body = serde_json::to_vec(object).unwrap_or_default();
    k8s::Object::edit(object)
        .metadata()
        .resource_version()
        .set_unless_empty(version);
    if let Some(status) = status {
        k8s::Object::edit(object).status().set(status);
    }
    let owners = k8s::metadata(object).owner_references();
    let key = key_of(resource, object);
    let stored = state.document(&key);
    DocumentChange {
        version: stored.map(|document| document.meta.version),
        key,
        content: Some(DocumentContent {
            uid: k8s::metadata(object).uid().to_owned(),
            body: SecretPayload::new(body),
            owners: owners.map(|it| it.uid().to_owned()).collect(),
            deleting: k8s::metadata(object).is_deleting(),
            warnings,
            service,
            by_admin: stored.is_some_and(|document| document.content.by_admin),
            storage: swarmr_kube_lower::storage_of(state, resource.kind, object),
            protection: swarmr_kube_lower::protection_of(state, resource.kind, object),
        }),
    }
}

/// Records which documents only admins control. An admin's edit does not take over an operator's
/// object, because the rest of it is still the operator's choice.
pub(super) fn record_author(write: &mut DocumentWrite, caller: &Caller) {
    for change in &mut write.changes {
        let Some(content) = &mut change.content else {
            continue;
        };
        content.by_admin = match change.version {
            // Here the record confers no trust, and a controller's status update must not end it.
            Some(_) if swarmr_access::routes_traffic(&change.key) => content.by_admin,
            Some(_) => content.by_admin && caller.is_trusted(),
            None => caller.role() == ClientRole::Admin && records_author(&change.key, content),
        };
    }
}

/// Returns the write that gives a computed object a document.
pub(crate) fn creation(state: &State, resource: &Resource, mut view: Value) -> DocumentWrite {
    let change = change(state, resource, &mut view, (Vec::new(), None));
    write_of(state, vec![change])
}

/// Returns the final removal of the object whose view is `current`, and the warnings about it.
pub(crate) fn removal(
    state: &State,
    resource: &Resource,
    current: &Value,
) -> Result<(DocumentWrite, Vec<String>), Status> {
    let Lowered {
        effects,
        guards,
        warnings,
        notices,
        ..
    } = swarmr_kube_lower::remove(state, resource, current, rand::random())?;
    let document = state.document(&key_of(resource, current));
    let changes = document.map(|it| replacement(it, None));
    let write = DocumentWrite {
        effects,
        guards,
        ..write_of(state, changes.into_iter().collect())
    };
    Ok((write, [warnings, notices].concat()))
}

/// Returns whether a deleted object has nothing left to wait for. A namespace also waits for its
/// contents.
pub(super) fn is_finalized(resource: &Resource, object: &Value) -> bool {
    k8s::metadata(object).is_deleting()
        && finalizers(object).is_empty()
        && resource.kind != Kind::Namespace
}

/// Returns the write that changes metadata of a document on which nothing native depends, such as
/// its finalizers. It removes a deleted object that has none left.
pub(crate) fn edit(
    state: &State,
    resource: &Resource,
    document: &Document,
    change_metadata: impl FnOnce(&mut Value),
) -> Result<DocumentWrite, Status> {
    let mut object = document.json();
    change_metadata(&mut object);
    if is_finalized(resource, &object) {
        let key = &document.key;
        let view = swarmr_kube_view::get(state, resource, &key.namespace, &key.name);
        return Ok(removal(state, resource, &view.unwrap_or(object))?.0);
    }
    let kept = (document.content.warnings.clone(), document.content.service);
    let change = change(state, resource, &mut object, kept);
    Ok(write_of(state, vec![change]))
}
