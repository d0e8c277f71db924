//! The index of the ports that selector services publish.

use imbl::{OrdMap, OrdSet};
use swarmr_spec::NetworkId;
use swarmr_spec::service::Protocol;

use crate::State;
use crate::objects::selector::SelectorService;

/// Derived from the table of selector services, and never stored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct SelectorIndex {
    /// Each published port with the name of its selector service.
    ports: OrdMap<(Protocol, u16), String>,
    /// Each network with the selector services whose published ports or routes lead into it.
    meshed: OrdSet<(NetworkId, String)>,
}

impl SelectorIndex {
    pub(crate) fn add(&mut self, selector: &SelectorService) {
        for port in selector.published_ports() {
            self.ports.insert(port, selector.name().to_owned());
        }
        if selector.published_ports().next().is_some() || !selector.spec.routes.is_empty() {
            self.meshed
                .insert((selector.network, selector.name().to_owned()));
        }
    }

    pub(crate) fn remove(&mut self, selector: &SelectorService) {
        for port in selector.published_ports() {
            self.ports.remove(&port);
        }
        self.meshed
            .remove(&(selector.network, selector.name().to_owned()));
    }

    /// Returns the name of the selector service that publishes a port.
    pub(crate) fn publisher(&self, protocol: Protocol, port: u16) -> Option<&str> {
        self.ports.get(&(protocol, port)).map(String::as_str)
    }

    /// Returns the networks into which published ports or routes lead, possibly with duplicates.
    pub(crate) fn meshed_networks(&self) -> impl Iterator<Item = NetworkId> {
        self.meshed.iter().map(|it| it.0)
    }

    pub(crate) fn is_meshed(&self, network: NetworkId) -> bool {
        let first = self.meshed.get_next(&(network, String::new()));
        first.is_some_and(|it| it.0 == network)
    }
}

impl State {
    pub(crate) fn rebuild_selector_index(&mut self) {
        self.selector_index = SelectorIndex::default();
        for selector in self.selector_services.values() {
            self.selector_index.add(selector);
        }
    }
}
