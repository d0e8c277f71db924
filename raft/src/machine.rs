//! The state machine trait, through which the application interprets the replicated entries.

use std::io;

use bytes::Bytes;

/// Writes a captured state as a snapshot.
pub type SnapshotEncoder = Box<dyn FnOnce(&mut dyn io::Write) -> io::Result<()> + Send>;

/// A deterministic state machine. It runs on its own thread, and calls never overlap.
pub trait Machine: Send + 'static {
    /// Applies one committed entry and returns the reply for the proposer. The same entries must
    /// produce the same state and replies on every member. Return an error for an entry that cannot
    /// be understood: that stops this member before its state diverges.
    fn apply(&mut self, index: u64, term: u64, data: &[u8]) -> io::Result<Bytes>;

    /// Lets the machine publish its changes. Called after each applied batch, before the proposers
    /// get their replies, and after a restore. `last_index` may be that of an internal Raft entry.
    fn published(&mut self, last_index: u64);

    /// Returns a hash of all entries that have been applied, which must survive a snapshot. Members
    /// compare it, because disks that were rolled back can give two entries the same term and index.
    fn fingerprint(&self) -> Option<u64> {
        None
    }

    /// Captures the state cheaply. The closure encodes it later on another thread, while `apply`
    /// continues.
    fn snapshot(&self) -> Box<dyn FnOnce() -> io::Result<Vec<u8>> + Send>;

    /// Replaces the state with a snapshot that ends at `last_index`. An error stops this member, so
    /// return one only if a retry cannot help.
    fn restore(&mut self, last_index: u64, bytes: &[u8]) -> io::Result<()>;

    /// Like [`snapshot`](Self::snapshot), but the closure streams its output. Override this and
    /// [`restore_from`](Self::restore_from) if the encoded state is too large to hold in memory.
    fn snapshot_encoder(&self) -> SnapshotEncoder {
        let encode = self.snapshot();
        Box::new(move |output| output.write_all(&encode()?))
    }

    /// Like [`restore`](Self::restore), but reads the snapshot from a stream.
    fn restore_from(&mut self, last_index: u64, input: &mut dyn io::Read) -> io::Result<()> {
        let mut bytes = Vec::new();
        input.read_to_end(&mut bytes)?;
        self.restore(last_index, &bytes)
    }
}
