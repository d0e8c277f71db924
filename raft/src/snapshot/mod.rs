//! Snapshot files. Each is written to a temporary file, synced and renamed, so a crash leaves
//! either the old or the new one. At most the newest two are kept.
//!
//! ```text
//!  0 "RAFTSNAP"            20 length of state u64
//!  8 version u32           28 crc32c of state u32
//! 12 length of meta u32    32 crc32c of bytes 0..32 and meta u32
//! 16 zero u32              36 meta, then the machine's state
//! ```
//! Members send each other the same bytes. On disk they are wrapped in a `sealed_file`.

mod stream;

use std::io::{self, BufWriter, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

pub(crate) use self::stream::StateReader;
use self::stream::{CHUNK_BYTES, StateWriter};
use crate::disk::{DiskFile, DiskPath, Open};
use crate::error::StartError;
use crate::log::payload;
use crate::seal::Sealing;
use crate::sealed_file::{SealedFile, SealedWriter};
use crate::store_dir::at;
use crate::types::SnapshotMeta;

const MAGIC: &[u8; 8] = b"RAFTSNAP";
const VERSION: u32 = 1;
const HEADER_BYTES: usize = 36;
const RETAINED_SNAPSHOTS: usize = 2;

/// An open snapshot file. It remains readable after it is unlinked.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotFile {
    file: Arc<SealedFile>,
    path: DiskPath,
    /// Set if the file was received from the leader and is still a temporary file (see
    /// `SnapshotStore::adopt`).
    received: Option<Arc<IncomingFile>>,
}

/// A temporary file for an incoming snapshot. It is deleted on drop, unless it was adopted and
/// renamed.
#[derive(Debug)]
pub(crate) struct IncomingFile {
    path: DiskPath,
    /// `None` once the file is complete.
    writer: Option<SealedWriter>,
}

impl IncomingFile {
    /// Appends the next chunk. Blocks on the disk.
    pub(crate) fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        match &mut self.writer {
            Some(writer) => writer.append(bytes),
            None => Err(io::Error::other("the snapshot file is already complete")),
        }
    }
}

impl Drop for IncomingFile {
    fn drop(&mut self) {
        // The file has usually been renamed. Files left by a crash are removed at the next startup.
        let _ = self.path.remove();
    }
}

/// The snapshots in one directory.
#[derive(Debug)]
pub(crate) struct SnapshotStore {
    dir: DiskPath,
    sealing: Option<Sealing>,
    /// A counter for naming received files.
    receive_counter: AtomicU64,
    newest: Mutex<Option<(SnapshotMeta, SnapshotFile)>>,
    /// Held while files are renamed or deleted, because one snapshot may be built while another is
    /// installed.
    names: Mutex<()>,
}

impl SnapshotFile {
    pub(crate) fn bytes(&self) -> u64 {
        self.file.bytes()
    }

    /// Reads a chunk. Blocks on the disk.
    pub(crate) fn piece(&self, offset: u64, limit: usize) -> io::Result<Vec<u8>> {
        self.file.read(offset, limit)
    }

    fn open(path: DiskPath, sealing: Option<&Sealing>) -> io::Result<Self> {
        let file = SealedFile::open(path.open(Open::Read)?, sealing)?;
        Ok(Self {
            file: Arc::new(file),
            path,
            received: None,
        })
    }

    /// Returns the metadata and a stream of the state. Blocks on the disk.
    pub(crate) fn open_state(&self) -> io::Result<(SnapshotMeta, StateReader)> {
        let (meta, head) = self.check_head()?;
        Ok((meta, StateReader::new(self.clone(), head)?))
    }

    /// Verifies the whole snapshot. Blocks on the disk.
    fn verify(&self) -> io::Result<SnapshotMeta> {
        self.copy_state(&mut io::sink())
    }

    fn copy_state(&self, output: &mut dyn Write) -> io::Result<SnapshotMeta> {
        let (meta, mut state) = self.open_state()?;
        io::copy(&mut state, output)?;
        Ok(meta)
    }

    #[cfg(test)]
    pub(crate) fn load(&self) -> io::Result<(SnapshotMeta, Vec<u8>)> {
        let mut state = Vec::new();
        Ok((self.copy_state(&mut state)?, state))
    }

    fn check_head(&self) -> io::Result<(SnapshotMeta, Head)> {
        let fixed = self.piece(0, HEADER_BYTES)?;
        if fixed.len() < HEADER_BYTES || &fixed[..8] != MAGIC {
            return Err(self.corruption_error("not a snapshot file"));
        }
        if le_u32(&fixed[8..12]) != VERSION {
            return Err(self.corruption_error("unsupported snapshot format version"));
        }
        let meta_bytes = le_u32(&fixed[12..16]) as usize;
        let meta = self.piece(HEADER_BYTES as u64, meta_bytes)?;
        let sum = crc32c::crc32c_append(crc32c::crc32c(&fixed[..32]), &meta);
        if le_u32(&fixed[32..36]) != sum {
            return Err(self.corruption_error("its header fails the checksum"));
        }
        let head = Head {
            state_at: (HEADER_BYTES + meta_bytes) as u64,
            state_bytes: u64::from_le_bytes(fixed[20..28].try_into().expect("eight bytes")),
            state_checksum: le_u32(&fixed[28..32]),
        };
        let meta = payload::decode_meta(&meta)
            .map_err(|error| self.corruption_error(&error.to_string()))?;
        Ok((meta, head))
    }

    fn corruption_error(&self, what: &str) -> io::Error {
        let path = self.path.display();
        io::Error::new(
            io::ErrorKind::InvalidData,
            format!("snapshot {path}: {what}"),
        )
    }
}

#[derive(Debug)]
struct Head {
    state_at: u64,
    state_bytes: u64,
    state_checksum: u32,
}

impl SnapshotStore {
    /// Opens the store and finds the newest intact snapshot. A damaged or missing snapshot is an
    /// error, unless the state can be rebuilt from an older snapshot and the log. `log_begins` is
    /// the first index that the log still has.
    pub(crate) fn open(
        dir: &DiskPath,
        log_begins: u64,
        sealing: Option<&Sealing>,
    ) -> Result<Self, StartError> {
        let store = Self {
            dir: dir.clone(),
            sealing: sealing.cloned(),
            receive_counter: AtomicU64::new(0),
            newest: Mutex::new(None),
            names: Mutex::default(),
        };
        store.remove_leftovers().map_err(at(dir))?;
        // The previous process may have exited before syncing the directory entry of a snapshot
        // that the log will rely on.
        dir.sync_dir().map_err(at(dir))?;
        let mut damage = None;
        for path in store.paths().map_err(at(dir))? {
            match store.verify_and_reseal(&path) {
                Ok((meta, file)) if next_index(&meta) >= log_begins => {
                    store.set_newest(meta, file);
                    if sealing.is_none_or(Sealing::is_settled) {
                        return Ok(store);
                    }
                }
                Ok(_) => {}
                Err(error) => {
                    tracing::warn!(%error, "ignoring an unusable snapshot");
                    damage.get_or_insert((path, error));
                }
            }
        }
        if log_begins == 0 || store.newest().is_some() {
            return Ok(store);
        }
        let (file, what) = match damage {
            Some((file, error)) => (file, error.to_string()),
            None => (
                dir.clone(),
                "no snapshot covers the purged entries".to_owned(),
            ),
        };
        Err(StartError::Damaged {
            file: file.as_path().to_owned(),
            offset: 0,
            what: format!("{what}, and the log begins only at entry {log_begins}"),
        })
    }

    /// Verifies a stored snapshot, and rewrites it if its encryption is out of date.
    fn verify_and_reseal(&self, path: &DiskPath) -> io::Result<(SnapshotMeta, SnapshotFile)> {
        let file = SnapshotFile::open(path.clone(), self.sealing.as_ref())?;
        let meta = file.verify()?;
        if file.file.is_current() {
            return Ok((meta, file));
        }
        let copy = |output: &mut dyn Write| file.copy_state(output).map(drop);
        self.write(&meta, copy)?.rename(path)?;
        self.dir.sync_dir()?;
        let file = SnapshotFile::open(path.clone(), self.sealing.as_ref())?;
        Ok((meta, file))
    }

    pub(crate) fn newest(&self) -> Option<(SnapshotMeta, SnapshotFile)> {
        self.newest.lock().expect("lock poisoned").clone()
    }

    /// Returns the size of the newest snapshot, or 0 if there is none.
    pub(crate) fn newest_bytes(&self) -> u64 {
        let newest = self.newest.lock().expect("lock poisoned");
        newest.as_ref().map_or(0, |(_, file)| file.bytes())
    }

    /// Writes a snapshot, which becomes the current one unless a newer one exists. Blocks on the
    /// disk.
    pub(crate) fn save(&self, meta: &SnapshotMeta, state: &[u8]) -> io::Result<SnapshotFile> {
        self.save_with(meta, |output| output.write_all(state))
    }

    /// Like `save`, with a state that `encode` streams.
    pub(crate) fn save_with(
        &self,
        meta: &SnapshotMeta,
        encode: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<SnapshotFile> {
        self.install(meta, &self.write(meta, encode)?)
    }

    /// Writes a snapshot to a temporary file.
    fn write(
        &self,
        meta: &SnapshotMeta,
        encode: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<DiskPath> {
        let temporary = self.dir.join(format!("{}.part", file_name(meta)));
        let writer = self.writer(temporary.open(Open::Empty)?);
        if let Err(error) = writer.and_then(|writer| write_file(writer, meta, encode)) {
            // The disk may be full. If this fails too, the next startup removes the file.
            let _ = temporary.remove();
            return Err(error);
        }
        Ok(temporary)
    }

    /// Deletes the snapshots before the newest. One is kept as a fallback if the log, which begins
    /// at `log_begins`, continues it and it is at most `max_bytes` long. Blocks on the disk.
    pub(crate) fn remove_older(&self, log_begins: u64, max_bytes: u64) -> io::Result<()> {
        let _names = self.names.lock().expect("lock poisoned");
        let Some((_, newest)) = self.newest() else {
            return Ok(());
        };
        let first_usable = format!("{:016x}", log_begins.saturating_sub(1));
        for path in self.paths()? {
            if path.name() < newest.path.name()
                && (path.name() < Some(&first_usable)
                    || path.open(Open::Read)?.length()? > max_bytes)
            {
                path.remove()?;
            }
        }
        Ok(())
    }

    fn writer(&self, file: Arc<dyn DiskFile>) -> io::Result<SealedWriter> {
        SealedWriter::begin(file, self.sealing.as_ref().map(|sealing| &sealing.seal))
    }

    /// Makes a received file the newest snapshot. Blocks on the disk.
    pub(crate) fn adopt(&self, meta: &SnapshotMeta, received: &SnapshotFile) -> io::Result<()> {
        if received.path.as_path() == self.dir.join(file_name(meta)).as_path() {
            return Ok(());
        }
        if received.received.is_some() && received.path.parent().as_path() == self.dir.as_path() {
            self.install(meta, &received.path)?;
        } else {
            self.save_with(meta, |output| received.copy_state(output).map(drop))?;
        }
        Ok(())
    }

    /// Creates a file to receive a snapshot in.
    pub(crate) fn receive(&self) -> io::Result<IncomingFile> {
        let number = self.receive_counter.fetch_add(1, Ordering::Relaxed);
        let path = self.dir.join(format!("received-{number}.part"));
        let writer = Some(self.writer(path.open(Open::New)?)?);
        Ok(IncomingFile { path, writer })
    }

    /// Finishes and verifies a received snapshot, and returns it with its metadata. Rejecting a bad
    /// one here costs only a retransmission. Blocks on the disk.
    pub(crate) fn received(
        &self,
        mut received: IncomingFile,
    ) -> io::Result<(SnapshotMeta, SnapshotFile)> {
        if let Some(writer) = received.writer.take() {
            writer.finish()?;
        }
        let received = Arc::new(received);
        let mut file = SnapshotFile::open(received.path.clone(), self.sealing.as_ref())?;
        file.received = Some(received);
        Ok((file.verify()?, file))
    }

    fn install(&self, meta: &SnapshotMeta, temporary: &DiskPath) -> io::Result<SnapshotFile> {
        let path = self.dir.join(file_name(meta));
        let _names = self.names.lock().expect("lock poisoned");
        temporary.rename(&path)?;
        self.dir.sync_dir()?;
        let file = SnapshotFile::open(path, self.sealing.as_ref())?;
        self.set_newest(meta.clone(), file.clone());
        for old in self.paths()?.into_iter().skip(RETAINED_SNAPSHOTS) {
            old.remove()?;
        }
        Ok(file)
    }

    fn set_newest(&self, meta: SnapshotMeta, file: SnapshotFile) {
        let mut newest = self.newest.lock().expect("lock poisoned");
        if newest
            .as_ref()
            .is_none_or(|(known, _)| known.last_log_id <= meta.last_log_id)
        {
            *newest = Some((meta, file));
        }
    }

    /// Lists the snapshots, newest first. Their names sort by index.
    fn paths(&self) -> io::Result<Vec<DiskPath>> {
        let mut paths = self.files("snap")?;
        paths.sort_unstable_by(|a, b| b.as_path().cmp(a.as_path()));
        Ok(paths)
    }

    fn remove_leftovers(&self) -> io::Result<()> {
        self.files("part")?.iter().try_for_each(DiskPath::remove)
    }

    fn files(&self, extension: &str) -> io::Result<Vec<DiskPath>> {
        let mut files = self.dir.list()?;
        files.retain(|file| file.as_path().extension() == Some(extension.as_ref()));
        Ok(files)
    }
}

fn next_index(meta: &SnapshotMeta) -> u64 {
    meta.last_log_id.map_or(0, |id| id.index + 1)
}

fn file_name(meta: &SnapshotMeta) -> String {
    let (index, term, leader) = meta.last_log_id.map_or((0, 0, 0), |id| {
        (id.index, id.leader_id.term, id.leader_id.node_id)
    });
    format!("{index:016x}-{term:016x}-{leader:016x}.snap")
}

fn write_file(
    mut file: SealedWriter,
    meta: &SnapshotMeta,
    encode: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    // The state's length and checksum are filled in once they are known.
    file.append(&encode_head(meta, 0, 0))?;
    let mut state = StateWriter {
        file: &mut file,
        bytes: 0,
        sum: 0,
    };
    let mut buffered = BufWriter::with_capacity(CHUNK_BYTES, &mut state);
    encode(&mut buffered)?;
    buffered.flush()?;
    drop(buffered);
    let head = encode_head(meta, state.bytes, state.sum);
    file.overwrite_start(&head[..HEADER_BYTES])?;
    file.finish()
}

fn encode_head(meta: &SnapshotMeta, state_bytes: u64, state_checksum: u32) -> Vec<u8> {
    let mut encoded = Vec::new();
    payload::encode_meta(meta, &mut encoded);
    let meta_bytes = u32::try_from(encoded.len()).expect("snapshot metadata fits in u32");
    let mut head = Vec::with_capacity(HEADER_BYTES + encoded.len());
    head.extend_from_slice(MAGIC);
    head.extend_from_slice(&VERSION.to_le_bytes());
    head.extend_from_slice(&meta_bytes.to_le_bytes());
    head.extend_from_slice(&[0; 4]);
    head.extend_from_slice(&state_bytes.to_le_bytes());
    head.extend_from_slice(&state_checksum.to_le_bytes());
    let sum = crc32c::crc32c_append(crc32c::crc32c(&head), &encoded);
    head.extend_from_slice(&sum.to_le_bytes());
    head.extend_from_slice(&encoded);
    head
}

fn le_u32(bytes: &[u8]) -> u32 {
    u32::from_le_bytes(bytes.try_into().expect("called with four bytes"))
}

#[cfg(test)]
mod tests;
