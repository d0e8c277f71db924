//! The namespace of a service that is created without a name.

use swarmr_control::request::caller::Caller;
use swarmr_http_server::error::ApiError;
use swarmr_spec::namespace::{DEFAULT, qualify};
use swarmr_spec::remote::ClientRole;
use swarmr_state::State;

use super::names;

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
    Ok(if state.namespace_of(&name) == namespace {
        name
    } else {
        name.replace('_', "-")
    })
}
