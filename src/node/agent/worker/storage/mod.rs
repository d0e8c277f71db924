//! The scratch volumes of tasks, and the bind mounts of their subpaths.
//!
//! All mounts of a task are below one small `tmpfs`. Detaching that removes them together, so no
//! recursive deletion ever runs above a mounted volume. An engine that does not see the daemon's
//! mounts finds no source there and fails, instead of mounting an empty directory.

mod delete;
pub(crate) mod directory;

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use swarmr_runtime::confinement::{Confinement, SELINUX_LABEL};
use swarmr_spec::TaskId;
use swarmr_volume::TreeUsage;

use self::delete::delete_tree;
use super::memory::{set_owner, tasks_in};

/// The extension of a task's scratch directory while it is being deleted.
const REMOVED: &str = "removed";

/// The storage that the agent provides for this node's tasks.
#[derive(Debug)]
pub struct TaskStorage {
    scratch: PathBuf,
    mounts: PathBuf,
}

/// The settings of a scratch volume.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Scratch<'a> {
    pub(crate) name: &'a str,
    pub(crate) memory: bool,
    pub(crate) size_bytes: Option<u64>,
    pub(crate) group: Option<u32>,
    pub(crate) confinement: Confinement,
}

impl TaskStorage {
    /// Keeps scratch volumes in the directory `scratch`, and mount points in `mounts`. The latter
    /// must not survive a reboot, and nothing may delete it recursively, because users' volumes are
    /// mounted below it.
    pub fn new(scratch: PathBuf, mounts: PathBuf) -> Self {
        let entries = fs::read_dir(&scratch).into_iter().flatten().flatten();
        let paths = entries.map(|entry| entry.path());
        for path in paths.filter(|path| path.extension().is_some_and(|it| it == REMOVED)) {
            remove_in_background(path);
        }
        Self { scratch, mounts }
    }

    /// Returns the directory of a scratch volume, and creates it if it does not exist.
    pub(crate) fn scratch(&self, task: TaskId, volume: Scratch<'_>) -> io::Result<PathBuf> {
        let parent = if volume.memory {
            self.mount_points(task)?
        } else {
            self.scratch.join(task.to_string())
        };
        let outer = parent.join(format!("volume-{}", volume.name));
        create_directory(&outer)?;
        if volume.memory {
            let mut options = "mode=0700".to_owned();
            if let Some(bytes) = volume.size_bytes {
                options.push_str(&format!(",size={bytes}"));
            }
            if volume.confinement.selinux {
                options.push_str(&format!(",context=\"{SELINUX_LABEL}\""));
            }
            mount_tmpfs(&outer, &options)?;
        }
        let path = outer.join("data");
        if !path.exists() {
            // The rename makes sure that a crash leaves no volume with the wrong mode.
            let new = outer.join("new");
            create_directory(&new)?;
            let directory = File::open(&new)?;
            set_owner(&directory, 0, volume.group.unwrap_or(0), volume.confinement)?;
            let inherits_group = volume.group.map_or(0, |_| 0o2000);
            directory.set_permissions(Permissions::from_mode(0o777 | inherits_group))?;
            fs::rename(new, &path)?;
        }
        Ok(path)
    }

    /// Returns the directory of all scratch volumes that are on disk.
    pub(crate) fn directory(&self) -> &Path {
        &self.scratch
    }

    /// Measures a scratch volume on disk. Performs blocking I/O. If the content cannot be walked, the
    /// result covers the part that could.
    pub(crate) fn usage(&self, task: TaskId, volume: &str) -> TreeUsage {
        swarmr_volume::allocated(&self.data_on_disk(task, volume))
    }

    /// Creates a file that any user of a container can write, in a scratch volume that no container
    /// mounts as a whole.
    pub(crate) fn create_file(
        &self,
        task: TaskId,
        volume: Scratch<'_>,
        name: &str,
    ) -> io::Result<PathBuf> {
        let path = self.scratch(task, volume)?.join(name);
        let file = File::options().create(true).append(true).open(&path)?;
        set_owner(&file, 0, 0, volume.confinement)?;
        file.set_permissions(Permissions::from_mode(0o666))?;
        Ok(path)
    }

    /// Returns the last `bytes` of a file from [`Self::create_file`].
    pub(crate) fn read_tail(
        &self,
        task: TaskId,
        volume: &str,
        name: &str,
        bytes: u64,
    ) -> io::Result<Vec<u8>> {
        let mut file = File::open(self.data_on_disk(task, volume).join(name))?;
        file.seek(SeekFrom::Start(
            file.metadata()?.len().saturating_sub(bytes),
        ))?;
        let mut tail = Vec::new();
        file.take(bytes).read_to_end(&mut tail)?;
        Ok(tail)
    }

    fn data_on_disk(&self, task: TaskId, volume: &str) -> PathBuf {
        self.scratch.join(format!("{task}/volume-{volume}/data"))
    }

    /// Mounts the file or directory that `source` refers to, and returns the mount point. Replaces
    /// the task's earlier mount with the same `key`.
    pub(crate) fn bind(&self, task: TaskId, key: &str, source: &File) -> io::Result<PathBuf> {
        let target = self.mount_points(task)?.join(format!("subpath-{key}"));
        detach(&target)?;
        if source.metadata()?.is_dir() {
            fs::create_dir(&target)?
        } else {
            drop(File::create_new(&target)?)
        }
        // Mount the descriptor instead of the path, which a container could replace with a link.
        let source = format!("/proc/self/fd/{}", source.as_raw_fd());
        let none = None::<&str>;
        mount(Some(source.as_str()), &target, none, MsFlags::MS_BIND, none)?;
        Ok(target)
    }

    /// Removes a task's mounts and scratch volumes.
    pub(crate) fn release(&self, task: TaskId) -> io::Result<()> {
        detach(&self.mounts.join(task.to_string()))?;
        let scratch = self.scratch.join(task.to_string());
        if scratch.exists() {
            let removed = scratch.with_extension(REMOVED);
            fs::rename(&scratch, &removed)?;
            remove_in_background(removed);
        }
        Ok(())
    }

    /// Removes the storage of all tasks, for a node that leaves its cluster.
    pub fn release_all(&self) -> io::Result<()> {
        let results = self.tasks().into_iter().map(|task| self.release(task));
        results.fold(Ok(()), Result::and)
    }

    /// Returns the tasks that have storage here, possibly twice.
    pub(crate) fn tasks(&self) -> Vec<TaskId> {
        [tasks_in(&self.scratch), tasks_in(&self.mounts)].concat()
    }

    fn mount_points(&self, task: TaskId) -> io::Result<PathBuf> {
        let path = self.mounts.join(task.to_string());
        create_directory(&path)?;
        mount_tmpfs(&path, "mode=0700,size=64k")?;
        Ok(path)
    }
}

fn create_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Mounts a `tmpfs` on a directory, unless that is a mount point already.
fn mount_tmpfs(path: &Path, options: &str) -> io::Result<()> {
    if fs::metadata(path)?.dev() == fs::metadata(path.join(".."))?.dev() {
        let flags = MsFlags::MS_NODEV | MsFlags::MS_NOSUID;
        mount(Some("swarmr"), path, Some("tmpfs"), flags, Some(options))?;
    }
    Ok(())
}

/// Unmounts `path` with everything below it, and removes the mount point.
fn detach(path: &Path) -> io::Result<()> {
    if fs::symlink_metadata(path).is_err_and(|it| it.kind() == io::ErrorKind::NotFound) {
        return Ok(());
    }
    match umount2(path, MntFlags::MNT_DETACH) {
        // `EINVAL` means that it was not a mount point.
        Ok(()) | Err(Errno::EINVAL) if path.is_dir() => fs::remove_dir(path),
        Ok(()) | Err(Errno::EINVAL) => fs::remove_file(path),
        Err(error) => Err(error.into()),
    }
}

/// Deletes a directory without blocking the caller, because it may be large.
fn remove_in_background(path: PathBuf) {
    let removing = std::thread::Builder::new().spawn(move || {
        if let Err(error) = delete_tree(&path) {
            tracing::error!(path = %path.display(), %error, "cannot delete scratch volumes");
        }
    });
    if let Err(error) = removing {
        tracing::error!(%error, "cannot delete scratch volumes until the daemon restarts");
    }
}

#[cfg(test)]
mod tests {
    use nix::sys::statvfs::statvfs;

    use super::*;

    const TASK: TaskId = TaskId::from_bits(1);

    fn storage(folder: &Path) -> TaskStorage {
        TaskStorage::new(folder.join("scratch"), folder.join("mounts"))
    }

    #[test]
    fn scratch_volumes_are_writable_by_all_and_last_as_long_as_their_task() {
        let folder = tempfile::tempdir().unwrap();
        for memory in [false, true] {
            let volume = Scratch {
                name: "work",
                memory,
                size_bytes: memory.then_some(1 << 20),
                group: Some(5),
                confinement: Confinement {
                    root: (1000, 2000),
                    selinux: false,
                },
            };
            let path = storage(folder.path()).scratch(TASK, volume).unwrap();
            let found = fs::metadata(&path).unwrap();
            let seen = (found.uid(), found.gid(), found.mode() & 0o7777);
            assert_eq!(seen, (1000, 2005, 0o2777));
            let space = statvfs(&path).unwrap();
            assert_eq!(space.blocks() * space.fragment_size() == 1 << 20, memory);
            fs::write(path.join("file"), "kept").unwrap();
            let restarted = storage(folder.path());
            assert_eq!(restarted.scratch(TASK, volume).unwrap(), path);
            assert!(path.join("file").exists());
            assert_eq!(restarted.tasks(), [TASK]);
            restarted.release_all().unwrap();
            assert!(!path.exists() && restarted.tasks().is_empty());
        }
    }

    #[test]
    fn a_bound_descriptor_survives_a_swap_of_its_path_and_release_keeps_its_data() {
        let folder = tempfile::tempdir().unwrap();
        let part = folder.path().join("part");
        let moved = folder.path().join("moved");
        fs::create_dir(&part).unwrap();
        fs::write(part.join("file"), "data").unwrap();
        let source = swarmr_volume::open_sub_path(folder.path(), "part", false).unwrap();
        fs::rename(&part, &moved).unwrap();
        std::os::unix::fs::symlink(folder.path(), &part).unwrap();
        let storage = storage(folder.path());
        let file = swarmr_volume::open_sub_path(&moved, "file", false).unwrap();
        let target = storage.bind(TASK, "0", &file).unwrap();
        assert_eq!(fs::read(&target).unwrap(), b"data");
        storage.bind(TASK, "0", &source).unwrap();
        assert_eq!(fs::read(target.join("file")).unwrap(), b"data");
        storage.release(TASK).unwrap();
        assert!(!target.exists() && moved.join("file").exists());
    }
}
