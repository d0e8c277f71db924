//! Reading of files that may be sparse, and that may change while they are read.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use rustix::fs::SeekFrom;
use rustix::io::Errno;

/// Whether the file has a hole before `size`. On ext4 and Btrfs the call also waits for a buffered
/// write that is in progress, as a read does on XFS.
pub(crate) fn is_sparse(file: &File, size: u64) -> bool {
    rustix::fs::seek(file, SeekFrom::Hole(0)).is_ok_and(|hole| hole < size)
}

/// Returns the next byte range with data at or after `from`, truncated at `size`. The range is
/// never empty.
pub(crate) fn next_extent(file: &File, from: u64, size: u64) -> io::Result<Option<Range<u64>>> {
    if from >= size {
        return Ok(None);
    }
    let extent = rustix::fs::seek(file, SeekFrom::Data(from)).and_then(|start| {
        let end = rustix::fs::seek(file, SeekFrom::Hole(start))?;
        Ok(start..end.max(start + 1).min(size))
    });
    match extent {
        Ok(extent) => Ok(Some(extent).filter(|extent| extent.start < size)),
        Err(Errno::NXIO) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Fills `buffer` from `offset`, with zeros beyond the end of a file that has shrunk.
pub(crate) fn read_padded(file: &File, mut offset: u64, mut buffer: &mut [u8]) -> io::Result<()> {
    while !buffer.is_empty() {
        match file.read_at(buffer, offset) {
            Ok(0) => break,
            Ok(read) => {
                offset += read as u64;
                buffer = &mut buffer[read..];
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    buffer.fill(0);
    Ok(())
}

/// Returns `bytes` without its trailing zeros.
pub(crate) fn trim_zeros(mut bytes: &[u8]) -> &[u8] {
    while let Some((rest, last)) = bytes.split_last_chunk::<32>()
        && *last == [0; 32]
    {
        bytes = rest;
    }
    while let [rest @ .., 0] = bytes {
        bytes = rest;
    }
    bytes
}
