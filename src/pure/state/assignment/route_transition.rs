//! The routes that a service is served by while its spec is ahead of its tasks. A release writes all
//! specs at its start, but the old tasks serve until after its migration, or for good if it fails.

use std::collections::BTreeSet;

use swarmr_spec::routing::HttpRoute;
use swarmr_spec::{ServiceId, Timestamp};

use super::route_handover::HeldAddresses;
use super::routing::{RouteBackend, RoutedService};
use crate::State;
use crate::allocate::routes::route_conflict;
use crate::objects::release_progress::{ActiveRelease, StackObject};
use crate::objects::service::{Rollout, Service};

/// Decides which of two services serves a route or a published port that both have. Earlier fields count more.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Precedence {
    can_serve: bool,
    has_all_replicas: bool,
    /// A successor may listen and then crash, so it waits for the success of its release.
    is_incumbent: bool,
    created_at: Timestamp,
    id: ServiceId,
}

impl State {
    /// Returns whether the service's routes can differ from those of its spec. They then also depend
    /// on other services and on its release.
    pub(super) fn has_routes_in_transition(&self, service: &Service) -> bool {
        if self.route_index.routes_of(service.id).is_empty() {
            return self
                .before_release(service)
                .is_some_and(|before| before.spec.has_routes());
        }
        let release = service.spec.stack().and_then(|it| self.active_release(it));
        release.is_some()
            || service.rollout.as_ref().is_some_and(Rollout::is_unfinished)
            || !self.route_rivals(service).is_empty()
    }

    /// Returns the other services of the stack that have one of this service's routes, as during a
    /// rename, each with that route. Both remain if the release neither succeeds nor rolls back.
    pub(super) fn route_rivals(&self, service: &Service) -> Vec<(&Service, &HttpRoute)> {
        let Some(stack) = service.spec.stack() else {
            return Vec::new();
        };
        let own = self.route_index.routes_of(service.id);
        let is_contested = |other: &HttpRoute| {
            own.iter().any(|route| {
                (&route.host, &route.path, route.exact) == (&other.host, &other.path, other.exact)
                    && route_conflict(route, other).is_some()
            })
        };
        let hosts: BTreeSet<&str> = own.iter().map(|route| route.host.as_str()).collect();
        let mut rivals = Vec::new();
        for host in hosts {
            for (owner, route) in self.routes_for_host(host) {
                if owner.id != service.id
                    && is_contested(route)
                    && let Some(rival) = self.service(owner.id)
                    && rival.spec.stack() == Some(stack)
                {
                    rivals.push((&**rival, route));
                }
            }
        }
        rivals
    }

    fn route_precedence(&self, service: &Service, route: &HttpRoute) -> Precedence {
        self.precedence(service, self.can_take_route(service, route))
    }

    /// `is_up_to_date` says whether the serving tasks were started for the route or port.
    pub(super) fn precedence(&self, service: &Service, is_up_to_date: bool) -> Precedence {
        let tasks = self.tasks_of(service.id);
        let serving = tasks.filter(|task| self.is_serving(task)).count() as u64;
        Precedence {
            can_serve: serving > 0 || service.wakes(),
            has_all_replicas: serving >= service.spec.replicas().unwrap_or(1) && is_up_to_date,
            is_incumbent: self.is_incumbent(service),
            created_at: service.meta.created_at,
            id: service.id,
        }
    }

    pub(super) fn adapt_routes_to_tasks(
        &self,
        service: &Service,
        routed: &mut RoutedService,
        held: &mut HeldAddresses,
    ) {
        for (rival, route) in self.route_rivals(service) {
            if self.route_precedence(rival, route) > self.route_precedence(service, route) {
                routed.routes.retain(|it| it.address() != route.address());
            }
        }
        self.apply_held_routes(service, routed, held);
        self.keep_auth_service(service, &mut routed.routes);
        if let Some(release) = self.creating_release(service.id)
            && routed.backends.is_empty()
            && !routed.wakes
        {
            routed
                .routes
                .retain(|route| !self.can_defer_route(route, release));
        }
        let version_of =
            |backend: &RouteBackend| self.task(backend.task).map(|task| task.spec_version);
        let versions: BTreeSet<u64> = routed.backends.iter().filter_map(version_of).collect();
        for version in versions {
            let Some(spec) = service.outgoing_spec(version) else {
                continue;
            };
            let old_routes = self.effective_routes(spec);
            for old in old_routes.iter().filter(|route| is_protected(route)) {
                self.keep_protection(service.id, &mut routed.routes, old);
            }
            // A route forwards in one way, so requests go to the old or the other tasks, whichever are more.
            let for_old = with_forwarding_of(&routed.routes, &old_routes);
            if for_old != routed.routes {
                let (old, others): (Vec<_>, Vec<_>) = std::mem::take(&mut routed.backends)
                    .into_iter()
                    .partition(|backend| version_of(backend) == Some(version));
                if old.len() > others.len() {
                    routed.routes = for_old;
                    routed.backends = old;
                } else {
                    routed.backends = others;
                }
            }
        }
    }

    /// Returns whether a route in transition uses a secret, which its spec may no longer name.
    pub(super) fn transition_uses_secret(&self, name: &str) -> bool {
        let mut held = HeldAddresses::default();
        self.routed_services()
            .chain(self.services_in_releases())
            .filter(|service| self.has_routes_in_transition(service))
            .filter_map(|service| self.routed_service(service, &mut held))
            .any(|routed| routed.option_secrets().any(|secret| secret == name))
    }

    /// Returns the unfinished release that has created a service.
    fn creating_release(&self, id: ServiceId) -> Option<ActiveRelease<'_>> {
        let service = self.service(id)?;
        let release = self.active_release(service.spec.stack()?)?;
        let progress = release.progress;
        let is_new = if release.is_rolling_back() {
            progress.removals.contains(&StackObject::Service(id))
        } else {
            matches!(progress.undo.services.get(service.name()), Some(None))
        };
        is_new.then_some(release)
    }

    /// Returns whether a new route's requests can stay with the shorter path that had them before the release.
    fn can_defer_route(&self, route: &HttpRoute, release: ActiveRelease<'_>) -> bool {
        let has_moved = || {
            (release.progress.undo.services.values().flatten())
                .flat_map(|saved| saved.target.spec.routes())
                .any(|old| old.address() == route.address())
        };
        let is_covered = self
            .routes_for_host(&route.host)
            .iter()
            .any(|(owner, other)| {
                is_below(route, other) && self.creating_release(owner.id).is_none()
            });
        is_covered
            && !is_protected(route)
            && route.redirect_to.is_none()
            && route.backend_ca().is_none()
            && !has_moved()
    }

    /// The new version may have a login of its own, which the old tasks lack.
    fn keep_protection(&self, id: ServiceId, routes: &mut Vec<HttpRoute>, old: &HttpRoute) {
        let address = old.address();
        if let Some(route) = routes.iter_mut().find(|route| route.address() == address) {
            if !is_protected(route) && route.redirect_to.is_none() {
                route.allow.clone_from(&old.allow);
                route.basic_auth.clone_from(&old.basic_auth);
                route.forward_auth.clone_from(&old.forward_auth);
            }
            return;
        }
        let is_taken = self
            .routes_for_host(&old.host)
            .iter()
            .any(|(owner, route)| owner.id != id && route.address() == address);
        if !is_taken && routes.iter().any(|route| is_below(old, route)) {
            routes.push(old.clone());
        }
    }
}

pub(super) fn is_protected(route: &HttpRoute) -> bool {
    !route.allow.is_empty() || route.basic_auth.is_some() || route.forward_auth.is_some()
}

/// Returns whether `parent` would match the requests of `route` without it.
fn is_below(route: &HttpRoute, parent: &HttpRoute) -> bool {
    route.address().starts_with(&(parent.address() + "/"))
}

/// Returns `routes` with the options of `old_routes` that a task must agree with.
fn with_forwarding_of(routes: &[HttpRoute], old_routes: &[HttpRoute]) -> Vec<HttpRoute> {
    let mut routes = routes.to_vec();
    for route in &mut routes {
        let address = route.address();
        if let Some(old) = old_routes.iter().find(|old| old.address() == address)
            && old.redirect_to.is_none()
            && route.redirect_to.is_none()
        {
            route.strip_prefix = old.strip_prefix;
            route.protocol = old.protocol;
            if route.backend_tls.is_some() != old.backend_tls.is_some() {
                route.backend_tls.clone_from(&old.backend_tls);
            }
        }
    }
    routes
}
