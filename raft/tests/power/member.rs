//! Opens a member's storage as a running member does, and reads its content.

use std::io;
use std::time::Duration;

use openraft::RaftLogReader as _;
use openraft::storage::RaftLogStorage as _;

use crate::disk::DiskPath;
use crate::error::StartError;
use crate::log::Log;
use crate::member::MemberId;
use crate::seal::Sealing;
use crate::snapshot::SnapshotStore;
use crate::store_dir::{StoreDir, at};
use crate::types::{Entry, LogId, SnapshotMeta, Vote};

/// Small, so that every history spans many segments.
const SEGMENT_BYTES: u64 = 1200;

pub(super) struct Member {
    pub(super) log: Log,
    pub(super) snapshots: SnapshotStore,
    _dir: StoreDir,
}

/// A log's content.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct LogState {
    pub(super) entries: Vec<Entry>,
    pub(super) purged: Option<LogId>,
    pub(super) vote: Option<Vote>,
}

/// A snapshot's metadata and state.
pub(super) type Snapshot = (SnapshotMeta, Vec<u8>);

#[derive(Clone, Debug, PartialEq)]
pub(super) struct RecoveredState {
    pub(super) log: LogState,
    pub(super) committed: Option<LogId>,
    pub(super) snapshot: Option<Snapshot>,
}

impl LogState {
    pub(super) fn last(&self) -> Option<LogId> {
        let last = self.entries.last().map(|entry| entry.log_id);
        last.or(self.purged)
    }
}

impl Member {
    pub(super) async fn open(
        dir: &DiskPath,
        id: MemberId,
        sealing: Option<&Sealing>,
    ) -> Result<Self, StartError> {
        let dir = StoreDir::open(dir, id, sealing.is_some())?;
        let (mut log, _) = Log::open(&dir.log(), SEGMENT_BYTES, sealing)?;
        let state = log.get_log_state().await.map_err(at(dir.log()))?;
        let log_begins = state.last_purged_log_id.map_or(0, |id| id.index + 1);
        let snapshots = SnapshotStore::open(&dir.snapshots(), log_begins, sealing)?;
        Ok(Self {
            log,
            snapshots,
            _dir: dir,
        })
    }

    pub(super) async fn read_state(&mut self) -> io::Result<RecoveredState> {
        let mut reader = self.log.get_log_reader().await;
        let log = LogState {
            entries: reader.try_get_log_entries(..).await?,
            purged: self.log.get_log_state().await?.last_purged_log_id,
            vote: reader.read_vote().await?,
        };
        let snapshot = self.snapshots.newest();
        Ok(RecoveredState {
            log,
            committed: self.log.read_committed().await?,
            snapshot: snapshot.map(|(_, file)| file.load()).transpose()?,
        })
    }

    /// Waits until the log has flushed its queue and its writer has exited.
    pub(super) async fn stop(self) {
        drop(self);
        idle().await;
    }
}

/// Waits until all tasks are idle, which is when virtual time advances.
pub(super) async fn idle() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}
