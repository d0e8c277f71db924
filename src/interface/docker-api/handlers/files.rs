//! Handlers for secrets and configs, which share their implementation.

use std::sync::Arc;

use hyper::StatusCode;
use serde::Serialize;
use swarmr_api_types as wire;
use swarmr_api_types::route::filters;
use swarmr_api_types::{Created, Renewed};
use swarmr_control::files::FileObject;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::filters::Filters;
use swarmr_http_server::request::BufferedRequest;
use swarmr_http_server::{chunked, reply};
use swarmr_spec::file::FileId;
use swarmr_spec::{ConfigSpec, SecretSpec};
use swarmr_state::{File, State};

use crate::context::Api;
use crate::{HandlerResult, admit};

/// How the API decodes and shows secrets and configs.
pub(crate) trait FileResource: FileObject {
    type Rendered: Serialize;
    fn to_wire(file: &File<Self>) -> Self::Rendered;

    /// Decodes and validates a new spec, and returns it with its warnings.
    fn admit_new(body: &[u8]) -> Result<(Self, Vec<String>), ApiError>;
    /// Decodes an update of the labels. Omitted fields keep their values.
    fn admit_update(body: &[u8], previous: &Self) -> Result<Self, ApiError>;
}

pub(crate) async fn list<S: FileResource>(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let filters = Filters::parse(req.query.get("filters"), filters::FILES)?;
    let files = S::newest(&*api.read().await?);
    let render = move |file: Arc<File<S>>| fits(&file, &filters).then(|| S::to_wire(&file));
    chunked::list(files, render).await
}

pub(crate) async fn create<S: FileResource>(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let (spec, warnings) = S::admit_new(&req.body)?;
    let id = S::id(api.control.fresh_id());
    api.propose(S::create(id, Box::new(spec))).await?;
    let created = Created {
        id: id.to_string(),
        warnings,
    };
    reply::json(StatusCode::CREATED, &created)
}

pub(crate) async fn inspect<S: FileResource>(api: &Api, name: &str) -> HandlerResult {
    let state = api.read().await?;
    reply::ok(&S::to_wire(S::find(&state, name)?))
}

pub(crate) async fn update<S: FileResource>(
    api: &Api,
    req: &BufferedRequest,
    name: &str,
) -> HandlerResult {
    let version = req.query.version(S::KIND.word())?;
    let state = api.read().await?;
    let file = S::find(&state, name)?;
    let spec = S::admit_update(&req.body, &file.spec)?;
    api.propose(S::update(file.id, version, Box::new(spec)))
        .await?;
    reply::empty(StatusCode::OK)
}

/// Replaces the payload under the same name (a swarmr extension). Does not wait for services to update.
pub(crate) async fn renew<S: FileResource>(
    api: &Api,
    req: &BufferedRequest,
    name: &str,
) -> HandlerResult {
    let version = req.query.version(S::KIND.word())?;
    let previous = S::find(&*api.read().await?, name)?.id;
    let spec = admit_renewal::<S>(&req.body)?;
    let id = S::id(api.control.fresh_id());
    api.propose(S::renew(previous, version, id, Box::new(spec)))
        .await?;
    renew_response::<S>(&api.local_state(), &id.to_string())
}

/// Decodes and validates the next version of a secret or config.
pub(crate) fn admit_renewal<S: FileResource>(body: &[u8]) -> Result<S, ApiError> {
    let (spec, warnings) = S::admit_new(body)?;
    // Running services receive the new payload immediately, so a probable mistake is an error
    // instead of a warning.
    if let Some(warning) = warnings.first() {
        return Err(ApiError::bad_request(format!(
            "invalid {}: {warning}",
            S::KIND.word()
        )));
    }
    Ok(spec)
}

/// Responds with the new version and the services that use it.
pub(crate) fn renew_response<S: FileResource>(state: &State, id: &str) -> HandlerResult {
    let file: FileId = S::find(state, id)?.id.into();
    let updated_services = state
        .services()
        .filter(|service| service.spec.files().any(|it| it.id == file));
    let renew_response = Renewed {
        id: id.to_owned(),
        services: updated_services
            .map(|service| service.name().to_owned())
            .collect(),
    };
    reply::json(StatusCode::CREATED, &renew_response)
}

pub(crate) async fn remove<S: FileResource>(api: &Api, name: &str) -> HandlerResult {
    let id = S::find(&*api.read().await?, name)?.id;
    api.propose(S::remove(id)).await?;
    reply::empty(StatusCode::NO_CONTENT)
}

fn fits<S: FileResource>(file: &File<S>, filters: &Filters) -> bool {
    filters.matches_prefix("id", &file.id.to_string())
        && filters.matches_prefix("name", file.spec.name())
        && filters.fits("names", |name| file.spec.name() == name)
        && filters.matches_swarm_labels("label", file.spec.labels())
}

impl FileResource for ConfigSpec {
    type Rendered = wire::Config;

    fn to_wire(file: &File<Self>) -> wire::Config {
        wire::file::config(file)
    }
    fn admit_new(body: &[u8]) -> Result<(Self, Vec<String>), ApiError> {
        admit::config(body)
    }
    fn admit_update(body: &[u8], previous: &Self) -> Result<Self, ApiError> {
        admit::config_update(body, previous)
    }
}

impl FileResource for SecretSpec {
    type Rendered = wire::Secret;

    fn to_wire(file: &File<Self>) -> wire::Secret {
        wire::file::secret(file)
    }
    fn admit_new(body: &[u8]) -> Result<(Self, Vec<String>), ApiError> {
        admit::secret(body)
    }
    fn admit_update(body: &[u8], previous: &Self) -> Result<Self, ApiError> {
        admit::secret_update(body, previous)
    }
}
