//! Fetches the routes that a view shows. Their backends and certificates are read for every
//! rendering, but their traffic comes from the nodes, which are queried less often.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::http_route::RouteInfo;
use swarmr_client::api;
use swarmr_control::compute;
use swarmr_control::routes::list_routes;
use swarmr_http_server::InProcessClient;
use swarmr_spec::ServiceId;
use swarmr_spec::service::STACK_LABEL;
use swarmr_state::State;
use swarmr_state::objects::selector::route_id;

use crate::context::{QuerySchedule, error_message};
use crate::view::View;

#[derive(Debug, Default)]
pub(crate) struct RouteData {
    pub(crate) routes: Vec<RouteInfo>,
    /// Why the routes have no traffic figures.
    pub(crate) traffic_error: Option<String>,
}

/// What the nodes last reported, for one browser's subscription.
#[derive(Debug, Default)]
pub(crate) struct RouteCache {
    schedule: QuerySchedule,
    /// The routes with their traffic, and with only the problems that nodes reported.
    measured: BTreeMap<(String, String), RouteInfo>,
    error: Option<String>,
}

impl RouteCache {
    pub(crate) async fn fetch(&mut self, api: &InProcessClient, view: &View) -> RouteData {
        let state = api.state();
        let (service, host) = match view {
            View::Routes | View::Stack(_) => (None, None),
            View::Route(host) => (None, Some(host.to_lowercase())),
            View::Service(name) => match state.find_service(name) {
                Ok(service) if service.spec.has_routes() => (Some(service.id), None),
                _ => return RouteData::default(),
            },
            _ => return RouteData::default(),
        };
        let members = match view {
            View::Stack(stack) => Some(route_targets(&state, stack)),
            _ => None,
        };
        let is_shown = |id: ServiceId, name: &str| {
            service.is_none_or(|it| it == id)
                && host.as_deref().is_none_or(|it| it == name)
                && members.as_ref().is_none_or(|ids| ids.contains(&id))
        };
        // The local state has the routes, so they are shown without a quorum too.
        let mut routes = compute::run(|| list_routes(&state, api.now(), is_shown)).await;
        if !routes.is_empty()
            && let Some(deadline) = self.schedule.due()
        {
            let service = service.map(|id| id.to_string());
            let mut query = vec![("traffic", "1")];
            query.extend(service.as_deref().map(|id| ("service", id)));
            query.extend(host.as_deref().map(|host| ("host", host)));
            let request = api::routes::list().query(&query);
            let measured = api.client().with_deadline(deadline).call(request).await;
            self.schedule.finish(measured.is_ok());
            self.store(&routes, measured.map_err(error_message));
        }
        routes.iter_mut().for_each(|route| self.add_to(route));
        RouteData {
            routes,
            traffic_error: self.error.clone(),
        }
    }

    fn store(&mut self, routes: &[RouteInfo], measured: Result<Vec<RouteInfo>, String>) {
        self.error = measured.as_ref().err().cloned();
        let measured = measured.unwrap_or_default().into_iter();
        self.measured = measured.map(|route| (key(&route), route)).collect();
        for route in routes {
            if let Some(measured) = self.measured.get_mut(&key(route)) {
                measured.problems.retain(|it| !route.problems.contains(it));
            }
        }
    }

    fn add_to(&self, route: &mut RouteInfo) {
        let Some(measured) = self.measured.get(&key(route)) else {
            return;
        };
        route.traffic.clone_from(&measured.traffic);
        for problem in &measured.problems {
            if !route.problems.contains(problem) {
                route.problems.push(problem.clone());
            }
        }
        for target in &mut route.targets {
            let mut same = measured.targets.iter();
            let same = same.find(|it| it.service_id == target.service_id);
            target.traffic = same.and_then(|it| it.traffic.clone());
        }
    }
}

/// Returns the IDs under which a stack's services and selector services have routes.
fn route_targets(state: &State, stack: &str) -> BTreeSet<ServiceId> {
    let services = state
        .services()
        .filter(|service| service.spec.stack() == Some(stack));
    let selectors = state.selector_services().map(|selector| &selector.spec);
    let selectors = selectors.filter(|spec| {
        spec.labels
            .get(STACK_LABEL)
            .is_some_and(|name| name == stack)
    });
    services
        .map(|service| service.id)
        .chain(selectors.map(|spec| route_id(&spec.name)))
        .collect()
}

fn key(route: &RouteInfo) -> (String, String) {
    (route.host.clone(), route.path.clone())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fixtures::route_info;

    #[test]
    fn only_traffic_and_problems_of_nodes_are_kept_between_queries() {
        let with = |problems: &[&str]| RouteInfo {
            problems: problems.iter().map(|it| (*it).to_owned()).collect(),
            ..route_info("shop.test")
        };
        let mut cache = RouteCache::default();
        let measured = with(&["No task serves.", "The port is taken."]);
        cache.store(&[with(&["No task serves."])], Ok(vec![measured.clone()]));
        let mut later = with(&[]);
        later.traffic = None;
        later.targets[0].traffic = None;
        cache.add_to(&mut later);
        assert_eq!(later.problems, ["The port is taken."]);
        assert_eq!(later.traffic, measured.traffic);
        assert_eq!(later.targets[0].traffic, measured.traffic);
    }
}
