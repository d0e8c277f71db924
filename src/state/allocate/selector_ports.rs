//! Allocation of the ports that selector services publish.

use std::collections::BTreeSet;

use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::service::Protocol;

use super::ports::DYNAMIC_PORTS;
use crate::State;
use crate::objects::rejected::Rejected;
use crate::objects::selector::SelectorService;

impl State {
    /// Returns the published port for each port of `spec`. A port that asks for any number keeps the
    /// one that it has in `former`.
    pub(crate) fn allocate_selector_ports(
        &self,
        spec: &SelectorServiceSpec,
        previous: Option<&SelectorService>,
    ) -> Result<Vec<Option<u16>>, Rejected> {
        let name = spec.name.as_str();
        let held: BTreeSet<_> = previous
            .iter()
            .flat_map(|it| it.published_ports())
            .collect();
        // What it already holds is accepted, so that a conflict that an automatic rollback left does
        // not block a change of the selector.
        let user = |protocol, number| {
            if held.contains(&(protocol, number)) {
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
            let had = previous
                .iter()
                .flat_map(|it| it.spec.ports.iter().zip(&it.published));
            let had = had.filter(|(it, _)| (it.protocol, it.port) == (port.protocol, port.port));
            let mut candidates = had.filter_map(|(_, number)| *number).chain(DYNAMIC_PORTS);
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
        let mut services = self.service_index.publishers(protocol, port);
        let service = services.find_map(|id| self.service(id));
        (service.map(|it| format!("service {}", it.name())))
            .or_else(|| self.selector_publishing(protocol, port))
            .or_else(|| is_proxy.then(|| "the proxy, which serves the routes".to_owned()))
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
