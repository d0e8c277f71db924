//! Waits until a service's routes have their certificates and answer.

use std::collections::BTreeSet;
use std::time::Duration;

use swarmr_api_types::http_route::RouteInfo;
use swarmr_client::api;
use tokio::time::{Instant, sleep};

use super::probe;
use crate::commands::route;
use crate::connect::context::Context;
use crate::connect::endpoint::Host;
use crate::output::failure::{Exit, Failure};
use crate::progress::{Line, ProgressRenderer};

/// Each poll queries all nodes.
const POLL_PERIOD: Duration = Duration::from_millis(500);

/// The node that the command talks to.
struct ProbedNode {
    name: String,
    /// The addresses to try, in order.
    addresses: Vec<String>,
}

pub(super) async fn wait(
    context: &Context,
    service: &str,
    deadline: Instant,
    quiet: bool,
) -> Result<(), Failure> {
    let outcome = tokio::select! {
        outcome = poll(context, service, deadline, quiet) => outcome,
        _ = tokio::signal::ctrl_c() => Err(Failure::new(Exit::Interrupted, "interrupted")),
    };
    outcome.map_err(|failure| {
        failure.next(format!(
            "The service stays in place. See \"swarmr route ls\" and \"swarmr logs {service}\"."
        ))
    })
}

async fn poll(
    context: &Context,
    service: &str,
    deadline: Instant,
    quiet: bool,
) -> Result<(), Failure> {
    let node = probed_node(context).await?;
    let mut renderer = ProgressRenderer::new(quiet);
    let query = [("service", service), route::FROM_NODES];
    loop {
        let missing = match context.call(api::routes::list().query(&query)).await {
            Ok(routes) => match check(context, &routes, &node, deadline, &mut renderer).await? {
                Some(missing) => missing,
                None => return Ok(()),
            },
            // A leader election may be in progress.
            Err(failure) if matches!(failure.exit, Exit::Unreachable | Exit::TimedOut) => {
                failure.message.to_string()
            }
            Err(failure) => return Err(failure),
        };
        if Instant::now() >= deadline {
            return Err(Failure::new(
                Exit::TimedOut,
                format!("timed out: {missing}"),
            ));
        }
        sleep(POLL_PERIOD).await;
    }
}

/// Checks each route once. Returns what is still missing, if anything.
async fn check(
    context: &Context,
    routes: &[RouteInfo],
    node: &ProbedNode,
    deadline: Instant,
    renderer: &mut ProgressRenderer,
) -> Result<Option<String>, Failure> {
    if routes.is_empty() {
        return Err(Failure::error("the service no longer has a route"));
    }
    let mut lines = Vec::new();
    let mut missing = None;
    for route in routes {
        let not_ready_reason = match route::pending_certificate(context, route, deadline)? {
            Some(reason) => Some(reason),
            None => response_error(context, route, node).await,
        };
        let text = not_ready_reason
            .clone()
            .unwrap_or_else(|| "ready".to_owned());
        lines.push(Line::plain(&route.url, text));
        missing = missing.or(not_ready_reason.map(|it| format!("{}: {it}", route.url)));
    }
    renderer.paint(&lines);
    if missing.is_none() {
        let problems: BTreeSet<&String> = routes.iter().flat_map(|it| &it.problems).collect();
        for problem in problems {
            context.say(&format!("warning: {problem}"));
        }
    }
    Ok(missing)
}

async fn response_error(context: &Context, route: &RouteInfo, node: &ProbedNode) -> Option<String> {
    let about_node = format!("Node {} ", node.name);
    let mut problems = route
        .problems
        .iter()
        .filter(|it| it.starts_with(&about_node));
    // If the proxy could not take its port, a response would be another program's.
    if let Ok((_, port)) = probe::parse(&route.url)
        && let Some(problem) = problems
            .clone()
            .find(|it| it.contains(&format!(" port {port} ")))
    {
        return Some(problem.clone());
    }
    let reason = probe::request(&context.client, &node.addresses, &route.url)
        .await
        .err()?;
    Some(match problems.next() {
        Some(problem) => format!("waiting for a response: {reason}. {problem}"),
        None => format!("waiting for a response: {reason}"),
    })
}

async fn probed_node(context: &Context) -> Result<ProbedNode, Failure> {
    let info = context.swarm_info().await?;
    let node = context.call(api::nodes::inspect(&info.node_id)).await?;
    let addresses = match context.client.socket().to_string_lossy().parse::<Host>() {
        Ok(Host::Manager { host, .. }) => vec![host],
        // Behind NAT, a node may not reach its own advertised address.
        _ => vec![info.node_addr, "127.0.0.1".to_owned()],
    };
    Ok(ProbedNode {
        name: node.name().to_owned(),
        addresses,
    })
}
