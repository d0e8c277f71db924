//! Secondary indexes of the state.

use std::collections::BTreeSet;

use imbl::OrdSet;
use swarmr_spec::{NodeId, ServiceId};

use crate::State;
use crate::objects::tunnel::UsedAddresses;

impl State {
    /// Rebuilds the indexes from the tables, for example after loading a snapshot.
    pub(crate) fn rebuild_indexes(&mut self) {
        let index = self.index;
        self.reset_lookups();
        self.tasks = self.tasks.iter().cloned().collect();
        (self.drained, self.down, self.blocked) = Default::default();
        self.tunnel_addrs = UsedAddresses::default();
        let nodes: Vec<NodeId> = self.nodes.keys().copied().collect();
        for node in nodes {
            self.index_node(node);
        }
        self.rebuild_volume_index();
        self.affinity_services = self
            .services
            .values()
            .filter(|service| service.keeps_near())
            .map(|service| service.id)
            .collect();
        self.anti_affinity_services = self
            .services
            .values()
            .filter(|service| service.keeps_apart())
            .map(|service| service.id)
            .collect();
        self.service_names = self
            .services
            .values()
            .map(|service| (service.spec.name.clone(), service.id))
            .collect();
        self.rebuild_service_index();
        self.rebuild_selector_index();
        self.rebuild_namespace_index();
        self.rebuild_file_followers();
        self.rebuild_dependency_index();
        self.balanced = OrdSet::new();
        let all: Vec<ServiceId> = self.services.keys().copied().collect();
        for service in all {
            self.index_balance(service);
        }
        self.network_names = self
            .networks
            .values()
            .map(|network| (network.spec.name.clone(), network.id))
            .collect();
        let services: BTreeSet<ServiceId> = self
            .services
            .keys()
            .copied()
            .chain(self.tasks.services())
            .collect();
        for service in services {
            self.touched.service(service, index);
        }
        self.touched.mark_all_assignments(index);
        self.touched.begin(index);
    }
}
