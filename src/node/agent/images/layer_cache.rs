//! A cache of recently exported or downloaded layers, for other nodes to fetch.
//!
//! The layers are stored in unnamed files, which disappear however the process exits.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use swarmr_protocol::image::{ImageLayer, LayerOffer};
use swarmr_spec::{Digest, NodeId};
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::lease::Lease;
use crate::node::disk::{Amount, Disk};

/// A layer that is not requested for this long is evicted.
const IDLE_MAX: Duration = Duration::from_secs(10 * 60);
/// Maximum size of the cache. The least recently used layers are evicted first, and a layer that is
/// being read stays on disk until the read ends.
const BYTES_MAX: u64 = 8 << 30;

/// The layer cache, keyed by digest.
#[derive(Debug)]
pub(super) struct LayerCache {
    dir: PathBuf,
    layers: Mutex<BTreeMap<Digest, Arc<Layer>>>,
}

/// A cached layer, complete or still downloading.
#[derive(Debug)]
pub(super) struct Layer {
    pub(super) descriptor: ImageLayer,
    pub(super) file: Arc<File>,
    /// Number of bytes available from the start of the file.
    available: watch::Sender<u64>,
    lease: Mutex<Lease>,
    used_at: Mutex<Instant>,
}

impl LayerCache {
    pub(super) const fn new(dir: PathBuf) -> Self {
        Self {
            dir,
            layers: Mutex::new(BTreeMap::new()),
        }
    }

    /// Creates an unnamed file that will hold `bytes` bytes. Fails unless the disk has twice that
    /// much space, because the engine stores a copy too.
    pub(super) fn create_temp_file(&self, bytes: u64) -> io::Result<File> {
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.dir)?;
        if let Some(disk) = Disk::of(&self.dir) {
            check_free_space(&self.dir, disk.bytes, bytes.saturating_mul(2))?;
        }
        tempfile::tempfile_in(&self.dir)
    }

    /// Adds an empty layer that is about to be downloaded.
    pub(super) fn begin(&self, descriptor: ImageLayer) -> io::Result<Arc<Layer>> {
        let layer = Arc::new(Layer::new(
            descriptor,
            Arc::new(self.create_temp_file(descriptor.bytes)?),
            0,
        ));
        self.put(layer.clone());
        Ok(layer)
    }

    /// Adds a complete layer.
    pub(super) fn add(&self, descriptor: ImageLayer, file: Arc<File>) {
        self.put(Arc::new(Layer::new(descriptor, file, descriptor.bytes)));
    }

    fn put(&self, layer: Arc<Layer>) {
        self.layers.lock().insert(layer.descriptor.digest, layer);
        self.evict_layers(Instant::now());
    }

    pub(super) fn get(&self, digest: Digest) -> Option<Arc<Layer>> {
        let layer = self.layers.lock().get(&digest).cloned()?;
        *layer.used_at.lock() = Instant::now();
        Some(layer)
    }

    pub(super) fn get_complete(&self, digest: Digest) -> Option<Arc<Layer>> {
        self.get(digest).filter(|layer| layer.is_whole())
    }

    /// Removes a layer that is corrupt or will never be complete.
    pub(super) fn discard(&self, layer: &Arc<Layer>) {
        let mut layers = self.layers.lock();
        if layers
            .get(&layer.descriptor.digest)
            .is_some_and(|it| Arc::ptr_eq(it, layer))
        {
            layers.remove(&layer.descriptor.digest);
        }
    }

    /// Evicts idle layers, then the least recently used ones while the cache is too large.
    pub(super) fn evict_layers(&self, now: Instant) {
        let mut layers = self.layers.lock();
        let idle = |layer: &Arc<Layer>| now.saturating_duration_since(*layer.used_at.lock());
        layers.retain(|_, layer| idle(layer) < IDLE_MAX);
        let mut by_age: Vec<_> = layers.values().cloned().collect();
        by_age.sort_by_key(|layer| idle(layer));
        let mut bytes = 0;
        for layer in by_age {
            bytes += layer.descriptor.bytes;
            if bytes > BYTES_MAX && layer.is_whole() {
                layers.remove(&layer.descriptor.digest);
            }
        }
    }
}

impl Layer {
    fn new(descriptor: ImageLayer, file: Arc<File>, available: u64) -> Self {
        Self {
            descriptor,
            file,
            available: watch::Sender::new(available),
            lease: Mutex::default(),
            used_at: Mutex::new(Instant::now()),
        }
    }

    pub(super) fn available(&self) -> u64 {
        *self.available.borrow()
    }

    /// Waits up to `limit` for the first `end` bytes. Returns whether they are available.
    pub(super) async fn wait(&self, end: u64, limit: Duration) -> bool {
        let mut available = self.available.subscribe();
        let pending = available.wait_for(|available| *available >= end);
        timeout(limit, pending)
            .await
            .is_ok_and(|result| result.is_ok())
    }

    pub(super) fn is_whole(&self) -> bool {
        self.available() == self.descriptor.bytes
    }

    pub(super) fn offer(&self, to: NodeId) -> LayerOffer {
        let lease = self.lease.lock();
        LayerOffer {
            bytes: self.available(),
            is_whole: self.is_whole(),
            is_busy: lease.is_held_by_other(to, Instant::now()),
            served: lease.served(),
        }
    }

    /// Acquires the layer's lease for node `to`, and returns whether that node may read the chunk
    /// that ends at `end`. Other nodes are refused until `to` has the whole layer or the lease
    /// expires.
    pub(super) fn lease(&self, to: NodeId, end: u64) -> bool {
        self.lease
            .lock()
            .take(to, Instant::now(), end >= self.descriptor.bytes)
    }

    /// Makes the first `available` bytes available to other nodes.
    pub(super) fn set_available(&self, available: u64) {
        *self.used_at.lock() = Instant::now();
        self.available.send_replace(available);
    }
}

fn check_free_space(dir: &Path, disk: Amount, bytes: u64) -> io::Result<()> {
    // Below the threshold, so that a node reports disk pressure before it refuses small images.
    let spare = disk.threshold / 2;
    let free = disk.free;
    if free.saturating_sub(spare) >= bytes {
        return Ok(());
    }
    Err(io::Error::other(format!(
        "{} has {} MB free, but the image needs {} MB in addition to a reserve of {} MB: free up disk space, for \
         example with \"swarmr image prune\"",
        dir.display(),
        free / 1_000_000,
        bytes / 1_000_000,
        spare / 1_000_000,
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layer(number: u8, bytes: u64) -> ImageLayer {
        ImageLayer {
            digest: Digest::from_bytes([number; 32]),
            bytes,
        }
    }

    #[test]
    fn unused_layers_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let cache = LayerCache::new(dir.path().join("images"));
        let one = layer(1, 3);
        let pending = layer(2, 3);
        let huge = layer(3, BYTES_MAX);
        cache.add(one, Arc::new(cache.create_temp_file(3).unwrap()));
        let downloading = cache.begin(pending).unwrap();
        cache.evict_layers(Instant::now() + IDLE_MAX / 2);
        assert!(cache.get_complete(one.digest).is_some());
        assert!(
            cache.get_complete(pending.digest).is_none() && cache.get(pending.digest).is_some()
        );
        downloading.set_available(3);
        assert!(cache.get_complete(pending.digest).is_some());
        cache.add(huge, Arc::new(cache.create_temp_file(0).unwrap()));
        assert!(
            cache.get(one.digest).is_none(),
            "the cache exceeds its limit"
        );
        assert!(cache.get(huge.digest).is_some());
        cache.evict_layers(Instant::now() + IDLE_MAX);
        assert!(cache.get(huge.digest).is_none());
        let named = fs::read_dir(dir.path().join("images")).unwrap();
        assert_eq!(named.count(), 0);
    }

    #[test]
    fn layer_cache_checks_free_disk_space() {
        let check = |total_gib: u64, free_gib: u64, image_gib: u64| {
            let disk = Amount::of_bytes(total_gib << 30, free_gib << 30);
            check_free_space(Path::new("/cache"), disk, image_gib << 30)
        };
        check(20, 2, 1).unwrap();
        check(4000, 10, 1).unwrap();
        for refused in [check(20, 2, 2), check(4000, 3, 1)] {
            let error = refused.unwrap_err().to_string();
            assert!(error.contains("free up disk space"), "{error}");
        }
    }
}
