//! Histories of a member's storage as lists of steps, with the acknowledged state at each point.

use std::io;

use bytes::Bytes;
use openraft::storage::{RaftLogStorage as _, RaftLogStorageExt as _};
use rand::RngExt as _;
use rand::rngs::StdRng;

use super::durability::DurabilityModel;
use super::member::{LogState, Member, RecoveredState, Snapshot};
use crate::disk::{DiskPath, Fault, SimDisk, Volume};
use crate::log::payload;
use crate::member::MemberId;
use crate::seal::Sealing;
use crate::snapshot::SnapshotStore;
use crate::types::{Entry, LogId, SnapshotMeta, Vote, log_id};

pub(super) const ID: MemberId = 1;
pub(super) const DIR: &str = "/member";
pub(super) const FAULTS: [Fault; 4] = [Fault::Write, Fault::ShortWrite, Fault::Full, Fault::Sync];

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    Append {
        count: u64,
        bytes: usize,
    },
    Vote,
    /// A new leader truncates this many uncommitted entries.
    Truncate(usize),
    /// Commits all entries so far.
    Commit,
    /// Takes a snapshot at the commit position and purges the log up to `behind` entries before it.
    Snapshot {
        bytes: usize,
        behind: u64,
    },
    /// Installs a snapshot from a leader that is `ahead` entries ahead.
    Install {
        bytes: usize,
        ahead: u64,
    },
    Restart,
}

/// The record of a member's run through a list of steps.
#[derive(Debug)]
pub(super) struct History {
    pub(super) sealing: Option<Sealing>,
    pub(super) log: DurabilityModel<LogState>,
    pub(super) snapshot: DurabilityModel<Option<Snapshot>>,
    /// Every entry that was ever appended.
    pub(super) written: Vec<Entry>,
    committed: Vec<LogId>,
    /// The disk's content after each operation.
    pub(super) disk_states: Vec<Volume>,
    /// The error that ended the run early, if any.
    pub(super) failure: Option<String>,
}

/// A member that is running its steps.
struct MemberRun<'a> {
    disk: &'a SimDisk,
    history: &'a mut History,
    /// `None` until it starts.
    member: Option<Member>,
    term: u64,
}

/// Generates random steps. Like every real history, they start with a vote.
pub(super) fn random_steps(random: &mut StdRng) -> Vec<Step> {
    let count = random.random_range(10..30);
    let mut steps = vec![Step::Vote];
    steps.extend((0..count).map(|_| {
        let bytes = [60, 400, 1500][random.random_range(0..3)];
        let bytes = random.random_range(0..bytes);
        match random.random_range(0..20) {
            0..10 => Step::Append {
                count: random.random_range(1..5),
                bytes,
            },
            10..13 => Step::Commit,
            13 => Step::Vote,
            14..16 => Step::Truncate(random.random_range(1..4)),
            16..18 => Step::Snapshot {
                bytes,
                behind: random.random_range(0..4),
            },
            18 => Step::Install {
                bytes,
                ahead: random.random_range(1..9),
            },
            _ => Step::Restart,
        }
    }));
    steps
}

impl History {
    /// Runs `steps` on a member, stopping at the first disk error.
    pub(super) async fn execute(disk: &SimDisk, sealing: Option<Sealing>, steps: &[Step]) -> Self {
        disk.record();
        let mut history = Self {
            sealing,
            log: DurabilityModel::new(LogState::default()),
            snapshot: DurabilityModel::new(None),
            written: Vec::new(),
            committed: Vec::new(),
            disk_states: Vec::new(),
            failure: None,
        };
        let mut member_run = MemberRun {
            disk,
            history: &mut history,
            member: None,
            term: 0,
        };
        let outcome = member_run.take(steps).await;
        history.failure = outcome.err().map(|error| error.to_string());
        history.disk_states = disk.take_history();
        history
    }

    /// Checks that `found` is a valid state after `operations` disk operations: it has everything
    /// acknowledged, and nothing that was never requested.
    pub(super) fn verify(&self, found: &RecoveredState, operations: u64) -> Result<(), String> {
        if !self.log.possible(operations).any(|log| *log == found.log) {
            let expected: Vec<_> = self.log.possible(operations).collect();
            return Err(format!("the log is {:#?}, not of {expected:#?}", found.log));
        }
        let mut snapshots = self.snapshot.possible(operations);
        if !snapshots.any(|snapshot| *snapshot == found.snapshot) {
            let snapshot = found.snapshot.as_ref().map(|(meta, _)| meta);
            return Err(format!("the snapshot is {snapshot:?}"));
        }
        match found.committed {
            Some(id) if !self.committed.contains(&id) || Some(id) > found.log.last() => {
                Err(format!("{id} is not committed"))
            }
            _ => Ok(()),
        }
    }
}

impl MemberRun<'_> {
    async fn take(&mut self, steps: &[Step]) -> io::Result<()> {
        self.restart().await?;
        for step in steps {
            let result = match *step {
                Step::Append { count, bytes } => self.append(count, bytes).await,
                Step::Vote => self.vote().await,
                Step::Truncate(count) => self.truncate(count).await,
                Step::Commit => self.commit().await,
                Step::Snapshot { bytes, behind } => self.build(bytes, behind).await,
                Step::Install { bytes, ahead } => self.install(bytes, ahead).await,
                Step::Restart => self.restart().await,
            };
            if result.is_err() {
                self.assert_log_has_failed().await;
                return result;
            }
        }
        self.restart().await
    }

    /// Starts the member, stopping it first if it is running. A clean stop makes all requested
    /// changes durable.
    async fn restart(&mut self) -> io::Result<()> {
        if let Some(member) = self.member.take() {
            member.stop().await;
        }
        if FAULTS.iter().any(|fault| self.disk.fired(*fault) > 0) {
            return Err(io::Error::other("something went wrong before"));
        }
        self.acknowledge();
        let member = Member::open(&dir(self.disk), ID, self.history.sealing.as_ref()).await;
        self.member = Some(member.map_err(io::Error::other)?);
        Ok(())
    }

    fn member(&mut self) -> &mut Member {
        self.member.as_mut().expect("it was started")
    }

    fn request(&mut self, change: impl FnOnce(&mut LogState)) {
        let mut log = self.history.log.last().clone();
        change(&mut log);
        self.history.log.request(self.disk.operations(), log);
    }

    fn acknowledge(&mut self) {
        self.history.log.acknowledge(self.disk.operations());
    }

    fn last(&self) -> Option<LogId> {
        self.history.log.last().last()
    }

    async fn append(&mut self, count: u64, bytes: usize) -> io::Result<()> {
        let first = self.last().map_or(0, |id| id.index + 1);
        let indexes = first..first + count;
        let entries: Vec<Entry> = indexes.map(|at| entry(self.term, at, bytes)).collect();
        self.history.written.extend(entries.iter().cloned());
        self.request(|log| log.entries.extend(entries.iter().cloned()));
        let appended = self.member().log.blocking_append(entries).await;
        appended.map_err(|error| io::Error::other(error.to_string()))?;
        self.acknowledge();
        Ok(())
    }

    async fn vote(&mut self) -> io::Result<()> {
        self.term += 1;
        let vote = Vote::new(self.term, ID);
        self.request(|log| log.vote = Some(vote));
        self.member().log.save_vote(&vote).await?;
        self.acknowledge();
        Ok(())
    }

    async fn truncate(&mut self, count: usize) -> io::Result<()> {
        let committed = self.history.committed.last().copied();
        let entries = self.history.log.last().entries.iter();
        let open = entries.filter(|entry| Some(entry.log_id) > committed);
        let count = open.count().min(count);
        if count == 0 {
            return Ok(());
        }
        self.vote().await?;
        self.request(|log| log.entries.truncate(log.entries.len() - count));
        let last = self.last();
        self.member().log.truncate_after(last).await
    }

    async fn commit(&mut self) -> io::Result<()> {
        let last = self.last();
        self.history.committed.extend(last);
        self.member().log.save_committed(last).await
    }

    /// Returns the last index that the snapshot covers.
    fn snapshot_index(&self) -> Option<u64> {
        let (meta, _) = self.history.snapshot.last().as_ref()?;
        meta.last_log_id.map(|id| id.index)
    }

    async fn build(&mut self, bytes: usize, behind: u64) -> io::Result<()> {
        let Some(committed) = self.history.committed.last().copied() else {
            return Ok(());
        };
        if Some(committed.index) <= self.snapshot_index() {
            return Ok(());
        }
        let (meta, state) = snapshot(committed, bytes);
        let requested = Some((meta.clone(), state.clone()));
        self.history
            .snapshot
            .request(self.disk.operations(), requested);
        // Without a snapshot the log is not purged.
        if self.member().snapshots.save(&meta, &state).is_err() {
            return Ok(());
        }
        self.history.snapshot.acknowledge(self.disk.operations());
        let entries = &self.history.log.last().entries;
        let upto = committed.index.checked_sub(behind);
        let upto = entries
            .iter()
            .find(|entry| Some(entry.log_id.index) == upto);
        match upto.map(|entry| entry.log_id) {
            Some(id) => self.purge(id).await,
            None => Ok(()),
        }
    }

    async fn install(&mut self, bytes: usize, ahead: u64) -> io::Result<()> {
        let index = self.last().map_or(0, |id| id.index) + ahead;
        let (meta, state) = snapshot(log_id(self.term, ID, index), bytes);
        let leader = SnapshotStore::open(&SimDisk::default().path("/"), 0, None);
        let sent = leader.map_err(io::Error::other)?.save(&meta, &state)?;
        let requested = Some((meta.clone(), state.clone()));
        self.history
            .snapshot
            .request(self.disk.operations(), requested);
        let snapshots = &self.member().snapshots;
        let installed = || {
            let mut received = snapshots.receive()?;
            for piece in sent.piece(0, usize::MAX)?.chunks(700) {
                received.append(piece)?;
            }
            let (meta, file) = snapshots.received(received)?;
            snapshots.adopt(&meta, &file)
        };
        if installed().is_err() {
            return Ok(());
        }
        self.history.snapshot.acknowledge(self.disk.operations());
        self.history.committed.extend(meta.last_log_id);
        self.purge(log_id(self.term, ID, index)).await
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.request(|log| {
            log.entries.retain(|entry| entry.log_id.index > upto.index);
            log.purged = Some(upto);
        });
        self.member().log.purge(upto).await
    }

    /// Asserts that a failed log acknowledges nothing more.
    async fn assert_log_has_failed(&mut self) {
        let next = self.last().map_or(0, |id| id.index + 1);
        let entries = [entry(self.term, next, 1)];
        let vote = Vote::new(self.term + 1, ID);
        if let Some(member) = &mut self.member {
            assert!(member.log.blocking_append(entries).await.is_err());
            assert!(member.log.save_vote(&vote).await.is_err());
        }
    }
}

pub(super) fn dir(disk: &SimDisk) -> DiskPath {
    disk.path(DIR)
}

fn entry(term: u64, index: u64, bytes: usize) -> Entry {
    Entry {
        log_id: log_id(term, ID, index),
        payload: payload::normal(Bytes::from(fill_bytes(term + index, bytes))),
    }
}

fn snapshot(last: LogId, bytes: usize) -> Snapshot {
    let meta = SnapshotMeta {
        last_log_id: Some(last),
        ..SnapshotMeta::default()
    };
    (meta, fill_bytes(last.index, bytes))
}

/// Returns bytes that depend on `seed` and their position. None is zero, so zeros always indicate
/// missing data.
fn fill_bytes(seed: u64, bytes: usize) -> Vec<u8> {
    (0..bytes as u64)
        .map(|at| ((seed * 31 + at * 7) % 255) as u8 + 1)
        .collect()
}
