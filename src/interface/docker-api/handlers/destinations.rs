//! Backup destinations, and the backups of the cluster's state that they hold.

use hyper::StatusCode;
use swarmr_api_types::destination::render;
use swarmr_control::backups::{self, Selector};
use swarmr_control::destinations::{find, render_backup};
use swarmr_control::volumes::operation;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::instant::instant;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_state::objects::protection::ProtectionChange;

use super::volumes::protection::request;
use crate::context::Api;
use crate::{HandlerResult, admit};

pub(crate) async fn list(api: &Api) -> HandlerResult {
    let state = api.read().await?;
    let destinations = state.destinations().map(|it| render(it, &state));
    reply::ok(&destinations.collect::<Vec<_>>())
}

pub(crate) async fn create(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let (name, spec) = admit::destination(&req.body)?;
    let mut op = operation(ProtectionChange::CreateDestination {
        name: name.clone(),
        spec: spec.clone(),
    });
    // The test creates a repository, which a refused request must not leave behind.
    let state = api.read().await?;
    api.try_out(&state, &op)?;
    if backups::belongs_to_another_cluster(&state, &backups::test_destination(&spec).await?) {
        op = operation(ProtectionChange::CreateReadOnlyDestination { name, spec });
    }
    api.propose(op).await?;
    reply::empty(StatusCode::CREATED)
}

pub(crate) async fn update(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let state = api.read().await?;
    let (spec, takes_over) = admit::destination_update(&req.body, &find(&state, name)?.spec)?;
    backups::test_destination(&spec).await?;
    let name = name.to_owned();
    let change = if takes_over {
        ProtectionChange::TakeOverDestination { name }
    } else {
        ProtectionChange::UpdateDestination { name, spec }
    };
    api.propose(operation(change)).await?;
    reply::empty(StatusCode::OK)
}

pub(crate) async fn remove(api: &Api, name: &str) -> HandlerResult {
    let name = name.to_owned();
    let change = ProtectionChange::RemoveDestination { name };
    api.propose(operation(change)).await?;
    reply::empty(StatusCode::NO_CONTENT)
}

pub(crate) async fn run_backup(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let change = ProtectionChange::RequestClusterBackup {
        destination: name.to_owned(),
        verify: req.query.strict_flag("verify")?,
    };
    request(api, change).await
}

pub(crate) async fn list_backups(api: &Api, name: &str) -> HandlerResult {
    let state = api.read().await?;
    let stored = backups::list(&find(&state, name)?.spec, None).await?;
    let rendered = stored.iter().map(|backup| render_backup(name, backup));
    reply::ok(&rendered.collect::<Vec<_>>())
}

/// Reads the fields `ID` and `Time` of a request to restore.
pub(super) fn selector<'a>(api: &Api, id: &'a str, time: &str) -> Result<Selector<'a>, ApiError> {
    match (id, time) {
        ("", "") => Ok(Selector::Newest(None)),
        ("", time) => Ok(Selector::Newest(Some(instant(time, api.control.now())?))),
        (id, "") => Ok(Selector::Id(id)),
        _ => Err(ApiError::bad_request("use either ID or Time, not both")),
    }
}
