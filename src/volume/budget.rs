//! The limit on the memory that the description of one tree may take.

use crate::error::{Error, Result};

/// Enough for about five million files.
const BYTES_MAX: usize = 2 << 30;
/// The fixed cost of one path in a map.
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
