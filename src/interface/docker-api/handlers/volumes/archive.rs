//! Backups and restores of a volume on any node, as tar streams between the client and a transfer.

use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Request, Response};
use swarmr_api_types::volume_archive::{ARCHIVE_TYPE, VolumeRestored};
use swarmr_control::request::RequestError;
use swarmr_control::volumes::transfer::{ArchiveTransfer, RestoreOptions, out_of_order};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::query::Query;
use swarmr_http_server::reply;
use swarmr_http_server::upload::Upload;
use swarmr_io::framing;
use swarmr_protocol::volume::{ARCHIVE_CHUNK_BYTES, ArchiveMessage, Quiesce};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use crate::HandlerResult;
use crate::context::Api;

/// How long the rest of a rejected upload is read and discarded, so that the client receives the
/// error response instead of a connection reset.
const DISCARD_TIMEOUT: Duration = Duration::from_secs(2);
/// Number of archive chunks that are buffered for the client.
const QUEUE: usize = 4;

pub(crate) async fn backup(api: &Api, request: Request<Upload>, name: &str) -> HandlerResult {
    let query = Query::parse(request.uri().query());
    let quiesce = match (query.strict_flag("stop")?, query.strict_flag("pause")?) {
        (true, true) => return Err(ApiError::bad_request("use either stop or pause, not both")),
        (true, false) => Quiesce::Stop,
        (false, true) => Quiesce::Pause,
        (false, false) => Quiesce::No,
    };
    let mut transfer = ArchiveTransfer::for_backup(api, name, query.get("node"), quiesce).await?;
    let (started_sender, started) = oneshot::channel();
    let (chunks, mut body) = mpsc::channel(QUEUE);
    tokio::spawn(async move {
        match transfer.begin_backup(quiesce).await {
            Ok(()) => {
                let _ = started_sender.send(Ok(()));
                let relayed = relay(&mut transfer, &chunks).await;
                let result = transfer.finish(relayed).await;
                if let Err(error) = &result {
                    tracing::warn!(error = error.to_string(), "a volume backup failed");
                }
                let _ = chunks.send(result.map(|()| None)).await;
            }
            Err(error) => drop(started_sender.send(transfer.finish(Err(error)).await)),
        }
    });
    started.await.map_err(internal)??;
    // Only the end marker `Ok(None)` completes the response. An error or a closed channel aborts
    // the connection.
    let frames = stream::poll_fn(move |context| {
        body.poll_recv(context).map(|next| match next {
            Some(Ok(chunk)) => chunk.map(|chunk| Ok(Frame::data(chunk))),
            Some(Err(error)) => Some(Err(error.to_string().into())),
            None => Some(Err("the backup was interrupted".into())),
        })
    });
    let mut response: Response<crate::Body> = Response::new(StreamBody::new(frames).boxed_unsync());
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(ARCHIVE_TYPE));
    Ok(response)
}

pub(crate) async fn restore(api: &Api, request: Request<Upload>, name: &str) -> HandlerResult {
    let query = Query::parse(request.uri().query());
    let api = api.clone();
    let name = name.to_owned();
    let mut body = request.into_body();
    let (done, result) = oneshot::channel();
    tokio::spawn(async move {
        let _ = done.send(restore_from(&api, &name, &query, &mut body).await);
        let discard = async { while let Some(Ok(_)) = body.frame().await {} };
        let _ = timeout(DISCARD_TIMEOUT, discard).await;
    });
    reply::ok(&result.await.map_err(internal)??)
}

/// A piece of an archive, or `None` at its successful end.
type Chunk = Result<Option<Bytes>, RequestError>;

async fn restore_from(
    api: &Api,
    name: &str,
    query: &Query,
    body: &mut Upload,
) -> Result<VolumeRestored, ApiError> {
    let options = RestoreOptions {
        node: query.get("node"),
        stop: query.strict_flag("stop")?,
        force: query.strict_flag("force")?,
        strip_components: strip_components(query)?,
    };
    let mut transfer = ArchiveTransfer::for_restore(api, name, options).await?;
    let restored = async {
        transfer.begin_restore(options).await?;
        upload(&mut transfer, body).await?;
        transfer.ready().await?;
        transfer.commit_restore().await
    }
    .await;
    Ok(transfer.end_restore(restored).await?)
}

fn strip_components(query: &Query) -> Result<Option<u32>, ApiError> {
    let count = query.get("strip-components").map(str::parse::<u32>);
    count.transpose().map_err(|_| {
        ApiError::bad_request("invalid strip-components: expected a number of folders")
    })
}

async fn relay(
    transfer: &mut ArchiveTransfer,
    chunks: &mpsc::Sender<Chunk>,
) -> Result<(), RequestError> {
    loop {
        let chunk = match transfer.receive().await? {
            ArchiveMessage::Data(chunk) => chunk,
            ArchiveMessage::End => return Ok(()),
            _ => return Err(out_of_order()),
        };
        let queued = async {
            let queued = chunks.send(Ok(Some(chunk))).await;
            queued.map_err(|_| std::io::Error::other("the client disconnected"))
        };
        framing::unless_stalled(queued).await.map_err(internal)?;
    }
}

/// Sends the request body to the node. Returns early without an error if the node closes the
/// stream, because the node's next message gives the reason.
async fn upload(transfer: &mut ArchiveTransfer, body: &mut Upload) -> Result<(), RequestError> {
    loop {
        let next = async {
            body.frame()
                .await
                .transpose()
                .map_err(std::io::Error::other)
        };
        let frame = framing::unless_stalled(next).await.map_err(|error| {
            RequestError::Invalid(format!("the upload of the archive failed: {error}"))
        })?;
        let Some(frame) = frame else {
            let _ = transfer.send(&ArchiveMessage::End).await;
            return Ok(());
        };
        let mut data = frame.into_data().unwrap_or_default();
        while !data.is_empty() {
            let chunk = data.split_to(data.len().min(ARCHIVE_CHUNK_BYTES));
            if transfer.send(&ArchiveMessage::Data(chunk)).await.is_err() {
                return Ok(());
            }
        }
    }
}

pub(super) fn internal(error: impl ToString) -> RequestError {
    RequestError::Failed(error.to_string())
}
