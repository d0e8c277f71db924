//! Loads a build that no node has any more from a backup destination.

use swarmr_control::backups::{ImageError, StoredImage};
use swarmr_spec::image;
use swarmr_state::State;
use swarmr_state::objects::protection::{Destination, ImageBackup};
use tokio::sync::Semaphore;

use crate::node::Node;

/// Each download runs restic, and puts a whole archive on the disk.
static DOWNLOADS: Semaphore = Semaphore::const_new(2);

impl Node {
    /// Tries each destination that has the image. Returns false if there is none.
    pub(super) async fn restore_image(
        &self,
        state: &State,
        reference: &str,
    ) -> anyhow::Result<bool> {
        let mut result = Ok(false);
        for (destination, backup) in Vec::from_iter(state.image_backups(reference)) {
            let name = self.restored_name(state, reference, backup).await;
            let from = &destination.name;
            let Err(error) = self.load_image(destination, backup, &name).await else {
                tracing::info!(image = reference, from, "restored an image");
                return Ok(true);
            };
            tracing::warn!(image = reference, from, %error, "cannot restore an image");
            result = Err(anyhow::anyhow!(
                "no node has it, and its restore from {from} failed: {error}"
            ));
        }
        result
    }

    async fn load_image(
        &self,
        destination: &Destination,
        backup: &ImageBackup,
        name: &str,
    ) -> anyhow::Result<()> {
        let _permit = DOWNLOADS.acquire().await?;
        let archives = self.agent.image_archives()?;
        // The error becomes part of the node's description, which every client may read.
        let conceal = |error: ImageError| anyhow::anyhow!(destination.conceal(&error.to_string()));
        let stored = StoredImage::find(&destination.spec, backup.image).await;
        let stored = stored.map_err(conceal)?;
        let file = archives.create_file(stored.bytes()).await?;
        let archive = stored.download(file).await.map_err(conceal)?;
        Ok(archives.load(archive, name, backup).await?)
    }

    /// Returns `reference`, or the build's permanent name. A restored image must not take its name
    /// from a later build.
    async fn restored_name(&self, state: &State, reference: &str, backup: &ImageBackup) -> String {
        let is_current = (state.services()).any(|it| it.spec.images().any(|it| it == reference));
        let named = self.agent.image_holders(&image::familiar(reference)).await;
        let is_own = image::repository(&backup.build_name) == image::repository(reference);
        match image::digest(reference) {
            Some(digest) if is_own && !(is_current && named.is_empty()) => {
                image::pinned(&backup.build_name, &digest.to_string())
            }
            _ => reference.to_owned(),
        }
    }
}
