//! Selector services.

use std::net::Ipv4Addr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::service::Protocol;
use swarmr_spec::{NetworkId, ServiceId};

use super::meta::Meta;
use super::task::Task;
use crate::State;

/// A stable name and address for the tasks with certain labels, identified by its name.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SelectorService {
    pub meta: Meta,
    pub spec: SelectorServiceSpec,
    /// The overlay that the spec names.
    pub network: NetworkId,
    /// Its virtual IP. `None` if it is headless.
    pub address: Option<Ipv4Addr>,
    /// The allocated published port for each of the spec's ports.
    pub published: Vec<Option<u16>>,
}

/// Returns the ID that represents a selector service in routes, and in the proxies' statistics.
pub fn route_id(name: &str) -> ServiceId {
    let digest = Sha256::digest(name);
    let bits = digest
        .iter()
        .take(16)
        .fold(0, |bits, byte| bits << 8 | u128::from(*byte));
    ServiceId::from_bits(bits)
}

impl SelectorService {
    pub fn name(&self) -> &str {
        &self.spec.name
    }

    pub fn route_id(&self) -> ServiceId {
        route_id(self.name())
    }

    /// Returns the ports that it holds on every node.
    pub fn published_ports(&self) -> impl Iterator<Item = (Protocol, u16)> {
        let ports = self.spec.ports.iter().zip(&self.published);
        ports.filter_map(|(port, published)| Some((port.protocol, (*published)?)))
    }
}

impl State {
    pub fn selector_service(&self, name: &str) -> Option<&Arc<SelectorService>> {
        self.selector_services.get(name)
    }

    /// Returns all selector services, ordered by name.
    pub fn selector_services(&self) -> impl ExactSizeIterator<Item = &Arc<SelectorService>> {
        self.selector_services.values()
    }

    /// Returns whether a selector service sends connections to a task before it is ready.
    pub fn is_published_before_ready(&self, task: &Task) -> bool {
        self.selectors_that_may_select_task(task)
            .any(|it| it.spec.publish_not_ready && self.selects(&it.spec.selector, task))
    }
}
