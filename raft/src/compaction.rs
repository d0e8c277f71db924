//! Compaction: decides when to take a snapshot, and deletes what the snapshot covers. Every member
//! compacts its own directory, without the leader.
//!
//! openraft's policies count only entries, and it treats a failed snapshot as fatal. They are
//! disabled, and openraft learns of a snapshot only once it is on disk.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::config::Config;
use crate::disk::DiskPath;
use crate::driver::{Capture, LogGrowth};
use crate::log::LogSpace;
use crate::snapshot::SnapshotStore;
use crate::threads::blocking;
use crate::types::{Consensus, LogId};

/// Minimum interval between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Minimum delay after a failure, and between two measurements of the state's size.
const PAUSE: Duration = Duration::from_secs(5);
/// Minimum delay between two measurements while space is low.
const LOW_SPACE_PAUSE: Duration = Duration::from_secs(1);

/// Deadline for openraft to register a snapshot.
const REGISTER_DEADLINE: Duration = Duration::from_secs(60);

/// Log growth that makes a snapshot worthwhile at the next `snapshot_every`, regardless of the
/// state's size. Startup reads the whole log, and the location of each entry is kept in memory.
const MAX_ENTRIES: u64 = 50_000;
const MAX_BYTES: u64 = 64 << 20;

/// Requests from the application to the compactor.
#[derive(Debug, Default)]
pub(crate) struct CompactionRequests {
    snapshot: AtomicBool,
    is_space_low: AtomicBool,
    changed: Notify,
}

impl CompactionRequests {
    pub(crate) fn snapshot(&self) {
        self.snapshot.store(true, Relaxed);
        self.changed.notify_one();
    }

    pub(crate) fn reclaim_space(&self) {
        self.is_space_low.store(true, Relaxed);
        self.changed.notify_one();
    }
}

/// The compaction task. Runs until the member stops.
pub(crate) struct Compactor {
    pub(crate) config: Config<DiskPath>,
    pub(crate) consensus: Consensus,
    pub(crate) snapshots: Arc<SnapshotStore>,
    pub(crate) log: LogSpace,
    pub(crate) growth: Arc<Mutex<LogGrowth>>,
    pub(crate) applied: watch::Receiver<u64>,
    pub(crate) requests: Arc<CompactionRequests>,
    pub(crate) progress: CompactionProgress,
}

/// What the compactor remembers between checks.
#[derive(Debug, Default)]
pub(crate) struct CompactionProgress {
    /// The snapshot behind which the log was last purged.
    trimmed: Option<LogId>,
    is_snapshot_requested: bool,
    size: Option<StateSize>,
    /// When a postponed measurement is due.
    measure_at: Option<Instant>,
}

/// A measurement of the state's encoded size.
#[derive(Clone, Copy, Debug)]
struct StateSize {
    bytes: u64,
    applied: u64,
    ended: Instant,
    took: Duration,
}

impl Compactor {
    pub(crate) async fn run(mut self) {
        let mut has_failed = false;
        loop {
            self.applied.mark_unchanged();
            let outcome = self.compact().await;
            let metrics = self.consensus.metrics();
            if metrics.borrow_watched().running_state.is_err() {
                return;
            }
            if let Err(error) = &outcome
                && !has_failed
            {
                let dir = self.config.dir.display();
                tracing::warn!(%error, %dir, "cannot compact the Raft log; retrying");
            }
            has_failed = outcome.is_err();
            if self.wait(has_failed).await.is_none() {
                return;
            }
        }
    }

    /// Waits until the next check is due. Returns `None` once the member has stopped.
    async fn wait(&mut self, has_failed: bool) -> Option<()> {
        let measure_at = self.progress.measure_at.take();
        if has_failed {
            let took = self.progress.size.map_or(Duration::ZERO, |size| size.took);
            sleep(PAUSE.max(took * 10)).await;
            return self.applied.has_changed().ok().map(drop);
        }
        sleep(CHECK_INTERVAL).await;
        tokio::select! {
            biased;
            changed = self.applied.changed() => changed.ok(),
            () = self.requests.changed.notified() => Some(()),
            () = sleep_until(measure_at.unwrap_or_else(Instant::now)), if measure_at.is_some() => Some(()),
        }
    }

    async fn compact(&mut self) -> io::Result<()> {
        let is_space_low = self.requests.is_space_low.swap(false, Relaxed);
        self.progress.is_snapshot_requested |= self.requests.snapshot.swap(false, Relaxed);
        // Deleting comes first, because it may make the room for a snapshot.
        self.trim(is_space_low).await?;
        if is_space_low && self.has_free_space(0).await? {
            self.log.close_segment();
        }
        let growth = *self.growth.lock().expect("lock poisoned");
        let snapshot_bytes = self.snapshots.newest_bytes();
        if self.progress.is_snapshot_requested
            || is_due(&self.config, growth, snapshot_bytes)
            || self.would_free_space(growth, is_space_low).await?
        {
            self.check_free_space(snapshot_bytes + growth.bytes).await?;
            self.take_snapshot().await?;
            self.progress.is_snapshot_requested = false;
            self.trim(is_space_low).await?;
        }
        Ok(())
    }

    /// Deletes the entries and the older snapshots that the newest snapshot covers. Unless space is
    /// low, up to `keep_behind` entries and one segment's worth of bytes stay for lagging members.
    async fn trim(&mut self, is_space_low: bool) -> io::Result<()> {
        let newest = self.snapshots.newest();
        let Some(last) = newest.and_then(|(meta, _)| meta.last_log_id) else {
            return Ok(());
        };
        if !is_space_low && self.progress.trimmed == Some(last) {
            return Ok(());
        }
        let (entries, bytes) = if is_space_low {
            (0, 0)
        } else {
            (self.config.keep_behind, self.config.segment_bytes)
        };
        let first_kept = self.log.first_to_keep(last.index, entries, bytes);
        let snapshots = self.snapshots.clone();
        blocking(move || snapshots.remove_older(first_kept, bytes)).await??;
        self.register(last).await?;
        if let Some(upto) = first_kept.checked_sub(1) {
            let purged = self.consensus.trigger().purge_log(upto).await;
            purged.map_err(io::Error::other)?;
        }
        self.progress.trimmed = Some(last);
        Ok(())
    }

    /// Waits until openraft knows the snapshot that ends at `last`. It refuses to purge beyond the
    /// one that it knows.
    async fn register(&self, last: LogId) -> io::Result<()> {
        let mut metrics = self.consensus.metrics();
        if metrics.borrow_watched().snapshot >= Some(last) {
            return Ok(());
        }
        let triggered = self.consensus.trigger().snapshot().await;
        triggered.map_err(io::Error::other)?;
        let registered = async {
            while metrics.borrow_watched().snapshot < Some(last) {
                metrics.changed().await.map_err(|_| stopped())?;
            }
            Ok(())
        };
        timeout(REGISTER_DEADLINE, registered).await?
    }

    /// Returns whether a new snapshot would be so much smaller than the files that it replaces that
    /// it is worth taking early. Removing a large object adds only a few bytes to the log, so the
    /// log's growth does not reveal this.
    async fn would_free_space(
        &mut self,
        growth: LogGrowth,
        is_space_low: bool,
    ) -> io::Result<bool> {
        let snapshot_bytes = self.snapshots.newest_bytes();
        let segment = self.config.segment_bytes;
        if growth.entries == 0 || (!is_space_low && snapshot_bytes < segment) {
            return Ok(false);
        }
        if !is_space_low {
            let size = self.recent_size(PAUSE, 50).await?;
            let used = snapshot_bytes + growth.bytes;
            return Ok(size.is_some_and(|size| used >= 2 * size + segment));
        }
        let log = self.log.clone();
        let used = snapshot_bytes + blocking(move || log.disk_bytes()).await??;
        let size = self.recent_size(LOW_SPACE_PAUSE, 10).await?;
        Ok(size.is_some_and(|size| used >= size + (size / 8).max(segment / 16)))
    }

    /// Returns the state's size, or `None` if it is too soon to measure again. The pause between
    /// measurements is at least `pause`, and `factor` times as long as the last one took.
    async fn recent_size(&mut self, pause: Duration, factor: u32) -> io::Result<Option<u64>> {
        if let Some(size) = self.progress.size {
            let due = size.ended + pause.max(size.took * factor);
            if size.applied != *self.applied.borrow() && Instant::now() < due {
                self.progress.measure_at = Some(due);
                return Ok(None);
            }
        }
        self.size().await.map(Some)
    }

    /// Returns the state's size, which is found by encoding it without storing the result.
    async fn size(&mut self) -> io::Result<u64> {
        let applied = *self.applied.borrow();
        if let Some(size) = self.progress.size.filter(|size| size.applied == applied) {
            return Ok(size.bytes);
        }
        let capture = self.capture().await?;
        let began = Instant::now();
        let bytes = blocking(move || {
            let mut counter = ByteCounter(0);
            (capture.encode)(&mut counter).map(|()| counter.0)
        });
        let bytes = bytes.await??;
        self.progress.size = Some(StateSize {
            bytes,
            applied,
            ended: Instant::now(),
            took: began.elapsed(),
        });
        Ok(bytes)
    }

    /// Fails if a snapshot would fill the disk, because a failed write to the log stops the member.
    /// `estimate` is the snapshot's expected size in bytes. Finding the exact size means encoding
    /// the whole state, so that is done only if four times `estimate` would not fit.
    async fn check_free_space(&mut self, estimate: u64) -> io::Result<()> {
        if self.has_free_space(estimate.saturating_mul(4)).await? {
            return Ok(());
        }
        let size = self.size().await?;
        if self.has_free_space(size + size / 8).await? {
            return Ok(());
        }
        Err(io::Error::new(
            io::ErrorKind::StorageFull,
            format!(
                "the disk has no room for a snapshot of {size} bytes: free some space, or remove \
                 large objects"
            ),
        ))
    }

    /// Returns whether `bytes` fit on the disk, with a margin for the log's own writes.
    async fn has_free_space(&self, bytes: u64) -> io::Result<bool> {
        let dir = self.config.dir.clone();
        let free = blocking(move || dir.free_bytes()).await?;
        let needed = bytes.saturating_add(self.config.segment_bytes / 64);
        Ok(free.is_none_or(|free| free >= needed))
    }

    async fn take_snapshot(&self) -> io::Result<()> {
        let Capture {
            meta,
            growth,
            encode,
        } = self.capture().await?;
        let newest = self.snapshots.newest();
        if meta.last_log_id <= newest.and_then(|(meta, _)| meta.last_log_id) {
            return Ok(());
        }
        let snapshots = self.snapshots.clone();
        blocking(move || snapshots.save_with(&meta, encode).map(drop)).await??;
        self.growth.lock().expect("lock poisoned").subtract(growth);
        Ok(())
    }

    async fn capture(&self) -> io::Result<Capture> {
        let (done, captured) = oneshot::channel();
        let requested = self.consensus.external_state_machine_request(|driver| {
            // The receiver is dropped only during shutdown.
            Box::pin(async move { drop(done.send(driver.capture().await)) })
        });
        requested.await.map_err(io::Error::other)?;
        captured.await.map_err(|_| stopped())?
    }
}

/// Returns whether the log has grown enough for another snapshot. A snapshot rewrites the whole
/// state, so it waits until the log has grown by about as much.
fn is_due<Dir>(config: &Config<Dir>, growth: LogGrowth, snapshot_bytes: u64) -> bool {
    let by_entries = growth.entries >= config.snapshot_every
        && (growth.bytes >= snapshot_bytes.min(MAX_BYTES) || growth.entries >= MAX_ENTRIES);
    by_entries || growth.bytes >= snapshot_bytes.max(config.segment_bytes.saturating_mul(2))
}

fn stopped() -> io::Error {
    io::Error::other("Raft has stopped on this node")
}

struct ByteCounter(u64);

impl io::Write for ByteCounter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Timing;

    #[test]
    fn snapshot_waits_for_log_growth_unless_overdue() {
        let mib = 1 << 20;
        let config = Config {
            id: 1,
            has_joined: false,
            dir: (),
            timing: Timing::lan(),
            snapshot_every: 10_000,
            keep_behind: 0,
            segment_bytes: 16 * mib,
            sealing: None,
        };
        for (entries, bytes, snapshot_bytes, expected) in [
            (10_000, 50, 0, true),
            (9_999, 3 * mib, 0, false),
            (10_000, 3 * mib, 3 * mib, true),
            (10_000, 3 * mib, 9 * mib, false),
            (MAX_ENTRIES, 3 * mib, 9 * mib, true),
            (10_000, MAX_BYTES, 900 * mib, true),
            (32, 32 * mib, 0, true),
            (99, 99 * mib, 100 * mib, false),
            (100, 100 * mib, 100 * mib, true),
        ] {
            let growth = LogGrowth { entries, bytes };
            let due = is_due(&config, growth, snapshot_bytes);
            assert_eq!(due, expected, "{growth:?} after {snapshot_bytes} bytes");
        }
    }
}
