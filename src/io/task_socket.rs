//! Connections from the sockets that tasks get in place of the engine's.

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
    /// Counts against the task's limit until the connection is closed.
    pub permit: OwnedSemaphorePermit,
}

/// The directory of the task sockets of the daemon that listens on `socket`.
pub fn task_socket_directory(socket: &Path) -> PathBuf {
    socket.with_added_extension("tasks")
}
