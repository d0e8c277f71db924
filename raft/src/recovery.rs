//! Recovery from a permanent loss of quorum. Reads the state from one member's disk, and creates a
//! directory from which a new single-member group starts with that state.
//!
//! The new group starts in a later recovery epoch, which is a range of [`ERA`] terms. Anything that
//! the old group still commits therefore has a lower term than everything that the new group
//! commits. The new member has a new ID, so it rejects the old members' requests.

use std::collections::{BTreeMap, BTreeSet};

use openraft::RaftLogReader as _;
use openraft::storage::RaftLogStorage as _;

use crate::disk::DiskPath;
use crate::error::StartError;
use crate::log::{Log, LogThread};
use crate::machine::Machine;
use crate::member::{Member, MemberId};
use crate::seal::Sealing;
use crate::snapshot::SnapshotStore;
use crate::store_dir::{StoreDir, at};
use crate::types::{
    Contact, LogId, Membership, Payload, SnapshotMeta, StoredMembership, Vote, log_id,
};

/// Number of terms in a recovery epoch. It is so large that elections never reach the next epoch.
pub const ERA: u64 = 1 << 32;

/// Segment size for the logs opened here, to which almost nothing is written.
const SEGMENT_BYTES: u64 = 1 << 20;

/// The position in the log that a state machine's state corresponds to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    pub term: u64,
    /// Index of the last entry that the state includes.
    pub index: u64,
}

impl Position {
    /// Returns the same index with the first term of the next recovery epoch.
    pub const fn in_next_era(self) -> Self {
        Self {
            term: (self.term / ERA + 1) * ERA,
            index: self.index,
        }
    }
}

/// Loads everything on the disk of member `id`, which must be stopped, into `machine`. This
/// includes entries that the member did not know to be committed, because their proposers may have
/// been notified of success. The directory's logical content is unchanged. Blocks on the disk.
pub fn salvage(
    dir: impl Into<DiskPath>,
    id: MemberId,
    sealing: Option<&Sealing>,
    machine: &mut impl Machine,
) -> Result<Position, StartError> {
    let dir = StoreDir::open(&dir.into(), id, sealing.is_some())?;
    let (log, thread) = Log::open(&dir.log(), SEGMENT_BYTES, sealing)?;
    let found = block_on(&dir, read(log, &dir, sealing, machine));
    end(thread);
    found
}

/// Creates the directory for the first member of a new group, which loads `state` when it starts.
/// Fails if the directory exists. Blocks on the disk.
pub fn create_from_snapshot(
    dir: impl Into<DiskPath>,
    first: Member,
    sealing: Option<&Sealing>,
    position: Position,
    state: &[u8],
) -> Result<(), StartError> {
    let dir = dir.into();
    if dir.exists().map_err(at(&dir))? {
        return Err(StartError::Format {
            path: dir.as_path().to_owned(),
            found: "the directory already exists".into(),
        });
    }
    let dir = StoreDir::open(&dir, first.id, sealing.is_some())?;
    let last = log_id(position.term, first.id, position.index);
    let vote = Vote::new(position.term, first.id);
    let (log, thread) = Log::open(&dir.log(), SEGMENT_BYTES, sealing)?;
    let begun = block_on(&dir, async {
        let written = init_log(log, vote, last).await;
        written.map_err(at(&dir.log()))
    });
    // The purge is durable once the writer has exited.
    end(thread);
    begun?;
    let meta = SnapshotMeta {
        last_log_id: Some(last),
        last_membership: StoredMembership::new(Some(last), single_voter_membership(first)?),
    };
    let snapshots = SnapshotStore::open(&dir.snapshots(), 0, sealing)?;
    let saved = snapshots.save(&meta, state);
    saved.map(drop).map_err(at(&dir.snapshots()))
}

async fn read(
    mut log: Log,
    dir: &StoreDir,
    sealing: Option<&Sealing>,
    machine: &mut impl Machine,
) -> Result<Position, StartError> {
    let log_dir = dir.log();
    let snapshots_dir = dir.snapshots();
    let known = log.get_log_state().await.map_err(at(&log_dir))?;
    let first = known.last_purged_log_id.map_or(0, |id| id.index + 1);
    let mut last = None;
    if let Some((meta, file)) = SnapshotStore::open(&snapshots_dir, first, sealing)?.newest() {
        let (_, mut state) = file.open_state().map_err(at(&snapshots_dir))?;
        let index = meta.last_log_id.map_or(0, |id| id.index);
        let restored = machine.restore_from(index, &mut state);
        restored.map_err(at(&snapshots_dir))?;
        last = meta.last_log_id;
    }
    let mut reader = log.get_log_reader().await;
    let end = known.last_log_id.map_or(0, |id| id.index + 1);
    let mut next = last.map_or(first, |id| id.index + 1);
    while next < end {
        let entries = reader.limited_get_log_entries(next, end).await;
        for entry in entries.map_err(at(&log_dir))? {
            if let Payload::Normal(data) = &entry.payload {
                let id = entry.log_id;
                let applied = machine.apply(id.index, id.leader_id.term, &data.0);
                applied.map_err(at(&log_dir))?;
            }
            last = Some(entry.log_id);
            next = entry.log_id.index + 1;
        }
    }
    let vote = reader.read_vote().await.map_err(at(&log_dir))?;
    let index = last.map_or(0, |id| id.index);
    machine.published(index);
    Ok(Position {
        term: vote.map_or(0, |vote| vote.leader_id.term),
        index,
    })
}

async fn init_log(mut log: Log, vote: Vote, last: LogId) -> std::io::Result<()> {
    log.save_vote(&vote).await?;
    log.purge(last).await
}

fn single_voter_membership(member: Member) -> Result<Membership, StartError> {
    let id = member.id;
    let nodes = BTreeMap::from([(id, Contact::from(member))]);
    Membership::new(vec![BTreeSet::from([id])], nodes)
        .map_err(|error| StartError::Config(error.to_string()))
}

/// Runs `work` on a temporary runtime. The log implements openraft's async traits, although it
/// waits only for the disk here.
fn block_on<T>(
    dir: &StoreDir,
    work: impl Future<Output = Result<T, StartError>>,
) -> Result<T, StartError> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .map_err(at(&dir.log()))?;
    runtime.block_on(work)
}

fn end(thread: LogThread) {
    if thread.thread.join().is_err() {
        tracing::error!("the log thread panicked");
    }
}
