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

pub(super) fn check_routes(spec: &ServiceSpec, findings: &mut Findings) {
    let count = spec.listed_routes().len() + spec.route_labels().count();
    if count > MAX_ROUTES {
        return findings.add(
            FIELD,
            format!("{count} routes"),
            &format!("a service can have at most {MAX_ROUTES} routes"),
            "use a wildcard host or a shorter path prefix",
        );
    }
    let mut routes = check_listed(FIELD, spec.listed_routes(), findings);
    for (key, text) in spec.route_labels() {
        let at = format!("Labels[{}]", quoted(key));
        match text.parse::<HttpRoute>() {
            Ok(route) => routes.push((at, route)),
            Err(error) => {
                let allowed = format!("expected {}", error.allowed);
                findings.add(at, quoted(&error.got), &allowed, "");
            }
        }
    }
    check_conflicts(&routes, findings);
    refuse_kubernetes_secrets(&routes, findings);
    if count > 0 {
        check_reachable(spec, findings);
    }
}

pub(super) fn check_selector_routes(spec: &SelectorServiceSpec, findings: &mut Findings) {
    if spec.routes.len() > MAX_ROUTES {
        return findings.at_most("Routes", spec.routes.len(), MAX_ROUTES);
    }
    let routes = check_listed("Routes", &spec.routes, findings);
    check_conflicts(&routes, findings);
    if !spec.kubernetes {
        refuse_kubernetes_secrets(&routes, findings);
    }
    let maps_ports = (spec.kubernetes && spec.external_name.is_empty()) || !spec.ports.is_empty();
    for (at, route) in &routes {
        if maps_ports && route.redirect_to.is_none() && spec.routed_port(route).is_none() {
            findings.add(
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
    findings: &mut Findings,
) -> Vec<(String, HttpRoute)> {
    let mut listed = Vec::new();
    for (index, route) in routes.iter().enumerate() {
        let at = format!("{field}[{index}]");
        check_unknown_fields(&at, &route.other, findings);
        for mut problem in route.problems() {
            problem.field = format!("{at}.{}", problem.field);
            findings.problems.push(problem);
        }
        listed.push((at, route.clone()));
    }
    listed
}

fn refuse_kubernetes_secrets(routes: &[(String, HttpRoute)], findings: &mut Findings) {
    for (at, route) in routes {
        if matches!(route.tls, RouteTls::KubernetesSecret(_)) {
            findings.add(
                format!("{at}.Tls"),
                quoted(&route.tls.to_string()),
                "only an Ingress can use a Kubernetes Secret",
                "use tls=secret:NAME",
            );
        }
    }
}

/// Checks the routes against each other. Each comes with the path of its field.
fn check_conflicts(routes: &[(String, HttpRoute)], findings: &mut Findings) {
    let mut addresses = BTreeSet::new();
    let mut sources = BTreeMap::new();
    for (at, route) in routes {
        let source = route.certificate_source();
        if !addresses.insert(route.address()) {
            findings.add(
                at,
                quoted(&route.address()),
                "a service can have only one route for a host and path",
                "remove one of them",
            );
        } else if *sources.entry(route.host()).or_insert(source.clone()) != source {
            findings.add(
                at,
                format!("a second TLS setting for {}", quoted(&route.host())),
                "a host has one certificate for all its paths",
                "set the same tls on all routes of the host",
            );
        }
    }
}

fn check_reachable(spec: &ServiceSpec, findings: &mut Findings) {
    if spec.mode.is_job() {
        findings.add(
            FIELD,
            "a route to a job".to_owned(),
            "only long-running services can have routes",
            "remove the route, or use the mode replicated or global",
        );
    }
    let mut networks = spec.networks().iter().map(|it| it.target.as_str());
    if let Some(network) = networks.find(|name| matches!(*name, "host" | "none")) {
        findings.add(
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
    findings: &mut Findings,
) {
    let without_routes = |field: &str, got: String, findings: &mut Findings| {
        if !spec.has_routes() {
            let allowed = "only routed requests count, and the service has no routes";
            findings.warn(field, got, allowed, "add a route, or remove the setting");
        }
    };
    if let Some(rate) = update.max_error_rate {
        let field = "Swarmr.Update.MaxErrorRate";
        without_routes(field, rate.to_string(), findings);
        if !(0.0..=1.0).contains(&rate) {
            let fix = "for example, 0.05 tolerates errors in 5% of the requests";
            findings.add(field, rate.to_string(), "expected a ratio from 0 to 1", fix);
        }
    }
    if update.steps_by != StepUnit::Requests {
        return;
    }
    let field = "Swarmr.Update.StepsBy";
    without_routes(field, update.steps_by.to_string(), findings);
    let mut steps = update.steps.iter();
    if let Some(step) = steps.find(|step| matches!(step.size, StepSize::Slots(_))) {
        findings.add(
            "Swarmr.Update.Steps",
            step.to_string(),
            "steps by requests must be percentages",
            "use steps such as 10%,50%, or steps by tasks",
        );
    }
    if spec.replicas() == Some(1) && !spec.update_steps().is_empty() {
        findings.warn(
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

    fn with_route(route: &Value) -> Value {
        json!({"Swarmr": {"Routes": [route]}})
    }

    fn with_update(update: &Value) -> Value {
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
                with_route(&json!({"Host": "b.test"})),
                "Swarmr.Routes[0].Port: got 0",
            ),
            (
                with_route(&json!({"Host": "b.test", "Port": 80, "Path": "api"})),
                "Swarmr.Routes[0].Path: got \"api\"",
            ),
            (
                with_route(&json!({"Host": "b.test", "Port": 80, "Timeout": -1})),
                "Swarmr.Routes[0].Timeout",
            ),
            (
                with_route(&json!({"Host": "b.test", "Port": 80, "Cache": true})),
                "Swarmr.Routes[0].Cache: got Cache: unknown setting",
            ),
            (
                with_route(&json!({"Host": "A.test", "Path": "/", "Port": 81})),
                "Labels[\"swarmr.route\"]: got \"a.test\": a service can have only one route",
            ),
            (
                with_route(&json!({"Host": "a.test", "Path": "/x", "Port": 80, "Tls": "off"})),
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
                with_update(&json!({"MaxErrorRate": 5})),
                "Swarmr.Update.MaxErrorRate: got 5",
            ),
            (
                with_update(&json!({"StepsBy": "requests", "Steps": ["2"]})),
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
        let mut spec = spec(&with_update(&update));
        let findings = |spec: &ServiceSpec| -> Vec<String> {
            warnings(spec).into_iter().map(|it| it.got).collect()
        };
        let one_replica = "steps by requests with 1 replica";
        assert_eq!(findings(&spec), [one_replica]);
        spec.labels.clear();
        assert_eq!(findings(&spec), ["0.05", "requests", one_replica]);
    }
}
