//! The routing mesh ports in an assignment.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::extension::{PortBinding, ProxyProtocol};
use swarmr_spec::nullable::is_default;
use swarmr_spec::service::{PortConfig, Protocol};
use swarmr_spec::{NetworkId, ServiceId, ServiceSpec};

use super::offers::{Rank, in_mesh, scope};
use crate::State;
use crate::objects::release_progress::contend_for_host_port;
use crate::objects::service::Service;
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

struct Offer {
    port: PublishedPort,
    bindings: Vec<PortBinding>,
    rank: Rank,
}

impl State {
    pub fn published_ports(&self) -> Vec<PublishedPort> {
        let table = self.port_table(self.services().map(Arc::as_ref));
        table.into_values().flatten().collect()
    }

    /// Returns the ports for which `services` have the best offers. They must include all that are in transition
    /// with one of them.
    pub(super) fn port_table<'a>(
        &self,
        services: impl Iterator<Item = &'a Service>,
    ) -> BTreeMap<ServiceId, Vec<PublishedPort>> {
        let offers = Vec::from_iter(services.flat_map(|it| self.port_offers(it)));
        let mut by_number: BTreeMap<(Protocol, u16), Vec<&Offer>> = BTreeMap::new();
        for offer in &offers {
            by_number
                .entry((offer.port.protocol, offer.port.published))
                .or_default()
                .push(offer);
        }
        let mut table: BTreeMap<ServiceId, Vec<PublishedPort>> = BTreeMap::new();
        for Offer {
            port,
            bindings,
            rank,
        } in &offers
        {
            let overlaps = |theirs: &PortBinding| bindings.iter().any(|ours| ours.overlaps(theirs));
            let mut rivals = by_number
                .get(&(port.protocol, port.published))
                .into_iter()
                .flatten();
            if !rivals.any(|it| {
                it.port.service != port.service
                    && it.rank > *rank
                    && it.bindings.iter().any(overlaps)
            }) {
                table.entry(port.service).or_default().push(port.clone());
            }
        }
        table
    }

    pub(crate) fn publishers_of(&self, protocol: Protocol, port: u16) -> Vec<&Service> {
        let ids = self.service_index.publishers(protocol, port);
        ids.filter_map(|id| Some(&**self.service(id)?)).collect()
    }

    /// Returns the ports that a service's outdated tasks have and a release has moved, each with the tasks' spec
    /// and the services that publish it now.
    pub(crate) fn given_up_ports<'a>(
        &self,
        service: &'a Service,
    ) -> Vec<(&'a ServiceSpec, &'a PortConfig, Vec<&Service>)> {
        let mut given_up = BTreeMap::new();
        let has_releases = service
            .spec
            .stack()
            .is_some_and(|it| self.stack_history(it).is_some());
        for spec in self
            .outdated_specs(service)
            .into_values()
            .filter(|_| has_releases)
        {
            for port in in_mesh(spec.ports()) {
                let takers = self.publishers_of(port.protocol, port.published_port);
                let can_take = |it: &&Service| {
                    it.id != service.id
                        && scope(it) == scope(service)
                        && !contend_for_host_port(spec, &it.spec)
                };
                if !takers.is_empty() && takers.iter().all(can_take) {
                    given_up.insert((port.protocol, port.published_port), (spec, port, takers));
                }
            }
        }
        given_up.into_values().collect()
    }

    fn port_offers(&self, service: &Service) -> Vec<Offer> {
        let given_up = self.given_up_ports(service);
        let network = match self.mesh_network(service) {
            Some(network) => Some(self.backend_network(service, network)),
            None => (given_up.first())
                .and_then(|(spec, ..)| self.networks_of(spec).first().copied())
                .filter(|it| self.is_meshed(*it)),
        };
        let Some(network) = network else {
            return Vec::new();
        };
        let outdated = self.outdated_specs(service);
        let mut old_routes = outdated.values().flat_map(|spec| spec.routes());
        let has_access_rules = old_routes.any(|it| it.is_protected())
            || outdated.values().any(|spec| restricts_addresses(spec));
        let has_ipv6 = self.network(network).is_some_and(|it| it.subnet6.is_some());
        let tasks = self
            .tasks_of(service.id)
            .filter(|task| self.takes_connections(task));
        let tasks: Vec<(&Task, Ipv4Addr)> = tasks
            .filter_map(|task| {
                Some((
                    &**task,
                    task.attachments
                        .iter()
                        .find(|it| it.network == network)?
                        .address,
                ))
            })
            .collect();
        let declared = in_mesh(&service.endpoint.ports).map(|port| (&*service.spec, port, true));
        let mut offers = Vec::new();
        for (spec, port, is_declared) in
            declared.chain(given_up.iter().map(|it| (it.0, it.1, false)))
        {
            let own_target = |task: &Task| match outdated.get(&task.spec_version) {
                Some(old) => port_in(old, port).map(|it| it.target_port),
                None => is_declared.then_some(port.target_port),
            };
            let offering = tasks
                .iter()
                .filter(|(task, _)| own_target(task).is_some())
                .count() as u64;
            // A port that no task offers yet is tried on the old ones, unless that gets around their access rules.
            let is_tried = is_declared && offering == 0 && !has_access_rules;
            let fallback = is_tried.then_some(port.target_port);
            // An old task is reached only at its own addresses, which the port keeps until a new task serves.
            let wanted = spec.host_ips(port);
            let own_ips = |task: &Task| {
                let old = outdated.get(&task.spec_version);
                old.and_then(|old| Some(old.host_ips(port_in(old, port)?)))
                    .unwrap_or(wanted)
            };
            let ready = tasks.iter().map(|it| it.0);
            let ready = ready.filter(|&task| task.is_serving() && own_target(task).is_some());
            let host_ips = addresses_in_effect(wanted, &Vec::from_iter(ready.map(own_ips)));
            let serving = tasks.iter().filter_map(|&(task, address)| {
                let target = own_target(task).or(fallback)?;
                let listens =
                    task.is_serving() || task.open_ports().contains(&(port.protocol, target));
                (listens && includes(own_ips(task), host_ips)).then_some((task, address, target))
            });
            // All backends share one target, so the old one stays until a task serves the new one.
            let target = (serving.clone().map(|it| it.2))
                .min_by_key(|it| *it != port.target_port)
                .unwrap_or(port.target_port);
            let serving = Vec::from_iter(serving.filter(|it| it.2 == target));
            let ipv6 = serving
                .iter()
                .filter(|it| has_ipv6 && takes_ipv6(it.0, port.protocol));
            let extension = spec.port_extension(port);
            offers.push(Offer {
                rank: self.rank_offer(
                    service,
                    is_declared,
                    offering.min(serving.len() as u64),
                    service.wakes(),
                ),
                bindings: spec.bindings(port),
                port: PublishedPort {
                    service: service.id,
                    service_name: service.name().to_owned(),
                    protocol: port.protocol,
                    published: port.published_port,
                    target,
                    host_ips: host_ips.to_vec(),
                    proxy_protocol: extension.and_then(|it| it.proxy_protocol),
                    network,
                    masquerade: self.needs_masquerade(spec, network, port.protocol),
                    backends: serving.iter().map(|it| it.1).collect(),
                    backends6: ipv6.map(|it| it.1).collect(),
                },
            });
        }
        offers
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

/// Returns a published port as it is in an older spec, which may leave its number to the cluster.
fn port_in<'a>(spec: &'a ServiceSpec, port: &PortConfig) -> Option<&'a PortConfig> {
    spec.ports().iter().find(|it| {
        (it.publish_mode, it.protocol) == (port.publish_mode, port.protocol)
            && (it.published_port == port.published_port
                || (it.published_port == 0 && it.target_port == port.target_port))
    })
}

fn restricts_addresses(spec: &ServiceSpec) -> bool {
    spec.ports().iter().any(|it| !spec.host_ips(it).is_empty())
}

/// Returns the `wanted` addresses, or a part of them if the serving tasks have `offered` only that.
fn addresses_in_effect<'a>(wanted: &'a [IpAddr], offered: &[&'a [IpAddr]]) -> &'a [IpAddr] {
    if offered.iter().any(|it| includes(it, wanted)) {
        return wanted;
    }
    let part = offered.iter().copied().find(|it| includes(wanted, it));
    part.unwrap_or(wanted)
}

/// Returns whether a port at the addresses `outer` is at all of `inner`. An empty list means all addresses.
fn includes(outer: &[IpAddr], inner: &[IpAddr]) -> bool {
    let has = |ip: &IpAddr| {
        let mut outer = outer.iter();
        outer.any(|it| it == ip || (it.is_unspecified() && it.is_ipv4() == ip.is_ipv4()))
    };
    outer.is_empty() || (!inner.is_empty() && inner.iter().all(has))
}

/// Returns whether a task accepts traffic over IPv6. This is known only for TCP, and assumed
/// otherwise.
fn takes_ipv6(task: &Task, protocol: Protocol) -> bool {
    let container = task.status.container.as_ref();
    protocol != Protocol::Tcp || container.is_some_and(|it| it.takes_ipv6)
}
