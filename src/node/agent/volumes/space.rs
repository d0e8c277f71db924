//! Reserves disk space for copies in progress, so that two cannot each count on the same free space.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use parking_lot::Mutex;

/// A copy leaves this much of the disk to the tasks, or a fiftieth of a small disk.
const MARGIN_BYTES: u64 = 1 << 30;

/// The disks with a copy in progress, by device.
static DISKS: Mutex<BTreeMap<u64, Disk>> = Mutex::new(BTreeMap::new());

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

/// Reserves `bytes` on the disk of `directory`.
pub(super) fn reserve(directory: &Path, bytes: u64) -> io::Result<Result<Reservation, Shortage>> {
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
