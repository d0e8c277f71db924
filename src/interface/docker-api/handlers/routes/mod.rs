//! `/swarmr/v1/routes`: the HTTP routes with their backends, certificates and traffic.

pub(crate) mod stats;

use std::collections::BTreeMap;

use hyper::StatusCode;
use swarmr_api_types::http_route::{CertificateRenewal, RouteCa, RouteInfo, Traffic};
use swarmr_control::compute;
use swarmr_control::routes::list_routes;
use swarmr_control::status::name;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_protocol::load::Loads;
use swarmr_spec::{NodeId, ServiceId};
use swarmr_state::Op;
use swarmr_state::State;
use swarmr_state::objects::routing::{CertificateChange, Renewal, RenewalReason};

use crate::HandlerResult;
use crate::context::Api;

/// Maximum number of node problems that are listed, because every route repeats them.
const MAX_NODE_PROBLEMS: usize = 20;

pub(crate) async fn list(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let with_traffic = req.query.strict_flag("traffic")?;
    let state = api.read().await?;
    let service = req.query.get("service").map(|name| {
        let selector = state.routed_selectors().find(|it| it.name() == name);
        match selector {
            Some(selector) => Ok(selector.route_id()),
            None => state.find_service(name).map(|service| service.id),
        }
    });
    let service = service.transpose()?;
    let host = req.query.get("host");
    let is_selected = |other_service: ServiceId, other_host: &str| {
        service.is_none_or(|it| it == other_service)
            && host.is_none_or(|it| it.eq_ignore_ascii_case(other_host))
    };
    let now = api.control.cluster_time(&state);
    let mut routes = compute::run(|| list_routes(&state, now, is_selected)).await;
    if with_traffic && !routes.is_empty() {
        let nodes = state.nodes().filter(|node| node.responds());
        let nodes: Vec<NodeId> = nodes.map(|node| node.id).collect();
        let loads = api.control.loads(&nodes).await?;
        // A proxy's problems can name the hosts and services of any namespace.
        let problems = match api.caller.namespaces() {
            Some(_) => Vec::new(),
            None => node_problems(&state, &loads),
        };
        compute::run(|| add_reports(&mut routes, &problems, &loads)).await;
    }
    compute::run(|| reply::ok(&routes)).await
}

pub(crate) async fn authority(api: &Api) -> HandlerResult {
    let state = api.read_unrestricted().await?;
    let authority = state.route_authority().ok_or_else(|| {
        ApiError::new(
            StatusCode::NOT_FOUND,
            "the cluster has no CA for routes yet: it is created for the first route with a \
             private host name or with tls=cluster",
        )
    })?;
    reply::ok(&RouteCa {
        certificate: authority.certificate.clone(),
    })
}

pub(crate) async fn renew(api: &Api, host: &str) -> HandlerResult {
    let state = api.read().await?;
    let host = host.to_ascii_lowercase();
    let mut hosts = state.certificate_hosts().into_iter();
    let Some((_, source)) = hosts.find(|(other, _)| *other == host) else {
        let message = format!("no route with TLS has the host {host}");
        return Err(ApiError::new(StatusCode::NOT_FOUND, message));
    };
    if !source.is_issued() {
        let message =
            format!("the certificate of {host} comes from {source}; replace that secret instead");
        return Err(ApiError::new(StatusCode::CONFLICT, message));
    }
    let renewal = Renewal {
        at: api.control.cluster_time(&state),
        reason: RenewalReason::Requested,
    };
    let change = CertificateChange::Renew { host, renewal };
    api.propose(Op::ChangeCertificates(Box::new(change)))
        .await?;
    reply::ok(&CertificateRenewal {
        renew_at: renewal.at,
    })
}

/// Adds the traffic and the problems that the nodes have reported.
fn add_reports(routes: &mut [RouteInfo], problems: &[String], loads: &Loads) {
    let mut sums: BTreeMap<(&str, &str, ServiceId), Traffic> = BTreeMap::new();
    for load in loads.routes() {
        let key = (load.host.as_str(), load.path.as_str(), load.service);
        sums.entry(key).or_default().add(&load.traffic);
    }
    for route in routes {
        for target in &mut route.targets {
            let key = (route.host.as_str(), route.path.as_str(), target.service_id);
            target.traffic = sums.get(&key).cloned();
            if let Some(traffic) = &target.traffic {
                route.traffic.get_or_insert_default().add(traffic);
            }
        }
        route.problems.extend_from_slice(problems);
    }
}

fn node_problems(state: &State, loads: &Loads) -> Vec<String> {
    let sentence = |node: &NodeId, what: &str, why: &str| {
        let node = name(state.node(*node)?);
        let why = why.trim_end_matches('.');
        Some(format!("Node {node} {what}: {why}."))
    };
    let reported = loads.nodes.iter().flat_map(|(node, load)| {
        let problems = load.proxy.iter().flat_map(|proxy| &proxy.problems);
        problems.filter_map(move |why| sentence(node, "reports a problem", why))
    });
    let missing = loads.missing.iter();
    let missing = missing.filter_map(|(node, why)| sentence(node, "did not report", why));
    let mut problems: Vec<String> = reported.chain(missing).collect();
    if problems.len() > MAX_NODE_PROBLEMS {
        let more = problems.len() - MAX_NODE_PROBLEMS;
        problems.truncate(MAX_NODE_PROBLEMS);
        problems.push(format!("Node problems that are not listed: {more}."));
    }
    problems
}
