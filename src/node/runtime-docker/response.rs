//! Requests a route from a container, inside its network namespace.

use std::net::{Ipv4Addr, SocketAddr};

use swarmr_io::pipe::Pipe;
use swarmr_io::probe::http;
use swarmr_protocol::release::{RESPONSE_TIMEOUT, RouteRequest};
use swarmr_state::objects::task::ContainerStatus;

use crate::probe::open_network_namespace;

pub(crate) async fn status(
    container: &ContainerStatus,
    request: &RouteRequest,
) -> Result<u16, String> {
    let location = http::Location {
        address: SocketAddr::from((Ipv4Addr::LOCALHOST, request.port)),
        tls: request.tls,
        path: request.path.clone(),
    };
    let connect = |port: u16| async move {
        let network = open_network_namespace(container)?;
        let stream = network.connect(port, RESPONSE_TIMEOUT).await;
        stream
            .map(|stream| Box::new(stream) as Pipe)
            .map_err(|error| format!("cannot connect to port {port}: {}", error.kind()))
    };
    let status = http::status(location, &request.headers, connect).await?;
    Ok(status.as_u16())
}
