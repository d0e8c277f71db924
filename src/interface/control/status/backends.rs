//! Status findings about routes whose requests fail: those without a backend, and those with many
//! 5xx responses.

use std::collections::BTreeMap;

use swarmr_api_types::status::{StatusProblem, StatusReport};
use swarmr_spec::ServiceId;
use swarmr_spec::kubernetes::service_of_placeholder;
use swarmr_state::State;
use swarmr_state::assignment::AssignedRoute;
use swarmr_state::objects::condition::FailingRoute;

use super::MAX_PROBLEMS;
use super::alerts::{ROUTE_ERRORS, ROUTE_WITHOUT_BACKENDS};
use super::strain::stats_command;

pub(super) fn describe(state: &State, report: &mut StatusReport) {
    let mut failing: BTreeMap<ServiceId, Vec<&FailingRoute>> = BTreeMap::new();
    for node in state.nodes().filter(|node| node.responds()) {
        for route in &node.description.condition.failing_routes {
            failing.entry(route.service).or_default().push(route);
        }
    }
    let mut routes = state.assigned_routes();
    routes.retain(|it| it.route.weight != Some(0) && it.route.redirect_to.is_none());
    for stack in state.stacks_in_maintenance() {
        report.warnings.push(format!(
            "stack {stack} shows its maintenance page; turn that off with: swarmr stack maintenance off {stack}"
        ));
    }
    let in_maintenance = state.services_in_maintenance();
    routes.retain(|it| !in_maintenance.contains(&it.service));
    let limit = report.problems.len() + MAX_PROBLEMS;
    for routes in routes.chunk_by(|one, other| one.service == other.service) {
        let [first, ..] = routes else { continue };
        if !state.has_destination(first) {
            describe_missing_backends(state, first, report);
        } else if let Some(what) = routes.iter().find_map(|it| auth_problem(state, it)) {
            let name = &first.service_name;
            let next = "see swarmr route ls".to_owned();
            report.problem(ROUTE_WITHOUT_BACKENDS, (name, None), what, next);
        } else if let Some(failing) = failing.get(&first.service) {
            describe_errors(routes, failing, report);
        }
    }
    // Their alerts stay, because an alert that is not found counts as resolved.
    let more = report.problems.len().saturating_sub(limit);
    if more > 0 {
        report.problems.truncate(limit);
        report.problems.push(StatusProblem {
            what: format!("the routes of {more} more services fail"),
            next: "see swarmr route ls".to_owned(),
        });
    }
}

fn auth_problem(state: &State, route: &AssignedRoute) -> Option<String> {
    let why = state.auth_outage(route)?;
    let address = route.route.address();
    Some(format!("route {address} refuses all requests: {why}"))
}

fn is_placeholder(state: &State, name: &str) -> bool {
    let selector = state.selector_service(name);
    selector.is_some_and(|it| it.spec.kubernetes) && service_of_placeholder(name).is_some()
}

fn describe_missing_backends(state: &State, route: &AssignedRoute, report: &mut StatusReport) {
    let name = &route.service_name;
    let next = match state.service(route.service) {
        // The report has a warning for it.
        Some(service) if service.stopped => return,
        Some(service) if service.spec.replicas() == Some(0) => {
            format!("scale {name} up, or remove its routes")
        }
        Some(_) => format!("swarmr service ps {name} shows why"),
        // The report has a problem for its Ingress.
        None if is_placeholder(state, name) => return,
        None => format!("check that the selector of {name} matches tasks that are ready"),
    };
    let what = format!(
        "route {}{} has no backend, because no task of {name} is ready",
        route.route.host, route.route.path
    );
    report.problem(ROUTE_WITHOUT_BACKENDS, (name, None), what, next);
}

/// Reports the worst of a service's routes. A node may still report one that has been removed.
fn describe_errors(routes: &[AssignedRoute], failing: &[&FailingRoute], report: &mut StatusReport) {
    let worst = failing
        .iter()
        .filter_map(|failing| {
            let mut routes = routes.iter();
            let route =
                routes.find(|it| it.route.host == failing.host && it.route.path == failing.path)?;
            Some((failing, &route.service_name))
        })
        .max_by_key(|(failing, _)| failing.percent);
    if let Some((route, name)) = worst {
        let what = format!(
            "route {}{} of {name} answers about {}% of its requests with a 5xx status",
            route.host, route.path, route.percent
        );
        let next = format!(
            "{} shows the failing paths, the releases and the logs",
            stats_command(&route.host, &route.path)
        );
        report.problem(ROUTE_ERRORS, (name, None), what, next);
    }
}
