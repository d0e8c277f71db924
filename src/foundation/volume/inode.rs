//! A handle on one inode, through which it is inspected, opened and changed.
//!
//! The handle is an `O_PATH` descriptor, so opening it has no side effects, even on a device or a
//! FIFO. System calls that need a path get `/proc/self/fd/N`. That path refers to the inode itself,
//! even if the inode is a symbolic link or a container renames files meanwhile.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::{AsFd, AsRawFd as _, BorrowedFd};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;

use rustix::fs::{AtFlags, CWD, Dir, FileType, Mode, OFlags, Timespec, Timestamps, XattrFlags};
use rustix::io::Errno;

use crate::budget::Budget;
use crate::entry::{Entry, Kind, Metadata, Time, Xattrs};
use crate::error::{Context as _, Error, Result};
use crate::path::TreePath;

/// Maximum total size of the extended attributes of one inode.
const XATTRS_BYTES_MAX: usize = 512 << 10;
/// The kernel's limit for one value, and for the list of names.
const XATTR_BYTES_MAX: usize = 64 << 10;
/// Extended attributes that are not copied, because the host assigns them by its own policy or
/// derives them from other attributes.
const HOST_XATTRS: [&[u8]; 5] = [
    b"btrfs.compression",
    b"security.selinux",
    b"security.evm",
    b"trusted.SGI_ACL_FILE",
    b"trusted.SGI_ACL_DEFAULT",
];
const PERMISSION_BITS: u32 = 0o7777;

#[derive(Debug)]
pub(crate) struct Inode {
    handle: File,
    /// The inode's status when the handle was opened, or when its metadata was last set.
    pub(crate) stat: fs::Metadata,
}

/// The fields of `stat` that change when an inode is modified or replaced. Comparing stamps detects
/// changes without reading the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) device: u64,
    pub(crate) inode: u64,
    pub(crate) size: u64,
    modified: Time,
    pub(crate) changed: Time,
}

impl Stamp {
    pub(crate) fn of(stat: &fs::Metadata) -> Self {
        Self {
            device: stat.dev(),
            inode: stat.ino(),
            size: stat.size(),
            modified: time(stat.mtime(), stat.mtime_nsec()),
            changed: time(stat.ctime(), stat.ctime_nsec()),
        }
    }

    pub(crate) const fn file_id(self) -> (u64, u64) {
        (self.device, self.inode)
    }
}

impl Inode {
    /// Opens the root of a tree. The host's administrator controls this path, so symbolic links in
    /// it are followed.
    pub(crate) fn root(path: &Path) -> Result<Self> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let handle = rustix::fs::open(path, flags, Mode::empty());
        let handle = handle.context("open the directory", path.display())?;
        Self::new(handle.into()).context("inspect", path.display())
    }

    pub(crate) fn new(handle: File) -> io::Result<Self> {
        let stat = handle.metadata()?;
        Ok(Self { handle, stat })
    }

    /// Opens an entry of this directory. Returns `None` if it does not exist.
    pub(crate) fn child(&self, name: &[u8]) -> io::Result<Option<Self>> {
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        match rustix::fs::openat(self, name, flags, Mode::empty()) {
            Ok(handle) => Self::new(handle.into()).map(Some),
            Err(Errno::NOENT) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the stamp of an entry of this directory, without opening it.
    pub(crate) fn child_stamp(&self, name: &[u8]) -> io::Result<Option<Stamp>> {
        let path = Path::new(&self.proc_path()).join(OsStr::from_bytes(name));
        match fs::symlink_metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            stat => Ok(Some(Stamp::of(&stat?))),
        }
    }

    /// Another handle on the same inode, with a current `stat`.
    pub(crate) fn duplicate(&self) -> io::Result<Self> {
        Self::new(self.handle.try_clone()?)
    }

    pub(crate) const fn file(&self) -> &File {
        &self.handle
    }

    pub(crate) fn proc_path(&self) -> String {
        format!("/proc/self/fd/{}", self.handle.as_raw_fd())
    }

    /// Opens a regular file or a directory, and leaves its access time alone where that is allowed.
    pub(crate) fn open(&self, access: OFlags) -> io::Result<File> {
        let open = |flags| rustix::fs::open(self.proc_path(), flags, Mode::empty());
        let opened = match open(access | OFlags::CLOEXEC | OFlags::NOATIME) {
            Err(Errno::PERM) => open(access | OFlags::CLOEXEC),
            opened => opened,
        };
        Ok(opened?.into())
    }

    /// The sorted names in this directory.
    pub(crate) fn names(&self, path: &TreePath) -> Result<Vec<Vec<u8>>> {
        let directory = self.open(OFlags::RDONLY).context("open", path)?;
        let mut names = Vec::new();
        let mut budget = Budget::default();
        for entry in Dir::new(directory).context("list", path)? {
            let entry = entry.context("list", path)?;
            let name = entry.file_name().to_bytes();
            if !matches!(name, b"." | b"..") {
                budget.add_entry(name.len())?;
                names.push(name.to_vec());
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    pub(crate) fn stamp(&self) -> Stamp {
        Stamp::of(&self.stat)
    }

    pub(crate) fn modified(&self) -> Time {
        time(self.stat.mtime(), self.stat.mtime_nsec())
    }

    pub(crate) fn accessed(&self) -> Time {
        time(self.stat.atime(), self.stat.atime_nsec())
    }

    /// Returns the size of a regular file's content in bytes, excluding holes. Returns 0 for other
    /// file types.
    pub(crate) fn data_bytes(&self) -> u64 {
        if self.stat.is_file() {
            self.stat.size().min(self.stat.blocks().saturating_mul(512))
        } else {
            0
        }
    }

    pub(crate) fn entry(&self, path: &TreePath) -> Result<Entry> {
        let kind = match FileType::from_raw_mode(self.stat.mode()) {
            FileType::Directory => Kind::Directory,
            FileType::RegularFile => Kind::File {
                size: self.stat.size(),
            },
            FileType::Symlink => {
                let target = rustix::fs::readlinkat(self, c"", Vec::new());
                Kind::Symlink(target.context("read the link", path)?.into_bytes())
            }
            FileType::Fifo => Kind::Fifo,
            FileType::Socket => Kind::Socket,
            FileType::CharacterDevice => Kind::CharacterDevice(self.stat.rdev()),
            FileType::BlockDevice => Kind::BlockDevice(self.stat.rdev()),
            FileType::Unknown => {
                return Err(Error::Unsupported(format!(
                    "{path} has an unknown file type"
                )));
            }
        };
        let metadata = self.metadata(path)?;
        Ok(Entry { kind, metadata })
    }

    pub(crate) fn metadata(&self, path: &TreePath) -> Result<Metadata> {
        Ok(Metadata {
            xattrs: self.xattrs(path)?,
            ..self.metadata_without_xattrs()
        })
    }

    pub(crate) fn metadata_without_xattrs(&self) -> Metadata {
        Metadata {
            mode: self.stat.mode() & PERMISSION_BITS,
            uid: self.stat.uid(),
            gid: self.stat.gid(),
            modified: self.modified(),
            xattrs: Xattrs::new(),
        }
    }

    fn xattrs(&self, path: &TreePath) -> Result<Xattrs> {
        const ACTION: &str = "read the extended attributes of";
        let inode = self.proc_path();
        let mut xattrs = Xattrs::new();
        match rustix::fs::listxattr_query(&inode) {
            Ok(0) | Err(Errno::NOTSUP) => return Ok(xattrs),
            listed => listed.context(ACTION, path)?,
        };
        let mut buffer = vec![0; XATTR_BYTES_MAX];
        let length = rustix::fs::listxattr(&inode, &mut buffer[..]).context(ACTION, path)?;
        let names = buffer[..length].to_vec();
        let mut total = length;
        for name in names.split(|byte| *byte == 0) {
            if name.is_empty() || HOST_XATTRS.contains(&name) {
                continue;
            }
            let length = match rustix::fs::getxattr(&inode, name, &mut buffer[..]) {
                Err(Errno::NODATA) => continue,
                length => length.context(ACTION, path)?,
            };
            total += length;
            if total > XATTRS_BYTES_MAX {
                return Err(Error::Unsupported(format!(
                    "{path} has more than {} KiB of extended attributes",
                    XATTRS_BYTES_MAX >> 10
                )));
            }
            xattrs.insert(name.to_vec(), buffer[..length].to_vec());
        }
        Ok(xattrs)
    }

    /// Applies metadata to the inode. The owner is set first, because changing it clears
    /// set-user-ID bits and file capabilities. The mode is set after the extended attributes,
    /// because setting an ACL changes the mode.
    pub(crate) fn set_metadata(
        &mut self,
        path: &TreePath,
        metadata: &Metadata,
        accessed: Time,
    ) -> Result<()> {
        let inode = self.proc_path();
        let owner = (metadata.uid, metadata.gid);
        let mode = metadata.mode & PERMISSION_BITS;
        if (self.stat.uid(), self.stat.gid()) != owner {
            std::os::unix::fs::chown(&inode, Some(owner.0), Some(owner.1))
                .context("set the owner of", path)?;
        }
        self.set_xattrs(path, &metadata.xattrs)?;
        if !self.stat.is_symlink() {
            fs::set_permissions(&inode, Permissions::from_mode(mode))
                .context("set the mode of", path)?;
        }
        let times = Timestamps {
            last_access: timespec(accessed),
            last_modification: timespec(metadata.modified),
        };
        rustix::fs::utimensat(CWD, &inode, &times, AtFlags::empty())
            .context("set the times of", path)?;
        self.stat = self.handle.metadata().context("inspect", path)?;
        let has_mode = self.stat.is_symlink() || self.stat.mode() & PERMISSION_BITS == mode;
        if (self.stat.uid(), self.stat.gid()) != owner || !has_mode {
            return Err(Error::Unsupported(format!(
                "the file system cannot store the owner and mode of {path}"
            )));
        }
        Ok(())
    }

    fn set_xattrs(&self, path: &TreePath, desired: &Xattrs) -> Result<()> {
        let inode = self.proc_path();
        let current = self.xattrs(path)?;
        let named = |name: &[u8]| format!("{} of {path}", name.escape_ascii());
        for name in current.keys().filter(|name| !desired.contains_key(*name)) {
            rustix::fs::removexattr(&inode, name.as_slice())
                .context("remove the extended attribute", named(name))?;
        }
        for (name, value) in desired {
            if current.get(name) != Some(value) && !HOST_XATTRS.contains(&name.as_slice()) {
                rustix::fs::setxattr(&inode, name.as_slice(), value, XattrFlags::empty())
                    .context("set the extended attribute", named(name))?;
            }
        }
        Ok(())
    }

    /// Removes an entry of this directory recursively. Succeeds if the entry does not exist.
    pub(crate) fn remove_child(&self, name: &[u8], path: &TreePath) -> Result<()> {
        match rustix::fs::unlinkat(self, name, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => return Ok(()),
            Err(Errno::ISDIR) => {}
            Err(error) => return Err(error).context("remove", path),
        }
        let child = self.child(name).context("open", path)?;
        if let Some(directory) = child.filter(|child| child.stat.is_dir()) {
            for name in directory.names(path)? {
                directory.remove_child(&name, &path.join(&name)?)?;
            }
        }
        rustix::fs::unlinkat(self, name, AtFlags::REMOVEDIR).context("remove", path)
    }
}

impl AsFd for Inode {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.handle.as_fd()
    }
}

const fn time(seconds: i64, nanos: i64) -> Time {
    Time { seconds, nanos }
}

const fn timespec(time: Time) -> Timespec {
    Timespec {
        tv_sec: time.seconds,
        tv_nsec: time.nanos,
    }
}
