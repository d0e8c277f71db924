//! Creates and removes networks.

use std::sync::Arc;

use swarmr_spec::local_network::LocalNetworkSpec;
use swarmr_spec::namespace::QuotaResource;
use swarmr_spec::{NetworkId, NetworkSpec, Timestamp};

use super::{Applied, not_found};
use crate::State;
use crate::command::Reply;
use crate::objects::local_network::LocalNetwork;
use crate::objects::meta::Meta;
use crate::objects::network::Holder;
use crate::objects::rejected::{Kind, Rejected};
use crate::objects::task::Task;

impl State {
    pub fn create_network(
        &mut self,
        index: u64,
        at: Timestamp,
        id: NetworkId,
        spec: NetworkSpec,
    ) -> Applied {
        // If the network exists, this is a retry of a request whose reply was lost.
        if let Some(existing) = self.networks.get(&id) {
            return Ok(Reply::Written {
                version: existing.meta.version,
            });
        }
        self.check_network_name(&spec.name)?;
        if spec.ingress
            && let Some(present) = self.ingress()
        {
            return Err(Rejected::IngressPresent {
                name: present.name().to_owned(),
            });
        }
        self.check_quota(&spec.name, QuotaResource::Networks, (!spec.ingress).into())?;
        let network = self.new_network(id, spec, Meta::new(index, at))?;
        self.network_names.insert(network.spec.name.clone(), id);
        let is_ingress = network.spec.ingress;
        self.networks.insert(id, Arc::new(network));
        if is_ingress {
            self.lookups_mut().ingress = Some(id);
            self.activate_routes(index, at);
            // It is the mesh network of every service that lists no overlay.
            self.rebuild_service_index();
        }
        self.networks_changed(index);
        Ok(Reply::Written { version: index })
    }

    pub fn create_local_network(
        &mut self,
        index: u64,
        at: Timestamp,
        id: NetworkId,
        spec: LocalNetworkSpec,
    ) -> Applied {
        // If the network exists, this is a retry of a request whose reply was lost.
        if let Some(created) = self.local_networks.get(&id) {
            return Ok(Reply::Written {
                version: created.meta.version,
            });
        }
        self.check_network_name(&spec.name)?;
        self.check_quota(&spec.name, QuotaResource::Networks, 1)?;
        let meta = Meta::new(index, at);
        self.lookups_mut()
            .local_network_names
            .insert(spec.name.clone(), id);
        let network = LocalNetwork { id, meta, spec };
        self.local_networks.insert(id, Arc::new(network));
        self.networks_changed(index);
        Ok(Reply::Written { version: index })
    }

    fn check_network_name(&self, name: &str) -> Result<(), Rejected> {
        if self.network_names.contains_key(name)
            || self.lookups.local_network_names.contains_key(name)
        {
            Err(Rejected::NameTaken {
                kind: Kind::Network,
                name: name.to_owned(),
            })
        } else {
            Ok(())
        }
    }

    pub fn remove_network(&mut self, id: NetworkId) -> Applied {
        let network = self.any_network(id);
        let network = network.ok_or_else(|| not_found(Kind::Network, &id))?;
        if let Some(by) = self.network_user(id) {
            return Err(Rejected::InUse {
                kind: Kind::Network,
                name: network.name().to_owned(),
                by,
            });
        }
        self.drop_attachments(|_, network| network == id);
        self.local_networks.remove(&id);
        let lookups = self.lookups_mut();
        lookups.local_network_names.remove(network.name());
        lookups.ingress.take_if(|ingress| *ingress == id);
        if let Some(network) = self.networks.remove(&id) {
            self.network_names.remove(&network.spec.name);
            self.forget_removed_stack(&network.spec.labels);
        }
        self.networks_changed(self.index);
        Ok(Reply::Done)
    }

    /// Names a service, selector service, task or container that prevents the removal of a network.
    pub fn network_user(&self, id: NetworkId) -> Option<String> {
        let mut services = self.services_that_may_use_network(id);
        let service = services.find(|service| {
            self.all_networks_of(&service.spec).contains(&id)
                || service.endpoint.outgoing_networks.contains(&id)
        });
        let selector = || self.selector_services_on(id).next();
        let task = || self.tasks_on_network(id).into_iter().next();
        service
            .map(|service| format!("service {}", service.name()))
            .or_else(|| selector().map(|it| format!("selector service {}", it.name())))
            .or_else(|| task().map(|task| format!("task {}", task.id)))
            .or_else(|| self.standalone_user_of(id))
    }

    /// Returns the tasks on a network that are assigned to a node and have not ended.
    pub fn tasks_on_network(&self, id: NetworkId) -> Vec<&Arc<Task>> {
        if let Some(overlay) = self.networks.get(&id) {
            let tasks = overlay.held.values().filter_map(|holder| match holder {
                Holder::Task(task) => self.task(*task),
                _ => None,
            });
            return tasks.collect();
        }
        let uses = |task: &&Arc<Task>| {
            let spec = self.spec_of(task).filter(|_| task.occupies_node());
            spec.is_some_and(|spec| self.local_networks_of(spec).any(|it| it.id == id))
        };
        let mut services = self.possible_network_users(id);
        services.sort_by_key(|service| service.id.family());
        let tasks = services
            .into_iter()
            .flat_map(|service| self.tasks_of(service.id));
        tasks.filter(uses).collect()
    }

    fn networks_changed(&mut self, index: u64) {
        self.touched.mark_all_assignments(index);
        self.host_networks_changed(index);
    }
}
