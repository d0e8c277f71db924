//! Authorization of requests about the local engine's volumes.

use hyper::StatusCode;
use swarmr_api_types::uri::encode;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::filters::Filters;
use swarmr_http_server::query::{ApiVersion, Query};

use super::inspect;
use crate::context::{Api, PolicyState};
use crate::handlers::volumes::ANONYMOUS_ONLY_SINCE;

/// Authorizes creating or removing a volume.
pub(super) async fn change(api: &Api, name: &str) -> Result<(), ApiError> {
    api.check_policy(|it| it.change_volume(name)).await?;
    check_on_engine(api, &api.policy_state().await, [name.to_owned()]).await
}

pub(super) async fn prune(api: &Api, version: ApiVersion, query: &Query) -> Result<(), ApiError> {
    let includes_named = version < ANONYMOUS_ONLY_SINCE
        || Filters::read(query.get("filters"))?.flag("all")? == Some(true);
    match api.here().filter(|_| includes_named) {
        Some(here) => Ok(api.check_policy(|it| it.prune_volumes(here)).await?),
        None => Ok(()),
    }
}

/// Checks that none of these volumes exposes the host. Asks the engine, because the state learns of a
/// new volume with a delay.
pub(super) async fn check_on_engine(
    api: &Api,
    policy: &PolicyState,
    names: impl IntoIterator<Item = String, IntoIter: Send> + Send,
) -> Result<(), ApiError> {
    for name in names {
        match inspect(&api.engine, &format!("/volumes/{}", encode(&name))).await {
            Ok(found) => policy.check(api, |it| it.engine_volume(&found))?,
            Err(error) if error.status == StatusCode::NOT_FOUND => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
