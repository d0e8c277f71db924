//! The built images that a destination has.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::{Digest, Timestamp};

use super::Destination;
use crate::State;

/// The builds that a backup of the state needs, by their references in specs.
pub type ImageBackups = BTreeMap<String, ImageBackup>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageBackup {
    /// Its ID on the node that it was read from, which identifies it in the repository.
    pub image: Digest,
    /// The permanent name of the build. The archive has no names.
    pub build_name: String,
    /// False if the reference means this image only by a worker's word. A backup adds no trust.
    pub is_trusted: bool,
    /// `None` if the destination lacks it. Nothing else shows that a lost image was a build.
    pub stored_at: Option<Timestamp>,
}

impl State {
    /// Returns the destinations that have the image `reference`.
    pub fn image_backups<'a>(
        &'a self,
        reference: &'a str,
    ) -> impl Iterator<Item = (&'a Destination, &'a ImageBackup)> {
        let destinations = self.destinations();
        let known = destinations.filter_map(|it| Some((&**it, it.images.get(reference)?)));
        known.filter(|(_, backup)| backup.stored_at.is_some())
    }

    /// Returns a copy for a backup, which must list the images that were stored for it.
    #[must_use]
    pub fn with_image_backups(&self, destination: &str, images: ImageBackups) -> Self {
        let mut state = self.clone();
        state.record_image_backups(destination, images);
        state
    }

    pub(crate) fn record_image_backups(&mut self, destination: &str, images: ImageBackups) {
        if let Some(stored) = self.destinations.get_mut(destination) {
            Arc::make_mut(stored).images = images;
        }
    }
}
