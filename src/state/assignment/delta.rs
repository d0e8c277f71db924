//! The difference between two assignments of one node, which the leader sends instead of the whole.

use std::net::Ipv4Addr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::NetworkId;

use super::parts::NetworkTables;
use super::splice::{Splice, diff, patch};
use super::{
    AssignedFile, AssignedSpec, AssignedTask, Assignment, AssignmentParts, NetworkEndpoint,
    NetworkService, PublishedPort, SharedParts, Stamp,
};

/// The changes that turn one assignment into the next.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AssignmentDelta {
    /// The stamp of the assignment to apply it to. `None` if it is complete by itself.
    base: Option<Stamp>,
    stamp: Stamp,
    index: u64,
    /// `None` if they have not changed.
    settings: Option<Box<Assignment>>,
    specs: Vec<Splice<AssignedSpec>>,
    files: Vec<Splice<AssignedFile>>,
    tasks: Vec<Splice<AssignedTask>>,
    published: Vec<Splice<PublishedPort>>,
    /// Only the networks whose tables are new or have changed.
    networks: Vec<NetworkDelta>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct NetworkDelta {
    network: NetworkId,
    services: Vec<Splice<ServiceDelta>>,
    held: Vec<Splice<Ipv4Addr>>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct ServiceDelta {
    /// The service without its endpoints.
    service: NetworkService,
    endpoints: Vec<Splice<NetworkEndpoint>>,
}

/// A delta was applied to another assignment than the one it was computed from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the assignment update does not match this node's previous assignment")]
pub struct DeltaMismatch;

impl AssignmentDelta {
    /// Returns the changes from `old` to `new`. Without `old`, the result contains all of `new`.
    pub fn between(old: Option<&AssignmentParts>, new: &AssignmentParts) -> Self {
        let lists = Lists::of(old);
        let changed = new.shared.networks.iter().filter_map(|(id, tables)| {
            let before = old.and_then(|it| it.shared.networks.get(id));
            (before != Some(tables)).then(|| NetworkDelta::between(*id, before, tables))
        });
        let has_same_settings = old.is_some_and(|it| it.settings == new.settings);
        let spec_key = |it: &AssignedSpec| (it.service, it.spec_version);
        let published = &new.shared.published;
        Self {
            base: old.map(AssignmentParts::stamp),
            stamp: new.stamp,
            index: new.index,
            settings: (!has_same_settings).then(|| Box::new(new.settings.clone())),
            specs: diff(lists.specs, &new.specs, spec_key, Clone::clone),
            files: diff(lists.files, &new.files, |it| it.id, Clone::clone),
            tasks: diff(lists.tasks, &new.tasks, |it| it.id, Clone::clone),
            published: diff(lists.published, published, |it| it.service, Clone::clone),
            networks: changed.collect(),
        }
    }

    /// Returns the assignment that results from applying these changes to `old`.
    pub fn apply(self, old: Option<&AssignmentParts>) -> Result<AssignmentParts, DeltaMismatch> {
        if self.base != old.map(AssignmentParts::stamp) {
            return Err(DeltaMismatch);
        }
        self.patch(old).ok_or(DeltaMismatch)
    }

    fn patch(self, old: Option<&AssignmentParts>) -> Option<AssignmentParts> {
        let lists = Lists::of(old);
        let settings = match self.settings {
            Some(settings) => *settings,
            None => old?.settings.clone(),
        };
        let mut tables = old.map(|it| it.shared.networks.clone()).unwrap_or_default();
        for delta in self.networks {
            let before = tables.remove(&delta.network).unwrap_or_default();
            tables.insert(delta.network, Arc::new(delta.patch(&before)?));
        }
        let networks = settings.networks.iter();
        let shared = SharedParts {
            networks: networks
                .filter_map(|it| tables.remove_entry(&it.id))
                .collect(),
            published: Arc::new(patch(lists.published, self.published, Some)?),
        };
        Some(AssignmentParts {
            stamp: self.stamp,
            index: self.index,
            settings,
            specs: patch(lists.specs, self.specs, Some)?,
            files: patch(lists.files, self.files, Some)?,
            tasks: patch(lists.tasks, self.tasks, Some)?,
            shared,
        })
    }
}

/// The lists of the base assignment, which are empty if there is none.
#[derive(Default)]
struct Lists<'a> {
    specs: &'a [AssignedSpec],
    files: &'a [AssignedFile],
    tasks: &'a [AssignedTask],
    published: &'a [PublishedPort],
}

impl<'a> Lists<'a> {
    fn of(base: Option<&'a AssignmentParts>) -> Self {
        base.map_or_else(Self::default, |base| Self {
            specs: &base.specs,
            files: &base.files,
            tasks: &base.tasks,
            published: &base.shared.published,
        })
    }
}

impl NetworkDelta {
    fn between(network: NetworkId, old: Option<&Arc<NetworkTables>>, new: &NetworkTables) -> Self {
        let old = old.cloned().unwrap_or_default();
        let encode = |new: &Arc<NetworkService>| ServiceDelta {
            endpoints: diff(
                endpoints_of(&old, new),
                &new.endpoints,
                |it| it.address,
                Clone::clone,
            ),
            service: NetworkService {
                name: new.name.clone(),
                aliases: new.aliases.clone(),
                ports: new.ports.clone(),
                stack: new.stack.clone(),
                endpoints: Vec::new(),
                ..**new
            },
        };
        Self {
            network,
            services: diff(&old.services, &new.services, |it| it.service, encode),
            held: diff(&old.held, &new.held, |it| *it, Clone::clone),
        }
    }

    fn patch(self, old: &NetworkTables) -> Option<NetworkTables> {
        let decode = |ServiceDelta { service, endpoints }| {
            let endpoints = patch(endpoints_of(old, &service), endpoints, Some)?;
            Some(Arc::new(NetworkService {
                endpoints,
                ..service
            }))
        };
        Some(NetworkTables {
            services: patch(&old.services, self.services, decode)?,
            held: patch(&old.held, self.held, Some)?,
        })
    }
}

/// Returns the endpoints that `tables` lists for the same service.
fn endpoints_of<'a>(tables: &'a NetworkTables, service: &NetworkService) -> &'a [NetworkEndpoint] {
    let found = tables.service(service.service);
    found.map_or(&[], |it| &it.endpoints)
}
