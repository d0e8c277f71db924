//! Backups and restores of a volume on any node, as tar streams between the client and a transfer.

use std::time::Duration;

use futures::{TryStreamExt as _, stream};
use http_body_util::{BodyDataStream, BodyExt as _, StreamBody};
use hyper::body::Frame;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Request, Response};
use swarmr_api_types::operation::OPERATION_ID_HEADER;
use swarmr_api_types::volume_archive::{ARCHIVE_TYPE, VolumeRestored};
use swarmr_control::operations::{ArchiveBackup, Chunk, RestoreOptions, restore_archive};
use swarmr_control::request::RequestError;
use swarmr_control::volumes::transfer;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::query::Query;
use swarmr_http_server::reply;
use swarmr_http_server::upload::Upload;
use swarmr_protocol::volume::Quiesce;
use swarmr_spec::parse;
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
    let api = api.clone();
    let name = name.to_owned();
    let (started_sender, started) = oneshot::channel();
    let (chunks, mut body) = mpsc::channel::<Chunk>(QUEUE);
    tokio::spawn(async move {
        let begun = ArchiveBackup::begin(&api, &name, query.get("node"), quiesce);
        match Box::pin(begun).await {
            Ok(backup) => {
                let _ = started_sender.send(Ok(backup.operation()));
                let result = backup.relay(&chunks).await;
                if let Err(error) = &result {
                    tracing::warn!(error = error.to_string(), "a volume backup failed");
                }
                let _ = chunks.send(result.map(|()| None)).await;
            }
            Err(error) => drop(started_sender.send(Err(error))),
        }
    });
    let operation = started.await.map_err(internal)??;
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
    if let Some(id) = operation {
        headers.insert(OPERATION_ID_HEADER, HeaderValue::from(id));
    }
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
        only: query.strict_flag("only")?,
        timeout: (query.get("timeout").map(parse::duration).transpose())
            .map_err(|error| ApiError::bad_request(error.to_string()))?,
    };
    let upload = transfer::Upload {
        strip_components: strip_components(query)?,
        body: Box::pin(BodyDataStream::new(body).map_err(std::io::Error::other)),
    };
    Ok(Box::pin(restore_archive(api, name, options, upload)).await?)
}

fn strip_components(query: &Query) -> Result<Option<u32>, ApiError> {
    let count = query.get("strip-components").map(str::parse::<u32>);
    count.transpose().map_err(|_| {
        ApiError::bad_request("invalid strip-components: expected a number of folders")
    })
}

pub(super) fn internal(error: impl ToString) -> RequestError {
    RequestError::Failed(error.to_string())
}
