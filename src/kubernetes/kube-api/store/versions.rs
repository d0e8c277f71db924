//! The check of a client's `resourceVersion` against the object that it wants to change.

use serde_json::Value;
use swarmr_kube_model::k8s;
use swarmr_kube_model::{Kind, Resource};
use swarmr_state::State;

use super::state_at;
use crate::api::Api;
use crate::object::key_of;

/// The parts of an object that clients write, if it is computed from a native one.
const WRITABLE: [&str; 4] = [
    "/spec",
    "/metadata/uid",
    "/metadata/labels",
    "/metadata/annotations",
];

/// Returns whether a client that read `version` knows the last write of the object. A computed
/// status raises the version too, but must not cause conflicts.
pub(crate) fn is_current_version(
    api: &Api,
    state: &State,
    resource: &Resource,
    current: &Value,
    version: u64,
) -> bool {
    let key = key_of(resource, current);
    let index = version / 2;
    let document = state.document(&key);
    if index > state.index() || document.is_some_and(|it| index < it.meta.version) {
        return false;
    }
    // Other front ends change nodes, namespaces and replica counts without writing their documents.
    let is_shared = match resource.kind {
        Kind::Node | Kind::Namespace => true,
        Kind::Deployment | Kind::StatefulSet => {
            let service = document.and_then(|it| state.service(it.content.service?));
            service.is_some_and(|it| it.spec_written.max(it.scaling.written) > index)
        }
        _ => false,
    };
    if document.is_some() && !is_shared {
        return true;
    }
    let latest = k8s::metadata(current).resource_version().parse::<u64>();
    if latest.is_ok_and(|latest| version >= latest) {
        return true;
    }
    let at_version = state_at(api, index);
    let at_version =
        at_version.and_then(|it| swarmr_kube_view::get(&it, resource, &key.namespace, &key.name));
    at_version.is_some_and(|at_version| {
        let mut parts = WRITABLE.iter();
        parts.all(|part| at_version.pointer(part) == current.pointer(part))
    })
}
