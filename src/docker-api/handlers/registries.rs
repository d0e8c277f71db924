//! Endpoints for the cluster's registry credentials.

use hyper::StatusCode;
use swarmr_api_types::registry::render;
use swarmr_state::Op;

use crate::context::Api;
use crate::http::error::ApiError;
use crate::http::filters::Filters;
use crate::http::reply;
use crate::http::request::BufferedRequest;
use crate::{HandlerResult, admit};

pub(crate) const FILTERS: [&str; 1] = ["name"];

pub(crate) async fn list(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let filters = Filters::parse(req.query.get("filters"), &FILTERS)?;
    let state = api.read().await?;
    let registries = state
        .registries()
        .filter(|registry| filters.fits_part("name", &registry.name));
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
