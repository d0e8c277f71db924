use std::os::unix::fs::{FileTypeExt as _, symlink};
use std::os::unix::net::UnixStream;

use swarmr_spec::parse;
use tempfile::TempDir;

use super::*;

const TASK: TaskId = TaskId::from_bits(7);

/// A directory with files in place of the engine's socket and the daemon's.
struct Node(TempDir);

impl Node {
    fn new() -> Self {
        let node = Self(tempfile::tempdir().unwrap());
        fs::write(node.own(), "").unwrap();
        fs::write(node.engine(), "").unwrap();
        node
    }

    fn own(&self) -> PathBuf {
        self.0.path().join("swarmr.sock")
    }

    fn engine(&self) -> PathBuf {
        self.0.path().join("engine.sock")
    }

    fn start(&self) -> (TaskSockets, mpsc::Receiver<TaskConnection>) {
        TaskSockets::start(&self.own(), &self.engine(), false)
    }
}

/// The source that the engine is given for a bind mount of `source`, which may be followed by options.
fn redirected(sockets: &TaskSockets, service: &str, source: &str) -> Result<PathBuf, SocketError> {
    let mut mounts = [parse::mount(&format!("type=bind,dst=/x,src={source}")).unwrap()];
    sockets.redirect(TASK, &format!("{service}.1.{TASK}"), &mut mounts)?;
    Ok(PathBuf::from(&mounts[0].source))
}

/// Connects as a container does, whose path is short whatever the source is.
fn connect(node: &Node, socket: &Path) -> io::Result<UnixStream> {
    let link = node.0.path().join("link");
    symlink(socket, &link)?;
    let connected = UnixStream::connect(&link);
    fs::remove_file(link)?;
    connected
}

#[tokio::test]
async fn only_mounts_of_the_engines_socket_are_redirected() {
    let node = Node::new();
    let (sockets, _connections) = node.start();
    let root = node.0.path().display();
    symlink(".", node.0.path().join("alias")).unwrap();
    for source in [
        "/var/run/docker.sock".to_owned(),
        "/run/docker.sock,readonly".to_owned(),
        format!("{root}/engine.sock"),
        format!("{root}/alias/engine.sock"),
    ] {
        let path = redirected(&sockets, "web", &source).unwrap();
        assert_eq!(sockets.task_at(&path), Some(TASK), "{source}");
    }
    for source in [
        "/var/run/docker.sock,bare-engine".to_owned(),
        "/var/run".to_owned(),
        "/srv/engine.sock".to_owned(),
        format!("{root}/swarmr.sock"),
    ] {
        let path = redirected(&sockets, "web", &source).unwrap();
        assert_eq!(path.to_str(), source.split(',').next());
    }
    assert!(sockets.provides("/run/docker.sock"));
    assert!(!sockets.provides("/srv/data"));
}

#[tokio::test]
async fn nothing_is_redirected_alongside_swarm() {
    let node = Node::new();
    let (sockets, _connections) = TaskSockets::start(&node.own(), &node.engine(), true);
    let path = redirected(&sockets, "web", "/var/run/docker.sock").unwrap();
    assert_eq!(path, Path::new("/var/run/docker.sock"));
    assert!(sockets.tasks().is_empty() && !sockets.provides("/run/docker.sock"));
}

#[tokio::test]
async fn a_socket_with_a_long_name_is_as_accessible_as_the_engines_and_names_its_caller() {
    let node = Node::new();
    chown(node.engine(), Some(12), Some(34)).unwrap();
    fs::set_permissions(node.engine(), Permissions::from_mode(0o664)).unwrap();
    fs::set_permissions(node.0.path(), Permissions::from_mode(0o700)).unwrap();
    let (sockets, mut connections) = node.start();
    let service = "s".repeat(63);
    let path = redirected(&sockets, &service, "/run/docker.sock").unwrap();
    assert!(path.as_os_str().len() > 108);
    let found = fs::metadata(&path).unwrap();
    assert!(found.file_type().is_socket());
    assert_eq!(
        (found.uid(), found.gid(), found.mode() & 0o777),
        (12, 34, 0o664)
    );
    let directory = fs::metadata(&sockets.directory).unwrap();
    assert_eq!(directory.mode() & 0o777, 0o700, "like the engine's");

    let _stream = connect(&node, &path).unwrap();
    let caller = connections.recv().await.unwrap().task;
    assert_eq!(*caller, format!("{service}.1.{TASK}"));

    sockets.release(TASK);
    assert!(!sockets.directory.exists());
}

#[tokio::test]
async fn the_next_daemon_listens_again_even_while_the_engine_is_down() {
    let node = Node::new();
    fs::set_permissions(node.engine(), Permissions::from_mode(0o640)).unwrap();
    let path = redirected(&node.start().0, "web", "/run/docker.sock").unwrap();
    fs::remove_file(node.engine()).unwrap();

    let (sockets, mut connections) = node.start();
    assert_eq!(sockets.tasks(), [TASK]);
    assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, 0o640);
    let _stream = connect(&node, &path).unwrap();
    let caller = connections.recv().await.unwrap().task;
    assert_eq!(*caller, format!("web.1.{TASK}"));

    sockets.release_all();
    let error = redirected(&sockets, "web", "/run/docker.sock").unwrap_err();
    assert!(matches!(error, SocketError::NoEngine { .. }), "{error}");
}
