//! Attaches the tasks of routed services to the network through which the proxies reach them.
//!
//! A container's networks are fixed when it is created. Routes are not part of the task template,
//! so the planner would keep a task that lacks that network unless `Service::renewed` excludes it.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_spec::{ServiceId, ServiceSpec, Timestamp};

use super::service_actions::start_restart;
use crate::State;
use crate::objects::service::Service;
use crate::objects::task::Task;

impl State {
    /// Returns whether a service has tasks that the routes of `spec` cannot reach, and that might
    /// otherwise be kept under that spec.
    pub(crate) fn has_unreachable_tasks(&self, service: &Service, spec: &ServiceSpec) -> bool {
        let Some(network) = self.route_network(spec).filter(|_| service.job.is_none()) else {
            return false;
        };
        let is_attached = |task: &Task| match task.node {
            Some(_) => task.attachments.iter().any(|it| it.network == network),
            None => {
                let spec = service.spec_at(task.spec_version);
                spec.is_some_and(|spec| self.networks_of(spec).contains(&network))
            }
        };
        let tasks = self.tasks_of(service.id);
        let tasks =
            tasks.filter(|it| (it.is_wanted() || it.may_be_reinstated()) && !is_attached(it));
        let versions: BTreeSet<u64> = tasks.map(|task| task.spec_version).collect();
        let container = |spec: &ServiceSpec| spec.task_template.without_pins().container_spec;
        let mut specs = versions.into_iter().filter_map(|it| service.spec_at(it));
        specs.any(|older| {
            older.networks() == spec.networks()
                && older.endpoint_spec == spec.endpoint_spec
                && container(older) == container(spec)
        })
    }

    /// Starts to route the services whose route labels have had no effect so far, because the
    /// cluster was below level 3 or had no ingress network.
    pub(super) fn activate_routes(&mut self, index: u64, at: Timestamp) {
        let ids = self.services().filter(|service| {
            self.route_index.routes_of(service.id).is_empty()
                && self.route_network(&service.spec).is_some()
        });
        for id in ids.map(|service| service.id).collect::<Vec<_>>() {
            self.activate_routes_of(index, at, id);
        }
    }

    fn activate_routes_of(&mut self, index: u64, at: Timestamp, id: ServiceId) {
        let Some(mut service) = self.service(id).cloned().map(Arc::unwrap_or_clone) else {
            return;
        };
        // Routes need no virtual IP, so they also work if the network has no free address for one.
        if let Ok(endpoint) = self.allocate_endpoint(id, &service.spec, &service.endpoint) {
            service.endpoint = endpoint;
        }
        if self.has_unreachable_tasks(&service, &service.spec) {
            let unfinished = service.rollout.clone().filter(|it| it.is_unfinished());
            start_restart(&mut service, index, at);
            // An update keeps its step, its pause and its ability to roll back.
            if let Some(mut rollout) = unfinished {
                rollout.target = index;
                service.rollout = Some(rollout);
            }
        }
        service.meta.write(index, at);
        self.put_service(index, service);
    }
}
