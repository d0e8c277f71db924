//! Creates and removes the entries of a directory tree, without ever accessing a path outside of
//! it.

use std::collections::BTreeMap;
use std::rc::Rc;

use rustix::fs::{AtFlags, FileType, Mode, OFlags};
use rustix::io::Errno;

use crate::budget::Budget;
use crate::entry::{Entry, Kind, Metadata, Time};
use crate::error::{Context as _, Error, Result};
use crate::inode::{Inode, Stamp};
use crate::path::TreePath;

/// The mode of a new directory, which only its owner can access until its real metadata is set.
const PRIVATE: Mode = Mode::RWXU;
/// The mode of a parent directory that an archive does not list.
const IMPLIED: Mode = Mode::from_raw_mode(0o755);

pub(crate) struct Writer {
    root: Inode,
    /// The directory that was last changed. The next entry is usually in the same one.
    last_parent: Option<(TreePath, Rc<Inode>)>,
    /// Metadata and access times of directories. They are set last, because changing a directory's
    /// entries changes its times.
    deferred: BTreeMap<TreePath, (Metadata, Time)>,
    budget: Budget,
}

impl Writer {
    pub(crate) fn new(root: &Inode) -> Result<Self> {
        Ok(Self {
            root: root.duplicate().context("open", TreePath::default())?,
            last_parent: None,
            deferred: BTreeMap::new(),
            budget: Budget::default(),
        })
    }

    /// Creates an entry, replacing whatever is at its path. An existing directory keeps its
    /// content, and a regular file is created empty.
    pub(crate) fn put(&mut self, path: &TreePath, entry: &Entry, accessed: Time) -> Result<()> {
        let (file_type, device) = match &entry.kind {
            Kind::Directory => return self.put_directory(path, &entry.metadata, accessed),
            Kind::HardLink(first) => return self.link(path, first),
            Kind::Symlink(_) => (FileType::Symlink, 0),
            Kind::File { .. } => (FileType::RegularFile, 0),
            Kind::Fifo => (FileType::Fifo, 0),
            Kind::Socket => (FileType::Socket, 0),
            Kind::CharacterDevice(device) => (FileType::CharacterDevice, *device),
            Kind::BlockDevice(device) => (FileType::BlockDevice, *device),
        };
        let mut inode = self
            .create(path, |parent, name| {
                match &entry.kind {
                    Kind::Symlink(target) => {
                        rustix::fs::symlinkat(target.as_slice(), parent, name)?
                    }
                    _ => rustix::fs::mknodat(parent, name, file_type, Mode::empty(), device)?,
                }
                let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
                rustix::fs::openat(parent, name, flags, Mode::empty())
            })
            .and_then(|handle| Inode::new(handle.into()).context("inspect", path))?;
        inode.set_metadata(path, &entry.metadata, accessed)
    }

    /// Creates an empty regular file, replacing whatever is at its path, and opens it for reading
    /// and writing.
    pub(crate) fn create_file(&mut self, path: &TreePath) -> Result<Inode> {
        // With EXCL, a symbolic link is not followed.
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let file = self.create(path, |parent, name| {
            rustix::fs::openat(parent, name, flags, Mode::RUSR | Mode::WUSR)
        })?;
        Inode::new(file.into()).context("inspect", path)
    }

    pub(crate) fn find(&self, path: &TreePath) -> Result<Option<Inode>> {
        let mut inode = self.root.duplicate().context("open", path)?;
        for name in path.names() {
            let child = if inode.stat.is_dir() {
                inode.child(name).context("open", path)?
            } else {
                None
            };
            let Some(child) = child else {
                return Ok(None);
            };
            inode = child;
        }
        Ok(Some(inode))
    }

    /// Removes an entry recursively. Succeeds if the entry does not exist.
    pub(crate) fn remove(&mut self, path: &TreePath) -> Result<()> {
        if self.find(path)?.is_none() {
            return Ok(());
        }
        let (parent, name) = self.parent_of(path)?;
        self.remove_from(&parent, name, path)
    }

    /// Gives a regular file another name in its directory, if it has this stamp. Returns its new stamp.
    pub(crate) fn rename(
        &mut self,
        from: &TreePath,
        to: &TreePath,
        stamp: Stamp,
    ) -> Result<Option<Stamp>> {
        let (directory, old_name) = from.split()?;
        let is_sibling = directory == to.split()?.0;
        let found = self.find(from)?;
        let Some(file) =
            found.filter(|file| is_sibling && file.stat.is_file() && file.stamp() == stamp)
        else {
            return Ok(None);
        };
        let (parent, name) = self.parent_of(to)?;
        rustix::fs::renameat(&*parent, old_name, &*parent, name).context("rename", from)?;
        Ok(Some(file.duplicate().context("inspect", to)?.stamp()))
    }

    /// Sets the metadata of the directories.
    pub(crate) fn finish(self) -> Result<()> {
        for (path, (metadata, accessed)) in self.deferred.iter().rev() {
            if let Some(mut directory) = self.find(path)?.filter(|it| it.stat.is_dir()) {
                directory.set_metadata(path, metadata, *accessed)?;
            }
        }
        Ok(())
    }

    fn put_directory(
        &mut self,
        path: &TreePath,
        metadata: &Metadata,
        accessed: Time,
    ) -> Result<()> {
        if !self.find(path)?.is_some_and(|found| found.stat.is_dir()) {
            self.create(path, |parent, name| {
                rustix::fs::mkdirat(parent, name, PRIVATE)
            })?;
        }
        self.defer(path, metadata.clone(), accessed)
    }

    fn link(&mut self, path: &TreePath, first: &TreePath) -> Result<()> {
        let missing = || {
            Error::Invalid(format!(
                "{path} is a hard link to {first}, which is not an earlier file"
            ))
        };
        let found = self.find(first)?.filter(|found| !found.stat.is_dir());
        found.ok_or_else(missing)?;
        // tar writes a hard link from a path to itself if it is given the same file twice.
        if path == first {
            return Ok(());
        }
        let (directory, first_name) = first.split()?;
        let directory = self.find(&directory)?.ok_or_else(missing)?;
        self.create(path, |parent, name| {
            rustix::fs::linkat(&directory, first_name, parent, name, AtFlags::empty())
        })
    }

    /// Calls `make` with the parent directory and the entry's name. If an entry with that name
    /// exists, removes it and calls `make` again.
    fn create<T>(
        &mut self,
        path: &TreePath,
        make: impl Fn(&Inode, &[u8]) -> rustix::io::Result<T>,
    ) -> Result<T> {
        let (parent, name) = self.parent_of(path)?;
        match make(&parent, name) {
            Err(Errno::EXIST) => {
                self.remove_from(&parent, name, path)?;
                make(&parent, name).context("create", path)
            }
            result => result.context("create", path),
        }
    }

    fn remove_from(&mut self, parent: &Inode, name: &[u8], path: &TreePath) -> Result<()> {
        let below = self.deferred.range(path..).map(|(below, _)| below);
        let below = below.take_while(|below| below.is_within(path));
        for below in below.cloned().collect::<Vec<_>>() {
            self.deferred.remove(&below);
        }
        parent.remove_child(name, path)
    }

    /// Opens the directory in which an entry is about to change, and creates it if it is missing.
    fn parent_of<'a>(&mut self, path: &'a TreePath) -> Result<(Rc<Inode>, &'a [u8])> {
        let (parent, name) = path.split()?;
        if let Some((last, directory)) = &self.last_parent
            && *last == parent
        {
            return Ok((directory.clone(), name));
        }
        let mut directory = self.root.duplicate().context("open", &parent)?;
        for step in parent.names() {
            let mut child = directory.child(step).context("open", &parent)?;
            if child.is_none() {
                rustix::fs::mkdirat(&directory, step, IMPLIED).context("create", &parent)?;
                child = directory.child(step).context("open", &parent)?;
            }
            directory = child.filter(|child| child.stat.is_dir()).ok_or_else(|| {
                Error::Invalid(format!(
                    "{path} is below a symbolic link or a file, not in a directory"
                ))
            })?;
        }
        if !self.deferred.contains_key(&parent) {
            self.defer(&parent, directory.metadata(&parent)?, directory.accessed())?;
        }
        let directory = Rc::new(directory);
        self.last_parent = Some((parent, directory.clone()));
        Ok((directory, name))
    }

    fn defer(&mut self, path: &TreePath, metadata: Metadata, accessed: Time) -> Result<()> {
        self.budget
            .add_entry(path.bytes() + metadata.heap_bytes())?;
        self.deferred.insert(path.clone(), (metadata, accessed));
        Ok(())
    }
}
