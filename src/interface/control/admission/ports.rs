//! Ports that are reserved for the nodes.

use swarmr_spec::ServiceSpec;

use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::service::Protocol;
use swarmr_spec::validate::Problem;
use swarmr_state::State;

use super::{AdmissionError, require_none};

/// Rejects a service that publishes a reserved port, because its tasks would receive the traffic
/// between nodes.
pub fn check_reserved(spec: &ServiceSpec, state: &State) -> Result<(), AdmissionError> {
    let ports = spec.ports().iter().enumerate();
    let taken = ports.filter_map(|(index, port)| {
        let field = || format!("EndpointSpec.Ports[{index}].PublishedPort");
        reserved(field, port.published_port, port.protocol, state)
    });
    let problems: Vec<Problem> = taken.collect();
    require_none("service", problems)
}

/// Like [`check_reserved`], for a selector service.
pub(super) fn check_selector_service(
    spec: &SelectorServiceSpec,
    state: &State,
) -> Result<(), AdmissionError> {
    let ports = spec.ports.iter().enumerate();
    let taken = ports.filter_map(|(index, port)| {
        let field = || format!("Ports[{index}].Published");
        reserved(field, port.published?, port.protocol, state)
    });
    require_none("selector service", taken.collect())
}

/// Returns the problem of a field that publishes a reserved port.
fn reserved(
    field: impl FnOnce() -> String,
    number: u16,
    protocol: Protocol,
    state: &State,
) -> Option<Problem> {
    let purpose = state.reserved_port(protocol, number)?;
    Some(Problem {
        field: field(),
        got: format!("{number}/{protocol}"),
        allowed: format!("the nodes reserve this port for {purpose}"),
        fix: "publish a different port".to_owned(),
    })
}
