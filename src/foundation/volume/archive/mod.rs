//! Tar archives of a tree.
//!
//! [`write`] produces the POSIX pax format with GNU tar's records for extended attributes and sparse
//! files. [`Staged`] reads all formats of GNU tar. The `tar` crate supplies only the header fields:
//! its reader supports neither pax sparse files nor a limit on extended headers, and it accepts an
//! archive that is cut off between two entries.

mod acl;
mod pax;
pub(crate) mod read;
mod restore;
mod top_folder;
mod write;

pub use restore::Staged;
pub use write::write;

/// Size of a tar block. Headers and file data are padded to a multiple of it.
const BLOCK_BYTES: usize = 512;
/// File content is copied in pieces of this size.
const COPY_BYTES: usize = 256 << 10;
/// Maximum number of data extents in one sparse file.
const EXTENTS_MAX: usize = 1 << 20;

/// Returns how many zero bytes must follow `length` bytes to complete a block.
const fn padding(length: u64) -> usize {
    (length.wrapping_neg() % BLOCK_BYTES as u64) as usize
}
