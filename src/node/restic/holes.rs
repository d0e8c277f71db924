//! Holes in restored files, which restic before 0.15 fills with zeros.

use std::fs::{File, FileTimes};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use rustix::fs::FallocateFlags;
use rustix::io::Errno;
use tokio_util::sync::CancellationToken;

const BLOCK_BYTES: usize = 4 << 10;
const BUFFER_BYTES: usize = 1 << 20;

/// Turns the blocks of zeros in all files below `root` into holes. No other process may change the
/// tree meanwhile.
pub(crate) fn punch_tree(root: &Path, cancel: &CancellationToken) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    let mut directories = vec![root.to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(directory)? {
            if cancel.is_cancelled() {
                return Err(io::Error::other("cancelled"));
            }
            let entry = entry?;
            let metadata = entry.metadata()?;
            if metadata.is_dir() {
                directories.push(entry.path());
            } else if metadata.is_file() && metadata.len() >= BLOCK_BYTES as u64 {
                punch_file(&entry.path(), &mut buffer)?;
            }
        }
    }
    Ok(())
}

fn punch_file(path: &Path, buffer: &mut [u8]) -> io::Result<()> {
    let file = match File::options().read(true).write(true).open(path) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Ok(()),
        file => file?,
    };
    // The kernel would remove the capabilities of a file that changes.
    if rustix::fs::fgetxattr(&file, "security.capability", &mut *buffer).is_ok() {
        return Ok(());
    }
    let metadata = file.metadata()?;
    let mut hole_start = 0;
    let mut offset = 0;
    while offset < metadata.len() {
        let length = (metadata.len() - offset).min(buffer.len() as u64) as usize;
        file.read_exact_at(&mut buffer[..length], offset)?;
        for block in buffer[..length].chunks(BLOCK_BYTES) {
            let end = offset + block.len() as u64;
            if block != [0; BLOCK_BYTES] {
                punch(&file, hole_start, offset)?;
                hole_start = end;
            }
            offset = end;
        }
    }
    punch(&file, hole_start, offset)?;
    let times = FileTimes::new()
        .set_accessed(metadata.accessed()?)
        .set_modified(metadata.modified()?);
    file.set_times(times)
}

fn punch(file: &File, start: u64, end: u64) -> io::Result<()> {
    if start == end {
        return Ok(());
    }
    let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    match rustix::fs::fallocate(file, flags, start, end - start) {
        Ok(()) | Err(Errno::OPNOTSUPP) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
