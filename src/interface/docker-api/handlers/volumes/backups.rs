//! Handlers for the backups of a volume at a destination: starting one, listing them, and restoring one.

use std::time::Duration;

use swarmr_api_types::destination::StoredBackup;
use swarmr_api_types::protection::{BackupRestore, RestoreEvent};
use swarmr_api_types::volume_archive::VolumeRestored;
use swarmr_control::operations::{self, ChosenRestore};
use swarmr_control::request::RequestError;
use swarmr_control::volumes::{backups, operation, shared_backup};
use swarmr_http_server::chunked::{self, ChunkSender};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_spec::remote::ClientRole;
use swarmr_state::Feature;
use swarmr_state::objects::protection::{DestinationAccess, ProtectionChange};
use tokio::time::sleep;

use super::archive::internal;
use super::protection::propose_request;
use crate::HandlerResult;
use crate::context::Api;
use crate::handlers::destinations;
use crate::http::lenient;

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn run(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let verify = req.query.strict_flag("verify")?;
    let is_admin = api.caller.role() == ClientRole::Admin;
    let with = req.query.get("with").unwrap_or_default();
    let shared = shared_backup::choose(api, name, with).await?;
    let state = api.read().await?;
    let change = ProtectionChange::RequestBackup {
        name: name.to_owned(),
        verify,
        by_operator: !is_admin && state.supports(Feature::OperatorBackups),
        shared: shared.clone(),
    };
    // An admin's request for any backup takes a destination over after a restore.
    let destination = state
        .backup_policy(name)
        .and_then(|it| state.destination(&it.destination));
    if let Some(destination) = destination
        && matches!(destination.access, DestinationAccess::Restored { .. })
        && is_admin
    {
        let name = destination.name.clone();
        api.propose(operation(ProtectionChange::TakeOverDestination { name }))
            .await?;
    }
    let mut requested = propose_request(api, change).await?;
    if let Some(shared) = shared {
        requested.volumes = shared_backup::started(api, shared, requested.id);
    }
    reply::ok(&requested)
}

pub(crate) async fn list(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let destination = req.query.get("destination").unwrap_or_default();
    reply::ok(&backups::list(api, name, destination).await?)
}

/// Also returns the backups, in the order of the volumes.
pub(crate) async fn choose(
    api: &Api,
    names: &[String],
    request: &BackupRestore,
) -> Result<(ChosenRestore, Vec<StoredBackup>), ApiError> {
    let selector = destinations::selector(api, &request.id, &request.time)?;
    let found = backups::choose(api, names, request, selector).await?;
    let chosen = ChosenRestore {
        volumes: found.volumes,
        warnings: found.warnings,
        stop: request.stop,
        force: request.force,
        timeout: None,
    };
    Ok((chosen, found.backups))
}

/// Restores a backup. An error that occurs once the download has begun is the response's last line. The
/// restore goes on if the client disconnects.
pub(crate) async fn restore(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let request: BackupRestore = lenient::read(&req.body)?;
    let (chosen, mut backups) = choose(api, &[name.to_owned()], &request).await?;
    let state = api.local_state();
    let started = RestoreEvent::Started {
        backup: backups.swap_remove(0),
        node: state.volume_host(name, chosen.volumes[0].node),
    };
    let id = if state.supports(Feature::VolumeOperations) {
        Some(operations::begin_restore(api, chosen.clone()).await?)
    } else {
        None
    };
    let (client, response) = chunked::response("application/json");
    let api = api.clone();
    tokio::spawn(async move {
        let reporting = async {
            let _ = report_progress(&api, id, &client, started).await;
            std::future::pending::<Result<VolumeRestored, RequestError>>().await
        };
        let result = tokio::select! {
            biased;
            result = reporting => result,
            result = Box::pin(complete(&api, id, chosen)) => result,
        };
        let last = match result.map_err(ApiError::from) {
            Ok(restored) => RestoreEvent::Restored(restored),
            Err(error) => RestoreEvent::Failed {
                status: error.status.as_u16(),
                message: error.body.message,
            },
        };
        if report(&client, &last).await.is_ok() {
            client.finish().await;
        }
    });
    Ok(response)
}

async fn complete(
    api: &Api,
    id: Option<u64>,
    chosen: ChosenRestore,
) -> Result<VolumeRestored, RequestError> {
    if let Some(id) = id {
        return operations::restored(api, id).await;
    }
    let mut restored =
        operations::restore_directly(api, &chosen.volumes[0], chosen.force, None).await?;
    restored.warnings.extend(chosen.warnings);
    Ok(restored)
}

/// Returns when the client has gone.
async fn report_progress(
    api: &Api,
    id: Option<u64>,
    client: &ChunkSender,
    mut event: RestoreEvent,
) -> Result<(), RequestError> {
    let mut known = (0, 0);
    loop {
        report(client, &event).await?;
        sleep(PROGRESS_INTERVAL).await;
        let state = api.control.local_state();
        let operation = id.and_then(|id| state.operation(id));
        // The record forgets the bytes once they are staged.
        known = known.max(operation.map_or(known, |it| it.transferred));
        let (done, total) = known;
        event = RestoreEvent::Progress { done, total };
    }
}

async fn report(client: &ChunkSender, event: &RestoreEvent) -> Result<(), RequestError> {
    let mut line = serde_json::to_vec(event).map_err(reply::unencodable)?;
    line.push(b'\n');
    if client.send(line.into()).await {
        Ok(())
    } else {
        Err(internal("the client disconnected"))
    }
}
