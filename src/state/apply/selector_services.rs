//! Creates, changes and removes selector services.

use std::net::Ipv4Addr;
use std::sync::Arc;

use swarmr_spec::namespace::QuotaResource;
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::{NetworkId, Timestamp};

use super::{Applied, not_found, written_meta};
use crate::State;
use crate::command::Reply;
use crate::objects::network::{Holder, Network};
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::selector::SelectorService;

impl State {
    pub(super) fn write_selector_service(
        &mut self,
        index: u64,
        at: Timestamp,
        version: Option<u64>,
        mut spec: SelectorServiceSpec,
    ) -> Applied {
        let name = spec.name.as_str();
        let former = self.selector_service(name).cloned();
        let stored = former.as_ref().map(|it| it.meta);
        let meta = written_meta((Kind::SelectorService, name), stored, version, index, at)?;
        if former.is_none() {
            self.check_no_selector_named(name)?;
            if self.has_name_in_any_case(name) {
                let (kind, name) = (Kind::Service, name.to_owned());
                return Err(Rejected::NameTaken { kind, name });
            }
        }
        self.check_nodes_support("selector services")?;
        let network = self.selector_network(&spec.network)?.clone();
        let had = former.as_ref().map_or(0, |it| it.published_ports().count());
        let wanted = spec.ports.iter().filter(|it| it.published.is_some());
        let more = wanted.count().saturating_sub(had);
        self.check_quota(name, QuotaResource::PublishedPorts, more)?;
        let published = self.allocate_selector_ports(&spec, former.as_deref())?;
        let address = self.allocate_selector_address(&spec, &network, former.as_deref())?;
        spec.network = network.id.to_string();
        let selector = SelectorService {
            meta,
            spec,
            network: network.id,
            address,
            published,
        };
        self.replace_selector(index, former.as_deref(), Some(selector));
        Ok(Reply::Written { version: index })
    }

    pub(super) fn remove_selector_service(&mut self, index: u64, name: &str) -> Applied {
        let former = self.selector_services.remove(name);
        let former = former.ok_or_else(|| not_found(Kind::SelectorService, &name))?;
        self.release_selector_address(&former);
        self.replace_selector(index, Some(&former), None);
        Ok(Reply::Done)
    }

    /// Rejects a name that a selector service has in any case, because DNS ignores case.
    pub(super) fn check_no_selector_named(&self, name: &str) -> Result<(), Rejected> {
        let mut names = self.selector_services.keys();
        match names.any(|it| it.eq_ignore_ascii_case(name)) {
            true => Err(Rejected::NameTaken {
                kind: Kind::SelectorService,
                name: name.to_owned(),
            }),
            false => Ok(()),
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

    /// Returns the virtual IP for `spec`. It stays the same while the network does.
    fn allocate_selector_address(
        &mut self,
        spec: &SelectorServiceSpec,
        network: &Network,
        former: Option<&SelectorService>,
    ) -> Result<Option<Ipv4Addr>, Rejected> {
        let kept = former.filter(|it| it.network == network.id && !spec.headless);
        if let Some(address) = kept.and_then(|it| it.address) {
            return Ok(Some(address));
        }
        if !spec.headless && network.free() == 0 {
            return Err(Rejected::AddressesExhausted {
                network: network.name().to_owned(),
                subnet: network.subnet,
            });
        }
        if let Some(former) = former {
            self.release_selector_address(former);
        }
        if spec.headless {
            return Ok(None);
        }
        let held = self.change_network(network.id, |it| it.hold(Holder::Selector));
        Ok(held.flatten())
    }

    fn release_selector_address(&mut self, selector: &SelectorService) {
        if let Some(address) = selector.address {
            self.change_network(selector.network, |network| network.release(address));
        }
    }

    fn replace_selector(
        &mut self,
        index: u64,
        former: Option<&SelectorService>,
        new: Option<SelectorService>,
    ) {
        let both = former.into_iter().chain(&new);
        let networks = both.map(|it| it.network).collect();
        if let Some(former) = former {
            self.selector_index.remove(former);
        }
        if let Some(new) = new {
            self.selector_index.add(&new);
            self.selector_services
                .insert(new.name().to_owned(), Arc::new(new));
        }
        self.settle_gateways(&networks);
        // Tasks may be waiting for the addresses that were released.
        self.touch_waiting(index);
        self.touched.everything(index);
    }
}
