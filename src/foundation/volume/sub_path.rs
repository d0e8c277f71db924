//! Opens a path inside a volume so that no symbolic link or mount can lead out of it.

use std::fs::{File, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::Path;

use rustix::fs::{Mode, OFlags, ResolveFlags, mkdirat, openat2};
use rustix::io::Errno;

use crate::error::{Context as _, Error, Result};
use crate::inode::Inode;
use crate::path::TreePath;

/// How often a lookup is tried, because the kernel gives up if a rename races with it.
const ATTEMPTS: usize = 16;

/// Returns an `O_PATH` descriptor for `path` below `root`. Relative links that stay in the volume
/// are followed. With `creates`, missing directories are created with the owner and mode of `root`.
pub fn open_sub_path(root: &Path, path: &str, creates: bool) -> Result<File> {
    let root = Inode::root(root)?;
    let mut current_path = TreePath::default();
    let mut found = root.file().try_clone().context("open", &current_path)?;
    for name in TreePath::parse(path.as_bytes())?.names() {
        current_path = current_path.join(name)?;
        let mut next = open_beneath(root.file(), &current_path.with_slashes(), OFlags::PATH);
        if creates && matches!(next, Err(Errno::NOENT)) {
            create(&root, &found, name).context("create the directory", &current_path)?;
            next = open_beneath(root.file(), &current_path.with_slashes(), OFlags::PATH);
        }
        found = match next {
            Err(Errno::XDEV) => {
                let why = format!(
                    "{current_path} is a symbolic link or a mount point that leads out of the volume"
                );
                return Err(Error::Invalid(why));
            }
            Err(Errno::NOSYS) => {
                let why = "a subpath needs Linux 5.6 or newer, and a unit without RestrictSUIDSGID";
                return Err(Error::Unsupported(why.to_owned()));
            }
            next => next.context("open", &current_path)?,
        };
    }
    Ok(found)
}

fn open_beneath(directory: &File, path: &[u8], flags: OFlags) -> rustix::io::Result<File> {
    let resolve = ResolveFlags::BENEATH | ResolveFlags::NO_MAGICLINKS | ResolveFlags::NO_XDEV;
    let open = |_| {
        openat2(
            directory,
            path,
            flags | OFlags::CLOEXEC,
            Mode::empty(),
            resolve,
        )
    };
    let mut attempts = (0..ATTEMPTS).map(open);
    let settled = attempts.find(|opened| !matches!(opened, Err(Errno::AGAIN)));
    settled.unwrap_or(Err(Errno::AGAIN)).map(File::from)
}

fn create(root: &Inode, parent: &File, name: &[u8]) -> std::io::Result<()> {
    match mkdirat(parent, name, Mode::RWXU) {
        // Another task was faster, or the name is a dangling link, which the next lookup reports.
        Err(Errno::EXIST) => return Ok(()),
        created => created?,
    }
    let created = open_beneath(parent, name, OFlags::DIRECTORY | OFlags::NOFOLLOW)?;
    // A file server that maps root to another user refuses this, and chooses the owner itself.
    drop(fchown(
        &created,
        Some(root.stat.uid()),
        Some(root.stat.gid()),
    ));
    created.set_permissions(Permissions::from_mode(root.stat.mode() & 0o7777))
}
