//! The folder of the control sockets, which only the daemon's user can enter. Each socket is named
//! after the ID of its process.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

use tokio::net::UnixStream;

const EXTENSION: &str = "sock";

pub(super) fn socket_of(folder: &Path, pid: u32) -> PathBuf {
    folder.join(format!("{pid}.{EXTENSION}"))
}

/// Lists the sockets, including those of processes that have exited.
pub(super) fn sockets(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let paths = entries.map(|entry| entry.path());
    paths
        .filter(|path| path.extension().is_some_and(|it| it == EXTENSION))
        .collect()
}

/// Creates the folder if necessary, and binds `socket` in it.
pub(super) fn listen(folder: &Path, socket: &Path) -> io::Result<UnixListener> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(folder)?;
    fs::set_permissions(folder, Permissions::from_mode(0o700))?;
    // A process of an earlier boot may have had the same ID.
    remove(socket);
    let (_folder, short) = shorten(socket)?;
    UnixListener::bind(short)
}

pub(super) async fn connect(socket: &Path) -> io::Result<UnixStream> {
    let (_folder, short) = shorten(socket)?;
    UnixStream::connect(short).await
}

pub(super) fn remove(socket: &Path) {
    // A leftover only costs the next daemon one refused connection.
    let _ = fs::remove_file(socket);
}

/// Returns a path to `socket` that is valid while the returned folder is open. A socket's address
/// holds only 107 bytes, and the path of the state directory may be longer.
fn shorten(socket: &Path) -> io::Result<(File, PathBuf)> {
    let (Some(folder), Some(name)) = (socket.parent(), socket.file_name()) else {
        return Err(io::ErrorKind::InvalidInput.into());
    };
    let folder = File::open(folder)?;
    let short = Path::new(&format!("/proc/self/fd/{}", folder.as_raw_fd())).join(name);
    Ok((folder, short))
}
