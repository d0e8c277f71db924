//! Passes the virtual IPs of a service that a release removes to the one that has its DNS alias now.
//! Clients such as nginx resolve a name only once, and would otherwise lose a renamed backend.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use swarmr_spec::NetworkId;

use crate::objects::network::Holder;
use crate::objects::service::Endpoint;
use crate::{Service, State};

/// Without a limit, a service that is renamed in every release would use up its network.
const INHERITED_MAX: usize = 16;

impl State {
    /// Passes on the virtual IPs of those `previous` services that no longer exist.
    pub(crate) fn inherit_addresses<'a>(
        &mut self,
        index: u64,
        previous: impl IntoIterator<Item = &'a Arc<Service>>,
    ) {
        for old in previous {
            if self.service(old.id).is_some() {
                continue;
            }
            let Some(stack) = old.spec.stack() else {
                continue;
            };
            for (network, address) in old.endpoint.all_addresses() {
                self.pass_on(index, stack, (network, address), &aliases_on(network, old));
            }
        }
    }

    /// Passes on the virtual IPs of services that earlier releases have removed. A user who forgot the
    /// alias in a rename adds it afterwards.
    pub(crate) fn inherit_released_addresses(&mut self, index: u64, stack: &str) {
        let prefix = format!("{stack}_");
        let networks: BTreeSet<NetworkId> = self
            .stack_services(stack)
            .flat_map(|service| service.endpoint.virtual_addresses.keys().copied())
            .collect();
        for id in networks {
            let Some(network) = self.network(id).cloned() else {
                continue;
            };
            for (offset, name) in &network.former_services {
                if let Some(alias) = name.strip_prefix(&prefix)
                    && self.service_named(name).is_none()
                    && let Some(address) = network.subnet.host(*offset)
                {
                    let aliases = [alias.to_ascii_lowercase()].into();
                    self.pass_on(index, stack, (id, address), &aliases);
                }
            }
        }
    }

    fn pass_on(
        &mut self,
        index: u64,
        stack: &str,
        (network, address): (NetworkId, Ipv4Addr),
        aliases: &BTreeSet<String>,
    ) {
        if let Some(offset) = self.free_offset(network, address)
            && let Some(mut successor) = self.successor_on(network, stack, aliases).cloned()
        {
            let holder = Holder::Service(successor.id);
            self.change_network(network, |network| network.allocate_at(offset, holder));
            successor
                .endpoint
                .inherited_addresses
                .push((network, address));
            self.prune_inherited_addresses(&mut successor.endpoint);
            self.put_service(index, successor);
        }
    }

    fn free_offset(&self, id: NetworkId, address: Ipv4Addr) -> Option<u32> {
        let network = self.network(id)?;
        network
            .subnet
            .offset(address)
            .filter(|offset| !network.held.contains_key(offset))
    }

    /// Returns the stack's newest service that has a virtual IP and one of `aliases`.
    fn successor_on<'a>(
        &'a self,
        network: NetworkId,
        stack: &'a str,
        aliases: &BTreeSet<String>,
    ) -> Option<&'a Service> {
        self.stack_services(stack)
            .filter(|service| service.endpoint.virtual_addresses.contains_key(&network))
            .filter(|service| !self.runs_once(service) && !service.spec.mode.is_job())
            .filter(|service| !aliases_on(network, service).is_disjoint(aliases))
            .max_by_key(|service| (service.meta.created_at, service.id))
            .map(|service| &**service)
    }

    /// Releases the inherited addresses on networks where the service has no virtual IP, and the oldest
    /// ones beyond the limit.
    pub(super) fn prune_inherited_addresses(&mut self, endpoint: &mut Endpoint) {
        let own = &endpoint.virtual_addresses;
        let inherited = &mut endpoint.inherited_addresses;
        self.release_inherited(inherited.extract_if(.., |(network, _)| !own.contains_key(network)));
        let excess = inherited.len().saturating_sub(INHERITED_MAX);
        self.release_inherited(inherited.drain(..excess));
    }

    pub(crate) fn release_inherited(
        &mut self,
        addresses: impl Iterator<Item = (NetworkId, Ipv4Addr)>,
    ) {
        for (id, address) in addresses {
            self.change_network(id, |network| network.release(address));
        }
    }
}

fn aliases_on(network: NetworkId, service: &Service) -> BTreeSet<String> {
    let target = network.to_string();
    service
        .spec
        .networks()
        .iter()
        .filter(|attachment| attachment.target == target)
        .flat_map(|attachment| &attachment.aliases)
        .map(|alias| alias.to_ascii_lowercase())
        .collect()
}
