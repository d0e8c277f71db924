//! The routes that are in effect, built from what serving tasks offer.
//!
//! 1. A task offers the routes of the spec that it was started for. A release can move a route without replacing
//!    tasks, so until it ends they also offer the other addresses that they had before it.
//! 2. The offer with the best [`Rank`] gets an address, together with the weighted ones that agree with it.
//! 3. Each kind of access rule applies if the current spec has it, or the route of a task that gets the requests.
//! 4. An address that no task offers answers 503, unless it is new and open: an open shorter path then keeps
//!    its requests.
//! 5. A redirect is temporary while its stack has a release, because browsers would remember it beyond a rollback.

use std::collections::BTreeMap;

use swarmr_spec::routing::{ANY_HOST, ForwardAuth, HttpRoute};
use swarmr_spec::{ServiceId, ServiceSpec};

use super::offers::{Rank, is_same_address, scope};
use super::routing::{RouteBackend, RoutedService};
use crate::State;
use crate::allocate::routes::route_conflict;
use crate::objects::service::{Service, redeploys};

/// The port of a route on the tasks of each spec version that offers it.
type Ports = BTreeMap<u64, u16>;

struct Offer<'a> {
    service: &'a Service,
    route: HttpRoute,
    /// The own routes of the outdated tasks that share it, because they take requests in the same form.
    shared: Vec<HttpRoute>,
    ports: Ports,
    /// Whether it is in the current spec.
    is_declared: bool,
    /// Whether the running release or update has added the address to its service.
    is_new: bool,
    rank: Rank,
}

impl Offer<'_> {
    fn routes(&self) -> impl Iterator<Item = &HttpRoute> {
        std::iter::once(&self.route).chain(&self.shared)
    }
}

impl State {
    /// Returns the routes of `services`, which must include all that are in transition with one of them. A
    /// service has one entry, or one for each route if they have different backends.
    pub(super) fn route_table<'a>(
        &self,
        services: impl Iterator<Item = &'a Service>,
    ) -> BTreeMap<ServiceId, Vec<RoutedService>> {
        let offered = Vec::from_iter(services.filter_map(|service| self.route_offers(service)));
        let mut by_address: BTreeMap<(&str, String), Vec<&Offer<'_>>> = BTreeMap::new();
        for offer in offered.iter().flat_map(|(_, offers)| offers) {
            by_address
                .entry((scope(offer.service), offer.route.address()))
                .or_default()
                .push(offer);
        }
        let in_effect = |offer: &Offer<'a>| {
            let at = |route: &HttpRoute| by_address.get(&(scope(offer.service), route.address()));
            let is_new =
                |route: &HttpRoute| at(route).is_some_and(|all| all.iter().all(|it| it.is_new));
            let rivals = at(&offer.route)?;
            let winners = winners(rivals);
            winners.iter().find(|it| std::ptr::eq(**it, offer))?;
            let mut route = self.with_access_rules(offer, &winners, rivals);
            if let Some(redirect) = &mut route.redirect_to
                && self.release_of(offer.service).is_some()
            {
                redirect.make_temporary();
            }
            let has_open_cover = || {
                let covers = self.declared_for(&route, |_, other| !is_same_address(other, &route));
                !covers.is_empty()
                    && covers
                        .iter()
                        .all(|it| !it.1.is_protected() && !is_new(it.1))
            };
            let is_deferred = !offer.rank.can_serve
                && is_new(&route)
                && !route.is_protected()
                && has_open_cover();
            (!is_deferred).then_some(route)
        };
        let mut table = BTreeMap::new();
        for (base, offers) in &offered {
            let routes = offers
                .iter()
                .filter_map(|it| Some((in_effect(it)?, &it.ports)));
            table.insert(base.service, self.with_routes(base, routes.collect()));
        }
        table
    }

    /// Returns a service's entry with all backends but no routes, and its offers.
    fn route_offers<'a>(&self, service: &'a Service) -> Option<(RoutedService, Vec<Offer<'a>>)> {
        let declared = self.route_index.routes_of(service.id);
        let outdated = self.outdated_specs(service);
        let before = self.spec_before_release(service);
        let network = if declared.is_empty() {
            // The proxies join only the networks that current routes or published ports lead into.
            let mut specs = outdated.values().copied().chain(before);
            let network = specs.find_map(|spec| self.route_network(spec));
            network.filter(|it| self.is_meshed(*it) && self.needs_proxies())?
        } else {
            self.backend_network(service, self.route_network(&service.spec)?)
        };
        let backends = self.route_backends(service, network);
        let mut tasks: BTreeMap<u64, u64> = BTreeMap::new();
        for backend in &backends {
            *tasks
                .entry(self.task(backend.task)?.spec_version)
                .or_default() += u64::from(backend.weight > 0);
        }
        let release = self.release_of(service);
        let is_rolling_back = release.is_some_and(|it| it.is_rolling_back());
        let is_changing = !outdated.is_empty()
            || before.is_some()
            || (is_rolling_back && self.awaits_pruning(service))
            || release.is_some_and(|it| it.progress.undo.services.contains_key(service.name()));
        let no_rank = self.rank_offer(service, false, 0, false);
        let offer = |route: HttpRoute, versions: Vec<u64>, is_declared: bool| Offer {
            service,
            ports: versions
                .into_iter()
                .map(|version| (version, route.port))
                .collect(),
            route,
            shared: Vec::new(),
            is_declared,
            is_new: is_declared && is_changing,
            rank: no_rank,
        };
        let current = Vec::from_iter(
            tasks
                .keys()
                .copied()
                .filter(|it| !outdated.contains_key(it)),
        );
        let mut offers = Vec::from_iter(
            declared
                .iter()
                .map(|it| offer(it.clone(), current.clone(), true)),
        );
        let earlier_routes = |spec: &ServiceSpec| {
            let mut routes = self.effective_routes(spec);
            routes.retain(|old| {
                declared.iter().any(|it| is_same_address(it, old))
                    || !self.is_lost_to_others(service, old)
            });
            routes
        };
        for (version, spec) in outdated
            .iter()
            .filter(|(version, _)| tasks.contains_key(*version))
        {
            for old in earlier_routes(spec) {
                match offers.iter_mut().find(|it| has_same_form(&it.route, &old)) {
                    Some(equal) => {
                        equal.ports.insert(*version, old.port);
                        equal.shared.push(old);
                        equal.is_new = false;
                    }
                    None => offers.push(offer(old, vec![*version], false)),
                }
            }
        }
        if let Some(before) = before {
            let ran_before = |version: &u64| {
                service
                    .spec_at(*version)
                    .is_some_and(|it| !redeploys(it, before))
            };
            let versions = Vec::from_iter(tasks.keys().copied().filter(ran_before));
            for old in earlier_routes(before) {
                let mut free = versions.clone();
                for other in offers.iter().filter(|it| is_same_address(&it.route, &old)) {
                    free.retain(|it| {
                        !(other.route.takes_requests() && other.ports.contains_key(it))
                    });
                }
                // Without tasks, it still names the earlier authentication service.
                offers.push(offer(old, free, false));
            }
        }
        for it in &mut offers {
            let receives = it.route.takes_requests();
            let counts = it.ports.keys().filter_map(|version| tasks.get(version));
            let count: u64 = if receives { counts.sum() } else { 0 };
            let needs_no_task = receives && (service.wakes() || it.route.redirect_to.is_some());
            it.rank = self.rank_offer(service, it.is_declared, count, needs_no_task);
            // An address that a rollback has given back had its requests before.
            it.is_new &= !(is_rolling_back && it.rank.can_serve);
        }
        let base = RoutedService {
            service: service.id,
            name: service.name().to_owned(),
            routes: Vec::new(),
            network,
            backends,
            wakes: service.wakes(),
            alerts: service.spec.alert_thresholds().cloned().map(Box::new),
        };
        Some((base, offers))
    }

    /// Returns the spec that the running release, or its rollback, has replaced.
    pub(crate) fn spec_before_release(&self, service: &Service) -> Option<&ServiceSpec> {
        let active = self.release_of(service)?;
        if active.is_rolling_back() && active.progress.changed.contains(&service.id) {
            return Some(&active.release.service(service.name())?.spec);
        }
        let saved = active
            .progress
            .undo
            .services
            .get(service.name())?
            .as_ref()?;
        (saved.id == service.id).then_some(&*saved.target.spec)
    }

    /// Returns whether an address that a service has given up now belongs to someone outside its stack.
    fn is_lost_to_others(&self, service: &Service, old: &HttpRoute) -> bool {
        let namespace = self.namespace_of(service.name());
        let mut neighbours = self
            .route_index
            .sharing_host(&old.host)
            .into_iter()
            .filter_map(|id| self.route_owner(id));
        let is_outside = |id: ServiceId| {
            self.service(id)
                .is_none_or(|it| scope(it) != scope(service))
        };
        self.ui_host() == Some(old.host.as_str())
            || (old.host != ANY_HOST
                && neighbours.any(|it| self.namespace_of(it.name) != namespace))
            || self
                .routes_for_host(&old.host)
                .into_iter()
                .any(|(owner, route)| is_same_address(route, old) && is_outside(owner.id))
    }

    fn with_access_rules(
        &self,
        offer: &Offer<'_>,
        winners: &[&Offer<'_>],
        rivals: &[&Offer<'_>],
    ) -> HttpRoute {
        // Of the rules of one kind, the first applies.
        let mut sources = Vec::from_iter(offer.rank.is_wanted.then_some(&offer.route));
        sources.extend(
            rivals
                .iter()
                .filter(|it| it.rank.is_wanted)
                .map(|it| &it.route),
        );
        let is_given_up = sources.is_empty();
        sources.extend(winners.iter().flat_map(|it| it.routes()));
        if is_given_up {
            let stays = |id: ServiceId| self.service(id).is_none_or(|it| !self.awaits_pruning(it));
            sources.extend(
                self.declared_for(&offer.route, |owner, _| stays(owner.id))
                    .into_iter()
                    .map(|it| it.1),
            );
        }
        let required = Vec::from_iter(sources.iter().filter_map(|it| it.forward_auth.as_ref()));
        let forward_auth = required.first().map(|&new| {
            let mut known = rivals
                .iter()
                .flat_map(|it| it.routes())
                .filter_map(|it| it.forward_auth.as_ref());
            let mut auth = known
                .find(|old| self.stands_in(old, new))
                .unwrap_or(new)
                .clone();
            // The proxy removes only the listed headers from a client's request.
            for header in required.iter().flat_map(|it| &it.headers) {
                if !auth.headers.contains(header) {
                    auth.headers.push(header.clone());
                }
            }
            auth
        });
        HttpRoute {
            allow: sources
                .iter()
                .map(|it| it.allow.clone())
                .find(|it| !it.is_empty())
                .unwrap_or_default(),
            basic_auth: sources.iter().find_map(|it| it.basic_auth.clone()),
            forward_auth,
            ..offer.route.clone()
        }
    }

    /// Returns whether the authentication service `old` is asked in place of `new`: while that has no current
    /// task, or while `old` keeps the routes on which users sign in, because it awaits its pruning.
    fn stands_in(&self, old: &ForwardAuth, new: &ForwardAuth) -> bool {
        let is_starting = |login: &Service| {
            let outdated = self.outdated_specs(login);
            self.tasks_of(login.id)
                .all(|task| !self.is_backend(task) || outdated.contains_key(&task.spec_version))
        };
        (&old.service, old.port) != (&new.service, new.port)
            && self.find_service_named(&old.service).is_some_and(|login| {
                self.tasks_of(login.id).any(|task| self.is_backend(task))
                    && (self
                        .find_service_named(&new.service)
                        .is_some_and(is_starting)
                        || (self.awaits_pruning(login) && self.is_incumbent(login)))
            })
    }

    fn with_routes(
        &self,
        base: &RoutedService,
        routes: Vec<(HttpRoute, &Ports)>,
    ) -> Vec<RoutedService> {
        let port = |backend: &RouteBackend, ports: &Ports| {
            ports.get(&self.task(backend.task)?.spec_version).copied()
        };
        let mut versions = Vec::from_iter(
            base.backends
                .iter()
                .filter_map(|it| Some(self.task(it.task)?.spec_version)),
        );
        versions.sort_unstable();
        versions.dedup();
        if routes
            .iter()
            .all(|(route, ports)| versions.iter().all(|it| ports.get(it) == Some(&route.port)))
        {
            let routes = routes.into_iter().map(|(route, _)| route).collect();
            return vec![RoutedService {
                routes,
                ..base.clone()
            }];
        }
        let entry = |(route, ports): (HttpRoute, &Ports)| {
            let backends = base.backends.iter().filter_map(|backend| {
                let targets = vec![(route.port, port(backend, ports)?)];
                Some(RouteBackend {
                    targets,
                    ..backend.clone()
                })
            });
            let backends = backends.collect();
            RoutedService {
                backends,
                routes: vec![route],
                ..base.clone()
            }
        };
        routes.into_iter().map(entry).collect()
    }
}

/// Returns the offers that get the requests for an address.
fn winners<'o, 'a>(rivals: &[&'o Offer<'a>]) -> Vec<&'o Offer<'a>> {
    let offers = rivals
        .iter()
        .copied()
        .filter(|it| it.is_declared || !it.ports.is_empty());
    let Some(best) = offers.clone().max_by_key(|it| it.rank) else {
        return Vec::new();
    };
    let shares = |other: &Offer<'_>| {
        let counts = if best.rank.is_wanted {
            other.rank.is_wanted && (other.rank.can_serve || !other.is_new)
        } else {
            other.rank.can_serve
        };
        counts && route_conflict(&other.route, &best.route).is_none()
    };
    offers
        .filter(|it| std::ptr::eq(*it, best) || shares(it))
        .collect()
}

/// Returns whether a task that was started for one of the routes can take the requests of the other.
fn has_same_form(one: &HttpRoute, other: &HttpRoute) -> bool {
    let form = |it: &HttpRoute| {
        (
            it.strip_prefix,
            it.protocol,
            it.backend_tls.is_some(),
            it.redirect_to.is_some(),
            it.takes_requests(),
        )
    };
    is_same_address(one, other) && form(one) == form(other)
}
