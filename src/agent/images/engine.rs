//! What is needed of a container engine to hand its images on: a trait and its plain data.
//! Implemented by `docker` and `fake`.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;

use crate::agent::bounded::within;
use crate::agent::runtime::RuntimeError;
use crate::message::image::{HeldImage, ImagePlatform};
use crate::spec::secret::SecretPayload;
use crate::spec::{Digest, Timestamp};

/// The bytes of an archive, as they come.
pub type Archive = BoxStream<'static, Result<Bytes, RuntimeError>>;

/// The images of a container engine.
#[async_trait]
pub trait ImageEngine: Send + Sync + fmt::Debug {
    /// The image of that name or id. `None` when there is none.
    async fn find(&self, reference: &str) -> Result<Option<ImageView>, RuntimeError>;

    /// All that have a name, and all that were made here.
    async fn images(&self) -> Result<Vec<HeldImage>, RuntimeError>;

    /// An image in the form that [`Self::load`] takes. It may be long before the first byte comes.
    fn save(&self, image: Digest) -> Archive;

    /// Takes an image. Layers that are here already need not be in the archive.
    async fn load(&self, archive: Archive) -> Result<(), RuntimeError>;

    /// Gives an image a name, which another one loses if it has it.
    async fn tag(&self, image: Digest, name: &str) -> Result<(), RuntimeError>;

    /// Takes the name away, and the image if it was the last one. Fails while a container has it.
    async fn remove(&self, reference: &str) -> Result<(), RuntimeError>;

    /// The platform that the engine pulls images for.
    async fn platform(&self) -> Result<ImagePlatform, RuntimeError> {
        Ok(ImagePlatform::default())
    }

    /// All platforms that the engine has this image for.
    async fn platforms_of(&self, image: &ImageView) -> Result<Vec<ImagePlatform>, RuntimeError> {
        Ok(vec![image.platform.clone()])
    }

    /// Succeeds if the registry has a manifest of that reference. Nothing is pulled.
    async fn find_in_registry(
        &self,
        reference: &str,
        _login: Option<&SecretPayload>,
    ) -> Result<(), RuntimeError> {
        Err(RuntimeError::NoSuchImage(format!(
            "this engine cannot look up {reference} in a registry"
        )))
    }
}

/// An image as its engine sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageView {
    pub id: Digest,
    /// Digests of its layers, unpacked, from the lowest to the uppermost.
    pub layers: Vec<Digest>,
    /// Of a multi-platform image, the engine's own if its layers are here. It may be unknown.
    pub platform: ImagePlatform,
    /// `id` is the digest of a manifest or an index (containerd image store), not of the config.
    pub is_manifest: bool,
    /// `REPOSITORY:TAG`
    pub tags: Vec<String>,
    /// `REPOSITORY@DIGEST`, for each pull or push that the engine remembers.
    pub registry_references: Vec<String>,
    pub bytes: u64,
    pub created_at: Timestamp,
    /// When it last got a tag, other than by a pull or a load.
    pub tagged_at: Option<Timestamp>,
}

/// For a look at images, or for changing a name.
const LOOK: Duration = Duration::from_secs(30);
/// For a question to a registry that a task waits for although it has an image.
const REGISTRY: Duration = Duration::from_secs(15);
/// For taking an image: unpacking a large one takes its time.
const LOAD: Duration = Duration::from_secs(30 * 60);

/// An engine whose every call ends.
#[derive(Debug)]
pub(super) struct Bounded(pub(super) Arc<dyn ImageEngine>);

#[async_trait]
impl ImageEngine for Bounded {
    async fn find(&self, reference: &str) -> Result<Option<ImageView>, RuntimeError> {
        within("look at image", LOOK, self.0.find(reference)).await
    }

    async fn images(&self) -> Result<Vec<HeldImage>, RuntimeError> {
        within("list images", LOOK, self.0.images()).await
    }

    fn save(&self, image: Digest) -> Archive {
        // Whoever reads it decides how long it may be silent.
        self.0.save(image)
    }

    async fn load(&self, archive: Archive) -> Result<(), RuntimeError> {
        within("load image", LOAD, self.0.load(archive)).await
    }

    async fn tag(&self, image: Digest, name: &str) -> Result<(), RuntimeError> {
        within("tag image", LOOK, self.0.tag(image, name)).await
    }

    async fn remove(&self, reference: &str) -> Result<(), RuntimeError> {
        within("remove image", LOOK, self.0.remove(reference)).await
    }

    async fn platform(&self) -> Result<ImagePlatform, RuntimeError> {
        within("query the engine's platform", LOOK, self.0.platform()).await
    }

    async fn platforms_of(&self, image: &ImageView) -> Result<Vec<ImagePlatform>, RuntimeError> {
        within("list platforms", LOOK, self.0.platforms_of(image)).await
    }

    async fn find_in_registry(
        &self,
        reference: &str,
        login: Option<&SecretPayload>,
    ) -> Result<(), RuntimeError> {
        let lookup = self.0.find_in_registry(reference, login);
        within("query the registry", REGISTRY, lookup).await
    }
}
