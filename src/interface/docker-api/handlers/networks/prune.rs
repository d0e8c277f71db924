//! `POST /networks/prune`.

use hyper::Method;
use hyper::header::HeaderMap;
use swarmr_api_types as wire;
use swarmr_api_types::network::Pruned;
use swarmr_api_types::route::filters;
use swarmr_api_types::uri::encode;
use swarmr_control::compute;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::filters::{Filters, has_label};
use swarmr_http_server::instant::instant;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_spec::namespace::DEFAULT;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{OperationId, Timestamp};
use swarmr_state::{Op, State};

use super::catalog::in_use;
use super::engine::{ENGINE_DEADLINE, engine_networks};
use crate::HandlerResult;
use crate::context::Api;

/// Removes unused networks: first the cluster's, then the engine's own.
pub(crate) async fn prune(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let filters = Filters::parse(req.query.get("filters"), filters::NETWORK_PRUNE)?;
    let until = match filters.values("until") {
        [] => None,
        [text, ..] => Some(instant(text, api.control.now())?),
    };
    let mut networks_deleted = Vec::new();
    if api.control.standing().is_manager() {
        // Services of other namespaces may be using a shared network.
        let state = api.read_unrestricted().await?;
        let used = compute::run(|| in_use(&state)).await;
        for network in state.all_networks() {
            let id = network.id();
            let rendered = wire::network::render_any(&network);
            let namespace = state.namespace_of(&rendered.name);
            let is_prunable = api.caller.role_in(namespace) >= Some(ClientRole::Operator)
                && filters.fits("namespace", |it| it == namespace);
            if !is_prunable || used.contains(&id) || !is_selected(&rendered, &filters, until) {
                continue;
            }
            match api
                .propose(Op::RemoveNetwork { id })
                .await
                .map_err(ApiError::from)
            {
                Ok(_) => networks_deleted.push(rendered.name),
                // The network has come into use, or another request has removed it.
                Err(error) if error.status.is_client_error() => {}
                Err(error) => return Err(error),
            }
        }
    }
    if api.caller.role() == ClientRole::Admin && filters.fits("namespace", |it| it == DEFAULT) {
        networks_deleted.extend(prune_engine(api, &filters, until).await?);
    }
    reply::ok(&Pruned { networks_deleted })
}

/// Rebuilds the response of an earlier prune request from the audit log. It lists the cluster
/// networks that the request removed.
pub(crate) fn replay_prune(state: &State, operation: OperationId) -> HandlerResult {
    let steps = (0..).map_while(|step| state.trail().find(operation.step(step)));
    let removed = steps.filter(|entry| entry.record.refused.is_none());
    let networks_deleted = removed.map(|entry| entry.record.name.clone()).collect();
    reply::ok(&Pruned { networks_deleted })
}

/// Removes the engine's unused networks one by one. The engine's own prune would also remove the
/// networks that implement cluster networks, and those of a Docker swarm that it manages.
async fn prune_engine(
    api: &Api,
    filters: &Filters,
    until: Option<Timestamp>,
) -> Result<Vec<String>, ApiError> {
    let unused = r#"{"dangling":{"true":true},"type":{"custom":true}}"#;
    let mut removed = Vec::new();
    for network in engine_networks(api, Some(unused)).await {
        let Ok(network) = serde_json::from_value::<wire::Network>(network) else {
            continue;
        };
        if !is_selected(&network, filters, until) {
            continue;
        }
        let path = format!("/networks/{}", encode(&network.id));
        let request = api
            .engine
            .ask(Method::DELETE, &path, HeaderMap::new(), ENGINE_DEADLINE);
        match request.await? {
            (status, _) if status.is_success() => removed.push(network.name),
            // The network has come into use, or another request has removed it.
            (status, _) if status.is_client_error() => {}
            (status, value) => {
                return Err(swarmr_http_server::error::engine_message(status, &value));
            }
        }
    }
    Ok(removed)
}

fn is_selected(network: &wire::Network, filters: &Filters, until: Option<Timestamp>) -> bool {
    let labels = network.labels.clone().unwrap_or_default();
    let excluded_labels = filters.values("label!");
    !network.ingress
        && !network.config_only
        && until.is_none_or(|until| network.created < until)
        && filters.matches_labels("label", &labels)
        && !excluded_labels
            .iter()
            .any(|label| has_label(&labels, label))
}
