//! Loads a build that no node has any more from a backup destination.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use swarmr_control::backups::{ImageError, StoredImage};
use swarmr_spec::image;
use swarmr_state::State;
use swarmr_state::objects::protection::{Destination, ImageBackup};
use tokio::sync::Mutex;

use crate::node::Node;

/// Each download runs restic, and puts a whole archive on the disk. An image always uses the same
/// queue, so that it is downloaded only once.
static DOWNLOADS: [Mutex<()>; 2] = [Mutex::const_new(()), Mutex::const_new(())];

impl Node {
    /// Tries each destination that has the image. Returns false if there is none.
    pub(crate) async fn restore_image(
        &self,
        state: &State,
        reference: &str,
    ) -> anyhow::Result<bool> {
        let backups = Vec::from_iter(state.image_backups(reference));
        if backups.is_empty() {
            return Ok(false);
        }
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(reference);
        let _turn = DOWNLOADS[hash as usize % DOWNLOADS.len()].lock().await;
        if !self.agent.image_holders(reference).await.is_empty() {
            return Ok(true);
        }
        let mut result = Ok(false);
        for (destination, backup) in backups {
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
