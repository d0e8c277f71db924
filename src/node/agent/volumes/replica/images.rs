//! Fetches the images of a replica's tasks ahead of a failover, when the only node that has them may
//! be gone, and looks for the sources of their bind mounts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarmr_runtime::RuntimeError;
use swarmr_state::objects::protection::AssignedReplication;
use swarmr_state::objects::volume::AssignedImage;
use tokio::time::timeout;

use super::Volumes;
use crate::node::paths;

const FETCH_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// A network file system can hang. Its paths then do not count as missing.
const PATHS_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of one attempt to get all images of a replication.
#[derive(Debug, Clone)]
pub(super) struct ImageCheck {
    images: Vec<AssignedImage>,
    host_paths: BTreeSet<String>,
    sync_request: u64,
    /// The reason for each image that this node cannot get, and for each host path that it lacks.
    pub(super) missing: BTreeMap<String, String>,
}

impl ImageCheck {
    pub(super) fn is_current(&self, replication: &AssignedReplication) -> bool {
        self.images == replication.images
            && self.host_paths == replication.host_paths
            && self.sync_request == replication.sync_request
    }
}

impl Volumes {
    pub(super) async fn fetch_replica_images(
        &self,
        replication: &AssignedReplication,
    ) -> ImageCheck {
        let mut check = ImageCheck {
            images: replication.images.clone(),
            host_paths: replication.host_paths.clone(),
            sync_request: replication.sync_request,
            missing: BTreeMap::new(),
        };
        if !replication.host_paths.is_empty() {
            let absent = paths::missing(replication.host_paths.iter().cloned().collect());
            for path in timeout(PATHS_TIMEOUT, absent).await.unwrap_or_default() {
                let reason = "the path does not exist there".to_owned();
                check.missing.insert(path, reason);
            }
        }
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
