//! The effective update policies of a service, which depend on the routes of other services too.

use std::collections::BTreeSet;

use swarmr_spec::service::StopFirstCause;
use swarmr_spec::{ServiceSpec, UpdateOrder, UpdatePolicy};

use super::Service;
use crate::State;

impl State {
    /// Returns whether a service has a route, or is the authentication service of one.
    pub fn serves_routes(&self, spec: &ServiceSpec) -> bool {
        self.is_routed(spec) || self.authenticates_routes(&spec.name)
    }

    /// Returns the policy by which a service is updated to `spec`.
    pub fn update_policy(&self, spec: &ServiceSpec) -> UpdatePolicy {
        let defaults = spec.update_defaults(self.serves_routes(spec));
        let config = spec.update_config.as_ref();
        let failure_action = config.and_then(|it| it.failure_action);
        UpdatePolicy {
            order: config.and_then(|it| it.order).unwrap_or(defaults.order),
            failure_action: failure_action.unwrap_or(defaults.failure_action),
            ..spec.update_policy()
        }
    }

    /// Returns the policy by which a service is rolled back to `spec`.
    pub fn rollback_policy(&self, spec: &ServiceSpec) -> UpdatePolicy {
        let defaults = spec.update_defaults(self.serves_routes(spec));
        let order = spec.rollback_config.as_ref().and_then(|it| it.order);
        UpdatePolicy {
            order: order.unwrap_or(defaults.rollback_order),
            ..spec.rollback_policy()
        }
    }

    /// Makes `new` replace the service's tasks if it routes to a port on which they are not known to listen,
    /// because only a starting task is checked for that. Returns whether it had to.
    pub fn force_update_for_route_port(&self, service: &Service, new: &mut ServiceSpec) -> bool {
        let old = &service.spec.task_template;
        let is_needed = self.is_routed(new)
            && new.adds_route_port(&service.spec)
            && new.task_template.force_update == old.force_update
            && new.task_template.container_spec == old.container_spec;
        if is_needed {
            new.task_template.force_update = old.force_update.wrapping_add(1);
        }
        is_needed
    }

    /// Returns why updating `service` to `new` leaves it without a serving task for a while, if it
    /// does. A lack of capacity or quota, which also makes an update stop first, is not foreseen.
    pub fn update_downtime(&self, service: &Service, new: &ServiceSpec) -> Option<StopFirstCause> {
        let is_renewed =
            self.route_network(&service.spec).is_none() && self.has_unreachable_tasks(service, new);
        let mut serving = BTreeSet::new();
        for task in self.tasks_of(service.id).filter(|it| self.is_serving(it)) {
            if !is_renewed && !redeploys(service.spec_at(task.spec_version)?, new) {
                return None;
            }
            serving.insert(task.slot);
        }
        let slots = (serving.len() as u64).min(new.replicas().unwrap_or(u64::MAX));
        if slots == 0 || new.mode.is_job() {
            return None;
        }
        let policy = self.update_policy(new);
        let extension = new.swarmr.as_ref().and_then(|it| it.update.as_ref());
        if extension.is_some_and(|it| it.recreate) {
            return Some(StopFirstCause::Setting("recreate"));
        }
        if let Some(bounds) = extension.filter(|it| it.has_bounds()) {
            let unavailable = bounds.max_unavailable.filter(|it| !it.is_zero())?;
            let stops_all = bounds.max_surge.is_none_or(|it| it.is_zero())
                && unavailable.round_down(slots).max(1) >= slots;
            return stops_all.then_some(StopFirstCause::Setting("max_unavailable"));
        }
        let at_once = new.ordered().map_or(policy.parallelism, |_| Some(1));
        if at_once.is_some_and(|it| it < slots) {
            return None;
        }
        let mut conflicts = new.overlap_conflicts();
        if policy.order == UpdateOrder::StartFirst {
            let nodes = self.nodes().filter(|it| it.takes_tasks());
            let eligible = nodes.filter(|it| it.unmet_constraint(new).is_none());
            let has_free_node = eligible.count() as u64 > slots;
            return conflicts
                .filter(|it| matches!(it, StopFirstCause::HostPort(_)) && !has_free_node)
                .find(|port| service.spec.overlap_conflicts().any(|it| it == *port));
        }
        let is_explicit = new.update_config.iter().any(|it| it.order.is_some());
        Some(conflicts.next().unwrap_or(if is_explicit {
            StopFirstCause::Setting("order: stop-first")
        } else {
            StopFirstCause::DefaultOrder
        }))
    }
}

/// Returns whether a spec change requires replacing the tasks. Changes to the replica count, the
/// service's labels or its update and rollback policies do not.
pub(crate) fn redeploys(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    old.task_template != new.task_template
        || old.networks != new.networks
        || old.endpoint_spec != new.endpoint_spec
        || !old.extends_same_tasks(new)
}

impl Service {
    /// Returns whether an update to `spec` replaces the tasks.
    pub fn is_redeployed_by(&self, spec: &ServiceSpec) -> bool {
        redeploys(&self.spec, spec)
    }
}
