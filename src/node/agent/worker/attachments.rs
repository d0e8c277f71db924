//! The networks, name servers and host ports in a container's configuration.

use swarmr_runtime::container::{ContainerNetwork, HostPort, LocalEndpoint, Networking};
use swarmr_spec::ContainerSpec;
use swarmr_spec::network::DEFAULT_BRIDGE;

use crate::network::resolver::split_name_servers;
use crate::task::config::TaskConfig;

pub(super) fn networking(config: &TaskConfig) -> Networking {
    if !config.networks.is_empty() {
        return Networking::Overlays(
            config
                .networks
                .iter()
                .map(|network| ContainerNetwork {
                    engine_name: network.engine_name.clone(),
                    address: network.address,
                    address6: network.address6,
                    internal: network.internal,
                })
                .collect(),
        );
    }
    match config.spec.networks().first().map(|n| n.target.as_str()) {
        Some("host") => Networking::Host,
        Some("none") => Networking::None,
        _ => Networking::EngineDefault,
    }
}

pub(super) fn local_endpoints(config: &TaskConfig) -> Vec<LocalEndpoint> {
    let has_other = config.network_ids().next().is_some();
    let endpoints = config.spec.networks().iter().filter_map(|named| {
        let mut networks = config.local_networks.iter();
        let (engine_name, aliases) = match networks.find(|it| it.id.to_string() == named.target) {
            Some(network) => (network.engine_name(), named.aliases.clone()),
            // The engine refuses aliases on its default bridge.
            None if named.target == DEFAULT_BRIDGE && has_other => {
                (named.target.clone(), Vec::new())
            }
            None => return None,
        };
        Some(LocalEndpoint {
            engine_name,
            aliases,
            driver_opts: named.driver_opts.clone(),
        })
    });
    endpoints.collect()
}

/// Returns the container's name servers: the node's resolver if the task is on an overlay, followed
/// by the user's servers.
pub(super) fn name_servers(config: &TaskConfig, spec: &ContainerSpec) -> Vec<String> {
    let requested = spec.dns_config.as_ref();
    let requested = requested.map_or(&[][..], |dns| &dns.nameservers);
    match config.networks.first() {
        Some(network) => {
            let rest = split_name_servers(requested).1.iter().cloned();
            std::iter::once(network.gateway.to_string())
                .chain(rest)
                .collect()
        }
        None => requested.to_vec(),
    }
}

pub(super) fn host_ports(config: &TaskConfig) -> Vec<HostPort> {
    let ports = config.host_ports.iter().map(|port| HostPort {
        port: port.clone(),
        host_ips: config.spec.host_ips(port).to_vec(),
    });
    ports.collect()
}
