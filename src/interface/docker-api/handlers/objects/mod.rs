//! Handlers for namespaces, selector services and network policies.

mod kinds;

use hyper::StatusCode;
use serde::Serialize;
use serde::de::DeserializeOwned;
use swarmr_api_types::Created;
use swarmr_api_types::route::filters;
use swarmr_api_types::route::object::{ObjectAction, ObjectKind};
use swarmr_control::compute;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::filters::Filters;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_spec::namespace::{DEFAULT, NamespaceSpec};
use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_spec::selector::SelectorServiceSpec;
use swarmr_spec::service::Labels;
use swarmr_spec::validate::Problem;
use swarmr_state::{Op, State};

use crate::HandlerResult;
use crate::context::Api;
use crate::http::lenient;

/// The spec of an object that is addressed by its name.
pub(crate) trait ObjectSpec: DeserializeOwned + Send + Sync {
    const KIND: ObjectKind;
    /// The object as the API returns it.
    type Rendered: Serialize + Send;

    fn name(&self) -> &str;

    fn labels(&self) -> &Labels;

    fn validate(&self) -> Vec<Problem>;

    fn exists(state: &State, name: &str) -> bool;

    /// Converts the objects whose specs `is_wanted` accepts.
    fn render(state: &State, is_wanted: impl Fn(&Self) -> bool) -> Vec<Self::Rendered>;

    /// Resolves the names in the spec. Returns warnings about probable mistakes.
    fn resolve(&mut self, state: &State) -> Result<Vec<String>, ApiError>;

    fn write(self, version: Option<u64>) -> Op;

    fn remove(name: String) -> Op;
}

pub(crate) async fn handle(
    api: &Api,
    req: &BufferedRequest,
    kind: ObjectKind,
    action: ObjectAction,
) -> HandlerResult {
    match kind {
        ObjectKind::Namespace => perform::<NamespaceSpec>(api, req, action).await,
        ObjectKind::SelectorService => perform::<SelectorServiceSpec>(api, req, action).await,
        ObjectKind::NetworkPolicy => perform::<NetworkPolicySpec>(api, req, action).await,
    }
}

async fn perform<S: ObjectSpec>(
    api: &Api,
    req: &BufferedRequest,
    action: ObjectAction,
) -> HandlerResult {
    match action {
        ObjectAction::List => {
            let filters = Filters::parse(req.query.get("filters"), filters::OBJECTS)?;
            let state = api.read().await?;
            let matches_filters = |spec: &S| {
                filters.matches_substring("name", spec.name())
                    && filters.matches_labels("label", spec.labels())
            };
            compute::run(|| reply::ok(&S::render(&state, matches_filters))).await
        }
        ObjectAction::Inspect(name) => {
            let state = api.read().await?;
            let found = compute::run(|| S::render(&state, |spec| spec.name() == name).pop()).await;
            reply::ok(&found.ok_or_else(|| not_found::<S>(&name))?)
        }
        ObjectAction::Create => {
            let spec: S = decode(&req.body)?;
            // `apply` takes the first write of the built-in namespace for its creation.
            if S::KIND == ObjectKind::Namespace && spec.name() == DEFAULT {
                let why = format!(
                    "namespace {DEFAULT} is built in: change it with swarmr namespace update {DEFAULT}"
                );
                return Err(ApiError::new(StatusCode::CONFLICT, why));
            }
            let state = api.read().await?;
            reply::json(StatusCode::CREATED, &write(api, &state, spec, None).await?)
        }
        ObjectAction::Update(name) => {
            let version = req.query.version(S::KIND.noun())?;
            let spec: S = decode(&req.body)?;
            let state = api.read().await?;
            require::<S>(&state, &name)?;
            if spec.name() != name {
                return Err(ApiError::bad_request(format!(
                    "{} {name} cannot be renamed to {}: create another one instead",
                    S::KIND.noun(),
                    spec.name()
                )));
            }
            reply::ok(&write(api, &state, spec, Some(version)).await?)
        }
        ObjectAction::Remove(name) => {
            require::<S>(&*api.read().await?, &name)?;
            api.propose(S::remove(name)).await?;
            reply::empty(StatusCode::NO_CONTENT)
        }
    }
}

fn decode<S: ObjectSpec>(body: &[u8]) -> Result<S, ApiError> {
    let spec: S = lenient::read(body)?;
    match spec.validate() {
        problems if problems.is_empty() => Ok(spec),
        problems => Err(ApiError::invalid(S::KIND.noun(), problems)),
    }
}

async fn write<S: ObjectSpec>(
    api: &Api,
    state: &State,
    mut spec: S,
    version: Option<u64>,
) -> Result<Created, ApiError> {
    let warnings = spec.resolve(state)?;
    let id = spec.name().to_owned();
    api.propose(spec.write(version)).await?;
    Ok(Created { id, warnings })
}

fn require<S: ObjectSpec>(state: &State, name: &str) -> Result<(), ApiError> {
    if S::exists(state, name) {
        Ok(())
    } else {
        Err(not_found::<S>(name))
    }
}

fn not_found<S: ObjectSpec>(name: &str) -> ApiError {
    let why = format!("{} {name} not found", S::KIND.noun());
    ApiError::new(StatusCode::NOT_FOUND, why)
}
