//! The part of a service's admission that depends on its namespace. Performs no I/O.

use swarmr_control::request::caller::Caller;
use swarmr_spec::namespace::{DEFAULT, qualify};
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{Mode, ServiceSpec};
use swarmr_state::State;

use super::names;
use crate::http::error::ApiError;

/// Generates the name of an unnamed service, in the only namespace that the caller can write to.
pub(super) fn generated_name(
    caller: &Caller,
    state: &State,
    bits: u128,
) -> Result<String, ApiError> {
    let writable = caller.namespaces().map(|roles| {
        let roles = roles.0.iter();
        let highest = roles.filter(|(_, role)| **role >= caller.role().min(ClientRole::Operator));
        highest.map(|(name, _)| name.as_str()).collect::<Vec<_>>()
    });
    let namespace = match writable.as_deref() {
        None => DEFAULT,
        Some([namespace]) => namespace,
        Some(several) => {
            return Err(ApiError::bad_request(format!(
                "the service needs a name that selects one of your namespaces ({}): name it NAMESPACE_NAME",
                several.join(", ")
            )));
        }
    };
    let name = qualify(namespace, &names::generated(bits));
    // The first word of a generated name can be the name of a namespace.
    Ok(match state.namespace_of(&name) == namespace {
        true => name,
        false => name.replace('_', "-"),
    })
}

/// Fills in the default limits and reservations of the service's namespace, and requires those
/// that its quota counts. `stored` is the spec that it replaces.
pub(super) fn admit(
    state: &State,
    spec: &mut ServiceSpec,
    stored: Option<&ServiceSpec>,
) -> Result<(), ApiError> {
    let Some(namespace) = state.namespace(state.namespace_of(&spec.name)) else {
        return Ok(());
    };
    // A service that is older than the namespace's rules can shrink without restarting its tasks.
    if !state.has_namespaces() || stored.is_some_and(|stored| only_scales_down(stored, spec)) {
        return Ok(());
    }
    namespace.spec.apply_defaults(spec);
    match namespace.spec.missing_resources(spec) {
        problems if problems.is_empty() => Ok(()),
        problems => Err(ApiError::invalid("service", problems)),
    }
}

fn only_scales_down(stored: &ServiceSpec, spec: &ServiceSpec) -> bool {
    let is_replicated = matches!(
        (&stored.mode, &spec.mode),
        (Mode::Replicated(_), Mode::Replicated(_))
    );
    let unscaled = || ServiceSpec {
        mode: stored.mode.clone(),
        ..spec.clone()
    };
    is_replicated && spec.replicas() < stored.replicas() && unscaled() == *stored
}
