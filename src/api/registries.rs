//! Endpoints for the cluster's registry credentials.

use hyper::StatusCode;

use super::error::ApiError;
use super::filters::Filters;
use super::server::{Api, Asked};
use super::wire::registry::render;
use super::{Answer, admit, reply};
use crate::state::Op;

pub(super) const FILTERS: [&str; 1] = ["name"];

pub(super) async fn list(api: &Api, asked: &Asked) -> Answer {
    let filters = Filters::parse(asked.query.get("filters"), &FILTERS)?;
    let state = api.read().await?;
    let registries = state
        .registries()
        .filter(|registry| filters.fits_part("name", &registry.name));
    let registries: Vec<_> = registries.map(|registry| render(registry)).collect();
    reply::ok(&registries)
}

pub(super) async fn login(api: &Api, asked: &Asked) -> Answer {
    let (name, credential) = admit::registry(&asked.body)?;
    api.propose(Op::SetRegistry { name, credential }).await?;
    reply::empty(StatusCode::OK)
}

pub(super) async fn remove(api: &Api, name: &str) -> Answer {
    let name = admit::registry_name(name)
        .map_err(|problem| ApiError::invalid("registry", vec![problem]))?;
    api.propose(Op::RemoveRegistry { name }).await?;
    reply::empty(StatusCode::NO_CONTENT)
}
