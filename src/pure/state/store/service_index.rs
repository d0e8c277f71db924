//! Indexes and totals over all services, so that writing one service does not scan the others.

use imbl::{OrdMap, OrdSet};
use swarmr_spec::json_size::JsonSize;
use swarmr_spec::service::{PortConfig, Protocol};
use swarmr_spec::validate::MAX_REPLICAS;
use swarmr_spec::{Mode, NetworkId, ServiceId, ServiceSpec};

use super::route_index::RouteIndex;
use super::service_features::FeatureIndex;
use crate::State;
use crate::objects::service::Service;

/// How much one service, or all services together, count against the cluster's limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Footprint {
    /// The size of the current spec as JSON.
    pub spec_bytes: u64,
    /// The requested replicas. For an autoscaled service, the maximum.
    pub replicas: u64,
    /// The number of tasks on every node: 1 for a global service.
    pub tasks_per_node: u64,
    pub ports: u64,
    /// The DNS and load-balancing records of the replicas, and of the tasks on one node. A task has
    /// one for each combination of a name and a published port.
    pub replica_records: u64,
    pub records_per_node: u64,
    pub routes: u64,
    /// The backends of routes, counted in the same way. A task is one for each route.
    pub replica_backends: u64,
    pub backends_per_node: u64,
}

impl Footprint {
    pub fn of(spec: &ServiceSpec) -> Self {
        let autoscaled = spec.autoscale().map(|it| it.widest().max);
        let (replicas, tasks_per_node) = match &spec.mode {
            Mode::Replicated(_) => (autoscaled.or(spec.replicas()).unwrap_or(1), 0),
            Mode::ReplicatedJob(job) => (job.max_concurrent(), 0),
            Mode::Global(_) | Mode::GlobalJob(_) => (0, 1),
        };
        // Factors are clamped so that the totals cannot overflow, whatever is stored.
        let replicas = replicas.min(MAX_REPLICAS);
        let names = spec.networks().iter().map(|it| 1 + it.aliases.len());
        let is_meshed = spec.is_exposed();
        let names = names.sum::<usize>().max(is_meshed.into());
        let records = (names as u64 * spec.ports().len().max(1) as u64).min(1 << 24);
        let routes = (spec.routes().len() as u64).min(1 << 24);
        Self {
            routes,
            replica_backends: routes * replicas,
            backends_per_node: routes * tasks_per_node,
            replica_records: records * replicas,
            records_per_node: records * tasks_per_node,
            spec_bytes: JsonSize::of(spec).bytes as u64,
            replicas,
            tasks_per_node,
            ports: spec.ports().len() as u64,
        }
    }

    /// Returns the number of concurrent tasks in a cluster of `nodes` nodes.
    pub const fn tasks(&self, nodes: usize) -> u64 {
        self.replicas + self.tasks_per_node * nodes as u64
    }

    /// Returns the number of DNS and load-balancing records in a cluster of `nodes` nodes.
    pub const fn records(&self, nodes: usize) -> u64 {
        self.replica_records + self.records_per_node * nodes as u64
    }

    /// Returns the number of backends of routes in a cluster of `nodes` nodes.
    pub const fn backends(&self, nodes: usize) -> u64 {
        self.replica_backends + self.backends_per_node * nodes as u64
    }

    /// Returns this total with one service's footprint changed from `old` to `new`.
    #[must_use]
    pub const fn replacing(self, old: Self, new: Self) -> Self {
        Self {
            spec_bytes: self.spec_bytes + new.spec_bytes - old.spec_bytes,
            replicas: self.replicas + new.replicas - old.replicas,
            tasks_per_node: self.tasks_per_node + new.tasks_per_node - old.tasks_per_node,
            ports: self.ports + new.ports - old.ports,
            replica_records: self.replica_records + new.replica_records - old.replica_records,
            records_per_node: self.records_per_node + new.records_per_node - old.records_per_node,
            routes: self.routes + new.routes - old.routes,
            replica_backends: self.replica_backends + new.replica_backends - old.replica_backends,
            backends_per_node: self.backends_per_node + new.backends_per_node
                - old.backends_per_node,
        }
    }
}

/// Derived from the table of services, and never stored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ServiceIndex {
    /// Each published port with the services that publish it.
    ports: OrdSet<(Protocol, u16, ServiceId)>,
    /// Each network of the routing mesh with the services that are reached through it.
    meshed: OrdSet<(NetworkId, ServiceId)>,
    /// The services whose priority is not 0, lowest first.
    priorities: OrdSet<(i32, ServiceId)>,
    pub(super) features: FeatureIndex,
    entries: OrdMap<ServiceId, Entry>,
    total: Footprint,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Entry {
    footprint: Footprint,
    mesh_networks: [Option<NetworkId>; 2],
    priority: i32,
}

impl ServiceIndex {
    /// Returns the services that publish a port, ordered by ID.
    pub(crate) fn publishers(
        &self,
        protocol: Protocol,
        port: u16,
    ) -> impl Iterator<Item = ServiceId> {
        let from = (protocol, port, ServiceId::from_bits(0));
        self.ports
            .range(from..)
            .take_while(move |it| (it.0, it.1) == (protocol, port))
            .map(|it| it.2)
    }

    /// Returns whether the routing mesh reaches some service's tasks through this network. If so,
    /// every node needs a gateway address on it.
    pub(crate) fn is_meshed(&self, network: NetworkId) -> bool {
        let first = self.meshed.get_next(&(network, ServiceId::from_bits(0)));
        first.is_some_and(|it| it.0 == network)
    }
}

impl State {
    /// Returns the footprint of all services together.
    pub const fn total_footprint(&self) -> Footprint {
        self.service_index.total
    }

    /// Returns whether any service has a priority other than 0.
    pub fn has_priorities(&self) -> bool {
        !self.service_index.priorities.is_empty()
    }

    /// Returns the lowest priority of any service, and at most 0.
    pub fn lowest_priority(&self) -> i32 {
        let lowest = self.service_index.priorities.get_min();
        lowest.map_or(0, |it| it.0.min(0))
    }

    /// Returns a service's footprint, which is zero if the service does not exist.
    pub fn footprint(&self, id: ServiceId) -> Footprint {
        let entry = self.service_index.entries.get(&id);
        entry.map(|it| it.footprint).unwrap_or_default()
    }

    /// Updates the index after a service was created, changed or removed. `former` is the service
    /// before that write.
    pub(crate) fn index_service(&mut self, id: ServiceId, previous: Option<&Service>) {
        let service = self.services.get(&id).cloned();
        let new = service.as_deref().map(|service| Entry {
            footprint: Footprint::of(&service.spec),
            mesh_networks: self.mesh_networks_of(service),
            priority: service.spec.priority(),
        });
        let index = &mut self.service_index;
        index.features.update(id, service.as_deref());
        let old = match new {
            Some(new) => index.entries.insert(id, new),
            None => index.entries.remove(&id),
        };
        let old = old.unwrap_or_default();
        let new = new.unwrap_or_default();
        index.total = index.total.replacing(old.footprint, new.footprint);
        if old.priority != 0 {
            index.priorities.remove(&(old.priority, id));
        }
        if new.priority != 0 {
            index.priorities.insert((new.priority, id));
        }
        for network in old.mesh_networks.into_iter().flatten() {
            index.meshed.remove(&(network, id));
        }
        for network in new.mesh_networks.into_iter().flatten() {
            index.meshed.insert((network, id));
        }
        for port in previous.iter().flat_map(|it| &it.endpoint.ports) {
            index
                .ports
                .remove(&(port.protocol, port.published_port, id));
        }
        for port in service.iter().flat_map(|it| &it.endpoint.ports) {
            index.ports.insert((port.protocol, port.published_port, id));
        }
        self.index_routes(id);
        self.index_file_follower(id);
    }

    /// Lets others take a service's fixed ports, apart from `kept`, until the service is indexed again.
    pub(crate) fn unindex_ports_except(&mut self, id: ServiceId, kept: &[PortConfig]) {
        let Some(service) = self.services.get(&id) else {
            return;
        };
        let key = |port: &PortConfig| (port.protocol, port.published_port, id);
        for port in service.spec.ports() {
            if kept.iter().all(|it| key(it) != key(port)) {
                self.service_index.ports.remove(&key(port));
            }
        }
    }

    pub(crate) fn rebuild_service_index(&mut self) {
        self.service_index = ServiceIndex::default();
        self.route_index = RouteIndex::default();
        for id in self.services.clone().keys() {
            self.index_service(*id, None);
        }
        for name in self.selector_services.clone().keys() {
            self.index_selector_routes(name);
        }
    }
}
