//! Validates the HTTP routes of services and selector services, and the update settings that depend
//! on them.

use std::collections::{BTreeMap, BTreeSet};

use super::extension::check_unknown_fields;
use super::{Findings, quoted};
use crate::ServiceSpec;
use crate::extension::{RollingExtension, StepSize, StepUnit};
use crate::routing::{HttpRoute, MAX_ROUTES, RouteTls};
use crate::selector::SelectorServiceSpec;

const FIELD: &str = "Swarmr.Routes";

pub(super) fn check_routes(spec: &ServiceSpec, found: &mut Findings) {
    let count = spec.listed_routes().len() + spec.route_labels().count();
    if count > MAX_ROUTES {
        return found.add(
            FIELD,
            format!("{count} routes"),
            &format!("a service can have at most {MAX_ROUTES} routes"),
            "use a wildcard host or a shorter path prefix",
        );
    }
    let mut routes = check_listed(FIELD, spec.listed_routes(), found);
    for (key, text) in spec.route_labels() {
        let at = format!("Labels[{}]", quoted(key));
        match text.parse::<HttpRoute>() {
            Ok(route) => routes.push((at, route)),
            Err(error) => {
                let allowed = format!("expected {}", error.allowed);
                found.add(at, quoted(&error.got), &allowed, "");
            }
        }
    }
    check_conflicts(&routes, found);
    refuse_kubernetes_secrets(&routes, found);
    if count > 0 {
        check_reachable(spec, found);
    }
}

pub(super) fn check_selector_routes(spec: &SelectorServiceSpec, found: &mut Findings) {
    if spec.routes.len() > MAX_ROUTES {
        return found.at_most("Routes", spec.routes.len(), MAX_ROUTES);
    }
    let routes = check_listed("Routes", &spec.routes, found);
    check_conflicts(&routes, found);
    if !spec.kubernetes {
        refuse_kubernetes_secrets(&routes, found);
    }
    let maps_ports = spec.kubernetes || !spec.ports.is_empty();
    for (at, route) in &routes {
        if maps_ports && spec.routed_port(route).is_none() {
            found.add(
                format!("{at}.Port"),
                route.port.to_string(),
                "expected one of the selector service's own TCP ports",
                "add that port, or route to another one",
            );
        }
    }
}

/// Checks each route by itself, and returns it with the path of its field.
fn check_listed(
    field: &str,
    routes: &[HttpRoute],
    found: &mut Findings,
) -> Vec<(String, HttpRoute)> {
    let mut listed = Vec::new();
    for (index, route) in routes.iter().enumerate() {
        let at = format!("{field}[{index}]");
        check_unknown_fields(&at, &route.other, found);
        for mut problem in route.problems() {
            problem.field = format!("{at}.{}", problem.field);
            found.problems.push(problem);
        }
        listed.push((at, route.clone()));
    }
    listed
}

fn refuse_kubernetes_secrets(routes: &[(String, HttpRoute)], found: &mut Findings) {
    for (at, route) in routes {
        if matches!(route.tls, RouteTls::KubernetesSecret(_)) {
            found.add(
                format!("{at}.Tls"),
                quoted(&route.tls.to_string()),
                "only an Ingress can use a Kubernetes Secret",
                "use tls=secret:NAME",
            );
        }
    }
}

/// Checks the routes against each other. Each comes with the path of its field.
fn check_conflicts(routes: &[(String, HttpRoute)], found: &mut Findings) {
    let mut addresses = BTreeSet::new();
    let mut sources = BTreeMap::new();
    for (at, route) in routes {
        let source = route.certificate_source();
        if !addresses.insert(route.address()) {
            found.add(
                at,
                quoted(&route.address()),
                "a service can have only one route for a host and path",
                "remove one of them",
            );
        } else if *sources.entry(route.host()).or_insert(source.clone()) != source {
            found.add(
                at,
                format!("a second TLS setting for {}", quoted(&route.host())),
                "a host has one certificate for all its paths",
                "set the same tls on all routes of the host",
            );
        }
    }
}

fn check_reachable(spec: &ServiceSpec, found: &mut Findings) {
    if spec.mode.is_job() {
        found.add(
            FIELD,
            "a route to a job".to_owned(),
            "only long-running services can have routes",
            "remove the route, or use the mode replicated or global",
        );
    }
    let mut networks = spec.networks().iter().map(|it| it.target.as_str());
    if let Some(network) = networks.find(|name| matches!(*name, "host" | "none")) {
        found.add(
            FIELD,
            format!("a route to the network {network}"),
            "routes reach only tasks on overlay networks",
            "remove the network or the route",
        );
    }
}

pub(super) fn check_routed_update(
    spec: &ServiceSpec,
    update: &RollingExtension,
    found: &mut Findings,
) {
    let without_routes = |field: &str, got: String, found: &mut Findings| {
        if !spec.has_routes() {
            let allowed = "only routed requests count, and the service has no routes";
            found.warn(field, got, allowed, "add a route, or remove the setting");
        }
    };
    if let Some(rate) = update.max_error_rate {
        let field = "Swarmr.Update.MaxErrorRate";
        without_routes(field, rate.to_string(), found);
        if !(0.0..=1.0).contains(&rate) {
            let fix = "for example, 0.05 tolerates errors in 5% of the requests";
            found.add(field, rate.to_string(), "expected a ratio from 0 to 1", fix);
        }
    }
    if update.steps_by != StepUnit::Requests {
        return;
    }
    let field = "Swarmr.Update.StepsBy";
    without_routes(field, update.steps_by.to_string(), found);
    let mut steps = update.steps.iter();
    if let Some(step) = steps.find(|step| matches!(step.size, StepSize::Slots(_))) {
        found.add(
            "Swarmr.Update.Steps",
            step.to_string(),
            "steps by requests must be percentages",
            "use steps such as 10%,50%, or steps by tasks",
        );
    }
    if spec.replicas() == Some(1) && !spec.update_steps().is_empty() {
        found.warn(
            field,
            "steps by requests with 1 replica".to_owned(),
            "the first step replaces the only task, which then gets all requests",
            "use at least 2 replicas",
        );
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::ServiceSpec;
    use crate::validate::{validate, warnings};

    /// Returns a service with one route, in which `changes` replace top-level fields.
    fn spec(changes: &Value) -> ServiceSpec {
        let mut spec = json!({
            "Name": "web",
            "Labels": {"swarmr.route": "a.test=80"},
            "TaskTemplate": {"ContainerSpec": {"Image": "web:1"}},
        });
        let changes = changes.as_object().unwrap().clone();
        spec.as_object_mut().unwrap().extend(changes);
        serde_json::from_value(spec).unwrap()
    }

    fn listing(route: &Value) -> Value {
        json!({"Swarmr": {"Routes": [route]}})
    }

    fn updating(update: &Value) -> Value {
        json!({"Swarmr": {"Update": update}})
    }

    #[test]
    fn a_routed_service_needs_no_virtual_ip_or_port_to_scale_to_zero() {
        let spec = spec(&json!({
            "EndpointSpec": {"Mode": "dnsrr"},
            "Swarmr": {"Autoscale": {"Min": 0, "Max": 3, "RequestsPerS": 100}},
        }));
        assert_eq!(validate(&spec), []);
    }

    #[test]
    fn each_problem_names_its_field() {
        let many = (0..100).map(|n| json!({"Host": format!("h{n}.test"), "Port": 80}));
        let many: Vec<Value> = many.collect();
        let on_host =
            json!({"ContainerSpec": {"Image": "web:1"}, "Networks": [{"Target": "host"}]});
        for (changes, start) in [
            (
                listing(&json!({"Host": "b.test"})),
                "Swarmr.Routes[0].Port: got 0",
            ),
            (
                listing(&json!({"Host": "b.test", "Port": 80, "Path": "api"})),
                "Swarmr.Routes[0].Path: got \"api\"",
            ),
            (
                listing(&json!({"Host": "b.test", "Port": 80, "Timeout": -1})),
                "Swarmr.Routes[0].Timeout",
            ),
            (
                listing(&json!({"Host": "b.test", "Port": 80, "Cache": true})),
                "Swarmr.Routes[0].Cache: got Cache: unknown setting",
            ),
            (
                listing(&json!({"Host": "A.test", "Path": "/", "Port": 81})),
                "Labels[\"swarmr.route\"]: got \"a.test\": a service can have only one route",
            ),
            (
                listing(&json!({"Host": "a.test", "Path": "/x", "Port": 80, "Tls": "off"})),
                "Labels[\"swarmr.route\"]: got a second TLS setting",
            ),
            (
                json!({"Labels": {"swarmr.route.x": "a.test"}}),
                "Labels[\"swarmr.route.x\"]: got \"a.test\": expected HOST[/PATH]=PORT",
            ),
            (
                json!({"Swarmr": {"Routes": many}}),
                "Swarmr.Routes: got 101 routes",
            ),
            (
                json!({"Mode": {"GlobalJob": {}}}),
                "Swarmr.Routes: got a route to a job",
            ),
            (
                json!({"TaskTemplate": on_host}),
                "Swarmr.Routes: got a route to the network host",
            ),
            (
                updating(&json!({"MaxErrorRate": 5})),
                "Swarmr.Update.MaxErrorRate: got 5",
            ),
            (
                updating(&json!({"StepsBy": "requests", "Steps": ["2"]})),
                "Swarmr.Update.Steps: got 2",
            ),
            (
                json!({"Swarmr": {"Rollback": {"MaxErrorRate": 0.1}}}),
                "Swarmr.Rollback: got StepsBy or MaxErrorRate",
            ),
        ] {
            let problems = validate(&spec(&changes));
            assert_eq!(problems.len(), 1, "{problems:?}");
            assert!(problems[0].to_string().starts_with(start), "{problems:?}");
        }
    }

    #[test]
    fn update_settings_without_effect_cause_warnings() {
        let update = json!({"StepsBy": "requests", "Steps": ["10%"], "MaxErrorRate": 0.05});
        let mut spec = spec(&updating(&update));
        let found = |spec: &ServiceSpec| -> Vec<String> {
            warnings(spec).into_iter().map(|it| it.got).collect()
        };
        let one_replica = "steps by requests with 1 replica";
        assert_eq!(found(&spec), [one_replica]);
        spec.labels.clear();
        assert_eq!(found(&spec), ["0.05", "requests", one_replica]);
    }
}
