//! The local engine's own networks.

use std::time::Duration;

use hyper::header::HeaderMap;
use hyper::{Method, StatusCode};
use serde_json::Value;
use swarmr_access::Denied;
use swarmr_api_types as wire;
use swarmr_api_types::uri::encode;
use swarmr_engine_client::versions::complete_network;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::request::BufferedRequest;
use swarmr_spec::engine_network::local_network_id;
use swarmr_spec::remote::ClientRole;
use swarmr_state::AnyNetwork;

use crate::HandlerResult;
use crate::context::Api;

pub(super) const ENGINE_DEADLINE: Duration = Duration::from_secs(5);
/// The label that marks an engine network as the local implementation of a cluster overlay.
const LABEL_CLUSTER: &str = "io.swarmr.cluster";

/// Requires the admin role for changes to the engine's own networks, because these can expose
/// anything on the node.
pub(super) fn require_admin(api: &Api) -> Result<(), ApiError> {
    Ok(api.caller.check(|| {
        Err(Denied {
            needs: ClientRole::Admin,
            why: "only overlay networks are cluster-wide; other networks are local to their node"
                .to_owned(),
        })
    })?)
}

/// Passes a request about a network that is not the cluster's to the engine.
pub(super) async fn pass_to_engine(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let is_hidden = api.caller.namespaces().is_some();
    if req.method != Method::GET && !is_hidden {
        require_admin(api)?;
    }
    let found = inspect(api, name).await;
    if is_hidden
        || api.engine.is_fake()
        || found.is_some_and(|network| is_docker_swarm_network(&network))
    {
        return Err(ApiError::new(
            StatusCode::NOT_FOUND,
            format!("network {name} not found"),
        ));
    }
    Ok(api.engine.pass(req).await?)
}

/// Returns whether `name` is the name, the ID or the short ID of one of the engine's own networks.
///
/// The engine also matches shorter ID prefixes. Those do not count here, because an overlay with a
/// hexadecimal name such as `db` could be mistaken for one.
pub(super) async fn is_engine_network(api: &Api, name: &str) -> bool {
    const SHORT_ID: usize = 12;
    let found = inspect(api, name).await;
    found.is_some_and(|network| {
        !is_docker_swarm_network(&network) && (network["Name"] == name || name.len() >= SHORT_ID)
    })
}

/// Returns whether one of the engine's own networks has exactly this name.
pub(super) async fn is_engine_network_name(api: &Api, name: &str) -> bool {
    let found = inspect(api, name).await;
    found.is_some_and(|network| !is_docker_swarm_network(&network) && network["Name"] == name)
}

/// Returns the engine network that implements a cluster network, if this node has it.
pub(super) async fn instance(api: &Api, network: &AnyNetwork) -> Option<wire::Network> {
    serde_json::from_value(inspect(api, &network.engine_name()).await?).ok()
}

/// The engine's networks, without those that implement a cluster's networks.
pub(super) async fn engine_networks(api: &Api, filters: Option<&str>) -> Vec<Value> {
    if api.caller.namespaces().is_some() {
        return Vec::new();
    }
    let path = match filters {
        Some(filters) if !filters.is_empty() => format!("/networks?filters={}", encode(filters)),
        _ => "/networks".to_owned(),
    };
    let response = api
        .engine
        .ask(Method::GET, &path, HeaderMap::new(), ENGINE_DEADLINE)
        .await;
    match response {
        Ok((StatusCode::OK, Value::Array(mut networks))) => {
            networks.retain(|network| {
                !implements_cluster_network(network) && !is_docker_swarm_network(network)
            });
            networks.iter_mut().for_each(complete_network);
            networks
        }
        Ok((status, _)) => {
            tracing::warn!(%status, "failed to list the engine's networks");
            Vec::new()
        }
        Err(error) => {
            tracing::warn!(%error, "failed to list the engine's networks");
            Vec::new()
        }
    }
}

/// The engine's networks list the containers of all namespaces, so they do not exist for a caller
/// that is limited to some.
pub(super) async fn inspect(api: &Api, name: &str) -> Option<Value> {
    if api.caller.namespaces().is_some() {
        return None;
    }
    let path = format!("/networks/{}", encode(name));
    let request = api
        .engine
        .ask(Method::GET, &path, HeaderMap::new(), ENGINE_DEADLINE);
    let (status, network) = request.await.ok()?;
    status.is_success().then_some(network)
}

fn implements_cluster_network(network: &Value) -> bool {
    network["Labels"].get(LABEL_CLUSTER).is_some()
        || network["Name"]
            .as_str()
            .and_then(local_network_id)
            .is_some()
}

/// Returns whether a network belongs to Docker Swarm. An engine in swarm mode also lists that
/// swarm's networks.
fn is_docker_swarm_network(network: &Value) -> bool {
    network["Scope"] == "swarm"
}
