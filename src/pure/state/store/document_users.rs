//! The index of the ConfigMaps and Secrets that workloads read, so that a write of any other one
//! changes no assignment.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;
use swarmr_spec::ServiceId;

use crate::objects::document::{DocumentKey, SECRETS};
use crate::{State, Table};

/// Derived from the stored specs of services, including removed ones, and never stored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct DocumentUsers {
    by_service: Table<ServiceId, BTreeSet<DocumentKey>>,
    /// The number of services that read each document.
    counts: OrdMap<Arc<DocumentKey>, usize>,
}

impl DocumentUsers {
    pub(crate) fn has(&self, key: &DocumentKey) -> bool {
        self.counts.contains_key(key)
    }

    fn set(&mut self, id: ServiceId, keys: BTreeSet<DocumentKey>) {
        if self
            .by_service
            .get(&id)
            .map_or(keys.is_empty(), |it| **it == keys)
        {
            return;
        }
        for key in self.by_service.remove(&id).unwrap_or_default().iter() {
            match self.counts.get_mut(key) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(self.counts.remove(key)),
            }
        }
        for key in &keys {
            *self.counts.entry(Arc::new(key.clone())).or_default() += 1;
        }
        if !keys.is_empty() {
            self.by_service.insert(id, Arc::new(keys));
        }
    }
}

impl State {
    /// Updates the index after the stored specs of a service changed, or the service was deleted.
    pub(crate) fn index_document_users(&mut self, id: ServiceId) {
        let mut keys = BTreeSet::new();
        for spec in self
            .service_or_departed(id)
            .into_iter()
            .flat_map(|it| it.specs.values())
        {
            let Some(workload) = spec.workload() else {
                break;
            };
            let namespace = self.namespace_of(&spec.name);
            let values = spec
                .value_refs()
                .filter(|it| it.kubernetes)
                .map(|it| (it.resource(), &it.name));
            let logins = workload.pull_secrets.iter().map(|name| (SECRETS, name));
            keys.extend(
                values
                    .chain(logins)
                    .map(|(resource, name)| DocumentKey::new(resource, namespace, name)),
            );
        }
        self.document_users.set(id, keys);
    }
}
