//! Receives the images that a manager wants this node to keep, although no task here needs them yet.

use std::sync::Arc;

use swarmr_protocol::image::ImageHolder;
use swarmr_protocol::image::copies::select_source;
use swarmr_runtime::RuntimeError;
use swarmr_spec::{NodeId, build, image};
use tokio_util::sync::CancellationToken;

use super::in_flight::{CopyError, InFlight};
use super::{ImageCollector, Images};

#[derive(Debug)]
pub(crate) struct ImageCopier {
    images: Arc<Images>,
    collector: Arc<ImageCollector>,
    copies: InFlight,
}

impl ImageCopier {
    pub(crate) fn new(
        images: Arc<Images>,
        collector: Arc<ImageCollector>,
        stop: CancellationToken,
    ) -> Self {
        Self {
            images,
            collector,
            copies: InFlight::new(stop),
        }
    }

    /// Copies an image from the nodes `from`. The copy continues if the caller stops waiting, and a
    /// repeated request joins it.
    pub(crate) async fn copy(
        self: &Arc<Self>,
        reference: &str,
        from: Vec<NodeId>,
        is_required: bool,
    ) -> Result<(), CopyError> {
        let copier = self.clone();
        let image = reference.to_owned();
        let copying = Box::pin(async move { copier.receive(&image, from, is_required).await });
        self.copies.run(reference, copying).await
    }

    async fn receive(
        &self,
        reference: &str,
        from: Vec<NodeId>,
        is_required: bool,
    ) -> Result<(), CopyError> {
        let _copying = self.images.copying.acquire(reference.to_owned()).await;
        self.images.peers.await_membership().await;
        let holders = self.images.holders_among(reference, from).await;
        let source = select_source(reference, &holders).ok_or(CopyError::NoSource)?;
        let bytes = source.details.as_ref().map_or(0, |it| it.bytes);
        if !self.collector.make_room_for_copy(bytes, is_required).await {
            return Err(CopyError::NoSpace);
        }
        let copying = self.images.copy_from(source, reference, &holders);
        Ok(self.collector.track(reference, copying).await?)
    }
}

impl Images {
    pub(super) async fn copy_from(
        &self,
        source: &ImageHolder,
        reference: &str,
        holders: &[ImageHolder],
    ) -> Result<(), RuntimeError> {
        let naming = self.name_for_copy(source, reference);
        let (name, fetched) = tokio::join!(naming, self.fetch(source.image, holders));
        let view = fetched.map_err(|error| RuntimeError::Refused(error.to_string()))?;
        self.register_copy(&view, &name, source).await
    }

    /// Returns `reference`, or the permanent name of a build that has lost its name on `source`. The copy
    /// of a rollback target must not take the name from the latest build.
    async fn name_for_copy(&self, source: &ImageHolder, reference: &str) -> String {
        let repository = image::repository(reference);
        let mut names = source.build_names().iter();
        let permanent =
            names.find(|it| build::is_permanent_name(it) && image::repository(it) == repository);
        if let Some((permanent, digest)) = permanent.zip(image::digest(reference)) {
            let name = image::familiar(reference);
            let named = self.holders_among(&name, vec![source.node]).await;
            if !named.iter().any(|it| it.has_same_image(source)) {
                return image::pinned(permanent, &digest.to_string());
            }
        }
        reference.to_owned()
    }
}
