//! The file system interface for all I/O in a member's directory. [`RealDisk`] is the host's file
//! system. [`SimDisk`] is in memory, and lets tests simulate power failures.
//!
//! This module is always compiled, and hidden from the documentation. It has no feature flag,
//! because test runs without that flag would lack it. A program that creates no `SimDisk` contains
//! none of the simulator's code.

mod content;
mod path;
mod real;
mod sim;
mod volume;

#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::fmt::Debug;
use std::io;
use std::path::Path;
use std::sync::Arc;

pub use self::path::DiskPath;
pub(crate) use self::path::read_all;
pub use self::real::RealDisk;
pub use self::sim::{Fault, SimDisk};
pub use self::volume::{Damage, Fate, Unsynced, Volume};

/// A file system. File data is durable once the file is synced, and a directory entry once its
/// directory is synced.
pub trait Disk: Debug + Send + Sync + 'static {
    fn open(&self, path: &Path, mode: Open) -> io::Result<Arc<dyn DiskFile>>;

    fn exists(&self, path: &Path) -> io::Result<bool>;

    /// Lists the names in a directory, in any order.
    fn list(&self, dir: &Path) -> io::Result<Vec<OsString>>;

    /// Creates a directory and any missing parents.
    fn make_dirs(&self, dir: &Path) -> io::Result<()>;

    /// Renames a file within its directory, replacing any file at `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Unlinks a file. Open handles remain usable.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes the creations, renames and removals in a directory durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Returns the free space on the file system of `dir`, if that is known.
    fn free_bytes(&self, _dir: &Path) -> Option<u64> {
        None
    }

    /// Called when a sync of the log fails. The disk's content is then unknown and a retry may
    /// falsely succeed, so the process must exit and recover from the disk on restart.
    fn sync_failed(&self, error: &io::Error);
}

/// An open file. Closed when it is dropped.
pub trait DiskFile: Debug + Send + Sync + 'static {
    /// Returns the file's length in bytes.
    fn length(&self) -> io::Result<u64>;

    fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()>;

    /// Writes `bytes` at `offset`. After an error, any part of them may have been written.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    fn set_length(&self, bytes: u64) -> io::Result<()>;

    /// Allocates blocks for `bytes` at `offset` without changing the file's length, so that writes
    /// there succeed on a full disk.
    fn preallocate(&self, _offset: u64, _bytes: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Blocks until the file's data and length are durable.
    fn sync_data(&self) -> io::Result<()>;

    /// Drops the file's clean cached pages, so that the next read comes from the disk.
    fn drop_cache(&self);

    /// Locks the file until it is closed. Returns `false` if it is already locked.
    fn try_lock(&self) -> io::Result<bool>;
}

/// The mode in which a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Open {
    /// Opens an existing file read-only.
    Read,
    /// Opens an existing file for reading and writing.
    Write,
    /// Creates a file, and fails if it exists.
    New,
    /// Creates a file, or truncates an existing one.
    Empty,
    /// Opens a file, creating it if absent.
    Any,
}
