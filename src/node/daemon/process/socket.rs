//! The API socket and the daemon's shutdown signals.

use std::fs;
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};
use std::path::Path;

use anyhow::{Context as _, bail};
use tokio::net::UnixListener;
use tokio::signal::unix::{SignalKind, signal};

/// Binds the socket, replacing a stale one. Members of `group` may use it, if that group exists.
pub(crate) fn listen(path: &Path, group: &str) -> anyhow::Result<UnixListener> {
    let what = || format!("cannot listen on {}", path.display());
    if let Some(directory) = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty() && !parent.exists())
    {
        fs::create_dir_all(directory).with_context(what)?;
        // A strict umask would lock the group out.
        fs::set_permissions(directory, fs::Permissions::from_mode(0o755)).with_context(what)?;
    }
    match fs::symlink_metadata(path) {
        // The engine creates a directory at this path if it starts a container that mounts the
        // socket with "-v" before the daemon is running, for example after a reboot.
        Ok(found) if found.is_dir() && fs::remove_dir(path).is_ok() => {
            tracing::warn!(
                socket = %path.display(),
                "removed an empty directory in place of the socket: restart the containers that mount it"
            );
        }
        Ok(found) if !found.file_type().is_socket() => {
            bail!(
                "{}: the path exists and is not a socket: move it away, or choose another path with --socket",
                what()
            )
        }
        Ok(_) => {
            if std::os::unix::net::UnixStream::connect(path).is_ok() {
                bail!(
                    "{}: another daemon is listening on it: stop that daemon, or choose another path with \
                     --socket",
                    what()
                );
            }
            fs::remove_file(path).with_context(what)?;
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => return Err(error).with_context(what),
    }
    let listener = UnixListener::bind(path).with_context(what)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o660)).with_context(what)?;
    if let Ok(Some(group)) = nix::unistd::Group::from_name(group) {
        nix::unistd::chown(path, None, Some(group.gid)).with_context(what)?;
    }
    Ok(listener)
}

/// Waits for SIGTERM or SIGINT.
pub(crate) async fn wait_for_signal() -> anyhow::Result<()> {
    let mut terminate =
        signal(SignalKind::terminate()).context("cannot install the SIGTERM handler")?;
    let mut interrupt =
        signal(SignalKind::interrupt()).context("cannot install the SIGINT handler")?;
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    Ok(())
}
