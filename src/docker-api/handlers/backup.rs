//! Cluster backup and restore. Bodies are whole backup files, and the key is sent in a header.

use std::time::Duration;

use hyper::StatusCode;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use swarmr_api_types::backup::{BACKUP_KEY_HEADER, Restored};
use swarmr_control::daemon::RestoreRequest;
use swarmr_protocol::status::LocalNodeState;
use swarmr_state::State;
use swarmr_state::backup::{Backup, BackupError, BackupKey, InvalidKey};
use tokio::time::timeout;

use crate::HandlerResult;
use crate::context::Api;
use crate::http::error::ApiError;
use crate::http::reply;
use crate::http::request::BufferedRequest;

/// Deadline for recording a backup in the state. It is short, so that it does not delay the backup.
const NOTE_DEADLINE: Duration = Duration::from_secs(1);

/// Responds with the encrypted backup. If there is no quorum and the `stale` parameter is set,
/// backs up this manager's local state, because a backup may be needed most after quorum is lost.
pub(crate) async fn create(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let key = key(req)?;
    let state = match api.read().await {
        Ok(state) => state,
        Err(error) if req.query.strict_flag("stale")? => {
            let state = api.control.local_state();
            state.cluster().ok_or(error)?;
            state
        }
        Err(error) => return Err(error.into()),
    };
    let term = api.control.consensus().term;
    let written = Backup::write(&state, term, api.control.now(), &key, rand::random());
    let written = written
        .map_err(|error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
    note(api).await;
    let mut response = hyper::Response::new(reply::whole(written));
    let kind = HeaderValue::from_static("application/octet-stream");
    response.headers_mut().insert(CONTENT_TYPE, kind);
    Ok(response)
}

/// Records the backup in the cluster state, which suppresses the reminder to take one. Without a
/// quorum this fails, and the failure is only logged.
async fn note(api: &Api) {
    let noted = api.record_backup();
    if !matches!(timeout(NOTE_DEADLINE, noted).await, Ok(Ok(_))) {
        tracing::info!("failed to record the backup in the cluster state");
    }
}

/// Verifies that a backup can be restored completely, and reports its contents.
pub(crate) fn check(req: &BufferedRequest) -> HandlerResult {
    let (backup, state) = read(req)?;
    reply::ok(&backup.contents(&state))
}

pub(crate) async fn restore(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let (backup, state) = read(req)?;
    let contents = backup.contents(&state);
    let param = |name: &str| req.query.get(name).unwrap_or_default().to_owned();
    let instead_of = match param("instead-of") {
        name if name.is_empty() => None,
        name => {
            let node = state.find_node(&name)?;
            if !node.is_manager() {
                return Err(ApiError::bad_request(format!(
                    "invalid value for instead-of: node {name} was not a manager"
                )));
            }
            Some(node.id)
        }
    };
    if !matches!(api.control.standing(), LocalNodeState::Inactive) {
        return Err(ApiError::new(
            StatusCode::CONFLICT,
            "this node is part of a cluster: run swarmr leave --force first, or swarmr recover if it has lost its quorum",
        ));
    }
    let request = RestoreRequest {
        backup,
        state,
        listen_addr: param("listen-addr"),
        advertise_addr: param("advertise-addr"),
        data_path_addr: param("data-path-addr"),
        instead_of,
    };
    let node = api.control.restore(request).await?;
    reply::ok(&Restored { node, contents })
}

fn read(req: &BufferedRequest) -> Result<(Backup, State), ApiError> {
    Backup::read(&req.body, &key(req)?).map_err(|error| {
        let status = match error {
            BackupError::Sealed(_) | BackupError::Empty => StatusCode::BAD_REQUEST,
            BackupError::Unreadable(_) => StatusCode::NOT_IMPLEMENTED,
        };
        ApiError::new(status, format!("invalid backup: {error}"))
    })
}

fn key(req: &BufferedRequest) -> Result<BackupKey, ApiError> {
    let param = req.headers.get(BACKUP_KEY_HEADER);
    let param = param.and_then(|value| value.to_str().ok());
    let parsed = param.unwrap_or_default().parse();
    parsed.map_err(|error: InvalidKey| {
        ApiError::bad_request(format!("header {BACKUP_KEY_HEADER}: {error}"))
    })
}
