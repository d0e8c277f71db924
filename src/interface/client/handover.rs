//! The request that precedes a node's departure.

use hyper::StatusCode;
use swarmr_api_types::image::ImageHandover;

use crate::{Client, ClientError, api};

impl Client {
    /// Has the images that only `node` has copied to other nodes. An error becomes a warning, because the node
    /// departs all the same.
    pub async fn hand_over_images(&self, node: &str) -> ImageHandover {
        match self
            .call(api::nodes::hand_over_images(node).json(&()))
            .await
        {
            Ok(handover) => handover,
            // The daemon is Docker, or the next request reports that the node is unknown.
            Err(ClientError::Refused { status, .. }) if status == StatusCode::NOT_FOUND => {
                ImageHandover::default()
            }
            Err(error) => ImageHandover {
                is_copying: false,
                warnings: vec![format!(
                    "cannot check whether the node has the last copy of an image: {error}"
                )],
            },
        }
    }
}
