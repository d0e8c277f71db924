//! A path bound to its disk, so that it cannot be used on another one.

use std::fmt;
use std::io;
use std::path::{self, Path, PathBuf};
use std::sync::Arc;

use super::{Disk, DiskFile, Open, RealDisk};

/// A file or directory on a specific disk. A plain path converts to one on the host's file system.
#[derive(Clone)]
pub struct DiskPath {
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl DiskPath {
    pub fn new(disk: Arc<dyn Disk>, path: impl Into<PathBuf>) -> Self {
        Self {
            disk,
            path: path.into(),
        }
    }

    pub(crate) fn join(&self, name: impl AsRef<Path>) -> Self {
        Self::new(self.disk.clone(), self.path.join(name))
    }

    /// Returns the containing directory.
    pub(crate) fn parent(&self) -> Self {
        let parent = match self.path.parent() {
            Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
            Some(parent) => parent,
            None => self.path.as_path(),
        };
        Self::new(self.disk.clone(), parent)
    }

    /// Returns the last component, if it is valid UTF-8.
    pub(crate) fn name(&self) -> Option<&str> {
        self.path.file_name()?.to_str()
    }

    pub(crate) fn as_path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn display(&self) -> path::Display<'_> {
        self.path.display()
    }

    pub(crate) fn open(&self, mode: Open) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open(&self.path, mode)
    }

    pub(crate) fn exists(&self) -> io::Result<bool> {
        self.disk.exists(&self.path)
    }

    /// Lists this directory's entries, in any order.
    pub(crate) fn list(&self) -> io::Result<Vec<Self>> {
        let names = self.disk.list(&self.path)?;
        Ok(names.into_iter().map(|name| self.join(name)).collect())
    }

    pub(crate) fn make_dirs(&self) -> io::Result<()> {
        self.disk.make_dirs(&self.path)
    }

    pub(crate) fn rename(&self, to: &Self) -> io::Result<()> {
        self.disk.rename(&self.path, &to.path)
    }

    pub(crate) fn remove(&self) -> io::Result<()> {
        self.disk.remove(&self.path)
    }

    /// Makes the creations, renames and removals in this directory durable.
    pub(crate) fn sync_dir(&self) -> io::Result<()> {
        self.disk.sync_dir(&self.path)
    }

    pub(crate) fn free_bytes(&self) -> Option<u64> {
        self.disk.free_bytes(&self.path)
    }

    pub(crate) fn sync_failed(&self, error: &io::Error) {
        self.disk.sync_failed(error);
    }

    /// Reads the whole file.
    pub(crate) fn read(&self) -> io::Result<Vec<u8>> {
        read_all(&*self.open(Open::Read)?)
    }

    /// Replaces the file atomically and durably.
    pub(crate) fn replace(&self, bytes: &[u8]) -> io::Result<()> {
        let mut temporary = self.path.as_os_str().to_owned();
        temporary.push(".new");
        let temporary = Self::new(self.disk.clone(), temporary);
        let file = temporary.open(Open::Empty)?;
        file.write_all_at(bytes, 0)?;
        file.sync_data()?;
        temporary.rename(self)?;
        self.parent().sync_dir()
    }
}

pub(crate) fn read_all(file: &dyn DiskFile) -> io::Result<Vec<u8>> {
    let length = usize::try_from(file.length()?).map_err(io::Error::other)?;
    let mut bytes = vec![0; length];
    file.read_exact_at(&mut bytes, 0)?;
    Ok(bytes)
}

impl fmt::Debug for DiskPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.fmt(f)
    }
}

impl AsRef<Path> for DiskPath {
    fn as_ref(&self) -> &Path {
        &self.path
    }
}

impl From<PathBuf> for DiskPath {
    fn from(path: PathBuf) -> Self {
        Self::new(Arc::new(RealDisk), path)
    }
}

impl From<&PathBuf> for DiskPath {
    fn from(path: &PathBuf) -> Self {
        path.clone().into()
    }
}

impl From<&Path> for DiskPath {
    fn from(path: &Path) -> Self {
        path.to_owned().into()
    }
}
