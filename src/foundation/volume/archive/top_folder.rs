//! Decides which directory of an archive is the volume's root.
//!
//! An archive with an entry for its root, as `tar -C DIR .` writes it, states that. One without it whose
//! entries all lie in one folder is ambiguous: the folder may be the volume, or a part of it. It is refused
//! unless the user gives the number of folders to strip. Stripping never drops a file or merges two folders.

use super::read::Member;
use crate::entry::Kind;
use crate::error::{Error, Result};
use crate::path::TreePath;

/// The prefix of the files in which macOS's tar stores the attributes of the entry that follows.
const APPLE_DOUBLE: &[u8] = b"._";

#[derive(Debug, Default)]
pub(super) struct TopFolder {
    strip: Option<usize>,
    /// The deepest folder that has all entries so far, apart from its own ancestors.
    common: TreePath,
    /// Whether `common` has a file or several entries, so that no later entry can extend it.
    is_settled: bool,
    has_root_entry: bool,
}

impl TopFolder {
    pub(super) fn new(strip_components: Option<u32>) -> Self {
        Self {
            strip: strip_components.map(|count| count as usize),
            ..Self::default()
        }
    }

    /// Gives a member its path in the volume. Returns `false` if it only describes a stripped folder.
    pub(super) fn place(&mut self, member: &mut Member) -> Result<bool> {
        let strip = self.strip.unwrap_or(0);
        let depth = member.path.names().count();
        let is_directory = member.entry.kind == Kind::Directory;
        let name = member.path.names().last().unwrap_or_default();
        if !is_directory && name.starts_with(APPLE_DOUBLE) {
            if depth <= strip && depth > 0 {
                return Ok(false);
            }
        } else {
            self.observe(&member.path, is_directory)?;
        }
        if strip == 0 {
            return Ok(true);
        }
        if self.is_settled && self.common.names().count() < strip {
            return Err(self.too_shallow(strip));
        }
        if let Kind::HardLink(first) = &mut member.entry.kind {
            *first = path_of(first.names().skip(strip))?;
        }
        member.path = path_of(member.path.names().skip(strip))?;
        Ok(depth >= strip)
    }

    fn observe(&mut self, path: &TreePath, is_directory: bool) -> Result<()> {
        if path.is_root() {
            self.has_root_entry = true;
            return Ok(());
        }
        let folder = if is_directory {
            path.clone()
        } else {
            path.split()?.0
        };
        if folder.is_within(&self.common) {
            if !self.is_settled {
                self.common = folder;
                self.is_settled = !is_directory;
            }
        } else if !is_directory || !self.common.is_within(&folder) {
            let pairs = self.common.names().zip(folder.names());
            let shared = pairs.take_while(|(one, other)| one == other).count();
            self.common = path_of(folder.names().take(shared))?;
            self.is_settled = true;
        }
        Ok(())
    }

    /// Checks the archive as a whole, after its last member.
    pub(super) fn finish(&self) -> Result<()> {
        let depth = self.common.names().count();
        match self.strip {
            Some(strip) if depth < strip => Err(self.too_shallow(strip)),
            None if depth > 0 && !self.has_root_entry => Err(Error::Invalid(format!(
                "all files of the archive are in the folder {}, so nothing was restored; add \
                 --strip-components {depth} if the volume should hold that folder's content, or \
                 --strip-components 0 if it should hold the folder itself",
                self.common
            ))),
            _ => Ok(()),
        }
    }

    fn too_shallow(&self, strip: usize) -> Error {
        Error::Invalid(format!(
            "--strip-components {strip} would drop files or merge folders, because the archive's content \
             begins in {}/; use {} or less",
            self.common,
            self.common.names().count()
        ))
    }
}

fn path_of<'a>(mut names: impl Iterator<Item = &'a [u8]>) -> Result<TreePath> {
    names.try_fold(TreePath::default(), |path, name| path.join(name))
}
