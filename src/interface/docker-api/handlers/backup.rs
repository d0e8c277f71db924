//! Cluster backup and restore. Bodies are backup files, and the key is sent in a header. A file
//! passes in chunks between the connection and a thread that encodes or decodes it.

use std::io::{self, Read, Write};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::header::HeaderMap;
use hyper::{Request, StatusCode};
use swarmr_api_types::backup::{BACKUP_KEY_HEADER, Restored};
use swarmr_control::daemon::RestoreRequest;
use swarmr_control::{backups, compute};
use swarmr_http_server::chunked::{self, ChunkSender};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::query::Query;
use swarmr_http_server::reply;
use swarmr_http_server::request::{self, BufferedRequest};
use swarmr_http_server::upload::Upload;
use swarmr_io::pipe::ChannelReader;
use swarmr_protocol::status::LocalNodeState;
use swarmr_spec::NodeId;
use swarmr_state::State;
use swarmr_state::backup::{Backup, BackupError, BackupKey, BackupWriter, InvalidKey};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::context::Api;

use crate::{HandlerResult, admit};

/// Deadline for recording a backup in the state. It is short, so that it does not delay the backup.
const RECORD_DEADLINE: Duration = Duration::from_secs(1);
/// Maximum number of backups that are written or read at once. Each occupies a thread.
const MAX_TRANSFERS: usize = 8;
static TRANSFERS: Semaphore = Semaphore::const_new(MAX_TRANSFERS);

/// Responds with the encrypted backup. If there is no quorum and the `stale` parameter is set,
/// backs up this manager's local state, because a backup may be needed most after quorum is lost.
pub(crate) async fn create(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let key = key(&req.headers)?;
    let permit = begin_transfer()?;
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
    let now = api.control.now();
    let writer = compute::in_place(|| BackupWriter::new(&state, term, now));
    let writer = writer.map_err(|error| internal_error("write", &error))?;
    let (sender, response) = chunked::response("application/octet-stream");
    let runtime = Handle::current();
    let writing = spawn_blocking(move || {
        let _permit = permit;
        let mut body = BodyWriter { sender, runtime };
        let written = writer.write_to(&mut body, &key, rand::random());
        written.map(|()| body.sender)
    });
    let context = api.clone();
    api.engine.spawn(async move {
        match writing.await.unwrap_or_else(|error| Err(error.into())) {
            Ok(sender) => {
                record_in_state(&context).await;
                sender.finish().await;
            }
            Err(error) => tracing::warn!(%error, "a backup was not completed"),
        }
    });
    Ok(response)
}

/// Records the backup in the cluster state, which suppresses the reminder to take one. Without a
/// quorum this fails, and the failure is only logged.
async fn record_in_state(api: &Api) {
    let recorded = api.record_backup();
    if !matches!(timeout(RECORD_DEADLINE, recorded).await, Ok(Ok(_))) {
        tracing::info!("failed to record the backup in the cluster state");
    }
}

/// Verifies that a backup is intact and that this version can restore it, and reports its contents.
pub(crate) async fn check(request: Request<Upload>) -> HandlerResult {
    reply::ok(&read(request, Backup::verify).await?)
}

pub(crate) async fn restore(api: &Api, request: Request<Upload>) -> HandlerResult {
    if let Err(error) = check_not_member(api) {
        read(request, Backup::verify).await?;
        return Err(error);
    }
    let query = Query::parse(request.uri().query());
    let (backup, state) = read(request, Backup::read_from).await?;
    let param = |name: &str| query.get(name).unwrap_or_default().to_owned();
    let request = RestoreRequest {
        instead_of: replaced_manager(&state, &param("instead-of"))?,
        backup,
        state,
        listen_addr: param("listen-addr"),
        advertise_addr: param("advertise-addr"),
        data_path_addr: param("data-path-addr"),
    };
    restore_cluster(api, request).await
}

/// Restores the cluster from the repository at a destination's location.
pub(crate) async fn restore_from_location(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let (restore, destination) = admit::cluster_restore(&req.body)?;
    let selector = super::destinations::selector(api, &restore.id, &restore.time)?;
    check_not_member(api)?;
    let stored = backups::read_cluster_backup(&destination, selector).await?;
    let request = RestoreRequest {
        instead_of: replaced_manager(&stored.state, &restore.instead_of)?,
        backup: stored.backup,
        state: stored.state,
        listen_addr: restore.listen_addr,
        advertise_addr: restore.advertise_addr,
        data_path_addr: restore.data_path_addr,
    };
    restore_cluster(api, request).await
}

fn check_not_member(api: &Api) -> Result<(), ApiError> {
    let is_member = !matches!(api.control.standing(), LocalNodeState::Inactive);
    if is_member && !api.control.has_lost_state() {
        return Err(ApiError::new(
            StatusCode::CONFLICT,
            "this node is part of a cluster: run swarmr leave --force first, or swarmr recover if it has lost its quorum",
        ));
    }
    Ok(())
}

/// Finds the manager in a backup that this node replaces. An empty name selects none.
fn replaced_manager(state: &State, name: &str) -> Result<Option<NodeId>, ApiError> {
    if name.is_empty() {
        return Ok(None);
    }
    let node = state.find_node(name)?;
    if !node.is_manager() {
        return Err(ApiError::bad_request(format!(
            "invalid value for instead-of: node {name} was not a manager"
        )));
    }
    Ok(Some(node.id))
}

async fn restore_cluster(api: &Api, mut request: RestoreRequest) -> HandlerResult {
    request.state.prepare_disaster_recovery();
    let contents = request.backup.contents(&request.state);
    let node = api.control.restore(request).await?;
    reply::ok(&Restored { node, contents })
}

/// Decodes the request's body while it arrives. The whole body is received even after an error,
/// because a client that is still sending would see only a broken connection.
async fn read<T: Send + 'static>(
    request: Request<Upload>,
    decode: fn(&mut dyn Read, &BackupKey) -> Result<T, BackupError>,
) -> Result<T, ApiError> {
    let (head, mut body) = request.into_parts();
    let (sender, chunks) = mpsc::channel(4);
    let decoding = key(&head.headers).and_then(move |key| {
        let permit = begin_transfer()?;
        Ok(spawn_blocking(move || {
            let _permit = permit;
            decode(&mut ChannelReader::new(chunks), &key)
        }))
    });
    let stalled = |_| {
        let seconds = request::DEADLINE.as_secs();
        let why = format!("no part of the backup was received for {seconds} s");
        ApiError::new(StatusCode::REQUEST_TIMEOUT, why)
    };
    while let Some(frame) = timeout(request::DEADLINE, body.frame())
        .await
        .map_err(stalled)?
    {
        let frame = frame.map_err(|error| {
            ApiError::bad_request(format!("cannot read the request body: {error}"))
        })?;
        if let Ok(chunk) = frame.into_data() {
            // This fails if the decoder has already found an error.
            let _ = sender.send(chunk).await;
        }
    }
    drop(sender);
    let decoded = decoding?
        .await
        .map_err(|error| internal_error("read", &error))?;
    decoded.map_err(|error| {
        let status = match error {
            BackupError::Sealed(_) | BackupError::Empty => StatusCode::BAD_REQUEST,
            BackupError::Unreadable(_) => StatusCode::NOT_IMPLEMENTED,
        };
        ApiError::new(status, format!("invalid backup: {error}"))
    })
}

fn begin_transfer() -> Result<SemaphorePermit<'static>, ApiError> {
    TRANSFERS.try_acquire().map_err(|_| {
        let why = format!(
            "too many backups are being written or read: the limit is {MAX_TRANSFERS} at once; retry later"
        );
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, why)
    })
}

fn internal_error(verb: &str, error: &dyn std::error::Error) -> ApiError {
    let why = format!("cannot {verb} the backup: {error}");
    ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, why)
}

fn key(headers: &HeaderMap) -> Result<BackupKey, ApiError> {
    let param = headers.get(BACKUP_KEY_HEADER);
    let param = param.and_then(|value| value.to_str().ok());
    let parsed = param.unwrap_or_default().parse();
    parsed.map_err(|error: InvalidKey| {
        ApiError::bad_request(format!("header {BACKUP_KEY_HEADER}: {error}"))
    })
}

/// Writes a response's body from a blocking thread.
struct BodyWriter {
    sender: ChunkSender,
    runtime: Handle,
}

impl Write for BodyWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sending = self.sender.send(Bytes::copy_from_slice(bytes));
        if self.runtime.block_on(sending) {
            Ok(bytes.len())
        } else {
            Err(io::Error::other("the client stopped reading"))
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
