//! The offers of routes and published ports. A spec is written before its tasks run, so a task offers those of
//! the spec that it was started for, and the best offer for an address gets its requests.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::routing::{ANY_HOST, HttpRoute};
use swarmr_spec::service::{PortConfig, PublishMode};
use swarmr_spec::{ServiceId, ServiceSpec, Timestamp};

use crate::allocate::routes::route_conflict;
use crate::objects::service::{Service, redeploys};
use crate::{RouteOwner, State};

/// Orders the offers for one address. Earlier fields count more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    pub(super) can_serve: bool,
    /// A successor may listen and then crash, so it waits for the success of its release.
    is_incumbent: bool,
    has_all_replicas: bool,
    tasks: u64,
    /// Whether it is in the current spec of a service that stays.
    pub(super) is_wanted: bool,
    age: (Timestamp, ServiceId),
}

impl State {
    pub(super) fn rank_offer(
        &self,
        service: &Service,
        is_declared: bool,
        tasks: u64,
        needs_no_task: bool,
    ) -> Rank {
        let can_serve = tasks > 0 || (is_declared && needs_no_task);
        let is_wanted = is_declared && !self.awaits_pruning(service);
        Rank {
            can_serve,
            is_incumbent: can_serve && self.is_incumbent(service),
            has_all_replicas: is_wanted && service.spec.replicas().is_some_and(|all| tasks >= all),
            tasks,
            is_wanted,
            age: (service.meta.created_at, service.id),
        }
    }

    /// Returns the specs of the outdated tasks that take requests, by version.
    pub(crate) fn outdated_specs<'a>(
        &self,
        service: &'a Service,
    ) -> BTreeMap<u64, &'a ServiceSpec> {
        let tasks = self.tasks_of(service.id);
        let older = tasks.filter(|task| {
            task.spec_version != service.spec_version && self.takes_connections(task)
        });
        let versions = BTreeSet::from_iter(older.map(|task| task.spec_version));
        let container = |spec: &ServiceSpec| spec.task_template.without_pins().container_spec;
        let outdated = |version: u64| {
            let spec = &**service.spec_at(version)?;
            // A task outlasts a rollout if only its placement has changed, or if its replacement has failed.
            let differs = service.outgoing_spec(version).is_some()
                || container(spec) != container(&service.spec);
            (differs && redeploys(spec, &service.spec)).then_some((version, spec))
        };
        versions.into_iter().filter_map(outdated).collect()
    }

    /// Returns the routes of current specs that would get the requests for `route`, among those that `keep` accepts.
    pub(crate) fn declared_for(
        &self,
        route: &HttpRoute,
        keep: impl Fn(RouteOwner<'_>, &HttpRoute) -> bool,
    ) -> Vec<(RouteOwner<'_>, &HttpRoute)> {
        let wildcard = route
            .host
            .split_once('.')
            .map(|(_, parent)| format!("*.{parent}"));
        let hosts = BTreeSet::from_iter(
            [route.host.as_str(), ANY_HOST]
                .into_iter()
                .chain(wildcard.as_deref()),
        );
        let all = hosts
            .into_iter()
            .flat_map(|host| self.routes_for_host(host));
        let kept: Vec<(RouteOwner<'_>, &HttpRoute)> = all.filter(|it| keep(it.0, it.1)).collect();
        nearest(route, kept, |it| it.1)
    }

    /// Returns the services whose routes or ports depend on other services. `changed` must include the last result.
    pub(super) fn services_in_transition(
        &self,
        changed: &BTreeSet<ServiceId>,
    ) -> BTreeSet<ServiceId> {
        let releases = self
            .stack_histories()
            .filter_map(|it| self.active_release(&it.stack));
        let mut stacks = BTreeSet::from_iter(releases.map(|it| it.stack));
        let mut ids = BTreeSet::new();
        for service in changed.iter().filter_map(|id| self.service(*id)) {
            if scope(service)
                .strip_suffix('_')
                .is_some_and(|it| stacks.contains(it))
            {
                continue;
            }
            let has_old_offers = service.specs.values().any(|spec| spec.is_exposed())
                && !self.outdated_specs(service).is_empty();
            // Both services of a rename remain if its release neither succeeds nor rolls back.
            let has_rival = self.route_index.routes_of(service.id).iter().any(|route| {
                self.routes_for_host(&route.host)
                    .into_iter()
                    .any(|(owner, other)| {
                        owner.id != service.id
                            && is_same_address(route, other)
                            && route_conflict(route, other).is_some()
                    })
            });
            if has_old_offers || has_rival {
                ids.insert(service.id);
                stacks.extend(service.spec.stack());
            }
        }
        ids.extend(
            stacks
                .into_iter()
                .flat_map(|it| self.stack_services(it))
                .map(|it| it.id),
        );
        for service in (&ids | changed)
            .into_iter()
            .filter_map(|id| self.service(id))
        {
            for port in in_mesh(&service.endpoint.ports) {
                let publishers = self
                    .service_index
                    .publishers(port.protocol, port.published_port);
                ids.extend(
                    publishers
                        .filter(|id| *id != service.id)
                        .flat_map(|id| [id, service.id]),
                );
            }
        }
        ids
    }
}

/// Identifies the services that can hand addresses to each other: those of a stack, or a single one.
pub(crate) fn scope(service: &Service) -> &str {
    let name = service.name();
    let prefix = service.spec.stack().and_then(|stack| {
        name.get(..=stack.len())
            .filter(|prefix| prefix.strip_suffix('_') == Some(stack))
    });
    prefix.unwrap_or(name)
}

pub(crate) fn in_mesh(ports: &[PortConfig]) -> impl Iterator<Item = &PortConfig> {
    ports
        .iter()
        .filter(|it| it.publish_mode == PublishMode::Ingress)
}

/// Both routes must be normalised.
pub(crate) fn is_same_address(one: &HttpRoute, other: &HttpRoute) -> bool {
    (&one.host, &one.path, one.exact) == (&other.host, &other.path, other.exact)
}

/// Keeps the candidates whose routes would get the requests for `route`. All routes must be normalised.
pub(crate) fn nearest<T>(
    route: &HttpRoute,
    mut candidates: Vec<T>,
    route_of: impl Fn(&T) -> &HttpRoute,
) -> Vec<T> {
    let closeness = |candidate: &T| {
        let HttpRoute {
            host, path, exact, ..
        } = route_of(candidate);
        let domain = route.host.split_once('.').map(|(_, parent)| parent);
        let has_host = *host == route.host
            || host == ANY_HOST
            || domain.is_some_and(|it| host.strip_prefix("*.") == Some(it));
        let rest = route.path.strip_prefix(path.trim_end_matches('/'))?;
        let has_path = if *exact {
            route.exact && *path == route.path
        } else {
            rest.is_empty() || rest.starts_with('/')
        };
        (has_host && has_path).then_some((
            host != ANY_HOST,
            !host.starts_with('*'),
            path.len(),
            *exact,
        ))
    };
    let best = candidates.iter().filter_map(closeness).max();
    candidates.retain(|it| best.is_some() && closeness(it) == best);
    candidates
}
