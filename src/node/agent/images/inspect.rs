//! Reports the volumes that an image declares, which a release needs before any task has the image.

use std::sync::Arc;
use std::time::Duration;

use swarmr_protocol::slot::{ImagePull, SlotResponse};
use swarmr_runtime::RuntimeError;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::in_flight::{CopyError, InFlight};
use super::{DesiredImage, ImageFetcher};

/// How long one request waits for a pull.
const PULL_WAIT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct ImageInspector {
    fetcher: Arc<ImageFetcher>,
    pulls: InFlight,
}

impl ImageInspector {
    pub(crate) fn new(fetcher: ImageFetcher, stop: CancellationToken) -> Self {
        Self {
            fetcher: Arc::new(fetcher),
            pulls: InFlight::new(stop),
        }
    }

    /// With `pull`, an image that this node lacks is obtained as it would be for a task.
    pub(crate) async fn volumes_of(
        &self,
        reference: &str,
        pull: Option<ImagePull>,
    ) -> Result<SlotResponse, RuntimeError> {
        let local = self.inspect(reference).await?;
        let Some(pull) = pull.filter(|_| local == SlotResponse::NoImage) else {
            return Ok(local);
        };
        let fetcher = self.fetcher.clone();
        let desired = DesiredImage {
            service: pull.service,
            reference: reference.to_owned(),
            login: fetcher.login(&Vec::from_iter(&pull.logins)),
            policy: None,
        };
        let pulling = Box::pin(async move {
            let progress = watch::Sender::default();
            let obtained = fetcher.obtain(&desired, &progress).await;
            obtained.map(drop).map_err(CopyError::Engine)
        });
        match timeout(PULL_WAIT, self.pulls.run(reference, pulling)).await {
            Ok(Ok(())) => self.inspect(reference).await,
            Ok(Err(CopyError::Busy)) | Err(_) => Ok(SlotResponse::Pulling),
            Ok(Err(error)) => Ok(SlotResponse::PullFailed(error.to_string())),
        }
    }

    async fn inspect(&self, reference: &str) -> Result<SlotResponse, RuntimeError> {
        // The engine may know a copy from another node only by its ID.
        let name = match &self.fetcher.images {
            Some(images) => match images.find_local(reference).await? {
                Some(local) => local.view.id.to_string(),
                None => return Ok(SlotResponse::NoImage),
            },
            None => reference.to_owned(),
        };
        let config = self.fetcher.runtime.inspect_image(&name).await?;
        Ok(config.map_or(SlotResponse::NoImage, |it| {
            SlotResponse::ImageVolumes(it.volumes)
        }))
    }
}
