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

/// Responds with the encrypted backup. Without a quorum, `stale` backs up this manager's local
/// state, because that is when a backup may be needed most.
pub(crate) async fn create(api: &Api, asked: &BufferedRequest) -> HandlerResult {
    let key = key(asked)?;
    let state = match api.read().await {
        Ok(state) => state,
        Err(error) if asked.query.strict_flag("stale")? => {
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

/// Records the backup in the state, which suppresses the reminder. This fails without a quorum.
async fn note(api: &Api) {
    let noted = api.record_backup();
    if !matches!(timeout(NOTE_DEADLINE, noted).await, Ok(Ok(_))) {
        tracing::info!("the managers do not know of this backup");
    }
}

/// Verifies that a backup can be restored completely, and reports its contents.
pub(crate) fn check(asked: &BufferedRequest) -> HandlerResult {
    let (backup, state) = read(asked)?;
    reply::ok(&backup.contents(&state))
}

pub(crate) async fn restore(api: &Api, asked: &BufferedRequest) -> HandlerResult {
    let (backup, state) = read(asked)?;
    let contents = backup.contents(&state);
    let said = |name: &str| asked.query.get(name).unwrap_or_default().to_owned();
    let instead_of = match said("instead-of") {
        name if name.is_empty() => None,
        name => {
            let node = state.find_node(&name)?;
            if !node.is_manager() {
                return Err(ApiError::bad_request(format!(
                    "invalid value for instead-of: node {name} was no manager"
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
        listen_addr: said("listen-addr"),
        advertise_addr: said("advertise-addr"),
        data_path_addr: said("data-path-addr"),
        instead_of,
    };
    let node = api.control.restore(request).await?;
    reply::ok(&Restored { node, contents })
}

fn read(asked: &BufferedRequest) -> Result<(Backup, State), ApiError> {
    Backup::read(&asked.body, &key(asked)?).map_err(|error| {
        let status = match error {
            BackupError::Sealed(_) | BackupError::Empty => StatusCode::BAD_REQUEST,
            BackupError::Unreadable(_) => StatusCode::NOT_IMPLEMENTED,
        };
        ApiError::new(status, format!("the backup cannot be used: {error}"))
    })
}

fn key(asked: &BufferedRequest) -> Result<BackupKey, ApiError> {
    let said = asked.headers.get(BACKUP_KEY_HEADER);
    let said = said.and_then(|value| value.to_str().ok());
    let parsed = said.unwrap_or_default().parse();
    parsed.map_err(|error: InvalidKey| {
        ApiError::bad_request(format!("header {BACKUP_KEY_HEADER}: {error}"))
    })
}
