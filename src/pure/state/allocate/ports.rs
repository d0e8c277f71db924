//! Allocation of published ports.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::network::TUNNEL_PORT;
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::service::{PortConfig, Protocol, PublishMode};
use swarmr_spec::{ServiceId, ServiceSpec};

use crate::State;
use crate::objects::rejected::Rejected;
use crate::objects::selector::SelectorService;

/// The range for services that request any free port, the same as Docker's.
pub(super) const DYNAMIC_PORTS: std::ops::RangeInclusive<u16> = 30_000..=32_767;

impl State {
    pub(super) fn allocate_ports(
        &self,
        service: ServiceId,
        spec: &ServiceSpec,
        previous: &[PortConfig],
    ) -> Result<Vec<PortConfig>, Rejected> {
        self.check_port_conflicts(service, spec)?;
        // The ports of this spec that are fixed or have been allocated, and those of the proxy.
        let mut own: BTreeSet<(Protocol, u16)> = fixed_ports(spec)
            .map(|port| (port.protocol, port.published_port))
            .collect();
        let proxy = self.proxy_ports(service, spec).into_iter();
        let proxy = proxy.chain(self.ready_port());
        own.extend(proxy.map(|port| (Protocol::Tcp, port)));
        let mut ports = Vec::with_capacity(spec.ports().len());
        for port in spec.ports() {
            let mut port = port.clone();
            if port.published_port == 0 && port.publish_mode == PublishMode::Ingress {
                let is_free = |number: u16| {
                    let mut publishers = self.service_index.publishers(port.protocol, number);
                    !own.contains(&(port.protocol, number))
                        && publishers.all(|id| id == service)
                        && self
                            .selector_index
                            .publisher(port.protocol, number)
                            .is_none()
                };
                port.published_port = previous
                    .iter()
                    .find(|previous_port| {
                        previous_port.target_port == port.target_port
                            && previous_port.protocol == port.protocol
                            && previous_port.publish_mode == port.publish_mode
                            && is_free(previous_port.published_port)
                    })
                    .map(|previous_port| previous_port.published_port)
                    .or_else(|| DYNAMIC_PORTS.into_iter().find(|number| is_free(*number)))
                    .ok_or_else(|| Rejected::PortsExhausted {
                        protocol: port.protocol.to_string(),
                    })?;
                own.insert((port.protocol, port.published_port));
            }
            ports.push(port);
        }
        Ok(ports)
    }

    /// Rejects a spec that publishes another service's port at the same address, unless both are in
    /// host mode. The conflict with the lowest service ID is reported, as in earlier releases,
    /// because the rejection is hashed into the audit log.
    fn check_port_conflicts(&self, service: ServiceId, spec: &ServiceSpec) -> Result<(), Rejected> {
        let mut desired: BTreeMap<(Protocol, u16), Vec<&PortConfig>> = BTreeMap::new();
        for port in fixed_ports(spec) {
            let key = (port.protocol, port.published_port);
            if let Some(by) = self.selector_publishing(key.0, key.1) {
                return Err(port_in_use(key.0, key.1, &by));
            }
            desired.entry(key).or_default().push(port);
        }
        let others: BTreeSet<ServiceId> = desired
            .keys()
            .flat_map(|(protocol, number)| self.service_index.publishers(*protocol, *number))
            .filter(|id| *id != service)
            .collect();
        // A renamed service shares ports with its predecessor, which must not block changes to either.
        let is_held = |desired: &PortConfig| {
            self.service(service).is_some_and(|stored| {
                stored.endpoint.ports.iter().any(|held| {
                    held.publish_mode == desired.publish_mode
                        && stored.spec.bindings(held) == spec.bindings(desired)
                })
            })
        };
        for other in others.iter().filter_map(|id| self.services.get(id)) {
            let is_same_stack = spec.stack().is_some() && spec.stack() == other.spec.stack();
            for port in &other.endpoint.ports {
                let same = desired.get(&(port.protocol, port.published_port));
                let conflict = same.into_iter().flatten().find_map(|desired| {
                    let meshed = desired.publish_mode == PublishMode::Ingress
                        || port.publish_mode == PublishMode::Ingress;
                    if is_same_stack && is_held(desired) {
                        return None;
                    }
                    let theirs = meshed.then(|| other.spec.bindings(port))?;
                    let mut ours = spec.bindings(desired).into_iter();
                    ours.find(|ours| theirs.iter().any(|theirs| theirs.overlaps(ours)))
                });
                if let Some(port) = conflict {
                    return Err(Rejected::PortTaken {
                        port: port.to_string(),
                        by: other.name().to_owned(),
                    });
                }
            }
        }
        Ok(())
    }
}

/// Returns the ports for which a spec names the published number.
fn fixed_ports(spec: &ServiceSpec) -> impl Iterator<Item = &PortConfig> {
    spec.ports().iter().filter(|port| port.published_port != 0)
}

impl State {
    /// Returns what the nodes use a port for, or `None` if it is not reserved.
    pub fn reserved_port(&self, protocol: Protocol, port: u16) -> Option<&'static str> {
        let cluster = self.cluster().filter(|_| port != 0)?;
        let port_of = |addr: &str| addr.rsplit_once(':')?.1.parse().ok();
        let is_dialled = || self.nodes().any(|node| port_of(&node.addr) == Some(port));
        let remote = cluster.spec.remote_api();
        let kubernetes = cluster.spec.kubernetes_api();
        match protocol {
            Protocol::Udp if port == cluster.data_path_port => Some("unencrypted overlay networks"),
            Protocol::Udp if port == TUNNEL_PORT => Some("encrypted overlay networks"),
            Protocol::Udp if is_dialled() => Some("control traffic between nodes"),
            Protocol::Tcp if remote.is_some_and(|it| it.port == port) => Some("remote API clients"),
            Protocol::Tcp if kubernetes.is_some_and(|it| it.port == port) => {
                Some("the Kubernetes API")
            }
            Protocol::Tcp if self.ready_port() == Some(port) => Some("the readiness endpoint"),
            Protocol::Tcp | Protocol::Udp | Protocol::Sctp => None,
        }
    }
}

impl State {
    /// Returns the published port for each port of `spec`. A port that asks for any number keeps the
    /// one that it has in `previous`.
    pub(crate) fn allocate_selector_ports(
        &self,
        spec: &SelectorServiceSpec,
        previous: Option<&SelectorService>,
    ) -> Result<Vec<Option<u16>>, Rejected> {
        let name = spec.name.as_str();
        let allocated: BTreeSet<_> = previous
            .iter()
            .flat_map(|it| it.published_ports())
            .collect();
        // What it already holds is accepted, so that a conflict that an automatic rollback left does
        // not block a change of the selector.
        let user = |protocol, number| {
            if allocated.contains(&(protocol, number)) {
                None
            } else {
                self.port_user(protocol, number)
            }
        };
        let mut own = BTreeSet::new();
        for port in &spec.ports {
            let Some(number) = port.published.filter(|it| *it != 0) else {
                continue;
            };
            let by = if own.insert((port.protocol, number)) {
                user(port.protocol, number)
            } else {
                Some(format!("another port of selector service {name}"))
            };
            if let Some(by) = by {
                return Err(port_in_use(port.protocol, number, &by));
            }
        }
        let mut published = Vec::with_capacity(spec.ports.len());
        for port in &spec.ports {
            if port.published != Some(0) {
                published.push(port.published);
                continue;
            }
            let previous_port = previous
                .iter()
                .flat_map(|it| it.spec.ports.iter().zip(&it.published));
            let previous_port = previous_port
                .filter(|(it, _)| (it.protocol, it.port) == (port.protocol, port.port));
            let mut candidates = previous_port
                .filter_map(|(_, number)| *number)
                .chain(DYNAMIC_PORTS);
            let number = candidates
                .find(|it| {
                    !own.contains(&(port.protocol, *it)) && user(port.protocol, *it).is_none()
                })
                .ok_or_else(|| Rejected::PortsExhausted {
                    protocol: port.protocol.to_string(),
                })?;
            own.insert((port.protocol, number));
            published.push(Some(number));
        }
        Ok(published)
    }

    /// Describes the service, the selector service or the proxy that holds a port.
    pub fn port_user(&self, protocol: Protocol, port: u16) -> Option<String> {
        let is_proxy = protocol == Protocol::Tcp && self.held_proxy_ports().contains(&port);
        let is_ready_port = protocol == Protocol::Tcp && self.ready_port() == Some(port);
        let mut services = self.service_index.publishers(protocol, port);
        let service = services.find_map(|id| self.service(id));
        (service.map(|it| format!("service {}", it.name())))
            .or_else(|| self.selector_publishing(protocol, port))
            .or_else(|| is_proxy.then(|| "the proxy, which serves the routes".to_owned()))
            .or_else(|| is_ready_port.then(|| "the readiness endpoint".to_owned()))
    }

    /// Like [`Self::port_user`], but only for selector services.
    pub(super) fn selector_publishing(&self, protocol: Protocol, port: u16) -> Option<String> {
        let name = self.selector_index.publisher(protocol, port)?;
        Some(format!("selector service {name}"))
    }
}

pub(super) fn port_in_use(protocol: Protocol, port: u16, by: &str) -> Rejected {
    Rejected::Conflict {
        problem: format!(
            "port {port}/{protocol} is already in use by {by}; choose another published port"
        ),
    }
}
