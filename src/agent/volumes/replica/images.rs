//! Fetches the images of a replica's tasks ahead of a failover, when the only node that has them may
//! be gone.

use std::collections::BTreeMap;
use std::time::Duration;

use swarmr_runtime::RuntimeError;
use swarmr_state::objects::protection::AssignedReplication;
use swarmr_state::objects::volume::AssignedImage;
use tokio::time::timeout;

use super::Volumes;

const FETCH_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// The result of one attempt to get all images of a replication.
#[derive(Debug, Clone)]
pub(super) struct ImageCheck {
    images: Vec<AssignedImage>,
    sync_request: u64,
    /// The reason for each image that this node cannot get.
    pub(super) missing: BTreeMap<String, String>,
}

impl ImageCheck {
    pub(super) fn is_current(&self, replication: &AssignedReplication) -> bool {
        self.images == replication.images && self.sync_request == replication.sync_request
    }
}

impl Volumes {
    pub(super) async fn fetch_replica_images(
        &self,
        replication: &AssignedReplication,
    ) -> ImageCheck {
        let mut check = ImageCheck {
            images: replication.images.clone(),
            sync_request: replication.sync_request,
            missing: BTreeMap::new(),
        };
        let Some(fetcher) = self.image_fetcher.get() else {
            return check;
        };
        for image in &replication.images {
            let reason =
                match timeout(FETCH_TIMEOUT, Box::pin(fetcher.fetch_if_absent(image))).await {
                    // An engine that is down does not mean that the image is gone.
                    Ok(Ok(()) | Err(RuntimeError::Unavailable(_))) => continue,
                    Ok(Err(error)) => error.to_string(),
                    Err(_) => "the transfer did not finish".to_owned(),
                };
            check.missing.insert(image.reference.clone(), reason);
        }
        check
    }
}
