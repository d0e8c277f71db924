//! An assignment whose large tables are shared with those of other nodes.
//!
//! The backends of services are the same for every node on a network. The leader computes them once
//! per change, keeps one copy, and finds the unchanged ones by pointer.

use std::collections::BTreeMap;
use std::mem::take;
use std::net::Ipv4Addr;
use std::sync::Arc;

use swarmr_spec::{NetworkId, ServiceId};

use super::{
    AssignedFile, AssignedSpec, AssignedTask, Assignment, NetworkService, PublishedPort, Stamp,
};
use crate::State;
use crate::objects::network::Network;
use crate::objects::service::Service;

/// The fields of an `AssignedNetwork` that grow with the number of tasks.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct NetworkTables {
    /// Ordered by ID.
    pub(super) services: Vec<Arc<NetworkService>>,
    pub(super) held: Vec<Ipv4Addr>,
}

impl NetworkTables {
    pub(super) fn service(&self, id: ServiceId) -> Option<&Arc<NetworkService>> {
        let found = self.services.binary_search_by_key(&id, |it| it.service);
        self.services.get(found.ok()?)
    }
}

/// The parts of assignments that are the same for all nodes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SharedParts {
    pub(super) published: Arc<Vec<PublishedPort>>,
    pub(super) networks: BTreeMap<NetworkId, Arc<NetworkTables>>,
}

impl SharedParts {
    /// Computes the shared parts of `state`. Those that have not changed keep their pointers.
    #[must_use]
    pub fn updated(&self, state: &State) -> Self {
        let used = state.networks().filter(|it| it.gateways().next().is_some());
        self.with_networks(state, used)
    }

    pub(super) fn with_networks<'a>(
        &self,
        state: &State,
        networks: impl Iterator<Item = &'a Arc<Network>>,
    ) -> Self {
        let mut attached: BTreeMap<NetworkId, Vec<&Service>> = BTreeMap::new();
        for service in state.services() {
            for network in state.networks_of(&service.spec) {
                let services = attached.entry(network).or_default();
                if services.last().is_none_or(|last| last.id != service.id) {
                    services.push(service);
                }
            }
        }
        let tables = |network: &Arc<Network>| {
            let old = self.networks.get(&network.id);
            let attached = attached.remove(&network.id).unwrap_or_default();
            let services = state.network_services(network, attached.into_iter());
            let share =
                |new: NetworkService| reuse(old.and_then(|it| it.service(new.service)), new);
            let tables = NetworkTables {
                services: services.into_iter().map(share).collect(),
                held: state.held_on(network),
            };
            (network.id, reuse(old, tables))
        };
        Self {
            networks: networks.map(tables).collect(),
            published: reuse(Some(&self.published), state.published_ports()),
        }
    }
}

/// Returns `old` if it has the value `new`.
fn reuse<T: Eq>(old: Option<&Arc<T>>, new: T) -> Arc<T> {
    match old {
        Some(old) if **old == new => old.clone(),
        _ => Arc::new(new),
    }
}

/// One node's assignment, split into the parts that are compared and sent separately.
#[derive(Debug, Clone, PartialEq)]
pub struct AssignmentParts {
    pub(super) stamp: Stamp,
    /// The log index of the state, which becomes `AssignedTrust::as_of`.
    pub(super) index: u64,
    /// The assignment with default values in place of all other fields of this struct.
    pub(super) settings: Assignment,
    pub(super) specs: Vec<AssignedSpec>,
    pub(super) files: Vec<AssignedFile>,
    pub(super) tasks: Vec<AssignedTask>,
    /// Holds only the networks that this node is on.
    pub(super) shared: SharedParts,
}

impl AssignmentParts {
    /// Combines a node's own fields with the shared tables, which must be empty in `own`.
    pub(super) fn new(mut own: Assignment, shared: &SharedParts) -> Self {
        let ids = own.networks.iter().map(|network| network.id);
        let networks = ids.filter_map(|id| Some((id, shared.networks.get(&id)?.clone())));
        let shared = SharedParts {
            networks: networks.collect(),
            published: shared.published.clone(),
        };
        Self {
            stamp: take(&mut own.stamp),
            index: take(&mut own.trust.as_of),
            specs: take(&mut own.specs),
            files: take(&mut own.files),
            tasks: take(&mut own.tasks),
            settings: own,
            shared,
        }
    }

    pub const fn stamp(&self) -> Stamp {
        self.stamp
    }

    /// Returns whether the two differ only in when they were computed.
    pub fn has_same_content(&self, other: &Self) -> bool {
        self.shared == other.shared
            && self.tasks == other.tasks
            && self.specs == other.specs
            && self.files == other.files
            && self.settings == other.settings
    }

    /// Assembles the complete assignment.
    pub fn into_assignment(mut self) -> Assignment {
        let mut assignment = Assignment {
            stamp: self.stamp,
            specs: self.specs,
            files: self.files,
            tasks: self.tasks,
            published: Arc::unwrap_or_clone(self.shared.published),
            ..self.settings
        };
        assignment.trust.as_of = self.index;
        for network in &mut assignment.networks {
            let tables = self.shared.networks.remove(&network.id);
            let tables = Arc::unwrap_or_clone(tables.unwrap_or_default());
            let services = tables.services.into_iter();
            network.services = services.map(Arc::unwrap_or_clone).collect();
            network.held = tables.held;
        }
        assignment
    }
}
