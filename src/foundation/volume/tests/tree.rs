//! Trees with every kind of file, and a listing of them that shares no code with the crate.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::hash::{DefaultHasher, Hasher as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _, lchown, symlink};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, FileType, Mode, Timespec, Timestamps, XattrFlags};

pub(crate) const MIB: u64 = 1 << 20;

pub(crate) fn random(length: u64) -> Vec<u8> {
    let mut bytes = vec![0; length as usize];
    rand::fill(&mut bytes[..]);
    bytes
}

pub(crate) fn write_at(path: &Path, offset: u64, bytes: &[u8]) {
    let mut options = File::options();
    let file = options.write(true).create(true).truncate(false).open(path);
    file.unwrap().write_all_at(bytes, offset).unwrap();
}

pub(crate) fn resize(path: &Path, size: u64) {
    let file = File::options().write(true).open(path).unwrap();
    file.set_len(size).unwrap();
}

pub(crate) fn set_xattr(path: &Path, name: &str, value: &[u8]) {
    rustix::fs::lsetxattr(path, name, value, XattrFlags::empty()).unwrap();
}

pub(crate) fn set_modified(path: &Path, tv_sec: i64, tv_nsec: i64) {
    let time = Timespec { tv_sec, tv_nsec };
    let times = Timestamps {
        last_access: time,
        last_modification: time,
    };
    rustix::fs::utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW).unwrap();
}

/// `user::rwx, user:61234:r--, group::r-x, mask::r-x, other::---` as the kernel stores it.
pub(crate) fn acl() -> Vec<u8> {
    let none = u32::MAX;
    let entries: [(u16, u16, u32); 5] = [
        (1, 7, none),
        (2, 4, 61234),
        (4, 5, none),
        (0x10, 5, none),
        (0x20, 0, none),
    ];
    let mut bytes = 2_u32.to_le_bytes().to_vec();
    for (tag, permissions, id) in entries {
        bytes.extend(
            [
                &tag.to_le_bytes()[..],
                &permissions.to_le_bytes(),
                &id.to_le_bytes(),
            ]
            .concat(),
        );
    }
    bytes
}

/// Everything that tar can hold.
pub(crate) fn populate(root: &Path) {
    let at = |name: &str| root.join(name);
    let long = format!("{0}/{0}", "long".repeat(40));
    for directory in ["a/b", "a.b", "empty", "shared", &long] {
        fs::create_dir_all(at(directory)).unwrap();
    }
    fs::write(at("a/b/data"), random(MIB + 17)).unwrap();
    fs::write(at("a.b/nothing"), "").unwrap();
    fs::write(at("zeros"), vec![0; MIB as usize]).unwrap();
    fs::write(at(&long).join("file"), "deep").unwrap();
    fs::write(root.join(OsStr::from_bytes(b"caf\xe9\n\xff")), "not UTF-8").unwrap();
    for extent in 0..30 {
        write_at(&at("sparse"), extent * MIB + 8192, &random(5000));
    }
    resize(&at("sparse"), 40 * MIB + 3);
    write_at(&at(&long).join("sparse"), 9 * MIB, b"at the end");
    File::create(at("hole")).unwrap().set_len(9 * MIB).unwrap();
    fs::hard_link(at("a/b/data"), at("link")).unwrap();
    fs::hard_link(at(&long).join("file"), at("z-link")).unwrap();
    symlink("/etc/passwd", at("absolute")).unwrap();
    symlink(format!("../{long}"), at("a/relative")).unwrap();
    let node = |name, kind, device| {
        rustix::fs::mknodat(CWD, at(name), kind, Mode::from_raw_mode(0o640), device).unwrap();
    };
    node("fifo", FileType::Fifo, 0);
    node("null", FileType::CharacterDevice, rustix::fs::makedev(1, 3));
    node("disk", FileType::BlockDevice, rustix::fs::makedev(240, 300));
    fs::write(at("program"), "#!/bin/sh").unwrap();
    for name in ["program", "absolute", "fifo", "a/b", ""] {
        lchown(at(name), Some(999), Some(3_000_000)).unwrap();
    }
    fs::set_permissions(at("program"), Permissions::from_mode(0o6755)).unwrap();
    fs::set_permissions(at("empty"), Permissions::from_mode(0o1000)).unwrap();
    let bind_service = [[1, 0, 0, 2], [0, 4, 0, 0], [0; 4], [0; 4], [0; 4]].concat();
    set_xattr(&at("program"), "security.capability", &bind_service);
    set_xattr(&at("a/b/data"), "user.a=b%3D", b"two\nlines\0\xff");
    set_xattr(&at("a"), "user.empty", b"");
    set_xattr(&at("absolute"), "trusted.on-link", b"1");
    fs::write(at("shared/older-than-the-acl"), "plain").unwrap();
    set_xattr(&at("shared"), "system.posix_acl_default", &acl());
    set_xattr(&at("zeros"), "system.posix_acl_access", &acl());
    set_modified(&at("a.b/nothing"), -1_000, 250);
    set_modified(&at("absolute"), 1_000_000_000, 123_456_789);
    set_modified(&at("a"), 1_500_000_000, 1);
}

/// One line for each path.
pub(crate) fn listing(root: &Path) -> Vec<String> {
    let mut lines = Vec::new();
    list(root, Path::new(""), &mut BTreeMap::new(), &mut lines);
    lines
}

fn list(root: &Path, name: &Path, inodes: &mut BTreeMap<u64, PathBuf>, lines: &mut Vec<String>) {
    let path = root.join(name);
    let stat = fs::symlink_metadata(&path).unwrap();
    let first = inodes.entry(stat.ino()).or_insert_with(|| name.to_owned());
    let mut content = DefaultHasher::new();
    if stat.is_file() {
        content.write(&fs::read(&path).unwrap());
    }
    let mut buffer = [0; 4096];
    let length = rustix::fs::llistxattr(&path, &mut buffer[..]).unwrap();
    let names = buffer[..length].split(|byte| *byte == 0);
    let xattrs: BTreeMap<String, Vec<u8>> = names
        .filter(|name| !name.is_empty())
        .map(|name| {
            let mut value = [0; 4096];
            let length = rustix::fs::lgetxattr(&path, name, &mut value[..]).unwrap();
            (name.escape_ascii().to_string(), value[..length].to_vec())
        })
        .collect();
    lines.push(format!(
        "{name:?} = {first:?} {:o} {}:{} {}.{} {:x} {:x} {:?} {xattrs:?}",
        stat.mode(),
        stat.uid(),
        stat.gid(),
        stat.mtime(),
        stat.mtime_nsec(),
        stat.rdev(),
        content.finish(),
        fs::read_link(&path).ok(),
    ));
    if stat.is_dir() {
        let entries = fs::read_dir(&path).unwrap();
        let mut children: Vec<_> = entries.map(|entry| entry.unwrap().file_name()).collect();
        children.sort();
        for child in children {
            list(root, &name.join(child), inodes, lines);
        }
    }
}

#[track_caller]
pub(crate) fn assert_equal(expected: &Path, actual: &Path) {
    let expected = listing(expected);
    let actual = listing(actual);
    for (expected, actual) in expected.iter().zip(&actual) {
        assert_eq!(expected, actual);
    }
    assert_eq!(expected.len(), actual.len());
}

pub(crate) fn allocated(path: &Path) -> u64 {
    fs::metadata(path).unwrap().blocks() * 512
}

/// Two empty directories in one that is removed afterwards.
pub(crate) struct Pair {
    pub(crate) directory: tempfile::TempDir,
    pub(crate) from: PathBuf,
    pub(crate) to: PathBuf,
}

impl Pair {
    pub(crate) fn new() -> Self {
        let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let from = directory.path().join("from");
        let to = directory.path().join("to");
        fs::create_dir(&from).unwrap();
        fs::create_dir(&to).unwrap();
        Self {
            directory,
            from,
            to,
        }
    }
}
