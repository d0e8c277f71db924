//! Loop-mounted file systems.

use std::fs::{self, File};
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::mount::{UnmountFlags, unmount};
use tempfile::NamedTempFile;

use crate::tree::MIB;

pub(crate) const FILE_SYSTEMS: [&str; 3] = ["xfs", "btrfs", "ext4"];

/// A new file system. It is unmounted already, so it goes away with this process.
pub(crate) struct Disk {
    root: File,
    pub(crate) image: NamedTempFile,
}

#[track_caller]
pub(crate) fn run(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
}

fn new_image() -> NamedTempFile {
    NamedTempFile::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap()
}

impl Disk {
    pub(crate) fn new(file_system: &str) -> Self {
        let image = new_image();
        image.as_file().set_len(512 * MIB).unwrap();
        run(Command::new(format!("mkfs.{file_system}")).arg(image.path()));
        Self::mount(image)
    }

    fn mount(image: NamedTempFile) -> Self {
        let mount_point = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        run(Command::new("mount")
            .args(["-o", "loop"])
            .args([image.path(), mount_point.path()]));
        let root = File::open(&mount_point).unwrap();
        unmount(mount_point.path(), UnmountFlags::DETACH).unwrap();
        Self { root, image }
    }

    /// Returns the file system with only what has reached its device.
    pub(crate) fn lose_power(self) -> Self {
        let image = new_image();
        run(Command::new("cp")
            .arg("--sparse=always")
            .args([self.image.path(), image.path()]));
        drop(self);
        Self::mount(image)
    }

    /// Other processes can use the path too.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        let root = format!("/proc/{}/fd/{}", std::process::id(), self.root.as_raw_fd());
        Path::new(&root).join(name)
    }

    pub(crate) fn directory(&self, name: &str) -> PathBuf {
        fs::create_dir(self.path(name)).unwrap();
        self.path(name)
    }

    pub(crate) fn flush(&self) {
        rustix::fs::syncfs(&self.root).unwrap();
    }

    pub(crate) fn free_bytes(&self) -> u64 {
        self.flush();
        let disk = rustix::fs::fstatvfs(&self.root).unwrap();
        disk.f_bavail * disk.f_frsize
    }
}
