//! The progress of the images that this node is receiving.

use swarmr_protocol::image::{ImageLayer, ImageProgress};
use swarmr_spec::Digest;

use super::Images;

/// Lists an image as being received, until it is dropped.
pub(super) struct Receiving<'a> {
    images: &'a Images,
    image: Digest,
}

impl Drop for Receiving<'_> {
    fn drop(&mut self) {
        self.images.receiving.lock().remove(&self.image);
    }
}

impl Images {
    pub(super) fn start_receiving(&self, image: Digest, missing: Vec<ImageLayer>) -> Receiving<'_> {
        self.receiving.lock().insert(image, missing);
        Receiving {
            images: self,
            image,
        }
    }

    /// `image` is the ID that the sender has for it.
    pub(crate) fn progress(&self, image: Digest) -> Option<ImageProgress> {
        let missing = self.receiving.lock().get(&image).cloned()?;
        let cached = missing.iter().filter_map(|it| self.cache.get(it.digest));
        Some(ImageProgress {
            received_bytes: cached.map(|it| it.available()).sum(),
            total_bytes: missing
                .iter()
                .map(|it| it.bytes)
                .fold(0, u64::saturating_add),
        })
    }
}
