//! The [`ImageEngine`] trait, which abstracts the engine operations that image transfers need, and
//! its data types. Implemented by `swarmr_runtime_docker` and by a test engine.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use swarmr_protocol::image::{HeldImage, ImagePlatform};
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{Digest, Timestamp, build};

use crate::deadlines::within;
use crate::{ListedContainer, RuntimeError};

/// An image archive as a stream of bytes.
pub type Archive = BoxStream<'static, Result<Bytes, RuntimeError>>;

/// A completed pull, which may have found the image up to date.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PullEvent {
    pub reference: String,
    pub at: Timestamp,
}

/// The images of a container engine.
#[async_trait]
pub trait ImageEngine: Send + Sync + fmt::Debug {
    /// Finds an image by name or ID. Returns `None` if there is none.
    async fn find(&self, reference: &str) -> Result<Option<ImageView>, RuntimeError>;

    /// Lists all images that are tagged or were built on this host.
    async fn images(&self) -> Result<Vec<HeldImage>, RuntimeError>;

    /// Exports an image in the format that [`Self::load`] accepts. The engine may take a long time
    /// to send the first byte.
    fn save(&self, image: Digest) -> Archive;

    /// Loads an image. The archive may omit layers that the engine already has.
    async fn load(&self, archive: Archive) -> Result<(), RuntimeError>;

    /// Tags an image, moving the tag from any other image that has it.
    async fn tag(&self, image: Digest, name: &str) -> Result<(), RuntimeError>;

    /// Removes a tag, and the image if that was its last tag. Fails while a container uses the
    /// image.
    async fn remove(&self, reference: &str) -> Result<(), RuntimeError>;

    /// Lists the containers of an image, including stopped ones and those that are not tasks.
    async fn containers_of(&self, _image: Digest) -> Result<Vec<ListedContainer>, RuntimeError> {
        Ok(Vec::new())
    }

    /// Returns the platform for which the engine pulls images.
    async fn platform(&self) -> Result<ImagePlatform, RuntimeError> {
        Ok(ImagePlatform::default())
    }

    /// Returns all platforms for which the engine has a variant of this image.
    async fn platforms_of(&self, image: &ImageView) -> Result<Vec<ImagePlatform>, RuntimeError> {
        Ok(vec![image.platform.clone()])
    }

    /// Checks that the registry has a manifest for `reference`, without pulling the image.
    async fn find_in_registry(
        &self,
        reference: &str,
        _login: Option<&SecretPayload>,
    ) -> Result<(), RuntimeError> {
        Err(RuntimeError::NoSuchImage(format!(
            "this engine cannot look up {reference} in a registry"
        )))
    }

    /// Returns where the engine keeps its images, if the layout is known.
    async fn store(&self) -> Option<ImageStore> {
        None
    }

    /// Removes the build cache's entries that have not been used for `unused_for`, and returns the
    /// number of bytes that this has freed. Running builds keep their entries.
    async fn prune_build_cache(&self, _unused_for: Duration) -> Result<u64, RuntimeError> {
        Ok(0)
    }
}

/// The location of an engine's images on this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ImageStore {
    /// The classic store with the `overlay2` driver, in the engine's data directory.
    Overlay2 { root: PathBuf },
    /// The containerd store, whose blobs are files named after their SHA-256 digests.
    Containerd { blobs: PathBuf },
}

/// An image as its engine sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageView {
    pub id: Digest,
    /// Digests of its uncompressed layers, from bottom to top.
    pub layers: Vec<Digest>,
    /// The image's platform, which may be unknown. For a multi-platform image, this is the engine's
    /// own platform if the engine has the layers for it.
    pub platform: ImagePlatform,
    /// Whether `id` is the digest of a manifest or an index, as in the containerd image store,
    /// instead of the digest of the image's config.
    pub is_manifest: bool,
    /// `REPOSITORY:TAG`
    pub tags: Vec<String>,
    /// `REPOSITORY@DIGEST`, for each pull or push that the engine remembers.
    pub registry_references: Vec<String>,
    pub bytes: u64,
    pub created_at: Timestamp,
    /// When the image was last tagged. Tags set by a pull or a load do not count.
    pub tagged_at: Option<Timestamp>,
}

impl ImageView {
    /// Returns the permanent names that mark an image which swarmr has built, here or on another node.
    pub fn build_names(&self) -> impl Iterator<Item = &String> {
        self.tags.iter().filter(|tag| build::is_permanent_name(tag))
    }

    pub fn is_built_by_swarmr(&self) -> bool {
        self.build_names().next().is_some()
    }
}

/// The settings of an image that decide whether and how a container may run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ImageConfig {
    /// `REPOSITORY@DIGEST` if the engine knows one, or else the image's ID.
    pub id: String,
    /// `USER[:GROUP]`, which is empty for root. `None` if the engine does not report it.
    pub user: Option<String>,
    /// The paths of its `VOLUME` instructions.
    pub volumes: Vec<String>,
}

/// Deadline for inspecting, listing, tagging or removing images.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(30);
/// Deadline for a registry lookup. It is short because the lookup delays the start of a task whose
/// image is already on the node.
const REGISTRY_TIMEOUT: Duration = Duration::from_secs(15);
/// Deadline for loading an image. Unpacking a large one is slow.
const LOAD_TIMEOUT: Duration = Duration::from_secs(30 * 60);
/// Deadline for pruning the build cache, which may delete many files.
const PRUNE_TIMEOUT: Duration = Duration::from_secs(4 * 60);

/// Wraps an [`ImageEngine`] and adds deadlines to its calls.
#[derive(Debug)]
pub struct Bounded(pub Arc<dyn ImageEngine>);

#[async_trait]
impl ImageEngine for Bounded {
    async fn find(&self, reference: &str) -> Result<Option<ImageView>, RuntimeError> {
        within("inspect image", INSPECT_TIMEOUT, self.0.find(reference)).await
    }

    async fn images(&self) -> Result<Vec<HeldImage>, RuntimeError> {
        within("list images", INSPECT_TIMEOUT, self.0.images()).await
    }

    fn save(&self, image: Digest) -> Archive {
        // The reader of the stream applies its own idle timeout.
        self.0.save(image)
    }

    async fn load(&self, archive: Archive) -> Result<(), RuntimeError> {
        within("load image", LOAD_TIMEOUT, self.0.load(archive)).await
    }

    async fn tag(&self, image: Digest, name: &str) -> Result<(), RuntimeError> {
        within("tag image", INSPECT_TIMEOUT, self.0.tag(image, name)).await
    }

    async fn remove(&self, reference: &str) -> Result<(), RuntimeError> {
        within("remove image", INSPECT_TIMEOUT, self.0.remove(reference)).await
    }

    async fn containers_of(&self, image: Digest) -> Result<Vec<ListedContainer>, RuntimeError> {
        within(
            "list containers",
            INSPECT_TIMEOUT,
            self.0.containers_of(image),
        )
        .await
    }

    async fn platform(&self) -> Result<ImagePlatform, RuntimeError> {
        within(
            "query the engine's platform",
            INSPECT_TIMEOUT,
            self.0.platform(),
        )
        .await
    }

    async fn platforms_of(&self, image: &ImageView) -> Result<Vec<ImagePlatform>, RuntimeError> {
        within(
            "list platforms",
            INSPECT_TIMEOUT,
            self.0.platforms_of(image),
        )
        .await
    }

    async fn find_in_registry(
        &self,
        reference: &str,
        login: Option<&SecretPayload>,
    ) -> Result<(), RuntimeError> {
        let lookup = self.0.find_in_registry(reference, login);
        within("query the registry", REGISTRY_TIMEOUT, lookup).await
    }

    async fn store(&self) -> Option<ImageStore> {
        let store = tokio::time::timeout(INSPECT_TIMEOUT, self.0.store());
        store.await.ok().flatten()
    }

    async fn prune_build_cache(&self, unused_for: Duration) -> Result<u64, RuntimeError> {
        let pruning = self.0.prune_build_cache(unused_for);
        within("prune the build cache", PRUNE_TIMEOUT, pruning).await
    }
}
