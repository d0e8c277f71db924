//! Ports that are reserved for the nodes.

use swarmr_spec::ServiceSpec;
use swarmr_spec::network::TUNNEL_PORT;
use swarmr_spec::service::{PortConfig, Protocol};
use swarmr_spec::validate::Problem;
use swarmr_state::State;

use super::{AdmissionError, require_none};

/// Rejects a service that publishes a reserved port, because its tasks would receive the traffic
/// between nodes.
pub fn check_reserved(spec: &ServiceSpec, state: &State) -> Result<(), AdmissionError> {
    let ports = spec.ports().iter().enumerate();
    let taken = ports.filter_map(|(place, port)| {
        let purpose = purpose(port, state)?;
        Some(Problem {
            field: format!("EndpointSpec.Ports[{place}].PublishedPort"),
            got: format!("{}/{}", port.published_port, port.protocol),
            allowed: format!("the nodes reserve this port for {purpose}"),
            fix: "publish a different port".to_owned(),
        })
    });
    let problems: Vec<Problem> = taken.collect();
    require_none("service", problems)
}

/// Returns what the nodes use a port for, or `None` if it is not reserved.
fn purpose(port: &PortConfig, state: &State) -> Option<&'static str> {
    let cluster = state.cluster()?;
    let number = Some(port.published_port).filter(|number| *number != 0)?;
    let is_dialled = || {
        state
            .nodes()
            .any(|node| port_of(&node.addr) == Some(number))
    };
    match port.protocol {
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
