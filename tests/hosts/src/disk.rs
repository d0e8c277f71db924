//! A real file system for a host's volumes, on a loop device.
//!
//! It is mounted only in the host's namespace, so the kernel frees the device when the host ends.

use std::os::unix::fs::symlink;
use std::path::PathBuf;

use anyhow::Result;

use crate::host::Host;

/// The file that takes the free space of a full disk.
const FILLER: &str = "filler";

/// A file system for volumes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileSystem {
    Ext4,
    Xfs,
    Btrfs,
}

impl FileSystem {
    const fn format_command(self) -> &'static str {
        match self {
            // Without reserved blocks, a disk is as full for root as for other users.
            Self::Ext4 => "mkfs.ext4 -q -m 0",
            Self::Xfs => "mkfs.xfs -q -m reflink=1",
            Self::Btrfs => "mkfs.btrfs -q",
        }
    }
}

impl Host {
    /// Creates a disk of at least 300 MiB for the engine's volumes, and mounts it. Call it before
    /// the engine starts.
    pub fn create_volume_disk(&self, file_system: FileSystem, mebibytes: u64) -> Result<()> {
        let image = self.volume_disk_image();
        let image = image.display();
        let format = file_system.format_command();
        self.sh(&format!(
            "truncate --size {mebibytes}M {image} && {format} {image}"
        ))?
        .ok()?;
        self.mount_volume_disk()?;
        // The engine would take it for a volume.
        let unwanted = self.volumes_directory().join("lost+found");
        self.sh(&format!("rm -df {}", unwanted.display()))?
            .ok()
            .map(drop)
    }

    /// Like [`Host::create_volume_disk`], but shares no device with other hosts, and does not
    /// survive a power loss.
    pub fn create_volume_disk_in_memory(
        &self,
        file_system: FileSystem,
        mebibytes: u64,
    ) -> Result<()> {
        // The link is followed on the host, which has its own tmpfs there.
        symlink("/run/volumes.img", self.volume_disk_image())?;
        self.create_volume_disk(file_system, mebibytes)
    }

    /// Mounts the disk of [`Host::create_volume_disk`] again, after the host was powered on.
    pub fn mount_volume_disk(&self) -> Result<()> {
        // Unless its data directory is a shared mount, the engine covers it with one.
        let script = format!(
            "mount --bind --make-shared {data} {data} && mkdir -p {volumes} && mount -o loop {image} {volumes}",
            data = self.folder().join("engine").display(),
            volumes = self.volumes_directory().display(),
            image = self.volume_disk_image().display(),
        );
        self.sh(&script)?.ok().map(drop)
    }

    /// Returns the engine's directory of volumes, as the host sees it.
    #[must_use]
    pub fn volumes_directory(&self) -> PathBuf {
        self.folder().join("engine/volumes")
    }

    /// Takes all free space of the disk of [`Host::create_volume_disk`].
    pub fn fill_volume_disk(&self) -> Result<()> {
        // File systems report more than they can allocate at once, so it is taken in ever smaller parts.
        let script = format!(
            "cd {} && mountpoint -q . && touch {FILLER} && for kib in 65536 4096 256 16; do \
                 while fallocate --offset $(stat -c %s {FILLER}) --length ${{kib}}KiB {FILLER} 2>/dev/null; do :; done; \
             done",
            self.volumes_directory().display()
        );
        self.sh(&script)?.ok().map(drop)
    }

    /// Returns the space that [`Host::fill_volume_disk`] took.
    pub fn free_volume_disk(&self) -> Result<()> {
        let script = format!(
            "cd {} && rm {FILLER} && sync --file-system .",
            self.volumes_directory().display()
        );
        self.sh(&script)?.ok().map(drop)
    }

    fn volume_disk_image(&self) -> PathBuf {
        self.folder().join("volumes.img")
    }
}
