//! Handlers for the backups of a volume at a destination: starting one, listing them, and restoring one.

use swarmr_api_types::protection::{BackupRestore, RestoreEvent};
use swarmr_api_types::volume_archive::VolumeRestored;
use swarmr_control::request::RequestError;
use swarmr_control::volumes::backups::{self, StartedRestore, record_restore};
use swarmr_control::volumes::transfer::{ArchiveTransfer, out_of_order};
use swarmr_control::volumes::{operation, shared_backup};
use swarmr_http_server::chunked::{self, ChunkSender};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_protocol::volume::ArchiveMessage;
use swarmr_spec::remote::ClientRole;
use swarmr_state::Feature;
use swarmr_state::objects::protection::{DestinationAccess, ProtectionChange};

use super::archive::internal;
use super::protection::propose_request;
use crate::HandlerResult;
use crate::context::Api;
use crate::handlers::destinations;
use crate::http::lenient;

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

/// Restores a backup. An error that occurs once the download has begun is the response's last line.
pub(crate) async fn restore(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let request: BackupRestore = lenient::read(&req.body)?;
    let selector = destinations::selector(api, &request.id, &request.time)?;
    let StartedRestore {
        transfer,
        started,
        own_backup,
        warnings,
    } = backups::begin_restore(api, name, &request, selector).await?;
    let (client, response) = chunked::response("application/json");
    let api = api.clone();
    let name = name.to_owned();
    tokio::spawn(async move {
        let last = match complete(transfer, &client, &started)
            .await
            .map_err(ApiError::from)
        {
            Ok(mut restored) => {
                record_restore(&api, name, restored.node_id, own_backup).await;
                restored.warnings.extend(warnings);
                RestoreEvent::Restored(restored)
            }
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

/// Reports the download's progress, and then puts the data in place. If the client disconnects during
/// the download, the stream to the node is closed and nothing changes.
async fn complete(
    mut transfer: ArchiveTransfer,
    client: &ChunkSender,
    started: &RestoreEvent,
) -> Result<VolumeRestored, RequestError> {
    report(client, started).await?;
    let mut progress = RestoreEvent::Progress { done: 0, total: 0 };
    loop {
        match transfer.receive().await? {
            ArchiveMessage::Progress { done, total } => {
                progress = RestoreEvent::Progress { done, total };
                report(client, &progress).await?;
            }
            ArchiveMessage::Ready { .. } => break,
            _ => return Err(out_of_order()),
        }
    }
    // The last chance to notice that the client has gone.
    report(client, &progress).await?;
    let committed = transfer.commit_restore().await;
    transfer.end_restore(committed).await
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
