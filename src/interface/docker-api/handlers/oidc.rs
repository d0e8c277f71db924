//! Shows, sets and removes the OpenID Connect provider.

use hyper::StatusCode;
use swarmr_api_types::oidc::render;
use swarmr_control::oidc::{self, OidcError};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_spec::secret::SecretPayload;
use swarmr_state::command::OidcChange;

use crate::context::Api;
use crate::{HandlerResult, admit};

pub(crate) async fn inspect(api: &Api) -> HandlerResult {
    let state = api.read().await?;
    reply::ok(&render(&state).ok_or_else(no_provider)?)
}

pub(crate) async fn set(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let set = admit::oidc(&req.body)?;
    let spec = set.spec;
    let state = api.read().await?;
    // The groups can be changed, and passwords allowed again, while the provider is down.
    if state
        .oidc_provider()
        .is_none_or(|it| it.spec.issuer != spec.issuer)
    {
        Box::pin(oidc::check(&spec)).await.map_err(|error| {
            ApiError::bad_request(format!("cannot use the issuer {}: {error}", spec.issuer))
        })?;
    }
    let change = OidcChange::Set {
        spec,
        client_secret: set.client_secret.map(SecretPayload::new),
    };
    api.propose(change.into()).await?;
    reply::empty(StatusCode::OK)
}

pub(crate) async fn remove(api: &Api) -> HandlerResult {
    if api.read().await?.oidc_provider().is_none() {
        return Err(no_provider());
    }
    api.propose(OidcChange::Remove.into()).await?;
    reply::empty(StatusCode::NO_CONTENT)
}

fn no_provider() -> ApiError {
    ApiError::new(StatusCode::NOT_FOUND, OidcError::NoProvider.to_string())
}
