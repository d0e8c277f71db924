//! The check that every manager calls the webhooks that an object registers.

use serde_json::Value;
use swarmr_kube_model::webhook::is_configuration;
use swarmr_kube_model::{Kind, Status, k8s};
use swarmr_state::Feature;

use crate::lowering::Lowering;

/// An older manager would serve requests without calling the webhook.
pub(crate) fn check_level(lowering: &Lowering<'_>, object: &Value) -> Result<(), Status> {
    let kind = lowering.resource.kind;
    let conversion = k8s::CustomResourceDefinition::new(object)
        .spec()
        .conversion();
    let registers = is_configuration(kind)
        || (kind == Kind::CustomResourceDefinition && conversion.webhook().is_set());
    if registers && !lowering.state.supports(Feature::KubernetesWebhooks) {
        return Err(lowering.forbidden(
            "webhooks need format level 4; upgrade swarmr on all managers, and see swarmr status",
        ));
    }
    Ok(())
}
