//! Zeros that are written ahead of the log's end.
//!
//! Flushing an append also writes the file's length and block map, and commits the file system's
//! journal. Flushing an overwrite writes only the data. `fallocate` would not help, because the
//! first write to each of its blocks still changes the block map.

use std::io;

use crate::disk::DiskFile;

/// The file grows in steps of this fraction of a segment.
const STEPS: u64 = 64;

const BLOCK_BYTES: u64 = 4096;

/// The zeros at the end of the active segment.
pub(super) struct Preallocation {
    /// Zero if segments are too small to preallocate.
    step: u64,
    segment_bytes: u64,
    /// The offset at which the zeros end, or 0 if none were written.
    end: u64,
}

impl Preallocation {
    pub(super) const fn new(segment_bytes: u64) -> Self {
        Self {
            step: segment_bytes / STEPS / BLOCK_BYTES * BLOCK_BYTES,
            segment_bytes,
            end: 0,
        }
    }

    /// Writes more zeros if a batch of `bytes` at `offset` has used up the last ones. The batch's
    /// flush makes them durable.
    pub(super) fn extend(&mut self, file: &dyn DiskFile, offset: u64, bytes: u64) {
        let from = offset + bytes;
        // Large batches gain less than writing everything twice would cost.
        if from < self.end || bytes >= self.step / 4 || from >= self.segment_bytes {
            return;
        }
        self.end = (from + 1)
            .next_multiple_of(self.step)
            .min(self.segment_bytes);
        let zeros = vec![0; (self.end - from) as usize];
        // The log works without them, and the next batches may still fit on a nearly full disk.
        if let Err(error) = file.write_all_at(&zeros, from) {
            tracing::debug!(%error, "cannot preallocate the log");
        }
    }

    /// Durably removes the zeros after `offset`. Only the newest segment may end in zeros.
    pub(super) fn release(&mut self, file: &dyn DiskFile, offset: u64) -> io::Result<()> {
        if std::mem::take(&mut self.end) > offset {
            file.set_length(offset)?;
            file.sync_data()?;
        }
        Ok(())
    }
}
