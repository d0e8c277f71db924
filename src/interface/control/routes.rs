//! Lists the HTTP routes as a pure function of the state.

use std::collections::BTreeMap;

use crate::certificates::describe;
use crate::status::name;
use swarmr_api_types::http_route::{
    BackendInfo, CertificateInfo, CertificateState, RouteInfo, RouteTarget,
};
use swarmr_spec::{ServiceId, Timestamp};
use swarmr_state::State;
use swarmr_state::assignment::{AssignedRoute, RouteBackend};

/// Every protected route repeats these nodes.
const UNRESPONSIVE_NODES_MAX: usize = 20;

/// Returns the routes in the order of their hosts and paths, without traffic. A route is listed,
/// with all of its services, if `is_selected` accepts one of them and the host. `now` is cluster time.
pub fn list_routes(
    state: &State,
    now: Timestamp,
    is_selected: impl Fn(ServiceId, &str) -> bool,
) -> Vec<RouteInfo> {
    let Some(cluster) = state.cluster() else {
        return Vec::new();
    };
    let mut groups: BTreeMap<(String, String), Vec<AssignedRoute>> = BTreeMap::new();
    for assigned in state.assigned_routes() {
        let key = (assigned.route.host(), assigned.route.pattern());
        groups.entry(key).or_default().push(assigned);
    }
    let nodes = state.nodes();
    let nodes = nodes.filter(|it| !it.responds() && !it.status.has_left());
    let names = nodes.map(|it| name(it).to_owned());
    let unresponsive = Vec::from_iter(names.take(UNRESPONSIVE_NODES_MAX));
    let routes = groups.into_iter().filter_map(|((host, path), group)| {
        let is_listed = group.iter().any(|it| is_selected(it.service, &host));
        // The services of a route agree on the options that matter here.
        let route = &group.first().filter(|_| is_listed)?.route;
        let source = route.certificate_source();
        let certificate = source.map(|source| describe(state, &host, &source, now));
        let mut problems = backend_problems(state, &group);
        let auth_problem = group.first().and_then(|it| state.auth_outage(it));
        problems.extend(auth_problem.map(|why| format!("All requests are refused: {why}.")));
        if route.redirects() {
            problems.extend(certificate.as_ref().and_then(certificate_problem));
        }
        let mut info = RouteInfo {
            url: cluster.spec.routing().url(route),
            host,
            path,
            targets: group.iter().map(|it| target(state, it)).collect(),
            certificate,
            traffic: None,
            problems,
            unresponsive_nodes: Vec::new(),
        };
        if route.is_protected() {
            info.unresponsive_nodes.clone_from(&unresponsive);
        }
        let mut of_nodes = Vec::from_iter(info.access_problems());
        info.problems.append(&mut of_nodes);
        Some(info)
    });
    routes.collect()
}

fn target(state: &State, assigned: &AssignedRoute) -> RouteTarget {
    let backend = |backend: &RouteBackend| {
        let task = state.task(backend.task)?;
        let service = state.service_or_departed(task.service)?;
        Some(BackendInfo {
            task_id: backend.task,
            name: format!("{}.{}", service.name(), task.slot),
            node: name(state.node(backend.node)?).to_owned(),
            address: format!("{}:{}", backend.address, backend.port(&assigned.route)?),
            weight: backend.weight,
        })
    };
    let mut backends: Vec<BackendInfo> = assigned.backends.iter().filter_map(backend).collect();
    // Comparing lengths first puts web.2 before web.10.
    backends.sort_by_cached_key(|backend| (backend.name.len(), backend.name.clone()));
    RouteTarget {
        service_id: assigned.service,
        service_name: assigned.service_name.clone(),
        route: assigned.route.clone(),
        backends,
        traffic: None,
    }
}

fn backend_problems(state: &State, group: &[AssignedRoute]) -> Vec<String> {
    let receives = |it: &&AssignedRoute| it.route.weight != Some(0);
    if !group.iter().any(|it| receives(&it)) {
        return vec!["No service receives requests, because all weights are 0.".to_owned()];
    }
    let is_down = |it: &&AssignedRoute| !state.has_destination(it);
    let down = group.iter().filter(receives).filter(is_down);
    down.map(|it| format!("Service {} has no task that is ready.", it.service_name))
        .collect()
}

/// Explains why a host has no certificate that clients accept.
fn certificate_problem(certificate: &CertificateInfo) -> Option<String> {
    let what = match certificate.state {
        CertificateState::Valid => return None,
        // The renewal is failing, but the current certificate still works.
        CertificateState::Failing if certificate.not_after.is_some() => return None,
        CertificateState::Pending => "The certificate has not been issued yet",
        CertificateState::Failing => "The host has no usable certificate",
        CertificateState::Expired => "The certificate has expired",
    };
    Some(match &certificate.error {
        Some(error) => format!("{what}: {}.", error.trim_end_matches('.')),
        None => format!("{what}."),
    })
}

#[cfg(test)]
mod tests {
    use swarmr_spec::{NodeId, Role};
    use swarmr_state::Op;
    use swarmr_state::command::NodeObservation;
    use swarmr_state::objects::node::NodeState;
    use swarmr_state::testing::add_node;

    use super::*;
    use crate::certificates::testing::{apply, at, cluster, set_routes};

    #[test]
    fn a_protected_route_names_the_nodes_that_may_lack_its_rules() {
        let mut state = cluster();
        set_routes(&mut state, &["a.test=80,allow=192.0.2.0/24", "b.test=80"]);
        apply(&mut state, Op::AddNode(Box::new(add_node(2, Role::Worker))));
        for (observed, count) in [(NodeState::Down, 1), (NodeState::Ready, 0)] {
            let observation = NodeObservation {
                node: NodeId::from_bits(2),
                state: Some((observed, String::new())),
                description: None,
                addr: None,
            };
            apply(&mut state, Op::ObserveNodes(vec![observation]));
            let routes = list_routes(&state, at(0), |_, _| true);
            let counts = routes.iter().map(|route| {
                let problems = route.problems.iter();
                problems.filter(|it| it.starts_with("Node n2 ")).count()
            });
            assert_eq!(Vec::from_iter(counts), [count, 0]);
        }
    }
}
