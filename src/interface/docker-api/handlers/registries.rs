//! Endpoints for the cluster's registry credentials.

use hyper::StatusCode;
use swarmr_api_types::registry::render;
use swarmr_api_types::route::filters;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::filters::Filters;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_state::Op;

use crate::context::Api;
use crate::{HandlerResult, admit};

pub(crate) async fn list(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let filters = Filters::parse(req.query.get("filters"), filters::REGISTRIES)?;
    let state = api.read().await?;
    let registries = state
        .registries()
        .filter(|registry| filters.matches_substring("name", &registry.name));
    let registries: Vec<_> = registries.map(|registry| render(registry)).collect();
    reply::ok(&registries)
}

pub(crate) async fn login(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let (name, credential) = admit::registry(&req.body)?;
    api.propose(Op::SetRegistry { name, credential }).await?;
    reply::empty(StatusCode::OK)
}

pub(crate) async fn remove(api: &Api, name: &str) -> HandlerResult {
    let name = admit::registry_name(name)
        .map_err(|problem| ApiError::invalid("registry", vec![problem]))?;
    api.propose(Op::RemoveRegistry { name }).await?;
    reply::empty(StatusCode::NO_CONTENT)
}
