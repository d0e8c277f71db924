//! The durable log. Entries, votes and the commit index form one stream of checksummed records,
//! split into segment files that are deleted whole.
//!
//! `segment` and `record` define the format, `recover` loads a directory, `index` is the in-memory
//! index, and `writer` is the thread that owns the files. This file implements openraft's storage
//! traits.

pub(crate) mod fuzzing;
mod index;
pub(crate) mod payload;
mod record;
mod recover;
mod segment;
mod space;
mod stats;
mod writer;

#[cfg(test)]
mod tests;

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds, RangeInclusive};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::TypeConfigExt as _;
use openraft::{LogState, OptionalSend, RaftLogReader};
use tokio::sync::{Semaphore, mpsc, oneshot};

use self::index::{EntryLookup, Index};
use self::record::Record;
pub(crate) use self::space::LogSpace;
use self::stats::Counters;
pub use self::stats::LogStats;
use self::writer::{Command, RecoveredEnd, Writer};
use crate::disk::DiskPath;
use crate::error::StartError;
use crate::integrity::Fit;
use crate::seal::Sealing;
use crate::store_dir::at;
use crate::threads::{Worker, blocking};
use crate::timing::FlushTimes;
use crate::types::{Entry, LeaderId, LogId, TypeConfig, Vote};

/// Size of the payload cache, which serves followers that are nearly up to date.
const CACHE_BYTES: usize = 32 << 20;

/// Maximum size of the entries that are queued for the writer.
const QUEUE_BYTES: usize = 64 << 20;

/// Bytes per permit of the queue's semaphore.
const PERMIT_BYTES: usize = 1024;

/// Maximum bytes of entries read for one message, unless a single entry is larger.
const READ_BYTES: usize = 1 << 20;

/// How long writing a new commit index is delayed, so that it can be written together with new
/// entries.
const COMMITTED_DELAY: Duration = Duration::from_secs(1);

/// The log in one directory. When it is dropped, the writer drains its queue and exits.
#[derive(Debug)]
pub(crate) struct Log {
    reader: LogReader,
    commands: mpsc::UnboundedSender<Command>,
    queue_permits: Arc<Semaphore>,
    pending_commit: Arc<Mutex<PendingCommit>>,
}

/// A commit index that has not been written yet. Writing each one separately would wake the writer
/// thread needlessly.
#[derive(Debug, Default)]
struct PendingCommit {
    committed: Option<LogId>,
    /// Whether a timer task is scheduled to write it.
    is_scheduled: bool,
}

/// A read-only handle to the log, for other tasks.
#[derive(Clone, Debug)]
pub(crate) struct LogReader {
    index: Arc<Mutex<Index>>,
    sealing: Option<Sealing>,
}

/// The writer's thread and counters, which outlive the log's handle.
#[derive(Debug)]
pub(crate) struct LogThread {
    pub(crate) thread: Worker,
    counters: Arc<Counters>,
}

impl LogThread {
    pub(crate) fn flush_times(&self) -> Arc<FlushTimes> {
        self.counters.flush_times.clone()
    }

    /// Returns a function that reads the writer's counters.
    pub(crate) fn stats(&self) -> impl Fn() -> LogStats + Send + Sync + 'static {
        let counters = self.counters.clone();
        move || counters.read()
    }
}

impl Log {
    /// Recovers the log of a directory and starts its writer. Blocks on the disk.
    pub(crate) fn open(
        dir: &DiskPath,
        segment_bytes: u64,
        sealing: Option<&Sealing>,
    ) -> Result<(Self, LogThread), StartError> {
        Self::open_with(dir, segment_bytes, CACHE_BYTES, sealing)
    }

    fn open_with(
        dir: &DiskPath,
        segment_bytes: u64,
        cache_bytes: usize,
        sealing: Option<&Sealing>,
    ) -> Result<(Self, LogThread), StartError> {
        let recovered = recover::recover(dir, cache_bytes, sealing)?;
        let (index, end) = RecoveredEnd::split(recovered);
        let index = Arc::new(Mutex::new(index));
        let counters = Arc::new(Counters::default());
        let writer = Writer::open(
            dir.clone(),
            segment_bytes,
            index.clone(),
            end,
            counters.clone(),
            sealing.map(|sealing| sealing.seal.clone()),
        )
        .map_err(at(dir))?;
        let (commands, receiver) = mpsc::unbounded_channel();
        let thread = Worker::start("raft-log", move || writer.run(receiver)).map_err(at(dir))?;
        let log = Self {
            reader: LogReader {
                index,
                sealing: sealing.cloned(),
            },
            commands,
            queue_permits: Arc::new(Semaphore::new(QUEUE_BYTES / PERMIT_BYTES)),
            pending_commit: Arc::default(),
        };
        Ok((log, LogThread { thread, counters }))
    }

    /// Writes the pending commit index after `COMMITTED_DELAY`, unless it has been written with new
    /// entries by then.
    fn schedule_commit_write(&self) {
        let pending_commit = self.pending_commit.clone();
        let commands = self.commands.downgrade();
        TypeConfig::spawn(async move {
            tokio::time::sleep(COMMITTED_DELAY).await;
            let mut pending_commit = lock(&pending_commit);
            pending_commit.is_scheduled = false;
            if let Some((id, commands)) = pending_commit.committed.take().zip(commands.upgrade()) {
                // A writer that has stopped has already logged its error.
                let _ = commands.send(Command::Committed(id));
            }
        });
    }

    fn send(&self, command: Command) -> io::Result<()> {
        self.commands
            .send(command)
            .map_err(|_| io::Error::other("the log writer has stopped"))
    }
}

impl RaftLogStorage<TypeConfig> for Log {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let index = self.reader.lock();
        Ok(LogState {
            last_purged_log_id: index.purged(),
            last_log_id: index.last_id(),
        })
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.reader.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let (done, written) = oneshot::channel();
        self.send(Command::Vote { vote: *vote, done })?;
        written
            .await
            .unwrap_or_else(|_| Err(io::Error::other("the log writer has stopped")))?;
        self.reader.lock().set_vote(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        if let Some(id) = committed {
            self.reader.lock().set_committed(id);
            let mut pending_commit = lock(&self.pending_commit);
            pending_commit.committed = Some(id);
            if !std::mem::replace(&mut pending_commit.is_scheduled, true) {
                self.schedule_commit_write();
            }
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.reader.lock().committed())
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let bytes: usize = entries.iter().map(record_bytes).sum();
        let units = (bytes / PERMIT_BYTES + 1).min(QUEUE_BYTES / PERMIT_BYTES);
        let queue_permits = self
            .queue_permits
            .clone()
            .acquire_many_owned(u32::try_from(units).expect("bounded by the queue's size"))
            .await
            .map_err(io::Error::other)?;
        {
            let mut index = self.reader.lock();
            for entry in &entries {
                index.push(entry.clone(), None)?;
            }
        }
        let committed = lock(&self.pending_commit).committed.take();
        self.send(Command::Append {
            committed,
            entries,
            done: callback,
            queue_permits,
        })
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        self.reader.lock().truncate_after(last_log_id);
        self.send(Command::Truncate(last_log_id))
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        self.reader.lock().purge(log_id);
        self.send(Command::Purge(log_id))
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        if let Some(id) = lock(&self.pending_commit).committed.take() {
            let _ = self.send(Command::Committed(id));
        }
    }
}

fn lock(pending_commit: &Mutex<PendingCommit>) -> MutexGuard<'_, PendingCommit> {
    pending_commit.lock().expect("lock poisoned")
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> Result<Vec<Entry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.read(to_range(&range), usize::MAX).await
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<Entry>, io::Error> {
        self.read(start..end, READ_BYTES).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.lock().vote())
    }

    async fn get_key_log_ids(
        &mut self,
        range: RangeInclusive<LogId>,
    ) -> Result<Vec<LogId>, io::Error> {
        let first = range.start().index;
        let last = range.end().index;
        // The trait's documentation specifies each leader's first entry, but openraft's own code
        // and test suite use the last.
        Ok(self.lock().last_of_each_leader(first, last))
    }
}

impl LogReader {
    /// See [`Index::fit`].
    pub(crate) fn fit(&self, leader: LeaderId, ids: impl Iterator<Item = LogId>) -> Fit {
        self.lock().fit(leader, ids)
    }

    fn lock(&self) -> MutexGuard<'_, Index> {
        self.index.lock().expect("index lock poisoned")
    }

    async fn read(&self, range: Range<u64>, limit_bytes: usize) -> io::Result<Vec<Entry>> {
        let found = self.lock().find(range, limit_bytes)?;
        let is_cached = found
            .iter()
            .all(|found| matches!(found, EntryLookup::Cached(_)));
        let sealing = self.sealing.clone();
        let fetch_all = move || {
            let fetch = |found| fetch(found, sealing.as_ref());
            found.into_iter().map(fetch).collect()
        };
        if is_cached {
            return fetch_all();
        }
        blocking(fetch_all).await?
    }
}

/// Reads an entry from its segment unless it is in memory. Blocks on the disk.
fn fetch(found: EntryLookup, sealing: Option<&Sealing>) -> io::Result<Entry> {
    let (id, location, file) = match found {
        EntryLookup::Cached(entry) => return Ok(entry),
        EntryLookup::OnDisk { id, location, file } => (id, location, file),
    };
    let bad = |what: String| {
        let name = segment::file_name(location.segment);
        io::Error::new(
            io::ErrorKind::InvalidData,
            format!("entry {id} in {name} at offset {}: {what}", location.offset),
        )
    };
    let mut bytes = vec![0; location.bytes as usize];
    file.read_exact_at(&mut bytes, location.offset)?;
    let stored = record::decode(&bytes, location.segment, location.offset, sealing)
        .map_err(|fault| bad(format!("{fault:?}")))?;
    match stored.record {
        Record::Entry(entry) if entry.log_id == id => Ok(entry),
        _ => Err(bad("found a different record".into())),
    }
}

/// Returns an entry's size in the log, excluding encryption overhead.
pub(crate) fn record_bytes(entry: &Entry) -> usize {
    let payload = match &entry.payload {
        openraft::EntryPayload::Normal(data) => data.0.len(),
        _ => 0,
    };
    record::HEADER_BYTES + payload
}

fn to_range(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}
