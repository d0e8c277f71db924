//! The named ports and host ports of a pod's containers.

use std::net::IpAddr;

use serde_json::Value;
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::{NamedPort, PortExtension};
use swarmr_spec::parse::PortRequest;
use swarmr_spec::service::{EndpointMode, PortConfig, PublishMode};

use super::Pod;
use crate::json::{all_containers, items, port, protocol, text};

/// Returns a container's named ports. If several containers use a name, Services get the port of the
/// first, as in Kubernetes.
pub(super) fn named(pod: &Value, container: &Value) -> Vec<NamedPort> {
    let all = items(&pod["containers"])
        .iter()
        .chain(items(&pod["initContainers"]));
    let earlier = all.take_while(|it| it["name"] != container["name"]);
    let earlier = earlier.flat_map(|it| items(&it["ports"]));
    let is_first = |it: &&Value| {
        !text(&it["name"]).is_empty() && !earlier.clone().any(|other| other["name"] == it["name"])
    };
    let ports = items(&container["ports"]).iter().filter(is_first);
    let convert = |it: &Value| NamedPort {
        name: text(&it["name"]).to_owned(),
        port: port(&it["containerPort"]),
        protocol: protocol(it),
        ..NamedPort::default()
    };
    ports.map(convert).collect()
}

/// Publishes the host ports. On the host network, that only keeps two pods with one port apart.
pub(super) fn publish(pod: &Pod<'_>, spec: &mut ServiceSpec) {
    spec.endpoint_spec.get_or_insert_default().mode = Some(EndpointMode::Dnsrr);
    for declared in all_containers(pod.spec).flat_map(|it| items(&it["ports"])) {
        let target_port = port(&declared["containerPort"]);
        let config = PortConfig {
            name: String::new(),
            protocol: protocol(declared),
            target_port,
            published_port: if pod.is_on_host_network() {
                target_port
            } else {
                port(&declared["hostPort"])
            },
            publish_mode: PublishMode::Host,
        };
        let address = text(&declared["hostIP"]).parse::<IpAddr>().ok();
        let address = address.filter(|it| !it.is_unspecified());
        if config.published_port == 0 || (address.is_none() && spec.ports().contains(&config)) {
            continue;
        }
        spec.publish(&PortRequest {
            extension: PortExtension {
                host_ips: Vec::from_iter(address),
                ..PortExtension::about(&config)
            },
            port: config,
        });
    }
}
