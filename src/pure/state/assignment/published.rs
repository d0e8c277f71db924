//! The routing mesh ports in an assignment.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::extension::ProxyProtocol;
use swarmr_spec::nullable::is_default;
use swarmr_spec::service::{PortConfig, Protocol, PublishMode};
use swarmr_spec::{NetworkId, ServiceId, ServiceSpec};

use crate::State;
use crate::objects::service::{Rollout, Service};
use crate::objects::task::Task;

/// A port that is published on every node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishedPort {
    pub service: ServiceId,
    pub service_name: String,
    pub protocol: Protocol,
    pub published: u16,
    pub target: u16,
    /// The network through which the backends are reached.
    pub network: NetworkId,
    pub backends: Vec<Ipv4Addr>,
    /// The backends that also accept connections over IPv6.
    #[serde(default)]
    pub backends6: Vec<Ipv4Addr>,
    /// Node addresses on which the port is published. Empty means all.
    #[serde(default)]
    pub host_ips: Vec<IpAddr>,
    /// If set, nodes proxy the connections and send the client's address in a PROXY header.
    #[serde(default)]
    pub proxy_protocol: Option<ProxyProtocol>,
    /// Whether the node that receives a connection replaces the client's address with its own
    /// (SNAT). This is needed if the tasks would otherwise route their replies through another
    /// network.
    #[serde(default, skip_serializing_if = "is_default")]
    pub masquerade: bool,
}

impl State {
    pub fn published_ports(&self) -> Vec<PublishedPort> {
        let services = self.services();
        services
            .flat_map(|it| self.published_ports_of(it))
            .collect()
    }

    pub(super) fn published_ports_of(&self, service: &Service) -> Vec<PublishedPort> {
        let mut published = Vec::new();
        let Some(network) = self.mesh_network(service) else {
            return published;
        };
        let network = self.backend_network(service, network);
        let has_ipv6 = self.network(network).is_some_and(|it| it.subnet6.is_some());
        let serving = self
            .tasks_of(service.id)
            .filter(|task| task.is_serving() || !task.open_ports().is_empty())
            .filter(|task| self.is_reachable(task))
            .flat_map(|task| task.attachments.iter().map(move |it| (task, it)))
            .filter(|(_, attachment)| attachment.network == network);
        let serving: Vec<(&Arc<Task>, Ipv4Addr)> =
            serving.map(|(task, it)| (task, it.address)).collect();
        for port in &service.endpoint.ports {
            if port.publish_mode == PublishMode::Ingress && self.serves_port(service, port) {
                let target_of = |task: &Task| target_port(service, port, task);
                let serving = serving.iter().filter(|(task, _)| {
                    task.is_serving()
                        || task
                            .open_ports()
                            .contains(&(port.protocol, target_of(task)))
                });
                // All backends share one target, so the old one stays until a task serves the new one.
                let targets = serving.clone().map(|(task, _)| target_of(task));
                let target = targets
                    .min_by_key(|it| *it != port.target_port)
                    .unwrap_or(port.target_port);
                let serving = serving.filter(|(task, _)| target_of(task) == target);
                let extension = service.spec.port_extension(port);
                published.push(PublishedPort {
                    service: service.id,
                    service_name: service.name().to_owned(),
                    protocol: port.protocol,
                    published: port.published_port,
                    target,
                    host_ips: extension.map(|it| it.host_ips.clone()).unwrap_or_default(),
                    proxy_protocol: extension.and_then(|it| it.proxy_protocol),
                    network,
                    masquerade: self.needs_masquerade(&service.spec, network, port.protocol),
                    backends: serving.clone().map(|(_, address)| *address).collect(),
                    backends6: serving
                        .filter(|(task, _)| has_ipv6 && takes_ipv6(task, port.protocol))
                        .map(|(_, address)| *address)
                        .collect(),
                });
            }
        }
        published
    }

    /// Returns whether a service shares a port with another, as during a rename. Both remain if the release
    /// neither succeeds nor rolls back.
    pub(super) fn has_contested_port(&self, service: &Service) -> bool {
        let mut ports = service.endpoint.ports.iter();
        ports.any(|port| !self.port_rivals(service, port).is_empty())
    }

    fn port_rivals(&self, service: &Service, port: &PortConfig) -> Vec<&Service> {
        let overlaps = |rival: &Service, other: &PortConfig| {
            let ours = service.spec.bindings(port);
            let mut theirs = rival.spec.bindings(other).into_iter();
            other.publish_mode == PublishMode::Ingress
                && theirs.any(|theirs| ours.iter().any(|ours| ours.overlaps(&theirs)))
        };
        self.service_index
            .publishers(port.protocol, port.published_port)
            .filter(|id| *id != service.id && port.publish_mode == PublishMode::Ingress)
            .filter_map(|id| self.service(id).map(Arc::as_ref))
            .filter(|rival| {
                rival
                    .endpoint
                    .ports
                    .iter()
                    .any(|other| overlaps(rival, other))
            })
            .collect()
    }

    fn serves_port(&self, service: &Service, port: &PortConfig) -> bool {
        let precedence = |service: &Service| {
            let is_rolling = service.rollout.as_ref().is_some_and(Rollout::is_unfinished);
            self.precedence(service, !is_rolling)
        };
        let mut rivals = self.port_rivals(service, port).into_iter();
        rivals.all(|rival| precedence(rival) < precedence(service))
    }

    /// Returns whether tasks of `spec` would not reply through `network` to a client outside it.
    pub(super) fn needs_masquerade(
        &self,
        spec: &ServiceSpec,
        network: NetworkId,
        protocol: Protocol,
    ) -> bool {
        // A task's default route is on its first network that is not internal.
        let has_other_default_network = || {
            let mut networks = self.networks_of(spec).into_iter();
            let first = networks.find(|id| self.network(*id).is_some_and(|it| !it.spec.internal));
            first.is_some_and(|id| id != network)
        };
        // A UDP socket replies from the address of the interface that has the route to the client,
        // which may differ from the address that received the request.
        spec.combines_default_bridge()
            || self.local_networks_of(spec).next().is_some()
            || (protocol == Protocol::Udp && has_other_default_network())
    }
}

/// Returns the target that a published port has in the task's own spec.
fn target_port(service: &Service, port: &PortConfig, task: &Task) -> u16 {
    let key = |it: &PortConfig| (it.publish_mode, it.protocol, it.published_port);
    service
        .outgoing_spec(task.spec_version)
        .and_then(|spec| spec.ports().iter().find(|it| key(it) == key(port)))
        .map_or(port.target_port, |it| it.target_port)
}

/// Returns whether a task accepts traffic over IPv6. This is known only for TCP, and assumed
/// otherwise.
fn takes_ipv6(task: &Task, protocol: Protocol) -> bool {
    let container = task.status.container.as_ref();
    protocol != Protocol::Tcp || container.is_some_and(|it| it.takes_ipv6)
}
