//! Makes a volume writable for a group, as Kubernetes' `fsGroup` does, or for every user.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown};
use std::path::Path;

use rustix::fs::{AtFlags, StatxFlags, statx};

use crate::error::{Context as _, Result};
use crate::inode::Inode;
use crate::path::TreePath;
use crate::walk::{is_empty, walk};

/// Read and write access for the owner and the group.
const FILE_BITS: u32 = 0o660;
/// Also search access, and set-group-ID, so that new files get the group too.
const DIRECTORY_BITS: u32 = 0o2770;

/// The mode with which the engine creates a volume.
const INITIAL_MODE: u32 = 0o755;

/// Gives a volume the mode 0777 if it is still as the engine created it for `owner`. Other volumes
/// keep their mode.
pub fn open_to_all(root: &Path, owner: u32) -> Result<()> {
    let inode = Inode::root(root)?;
    let is_initial = inode.stat.uid() == owner && inode.stat.mode() & 0o7777 == INITIAL_MODE;
    if !is_initial || !is_empty(root)? {
        return Ok(());
    }
    let changed = fs::set_permissions(inode.proc_path(), Permissions::from_mode(0o777));
    changed.context("set the mode of", root.display())
}

/// Gives everything in the volume to `group`. Does nothing if the root is already set up, so that a
/// large volume is walked only once. Leaves other mounts inside the volume unchanged.
pub fn set_group(root: &Path, group: u32) -> Result<()> {
    let root = Inode::root(root)?;
    if root.stat.gid() == group && root.stat.mode() & DIRECTORY_BITS == DIRECTORY_BITS {
        return Ok(());
    }
    let mount = mount_of(&root);
    walk(&root, &mut |visit| {
        if visit.path.is_root() || mount_of(visit.inode) != mount {
            Ok(())
        } else {
            change(visit.inode, visit.path, group)
        }
    })?;
    // The root is last, so that an interrupted walk is repeated.
    change(&root, &TreePath::default(), group)
}

/// Identifies the mount of an inode, or before Linux 5.8 its file system.
fn mount_of(inode: &Inode) -> u64 {
    match statx(inode, c"", AtFlags::EMPTY_PATH, StatxFlags::MNT_ID) {
        Ok(found) if found.stx_mask & StatxFlags::MNT_ID.bits() != 0 => found.stx_mnt_id,
        _ => inode.stat.dev(),
    }
}

fn change(inode: &Inode, path: &TreePath, group: u32) -> Result<()> {
    if inode.stat.is_symlink() {
        return Ok(());
    }
    chown(inode.proc_path(), None, Some(group)).context("set the group of", path)?;
    let mode = if inode.stat.is_dir() {
        inode.stat.mode() & 0o7777 | DIRECTORY_BITS
    } else {
        // A set-group-ID program must not gain the new group.
        inode.stat.mode() & 0o5777 | FILE_BITS
    };
    let changed = fs::set_permissions(inode.proc_path(), Permissions::from_mode(mode));
    changed.context("set the mode of", path)
}
