//! Atomic file replacement.
//!
//! The I/O is blocking, because a node writes its identity only a few times.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Writes a temporary file next to the target, syncs it, renames it over the target, and syncs the
/// directory.
pub(crate) fn write_atomically(
    directory: &Path,
    name: &str,
    mode: u32,
    contents: &str,
) -> io::Result<()> {
    let temporary = directory.join(format!(".{name}.new"));
    // A temporary file left by a crash may have another mode.
    match fs::remove_file(&temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut file = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(&temporary)?;
    file.write_all(contents.as_bytes())?;
    file.sync_all()?;
    fs::rename(&temporary, directory.join(name))?;
    File::open(directory)?.sync_all()
}

/// Reads a file, or returns `None` if it does not exist.
pub(crate) fn read_if_present(path: &Path) -> io::Result<Option<String>> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}
