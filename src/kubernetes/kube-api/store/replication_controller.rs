//! The Deployment that runs the pods of a ReplicationController.

use serde_json::{Value, json};
use swarmr_kube_model::managed::Manager;
use swarmr_kube_model::{FieldError, Kind, Status, k8s};
use swarmr_state::DocumentWrite;

use super::{Current, Draft, Plan, Update, write_of};

const NOTICE: &str = "a ReplicationController runs as a Deployment of the same name, so changing its \
                      template replaces its pods";

impl Update<'_> {
    /// Returns the write that restores a controller's Deployment, if a client has changed or deleted it.
    pub(crate) fn restore_deployment(
        &self,
        controller: Value,
    ) -> Result<Option<DocumentWrite>, Status> {
        let typed = k8s::ReplicationController::new(&controller);
        let metadata = typed.metadata();
        let resource = Kind::Deployment.resource();
        if let Some(current) =
            Current::get(self.state, resource, metadata.namespace(), metadata.name())
        {
            let mut desired = current.stored.clone();
            copy_spec(typed.spec(), &mut desired);
            if desired == current.stored || k8s::metadata(&desired).is_deleting() {
                return Ok(None);
            }
        }
        Ok(self.with_deployment(Plan::unchanged(controller))?.write)
    }

    /// Adds the write of a controller's Deployment to its plan. Deleting the controller deletes the
    /// Deployment, which it owns.
    pub(super) fn with_deployment(&self, mut plan: Plan) -> Result<Plan, Status> {
        let controller = k8s::ReplicationController::new(&plan.object);
        let metadata = controller.metadata();
        if metadata.is_deleting() {
            return Ok(plan);
        }
        let resource = Kind::Deployment.resource();
        let current = Current::get(self.state, resource, metadata.namespace(), metadata.name());
        let mut deployment = match &current {
            Some(current) => current.stored.clone(),
            None => {
                plan.warnings.push(NOTICE.to_owned());
                new_deployment(metadata)
            }
        };
        let mut owners = k8s::metadata(&deployment).owner_references();
        if !owners.any(|it| it.uid() == metadata.uid()) {
            let why = "a Deployment has this name, and the controller needs it for its own; \
                       choose another name";
            let error = FieldError::forbidden("metadata.name", why);
            return Err(Status::invalid(self.resource, metadata.name(), vec![error]));
        }
        copy_spec(controller.spec(), &mut deployment);

        let update = Update {
            resource,
            manager: Manager {
                subresource: "",
                ..self.manager
            },
            ..*self
        };
        let owned = update.write(Draft::new(deployment, current))?;
        for warning in owned.warnings {
            if !plan.warnings.contains(&warning) {
                plan.warnings.push(warning);
            }
        }
        if let Some(owned) = owned.write {
            let write = plan
                .write
                .get_or_insert_with(|| write_of(self.state, Vec::new()));
            write.changes.extend(owned.changes);
            write.effects.extend(owned.effects);
            write.guards.extend(owned.guards);
        }
        Ok(plan)
    }
}

fn new_deployment(controller: k8s::ObjectMeta<'_>) -> Value {
    json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {
            "name": controller.name(),
            "namespace": controller.namespace(),
            "ownerReferences": [{
                "apiVersion": "v1",
                "kind": "ReplicationController",
                "name": controller.name(),
                "uid": controller.uid(),
                "controller": true,
                "blockOwnerDeletion": true,
            }],
        },
    })
}

fn copy_spec(controller: k8s::ReplicationControllerSpec<'_>, deployment: &mut Value) {
    let mut deployment = k8s::Deployment::edit(deployment);
    let mut spec = deployment.spec();
    spec.replicas().set(controller.replicas());
    spec.min_ready_seconds()
        .set_unless_empty(controller.min_ready_seconds());
    let labels = controller.selector().json().clone();
    spec.selector().match_labels().set(labels);
    spec.template().set(controller.template().json().clone());
}
