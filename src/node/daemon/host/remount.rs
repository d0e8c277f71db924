//! Repairs the sockets that running containers have mounted, after a restart of the daemon.
//!
//! A bind mount refers to an inode, and a new daemon cannot listen on the inode of an old socket. It
//! therefore replaces the mount inside each container's mount namespace.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use rustix::fs::CWD;
use rustix::mount::{MoveMountFlags, OpenTreeFlags, move_mount, open_tree};
use serde::Deserialize;
use serde_json::Value;
use swarmr_agent::TaskSockets;
use swarmr_client::{Client, ClientError, target};
use swarmr_runtime::LABEL_TASK;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

/// Retry delay while the engine is unavailable.
const RETRY: Duration = Duration::from_secs(1);
/// Delay before the second pass, which finds the containers that were starting during the first.
const SETTLE: Duration = Duration::from_secs(10);
/// Deadline for replacing one mount. Resolving its paths can hang on a network file system.
const MOUNT_DEADLINE: Duration = Duration::from_secs(5);

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Container {
    id: String,
    #[serde(default)]
    labels: Value,
    mounts: Option<Vec<MountPoint>>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct MountPoint {
    #[serde(rename = "Type")]
    kind: String,
    source: PathBuf,
    destination: PathBuf,
    #[serde(rename = "RW")]
    is_writable: bool,
}

/// Remounts the current socket in every container that mounts the daemon's API socket (`own_socket`) or a
/// task socket.
pub(crate) async fn run(engine: PathBuf, own_socket: PathBuf, sockets: Arc<TaskSockets>) {
    let engine = Client::new(&engine, "remount");
    for delay in [Duration::ZERO, SETTLE] {
        sleep(delay).await;
        while let Err(error) = repair_all(&engine, &own_socket, &sockets).await {
            tracing::debug!(%error, "cannot repair mounted sockets yet; retrying");
            sleep(RETRY).await;
        }
    }
}

async fn repair_all(
    engine: &Client,
    own_socket: &Path,
    sockets: &TaskSockets,
) -> Result<(), ClientError> {
    let containers: Vec<Container> = engine.get(&target(&["containers", "json"], &[])).await?;
    for container in containers {
        let mounts = container.mounts.iter().flatten();
        for mount in mounts.filter(|mount| mount.kind == "bind") {
            let socket = match sockets.task_at(&mount.source) {
                Some(task) => {
                    // Reopen the task's socket, because its directory may have been deleted while
                    // the daemon was down.
                    if container.labels[LABEL_TASK] == task.to_string().as_str() {
                        sockets.reopen(&mount.source);
                    }
                    mount.source.as_path()
                }
                None if may_be_alias(&mount.source, own_socket) => own_socket,
                None => continue,
            };
            // If the container was removed meanwhile, this request fails, and the retry no longer
            // lists the container.
            let path = target(&["containers", &container.id, "json"], &[]);
            let details: Value = engine.get(&path).await?;
            let Some(pid) = details["State"]["Pid"].as_u64().filter(|pid| *pid > 0) else {
                continue;
            };
            let name = details["Name"].as_str().unwrap_or(&container.id);
            let name = name.trim_start_matches('/');
            let destination = mount.destination.display();
            match on_own_thread(pid, socket.to_owned(), mount.clone()).await {
                Ok(true) => tracing::info!(container = name, %destination, "remounted a socket"),
                Ok(false) => {}
                Err(error) => tracing::warn!(
                    container = name,
                    %destination,
                    %error,
                    "cannot remount the API socket of a container: restart the container, or run \
                     \"swarmr service update --force\" for its service"
                ),
            }
        }
    }
    Ok(())
}

/// Returns whether `source` may be a link to the daemon's socket, judging by its file name alone.
fn may_be_alias(source: &Path, own_socket: &Path) -> bool {
    source.file_name() == own_socket.file_name()
        || source.extension().is_some_and(|it| it == "sock")
}

/// Runs [`replace`] on a dedicated thread. The thread cannot be reused, because it stays in the
/// container's mount namespace.
async fn on_own_thread(pid: u64, socket: PathBuf, mount: MountPoint) -> io::Result<bool> {
    let (sender, result) = oneshot::channel();
    std::thread::Builder::new()
        .name("remount".to_owned())
        .spawn(move || sender.send(replace(pid, &socket, &mount)))?;
    timeout(MOUNT_DEADLINE, result)
        .await?
        .map_err(io::Error::other)?
}

/// Replaces the stale socket mount with `socket` in the mount namespace of `pid`. Returns false if
/// the mount refers to another file or is already up to date.
fn replace(pid: u64, socket: &Path, stale: &MountPoint) -> io::Result<bool> {
    let identity = |found: &fs::Metadata| (found.dev(), found.ino());
    let Ok(source) = fs::metadata(&stale.source) else {
        return Ok(false);
    };
    if identity(&source) != identity(&fs::metadata(socket)?) {
        return Ok(false);
    }
    let namespace = File::open(format!("/proc/{pid}/ns/mnt"))?;
    if identity(&namespace.metadata()?) == identity(&fs::metadata("/proc/self/ns/mnt")?) {
        return Err(io::Error::other(
            "its process has no mount namespace of its own",
        ));
    }
    // Only a detached mount can cross into another namespace. This needs Linux 5.2.
    let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
    let detached = open_tree(CWD, socket, flags);
    unshare(CloneFlags::CLONE_FS)?;
    setns(&namespace, CloneFlags::CLONE_NEWNS)?;

    // After `setns`, symbolic links resolve inside the container.
    let destination = &stale.destination.canonicalize()?;
    let mounted = fs::metadata(destination)?;
    if identity(&mounted) == identity(&source) {
        return Ok(false);
    }
    if !mounted.file_type().is_socket() {
        return Err(io::Error::other("the mount point is not a socket"));
    }
    let detached = detached?;
    // The kernel refuses to mount on top of a deleted file.
    umount2(destination, MntFlags::MNT_DETACH)?;
    let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH;
    move_mount(&detached, "", CWD, destination, flags)?;
    let change = |flags| mount(None::<&str>, destination, None::<&str>, flags, None::<&str>);
    change(MsFlags::MS_PRIVATE)?;
    if !stale.is_writable {
        change(MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY)?;
    }
    Ok(true)
}
