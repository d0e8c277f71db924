//! The services whose routes show the maintenance page.
//!
//! They are sent beside the table of routes, which keeps its backends. Draining, a node's readiness and the
//! checks of releases therefore work as they do without the page.

use std::collections::BTreeSet;

use swarmr_spec::ServiceId;
use swarmr_spec::service::STACK_LABEL;

use crate::State;
use crate::objects::service::Service;

impl State {
    /// Returns whether a service's routes show the page, by a user's request or for a volume operation.
    pub fn is_in_maintenance(&self, service: &Service) -> bool {
        let stack = service.spec.stack();
        let is_requested = stack.is_some_and(|stack| {
            self.is_stack_in_maintenance(stack)
                && (service.name().strip_prefix(stack)).is_some_and(|rest| rest.starts_with('_'))
        });
        is_requested || self.is_in_maintenance_for_operation(service)
    }

    /// Returns all such services, and the `route_id` of the selector services in their stacks.
    pub fn services_in_maintenance(&self) -> BTreeSet<ServiceId> {
        let mut ids = BTreeSet::new();
        for operation in self.active_operations() {
            let members = operation.members.services.keys();
            let services = members.filter_map(|id| self.service(*id));
            let stopped = services.filter(|it| self.is_in_maintenance_for_operation(it));
            ids.extend(stopped.map(|it| it.id));
        }
        for stack in self.stacks_in_maintenance() {
            ids.extend(self.stack_services(stack).map(|it| it.id));
            let prefix = format!("{stack}_");
            let selectors = self.routed_selectors().filter(|it| {
                it.spec.name.starts_with(&prefix) && it.spec.labels.get(STACK_LABEL) == Some(stack)
            });
            ids.extend(selectors.map(|it| it.route_id()));
        }
        ids
    }
}
