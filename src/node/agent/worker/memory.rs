//! In-memory storage for the secret and config files of containers.
//!
//! The files are kept in a dedicated `ramfs`, whose pages are never written to disk or swap, and
//! each is bind-mounted read-only into its container. Like the containers, the mount survives
//! restarts of the daemon and the engine. It exists only while some task has files.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::statfs::{FsType, TMPFS_MAGIC, statfs};
use parking_lot::Mutex;
use rustix::fs::{XattrFlags, fsetxattr};
use swarmr_runtime::confinement::{Confinement, SELINUX_LABEL};
use swarmr_spec::TaskId;
use swarmr_spec::container::Mount;
use swarmr_spec::file::FileId;
use swarmr_spec::secret::SecretPayload;
use swarmr_state::assignment::AssignedFile;

use crate::task::files::{ContainerFile, FILES_BYTES_MAX};

/// From the kernel's `magic.h`.
const RAMFS_MAGIC: FsType = FsType(0x8584_58f6);
/// The subfolder with the unexpanded content of a task's secrets and configs.
const PAYLOADS: &str = "payloads";

/// The files of this node's tasks.
#[derive(Debug)]
pub(crate) struct Memory {
    /// `None` with the fake engine, whose containers read no files.
    root: Option<PathBuf>,
    /// Held while files are added or removed, so that the `ramfs` is not unmounted under new files.
    /// `None` until the files that an earlier daemon left have been measured.
    changing: Mutex<Option<Usage>>,
}

/// The bytes that each entry in a task's folder takes.
type Usage = BTreeMap<TaskId, BTreeMap<String, usize>>;

/// A file or directory in a task's folder, with the sizes of the files that it is about to hold.
pub(crate) struct Entry<'a> {
    task: TaskId,
    /// Empty for the whole folder.
    name: &'a str,
    bytes: usize,
}

impl<'a> Entry<'a> {
    pub(crate) fn new(task: TaskId, name: &'a str, files: &[ContainerFile]) -> Self {
        let bytes = files
            .iter()
            .map(|file| in_pages(file.data.expose().len()))
            .sum();
        Self { task, name, bytes }
    }
}

impl Memory {
    pub(crate) const fn new(root: Option<PathBuf>) -> Self {
        Self {
            root,
            changing: Mutex::new(None),
        }
    }

    /// Writes a task's files, replacing any earlier ones, and returns the mounts for its container.
    pub(crate) fn put(
        &self,
        task: TaskId,
        files: &[ContainerFile],
        confinement: Confinement,
    ) -> io::Result<Vec<Mount>> {
        self.put_in(task, "", files, confinement)
    }

    /// Like [`Self::put`], for the container at `position` in a pod.
    pub(crate) fn put_member(
        &self,
        task: TaskId,
        position: usize,
        files: &[ContainerFile],
        confinement: Confinement,
    ) -> io::Result<Vec<Mount>> {
        self.put_in(task, &format!("container-{position}"), files, confinement)
    }

    fn put_in(
        &self,
        task: TaskId,
        subfolder: &str,
        files: &[ContainerFile],
        confinement: Confinement,
    ) -> io::Result<Vec<Mount>> {
        if files.is_empty() {
            return Ok(Vec::new());
        }
        let mounts = self.change(&Entry::new(task, subfolder, files), confinement, |folder| {
            let folder = folder.join(subfolder);
            remove(&folder)?;
            DirBuilder::new().mode(0o700).create(&folder)?;
            let mounts = files.iter().enumerate().map(|(position, file)| {
                let source = folder.join(position.to_string());
                write(&source, file, confinement)?;
                Ok(bind_mount(&source, &file.path, true))
            });
            mounts.collect()
        });
        mounts.map(Option::unwrap_or_default)
    }

    /// Keeps the payloads of exactly these files, for [`Self::payload`].
    pub(crate) fn retain_payloads(
        &self,
        task: TaskId,
        files: &[AssignedFile],
        confinement: Confinement,
    ) -> io::Result<()> {
        let sizes = files.iter().filter_map(|file| file.data.as_ref());
        let entry = Entry {
            task,
            name: PAYLOADS,
            bytes: sizes.map(|data| in_pages(data.expose().len())).sum(),
        };
        let kept = self.change(&entry, confinement, |folder| {
            let folder = folder.join(PAYLOADS);
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(&folder)?;
            let path = |file: &AssignedFile| folder.join(file.id.to_string());
            for entry in fs::read_dir(&folder)? {
                let found = entry?.path();
                if !files.iter().any(|file| path(file) == found) {
                    remove(&found)?;
                }
            }
            // The payload of an ID never changes.
            for file in files.iter().filter(|file| !path(file).exists()) {
                if let Some(data) = &file.data {
                    fs::write(folder.join("new"), data.expose())?;
                    fs::rename(folder.join("new"), path(file))?;
                }
            }
            Ok(())
        });
        kept.map(drop)
    }

    pub(crate) fn payload(&self, task: TaskId, file: FileId) -> Option<SecretPayload> {
        let path = self.find(task, PAYLOADS)?.join(file.to_string());
        fs::read(path).ok().map(SecretPayload::new)
    }

    /// Returns the path of an entry in a task's folder, if it exists.
    pub(crate) fn find(&self, task: TaskId, name: &str) -> Option<PathBuf> {
        let path = self.root.as_ref()?.join(task.to_string()).join(name);
        path.exists().then_some(path)
    }

    /// Calls `change` with a task's folder, which is created if needed. Returns `None` with the fake
    /// engine. Fails if `entry` would grow beyond what is left of [`FILES_BYTES_MAX`].
    pub(crate) fn change<T>(
        &self,
        entry: &Entry<'_>,
        confinement: Confinement,
        change: impl FnOnce(&Path) -> io::Result<T>,
    ) -> io::Result<Option<T>> {
        let Some(root) = &self.root else {
            return Ok(None);
        };
        let mut usage = self.changing.lock();
        reserve(usage.get_or_insert_with(|| measure(root)), entry)?;
        ensure(root, confinement)?;
        let folder = root.join(entry.task.to_string());
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&folder)?;
        change(&folder).map(Some)
    }

    /// Removes a task's files. A process that still runs keeps the files that it has open.
    pub(crate) fn release(&self, task: TaskId) {
        let Some(root) = &self.root else { return };
        let folder = root.join(task.to_string());
        if !folder.exists() {
            return;
        }
        let mut usage = self.changing.lock();
        if let Some(usage) = &mut *usage {
            usage.remove(&task);
        }
        let released = remove(&folder).and_then(|()| match fs::read_dir(root)?.next() {
            None => unmount_and_remove(root),
            Some(_) => Ok(()),
        });
        if let Err(error) = released {
            tracing::error!(%task, %error, "cannot remove the task's secrets and configs from memory");
        }
    }

    /// Returns the tasks that have files here.
    pub(crate) fn tasks(&self) -> Vec<TaskId> {
        self.root.as_deref().map(tasks_in).unwrap_or_default()
    }
}

/// Records the new size of an entry, if it fits.
fn reserve(usage: &mut Usage, entry: &Entry<'_>) -> io::Result<()> {
    let is_replaced = |name: &str| entry.name.is_empty() || name == entry.name;
    let own = usage.get(&entry.task).into_iter().flatten();
    let replaced: usize = own
        .filter(|(name, _)| is_replaced(name))
        .map(|(_, bytes)| bytes)
        .sum();
    let others = usage.values().flat_map(BTreeMap::values).sum::<usize>() - replaced;
    if entry.bytes > replaced && others + entry.bytes > FILES_BYTES_MAX {
        return Err(io::Error::other(format!(
            "a node holds at most {} MiB of them, and this one has {} KiB left for {} KiB; mount fewer \
             or smaller files, or run fewer such tasks on it",
            FILES_BYTES_MAX >> 20,
            FILES_BYTES_MAX.saturating_sub(others) >> 10,
            entry.bytes >> 10
        )));
    }
    let own = usage.entry(entry.task).or_default();
    own.retain(|name, _| !is_replaced(name));
    own.insert(entry.name.to_owned(), entry.bytes);
    Ok(())
}

fn measure(root: &Path) -> Usage {
    let entries = |task: TaskId| {
        let entries = fs::read_dir(root.join(task.to_string()))
            .into_iter()
            .flatten()
            .flatten();
        entries
            .map(|it| {
                (
                    it.file_name().to_string_lossy().into_owned(),
                    size_of_tree(&it.path()),
                )
            })
            .collect()
    };
    tasks_in(root)
        .into_iter()
        .map(|task| (task, entries(task)))
        .collect()
}

fn size_of_tree(path: &Path) -> usize {
    match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => {
            let entries = fs::read_dir(path).into_iter().flatten().flatten();
            entries.map(|entry| size_of_tree(&entry.path())).sum()
        }
        Ok(found) if found.is_file() => in_pages(usize::try_from(found.len()).unwrap_or_default()),
        _ => 0,
    }
}

/// Returns the memory that a file takes. An empty one still has an inode.
fn in_pages(bytes: usize) -> usize {
    bytes.max(1).next_multiple_of(4096)
}

/// Returns the tasks after which the entries of a directory are named.
pub(super) fn tasks_in(directory: &Path) -> Vec<TaskId> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .collect()
}

pub(super) fn bind_mount(source: &Path, target: &str, read_only: bool) -> Mount {
    Mount {
        kind: Some("bind".to_owned()),
        source: source.to_string_lossy().into_owned(),
        target: target.to_owned(),
        read_only,
        ..Mount::default()
    }
}

/// Removes the files of all tasks, for a node that leaves its cluster.
pub fn clear_memory(root: &Path) -> io::Result<()> {
    match fs::read_dir(root) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
        Ok(entries) => {
            for entry in entries {
                remove(&entry?.path())?;
            }
        }
    }
    unmount_and_remove(root)
}

/// Mounts a `ramfs` at `root`, unless `root` is already on a memory file system.
fn ensure(root: &Path, confinement: Confinement) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(root)?;
    let kind = statfs(root)?.filesystem_type();
    if kind == RAMFS_MAGIC || kind == TMPFS_MAGIC {
        return Ok(());
    }
    let flags = MsFlags::MS_NODEV | MsFlags::MS_NOSUID;
    mount(
        Some("swarmr"),
        root,
        Some("ramfs"),
        flags,
        Some(confinement.mount_options().as_str()),
    )?;
    Ok(())
}

fn unmount_and_remove(root: &Path) -> io::Result<()> {
    match umount2(root, MntFlags::MNT_DETACH) {
        // `EINVAL` means that the directory was not a mount point.
        Ok(()) | Err(Errno::EINVAL) => fs::remove_dir(root),
        Err(error) => Err(error.into()),
    }
}

/// Removes a directory, a file or a link, if it exists.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => fs::remove_file(path),
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

pub(super) fn write(path: &Path, file: &ContainerFile, confinement: Confinement) -> io::Result<()> {
    let mut written = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    written.write_all(file.data.expose())?;
    set_owner(&written, file.uid, file.gid, confinement)?;
    // Set the mode after the owner, because `chown` clears the setuid and setgid bits.
    written.set_permissions(Permissions::from_mode(file.mode))
}

/// Gives a file to a user and a group of a container, and lets containers access it under SELinux.
pub(super) fn set_owner(
    file: &File,
    uid: u32,
    gid: u32,
    confinement: Confinement,
) -> io::Result<()> {
    let owner = confinement.owner(uid, gid);
    let (uid, gid) = owner
        .ok_or_else(|| io::Error::other("the file's owner is outside the engine's range of ids"))?;
    fchown(file, Some(uid), Some(gid))?;
    // Set the SELinux label per file, in case the state directory is on a `tmpfs`. A `ramfs`
    // rejects this call, and takes the label from its mount options.
    if confinement.selinux {
        match fsetxattr(
            file,
            "security.selinux",
            SELINUX_LABEL.as_bytes(),
            XattrFlags::empty(),
        ) {
            Ok(()) | Err(rustix::io::Errno::NOTSUP) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn copies_count_against_the_limit_also_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().join("memory");
        let data = SecretPayload::new(vec![0; 1 << 20]);
        let put = |memory: &Memory, task, copies| {
            let files = (0..copies).map(|number| ContainerFile {
                path: format!("/{number}"),
                uid: 0,
                gid: 0,
                mode: 0o444,
                data: data.clone(),
            });
            memory.put(
                TaskId::from_bits(task),
                &Vec::from_iter(files),
                Confinement::default(),
            )
        };
        put(&Memory::new(Some(root.clone())), 1, 100).unwrap();
        let memory = Memory::new(Some(root.clone()));
        let error = put(&memory, 2, 29).unwrap_err().to_string();
        assert!(error.contains("at most 128 MiB"), "{error}");
        put(&memory, 1, 120).unwrap();
        memory.release(TaskId::from_bits(1));
        put(&memory, 2, 29).unwrap();
        clear_memory(&root).unwrap();
    }

    #[test]
    fn files_stay_in_memory_while_their_tasks_need_them() {
        assert!(
            nix::unistd::Uid::effective().is_root(),
            "this test mounts a file system; run it as root"
        );
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().join("memory");
        let memory = Memory::new(Some(root.clone()));
        let file = |text: &'static str| ContainerFile {
            path: "/run/secrets/db".to_owned(),
            uid: 7,
            gid: 8,
            mode: 0o440,
            data: SecretPayload::new(text),
        };
        let plain = Confinement::default();
        let tasks = [1, 2].map(TaskId::from_bits);
        memory
            .put(tasks[0], &[file("old"), file("older")], plain)
            .unwrap();
        let mounts = memory.put(tasks[0], &[file("new")], plain).unwrap();
        memory.put(tasks[1], &[file("other")], plain).unwrap();
        assert_eq!(statfs(&root).unwrap().filesystem_type(), RAMFS_MAGIC);
        let [mount] = mounts.as_slice() else {
            panic!("{mounts:?}")
        };
        assert!(mount.read_only && mount.target == "/run/secrets/db");
        assert_eq!(fs::read(&mount.source).unwrap(), b"new");
        let found = fs::metadata(&mount.source).unwrap();
        assert_eq!(
            (found.uid(), found.gid(), found.mode() & 0o7777),
            (7, 8, 0o440)
        );
        // A restarted agent finds the files.
        let memory = Memory::new(Some(root.clone()));
        let mut known = memory.tasks();
        known.sort();
        assert_eq!(known, tasks);
        memory.release(tasks[0]);
        assert_eq!(memory.tasks(), [tasks[1]]);
        memory.release(tasks[1]);
        assert!(!root.exists());
        let remapped = Confinement {
            root: (1000, 2000),
            ..plain
        };
        let mounts = memory.put(tasks[0], &[file("new")], remapped).unwrap();
        let found = fs::metadata(&mounts[0].source).unwrap();
        assert_eq!((found.uid(), found.gid()), (1007, 2008));
        clear_memory(&root).unwrap();
        clear_memory(&root).unwrap();
        assert!(!root.exists());
    }
}
