//! Moves routes between the services of a stack. The daemon refuses a route that conflicts with
//! another service's, so the old holder must give it up first.

use std::collections::BTreeMap;

use swarmr_api_types::Service;
use swarmr_spec::ServiceSpec;
use swarmr_spec::routing::{HttpRoute, LABEL};
use swarmr_state::route_conflict;

/// The services that have routes and have not been updated yet, by name.
#[derive(Debug)]
pub(super) struct Handover(BTreeMap<String, Holder>);

#[derive(Debug)]
struct Holder {
    current: Vec<HttpRoute>,
    desired: Vec<HttpRoute>,
}

impl Handover {
    pub(super) fn new<'a>(
        desired: impl Iterator<Item = &'a ServiceSpec>,
        existing: &[Service],
        obsolete: &[Service],
    ) -> Self {
        let desired = desired.map(|spec| (&spec.name, spec.routes()));
        let obsolete = obsolete.iter().map(|it| (&it.spec.name, Vec::new()));
        let mut desired: BTreeMap<&String, _> = desired.chain(obsolete).collect();
        let routed = existing.iter().filter(|it| it.spec.has_routes());
        let holders = routed.filter_map(|service| {
            let holder = Holder {
                current: service.spec.routes(),
                desired: desired.remove(&service.spec.name)?,
            };
            Some((service.spec.name.clone(), holder))
        });
        Self(holders.collect())
    }

    /// Returns whether no other service has to give up a route before `spec` is deployed.
    pub(super) fn has_no_conflicts(&self, spec: &ServiceSpec) -> bool {
        let requested = spec.routes();
        let mut others = self.0.iter().filter(|(name, _)| **name != spec.name);
        others.all(|(_, holder)| holder.conflicting_routes(&requested).is_empty())
    }

    /// Notes that `spec` is deployed next. Returns the routes to remove first, by service.
    pub(super) fn take_for(&mut self, spec: &ServiceSpec) -> Vec<(String, Vec<HttpRoute>)> {
        self.0.remove(&spec.name);
        let requested = spec.routes();
        let taken = self.0.iter_mut().filter_map(|(name, holder)| {
            let conflicting_routes = holder.conflicting_routes(&requested);
            holder
                .current
                .retain(|route| !conflicting_routes.contains(route));
            (!conflicting_routes.is_empty()).then(|| (name.clone(), conflicting_routes))
        });
        taken.collect()
    }
}

impl Holder {
    /// Returns the current routes that conflict with `requested`. If the desired routes conflict too,
    /// the files are wrong, and the service keeps serving while the daemon reports the conflict.
    fn conflicting_routes(&self, requested: &[HttpRoute]) -> Vec<HttpRoute> {
        let is_conflicting = |route: &&HttpRoute| requested.iter().any(|it| conflict(it, route));
        if self.desired.iter().any(|route| is_conflicting(&route)) {
            return Vec::new();
        }
        self.current
            .iter()
            .filter(is_conflicting)
            .cloned()
            .collect()
    }
}

/// Removes these routes from a spec, whether they are listed or in labels.
pub(super) fn remove_routes(spec: &mut ServiceSpec, routes: &[HttpRoute]) {
    if let Some(extension) = &mut spec.swarmr {
        extension.routes.retain(|route| !routes.contains(route));
    }
    spec.labels.retain(|key, text| {
        !(key.starts_with(LABEL) && text.parse().is_ok_and(|route| routes.contains(&route)))
    });
}

/// Returns whether two services cannot have these routes at the same time.
fn conflict(one: &HttpRoute, other: &HttpRoute) -> bool {
    one.host() == other.host() && route_conflict(one, other).is_some()
}
