//! The parts of a CertificateSigningRequest that depend on who writes it.

use serde_json::Value;
use swarmr_access::rbac::Attributes;
use swarmr_kube_model::{FieldError, Status, k8s, time};
use swarmr_state::State;

use super::Call;
use crate::store::Draft;

/// Records the requester, and checks that the caller may decide or sign for the request's signer.
pub(super) fn admit(call: &Call<'_>, state: &State, draft: &mut Draft) -> Result<(), Status> {
    let object = &mut draft.object;
    let Some(current) = &draft.current else {
        set_requester(object, &call.identity.name, call.identity.groups());
        return Ok(());
    };
    let old = k8s::CertificateSigningRequest::new(current.requested());
    let new = k8s::CertificateSigningRequest::new(object).status();
    let signer = old.spec().signer_name();
    match call.path.subresource.as_str() {
        "approval" => {
            require_signer(call, state, "approve", signer)?;
            k8s::CertificateSigningRequest::edit(object)
                .status()
                .certificate()
                .set_unless_empty(old.status().certificate());
        }
        "status" if decisions(new) != decisions(old.status()) => {
            let why = "only the subresource approval changes the conditions Approved and Denied";
            let errors = vec![FieldError::forbidden("status.conditions", why)];
            return Err(Status::invalid(call.resource, &call.path.name, errors));
        }
        "status" if new != old.status() => require_signer(call, state, "sign", signer)?,
        _ => {}
    }
    set_requester(
        object,
        old.spec().username(),
        old.spec().groups().to_strings(),
    );
    add_times(
        object,
        &time::format(call.context.control.cluster_time(state)),
    );
    Ok(())
}

fn set_requester(object: &mut Value, name: &str, groups: Vec<String>) {
    let mut object = k8s::CertificateSigningRequest::edit(object);
    let mut spec = object.spec();
    spec.username().set(name);
    spec.groups().set(groups);
    spec.uid().take();
    spec.extra().take();
}

fn decisions(status: k8s::CertificateSigningRequestStatus<'_>) -> Vec<&Value> {
    let conditions = status.conditions();
    let decisions = conditions.filter(|it| matches!(it.type_(), "Approved" | "Denied"));
    decisions.map(|it| it.json()).collect()
}

/// A role names a signer, or all signers of a domain.
fn require_signer(call: &Call<'_>, state: &State, verb: &str, signer: &str) -> Result<(), Status> {
    let rbac = call.api.rbac(state);
    let domain = format!("{}/*", signer.split('/').next().unwrap_or_default());
    let attributes = |name| Attributes {
        verb,
        group: &call.resource.group,
        resource: "signers",
        name,
        ..Attributes::default()
    };
    if call.identity.allows(&rbac, &attributes(domain.as_str())) {
        return Ok(());
    }
    call.identity.require(&rbac, &attributes(signer))
}

fn add_times(object: &mut Value, now: &str) {
    let mut object = k8s::CertificateSigningRequest::edit(object);
    let mut status = object.status();
    let mut conditions = status.conditions().take();
    for condition in conditions.as_array_mut().into_iter().flatten() {
        let written = k8s::CertificateSigningRequestCondition::new(condition);
        let updated = written.last_update_time().is_some();
        let transitioned = written.last_transition_time().is_some();
        let mut condition = k8s::CertificateSigningRequestCondition::edit(condition);
        if !updated {
            condition.last_update_time().set(now);
        }
        if !transitioned {
            condition.last_transition_time().set(now);
        }
    }
    status.conditions().set_unless_empty(conditions);
}
