//! Container requests. They go to the local engine or, on a manager, to the node that runs the task.

mod audit;
mod guard;
mod key_order;
mod list;
mod location;
mod own;
mod redact;
mod viewer;

use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt as _;
use hyper::header::HeaderMap;
use hyper::{Method, Request, Response, StatusCode};
use serde_json::Value;
use swarmr_engine_client::Engine;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::query::ApiVersion;
use swarmr_http_server::reply;
use swarmr_http_server::upload::Upload;
use tokio::time::timeout;

use self::key_order::{KeyOrder, Ordered};
pub(crate) use self::list::list;
use swarmr_api_types::route::endpoint::BodyCheck;
use swarmr_api_types::uri::{encode, segments};
use swarmr_control::status::name;
use swarmr_protocol::engine::EngineRequest;
use swarmr_spec::NodeId;
use swarmr_state::Node;

use self::location::{ContainerLocation, Found};
use super::networks::{self, Catalog, Translation};
use super::volumes;
use crate::context::Api;
use crate::{Body, HandlerResult};

/// Deadline for an engine to list its containers or inspect one.
const ENGINE_DEADLINE: Duration = Duration::from_secs(60);
/// Deadline for another node to start its response to a non-blocking request.
const RESPONSE_START_DEADLINE: Duration = Duration::from_secs(30);

/// Forwards a request that swarmr does not handle to the local engine, or to another node's if it
/// refers to a task container there.
pub(crate) async fn forward_to_engine(
    api: &Api,
    request: Request<Upload>,
    version: ApiVersion,
    path: &str,
    body_check: BodyCheck,
) -> HandlerResult {
    let is_redacted =
        api.caller.is_viewer_anywhere() && viewer::is_description(request.method(), path);
    let response = forward(api, request, version, path, body_check).await?;
    if is_redacted && response.status().is_success() {
        return viewer::redact_response(api, response).await;
    }
    Ok(response)
}

async fn forward(
    api: &Api,
    request: Request<Upload>,
    version: ApiVersion,
    path: &str,
    body_check: BodyCheck,
) -> HandlerResult {
    let path = match target(api, path).await? {
        Target::Local(path) => path,
        Target::Remote(remote) => {
            return forward_to_node(api, request, version, path, remote, body_check).await;
        }
    };
    let method = request.method().clone();
    let parts = segments(&path);
    // An engine decodes slashes before it routes, and accepts them in a container's name.
    let decoded = parts.join("/");
    let is_inspection = decoded.starts_with("containers/") && decoded.ends_with("/json");
    let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
    let authorized =
        guard::authorize_request(api, &api.engine, request, version, path, body_check).await?;
    if (&method, parts.as_slice()) == (&Method::POST, &["containers", "create"][..]) {
        return networks::create_container(api, authorized.into_buffered(version).await?).await;
    }
    if (&method, parts.as_slice()) == (&Method::POST, &["volumes", "prune"][..]) {
        return volumes::prune(api, &authorized.into_buffered(version).await?).await;
    }
    if method == Method::DELETE
        && let Some(name) = decoded.strip_prefix("volumes/")
        && swarmr_control::volumes::deletion::remove_local(api, name).await?
    {
        return reply::empty(StatusCode::NO_CONTENT);
    }
    if let ("POST", ["containers", container, "exec"]) = (method.as_str(), parts.as_slice()) {
        api.control.wake_for_command(container).await;
    }
    let response = audit::send(api, &api.engine, api.here(), authorized, version).await?;
    match (method.as_str(), parts.as_slice()) {
        _ if !response.status().is_success() => Ok(response),
        ("GET", _) if is_inspection => inspection(api, &api.engine, response).await,
        ("GET", _) if decoded.trim_matches('/') == "system/df" => {
            let mut usage = api.engine.parse(&api.engine.read_bytes(response).await?)?;
            redact::secret_commands_in_usage(&mut usage);
            reply::ok(&usage)
        }
        ("POST", ["containers", _, "start" | "restart" | "rename"]) => {
            networks::register_started(api).await;
            Ok(response)
        }
        _ => Ok(response),
    }
}

/// Rewrites the result of inspecting a container so that it names the cluster's networks, and
/// contains no secret.
async fn inspection(api: &Api, engine: &Engine, response: Response<Body>) -> HandlerResult {
    let bytes = engine.read_bytes(response).await?;
    let mut container: Value = engine.parse(&bytes)?;
    let order: KeyOrder = engine.parse(&bytes)?;
    Translation::new(&Catalog::cached(api)).apply(&mut container);
    redact::secret_variables(&mut container);
    redact::secret_command(&mut container);
    reply::ok(&Ordered(&container, &order))
}

/// Connects to a port of a container on any node.
pub(crate) async fn connect(
    api: &Api,
    request: Request<Upload>,
    version: ApiVersion,
    container: &str,
    body_check: BodyCheck,
) -> HandlerResult {
    let path = format!("/containers/{}/connect", encode(container));
    let parts = match target(api, &path).await? {
        Target::Local(path) => segments(&path),
        Target::Remote(remote) => {
            return forward_to_node(api, request, version, &path, remote, body_check).await;
        }
    };
    let container = parts.get(1).map_or(container, String::as_str);
    let container = guard::container(api, &api.engine, request.headers(), container).await?;
    audit::connect(api, &container, request).await
}

/// Forwards a request to another node's engine, if that is allowed.
async fn forward_to_node(
    api: &Api,
    request: Request<Upload>,
    version: ApiVersion,
    path: &str,
    remote: RemoteTarget,
    body_check: BodyCheck,
) -> HandlerResult {
    let Some(engine_request) = EngineRequest::read(request.method().as_str(), &remote.path) else {
        return Err(ApiError::new(
            StatusCode::CONFLICT,
            format!(
                "this container belongs to a task on node {}, and {} {path} is not possible from another node; tasks \
                 are changed and removed with their service",
                name(&remote.node),
                request.method()
            ),
        ));
    };
    require_up(&remote.node)?;
    let engine = api.engine.of_node(&remote.node, api.control.clone());
    let path = remote.path.clone();
    let authorized =
        guard::authorize_request(api, &engine, request, version, path, body_check).await?;
    let response = audit::send(api, &engine, Some(remote.node.id), authorized, version);
    let response = if engine_request.begins_at_once() {
        timeout(RESPONSE_START_DEADLINE, response)
            .await
            .unwrap_or_else(|_| Err(engine.timeout_error(RESPONSE_START_DEADLINE).into()))?
    } else {
        response.await?
    };
    match engine_request {
        EngineRequest::Container { action: "exec", .. } if response.status().is_success() => {
            with_node(response, remote.node.id).await
        }
        EngineRequest::Container { action: "json", .. } if response.status().is_success() => {
            inspection(api, &engine, response).await
        }
        _ => Ok(response),
    }
}

fn require_up(node: &Node) -> Result<(), ApiError> {
    if node.responds() {
        Ok(())
    } else {
        Err(ApiError::engine_unreachable(format!(
            "this container is on node {}, which is down",
            name(node)
        )))
    }
}

/// The engine that receives a request, and the path to use there.
#[derive(Debug)]
enum Target {
    Local(String),
    Remote(RemoteTarget),
}

/// The remote node and path to which a request is forwarded.
#[derive(Debug)]
struct RemoteTarget {
    node: Arc<Node>,
    path: String,
}

async fn target(api: &Api, path: &str) -> Result<Target, ApiError> {
    if api.caller.namespaces().is_some() {
        return own::target(api, path).await;
    }
    let remote = remote_target(api, path).await?;
    Ok(remote.map_or_else(|| Target::Local(path.to_owned()), Target::Remote))
}

async fn remote_target(api: &Api, path: &str) -> Result<Option<RemoteTarget>, ApiError> {
    let state = api.control.local_state();
    let Some(here) = api
        .local_node_if_cluster_wide()
        .filter(|_| state.nodes().len() > 1)
    else {
        return Ok(None);
    };
    let parts = segments(path);
    let found = match parts.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["exec", exec, ..] => read_exec(exec),
        ["containers", reference, ..] => match location::find(&state, Some(here), reference) {
            ContainerLocation::Missing => None,
            ContainerLocation::Node(Found { is_short: true, .. })
            | ContainerLocation::Ambiguous(_)
                if exists_locally(&api.engine, reference).await =>
            {
                None
            }
            ContainerLocation::Node(found) => Some((found.node, found.container)),
            ContainerLocation::Ambiguous(matches) => return Err(ambiguous(reference, matches)),
        },
        _ => None,
    };
    let Some((node, object)) = found else {
        return Ok(None);
    };
    // If the node was removed, let the local engine report that the container does not exist.
    let node = state.node(node).filter(|node| node.id != here).cloned();
    let path = with_object(&parts, &object);
    Ok(node.map(|node| RemoteTarget { node, path }))
}

fn ambiguous(prefix: &str, matches: usize) -> ApiError {
    ApiError::bad_request(format!(
        "ID prefix {prefix} is ambiguous: it matches {matches} task containers; use a longer prefix"
    ))
}

/// Returns the path with these segments, but for another container or exec.
fn with_object(parts: &[String], object: &str) -> String {
    let parts = parts.iter().enumerate();
    let parts = parts.map(|(index, part)| encode(if index == 1 { object } else { part }));
    format!("/{}", parts.collect::<Vec<_>>().join("/"))
}

/// Returns whether the local engine has a container with this reference. Local containers take precedence.
async fn exists_locally(engine: &Engine, reference: &str) -> bool {
    let path = format!("/containers/{}/json", encode(reference));
    let req = engine.ask(Method::GET, &path, HeaderMap::new(), ENGINE_DEADLINE);
    let response = req.await;
    response.is_ok_and(|(status, _)| status != StatusCode::NOT_FOUND)
}

/// Parses `ID.NODE`, the ID of an exec on another node. The ID includes the node, so that any
/// manager can route requests for the exec without keeping state.
fn read_exec(exec: &str) -> Option<(NodeId, String)> {
    let (exec, node) = exec.split_once('.')?;
    Some((node.parse().ok()?, exec.to_owned()))
}

/// Appends the node to the ID of an exec that was just created there.
async fn with_node(response: Response<Body>, node: NodeId) -> HandlerResult {
    let status = response.status();
    let node_error = |why: String| ApiError::engine_unreachable(format!("node {node}: {why}"));
    let body = response.into_body().collect().await;
    let body = body
        .map_err(|error| node_error(error.to_string()))?
        .to_bytes();
    let mut created: Value =
        serde_json::from_slice(&body).map_err(|error| node_error(error.to_string()))?;
    if let Some(Value::String(id)) = created.get_mut("Id") {
        *id = format!("{id}.{node}");
    }
    reply::json(status, &created)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exec_identifies_its_node() {
        let node = NodeId::from_bits(9);
        let read = read_exec(&format!("4af0.{node}"));
        assert_eq!(read, Some((node, "4af0".to_owned())));
        assert_eq!(read_exec("4af0"), None);
        assert_eq!(read_exec("4af0.web"), None);
    }
}
