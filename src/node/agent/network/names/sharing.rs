//! Finds the services on a network that share a name or an address with those that have changed.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;

use swarmr_spec::ServiceId;
use swarmr_state::assignment::NetworkService;

use super::records::{Group, Naming, Records};
use crate::network::gossip_health::Exclusions;

pub(super) type Services = [Arc<NetworkService>];

/// The entries that only one of two lists has.
#[derive(Debug, Default)]
pub(super) struct ChangedServices<'a> {
    pub(super) old: Vec<&'a Arc<NetworkService>>,
    pub(super) new: Vec<&'a Arc<NetworkService>>,
}

/// Returns `None` unless both lists are in the order of their IDs.
pub(super) fn changed_services<'a>(
    old: &'a Services,
    new: &'a Services,
) -> Option<ChangedServices<'a>> {
    let is_sorted = |list: &Services| list.is_sorted_by(|a, b| a.service < b.service);
    if !is_sorted(old) || !is_sorted(new) {
        return None;
    }
    let mut changed = ChangedServices::default();
    let mut old = old.iter().peekable();
    for service in new {
        while let Some(removed) = old.next_if(|it| it.service < service.service) {
            changed.old.push(removed);
        }
        let previous = old.next_if(|it| it.service == service.service);
        if previous != Some(service) {
            changed.old.extend(previous);
            changed.new.push(service);
        }
    }
    changed.old.extend(old);
    Some(changed)
}

/// The services by the hashes of their names and addresses. A collision only costs time.
#[derive(Debug, Default)]
pub(super) struct NameIndex {
    services: Vec<Arc<NetworkService>>,
    entries: BTreeSet<(u64, ServiceId)>,
    hasher: RandomState,
}

impl NameIndex {
    /// Returns the `changed` services, and those of `services` that have a share in one of their records.
    pub(super) fn sharing_names(
        &mut self,
        services: &Services,
        changed: &ChangedServices<'_>,
    ) -> Option<BTreeSet<ServiceId>> {
        self.update(services)?;
        let mut found = BTreeSet::new();
        for service in changed.old.iter().chain(&changed.new) {
            found.insert(service.service);
            for key in self.keys(service) {
                let following = self.entries.range((key, ServiceId::from_bits(0))..);
                found.extend(following.take_while(|it| it.0 == key).map(|it| it.1));
            }
        }
        Some(found)
    }

    fn update(&mut self, services: &Services) -> Option<()> {
        let changed = changed_services(&self.services, services)?;
        for service in changed.old {
            for key in self.keys(service) {
                self.entries.remove(&(key, service.service));
            }
        }
        for service in changed.new {
            for key in self.keys(service) {
                self.entries.insert((key, service.service));
            }
        }
        self.services = services.to_vec();
        Some(())
    }

    /// An excluded task empties records, but removes none, so the keys do not depend on exclusions.
    fn keys(&self, service: &NetworkService) -> BTreeSet<u64> {
        let group = Group {
            services: vec![service],
            ..Group::default()
        };
        let mut keys = BTreeSet::new();
        for naming in [Naming::All, Naming::Qualified] {
            let records = Records::of(&group, naming, &Exclusions::default());
            let names = records.names.keys().chain(records.served.keys());
            keys.extend(names.map(|name| self.hasher.hash_one(name.trim_end_matches('.'))));
            keys.extend(records.pointers.keys().map(|it| self.hasher.hash_one(it)));
        }
        keys
    }
}
