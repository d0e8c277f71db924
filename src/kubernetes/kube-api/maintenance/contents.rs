//! The deletion of what a deleted namespace or CustomResourceDefinition contains, and then of itself.

use swarmr_kube_model::Kind;

use super::pass::Pass;
use crate::object::{finalizers, has_finalizer, remove_finalizer};
use crate::request::Propagation;
use crate::store::{self, DEFINITION_CLEANUP, check_no_swarm_objects};

pub(super) fn empty_deleted_namespaces(pass: &mut Pass<'_>) {
    let state = pass.state;
    let namespaces = state.documents(Kind::Namespace.key(), None);
    for namespace in namespaces.filter(|it| it.content.deleting) {
        let name = &namespace.key.name;
        let mut is_empty = true;
        for document in state.documents_in(name) {
            pass.delete(document, Some(Propagation::Background));
            is_empty = false;
        }
        let Some((resource, view)) = pass.view(namespace).filter(|_| is_empty) else {
            continue;
        };
        // The removal is rejected until the last tasks have stopped.
        match check_no_swarm_objects(state, name, pass.now) {
            Err(why) => pass.explain(namespace, &why),
            Ok(()) if finalizers(&view).is_empty() => {
                pass.add(store::removal(state, resource, &view).map(|(write, _)| Some(write)));
            }
            Ok(()) => {}
        }
    }
}

pub(super) fn empty_deleted_definitions(pass: &mut Pass<'_>, may_finalize: bool) {
    let state = pass.state;
    let definitions = state.documents(Kind::CustomResourceDefinition.key(), None);
    for definition in definitions.filter(|it| it.content.deleting) {
        let mut is_empty = true;
        for document in state.documents(&definition.key.name, None) {
            pass.delete(document, None);
            is_empty = false;
        }
        if is_empty && may_finalize && has_finalizer(&definition.json(), DEFINITION_CLEANUP) {
            pass.edit(definition, |it| remove_finalizer(it, DEFINITION_CLEANUP));
        }
    }
}
