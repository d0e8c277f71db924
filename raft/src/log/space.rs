//! The compactor's view of the log: how much space it takes, and where to cut it.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::mpsc;

use super::Log;
use super::index::Index;
use super::writer::Command;

/// A handle to the log that does not keep its writer alive.
#[derive(Clone, Debug)]
pub(crate) struct LogSpace {
    index: Arc<Mutex<Index>>,
    commands: mpsc::WeakUnboundedSender<Command>,
}

impl Log {
    pub(crate) fn space(&self) -> LogSpace {
        LogSpace {
            index: self.reader.index.clone(),
            commands: self.commands.downgrade(),
        }
    }
}

impl LogSpace {
    /// Returns the index from which the entries up to `last` are within both limits.
    pub(crate) fn first_to_keep(&self, last: u64, max_entries: u64, max_bytes: u64) -> u64 {
        let index = self.index();
        let mut first = last + 1;
        let mut bytes = 0;
        while last + 1 - first < max_entries
            && let Some(size) = first.checked_sub(1).and_then(|at| index.entry_bytes(at))
            && bytes + size <= max_bytes
        {
            bytes += size;
            first -= 1;
        }
        first
    }

    /// Returns the size of all segments. Blocks on the disk.
    pub(crate) fn disk_bytes(&self) -> io::Result<u64> {
        let files = self.index().segment_files();
        files.iter().map(|file| file.length()).sum()
    }

    /// Closes the active segment early, so that it can be deleted once its entries are purged.
    pub(crate) fn close_segment(&self) {
        if let Some(commands) = self.commands.upgrade() {
            // A writer that has stopped has already logged its error.
            let _ = commands.send(Command::CloseSegment);
        }
    }

    fn index(&self) -> MutexGuard<'_, Index> {
        self.index.lock().expect("index lock poisoned")
    }
}
