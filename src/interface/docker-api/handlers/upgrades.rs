//! The steps of an upgrade and its artifacts. The client coordinates the nodes.

use bytes::BytesMut;
use http_body_util::BodyExt as _;
use hyper::{Request, StatusCode};
use swarmr_api_types::Created;
use swarmr_control::daemon::NodeRequestError;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_http_server::request::{self, BufferedRequest};
use swarmr_http_server::upload::Upload;
use swarmr_protocol::upgrade::{ARTIFACT_BYTES_MAX, ArtifactChunk, CHUNK_BYTES, UpgradeStep};
use swarmr_spec::Digest;
use swarmr_state::command::UpgradeStage;
use tokio::time::timeout;

use crate::HandlerResult;
use crate::context::Api;
use crate::http::lenient::{as_sent, decode};

pub(crate) async fn step(api: &Api, req: &BufferedRequest, name: &str) -> HandlerResult {
    let step = decode(as_sent(&req.body)?)?;
    let state = api.read().await?;
    let node = state.find_node(name)?;
    let audited = match step {
        UpgradeStep::Prepare(artifact) => Some((artifact, UpgradeStage::Check)),
        UpgradeStep::Start(order) if order.is_rollback => {
            Some((order.artifact, UpgradeStage::Rollback))
        }
        UpgradeStep::Start(order) => Some((order.artifact, UpgradeStage::Switch)),
        UpgradeStep::Inspect | UpgradeStep::Progress => None,
    };
    if let Some((artifact, stage)) = audited {
        api.record_upgrade(node.id, artifact.digest, stage).await?;
    }
    let report = api.control.upgrade_node(node, step).await;
    reply::ok(&report.map_err(refused)?)
}

/// Stores the body while it arrives. After an error the rest is still received, because a client
/// that is sending would see only a broken connection.
pub(crate) async fn store_artifact(
    api: &Api,
    request: Request<Upload>,
    digest: &str,
) -> HandlerResult {
    let digest = digest.parse::<Digest>();
    let digest = digest.map_err(|error| ApiError::bad_request(error.to_string()))?;
    api.read().await?;
    let mut body = request.into_body();
    let mut buffer = BytesMut::new();
    let mut offset = 0;
    let mut stored = Ok(());
    let mut is_last = false;
    while !is_last && offset <= ARTIFACT_BYTES_MAX {
        is_last = !receive(&mut body, &mut buffer).await?;
        let bytes = buffer.split().freeze();
        let length = bytes.len() as u64;
        if stored.is_ok() {
            let chunk = ArtifactChunk {
                digest,
                offset,
                bytes,
                is_last,
            };
            stored = api.control.store_artifact(chunk).await;
        }
        offset += length;
    }
    stored.map_err(refused)?;
    reply::ok(&Created {
        id: digest.to_string(),
        ..Created::default()
    })
}

/// Fills `buffer` with a chunk. Returns whether more may follow.
async fn receive(body: &mut Upload, buffer: &mut BytesMut) -> Result<bool, ApiError> {
    while buffer.len() < CHUNK_BYTES {
        let frame = timeout(request::DEADLINE, body.frame())
            .await
            .map_err(|_| {
                let seconds = request::DEADLINE.as_secs();
                let why = format!("no part of the artifact was received for {seconds} s");
                ApiError::new(StatusCode::REQUEST_TIMEOUT, why)
            })?;
        let Some(frame) = frame else { return Ok(false) };
        let frame = frame.map_err(|error| {
            ApiError::bad_request(format!("cannot read the request body: {error}"))
        })?;
        if let Some(data) = frame.data_ref() {
            buffer.extend_from_slice(data);
        }
    }
    Ok(true)
}

fn refused(error: NodeRequestError) -> ApiError {
    ApiError::new(StatusCode::CONFLICT, error.to_string())
}
