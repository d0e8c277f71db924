//! Tells swarmr's files in a state directory from the user's, because `--state-dir` may name the
//! root of a data disk.

use std::path::Path;
use std::{fs, io};

use crate::output::failure::{Exit, Failure};

const LOCK: &str = "lock";
const LOG: &str = "daemon.log";
const DIRECTORIES: [&str; 12] = [
    "agent",
    "audit",
    "dataplane",
    "fake-engine",
    "memory",
    "node",
    "proxy",
    "raft.before",
    "raft.next",
    "scratch",
    "tls",
    "upgrade",
];
const RAFT: &str = "raft";
const FILES: [&str; 9] = [
    ".VERSION.new",
    ".image-records.new",
    "VERSION",
    "engine-rules",
    "engine-rules.new",
    "image-records",
    "refuse-upgrades",
    LOG,
    LOCK,
];

/// Returns whether a daemon has been started on this directory.
pub(crate) fn is_used(directory: &Path) -> bool {
    [LOCK, LOG, RAFT]
        .iter()
        .any(|name| directory.join(name).exists())
}

/// Fails if a new daemon would take a directory of the user's for its own, and empty it.
pub(super) fn ensure_usable(directory: &Path) -> Result<(), Failure> {
    let mut paths = DIRECTORIES.iter().map(|name| directory.join(name));
    let Some(taken) = paths.find(|path| path.exists()) else {
        return Ok(());
    };
    // Without other files, these are the remains of a state that was deleted while in use.
    let mut entries = fs::read_dir(directory).into_iter().flatten().flatten();
    if is_used(directory) || entries.all(|entry| names().any(|name| entry.file_name() == name)) {
        return Ok(());
    }
    let message = format!("swarmr would delete the files in {}", taken.display());
    Err(Failure::new(Exit::Conflict, message).next("Name an empty directory with --state-dir."))
}

/// Removes swarmr's entries, and returns whether the directory is gone too. It stays if it has other
/// entries, or is a mount point or a link.
pub(crate) fn remove(directory: &Path) -> io::Result<bool> {
    for path in names().map(|name| directory.join(name)) {
        match path.symlink_metadata() {
            Ok(metadata) if metadata.is_dir() => fs::remove_dir_all(&path)?,
            Ok(_) => fs::remove_file(&path)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    Ok(fs::remove_dir(directory).is_ok())
}

/// The lock is last, so that a directory still counts as used after a removal has failed.
fn names() -> impl Iterator<Item = &'static str> {
    DIRECTORIES.into_iter().chain([RAFT]).chain(FILES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn purging_the_package_removes_the_same_entries() {
        let script = include_str!("../../../../scripts/debian/postrm");
        let (_, rest) = script.split_once("for name in").unwrap();
        let (list, _) = rest.split_once(';').unwrap();
        let purged = list.split_whitespace().filter(|word| *word != "\\");
        assert_eq!(Vec::from_iter(purged), Vec::from_iter(names()));
    }
}
