//! The thread that owns the log's files. It writes all queued commands as one batch, flushes once,
//! and only then reports completion.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use openraft::storage::IOFlushed;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};

use super::index::Index;
use super::record::{self, Location, Record};
use super::recover::Recovered;
use super::segment::{self, SEGMENT_HEADER_BYTES, padding};
use super::stats::Counters;
use crate::clock;
use crate::disk::{DiskFile, DiskPath, Open};
use crate::seal::Seal;
use crate::types::{Entry, LogId, TypeConfig, Vote};

/// Commands are gathered into one batch up to about this size.
const BATCH_BYTES: usize = 4 << 20;

/// A smaller segment may hold nothing but its head, so closing it early would free nothing.
const MIN_CLOSED_BYTES: u64 = 1 << 10;

/// A command for the writer. Commands take effect in the order in which they were sent.
pub(super) enum Command {
    Append {
        /// A pending commit index, written before the entries.
        committed: Option<LogId>,
        entries: Vec<Entry>,
        done: IOFlushed<TypeConfig>,
        /// Queue capacity, released once the entries are written.
        queue_permits: OwnedSemaphorePermit,
    },
    Vote {
        vote: Vote,
        done: oneshot::Sender<io::Result<()>>,
    },
    Truncate(Option<LogId>),
    Committed(LogId),
    Purge(LogId),
    /// Starts a new segment, unless the active one is nearly empty.
    CloseSegment,
}

pub(super) struct Writer {
    dir: DiskPath,
    segment_bytes: u64,
    index: Arc<Mutex<Index>>,
    counters: Arc<Counters>,
    seal: Option<Seal>,
    number: u64,
    file: Arc<dyn DiskFile>,
    offset: u64,
    /// The end of the blocks that are preallocated for the active segment.
    reserved_until: u64,
    /// Whether the reserve could not be extended, because the disk is full.
    is_reserve_shrinking: bool,
    /// The active segment's length. It has zeros from `offset` on.
    length: u64,
    batch: u32,
    /// The latest vote, purge and commit index that were written. They are repeated at the start of
    /// each segment.
    vote: Option<Vote>,
    purged: Option<LogId>,
    committed: Option<LogId>,
}

/// A caller to notify when a batch is durable.
enum Waiter {
    Append(IOFlushed<TypeConfig>, OwnedSemaphorePermit),
    Vote(oneshot::Sender<io::Result<()>>),
}

impl Writer {
    /// Takes over a recovered log, and verifies that the disk still accepts and flushes writes.
    pub(super) fn open(
        dir: DiskPath,
        segment_bytes: u64,
        index: Arc<Mutex<Index>>,
        recovered: RecoveredEnd,
        counters: Arc<Counters>,
        seal: Option<Seal>,
    ) -> io::Result<Self> {
        let (vote, purged, committed) = {
            let index = index.lock().expect("index lock poisoned");
            (index.vote(), index.purged(), index.committed())
        };
        let (number, file, offset) = match recovered.active {
            Some(active) => (active.number, active.file, active.bytes),
            None => {
                let file = create(&dir, recovered.next_segment, recovered.next_batch)?;
                let mut index = index.lock().expect("index lock poisoned");
                index.add_segment(recovered.next_segment, file.clone());
                (recovered.next_segment, file, SEGMENT_HEADER_BYTES as u64)
            }
        };
        let mut writer = Self {
            dir,
            segment_bytes,
            index,
            counters,
            seal,
            number,
            file,
            offset,
            reserved_until: 0,
            is_reserve_shrinking: false,
            length: offset,
            batch: recovered.next_batch,
            vote,
            purged,
            committed,
        };
        writer.counters.flush_times.begin(clock::now());
        writer.write(&writer.head())?;
        writer.counters.flush_times.end(clock::now());
        Ok(writer)
    }

    /// Runs until all senders are dropped or a write fails.
    pub(super) async fn run(mut self, mut commands: mpsc::UnboundedReceiver<Command>) {
        while let Some(batch) = collect_batch(&mut commands).await {
            // A request to close the segment usually writes nothing, so it is no sample.
            if !matches!(batch[..], [Command::CloseSegment]) {
                self.counters.flush_times.begin(clock::now());
            }
            #[cfg(test)]
            crate::sim::steps::flush_delay().await;
            let executed = self.execute(batch);
            self.counters.flush_times.end(clock::now());
            if let Err(error) = executed {
                tracing::error!(%error, file = %self.path().display(), "cannot write the log");
                return;
            }
        }
        if self.length > self.offset {
            // If this fails, the next start removes the padding.
            let _ = self.file.set_length(self.offset);
        }
    }

    fn execute(&mut self, commands: Vec<Command>) -> io::Result<()> {
        let mut records = Vec::new();
        let mut waiting = Vec::new();
        let mut purged = false;
        let mut closes = false;
        for command in commands {
            match command {
                Command::Append {
                    committed,
                    entries,
                    done,
                    queue_permits,
                } => {
                    records.extend(committed.map(Record::Committed));
                    records.extend(entries.into_iter().map(Record::Entry));
                    waiting.push(Waiter::Append(done, queue_permits));
                }
                Command::Vote { vote, done } => {
                    records.push(Record::Vote(vote));
                    waiting.push(Waiter::Vote(done));
                }
                Command::Truncate(after) => records.push(Record::Truncated(after)),
                Command::Committed(id) => records.push(Record::Committed(id)),
                Command::Purge(id) => {
                    records.push(Record::Purged(id));
                    purged = true;
                }
                Command::CloseSegment => closes = true,
            }
        }
        let result = self.write(&records);
        for waiter in waiting {
            waiter.notify(&result);
        }
        result?;
        if closes && self.offset >= MIN_CLOSED_BYTES.max(self.segment_bytes / 16) {
            self.begin_segment()?;
        }
        if purged || closes {
            self.remove_unused()?;
        }
        Ok(())
    }

    /// Writes records as one batch, and flushes.
    fn write(&mut self, records: &[Record]) -> io::Result<()> {
        if self.offset >= self.segment_bytes {
            self.begin_segment()?;
        }
        self.extend_reserve();
        self.put(records)
    }

    /// Returns how much space the log keeps for a full disk. It belongs to the active segment,
    /// because whatever has filled the disk would also take the space of a deleted spare file.
    const fn reserve_bytes(&self) -> u64 {
        self.segment_bytes / 4
    }

    fn extend_reserve(&mut self) {
        let bytes = self.reserve_bytes();
        if self.offset + bytes / 2 <= self.reserved_until {
            return;
        }
        // If this fails, what is left of the reserve is in use, and the next batch tries again.
        let extended = self.file.preallocate(self.offset, bytes);
        if extended.is_ok() {
            self.reserved_until = self.offset + bytes;
        }
        self.is_reserve_shrinking =
            extended.is_err_and(|error| error.kind() != io::ErrorKind::Unsupported);
    }

    fn put(&mut self, records: &[Record]) -> io::Result<()> {
        let count = records.len();
        if count == 0 {
            return Ok(());
        }
        let mut bytes = Vec::new();
        let mut locations: Vec<(LogId, Location)> = Vec::new();
        for (position, record) in records.iter().enumerate() {
            match record {
                Record::Entry(_) | Record::Truncated(_) => {}
                Record::Vote(vote) => self.vote = Some(*vote),
                Record::Committed(id) => self.committed = Some(*id),
                Record::Purged(id) => self.purged = Some(*id),
            }
            let location = if position + 1 < count {
                self.encode(record, false, &mut bytes)
            } else {
                self.encode_last(record, &mut bytes)
            };
            if let Record::Entry(entry) = record {
                locations.push((entry.log_id, location));
            }
        }
        let batch_bytes = bytes.len();
        let end = self.offset + batch_bytes as u64;
        if end > self.length && self.seal.is_some() && !self.is_reserve_shrinking {
            let length = padding::padded_length(end, batch_bytes as u64, self.segment_bytes);
            bytes.resize((length - self.offset) as usize, 0);
        }
        if let Err(error) = self.file.write_all_at(&bytes, self.offset) {
            // Nothing in this batch was acknowledged. Truncate the partial write, so that the next
            // startup does not find it.
            let rolled_back = self.file.set_length(self.offset);
            let _ = rolled_back.and_then(|()| self.file.sync_data());
            return Err(error);
        }
        self.flush()?;
        self.length = self.length.max(self.offset + bytes.len() as u64);
        self.offset = end;
        self.batch = self.batch.wrapping_add(1);
        self.counters.record_write(count, batch_bytes);
        let mut index = self.index.lock().expect("index lock poisoned");
        for (id, location) in locations {
            index.set_location(id, location);
        }
        index.evict();
        Ok(())
    }

    fn encode(&self, record: &Record, is_last: bool, bytes: &mut Vec<u8>) -> Location {
        let from = bytes.len();
        let offset = self.offset + from as u64;
        let batch = (self.batch, is_last);
        let seal = self.seal.as_ref();
        loop {
            let location = record::encode(record, self.number, offset, batch, seal, bytes);
            // An encrypted record ends in its random nonce, so one attempt in 28 is repeated.
            if !is_last || seal.is_none() || padding::may_end_batch(bytes[bytes.len() - 1]) {
                return location;
            }
            bytes.truncate(from);
        }
    }

    /// Encodes the last record of a batch. If the batch would end too close to a sector boundary
    /// for recovery to recognize a torn write (see `segment::is_safe_write_boundary`), the vote record is
    /// repeated as padding.
    fn encode_last(&self, record: &Record, bytes: &mut Vec<u8>) -> Location {
        let from = bytes.len();
        let location = self.encode(record, true, bytes);
        match self.vote {
            Some(vote) if !segment::is_safe_write_boundary(self.offset + bytes.len() as u64) => {
                bytes.truncate(from);
                let location = self.encode(record, false, bytes);
                self.encode(&Record::Vote(vote), true, bytes);
                location
            }
            _ => location,
        }
    }

    fn flush(&self) -> io::Result<()> {
        let begin = Instant::now();
        let synced = self.file.sync_data();
        synced.inspect_err(|error| self.dir.sync_failed(error))?;
        self.counters.record_flush(begin.elapsed());
        Ok(())
    }

    /// Starts a new segment. The previous one is complete and durable. On a full disk, the log
    /// continues in the previous one instead, which has the reserve.
    fn begin_segment(&mut self) -> io::Result<()> {
        let has_reserve = self.reserved_until > self.offset;
        let is_disk_full = || {
            let free = self.dir.free_bytes();
            free.is_some_and(|free| free < 2 * self.reserve_bytes())
        };
        if has_reserve && is_disk_full() {
            return Ok(());
        }
        if self.length > self.offset {
            // Only the newest segment may end in zeros. This gives up the reserve too.
            self.file.set_length(self.offset)?;
            self.flush()?;
            self.length = self.offset;
            self.reserved_until = 0;
        }
        let number = self.number + 1;
        let file = match create(&self.dir, number, self.batch) {
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                return self.discard_segment(number);
            }
            created => created?,
        };
        if has_reserve {
            // Truncation frees the unused blocks. Otherwise they are freed with the segment.
            let _ = self.file.set_length(self.offset);
        }
        self.index
            .lock()
            .expect("index lock poisoned")
            .add_segment(number, file.clone());
        self.number = number;
        self.file = file;
        self.offset = SEGMENT_HEADER_BYTES as u64;
        self.length = self.offset;
        self.reserved_until = 0;
        self.extend_reserve();
        let head = self.head();
        self.put(&head)
    }

    /// Removes what exists of a segment that could not be created.
    fn discard_segment(&self, number: u64) -> io::Result<()> {
        match self.dir.join(segment::file_name(number)).remove() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| self.dir.sync_dir()),
        }
    }

    /// Returns the records that make a segment readable without its predecessors.
    fn head(&self) -> Vec<Record> {
        let vote = self.vote.map(Record::Vote);
        let purged = self.purged.map(Record::Purged);
        let committed = self.committed.map(Record::Committed);
        vote.into_iter().chain(purged).chain(committed).collect()
    }

    /// Deletes the segments that a durable purge has made obsolete, oldest first.
    fn remove_unused(&mut self) -> io::Result<()> {
        let Some(purged) = self.purged else {
            return Ok(());
        };
        let unused = self
            .index
            .lock()
            .expect("index lock poisoned")
            .unused_segments(self.number, purged);
        for number in unused {
            self.dir.join(segment::file_name(number)).remove()?;
            self.dir.sync_dir()?;
        }
        Ok(())
    }

    fn path(&self) -> DiskPath {
        self.dir.join(segment::file_name(self.number))
    }
}

/// Waits for a command and batches it with the queued ones. Returns `None` when the channel is
/// closed.
async fn collect_batch(commands: &mut mpsc::UnboundedReceiver<Command>) -> Option<Vec<Command>> {
    let first = commands.recv().await?;
    let mut bytes = size_of(&first);
    let mut batch = vec![first];
    while bytes < BATCH_BYTES
        && let Ok(command) = commands.try_recv()
    {
        bytes += size_of(&command);
        batch.push(command);
    }
    Some(batch)
}

/// The end of a recovered log, which the writer continues.
pub(super) struct RecoveredEnd {
    active: Option<super::recover::Active>,
    next_segment: u64,
    next_batch: u32,
}

impl RecoveredEnd {
    pub(super) fn split(recovered: Recovered) -> (Index, Self) {
        let end = Self {
            active: recovered.active,
            next_segment: recovered.next_segment,
            next_batch: recovered.next_batch,
        };
        (recovered.index, end)
    }
}

impl Waiter {
    fn notify(self, result: &io::Result<()>) {
        let result = match result {
            Ok(()) => Ok(()),
            Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
        };
        match self {
            Self::Append(done, queue_permits) => {
                drop(queue_permits);
                done.io_completed(result);
            }
            // The caller's runtime may have shut down.
            Self::Vote(done) => drop(done.send(result)),
        }
    }
}

fn size_of(command: &Command) -> usize {
    match command {
        Command::Append { queue_permits, .. } => queue_permits.num_permits() * super::PERMIT_BYTES,
        _ => record::HEADER_BYTES,
    }
}

/// Creates a segment and syncs its header and directory entry.
fn create(dir: &DiskPath, number: u64, first_batch: u32) -> io::Result<Arc<dyn DiskFile>> {
    let file = dir.join(segment::file_name(number)).open(Open::New)?;
    file.write_all_at(&segment::encode_header(number, first_batch), 0)?;
    file.sync_data()?;
    dir.sync_dir()?;
    Ok(file)
}
