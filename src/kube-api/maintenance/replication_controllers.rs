//! Keeps the Deployment of each ReplicationController as its controller describes it.

use swarmr_kube_model::Kind;
use swarmr_spec::budget::Budget;
use swarmr_state::{Document, DocumentKey, State};

use super::pass::{Pass, own_manager};
use crate::store::Update;

pub(super) fn reconcile(pass: &mut Pass<'_>) {
    let state = pass.state;
    for controller in state.documents(Kind::ReplicationController.key(), None) {
        if pass.is_full() || is_autoscaled(state, controller) {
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

/// Returns whether an autoscaler targets the controller's Deployment. The two would undo each other's
/// changes without end.
fn is_autoscaled(state: &State, controller: &Document) -> bool {
    let key = &controller.key;
    let deployment = DocumentKey::new(Kind::Deployment.key(), &key.namespace, &key.name);
    state
        .document_service(&deployment)
        .is_some_and(|service| service.spec.autoscale().is_some())
}
