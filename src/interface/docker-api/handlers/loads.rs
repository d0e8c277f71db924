//! `/swarmr/v1/load`: the current resource usage of nodes, services and tasks, and the history of
//! any one of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::StreamExt as _;
use swarmr_api_types::image::NodeError;
use swarmr_api_types::load::{LoadReport, NodeUsage, ServiceUsage, TaskUsage, Traffic};
use swarmr_control::compute;
use swarmr_control::status::name;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::instant::instant;
use swarmr_http_server::query::Query;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_protocol::load::{
    DETAILED_S, HistoryQuery, LoadHistory, Loads, REMEMBERED_S, STEPS_MAX, Subject, Usage, WINDOW_S,
};
use swarmr_spec::extension::ContainerRole;
use swarmr_spec::service::Resources;
use swarmr_spec::{NodeId, ServiceId, TaskId, Timestamp, parse};
use swarmr_state::{Node, State, Task};

use crate::HandlerResult;
use crate::context::Api;

/// Number of nodes whose history is queried concurrently.
const CONCURRENCY: usize = 32;
const NS_PER_S: i64 = 1_000_000_000;
const MINUTE_S: u64 = 60;
/// Default number of steps in a history.
const STEPS: u64 = 120;

/// The subject of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scope {
    All,
    /// All nodes, without their tasks.
    Nodes,
    Node(NodeId),
    Service(ServiceId),
    Task(TaskId),
}

pub(crate) async fn show(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let state = api.read().await?;
    let scope = Scope::read(&state, &req.query)?;
    let span = Span::read(&req.query, api.control.now())?;
    let mut loads = api.control.loads(&scope.nodes(&state)).await?;
    let history = match span {
        Some(span) => Some(history(api, &state, scope, span, &mut loads.missing).await?),
        None => None,
    };
    let respond = || {
        let mut report = report(&state, &loads, scope);
        if api.caller.namespaces().is_some() {
            // Tasks and services are those of the state, but a proxy reports on all namespaces.
            for NodeUsage { load, .. } in &mut report.nodes {
                load.routes.retain(|it| state.service(it.service).is_some());
                load.proxy = None;
            }
        }
        reply::ok(&LoadReport { history, ..report })
    };
    compute::run(respond).await
}

/// Sums the history from all nodes in scope. Nodes whose query fails are added to `missing`.
async fn history(
    api: &Api,
    state: &State,
    scope: Scope,
    span: Span,
    missing: &mut BTreeMap<NodeId, String>,
) -> Result<LoadHistory, ApiError> {
    let of = match scope {
        Scope::All => {
            return Err(ApiError::bad_request(
                "the parameter since requires one of nodes, node, service or task",
            ));
        }
        Scope::Nodes | Scope::Node(_) => Subject::Node,
        Scope::Service(service) => Subject::Service(service),
        Scope::Task(task) => Subject::Task(task),
    };
    let Span { since, step_s } = span;
    let history_query = HistoryQuery { of, since, step_s };
    let nodes = scope.nodes(state).into_iter();
    let nodes = nodes.filter_map(|id| state.node(id).cloned());
    let nodes: Vec<Arc<Node>> = nodes.filter(|node| node.responds()).collect();
    let req = futures::stream::iter(nodes).map(|node| async move {
        let reported = api
            .control
            .load_history(node.id, &node.addr, history_query)
            .await;
        (node.id, reported)
    });
    let reported: Vec<_> = req.buffer_unordered(CONCURRENCY).collect().await;
    let mut history = LoadHistory {
        since,
        step_s,
        ..LoadHistory::default()
    };
    for (node, reported) in reported {
        match reported {
            Ok(reported) => history.add(&reported),
            Err(why) => {
                missing.entry(node).or_insert(why);
            }
        }
    }
    Ok(history)
}

impl Scope {
    fn read(state: &State, query: &Query) -> Result<Self, ApiError> {
        let node = query.get("node");
        let service = query.get("service");
        let task = query.get("task");
        match (query.strict_flag("nodes")?, node, service, task) {
            (false, None, None, None) => Ok(Self::All),
            (true, None, None, None) => Ok(Self::Nodes),
            (false, Some(node), None, None) => Ok(Self::Node(state.find_node(node)?.id)),
            (false, None, Some(name), None) => Ok(Self::Service(state.find_service(name)?.id)),
            (false, None, None, Some(task)) => Ok(Self::Task(state.find_task(task)?.id)),
            _ => Err(ApiError::bad_request(
                "the parameters nodes, node, service and task are mutually exclusive",
            )),
        }
    }

    fn includes(self, task: &Task) -> bool {
        match self {
            Self::All => true,
            Self::Nodes => false,
            Self::Node(node) => task.node == Some(node),
            Self::Service(service) => task.service == service,
            Self::Task(id) => task.id == id,
        }
    }

    /// Returns the nodes that have data for this scope.
    fn nodes(self, state: &State) -> Vec<NodeId> {
        let nodes: BTreeSet<NodeId> = match self {
            Self::All | Self::Nodes => state.nodes().map(|node| node.id).collect(),
            Self::Node(node) => [node].into(),
            Self::Service(id) => {
                // Every node's proxy counts requests, whether or not the node has a task.
                let is_routed = state.service(id).is_some_and(|it| it.spec.has_routes());
                let proxies = state.nodes().filter(|node| is_routed && node.responds());
                let hosts = state.tasks_of(id).filter_map(|task| task.node);
                hosts.chain(proxies.map(|node| node.id)).collect()
            }
            Self::Task(id) => state
                .task(id)
                .and_then(|task| task.node)
                .into_iter()
                .collect(),
        };
        nodes.into_iter().collect()
    }
}

/// The time range of a history, with a step that matches the resolution that nodes keep.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Span {
    since: Timestamp,
    step_s: u32,
}

impl Span {
    fn read(query: &Query, now: Timestamp) -> Result<Option<Self>, ApiError> {
        let step = query.get("step").map(parse::duration).transpose();
        let step = step.map_err(|error| ApiError::bad_request(format!("invalid step: {error}")))?;
        let since = query.get("since").map(|since| instant(since, now));
        let Some(since) = since.transpose()? else {
            return Ok(None);
        };
        Ok(Some(Self::new(
            since,
            now,
            step.map(|it| it.to_std().as_secs()),
        )))
    }

    fn new(since: Timestamp, now: Timestamp, step_s: Option<u64>) -> Self {
        let length_s = (now - since).to_std().as_secs().min(REMEMBERED_S);
        let unit_s = if length_s > DETAILED_S {
            MINUTE_S
        } else {
            WINDOW_S
        };
        let requested_s = step_s.unwrap_or(length_s / STEPS);
        let step_s = requested_s
            .max(length_s.div_ceil(STEPS_MAX))
            .clamp(1, REMEMBERED_S);
        let step_s = step_s.next_multiple_of(unit_s);
        let now_s = now.0.div_euclid(NS_PER_S);
        // Align the start to the step, so that nodes queried at different times use the same steps.
        let since_s = now_s.saturating_sub_unsigned(length_s);
        let since_s = since_s - since_s.rem_euclid(i64::try_from(step_s).unwrap_or(1));
        Self {
            since: Timestamp(since_s.saturating_mul(NS_PER_S)),
            step_s: u32::try_from(step_s).unwrap_or(u32::MAX),
        }
    }
}

/// Builds the report from the nodes' replies, with the names from the cluster's state.
fn report(state: &State, loads: &Loads, scope: Scope) -> LoadReport {
    let hostname = |id: NodeId| {
        let node = state.node(id);
        node.map_or_else(|| id.to_string(), |node| name(node).to_owned())
    };
    let mut tasks = Vec::new();
    let mut services: BTreeMap<ServiceId, ServiceUsage> = BTreeMap::new();
    for (node, load) in &loads.nodes {
        let node = hostname(*node);
        for load in &load.tasks {
            let Some(task) = state.task(load.task).filter(|task| scope.includes(task)) else {
                continue;
            };
            let reported = task_usage(state, task, &node, &load.usage);
            let service = services.entry(task.service);
            let service = service.or_insert_with(|| no_usage(task.service, &reported.service));
            service.tasks += 1;
            service.usage.add(&load.usage);
            tasks.push(reported);
        }
    }
    add_traffic(&mut services, state, loads, scope);
    let shows_nodes = matches!(scope, Scope::All | Scope::Nodes | Scope::Node(_));
    let nodes = loads.nodes.iter().filter(|_| shows_nodes);
    let missing = loads.missing.iter();
    LoadReport {
        nodes: nodes
            .map(|(id, load)| NodeUsage {
                id: *id,
                hostname: hostname(*id),
                load: load.without_tasks(),
            })
            .collect(),
        services: services.into_values().collect(),
        tasks,
        errors: missing
            .map(|(id, why)| NodeError {
                hostname: hostname(*id),
                error: why.clone(),
            })
            .collect(),
        history: None,
    }
}

/// Adds the routed services in scope, even those without tasks, and the requests that they receive.
fn add_traffic(
    services: &mut BTreeMap<ServiceId, ServiceUsage>,
    state: &State,
    loads: &Loads,
    scope: Scope,
) {
    let mut sums: BTreeMap<ServiceId, Traffic> = BTreeMap::new();
    for route in loads.routes() {
        sums.entry(route.service).or_default().add(&route.traffic);
    }
    for service in state.routed_services() {
        if scope != Scope::All && scope != Scope::Service(service.id) {
            continue;
        }
        let row = services.entry(service.id);
        let row = row.or_insert_with(|| no_usage(service.id, service.name()));
        row.traffic = sums.remove(&service.id);
        row.usage.requests_per_s = row.traffic.as_ref().map(|it| it.requests_per_s);
        row.usage.errors_per_s = row.traffic.as_ref().map(|it| it.errors_per_s);
    }
}

fn no_usage(id: ServiceId, name: &str) -> ServiceUsage {
    ServiceUsage {
        id,
        name: name.to_owned(),
        tasks: 0,
        usage: Usage::default(),
        traffic: None,
    }
}

fn task_usage(state: &State, task: &Task, node: &str, usage: &Usage) -> TaskUsage {
    let service = state.service(task.service);
    let spec = service.and_then(|service| service.spec_at(task.spec_version));
    // A task is unlimited if one of its long-running containers is.
    let limit = |of: fn(&Resources) -> i64| {
        let long_running = spec?
            .containers()
            .filter(|it| it.role != ContainerRole::Init);
        let mut limits = long_running.map(|it| it.resources?.limits.as_ref().map(of));
        limits.try_fold(0_u64, |sum, limit| {
            let limit = u64::try_from(limit?).ok().filter(|limit| *limit > 0)?;
            Some(sum.saturating_add(limit))
        })
    };
    let service = service.map_or_else(|| task.service.to_string(), |it| it.name().to_owned());
    TaskUsage {
        id: task.id,
        name: format!("{service}.{}", task.slot),
        service,
        node: node.to_owned(),
        cores_limit: limit(|it| it.nano_cpus).map(|nano_cpus| nano_cpus as f64 / 1e9),
        memory_limit_bytes: limit(|it| it.memory_bytes),
        usage: usage.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_match_the_resolution_of_nodes() {
        let now = Timestamp(1_000_003 * NS_PER_S);
        let span = |ago_s: i64, step_s| {
            let since = Timestamp(now.0 - ago_s * NS_PER_S);
            let span = Span::new(since, now, step_s);
            let ago_s = (now - span.since).0 / NS_PER_S;
            (ago_s, span.step_s)
        };
        // Each pair is the start in seconds before now, aligned to the step, and the step.
        assert_eq!(span(600, None), (603, 5));
        assert_eq!(span(3600, None), (3613, 30));
        assert_eq!(span(3600, Some(7)), (3603, 10));
        assert_eq!(span(2 * 3600, Some(1)), (7243, 60));
        assert_eq!(span(24 * 3600, None), (87_043, 720));
        assert_eq!(span(100 * 24 * 3600, None).1, 720);
        assert_eq!(span(-60, None), (3, 5));
    }
}
