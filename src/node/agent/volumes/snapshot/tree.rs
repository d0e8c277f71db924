//! The directory that holds the snapshot of one volume for one use. All calls block.

use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use swarmr_volume::sync::{Mirror, MirrorOptions, Preparation};
use swarmr_volume::{disk_usage, is_empty, shares_blocks};

use super::{Capture, SnapshotError, SnapshotUse};
use crate::volumes::space::{self, Reservation, Shortage};

/// A file beside the volume's data, which exists if a snapshot has ever found content there.
const HAD_CONTENT: &str = "had-content";
/// A file beside it, with the identity of a copy that has no record because it was never bound.
const IDENTITY: &str = "backup-identity";

/// Returns the identity under which a copy was backed up while it was unbound. `sibling` is beside its data.
pub(in crate::volumes) fn stored_unbound_identity(sibling: &Path) -> Option<u64> {
    fs::read_to_string(sibling.with_file_name(IDENTITY))
        .ok()?
        .parse()
        .ok()
}

/// Cancels a copy by returning an error.
pub(super) type Proceed<'a> = &'a mut dyn FnMut() -> io::Result<()>;

#[derive(Debug)]
pub(super) struct Tree {
    pub(super) mirror: Mirror,
    /// Set while the tree is a complete snapshot.
    pub(super) capture: Option<Capture>,
}

/// Where a volume and its snapshot are.
#[derive(Debug, Clone)]
pub(super) struct Paths {
    volume: String,
    pub(super) data: PathBuf,
    usage: SnapshotUse,
    /// Contains only `root`.
    pub(super) directory: PathBuf,
    pub(super) root: PathBuf,
}

/// Identifies a volume's data directory, which a restore replaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct DirectoryId {
    inode: u64,
    created: Option<SystemTime>,
}

impl Default for Tree {
    fn default() -> Self {
        Self {
            mirror: Mirror::new(rand::random()),
            capture: None,
        }
    }
}

impl Tree {
    /// Copies most of the volume while its containers run.
    pub(super) fn prepare(
        &mut self,
        paths: &Paths,
        proceed: Proceed<'_>,
    ) -> Result<Preparation, SnapshotError> {
        self.capture = None;
        // Not recursively, because that would bring back a volume that was just removed.
        for directory in [&paths.directory, &paths.root] {
            match fs::DirBuilder::new().mode(0o700).create(directory) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                created => created.map_err(file_error(directory))?,
            }
        }
        let options = MirrorOptions {
            is_lasting: matches!(paths.usage, SnapshotUse::Replication | SnapshotUse::Backup),
            ..MirrorOptions::default()
        };
        let prepared = paths.reserve_space(proceed).and_then(|_reservation| {
            let copied = self
                .mirror
                .prepare(&paths.data, &paths.root, options, proceed);
            copied.map_err(|error| paths.copy_error(error))
        });
        if prepared.as_ref().is_err_and(SnapshotError::is_disk_full) {
            // The volume's tasks need the space more.
            self.discard(&paths.directory);
        }
        prepared
    }

    pub(super) fn catch_up(
        &mut self,
        paths: &Paths,
        proceed: Proceed<'_>,
    ) -> Result<(), SnapshotError> {
        let copied = self.mirror.catch_up(&paths.data, &paths.root, proceed);
        copied.map_err(|error| paths.copy_error(error))
    }

    pub(super) fn finish(
        &mut self,
        paths: &Paths,
        proceed: Proceed<'_>,
    ) -> Result<(), SnapshotError> {
        let copied = self.mirror.finish(&paths.data, &paths.root, proceed);
        copied.map_err(|error| paths.copy_error(error))
    }

    pub(super) fn check_unchanged(
        &self,
        paths: &Paths,
        proceed: Proceed<'_>,
    ) -> Result<(), SnapshotError> {
        match self.mirror.check_unchanged(&paths.data, proceed) {
            Err(swarmr_volume::Error::Mismatch(detail)) => Err(SnapshotError::OtherWriter {
                volume: paths.volume.clone(),
                detail,
            }),
            checked => checked.map_err(|error| paths.copy_error(error)),
        }
    }

    pub(super) fn verify(
        &mut self,
        paths: &Paths,
        preparation: Preparation,
        proceed: Proceed<'_>,
    ) -> Result<(), SnapshotError> {
        let verified = self.mirror.verify(&paths.data, preparation, proceed);
        verified.map_err(|error| paths.copy_error(error))
    }

    pub(super) fn discard(&mut self, directory: &Path) {
        *self = Self::default();
        if let Err(error) = fs::remove_dir_all(directory)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(path = %directory.display(), %error, "cannot remove a snapshot");
        }
    }
}

impl Paths {
    pub(super) fn new(volume: &str, data: PathBuf, usage: SnapshotUse) -> Self {
        let directory = data.with_file_name(usage.directory_name());
        Self {
            volume: volume.to_owned(),
            root: directory.join("_data"),
            directory,
            data,
            usage,
        }
    }

    pub(super) fn directory_id(&self) -> Result<DirectoryId, SnapshotError> {
        let stat = fs::metadata(&self.data).map_err(file_error(&self.data))?;
        Ok(DirectoryId {
            inode: stat.ino(),
            created: stat.created().ok(),
        })
    }

    pub(super) fn has_reflinks(&self) -> bool {
        shares_blocks(&self.data, &self.directory)
    }

    /// Returns the identity of a copy without a record, which its first backup chooses.
    pub(super) fn unbound_identity(&self) -> Result<u64, SnapshotError> {
        let path = self.directory.with_file_name(IDENTITY);
        if let Some(identity) = stored_unbound_identity(&self.directory) {
            return Ok(identity);
        }
        let identity: u64 = rand::random();
        fs::write(&path, identity.to_string()).map_err(file_error(&path))?;
        Ok(identity)
    }

    pub(super) fn had_content(&self) -> bool {
        self.directory.with_file_name(HAD_CONTENT).exists()
    }

    fn reserve_space(&self, proceed: Proceed<'_>) -> Result<Reservation, SnapshotError> {
        let has_reflinks = self.has_reflinks();
        let mut size =
            |root: &Path| disk_usage(root, &mut *proceed).map_err(|error| self.copy_error(error));
        let bytes = if has_reflinks {
            0
        } else {
            size(&self.data)?.saturating_sub(size(&self.root)?)
        };
        let reserved =
            space::reserve(&self.directory, bytes).map_err(file_error(&self.directory))?;
        reserved.map_err(|Shortage { needed, free }| SnapshotError::NoRoom {
            volume: self.volume.clone(),
            needed,
            free,
            has_reflinks,
        })
    }

    pub(super) fn copy_error(&self, error: swarmr_volume::Error) -> SnapshotError {
        SnapshotError::Copy {
            volume: self.volume.clone(),
            error,
        }
    }
}

/// Replicas and backups leave out a volume that has become empty, so a snapshot fails only if that
/// leaves nothing.
pub(super) fn check_volumes_have_content(group: &[Paths]) -> Result<(), SnapshotError> {
    check_content(group, |paths| &paths.data)
}

/// Checks the same for the snapshots, because a volume may be emptied while it is copied.
pub(super) fn check_snapshots_have_content(group: &[Paths]) -> Result<(), SnapshotError> {
    check_content(group, |paths| &paths.root)
}

fn check_content(group: &[Paths], tree: fn(&Paths) -> &PathBuf) -> Result<(), SnapshotError> {
    // A stack snapshot replaces no earlier copy.
    if group.iter().all(|paths| paths.usage == SnapshotUse::Stack) {
        return Ok(());
    }
    let mut has_useful_volume = false;
    for paths in group {
        if !is_empty(tree(paths)).map_err(|error| paths.copy_error(error))? {
            has_useful_volume = true;
            if !paths.had_content() && paths.usage != SnapshotUse::Archive {
                let marker = paths.directory.with_file_name(HAD_CONTENT);
                fs::write(&marker, "").map_err(file_error(&marker))?;
            }
        } else if paths.usage == SnapshotUse::Backup {
            has_useful_volume |= !paths.had_content();
        }
    }
    match group.first() {
        Some(first) if !has_useful_volume => Err(SnapshotError::Empty(first.volume.clone())),
        _ => Ok(()),
    }
}

pub(super) fn file_error(path: &Path) -> impl FnOnce(io::Error) -> SnapshotError {
    move |error| SnapshotError::File {
        path: path.to_owned(),
        error,
    }
}
