//! The memory limit for the paths, metadata and hashes that are kept for one directory tree.

use crate::error::{Error, Result};

/// The memory limit, which is enough for about five million files.
const BYTES_MAX: usize = 2 << 30;
/// Estimated memory overhead of one path in a map, in addition to its names and attributes.
const ENTRY_BYTES: usize = 320;

#[derive(Debug, Default)]
pub(crate) struct Budget {
    used: usize,
}

impl Budget {
    /// Accounts for one path with `bytes` of names and attributes.
    pub(crate) fn add_entry(&mut self, bytes: usize) -> Result<()> {
        self.add(bytes.saturating_add(ENTRY_BYTES))
    }

    pub(crate) fn add(&mut self, bytes: usize) -> Result<()> {
        self.used = self.used.saturating_add(bytes);
        if self.used > BYTES_MAX {
            return Err(Error::Unsupported(format!(
                "the volume has too many files: listing them takes more than {} GiB of memory",
                BYTES_MAX >> 30
            )));
        }
        Ok(())
    }
}
