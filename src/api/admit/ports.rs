//! Ports that are reserved for the nodes.

use crate::api::error::ApiError;
use crate::spec::ServiceSpec;
use crate::spec::network::TUNNEL_PORT;
use crate::spec::service::{PortConfig, Protocol};
use crate::spec::validate::Problem;
use crate::state::State;

/// Rejects a service that publishes a reserved port, because its tasks would receive the traffic
/// between nodes.
pub(in crate::api) fn leave_nodes_theirs(
    spec: &ServiceSpec,
    state: &State,
) -> Result<(), ApiError> {
    let ports = spec.ports().iter().enumerate();
    let taken = ports.filter_map(|(place, port)| {
        let purpose = purpose(port, state)?;
        Some(Problem {
            field: format!("EndpointSpec.Ports[{place}].PublishedPort"),
            got: format!("{}/{}", port.published_port, port.protocol),
            allowed: format!("the nodes of the cluster need this port themselves, for {purpose}"),
            fix: "publish another one".to_owned(),
        })
    });
    let problems: Vec<Problem> = taken.collect();
    match problems.is_empty() {
        true => Ok(()),
        false => Err(ApiError::invalid("service", problems)),
    }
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
        Protocol::Udp if number == cluster.data_path_port => Some("plain networks"),
        Protocol::Udp if number == TUNNEL_PORT => Some("encrypted networks"),
        Protocol::Udp if is_dialled() => Some("all control traffic"),
        Protocol::Tcp => {
            let remote = cluster.spec.remote_api()?;
            (remote.port == number).then_some("clients from elsewhere")
        }
        Protocol::Udp | Protocol::Sctp => None,
    }
}

/// Returns the port of `HOST:PORT`.
fn port_of(addr: &str) -> Option<u16> {
    addr.rsplit_once(':')?.1.parse().ok()
}
