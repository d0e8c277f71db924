//! Ports that are reserved for the nodes.

use swarmr_spec::ServiceSpec;
use swarmr_spec::network::TUNNEL_PORT;
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::service::Protocol;
use swarmr_spec::validate::Problem;
use swarmr_state::State;

use super::{AdmissionError, require_none};

/// Rejects a service that publishes a reserved port, because its tasks would receive the traffic
/// between nodes.
pub fn check_reserved(spec: &ServiceSpec, state: &State) -> Result<(), AdmissionError> {
    let ports = spec.ports().iter().enumerate();
    let taken = ports.filter_map(|(place, port)| {
        let field = || format!("EndpointSpec.Ports[{place}].PublishedPort");
        reserved(field, (port.published_port, port.protocol), state)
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
    let taken = ports.filter_map(|(place, port)| {
        let field = || format!("Ports[{place}].Published");
        reserved(field, (port.published?, port.protocol), state)
    });
    require_none("selector service", taken.collect())
}

/// Returns the problem of a field that publishes a reserved port.
fn reserved(
    field: impl FnOnce() -> String,
    (number, protocol): (u16, Protocol),
    state: &State,
) -> Option<Problem> {
    let purpose = purpose(number, protocol, state)?;
    Some(Problem {
        field: field(),
        got: format!("{number}/{protocol}"),
        allowed: format!("the nodes reserve this port for {purpose}"),
        fix: "publish a different port".to_owned(),
    })
}

/// Returns what the nodes use a port for, or `None` if it is not reserved.
fn purpose(number: u16, protocol: Protocol, state: &State) -> Option<&'static str> {
    let cluster = state.cluster()?;
    let number = Some(number).filter(|number| *number != 0)?;
    let is_dialled = || {
        state
            .nodes()
            .any(|node| port_of(&node.addr) == Some(number))
    };
    match protocol {
        Protocol::Udp if number == cluster.data_path_port => Some("unencrypted overlay networks"),
        Protocol::Udp if number == TUNNEL_PORT => Some("encrypted overlay networks"),
        Protocol::Udp if is_dialled() => Some("control traffic between nodes"),
        Protocol::Tcp => {
            let remote = cluster.spec.remote_api()?;
            (remote.port == number).then_some("remote API clients")
        }
        Protocol::Udp | Protocol::Sctp => None,
    }
}

/// Returns the port of `HOST:PORT`.
fn port_of(addr: &str) -> Option<u16> {
    addr.rsplit_once(':')?.1.parse().ok()
}
