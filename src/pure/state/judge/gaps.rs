//! The routes and published ports that a release can make unavailable, for its plan.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;
use swarmr_spec::routing::HttpRoute;

use crate::State;
use crate::assignment::AssignedRoute;
use crate::assignment::offers::{is_same_address, nearest};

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
                let auth = auth_service(&it.route);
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
                            || auth_service(new) == Some(name)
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
        gaps.into_values().collect()
    }

    fn can_answer(&self, route: &AssignedRoute) -> bool {
        self.has_destination(route) && self.auth_outage(route).is_none()
    }
}

/// Returns the entries of a table that get the requests for `route`.
fn requested<'a>(table: &'a [AssignedRoute], route: &HttpRoute) -> Vec<&'a AssignedRoute> {
    let all: Vec<&AssignedRoute> = table.iter().collect();
    let mut matching = nearest(route, all, |it| &it.route);
    matching.retain(|it| it.route.weight != Some(0));
    matching
}

fn auth_service(route: &HttpRoute) -> Option<&str> {
    Some(&route.forward_auth.as_ref()?.service)
}
