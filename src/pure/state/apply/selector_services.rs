//! Creates, changes and removes selector services.

use std::net::Ipv4Addr;
use std::sync::Arc;

use swarmr_spec::namespace::QuotaResource;
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::{NetworkId, Timestamp};

use super::{Applied, not_found, written_meta};
use crate::command::Reply;
use crate::objects::network::{Holder, Network};
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::selector::SelectorService;
use crate::{Feature, State};

impl State {
    pub(super) fn write_selector_service(
        &mut self,
        index: u64,
        at: Timestamp,
        version: Option<u64>,
        mut spec: SelectorServiceSpec,
    ) -> Applied {
        let name = spec.name.as_str();
        let previous = self.selector_service(name).cloned();
        let stored = previous.as_ref().map(|it| it.meta);
        let meta = written_meta(Kind::SelectorService, name, stored, version, index, at)?;
        if previous.is_none() {
            self.check_no_selector_named(name)?;
            // A Kubernetes workload has no DNS names.
            let service = self
                .service_names
                .get(name)
                .and_then(|id| self.service(*id));
            let has_dns_name = service.is_none_or(|it| it.spec.semantics().has_dns_name);
            if has_dns_name && self.has_name_ignoring_case(name) {
                let kind = Kind::Service;
                let name = name.to_owned();
                return Err(Rejected::NameTaken { kind, name });
            }
        }
        self.check_nodes_support(Feature::SelectorServices, "selector services")?;
        let network = self.selector_network(&spec.network)?.clone();
        let previous_count = previous
            .as_ref()
            .map_or(0, |it| it.published_ports().count());
        let requested_ports = spec.ports.iter().filter(|it| it.published.is_some());
        let more = requested_ports.count().saturating_sub(previous_count);
        self.check_quota(name, QuotaResource::PublishedPorts, more)?;
        let published = self.allocate_selector_ports(&spec, previous.as_deref())?;
        if !spec.kubernetes {
            self.check_added_routes(&spec, self)?;
        }
        let address = self.allocate_selector_address(&spec, &network, previous.as_deref())?;
        spec.network = network.id.to_string();
        let selector = SelectorService {
            meta,
            spec,
            network: network.id,
            address,
            published,
        };
        self.replace_selector(index, previous.as_deref(), Some(selector));
        Ok(Reply::Written { version: index })
    }

    pub(super) fn remove_selector_service(&mut self, index: u64, name: &str) -> Applied {
        let previous = self.selector_services.remove(name);
        let previous = previous.ok_or_else(|| not_found(Kind::SelectorService, &name))?;
        self.release_selector_address(&previous);
        self.replace_selector(index, Some(&previous), None);
        Ok(Reply::Done)
    }

    /// Rejects a name that a selector service has in any case, because DNS ignores case.
    pub(super) fn check_no_selector_named(&self, name: &str) -> Result<(), Rejected> {
        let mut names = self.selector_services.keys();
        if names.any(|it| it.eq_ignore_ascii_case(name)) {
            Err(Rejected::NameTaken {
                kind: Kind::SelectorService,
                name: name.to_owned(),
            })
        } else {
            Ok(())
        }
    }

    /// Finds an overlay by its exact ID or name.
    fn selector_network(&self, text: &str) -> Result<&Arc<Network>, Rejected> {
        let id = text.parse::<NetworkId>().ok();
        let found = id.and_then(|id| self.network(id));
        let found = found.or_else(|| self.network(*self.network_names.get(text)?));
        found.ok_or_else(|| {
            let mut local = self.local_networks();
            match local.find(|it| Some(it.id) == id || it.name() == text) {
                Some(network) => Rejected::Invalid {
                    field: "Network".to_owned(),
                    problem: format!(
                        "network {} is node-local, but a selector service needs an overlay",
                        network.name()
                    ),
                },
                None => not_found(Kind::Network, &text),
            }
        })
    }

    /// Returns the virtual IP for `spec`. It stays the same while the network does, unless the spec
    /// requests another.
    fn allocate_selector_address(
        &mut self,
        spec: &SelectorServiceSpec,
        network: &Network,
        previous: Option<&SelectorService>,
    ) -> Result<Option<Ipv4Addr>, Rejected> {
        let kept = previous.filter(|it| it.network == network.id && spec.wants_vip());
        let kept = kept.and_then(|it| it.address);
        if kept.is_some() && (spec.address.is_none() || spec.address == kept) {
            return Ok(kept);
        }
        let requested = spec
            .address
            .map(|it| free_offset(network, it))
            .transpose()?;
        if spec.wants_vip() && network.free() == 0 {
            return Err(Rejected::AddressesExhausted {
                network: network.name().to_owned(),
                subnet: network.subnet,
            });
        }
        if let Some(previous) = previous {
            self.release_selector_address(previous);
        }
        if !spec.wants_vip() {
            return Ok(None);
        }
        if let Some(offset) = requested {
            self.change_network(network.id, |it| it.allocate_at(offset, Holder::Selector));
            return Ok(spec.address);
        }
        let allocated = self.change_network(network.id, |it| it.hold(Holder::Selector));
        Ok(allocated.flatten())
    }

    fn release_selector_address(&mut self, selector: &SelectorService) {
        if let Some(address) = selector.address {
            self.change_network(selector.network, |network| network.release(address));
        }
    }

    fn replace_selector(
        &mut self,
        index: u64,
        previous: Option<&SelectorService>,
        new: Option<SelectorService>,
    ) {
        let both = previous.into_iter().chain(&new);
        let networks = both.map(|it| it.network).collect();
        let name = previous.or(new.as_ref()).map(|it| it.name().to_owned());
        if let Some(previous) = previous {
            self.selector_index.remove(previous);
        }
        if let Some(new) = new {
            self.selector_index.add(&new);
            self.selector_services
                .insert(new.name().to_owned(), Arc::new(new));
        }
        if let Some(name) = name {
            self.index_selector_routes(&name);
            self.index_selector_keys(&name);
        }
        self.settle_gateways(&networks);
        // Tasks may be waiting for the addresses that were released.
        self.touch_waiting(index);
        self.touched.mark_all_assignments(index);
    }
}

/// Returns the offset of a requested address, if it can be allocated.
fn free_offset(network: &Network, address: Ipv4Addr) -> Result<u32, Rejected> {
    let offset = network.subnet.offset(address);
    let why = match offset.filter(|it| network.pool().contains(it)) {
        Some(offset) if !network.held.contains_key(&offset) => return Ok(offset),
        Some(_) => "is already allocated in",
        None => "is not a usable address of",
    };
    Err(Rejected::Invalid {
        field: "Address".to_owned(),
        problem: format!(
            "{address} {why} network {} ({}); choose another address, or none",
            network.name(),
            network.range().unwrap_or(network.subnet)
        ),
    })
}
