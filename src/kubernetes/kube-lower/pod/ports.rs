//! The named ports and host ports of a pod's containers.

use std::net::IpAddr;

use swarmr_kube_model::k8s;
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::{NamedPort, PortExtension};
use swarmr_spec::parse::PortRequest;
use swarmr_spec::service::{EndpointMode, PortConfig, PublishMode};

use super::Pod;
use crate::json::{port, protocol};

/// Returns a container's named ports. If several containers use a name, Services get the port of the
/// first, as in Kubernetes.
pub(super) fn named(pod: k8s::PodSpec<'_>, container: k8s::Container<'_>) -> Vec<NamedPort> {
    let all = pod.containers().chain(pod.init_containers());
    let earlier = all.take_while(|it| it.name() != container.name());
    let earlier = earlier.flat_map(|it| it.ports());
    let is_first = |it: &k8s::ContainerPort<'_>| {
        !it.name().is_empty() && !earlier.clone().any(|other| other.name() == it.name())
    };
    let ports = container.ports().filter(is_first);
    let convert = |it: k8s::ContainerPort<'_>| NamedPort {
        name: it.name().to_owned(),
        port: port(it.container_port()),
        protocol: protocol(it.protocol()),
        ..NamedPort::default()
    };
    ports.map(convert).collect()
}

/// Publishes the host ports. On the host network, that only keeps two pods with one port apart.
pub(super) fn publish(pod: &Pod<'_>, spec: &mut ServiceSpec) {
    spec.endpoint_spec.get_or_insert_default().mode = Some(EndpointMode::Dnsrr);
    for declared in pod.spec.all_containers().flat_map(|it| it.ports()) {
        let target_port = port(declared.container_port());
        let config = PortConfig {
            name: String::new(),
            protocol: protocol(declared.protocol()),
            target_port,
            published_port: if pod.is_on_host_network() {
                target_port
            } else {
                port(declared.host_port())
            },
            publish_mode: PublishMode::Host,
        };
        let address = declared.host_ip().parse::<IpAddr>().ok();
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
