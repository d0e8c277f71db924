//! Prints the addresses of a deployed project, which its Compose files alone do not show.

use std::net::SocketAddr;

use swarmr_client::api;
use swarmr_client::deploy::stack_services;
use swarmr_spec::service::Protocol;

use crate::connect::context::Context;
use crate::output::word;

/// Prints the published ports, those of web servers as URLs.
pub(super) async fn print_ports(context: &Context, stack: &str) {
    let services = stack_services(&context.client, stack)
        .await
        .unwrap_or_default();
    let nodes = context.call(api::nodes::list()).await.unwrap_or_default();
    let node = nodes
        .iter()
        .find(|node| word(&node.status.state) == "ready");
    for service in &services {
        for port in service
            .endpoint
            .ports
            .iter()
            .filter(|port| port.published_port != 0)
        {
            let written = service
                .spec
                .ports()
                .iter()
                .find(|written| written.target_port == port.target_port);
            let bound = written.and_then(|written| service.spec.host_ips(written).first().copied());
            let node = node.filter(|_| nodes.len() == 1 || word(&port.publish_mode) != "host");
            let address = bound
                .filter(|address| !address.is_unspecified())
                .or_else(|| node?.status.addr.parse().ok());
            let address = match address {
                Some(address) => SocketAddr::new(address, port.published_port).to_string(),
                None => format!("NODE:{}", port.published_port),
            };
            let scheme = match (port.protocol, port.target_port) {
                (Protocol::Tcp, 80 | 3000 | 5000 | 8000 | 8080) => "http".to_owned(),
                (Protocol::Tcp, 443 | 8443) => "https".to_owned(),
                (protocol, _) => protocol.to_string(),
            };
            context.say(&format!("{}: {scheme}://{address}", service.spec.name));
        }
    }
}
