//! Keeps a service reachable on its old networks while a rollout moves it to others.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::{NetworkId, ServiceId, ServiceSpec};

use crate::{Feature, Service, State};

impl State {
    /// Returns the overlays on which a service has its names.
    pub(crate) fn service_networks(&self, service: &Service) -> BTreeSet<NetworkId> {
        let outgoing = service.endpoint.outgoing_networks.iter().copied();
        outgoing.chain(self.networks_of(&service.spec)).collect()
    }

    /// Returns the service's network in the routing mesh, and that of its outgoing tasks.
    pub(crate) fn mesh_networks_of(&self, service: &Service) -> [Option<NetworkId>; 2] {
        let current = self.mesh_network(service);
        let outgoing = service.endpoint.outgoing_networks.first().copied();
        [current, current.and(outgoing)]
    }

    /// Returns the network through which routes and published ports reach the most serving tasks.
    pub(crate) fn backend_network(&self, service: &Service, current: NetworkId) -> NetworkId {
        let serving_on = |network: NetworkId| {
            self.tasks_of(service.id)
                .filter(|task| self.is_serving(task))
                .filter(|task| task.attachments.iter().any(|it| it.network == network))
                .count()
        };
        match service.endpoint.outgoing_networks.first() {
            Some(&outgoing) if serving_on(outgoing) > serving_on(current) => outgoing,
            _ => current,
        }
    }

    /// Returns the overlays of the tasks whose spec lists other networks than `spec`, those of serving tasks first.
    pub(super) fn outgoing_networks(&self, id: ServiceId, spec: &ServiceSpec) -> Vec<NetworkId> {
        let Some(service) = self.service(id) else {
            return Vec::new();
        };
        let differs = |old: &Arc<ServiceSpec>| {
            let targets = old.networks().iter().map(|it| &it.target);
            targets.ne(spec.networks().iter().map(|it| &it.target))
        };
        if !self.supports(Feature::OutgoingNetworks)
            || !service.specs.values().any(differs)
            || service.job.is_some()
            || self.runs_once(service)
        {
            return Vec::new();
        }
        let mut tasks: Vec<_> = self
            .tasks_of(id)
            .filter(|task| task.is_wanted() && !task.has_ended())
            .filter(|task| service.spec_at(task.spec_version).is_some_and(differs))
            .collect();
        tasks.sort_by_key(|task| (!task.is_serving(), task.id));
        let mut seen = BTreeSet::new();
        tasks
            .iter()
            .flat_map(|task| task.attachments.iter())
            .map(|attachment| attachment.network)
            .filter(|network| seen.insert(*network))
            .collect()
    }

    /// Takes a service off the networks that its completed rollout has left.
    pub(crate) fn leave_outgoing_networks(&mut self, index: u64, id: ServiceId) {
        let stored = self
            .service(id)
            .filter(|it| !it.endpoint.outgoing_networks.is_empty());
        let Some(mut service) = stored.cloned().map(Arc::unwrap_or_clone) else {
            return;
        };
        service.endpoint.outgoing_networks = self.outgoing_networks(id, &service.spec);
        let mut kept = self.service_networks(&service);
        kept.retain(|_| service.spec.wants_vip());
        let addresses = &mut service.endpoint.virtual_addresses;
        for (network, address) in addresses.extract_if(.., |network, _| !kept.contains(network)) {
            self.release_virtual_address(network, address, &service.spec);
        }
        self.prune_inherited_addresses(&mut service.endpoint);
        self.put_service(index, service);
    }
}
