//! Removes the daemon's mount points, state directory and sockets.

use std::path::Path;
use std::process::Command;

use swarmr_io::task_socket::{task_mount_directory, task_socket_directory};

use crate::host::state_dir;
use crate::output::failure::Failure;

/// Detaches a file system and everything that is mounted below it, unless it is already unmounted.
fn detach(mount_point: &Path) {
    drop(
        Command::new("umount")
            .arg("--lazy")
            .arg(mount_point)
            .output(),
    );
}

/// Removes the mount points that remain if the daemon could not stop its tasks.
pub(super) fn remove_mount_points(socket: &Path) -> Result<String, Failure> {
    let directory = task_mount_directory(socket);
    let Ok(tasks) = std::fs::read_dir(&directory) else {
        return Ok(String::new());
    };
    let tasks: Vec<_> = tasks.flatten().map(|entry| entry.path()).collect();
    tasks.iter().for_each(|task| detach(task));
    for path in tasks.iter().chain([&directory]) {
        std::fs::remove_dir(path)
            .map_err(|error| Failure::error(format!("{}: {error}", path.display())))?;
    }
    Ok(String::new())
}

pub(super) fn remove_state(state_dir: &Path) -> Result<String, Failure> {
    let is_empty = std::fs::read_dir(state_dir).is_ok_and(|mut entries| entries.next().is_none());
    if is_empty || !state_dir.exists() {
        return Ok(String::new());
    }
    if !state_dir::is_used(state_dir) {
        return Err(Failure::error(format!(
            "{} does not look like a state directory: it was not removed",
            state_dir.display()
        )));
    }
    let memory = state_dir.join("memory");
    if memory.exists() {
        // This tmpfs holds the containers' secrets and configs.
        detach(&memory);
    }
    let is_gone = state_dir::remove(state_dir)
        .map_err(|error| Failure::error(format!("{}: {error}", state_dir.display())))?;
    let part = if is_gone { "" } else { "swarmr's files from " };
    Ok(format!("Removed {part}{}", state_dir.display()))
}

pub(super) fn remove_socket(socket: &Path) -> Result<String, Failure> {
    let task_sockets = task_socket_directory(socket);
    if task_sockets.exists() {
        std::fs::remove_dir_all(&task_sockets)
            .map_err(|error| Failure::error(format!("{}: {error}", task_sockets.display())))?;
    }
    match std::fs::remove_file(socket) {
        Ok(()) => {}
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(String::new()),
        Err(error) => return Err(Failure::error(format!("{}: {error}", socket.display()))),
    }
    // Remove the directory only if it is empty.
    if let Some(dir) = socket.parent().filter(|dir| dir.ends_with("swarmr")) {
        drop(std::fs::remove_dir(dir));
    }
    Ok(format!("Removed {}", socket.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_is_not_ours_is_left_alone() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("letters"), "dear").unwrap();
        let error = remove_state(dir.path()).unwrap_err().message;
        assert!(
            error.contains("does not look like a state directory"),
            "{error}"
        );
        assert!(dir.path().join("letters").exists());
        std::fs::create_dir(dir.path().join("raft")).unwrap();
        assert!(remove_state(dir.path()).is_ok());
        assert!(!dir.path().join("raft").exists());
        std::fs::rename(dir.path().join("letters"), dir.path().join("lock")).unwrap();
        assert!(remove_state(dir.path()).is_ok());
        assert!(!dir.path().exists());
        assert_eq!(remove_state(dir.path()).unwrap(), "");
    }

    #[test]
    fn a_socket_is_removed_with_its_directory() {
        let dir = tempfile::tempdir().unwrap();
        let run = dir.path().join("swarmr");
        std::fs::create_dir(&run).unwrap();
        let socket = run.join("docker.sock");
        std::fs::write(&socket, "").unwrap();
        assert!(remove_socket(&socket).is_ok());
        assert!(!run.exists());
        assert_eq!(remove_socket(&socket).unwrap(), "");
    }
}
