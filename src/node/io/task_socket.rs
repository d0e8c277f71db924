//! Connections on the per-task API sockets, which are mounted into containers in place of the
//! engine's socket.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::net::UnixStream;
use tokio::sync::OwnedSemaphorePermit;

/// A connection that was accepted on a task's socket.
#[derive(Debug)]
pub struct TaskConnection {
    /// The task's name, such as `web.1.ID`.
    pub task: Arc<str>,
    pub stream: UnixStream,
    /// Counts against the task's connection limit until the connection is closed.
    pub permit: OwnedSemaphorePermit,
}

/// Returns the directory that holds the task sockets, given the path of the daemon's API socket.
pub fn task_socket_directory(socket: &Path) -> PathBuf {
    socket.with_added_extension("tasks")
}

/// Returns the directory of the tasks' mount points. Users' volumes are mounted below it, so it must
/// never be deleted recursively.
pub fn task_mount_directory(socket: &Path) -> PathBuf {
    socket.with_added_extension("mounts")
}
