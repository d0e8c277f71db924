//! Peer-to-peer image distribution: an image in one node's engine can run on every node, without a
//! registry.
//!
//! `obtain` decides where a task's image comes from, using `lookup` to find it on this node and on
//! others, and `records` for the origin of each image. `fetch` downloads the layers from the nodes
//! that `choose` (pure) picks, and loads them into the engine. `serve` answers other nodes:
//! `export` reads layers with `store`, or splits the engine's archive with `archive`, `manifest` and
//! `tar` (pure), and `layer_cache` caches the layers, so that a node that has received one can pass it
//! on. `copy` receives the images that a manager wants on a second node, and `collect` removes the
//! images and the build cache that are no longer needed. `backup` writes and loads whole archives.
//! `inspect` reads an image's volumes for a release. Its pulls and the copies run in `in_flight`.
//!
//! Any node of the cluster may request any image, because a worker does not know other nodes'
//! assignments.

mod archive;
mod arrival;
mod backup;
mod choose;
mod collect;
mod copy;
mod export;
mod fetch;
mod fetcher;
pub(crate) mod fuzzing;
mod hashing_writer;
mod in_flight;
mod inspect;
mod keyed_lock;
mod layer_cache;
mod lease;
mod lookup;
mod manifest;
mod obtain;
mod peers;
mod progress;
mod records;
pub(crate) mod registry;
mod serve;
mod store;
mod tar;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use swarmr_net::quic::Pool;
use swarmr_protocol::image::{HeldImage, ImageContents, ImageLayer, ImagePlatform};
use swarmr_runtime::RuntimeError;
use swarmr_runtime::images::{Bounded, ImageEngine};
use swarmr_spec::{Digest, ServiceId, Timestamp};
use swarmr_state::assignment::Assignment;
use tokio::sync::{OnceCell, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::keyed_lock::KeyedLock;
use self::layer_cache::LayerCache;
use self::peers::Peers;
use self::records::Records;

pub use backup::ImageArchives;
pub use collect::CollectError;
pub(crate) use collect::ImageCollector;
pub(crate) use copy::ImageCopier;
pub(crate) use fetcher::ImageFetcher;
pub use in_flight::CopyError;
pub(crate) use inspect::ImageInspector;
pub(crate) use obtain::{DesiredImage, ObtainedImage};

/// Interval between evictions from the layer cache.
const EVICTION_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of images whose metadata is cached, at a few kilobytes each.
const CONTENTS_CACHE_MAX: usize = 64;

/// The engine and the connection pool that image transfers use.
#[derive(Debug, Clone)]
pub struct ImageSharing {
    pub engine: Arc<dyn ImageEngine>,
    pub pool: Pool,
}

/// This node's images, and access to those of other nodes.
#[derive(Debug)]
pub(crate) struct Images {
    hostname: String,
    engine: Arc<dyn ImageEngine>,
    peers: Peers,
    cache: LayerCache,
    polls: arrival::Polls,
    records: Records,
    platform: OnceCell<ImagePlatform>,
    known: Mutex<ContentsCache>,
    layer_sizes: Arc<store::LayerSizes>,
    digest_locks: KeyedLock<Digest>,
    /// The missing layers of each image that is being fetched.
    receiving: Mutex<BTreeMap<Digest, Vec<ImageLayer>>>,
    /// Held for each reference that this node is copying at the request of a manager.
    copying: KeyedLock<String>,
    /// Tasks of a service that start together share one attempt to get their image.
    attempts: KeyedLock<(ServiceId, String), Option<Result<ObtainedImage, RuntimeError>>>,
}

/// Image metadata by image ID and by the platform that it was selected for.
type ContentsCache = BTreeMap<(Digest, ImagePlatform), Arc<ImageContents>>;

impl Images {
    pub(crate) fn new(
        hostname: String,
        state_dir: &Path,
        now: Timestamp,
        sharing: ImageSharing,
        assignment: watch::Receiver<Option<Arc<Assignment>>>,
    ) -> Self {
        // An assignment loaded from disk means that this node has run tasks before.
        let has_history = assignment.borrow().is_some();
        Self {
            hostname,
            engine: Arc::new(Bounded(sharing.engine)),
            peers: Peers::new(sharing.pool, assignment),
            cache: LayerCache::new(state_dir.join("agent/images")),
            records: Records::open(state_dir, has_history.then_some(now)),
            platform: OnceCell::new(),
            attempts: KeyedLock::default(),
            known: Mutex::default(),
            layer_sizes: Arc::default(),
            digest_locks: KeyedLock::default(),
            receiving: Mutex::default(),
            copying: KeyedLock::default(),
            polls: arrival::Polls::default(),
        }
    }

    /// Periodically evicts unused layers and prunes image records, until cancelled.
    pub(crate) async fn evict_layers(self: Arc<Self>, stop: CancellationToken) {
        loop {
            tokio::select! {
                () = stop.cancelled() => return,
                () = tokio::time::sleep(EVICTION_INTERVAL) => self.cache.evict_layers(Instant::now()),
            }
            tokio::select! {
                () = stop.cancelled() => return,
                () = self.records.prune(&*self.engine) => {}
            }
        }
    }

    /// Lists the images of this node's engine.
    pub(crate) async fn list(&self) -> Result<Vec<HeldImage>, RuntimeError> {
        self.engine.images().await
    }

    pub(crate) async fn remove(&self, reference: &str) -> Result<(), RuntimeError> {
        self.engine.remove(reference).await
    }

    /// Returns the platform of this node's engine.
    async fn platform(&self) -> Result<&ImagePlatform, RuntimeError> {
        self.platform
            .get_or_try_init(|| self.engine.platform())
            .await
    }

    fn known(&self) -> MutexGuard<'_, ContentsCache> {
        self.known.lock()
    }

    fn cache_contents(&self, image: Digest, platform: ImagePlatform, contents: Arc<ImageContents>) {
        let mut known = self.known();
        if known.len() >= CONTENTS_CACHE_MAX {
            known.pop_first();
        }
        known.insert((image, platform), contents);
    }
}
