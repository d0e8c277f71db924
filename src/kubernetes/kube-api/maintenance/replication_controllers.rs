//! Keeps the Deployment of each ReplicationController as its controller describes it.

use swarmr_kube_model::Kind;
use swarmr_spec::budget::Budget;
use swarmr_state::{Document, DocumentKey};

use super::pass::{Pass, own_manager};
use crate::store::Update;

pub(super) fn reconcile(pass: &mut Pass<'_>) {
    let state = pass.state;
    for controller in state.documents(Kind::ReplicationController.key(), None) {
        if pass.is_full() || !may_differ(pass, controller) {
            continue;
        }
        let update = Update {
            state,
            resource: Kind::ReplicationController.resource(),
            manager: own_manager(pass.now),
            budget: &Budget::default(),
        };
        pass.add(update.restore_deployment(controller.json()));
    }
}

/// Returns whether a controller's Deployment may have to be restored. It is not while an autoscaler
/// targets it, because the two would undo each other's changes without end.
fn may_differ(pass: &Pass<'_>, controller: &Document) -> bool {
    let state = pass.state;
    let key = &controller.key;
    let Some(deployment) = state.document(&DocumentKey::new(
        Kind::Deployment.key(),
        &key.namespace,
        &key.name,
    )) else {
        return true;
    };
    let Some(service) = deployment.content.service.and_then(|id| state.service(id)) else {
        return true;
    };
    let written = controller
        .meta
        .version
        .max(deployment.meta.version)
        .max(service.meta.version);
    service.spec.autoscale().is_none()
        && pass.settled.is_none_or(|settled| written > settled.index())
}
