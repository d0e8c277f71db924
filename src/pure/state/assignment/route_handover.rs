//! Keeps the routes that a release takes from a service until their replacements can serve.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarmr_spec::routing::HttpRoute;

use super::route_transition::is_protected;
use super::routing::RoutedService;
use crate::State;
use crate::objects::service::{Previous, Rollout, Service};

/// The addresses of each stack's held routes in one state, computed when a service first needs them.
#[derive(Default)]
pub(super) struct HeldAddresses(BTreeMap<String, BTreeSet<String>>);

impl HeldAddresses {
    fn of(&mut self, state: &State, stack: &str) -> &BTreeSet<String> {
        self.0.entry(stack.to_owned()).or_insert_with(|| {
            let services = state.stack_services(stack);
            let held = services.flat_map(|service| state.held_routes(service));
            held.map(|route| route.address()).collect()
        })
    }
}

impl State {
    /// Returns what a service was before the running release changed it.
    pub(super) fn before_release(&self, service: &Service) -> Option<&Previous> {
        let release = self.active_release(service.spec.stack()?)?;
        let saved = release
            .progress
            .undo
            .services
            .get(service.name())?
            .as_ref()?;
        (saved.id == service.id).then_some(&saved.target)
    }

    /// Returns the services that running releases have changed.
    pub(super) fn services_in_releases(&self) -> impl Iterator<Item = &Arc<Service>> {
        self.stack_histories()
            .filter_map(|history| self.active_release(&history.stack))
            .flat_map(|release| release.progress.undo.services.values().flatten())
            .filter_map(|saved| self.service(saved.id))
    }

    /// Returns the routes that a service still serves although its spec has given them up.
    pub(super) fn held_routes(&self, service: &Service) -> Vec<HttpRoute> {
        let Some(before) = self.before_release(service) else {
            return Vec::new();
        };
        let current = self.route_index.routes_of(service.id);
        let routes = self.effective_routes(&before.spec).into_iter();
        let (mut held, others): (Vec<HttpRoute>, Vec<HttpRoute>) = routes.partition(|old| {
            old.weight != Some(0)
                && !current.iter().any(|route| takes_requests_of(route, old))
                && self.serves_as_before(service, before)
                && self.awaits_replacement(service, old)
        });
        if !held.is_empty() {
            // A held route would otherwise get the requests for a protected path that is gone.
            held.extend(others.into_iter().filter(|old| {
                let remaining = self.routes_for_host(&old.host);
                is_protected(old)
                    && !self.is_foreign_host(service, &old.host)
                    && remaining
                        .iter()
                        .all(|(_, route)| route.address() != old.address())
            }));
        }
        held
    }

    /// Returns the services that are not ready for the routes which a release moves to them from this one.
    pub fn unready_route_successors(&self, service: &Service) -> Vec<&Service> {
        let mut successors = Vec::new();
        for held in self.held_routes(service) {
            for (owner, route) in self.routes_for_host(&held.host) {
                if takes_requests_of(route, &held)
                    && let Some(successor) = self.service(owner.id)
                {
                    successors.push(&**successor);
                }
            }
        }
        successors
    }

    /// Returns whether a namespace other than the service's has taken a host.
    fn is_foreign_host(&self, service: &Service, host: &str) -> bool {
        let namespace = self.namespace_of(service.name());
        let owners = self.route_index.sharing_host(host).into_iter();
        owners
            .filter_map(|id| self.route_owner(id))
            .any(|owner| self.namespace_of(owner.name) != namespace)
    }

    /// A new task gets no requests by an old route, because it may rely on a proxy in front of it.
    pub(super) fn serves_as_before(&self, service: &Service, before: &Previous) -> bool {
        let tasks = self.tasks_of(service.id);
        let mut backends = tasks.filter(|task| self.is_backend(task)).peekable();
        backends.peek().is_some()
            && backends.all(|task| {
                task.spec_version <= before.spec_version
                    || service
                        .spec_at(task.spec_version)
                        .is_some_and(|spec| spec.task_template == before.spec.task_template)
            })
    }

    fn awaits_replacement(&self, service: &Service, old: &HttpRoute) -> bool {
        if self.is_foreign_host(service, &old.host) {
            return false;
        }
        let mut successors = self.routes_for_host(&old.host);
        successors.retain(|(_, route)| takes_requests_of(route, old));
        let is_routed = !self.route_index.routes_of(service.id).is_empty();
        if successors.is_empty() {
            return is_routed && service.rollout.as_ref().is_some_and(Rollout::is_unfinished);
        }
        // The proxies join only the networks that routes or published ports lead into.
        let network = self
            .before_release(service)
            .and_then(|before| self.route_network(&before.spec));
        let is_reachable = is_routed || network.is_some_and(|network| self.is_meshed(network));
        is_reachable
            && successors.iter().all(|(owner, _)| {
                self.service(owner.id).is_some_and(|successor| {
                    successor.spec.stack() == service.spec.stack()
                        && !self.can_take_route(successor, old)
                })
            })
    }

    /// Returns whether a service has backends, none of which predates this route, or needs none.
    pub(super) fn can_take_route(&self, service: &Service, route: &HttpRoute) -> bool {
        let tasks = self.tasks_of(service.id);
        let mut backends = tasks.filter(|task| self.is_backend(task)).peekable();
        if backends.peek().is_none() {
            return service.wakes() || service.spec.replicas() == Some(0);
        }
        // A route can be added without replacing tasks, so their own specs may lack it.
        let had_route = self.before_release(service).is_none_or(|before| {
            let routes = before.spec.routes();
            routes.iter().any(|old| takes_requests_of(old, route))
        });
        had_route
            || backends.all(|task| {
                service
                    .outgoing_spec(task.spec_version)
                    .is_none_or(|spec| spec.task_template == service.spec.task_template)
            })
    }

    /// Adds the routes that the service holds, and removes those that others hold.
    pub(super) fn apply_held_routes(
        &self,
        service: &Service,
        routed: &mut RoutedService,
        held_addresses: &mut HeldAddresses,
    ) {
        let Some(stack) = service.spec.stack() else {
            return;
        };
        let addresses = held_addresses.of(self, stack);
        routed
            .routes
            .retain(|route| !addresses.contains(&route.address()));
        for held in self.held_routes(service) {
            for backend in &mut routed.backends {
                if !backend.targets.is_empty() {
                    backend.targets.push((held.port, held.port));
                }
            }
            routed.routes.push(held);
        }
    }
}

fn takes_requests_of(route: &HttpRoute, other: &HttpRoute) -> bool {
    route.weight != Some(0) && route.address() == other.address()
}
