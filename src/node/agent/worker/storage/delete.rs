//! Deletion of a tree whose content a container has chosen.
//!
//! `std::fs::remove_dir_all` needs a stack frame and a descriptor for each level, so a deep enough
//! tree would abort the daemon. It also empties the file systems that are mounted in the tree.

use std::ffi::CStr;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::fs::{AtFlags, Dir, Mode, OFlags, open, openat, renameat, unlinkat};
use rustix::io::Errno;

/// Directories below this level are moved to the top, and deleted in the next pass.
const DEPTH_MAX: usize = 32;

/// Deletes a directory with everything in it. Follows no link, and fails at a mount point.
pub(super) fn delete_tree(root: &Path) -> io::Result<()> {
    let top = open(root, directory_flags(), Mode::empty())?;
    while clear(&top, &top, 0)? {}
    std::fs::remove_dir(root)
}

fn directory_flags() -> OFlags {
    OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC
}

/// Empties `directory`, and returns whether any part of it was moved to `top`.
fn clear(top: &OwnedFd, directory: &OwnedFd, depth: usize) -> io::Result<bool> {
    let mut has_moved = false;
    for entry in Dir::read_from(directory)? {
        let entry = entry?;
        let name = entry.file_name();
        if matches!(name.to_bytes(), b"." | b"..") || unlink(directory, name)? {
            continue;
        }
        if depth == DEPTH_MAX {
            let moved = format!("deep-{:016x}", rand::random::<u64>());
            renameat(directory, name, top, moved.as_str())?;
            has_moved = true;
        } else {
            let child = openat(directory, name, directory_flags(), Mode::empty())?;
            has_moved |= clear(top, &child, depth + 1)?;
            unlinkat(directory, name, AtFlags::REMOVEDIR)?;
        }
    }
    Ok(has_moved)
}

/// Removes an entry, or returns `false` if it is a directory with content. For a mount point the
/// kernel answers `EBUSY` instead, so none is ever entered.
fn unlink(directory: &OwnedFd, name: &CStr) -> io::Result<bool> {
    let removed = match unlinkat(directory, name, AtFlags::empty()) {
        Err(Errno::ISDIR) => unlinkat(directory, name, AtFlags::REMOVEDIR),
        removed => removed,
    };
    match removed {
        Ok(()) | Err(Errno::NOENT) => Ok(true),
        Err(Errno::NOTEMPTY | Errno::EXIST) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use rustix::fs::mkdirat;
    use rustix::mount::{UnmountFlags, mount_bind, unmount};

    use super::*;

    #[test]
    fn a_very_deep_tree_is_deleted_on_a_small_stack() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().join("tree");
        fs::create_dir(&root).unwrap();
        let mut level = open(&root, directory_flags(), Mode::empty()).unwrap();
        for _ in 0..3_000 {
            mkdirat(&level, "d", Mode::RWXU).unwrap();
            level = openat(&level, "d", directory_flags(), Mode::empty()).unwrap();
        }
        drop(level);
        let thread = std::thread::Builder::new();
        let tree = root.clone();
        let deleting = thread
            .stack_size(256 << 10)
            .spawn(move || delete_tree(&tree));
        deleting.unwrap().join().unwrap().unwrap();
        assert!(!root.exists());
    }

    #[test]
    fn the_targets_of_links_and_mounts_keep_their_files() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().join("tree");
        let outside = folder.path().join("outside");
        let mounted = root.join("a/mounted");
        fs::create_dir_all(&mounted).unwrap();
        fs::create_dir(&outside).unwrap();
        fs::write(outside.join("file"), "").unwrap();
        std::os::unix::fs::symlink(&outside, root.join("a/link")).unwrap();
        mount_bind(&outside, &mounted).unwrap();
        let refused = delete_tree(&root);
        unmount(&mounted, UnmountFlags::DETACH).unwrap();
        assert_eq!(refused.unwrap_err().kind(), io::ErrorKind::ResourceBusy);
        delete_tree(&root).unwrap();
        assert!(!root.exists() && outside.join("file").exists());
    }
}
