//! Endpoints that manage webhooks.

use hyper::StatusCode;
use swarmr_api_types::route::filters;
use swarmr_api_types::webhook::{Webhook, WebhookTested, render};
use swarmr_control::webhooks::send_test;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::filters::Filters;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_state::Op;

use crate::context::Api;
use crate::{HandlerResult, admit};

pub(crate) async fn list(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let filters = Filters::parse(req.query.get("filters"), filters::WEBHOOKS)?;
    let state = api.read().await?;
    let webhooks = state
        .webhooks()
        .filter(|webhook| filters.matches_substring("name", &webhook.name));
    let webhooks = webhooks.map(|webhook| Webhook {
        delivered_until: state.to_cluster_time(webhook.progress.until),
        ..render(webhook)
    });
    let webhooks: Vec<_> = webhooks.collect();
    reply::ok(&webhooks)
}

pub(crate) async fn create(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let (name, want) = admit::webhook(&req.body)?;
    api.propose(Op::CreateWebhook { name, want }).await?;
    reply::empty(StatusCode::CREATED)
}

pub(crate) async fn remove(api: &Api, name: &str) -> HandlerResult {
    let name = name.to_owned();
    api.propose(Op::RemoveWebhook { name }).await?;
    reply::empty(StatusCode::NO_CONTENT)
}

/// Sends a test event from this manager and reports the result.
pub async fn test(api: &Api, name: &str) -> HandlerResult {
    let state = api.read().await?;
    let webhook = state.webhook(name).ok_or_else(|| {
        let why = format!("webhook {name} not found");
        ApiError::new(StatusCode::NOT_FOUND, why)
    })?;
    let sent = send_test(webhook, &state, api.control.now()).await;
    let trouble = sent.err().map(|error| error.to_string());
    reply::ok(&WebhookTested {
        trouble: trouble.unwrap_or_default(),
    })
}
