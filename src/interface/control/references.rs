//! The objects that specs refer to.

use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::{NetworkId, ServiceSpec};
use swarmr_state::{AnyNetwork, State};

use crate::admission::AdmissionError;

/// Returns warnings about the objects that a spec refers to.
pub fn reference_warnings(state: &State, spec: &ServiceSpec) -> Vec<String> {
    let mut warnings = Vec::new();
    for reference in crate::status::missing_references(state, spec) {
        warnings.push(format!(
            "{reference} does not exist yet: the service's tasks wait until it is created"
        ));
    }
    for attachment in spec
        .networks()
        .iter()
        .filter(|it| !it.driver_opts.is_empty())
    {
        if let Some(overlay) = attachment
            .target
            .parse()
            .ok()
            .and_then(|id| state.network(id))
        {
            warnings.push(format!(
                "TaskTemplate.Networks.DriverOpts: they have no effect on the overlay network {}",
                overlay.name()
            ));
        }
    }
    warnings
}

/// Replaces the name of a selector service's network with its ID. Returns both.
pub fn resolve_selector_network(
    spec: &mut SelectorServiceSpec,
    state: &State,
) -> Result<(NetworkId, String), AdmissionError> {
    let found = state.find_any_network(&spec.network)?;
    match &*found {
        AnyNetwork::Overlay(network) if !network.spec.ingress => {
            spec.network = network.id.to_string();
            Ok((network.id, network.name().to_owned()))
        }
        _ => Err(AdmissionError::Refused(format!(
            "selector service {} cannot use network {}: it needs an overlay network other than the \
             ingress network",
            spec.name,
            found.name()
        ))),
    }
}
