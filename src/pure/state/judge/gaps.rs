//! The routes and published ports that a release or its automatic rollback can make unavailable, for its plan.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::routing::HttpRoute;
use swarmr_spec::{Timestamp, UpdateOrder};

use crate::assignment::AssignedRoute;
use crate::assignment::offers::{in_mesh, is_same_address, nearest};
use crate::{Service, State};

/// An address that is served now and after a release, but perhaps not all the time in between.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct Gap {
    /// A route's `HOST[/PATH]`, with the paths below it, or a published `PORT/PROTOCOL`.
    pub address: String,
    /// The service whose start ends the gap.
    pub service: String,
    pub cause: GapCause,
}

/// The reason for a gap.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum GapCause {
    /// No running task may take the requests once the release has begun.
    NotStarted,
    /// The service's update stops all of its tasks first.
    StopsFirst,
    /// The address's present service cannot postpone its update until this one has started.
    Unordered,
    /// Only if the release fails and is rolled back: no task may take the requests until the earlier ones run again.
    Rollback,
}

impl State {
    /// Returns the gaps of the release that leads from this state to `next`, ordered by address.
    pub fn release_gaps(&self, next: &Self, stack: &str, now: Timestamp) -> Vec<Gap> {
        let mut gaps = BTreeMap::new();
        let mut add = |address: String, service: &str, cause| {
            let service = service.to_owned();
            gaps.entry(address.clone()).or_insert(Gap {
                address,
                service,
                cause,
            });
        };
        let services = || next.stack_services(stack);
        let stopping = services().filter(|it| next.update_downtime(it, &it.spec).is_some());
        let stopping = BTreeSet::from_iter(stopping.map(|it| it.name()));
        let prefix = format!("{stack}_");
        let before = self.assigned_routes();
        let after = next.assigned_routes();
        let own = before
            .iter()
            .chain(&after)
            .filter(|it| it.service_name.starts_with(&prefix));
        for route in own.map(|it| &it.route) {
            let declared = next.declared_for(route, |_, _| true);
            let matching = requested(&after, route);
            if declared.is_empty()
                || !requested(&before, route)
                    .iter()
                    .any(|it| self.can_answer(it))
            {
                continue;
            }
            for it in &matching {
                let auth = it.route.auth_service();
                if !matching.iter().any(|it| next.can_answer(it)) {
                    let missing = auth
                        .filter(|_| next.has_destination(it))
                        .unwrap_or(&it.service_name);
                    add(route.address(), missing, GapCause::NotStarted);
                }
                // A service that gives the address up stops only after its successor has started.
                let stays = |name: &str| {
                    declared.iter().any(|(owner, new)| {
                        !is_same_address(new, route)
                            || owner.name == name
                            || new.auth_service() == Some(name)
                    })
                };
                for name in std::iter::once(it.service_name.as_str()).chain(auth) {
                    if stopping.contains(name) && stays(name) {
                        add(route.address(), name, GapCause::StopsFirst);
                    }
                }
            }
        }
        let mut served = self.published_ports();
        served.retain(|it| !it.backends.is_empty());
        let served = BTreeSet::from_iter(served.iter().map(|it| (it.protocol, it.published)));
        for port in next.published_ports() {
            let name = port.service_name.as_str();
            let address = format!("{}/{}", port.published, port.protocol);
            let mut publishers = next.service_index.publishers(port.protocol, port.published);
            if !name.starts_with(&prefix) || !served.contains(&(port.protocol, port.published)) {
                continue;
            }
            if port.backends.is_empty() {
                add(address, name, GapCause::NotStarted);
            } else if stopping.contains(name) && publishers.any(|id| id == port.service) {
                add(address, name, GapCause::StopsFirst);
            }
        }
        for from in services() {
            for (address, to) in next.handovers(from, now) {
                if !next.can_wait_for(from, to, now) {
                    add(address, to.name(), GapCause::Unordered);
                }
            }
        }
        for (address, service) in self.rollback_gaps(next, &prefix, &stopping) {
            add(address, &service, GapCause::Rollback);
        }
        gaps.into_values().collect()
    }

    /// Returns the addresses that a rollback of `next` can interrupt, each with the service that they wait for.
    fn rollback_gaps(
        &self,
        next: &Self,
        prefix: &str,
        stopping: &BTreeSet<&str>,
    ) -> Vec<(String, String)> {
        let mut gaps = Vec::new();
        let mut routes = self.assigned_routes();
        routes.retain(|it| it.service_name.starts_with(prefix) && self.can_answer(it));
        for AssignedRoute {
            route,
            service_name,
            ..
        } in routes
        {
            let declared = next.declared_for(&route, |_, other| other.takes_requests());
            if declared.is_empty() {
                continue;
            }
            let same = declared
                .iter()
                .filter(|(_, new)| is_same_address(new, &route));
            let takers = same.filter_map(|(owner, _)| next.find_service_named(owner.name));
            if self.returns_late(next, &service_name, &Vec::from_iter(takers)) {
                gaps.push((route.address(), service_name));
            }
            let has_stand_in = declared.iter().any(|(_, new)| new.forward_auth.is_some());
            if let Some(name) = route.auth_service()
                && let Some(login) = next.find_service_named(name)
                && (self.returns_late(next, name, &[login])
                    || (stopping.contains(name) && !has_stand_in))
            {
                gaps.push((route.address(), name.to_owned()));
            }
        }
        let mut ports = self.published_ports();
        ports.retain(|it| it.service_name.starts_with(prefix) && !it.backends.is_empty());
        for port in ports {
            let takers = next.publishers_of(port.protocol, port.published);
            if !takers.is_empty() && self.returns_late(next, &port.service_name, &takers) {
                gaps.push((
                    format!("{}/{}", port.published, port.protocol),
                    port.service_name,
                ));
            }
        }
        gaps
    }

    /// Returns whether a rollback of `next` can leave an address without tasks, which the service `name` has now
    /// and `takers` have then. Any number of tasks may be new by that time, so only the specs count.
    fn returns_late(&self, next: &Self, name: &str, takers: &[&Service]) -> bool {
        let (Some(old), Some(new)) = (self.find_service_named(name), next.find_service_named(name))
        else {
            return false;
        };
        let Some(release) = next
            .release_of(new)
            .filter(|_| old.spec_version != new.spec_version)
        else {
            return false;
        };
        if takers.iter().any(|it| it.id == new.id) {
            let policy = self.rollback_policy(&old.spec);
            let slots = old.spec.replicas().unwrap_or(self.nodes().count() as u64);
            return policy.order == UpdateOrder::StopFirst
                && policy.parallelism.is_none_or(|it| it >= slots);
        }
        // With something to give back itself, the service may be on a cycle, and its takers cannot wait for it.
        let earlier = self.route_index.routes_of(old.id);
        let mut routes = next.route_index.routes_of(new.id).iter();
        let gives_back = routes.any(|route| !earlier.iter().any(|it| is_same_address(it, route)))
            || in_mesh(new.spec.ports()).any(|it| !old.spec.ports().contains(it));
        // An address without takers has gone to a shorter path, which may not keep it.
        takers.iter().all(|taker| match self.service(taker.id) {
            Some(present) => gives_back && present.spec_version != taker.spec_version,
            None => next.obstructs_undo(&taker.spec, &release.progress.undo),
        })
    }

    fn can_answer(&self, route: &AssignedRoute) -> bool {
        self.has_destination(route) && self.auth_outage(route).is_none()
    }
}

/// Returns the entries of a table that get the requests for `route`.
fn requested<'a>(table: &'a [AssignedRoute], route: &HttpRoute) -> Vec<&'a AssignedRoute> {
    let all: Vec<&AssignedRoute> = table.iter().collect();
    let mut matching = nearest(route, all, |it| &it.route);
    matching.retain(|it| it.route.takes_requests());
    matching
}
