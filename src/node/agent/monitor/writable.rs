//! Reports a disk that has turned read-only, fails or hangs, and a full one that tasks mount from the host.

use std::collections::BTreeSet;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use nix::libc::{EBADMSG, EIO, ENODATA, EREMOTEIO, EROFS, EUCLEAN, O_DIRECT, O_TMPFILE};
use nix::sys::statvfs::{FsFlags, statvfs};
use swarmr_net::tick;
use swarmr_state::assignment::Assignment;
use swarmr_state::objects::node::NodeDescription;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::node::activity::record_attempt;

const ACTIVITY: &str = "writing to its disk";
const CHECK_INTERVAL: Duration = Duration::from_secs(16);
const DEADLINE: Duration = Duration::from_secs(20);
/// Tasks mount these to read them, often without saying so.
const SYSTEM_DIRECTORIES: [&str; 7] = ["/boot", "/dev", "/etc", "/lib", "/proc", "/sys", "/usr"];
/// File systems refuse writes before their last blocks are used.
const FULL_BYTES: u64 = 256 << 10;

/// Direct I/O needs an aligned buffer.
#[repr(C, align(4096))]
struct Block([u8; 4096]);

pub(super) async fn run(
    directories: watch::Receiver<Vec<PathBuf>>,
    assignment: &watch::Receiver<Option<Arc<Assignment>>>,
    description: &watch::Sender<NodeDescription>,
) {
    let mut reported = None;
    loop {
        tick::sleep(CHECK_INTERVAL).await;
        let directories = directories.borrow().clone();
        let mut error = None;
        let mounted = assignment
            .borrow()
            .as_deref()
            .map(mounted_paths)
            .unwrap_or_default();
        let own = directories.into_iter().map(|path| (path, true));
        for (directory, is_own) in own.chain(mounted.into_iter().map(|path| (path, false))) {
            let check = if is_own { write_error } else { mount_error };
            let hung = format!("{}: no answer for {DEADLINE:?}", directory.display());
            let mut probe = spawn_blocking(move || check(&directory));
            let result = match timeout(DEADLINE, &mut probe).await {
                Ok(result) => result,
                Err(_) => {
                    record_attempt(description, ACTIVITY, Some(&hung));
                    // Another probe would only block another thread.
                    probe.await
                }
            };
            error = error.or(result.ok().flatten());
        }
        if error != reported {
            // Only the first error is kept otherwise, and its disk may have been repaired.
            record_attempt(description, ACTIVITY, None);
        }
        record_attempt(description, ACTIVITY, error.as_deref());
        reported = error;
    }
}

/// Returns the paths of the host that tasks may write to.
fn mounted_paths(assignment: &Assignment) -> BTreeSet<PathBuf> {
    assignment
        .specs
        .iter()
        .flat_map(|assigned| assigned.spec.mounts())
        .filter(|mount| !mount.read_only)
        .filter_map(|mount| {
            if mount.is_bind() {
                Some(mount.source.clone())
            } else {
                mount.volume_host_path()
            }
        })
        .map(PathBuf::from)
        .filter(|path| {
            path.parent().is_some()
                && !SYSTEM_DIRECTORIES
                    .iter()
                    .any(|system| path.starts_with(system))
        })
        .collect()
}

/// Writes nothing, because programs watch their directories. Performs blocking I/O.
fn mount_error(path: &Path) -> Option<String> {
    let disk = match statvfs(path) {
        Ok(disk) => disk,
        Err(errno) => return disk_fault(path, &io::Error::from(errno)),
    };
    let problem = if disk.flags().contains(FsFlags::ST_RDONLY) {
        "is read-only"
    } else if disk.blocks() > 0
        && disk.blocks_available().saturating_mul(disk.fragment_size()) < FULL_BYTES
    {
        "is full"
    } else if disk.files() > 0 && disk.files_available() == 0 {
        "has no free inodes"
    } else {
        return None;
    };
    Some(format!(
        "{} {problem}, and a task mounts it for writing",
        path.display()
    ))
}

/// Writes a file without a name. The mount's flags would not do, because a file system that has shut
/// down after an error can still be listed as writable. Performs blocking I/O.
fn write_error(directory: &Path) -> Option<String> {
    let create = |flags: i32| {
        OpenOptions::new()
            .read(true)
            .write(true)
            .custom_flags(O_TMPFILE | flags)
            .open(directory)
    };
    // The page cache hides a failing device, and a flush would wait for the writes of all tasks.
    // Some file systems have no direct I/O.
    let created = create(O_DIRECT).or_else(|_| create(0));
    let error = created.and_then(|file| write_and_read(&file)).err()?;
    disk_fault(directory, &error)
}

fn write_and_read(file: &File) -> io::Result<()> {
    // Zeros might be stored as a hole.
    let mut block = Block([1; 4096]);
    file.write_all_at(&block.0, 0)?;
    file.read_exact_at(&mut block.0, 0)
}

/// A full disk has its own report, and the engine's directory may be out of the daemon's reach.
fn disk_fault(path: &Path, error: &io::Error) -> Option<String> {
    matches!(
        error.raw_os_error(),
        Some(EROFS | EIO | EUCLEAN | EBADMSG | ENODATA | EREMOTEIO)
    )
    .then(|| format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use nix::libc::{EINVAL, ENOSPC};

    use super::*;

    #[test]
    fn a_sound_disk_passes_and_keeps_no_file() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(write_error(directory.path()), None);
        assert_eq!(directory.path().read_dir().unwrap().count(), 0);
    }

    #[test]
    fn only_errors_of_the_device_are_faults() {
        for (code, is_fault) in [
            (EIO, true),
            (ENODATA, true),
            (ENOSPC, false),
            (EINVAL, false),
        ] {
            let fault = disk_fault(Path::new("/data"), &io::Error::from_raw_os_error(code));
            assert_eq!(fault.is_some(), is_fault, "{code}");
        }
    }
}
