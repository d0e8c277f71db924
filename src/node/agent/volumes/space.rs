//! Reserves disk space for copies in progress, so that two cannot each count on the same free space.
//!
//! Caches use only space that nothing else needs. They are deleted before a reservation fails, and long
//! before the disk is low, so that no deleted volume or kept snapshot is given up in their place.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::node::disk::{self, Amount};

/// A copy leaves this much of the disk to the tasks, or a fiftieth of a small disk.
const MARGIN_BYTES: u64 = 1 << 30;

/// The disks with a copy in progress, by device.
static DISKS: Mutex<BTreeMap<u64, Disk>> = Mutex::new(BTreeMap::new());

/// The caches on all disks, by directory.
static CACHES: Mutex<BTreeMap<PathBuf, Eviction>> = Mutex::new(BTreeMap::new());

/// Deletes a cache, unless it is in use.
pub(super) type Eviction = Arc<dyn Fn() + Send + Sync>;

struct Disk {
    /// What will be free once the copies have finished.
    available: u64,
    reservations: usize,
}

/// Held until a copy is written, after which the file system accounts for it.
#[derive(Debug)]
pub(super) struct Reservation {
    device: u64,
}

#[derive(Debug)]
pub(super) struct Shortage {
    pub(super) needed: u64,
    pub(super) free: u64,
}

pub(super) fn add_cache(directory: PathBuf, eviction: Eviction) {
    CACHES.lock().insert(directory, eviction);
}

/// Keeps a directory from being deleted as a cache.
pub(super) fn remove_cache(directory: &Path) {
    CACHES.lock().remove(directory);
}

/// Deletes caches on the disk of `directory` until `bytes` are free. It blocks.
pub(super) fn make_room(directory: &Path, bytes: u64) {
    let device = |path: &Path| std::fs::metadata(path).map(|it| it.dev()).ok();
    let lacks_room = || disk::Disk::of(directory).is_some_and(|it| it.bytes.free < bytes);
    let caches = CACHES.lock().clone();
    for (cache, evict) in caches {
        if device(&cache) == device(directory) && lacks_room() {
            evict();
        }
    }
}

/// Deletes the caches on disks that are nearly low. It blocks.
pub(super) fn trim_caches() {
    let caches = CACHES.lock().clone();
    for (cache, evict) in caches {
        match disk::Disk::of(&cache) {
            Some(disk) if is_scarce(disk.bytes) || is_scarce(disk.inodes) => evict(),
            Some(_) => {}
            None => remove_cache(&cache),
        }
    }
}

const fn is_scarce(amount: Amount) -> bool {
    amount.free < amount.threshold.saturating_mul(2)
}

/// Reserves `bytes` on the disk of `directory`. It blocks if it has to delete caches.
pub(super) fn reserve(directory: &Path, bytes: u64) -> io::Result<Result<Reservation, Shortage>> {
    if let Ok(reservation) = reserve_free(directory, bytes)? {
        return Ok(Ok(reservation));
    }
    let needed = bytes.saturating_add(MARGIN_BYTES);
    make_room(directory, needed);
    reserve_free(directory, bytes)
}

fn reserve_free(directory: &Path, bytes: u64) -> io::Result<Result<Reservation, Shortage>> {
    let device = std::fs::metadata(directory)?.dev();
    let stats = rustix::fs::statvfs(directory)?;
    let margin = MARGIN_BYTES.min(stats.f_blocks.saturating_mul(stats.f_frsize) / 50);
    Ok(reserve_on(
        device,
        stats.f_bavail.saturating_mul(stats.f_frsize),
        bytes,
        margin,
    ))
}

fn reserve_on(device: u64, free: u64, bytes: u64, margin: u64) -> Result<Reservation, Shortage> {
    let mut disks = DISKS.lock();
    let (free, others) = disks.get(&device).map_or((free, 0), |disk| {
        (disk.available.min(free), disk.reservations)
    });
    let needed = bytes.saturating_add(margin);
    if needed > free {
        return Err(Shortage { needed, free });
    }
    disks.insert(
        device,
        Disk {
            available: free - bytes,
            reservations: others + 1,
        },
    );
    Ok(Reservation { device })
}

impl Drop for Reservation {
    fn drop(&mut self) {
        DISKS.lock().retain(|device, disk| {
            disk.reservations -= usize::from(*device == self.device);
            disk.reservations > 0
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cache_makes_way_only_for_a_copy_that_needs_its_space() {
        let directory = tempfile::tempdir().unwrap();
        let cache = directory.path().join("cache");
        std::fs::create_dir(&cache).unwrap();
        let path = cache.clone();
        add_cache(
            cache.clone(),
            Arc::new(move || drop(std::fs::remove_dir(&path))),
        );
        make_room(directory.path(), 0);
        assert!(cache.exists());
        reserve(directory.path(), u64::MAX).unwrap().unwrap_err();
        assert!(!cache.exists());
    }

    #[test]
    fn cache_is_given_up_before_the_disk_is_low() {
        let disk = |free: u64| Amount::of_bytes(10 << 30, free << 20);
        assert!(is_scarce(disk(1500)) && !disk(1500).is_low());
        assert!(!is_scarce(disk(2500)));
    }

    #[test]
    fn copies_cannot_count_on_the_same_space() {
        let reserve = |free, bytes| reserve_on(u64::MAX, free, bytes, 10);
        let first = reserve(100, 60).unwrap();
        assert_eq!(reserve(100, 60).unwrap_err().free, 40);
        // What the first copy has written so far is not counted twice.
        reserve(50, 30).unwrap();
        drop(first);
        reserve(100, 60).unwrap();
    }
}
