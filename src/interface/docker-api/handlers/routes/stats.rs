//! `/swarmr/v1/routes/stats`: asks the nodes for the history of a host's routes.

use std::collections::{BTreeMap, BTreeSet};

use futures::StreamExt as _;
use swarmr_api_types::image::NodeError;
use swarmr_api_types::route_stats::RouteStats;
use swarmr_control::compute;
use swarmr_control::route_stats::RouteSums;
use swarmr_control::routes::list_routes;
use swarmr_control::status::name;
use swarmr_http_server::instant::instant;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_protocol::load::{HistoryQuery, Subject};
use swarmr_state::Feature;

use crate::HandlerResult;
use crate::context::Api;

/// Number of queries that run concurrently.
const CONCURRENCY: usize = 32;

pub(crate) async fn show(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let now = api.control.now();
    let since = instant(req.query.get("since").unwrap_or("24h"), now)?;
    let host = req.query.get("host").unwrap_or_default();
    let path = req.query.get("path");
    // The state has only the caller's routes, and nodes are asked only about their services.
    let state = api.read().await?;
    let is_selected = |_, other: &str| host.eq_ignore_ascii_case(other);
    let mut routes = compute::run(|| list_routes(&state, now, is_selected)).await;
    routes.retain(|route| path.is_none_or(|it| it == route.path));
    let targets = routes.iter().flat_map(|it| &it.targets);
    let services = BTreeSet::from_iter(targets.map(|it| it.service_id));

    let mut sums = RouteSums::new(since, now);
    let mut queries = Vec::new();
    let mut errors = BTreeMap::new();
    for node in state.nodes().filter(|node| node.responds()) {
        if !node.description.supports(Feature::RouteHistories) {
            let why = "its swarmr is too old to keep the history of routes; upgrade it there";
            errors.insert(name(node).to_owned(), why.to_owned());
            continue;
        }
        for service in &services {
            let query = HistoryQuery {
                of: Subject::Requests(*service),
                since: sums.since,
                step_s: sums.step_s,
            };
            queries.push((node.clone(), query));
        }
    }
    let answers = futures::stream::iter(queries).map(|(node, query)| async move {
        let answer = api.control.load_history(node.id, &node.addr, query).await;
        (node, answer)
    });
    let mut answers = answers.buffer_unordered(CONCURRENCY);
    while let Some((node, answer)) = answers.next().await {
        match answer {
            Ok(history) => {
                for route in history.routes {
                    if routes
                        .iter()
                        .any(|it| it.host == route.host && it.path == route.path)
                    {
                        sums.add(route);
                    }
                }
            }
            Err(error) => drop(errors.insert(name(&node).to_owned(), error)),
        }
    }
    let errors = errors.into_iter();
    let errors = Vec::from_iter(errors.map(|(hostname, error)| NodeError { hostname, error }));
    let report = compute::run(|| sums.report(&state, &routes)).await;
    reply::ok(&RouteStats { errors, ..report })
}
