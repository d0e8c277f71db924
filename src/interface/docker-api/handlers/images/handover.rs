//! `POST /swarmr/v1/nodes/{id}/hand-over-images`, which clients call before a node departs.

use std::time::Duration;

use futures::StreamExt as _;
use hyper::StatusCode;
use hyper::header::HeaderMap;
use swarmr_api_types::image::ImageHandover;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_protocol::image::copies::{StrandedCause, StrandedImage};
use tokio::time::{Instant, timeout_at};

use super::CONCURRENCY;
use super::registry::Repository;
use crate::HandlerResult;
use crate::context::Api;

/// Deadline for all registries together. Their answers can only remove warnings.
const REGISTRY_DEADLINE: Duration = Duration::from_secs(4);

pub(crate) async fn hand_over(api: &Api, name: &str) -> HandlerResult {
    // A worker has no state in which to look itself up.
    let node = match api.control.member() {
        Some((node, _)) if name == "self" => node,
        _ => api.read().await?.find_node(name)?.id,
    };
    let stranded = api.control.built_images().hand_over_images(node).await;
    let stranded = stranded
        .map_err(|error| ApiError::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()))?;
    let is_copying = stranded.iter().any(|it| it.cause == StrandedCause::Copying);
    let deadline = Instant::now() + REGISTRY_DEADLINE;
    let warnings = futures::stream::iter(stranded).map(|image| warning(api, image, deadline));
    let warnings: Vec<_> = warnings.buffered(CONCURRENCY).collect().await;
    reply::ok(&ImageHandover {
        is_copying,
        warnings: warnings.into_iter().flatten().collect(),
    })
}

/// Returns `None` if a registry has the image.
async fn warning(api: &Api, image: StrandedImage, deadline: Instant) -> Option<String> {
    if image.cause == StrandedCause::NoHolder {
        let repository = Repository::new(api, &HeaderMap::new(), &image.reference);
        let lookup = repository.inspect(&image.reference, REGISTRY_DEADLINE);
        if matches!(timeout_at(deadline, lookup).await, Ok(Ok(_))) {
            return None;
        }
    }
    Some(image.to_string())
}
