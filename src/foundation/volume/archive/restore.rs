//! Replacing a tree with the content of an archive, completely or not at all.

use std::ffi::OsStr;
use std::io::{BufReader, Read};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags, RenameFlags};

use super::COPY_BYTES;
use super::read::ArchiveReader;
use super::top_folder::TopFolder;
use crate::entry::Kind;
use crate::error::{Context as _, Error, Result};
use crate::inode::Inode;
use crate::path::TreePath;
use crate::writer::Writer;

const SUFFIX: &[u8] = b".swarmr-restore";

/// An archive that was extracted into a staging directory next to the tree that it will replace.
/// Dropping this value removes the extracted files or, after [`Self::commit`], the tree's previous
/// files.
#[derive(Debug)]
pub struct Staged {
    parent: Inode,
    staging: Vec<u8>,
    /// The extracted tree, relative to `parent`: the staging directory, or a directory in it.
    tree: Vec<u8>,
}

impl Staged {
    /// Extracts the whole archive and writes it to disk. The tree at `root` stays as it is.
    pub fn extract(root: &Path, archive: impl Read) -> Result<Self> {
        Self::extract_stripped(root, archive, None)
    }

    /// Like [`Self::extract`], without the first `strip_components` folders of each path. With `None`, an
    /// archive is refused if it is unclear whether its top folder belongs to the tree.
    pub fn extract_stripped(
        root: &Path,
        archive: impl Read,
        strip_components: Option<u32>,
    ) -> Result<Self> {
        let current = Inode::root(root)?;
        let staged = Self::create(root)?;
        let top = TreePath::default();
        let directory = staged.open_tree()?;
        let mut writer = Writer::new(&directory)?;
        // Keep the current root's metadata, in case the archive has no entry for its root.
        writer.put(&top, &current.entry(&top)?, current.accessed())?;
        extract(archive, TopFolder::new(strip_components), &mut writer)?;
        writer.finish()?;
        rustix::fs::syncfs(&directory).context("flush", "the volume to disk")?;
        Ok(staged)
    }

    /// Creates an empty staging directory that only its owner can enter. Another program may fill
    /// it, after which [`Self::adopt`] selects the tree.
    pub fn create(root: &Path) -> Result<Self> {
        let (parent, name) = locate(root)?;
        let staging = [&name, SUFFIX].concat();
        let staged = Self {
            parent,
            tree: staging.clone(),
            staging,
        };
        // A daemon that was killed may have left a staging directory behind.
        staged.discard()?;
        rustix::fs::mkdirat(&staged.parent, staged.staging.as_slice(), Mode::RWXU)
            .context("create a directory beside", root.display())?;
        Ok(staged)
    }

    /// Returns the staging directory of the tree at `root`.
    pub fn directory(&self, root: &Path) -> std::io::Result<PathBuf> {
        let name = OsStr::from_bytes(&self.staging);
        Ok(root.canonicalize()?.with_file_name(name))
    }

    /// Makes the directory `name` in the staging directory the extracted tree, and writes it to disk.
    pub fn adopt(mut self, name: &str) -> Result<Self> {
        self.tree = [self.staging.as_slice(), b"/", name.as_bytes()].concat();
        rustix::fs::syncfs(&self.open_tree()?).context("flush", "the volume to disk")?;
        Ok(self)
    }

    fn open_tree(&self) -> Result<Inode> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let directory =
            rustix::fs::openat(&self.parent, self.tree.as_slice(), flags, Mode::empty())
                .context("open", "the restored directory")?;
        Inode::new(directory.into()).context("inspect", TreePath::default())
    }

    /// Atomically exchanges the extracted tree with the one at `root`. Both must be on the same
    /// file system. Call this once, while no container has the tree mounted.
    pub fn commit(&self, root: &Path) -> Result<()> {
        let (parent, name) = locate(root)?;
        let tree = self.tree.as_slice();
        let name = name.as_slice();
        rustix::fs::renameat_with(&self.parent, tree, &parent, name, RenameFlags::EXCHANGE)
            .context("replace", root.display())?;
        parent.file().sync_all().context("flush", root.display())
    }

    /// Moves the extracted tree to `destination`, on the same file system. The caller then owns it.
    pub fn persist(&self, destination: &Path) -> std::io::Result<()> {
        let tree = self.tree.as_slice();
        Ok(rustix::fs::renameat(
            &self.parent,
            tree,
            rustix::fs::CWD,
            destination,
        )?)
    }

    fn discard(&self) -> Result<()> {
        let path = TreePath::default().join(&self.staging)?;
        self.parent.remove_child(&self.staging, &path)
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        // Ignore errors: the next restore retries the removal, and reports the error if it fails
        // again.
        let _ = self.discard();
    }
}

/// The parent directory of a tree, and the tree's name in it.
fn locate(root: &Path) -> Result<(Inode, Vec<u8>)> {
    let root = root
        .canonicalize()
        .context("open the directory", root.display())?;
    if let (Some(parent), Some(name)) = (root.parent(), root.file_name()) {
        let parent = Inode::root(parent)?;
        if Inode::root(&root)?.stamp().device == parent.stamp().device {
            return Ok((parent, name.as_bytes().to_vec()));
        }
    }
    Err(Error::Unsupported(format!(
        "{} is a mount point, so it cannot be replaced atomically; move the volume to another \
         node first, or restore to a new volume and copy its files",
        root.display()
    )))
}

fn extract(archive: impl Read, mut top_folder: TopFolder, writer: &mut Writer) -> Result<()> {
    let mut reader = ArchiveReader::new(BufReader::with_capacity(COPY_BYTES, archive));
    let mut is_empty = true;
    while let Some(mut member) = reader.next_member()? {
        is_empty = false;
        if !top_folder.place(&mut member)? {
            reader.content(&member, &mut |_, _| Ok(()))?;
            continue;
        }
        let path = &member.path;
        let Kind::File { size } = member.entry.kind else {
            writer.put(path, &member.entry, member.accessed)?;
            continue;
        };
        let mut inode = writer.create_file(path)?;
        reader.content(&member, &mut |offset, bytes| {
            inode
                .file()
                .write_all_at(bytes, offset)
                .context("write", path)
        })?;
        inode.file().set_len(size).context("resize", path)?;
        inode.set_metadata(path, &member.entry.metadata, member.accessed)?;
    }
    // A file of zeros is a valid archive, but more likely a backup that was never written.
    if is_empty {
        Err(Error::Invalid("the archive has no entries".to_owned()))
    } else {
        top_folder.finish()
    }
}
