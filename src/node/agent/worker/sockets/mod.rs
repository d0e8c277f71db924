//! Task sockets: the API sockets that are mounted into tasks in place of the engine's socket.
//!
//! Each task has its own socket, so that the daemon can identify the caller. The socket file is
//! named after the task, which lets a restarted daemon listen again before its agent or the engine
//! is running.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use swarmr_io::task_socket::{TaskConnection, task_socket_directory};
use swarmr_spec::TaskId;
use swarmr_spec::container::Mount;
use tokio::net::UnixListener;
use tokio::sync::{Semaphore, mpsc};
use tokio_util::task::AbortOnDropHandle;

/// Maximum number of open connections per task. Further connections wait to be accepted. It is
/// above the API server's limit, which closes idle connections and tells clients why it refuses.
const MAX_CONNECTIONS: usize = 1280;
/// Maximum number of accepted connections that wait for the API server.
const QUEUE: usize = 16;
/// Delay after a failed accept, which usually means that file descriptors ran out.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The temporary file name of a new socket, until its owner and mode are set.
const STAGING: &str = "new";

/// The sockets of this node's tasks.
#[derive(Debug)]
pub struct TaskSockets {
    directory: PathBuf,
    /// The daemon's own socket.
    own: PathBuf,
    engine: PathBuf,
    is_alongside_swarm: bool,
    connections: mpsc::Sender<TaskConnection>,
    open: Mutex<BTreeMap<TaskId, Listener>>,
}

#[derive(Debug)]
struct Listener {
    path: PathBuf,
    _accepting: AbortOnDropHandle<()>,
}

/// Why a task cannot have its socket.
#[derive(Debug, thiserror::Error)]
pub enum SocketError {
    #[error("cannot read the engine's socket {}: {error}", path.display())]
    NoEngine { path: PathBuf, error: io::Error },
    #[error(
        "cannot create the task's API socket {}: {error}; to mount the engine's own socket instead, add the mount option bare-engine",
        path.display()
    )]
    Listen { path: PathBuf, error: io::Error },
}

impl TaskSockets {
    /// Listens again on the task sockets that a previous daemon left. `own` and `engine` are the
    /// absolute paths of the daemon's and the engine's sockets. Must be called in a tokio runtime.
    pub fn start(
        own: &Path,
        engine: &Path,
        is_alongside_swarm: bool,
    ) -> (Self, mpsc::Receiver<TaskConnection>) {
        let (connections, receiver) = mpsc::channel(QUEUE);
        let sockets = Self {
            directory: task_socket_directory(own),
            own: own.to_owned(),
            engine: engine.to_owned(),
            is_alongside_swarm,
            connections,
            open: Mutex::default(),
        };
        let entries = fs::read_dir(&sockets.directory).into_iter().flatten();
        let paths: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
        for path in paths {
            sockets.reopen(&path);
        }
        (sockets, receiver)
    }

    /// The task that the socket at `path` belongs to, if that is the path of a task socket.
    pub fn task_at(&self, path: &Path) -> Option<TaskId> {
        let name = path.strip_prefix(&self.directory).ok()?.to_str()?;
        let task = name.rsplit_once('.')?.1.parse().ok();
        task.filter(|_| !name.contains('/'))
    }

    /// Listens on a socket that a previous daemon gave to a task, whether or not the socket file
    /// still exists.
    pub fn reopen(&self, path: &Path) {
        let name = path.file_name().and_then(|name| name.to_str());
        if let Some((task, name)) = self.task_at(path).zip(name)
            && let Err(error) = self.listen(task, name)
        {
            tracing::warn!(%task, %error, "cannot reopen a task's API socket");
        }
    }

    /// Redirects the mounts of the engine's socket to the task's own socket, and creates that
    /// socket if needed.
    pub(crate) fn redirect(
        &self,
        task: TaskId,
        name: &str,
        mounts: &mut [Mount],
    ) -> Result<(), SocketError> {
        for mount in mounts.iter_mut().filter(|it| self.is_for_engine(it)) {
            if self.is_alongside_swarm {
                tracing::warn!(
                    task = name,
                    source = mount.source,
                    "because of --alongside-swarm, the task's docker.sock connects directly to the engine and does not show swarmr's services"
                );
                continue;
            }
            mount.source = self.listen(task, name)?.to_string_lossy().into_owned();
        }
        Ok(())
    }

    /// Whether a mount of `source` is redirected, so that the path need not exist.
    pub(crate) fn provides(&self, source: &str) -> bool {
        let mount = Mount {
            kind: Some("bind".to_owned()),
            source: source.to_owned(),
            ..Mount::default()
        };
        !self.is_alongside_swarm && self.is_for_engine(&mount)
    }

    /// Closes and removes a task's socket, if it has one.
    pub(crate) fn release(&self, task: TaskId) {
        let mut open = self.open.lock();
        let Some(listener) = open.remove(&task) else {
            return;
        };
        if let Err(error) = fs::remove_file(&listener.path) {
            tracing::warn!(%task, %error, "cannot remove the task's API socket");
        }
        if open.is_empty() {
            // This fails and keeps the directory if it contains other files.
            drop(fs::remove_dir(&self.directory));
        }
    }

    /// Releases the sockets of all tasks, for a node that leaves its cluster.
    pub fn release_all(&self) {
        for task in self.tasks() {
            self.release(task);
        }
    }

    /// The tasks that have a socket.
    pub fn tasks(&self) -> Vec<TaskId> {
        self.open.lock().keys().copied().collect()
    }

    fn is_for_engine(&self, mount: &Mount) -> bool {
        let source = Path::new(&mount.source);
        // Resolve symbolic links only if the file name matches the engine socket's. Other sources
        // may be on a network file system that hangs.
        let is_engine = mount.binds_engine_socket()
            || (mount.is_bind()
                && source.file_name() == self.engine.file_name()
                && (source == self.engine || is_same_path(source, &self.engine)));
        // An administrator may have put swarmr's socket where the engine's usually is.
        is_engine && !mount.is_bare_engine() && !is_same_path(source, &self.own)
    }

    fn listen(&self, task: TaskId, name: &str) -> Result<PathBuf, SocketError> {
        let mut open = self.open.lock();
        if let Some(listener) = open.get(&task) {
            return Ok(listener.path.clone());
        }
        let path = self.directory.join(name);
        // Copy the owner and mode from the engine's socket. While the engine is down, copy them
        // from the task socket that a previous daemon left.
        let model = fs::metadata(&self.engine).or_else(|error| {
            fs::metadata(&path).map_err(|_| SocketError::NoEngine {
                path: self.engine.clone(),
                error,
            })
        })?;
        let listener = match self.bind(&path, &model) {
            Ok(listener) => listener,
            Err(error) => return Err(SocketError::Listen { path, error }),
        };
        let accepting = tokio::spawn(accept(listener, name.into(), self.connections.clone()));
        let listener = Listener {
            path: path.clone(),
            _accepting: AbortOnDropHandle::new(accepting),
        };
        open.insert(task, listener);
        Ok(path)
    }

    /// Replaces `path` with a listening socket that has the owner, group and mode of `model`.
    fn bind(&self, path: &Path, model: &Metadata) -> io::Result<UnixListener> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&self.directory)?;
        // Under userns-remap, an unprivileged user resolves the source of a mount, so this
        // directory must be searchable by all. But if a parent directory restricts access to the
        // engine's socket, copying the socket's mode would not protect the task sockets, so this
        // directory is closed too.
        let mode = if is_reachable_by_all(&self.engine) {
            0o711
        } else {
            0o700
        };
        fs::set_permissions(&self.directory, Permissions::from_mode(mode))?;
        let staging = self.directory.join(STAGING);
        match fs::remove_file(&staging) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        // A socket address holds only 107 bytes, and a task's name alone can be longer.
        let directory = File::open(&self.directory)?;
        let listener =
            UnixListener::bind(format!("/proc/self/fd/{}/{STAGING}", directory.as_raw_fd()))?;
        chown(&staging, Some(model.uid()), Some(model.gid()))?;
        fs::set_permissions(&staging, model.permissions())?;
        fs::rename(&staging, path)?;
        Ok(listener)
    }
}

fn is_same_path(one: &Path, other: &Path) -> bool {
    matches!((one.canonicalize(), other.canonicalize()), (Ok(one), Ok(other)) if one == other)
}

/// Whether every user may search the directories that lead to `path`.
fn is_reachable_by_all(path: &Path) -> bool {
    let path = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let mut directories = path.ancestors().skip(1);
    directories.all(|it| fs::metadata(it).is_ok_and(|found| found.mode() & 0o001 != 0))
}

async fn accept(listener: UnixListener, task: Arc<str>, server: mpsc::Sender<TaskConnection>) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    while let Ok(permit) = permits.clone().acquire_owned().await {
        match listener.accept().await {
            Ok((stream, _)) => {
                let connection = TaskConnection {
                    task: task.clone(),
                    stream,
                    permit,
                };
                if server.send(connection).await.is_err() {
                    return;
                }
            }
            Err(error) => {
                tracing::warn!(%task, %error, "cannot accept a connection on a task's socket");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

#[cfg(test)]
mod tests;
