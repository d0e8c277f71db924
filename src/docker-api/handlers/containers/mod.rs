//! Containers: this node's by its own engine and, from a manager, those of tasks on all other nodes.

mod guard;
mod key_order;
mod list;
mod location;

use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt as _;
use hyper::header::HeaderMap;
use hyper::{Method, Request, Response, StatusCode};
use serde_json::Value;
use tokio::time::timeout;

use self::key_order::{KeyOrder, Ordered};
pub(crate) use self::list::list;
use swarmr_access::BodyCheck;
use swarmr_api_types::uri::{encode, segments};
use swarmr_control::status::name;
use swarmr_protocol::engine::EngineRequest;
use swarmr_spec::NodeId;
use swarmr_state::Node;

use self::location::{Found, Whereabouts};
use super::networks::{self, Catalog, Translation};
use super::volumes;
use crate::context::Api;
use crate::engine::{Engine, connect};
use crate::http::error::ApiError;
use crate::http::query::ApiVersion;
use crate::http::reply;
use crate::http::upload::Upload;
use crate::{Body, HandlerResult};

/// For an engine to list its containers, or to say what it knows of one.
const ENGINE_DEADLINE: Duration = Duration::from_secs(60);
/// For another node to begin an answer that it need not wait for.
const BEGIN_DEADLINE: Duration = Duration::from_secs(30);

/// Hands a request that is not swarmr's own to the engine that it is for: this node's, unless it is
/// about the container of a task on another one.
pub(crate) async fn hand_on(
    api: &Api,
    request: Request<Upload>,
    version: ApiVersion,
    path: &str,
    look: BodyCheck,
) -> HandlerResult {
    if let Some(there) = elsewhere(api, path).await? {
        return hand_over(api, request, version, path, there, look).await;
    }
    let (method, parts) = (request.method().clone(), segments(path));
    let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
    let cleared = guard::clear(api, &api.engine, request, version, path.to_owned(), look).await?;
    if (&method, parts.as_slice()) == (&Method::POST, &["containers", "create"][..]) {
        return networks::create_container(api, cleared.into_buffered(version).await?).await;
    }
    if (&method, parts.as_slice()) == (&Method::POST, &["volumes", "prune"][..]) {
        return volumes::prune(api, &cleared.into_buffered(version).await?).await;
    }
    let response = cleared.send(&api.engine, version).await?;
    match (method.as_str(), parts.as_slice()) {
        _ if !response.status().is_success() => Ok(response),
        ("GET", ["containers", _, "json"]) => {
            with_cluster_networks(api, &api.engine, response).await
        }
        ("POST", ["containers", _, "start" | "restart" | "rename"]) => {
            networks::register_started(api).await;
            Ok(response)
        }
        _ => Ok(response),
    }
}

/// Rewrites the result of inspecting a container so that it names the cluster's networks.
async fn with_cluster_networks(
    api: &Api,
    engine: &Engine,
    response: Response<Body>,
) -> HandlerResult {
    let bytes = engine.read_bytes(response).await?;
    let (mut container, order): (Value, KeyOrder) = (engine.parse(&bytes)?, engine.parse(&bytes)?);
    Translation::new(&Catalog::cached(api)).apply(&mut container);
    reply::ok(&Ordered(&container, &order))
}

/// A connection to a port of a container, wherever that is.
pub(crate) async fn connect(
    api: &Api,
    request: Request<Upload>,
    version: ApiVersion,
    container: &str,
    look: BodyCheck,
) -> HandlerResult {
    let path = format!("/containers/{}/connect", encode(container));
    if let Some(there) = elsewhere(api, &path).await? {
        return hand_over(api, request, version, &path, there, look).await;
    }
    let container = guard::container(api, &api.engine, request.headers(), container).await?;
    connect::connect(&api.engine, &container, request).await
}

/// Hands a request to the engine of another node, if that is allowed.
async fn hand_over(
    api: &Api,
    request: Request<Upload>,
    version: ApiVersion,
    path: &str,
    there: There,
    look: BodyCheck,
) -> HandlerResult {
    let Some(errand) = EngineRequest::read(request.method().as_str(), &there.path) else {
        return Err(ApiError::new(
            StatusCode::CONFLICT,
            format!(
                "this container belongs to a task on node {}, and {} {path} is not possible from another node; tasks \
                 are changed and removed with their service",
                name(&there.node),
                request.method()
            ),
        ));
    };
    if !there.node.responds() {
        return Err(ApiError::engine_unreachable(format!(
            "this container is on node {}, which is down",
            name(&there.node)
        )));
    }
    let engine = api.engine.of_node(&there.node, api.control.clone());
    let path = there.path.clone();
    let cleared = guard::clear(api, &engine, request, version, path, look).await?;
    let answer = cleared.send(&engine, version);
    let answer = match errand.begins_at_once() {
        true => timeout(BEGIN_DEADLINE, answer)
            .await
            .unwrap_or_else(|_| Err(engine.slow(BEGIN_DEADLINE)))?,
        false => answer.await?,
    };
    match errand {
        EngineRequest::Container { action: "exec", .. } if answer.status().is_success() => {
            with_node(answer, there.node.id).await
        }
        EngineRequest::Container { action: "json", .. } if answer.status().is_success() => {
            with_cluster_networks(api, &engine, answer).await
        }
        _ => Ok(answer),
    }
}

/// Where another node's engine is asked instead of ours, and for what.
#[derive(Debug)]
struct There {
    node: Arc<Node>,
    path: String,
}

async fn elsewhere(api: &Api, path: &str) -> Result<Option<There>, ApiError> {
    let state = api.control.local_state();
    let Some(here) = api
        .here_if_cluster_wide()
        .filter(|_| state.nodes().len() > 1)
    else {
        return Ok(None);
    };
    let parts = segments(path);
    let found = match parts.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["exec", exec, ..] => read_exec(exec),
        ["containers", reference, ..] => match location::find(&state, here, reference) {
            Whereabouts::Nowhere => None,
            Whereabouts::Node(Found { is_short: true, .. }) | Whereabouts::Ambiguous(_)
                if is_here(&api.engine, reference).await =>
            {
                None
            }
            Whereabouts::Node(found) => Some((found.node, found.container)),
            Whereabouts::Ambiguous(matches) => {
                return Err(ApiError::bad_request(format!(
                    "{reference} begins the ids of {matches} containers of tasks; give more of the id"
                )));
            }
        },
        _ => None,
    };
    let Some((node, object)) = found else {
        return Ok(None);
    };
    // A node that was removed has no engine to ask; ours says that it does not know the container.
    let node = state.node(node).filter(|node| node.id != here).cloned();
    Ok(node.map(|node| {
        let rest = parts.get(2..).unwrap_or_default();
        let mut path = format!("/{}/{object}", parts[0]);
        for part in rest {
            path.push('/');
            path.push_str(&encode(part));
        }
        There { node, path }
    }))
}

/// Whether this node's engine knows a container by that reference. Its own come first.
async fn is_here(engine: &Engine, reference: &str) -> bool {
    let path = format!("/containers/{}/json", encode(reference));
    let asked = engine.ask(Method::GET, &path, HeaderMap::new(), ENGINE_DEADLINE);
    let answer = asked.await;
    answer.is_ok_and(|(status, _)| status != StatusCode::NOT_FOUND)
}

/// `ID.NODE`: what clients call a command in a container of another node, so that every manager
/// finds it again without having to remember it.
fn read_exec(exec: &str) -> Option<(NodeId, String)> {
    let (exec, node) = exec.split_once('.')?;
    Some((node.parse().ok()?, exec.to_owned()))
}

/// Puts the node into the id of a command that was just made there.
async fn with_node(answer: Response<Body>, node: NodeId) -> HandlerResult {
    let status = answer.status();
    let broken = |why: String| ApiError::engine_unreachable(format!("node {node}: {why}"));
    let body = answer.into_body().collect().await;
    let body = body.map_err(|error| broken(error.to_string()))?.to_bytes();
    let mut made: Value =
        serde_json::from_slice(&body).map_err(|error| broken(error.to_string()))?;
    if let Some(Value::String(id)) = made.get_mut("Id") {
        *id = format!("{id}.{node}");
    }
    reply::json(status, &made)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_in_a_container_tells_its_node() {
        let node = NodeId::from_bits(9);
        let read = read_exec(&format!("4af0.{node}"));
        assert_eq!(read, Some((node, "4af0".to_owned())));
        assert_eq!(read_exec("4af0"), None);
        assert_eq!(read_exec("4af0.web"), None);
    }
}
