//! Handlers for nodes.

use std::sync::Arc;

use hyper::StatusCode;
use swarmr_api_types as wire;
use swarmr_api_types::route::filters;
use swarmr_api_types::trust::Roots;
use swarmr_control::compute;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::filters::Filters;
use swarmr_http_server::request::BufferedRequest;
use swarmr_http_server::{chunked, reply};
use swarmr_spec::shell::quote;
use swarmr_spec::{Autopilot, Nanos, Role, parse};
use swarmr_state::{Named as _, Node, Op, State};

use crate::context::Api;
use crate::{HandlerResult, admit};

pub(crate) async fn list(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let mut filters = Filters::parse(req.query.get("filters"), filters::NODES)?;
    filters.read_enum("role", &["worker", "manager"])?;
    filters.read_enum("membership", &["accepted", "pending"])?;
    let state = api.read().await?;
    let consensus = api.control.consensus();
    let roots = roots(&state);
    let nodes = state.nodes().cloned().collect();
    let render = move |node: Arc<Node>| {
        fits(&node, &filters).then(|| wire::node::render(&node, &state, &consensus, &roots))
    };
    chunked::list(nodes, render).await
}

pub(crate) async fn inspect(api: &Api, name: &str) -> HandlerResult {
    let state = api.read().await?;
    let node = state.find_node(name)?;
    reply::ok(&wire::node::render(
        node,
        &state,
        &api.control.consensus(),
        &roots(&state),
    ))
}

pub(crate) async fn update(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let version = req.query.version("node")?;
    let spec = admit::node(&req.body)?;
    let drain_limit = drain_limit(req)?;
    let state = api.read().await?;
    let node = state.find_node(name)?;
    let role = spec.role;
    let op = Op::UpdateNode {
        id: node.id,
        version,
        spec,
        drain_limit,
    };
    api.authorize(&op)?;
    reject_manual_role_change(&state, node, role)?;
    api.propose(op).await?;
    reply::empty(StatusCode::OK)
}

/// Performs a dry run of a drain.
pub(crate) async fn plan_drain(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let limit = drain_limit(req)?;
    let state = api.read().await?;
    let node = state.find_node(name)?;
    let plan = compute::dry_run(|| api.control.rehearse_drain(&state, node, limit)).await?;
    reply::ok(&plan)
}

/// Rejects manual role changes while autopilot is enabled, because it would revert them.
fn reject_manual_role_change(state: &State, node: &Node, role: Role) -> Result<(), ApiError> {
    let Some(autopilot) = state.autopilot().filter(|_| node.spec.role != role) else {
        return Ok(());
    };
    let name = node.name_text();
    let hint = match role {
        Role::Manager => String::new(),
        Role::Worker => format!(
            "to replace it with another node, run swarmr node update --label-add {}={} {}; ",
            Autopilot::LABEL,
            Autopilot::NEVER,
            quote(name)
        ),
    };
    let why = format!(
        "node {name} must remain a {}: this cluster selects its {} managers automatically; {hint}to select them manually, run swarmr update --managers 0 first",
        node.spec.role, autopilot.managers
    );
    Err(ApiError::new(StatusCode::CONFLICT, why))
}

/// Parses the time allowed for a drain: `drainTimeout=5m`, or zero with `force=1`.
fn drain_limit(req: &BufferedRequest) -> Result<Option<Nanos>, ApiError> {
    if req.query.strict_flag("force")? {
        return Ok(Some(Nanos::ZERO));
    }
    let text = req.query.get("drainTimeout").filter(|it| !it.is_empty());
    let limit = text.map(parse::duration).transpose().map_err(|error| {
        ApiError::bad_request(format!("invalid value for drainTimeout: {error}"))
    })?;
    match limit {
        Some(limit) if limit < Nanos::ZERO => Err(ApiError::bad_request(
            "invalid value for drainTimeout: got a negative duration, expected 0 or more, such as 5m",
        )),
        limit => Ok(limit),
    }
}

pub(crate) async fn remove(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let force = req.query.loose_flag("force");
    let id = api.read().await?.find_node(name)?.id;
    api.propose(Op::RemoveNode { id, force }).await?;
    reply::empty(StatusCode::OK)
}

/// Transfers the leadership to a manager.
pub(crate) async fn transfer_leadership(api: &Api, name: &str) -> HandlerResult {
    let state = api.read().await?;
    let node = state.find_node(name)?;
    if node.member.is_none() {
        return Err(ApiError::bad_request(format!(
            "node {name} is not a manager, so it cannot be the leader. Promote it first (swarmr node promote {})",
            quote(name)
        )));
    }
    api.control.hand_over(node.id).await?;
    reply::empty(StatusCode::OK)
}

fn roots(state: &State) -> Roots {
    let cluster = state.cluster();
    cluster
        .map(|cluster| Roots::of(cluster))
        .unwrap_or_default()
}

fn fits(node: &Node, filters: &Filters) -> bool {
    filters.matches_prefix("id", &node.id.to_string())
        && filters.fits("name", |start| {
            node.spec.name.starts_with(start) || node.description.hostname.starts_with(start)
        })
        && filters.matches_swarm_labels("label", &node.description.engine_labels)
        && filters.matches_swarm_labels("node.label", &node.spec.labels)
        && filters.fits("role", |role| node.spec.role.to_string() == role)
        // Every listed node has been accepted.
        && filters.fits("membership", |membership| membership == "accepted")
}
