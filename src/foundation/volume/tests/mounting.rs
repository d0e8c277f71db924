//! Subpaths and groups of volumes that are about to be mounted.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, symlink};
use std::path::Path;

use rustix::mount::{UnmountFlags, mount_bind, unmount};
use swarmr_volume::{open_sub_path, set_group};

fn owner_and_mode(path: &Path) -> (u32, u32, u32) {
    let found = fs::metadata(path).unwrap();
    (found.uid(), found.gid(), found.mode() & 0o7777)
}

#[test]
fn a_sub_path_follows_only_links_that_stay_in_the_volume() {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path().join("volume");
    let outside = folder.path().join("outside");
    fs::create_dir_all(root.join("a/b")).unwrap();
    fs::create_dir(&outside).unwrap();
    symlink("../a/b", root.join("a/inner")).unwrap();
    symlink("../../outside", root.join("a/relative")).unwrap();
    symlink(&outside, root.join("absolute")).unwrap();
    symlink("nothing", root.join("dangling")).unwrap();
    let inner = open_sub_path(&root, "a/inner", true).unwrap();
    let expected = fs::metadata(root.join("a/b")).unwrap();
    assert_eq!(inner.metadata().unwrap().ino(), expected.ino());
    for path in ["a/relative", "a/relative/new", "absolute", "absolute/new"] {
        let error = open_sub_path(&root, path, true).unwrap_err().to_string();
        assert!(error.contains("leads out of the volume"), "{path}: {error}");
    }
    for path in ["../outside", "a/../..", "dangling"] {
        assert!(open_sub_path(&root, path, true).is_err(), "{path}");
    }
    assert_eq!(fs::read_dir(outside).unwrap().count(), 0);
}

#[test]
fn missing_directories_are_created_like_the_root() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    chown(root, Some(7), Some(8)).unwrap();
    fs::set_permissions(root, Permissions::from_mode(0o2775)).unwrap();
    assert!(open_sub_path(root, "new/logs", false).is_err());
    open_sub_path(root, "new/logs", true).unwrap();
    for path in ["new", "new/logs"] {
        assert_eq!(owner_and_mode(&root.join(path)), (7, 8, 0o2775));
    }
}

#[test]
fn set_group_applies_recursively_without_following_symlinks() {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path().join("volume");
    let outside = folder.path().join("outside");
    fs::create_dir_all(root.join("a")).unwrap();
    for file in [root.join("a/file"), outside.clone()] {
        fs::write(&file, "").unwrap();
    }
    for (path, mode) in [(root.join("a"), 0o700), (root.join("a/file"), 0o400)] {
        fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    }
    symlink(&outside, root.join("link")).unwrap();
    let before = owner_and_mode(&outside);
    set_group(&root, 2000).unwrap();
    assert_eq!(owner_and_mode(&root.join("a")), (0, 2000, 0o2770));
    assert_eq!(owner_and_mode(&root.join("a/file")), (0, 2000, 0o660));
    assert_eq!(owner_and_mode(&outside), before);
    chown(root.join("a/file"), None, Some(5)).unwrap();
    set_group(&root, 2000).unwrap();
    assert_eq!(owner_and_mode(&root.join("a/file")).1, 5);
}

#[test]
fn nested_mount_is_rejected_as_sub_path_and_skipped_by_set_group() {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path().join("volume");
    let outside = folder.path().join("outside");
    let mounted = root.join("mounted");
    fs::create_dir_all(&mounted).unwrap();
    fs::create_dir(&outside).unwrap();
    fs::write(outside.join("file"), "").unwrap();
    let snapshot = || [outside.clone(), outside.join("file")].map(|it| owner_and_mode(&it));
    let before = snapshot();
    mount_bind(&outside, &mounted).unwrap();
    let opened = open_sub_path(&root, "mounted/new", true);
    let grouped = set_group(&root, 2000);
    unmount(&mounted, UnmountFlags::DETACH).unwrap();
    grouped.unwrap();
    let error = opened.unwrap_err().to_string();
    assert!(error.contains("leads out of the volume"), "{error}");
    assert_eq!((owner_and_mode(&root).1, snapshot()), (2000, before));
}

#[test]
fn only_an_empty_volume_with_the_initial_owner_and_mode_is_opened_to_all() {
    for (mode, has_file, is_owner, expected) in [
        (0o755, false, true, 0o777),
        (0o755, true, true, 0o755),
        (0o755, false, false, 0o755),
        (0o700, false, true, 0o700),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path();
        if has_file {
            fs::write(root.join("row"), "").unwrap();
        }
        fs::set_permissions(root, Permissions::from_mode(mode)).unwrap();
        let owner = fs::metadata(root).unwrap().uid() + u32::from(!is_owner);
        swarmr_volume::open_to_all(root, owner).unwrap();
        assert_eq!(fs::metadata(root).unwrap().mode() & 0o7777, expected);
    }
}
