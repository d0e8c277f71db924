//! A deterministic in-memory disk. It simulates power cuts, injects faults, and can record its
//! content after each operation.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fmt;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use rustix::io::Errno;

use super::volume::FileId;
use super::{Disk, DiskFile, DiskPath, Open, Volume};

/// A simulated disk. Clones share the same disk.
#[derive(Clone, Default)]
pub struct SimDisk(Arc<Shared>);

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    /// A test holds this lock to block file syncs.
    gate: Mutex<()>,
}

#[derive(Default)]
struct State {
    volume: Volume,
    /// Number of open handles per file.
    open: BTreeMap<FileId, usize>,
    locked: BTreeSet<FileId>,
    operations: u64,
    /// The volume after each operation, while recording is on.
    history: Option<Vec<Volume>>,
    /// Pending faults, each with the number of the first operation that it may affect.
    faults: Vec<(u64, Fault)>,
    fired: BTreeMap<Fault, u64>,
    is_full: bool,
    free_bytes: Option<u64>,
    /// Number of the operation before which the process crashes.
    crashes_before: Option<u64>,
    has_ended: bool,
}

/// An I/O error that can be injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// A write fails without writing anything.
    Write,
    /// A write fails after half of its bytes.
    ShortWrite,
    /// The disk is full. This write and all later ones fail after half of their bytes, until
    /// [`make_room`](SimDisk::make_room) is called.
    Full,
    /// A sync fails. Half of its changes never reach the disk, but remain readable from the cache.
    Sync,
}

/// The class of an operation, which determines the faults that can be injected into it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Name,
    Write,
    Sync,
}

impl SimDisk {
    /// Creates a disk that contains `volume`.
    pub fn holding(mut volume: Volume) -> Self {
        volume.free_unlinked(&BTreeMap::new());
        let state = State {
            volume,
            ..State::default()
        };
        Self(Arc::new(Shared {
            state: Mutex::new(state),
            gate: Mutex::default(),
        }))
    }

    /// Binds an absolute path to this disk.
    pub fn path(&self, path: impl AsRef<Path>) -> DiskPath {
        DiskPath::new(Arc::new(self.clone()), path.as_ref())
    }

    /// Returns the disk's content, including unsynced changes.
    pub fn volume(&self) -> Volume {
        self.state().volume.clone()
    }

    /// Returns the number of mutating operations attempted so far.
    pub fn operations(&self) -> u64 {
        self.state().operations
    }

    /// Starts recording the volume after each operation.
    pub fn record(&self) {
        self.state().history = Some(Vec::new());
    }

    /// Stops recording and returns the volume after each operation since [`record`](Self::record).
    pub fn take_history(&self) -> Vec<Volume> {
        self.state().history.take().unwrap_or_default()
    }

    /// Injects `fault` into the first applicable operation numbered `operation` or later.
    pub fn fail(&self, operation: u64, fault: Fault) {
        self.state().faults.push((operation, fault));
    }

    /// Returns how many times `fault` has fired.
    pub fn fired(&self, fault: Fault) -> u64 {
        self.state().fired.get(&fault).copied().unwrap_or(0)
    }

    /// Clears the [`Fault::Full`] condition.
    pub fn make_room(&self) {
        self.state().is_full = false;
    }

    /// Sets the free space that the disk reports. It does not limit writes.
    pub fn set_free_bytes(&self, bytes: Option<u64>) {
        self.state().free_bytes = bytes;
    }

    /// Blocks file syncs until the guard is dropped.
    pub fn hold_syncs(&self) -> MutexGuard<'_, ()> {
        self.0.gate.lock().expect("lock poisoned")
    }

    /// Crashes the simulated process just before the operation numbered `operation`, or before the
    /// next operation if that one has already run.
    pub fn end_before(&self, operation: u64) {
        self.state().crashes_before = Some(operation);
    }

    /// Returns whether the process has exited, as it does after a failed sync of its log.
    pub fn has_ended(&self) -> bool {
        self.state().has_ended
    }

    /// Simulates a process crash: all further operations on this handle fail. Returns the disk as
    /// the next process finds it, including unsynced writes.
    pub fn end_process(&self) -> Self {
        let mut state = self.state();
        state.has_ended = true;
        Self::holding(state.volume.clone())
    }

    /// Like `end_process`, but also cuts the power, so a random subset of the unsynced changes
    /// survives. `below(n)` is the source of randomness and must return a number less than `n`.
    pub fn cut_power(&self, below: impl FnMut(u64) -> u64) -> Self {
        let left = self.end_process().volume();
        Self::holding(left.cut(&left.draw(below)))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        let state = self.0.state.lock();
        state.expect("disk lock poisoned")
    }

    /// Locks the state, or fails if the process has exited.
    fn running(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.state();
        if state.has_ended {
            return Err(ended());
        }
        Ok(state)
    }

    /// Performs one operation. `work` receives the injected fault, if any.
    fn operate<T>(
        &self,
        kind: Kind,
        work: impl FnOnce(&mut Volume, Option<Fault>) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut state = self.running()?;
        if state
            .crashes_before
            .is_some_and(|end| end <= state.operations)
        {
            state.has_ended = true;
            return Err(ended());
        }
        let fault = state.next_fault(kind);
        state.operations += 1;
        let State {
            volume, history, ..
        } = &mut *state;
        let done = work(volume, fault);
        if let Some(history) = history {
            history.push(volume.clone());
        }
        match fault {
            Some(fault) => Err(fault.error()),
            None => done,
        }
    }
}

fn ended() -> io::Error {
    io::Error::other("the simulated process has exited")
}

impl State {
    fn next_fault(&mut self, kind: Kind) -> Option<Fault> {
        if self.is_full && kind == Kind::Write {
            return Some(Fault::Full);
        }
        let is_due = |(from, fault): &(u64, Fault)| {
            *from <= self.operations && fault.operation_kind() == kind
        };
        let (_, fault) = self.faults.remove(self.faults.iter().position(is_due)?);
        self.is_full |= fault == Fault::Full;
        *self.fired.entry(fault).or_default() += 1;
        Some(fault)
    }
}

impl Fault {
    const fn operation_kind(self) -> Kind {
        match self {
            Self::Write | Self::ShortWrite | Self::Full => Kind::Write,
            Self::Sync => Kind::Sync,
        }
    }

    fn error(self) -> io::Error {
        match self {
            Self::Write | Self::ShortWrite | Self::Sync => Errno::IO.into(),
            Self::Full => Errno::NOSPC.into(),
        }
    }
}

impl Disk for SimDisk {
    fn open(&self, path: &Path, mode: Open) -> io::Result<Arc<dyn DiskFile>> {
        let id = match mode {
            Open::Read | Open::Write => self.running()?.volume.open(path, mode)?,
            Open::New | Open::Empty | Open::Any => {
                self.operate(Kind::Name, |volume, _| volume.open(path, mode))?
            }
        };
        *self.state().open.entry(id).or_default() += 1;
        Ok(Arc::new(SimFile {
            disk: self.clone(),
            id,
            is_writable: mode != Open::Read,
            has_lock: AtomicBool::new(false),
        }))
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        Ok(self.running()?.volume.exists(path))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        let paths = self.running()?.volume.list(dir)?;
        let names = paths.iter().filter_map(|path| path.file_name());
        Ok(names.map(ToOwned::to_owned).collect())
    }

    fn make_dirs(&self, dir: &Path) -> io::Result<()> {
        self.operate(Kind::Name, |volume, _| volume.make_dirs(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.operate(Kind::Name, |volume, _| volume.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.operate(Kind::Name, |volume, _| volume.remove(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.operate(Kind::Sync, |volume, fault| match fault {
            None => volume.sync_dir(dir),
            Some(_) => Ok(()),
        })
    }

    fn free_bytes(&self, _: &Path) -> Option<u64> {
        self.state().free_bytes
    }

    fn sync_failed(&self, _: &io::Error) {
        self.state().has_ended = true;
    }
}

#[derive(Debug)]
struct SimFile {
    disk: SimDisk,
    id: FileId,
    is_writable: bool,
    has_lock: AtomicBool,
}

impl SimFile {
    fn check_writable(&self) -> io::Result<()> {
        if !self.is_writable {
            return Err(Errno::BADF.into());
        }
        Ok(())
    }
}

impl DiskFile for SimFile {
    fn length(&self) -> io::Result<u64> {
        Ok(self.disk.running()?.volume.content(self.id)?.length())
    }

    fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        let state = self.disk.running()?;
        let now = state.volume.content(self.id)?.now();
        let from = usize::try_from(offset).map_err(io::Error::other)?;
        let found = now.get(from..).and_then(|rest| rest.get(..bytes.len()));
        bytes.copy_from_slice(found.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.check_writable()?;
        self.disk.operate(Kind::Write, |volume, fault| {
            let written = match fault {
                None => bytes,
                Some(Fault::Write) => &[],
                Some(_) => &bytes[..bytes.len() / 2],
            };
            volume.content_mut(self.id)?.write(written, offset);
            Ok(())
        })
    }

    fn set_length(&self, bytes: u64) -> io::Result<()> {
        self.check_writable()?;
        self.disk.operate(Kind::Name, |volume, _| {
            volume.content_mut(self.id)?.set_length(bytes);
            Ok(())
        })
    }

    fn sync_data(&self) -> io::Result<()> {
        drop(self.disk.hold_syncs());
        self.disk.operate(Kind::Sync, |volume, fault| {
            let content = volume.content_mut(self.id)?;
            match fault {
                None => content.sync(),
                Some(_) => content.sync_half(),
            }
            Ok(())
        })
    }

    fn drop_cache(&self) {
        let mut state = self.disk.state();
        if let Ok(content) = state.volume.content_mut(self.id) {
            content.drop_cache();
        }
    }

    fn try_lock(&self) -> io::Result<bool> {
        let is_new = self.disk.running()?.locked.insert(self.id);
        if is_new {
            self.has_lock.store(true, Ordering::Relaxed);
        }
        Ok(is_new)
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        let mut state = self.disk.state();
        let state = &mut *state;
        if self.has_lock.load(Ordering::Relaxed) {
            state.locked.remove(&self.id);
        }
        if let Some(times) = state.open.get_mut(&self.id) {
            *times -= 1;
            if *times == 0 {
                state.open.remove(&self.id);
                state.volume.free_unlinked(&state.open);
            }
        }
    }
}

impl fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimDisk").finish_non_exhaustive()
    }
}
