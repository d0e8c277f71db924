//! Runs the state machine on its own thread and adapts it to openraft.
//!
//! openraft's task sends batches of entries to that thread and waits. The thread applies them,
//! calls `Machine::published`, reports the applied index and replies to the proposers. Snapshots
//! are captured on that thread and encoded on another, so neither a snapshot nor a slow `apply`
//! delays a heartbeat.

use std::io;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use openraft::alias::SnapshotOf;
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, RaftSnapshotBuilder};
use tokio::sync::{mpsc, oneshot, watch};

use crate::log;
use crate::machine::Machine;
use crate::snapshot::{SnapshotFile, SnapshotStore};
use crate::threads::blocking;
use crate::types::{Entry, LogId, Payload, Reply, SnapshotMeta, StoredMembership, TypeConfig};

/// Maximum number of entries applied in one batch.
const BATCH: usize = 1024;

/// Log growth, in entries and in bytes, that triggers a snapshot regardless of the state's size.
/// The log must stay bounded because startup reads all of it, and the location of each entry is
/// kept in memory.
const MAX_ENTRIES: u64 = 50_000;
const MAX_BYTES: u64 = 64 << 20;

type Encode = Box<dyn FnOnce() -> io::Result<Vec<u8>> + Send>;

/// A job for the state machine's thread.
enum Job {
    Apply {
        entries: Vec<(Entry, Option<ApplyResponder<TypeConfig>>)>,
        done: oneshot::Sender<io::Result<()>>,
    },
    Capture {
        done: oneshot::Sender<Encode>,
    },
    Restore {
        last_index: u64,
        state: Vec<u8>,
        done: oneshot::Sender<io::Result<Vec<u8>>>,
    },
}

/// The worker that owns the state machine and executes the jobs from `Driver`. Runs on its own
/// thread until the `Driver` is dropped.
pub(crate) struct Engine<M> {
    machine: M,
    jobs: mpsc::Receiver<Job>,
    applied: watch::Sender<u64>,
}

/// The adapter that openraft calls as its state machine. Sends the work to `Engine` as jobs.
#[derive(Debug)]
pub(crate) struct Driver {
    jobs: mpsc::Sender<Job>,
    snapshots: Arc<SnapshotStore>,
    last_applied: Option<LogId>,
    membership: StoredMembership,
    since_snapshot: LogGrowth,
}

/// Log growth since a snapshot was last started or installed.
#[derive(Debug, Default)]
struct LogGrowth {
    entries: u64,
    /// Size of those entries in the log.
    bytes: u64,
    /// Whether a snapshot was explicitly requested.
    is_asked: bool,
}

impl LogGrowth {
    /// Returns whether another snapshot is worth its cost. A snapshot rewrites the whole state, so
    /// it waits until the log has grown by about as much.
    const fn is_enough(&self, snapshot_bytes: u64) -> bool {
        self.is_asked
            || self.entries >= MAX_ENTRIES
            || self.bytes >= MAX_BYTES
            || self.bytes >= snapshot_bytes
    }
}

/// Connects a state machine to openraft. `applied` receives the index of the last applied entry.
pub(crate) fn connect<M: Machine>(
    machine: M,
    snapshots: Arc<SnapshotStore>,
    applied: watch::Sender<u64>,
) -> (Engine<M>, Driver) {
    let (jobs, receiver) = mpsc::channel(4);
    let engine = Engine {
        machine,
        jobs: receiver,
        applied,
    };
    let driver = Driver {
        jobs,
        snapshots,
        last_applied: None,
        membership: StoredMembership::default(),
        since_snapshot: LogGrowth::default(),
    };
    (engine, driver)
}

impl<M: Machine> Engine<M> {
    pub(crate) async fn run(mut self) {
        while let Some(job) = self.jobs.recv().await {
            match job {
                Job::Apply { entries, done } => {
                    // The receiver is dropped only during shutdown.
                    let _ = done.send(self.apply(entries));
                }
                Job::Capture { done } => {
                    let _ = done.send(self.machine.snapshot());
                }
                Job::Restore {
                    last_index,
                    state,
                    done,
                } => {
                    let result = self.machine.restore(last_index, &state);
                    if result.is_ok() {
                        self.machine.published(last_index);
                        self.applied.send_replace(last_index);
                    }
                    let _ = done.send(result.map(|()| state));
                }
            }
        }
    }

    /// Applies entries in order, stopping at the first one that the machine rejects.
    fn apply(
        &mut self,
        entries: Vec<(Entry, Option<ApplyResponder<TypeConfig>>)>,
    ) -> io::Result<()> {
        let mut replies = Vec::with_capacity(entries.len());
        let (mut last_index, mut applied) = (None, Ok(()));
        for (entry, responder) in entries {
            let id = entry.log_id;
            let reply = match &entry.payload {
                Payload::Normal(data) => self.machine.apply(id.index, id.leader_id.term, &data.0),
                Payload::Blank | Payload::Membership(_) => Ok(Bytes::new()),
            };
            match reply {
                Ok(reply) => replies.extend(responder.map(|responder| (responder, reply))),
                Err(error) => {
                    applied = Err(error);
                    break;
                }
            }
            last_index = Some(id.index);
        }
        if let Some(index) = last_index {
            self.machine.published(index);
            self.applied.send_replace(index);
        }
        // The task that proposed a batch waits for the replies in order. Sending them in reverse
        // wakes that task only once.
        for (responder, reply) in replies.into_iter().rev() {
            responder.send(Reply(reply));
        }
        applied
    }
}

impl Driver {
    /// Forces the next snapshot, regardless of log growth.
    pub(crate) fn request_snapshot(&mut self) {
        self.since_snapshot.is_asked = true;
    }

    /// Sends a job and waits for its outcome.
    async fn ask<T>(&self, job: impl FnOnce(oneshot::Sender<T>) -> Job) -> io::Result<T> {
        let gone =
            || io::Error::other("the state machine thread has exited: it panicked or was stopped");
        let (done, outcome) = oneshot::channel();
        self.jobs.send(job(done)).await.map_err(|_| gone())?;
        outcome.await.map_err(|_| gone())
    }

    /// Returns the metadata for a snapshot of the current state.
    fn meta(&self) -> SnapshotMeta {
        SnapshotMeta {
            last_log_id: self.last_applied,
            last_membership: self.membership.clone(),
        }
    }
}

impl RaftStateMachine<TypeConfig> for Driver {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.last_applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut batches = entries.ready_chunks(BATCH);
        while let Some(batch) = batches.next().await {
            let entries = batch.into_iter().collect::<io::Result<Vec<_>>>()?;
            for (entry, _) in &entries {
                self.last_applied = Some(entry.log_id);
                self.since_snapshot.entries += 1;
                self.since_snapshot.bytes += log::record_bytes(entry) as u64;
                if let Payload::Membership(membership) = &entry.payload {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
                }
            }
            self.ask(|done| Job::Apply { entries, done }).await??;
        }
        Ok(())
    }

    /// Called by openraft every `snapshot_every` entries, and when a snapshot is requested through
    /// [`Raft`](crate::Raft).
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        let newest = self.snapshots.newest();
        let newest_bytes = newest.map_or(0, |(_, snapshot)| snapshot.bytes());
        if !force && !self.since_snapshot.is_enough(newest_bytes) {
            return None;
        }
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        self.since_snapshot = LogGrowth::default();
        let encode = self.ask(|done| Job::Capture { done }).await;
        Builder {
            encode: Mutex::new(Some(encode)),
            meta: self.meta(),
            snapshots: self.snapshots.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotFile,
    ) -> io::Result<()> {
        let file = snapshot.clone();
        let (found, state) = blocking(move || file.load()).await??;
        if found != *meta {
            return Err(io::Error::other("the snapshot does not match its metadata"));
        }
        let last_index = meta.last_log_id.map_or(0, |id| id.index);
        let state = self
            .ask(|done| Job::Restore {
                last_index,
                state,
                done,
            })
            .await??;
        let (snapshots, described) = (self.snapshots.clone(), meta.clone());
        blocking(move || snapshots.adopt(&described, &snapshot, &state)).await??;
        self.last_applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.since_snapshot = LogGrowth::default();
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<SnapshotOf<TypeConfig, SnapshotFile>>> {
        let newest = self.snapshots.newest();
        Ok(newest.map(|(meta, snapshot)| openraft::Snapshot { meta, snapshot }))
    }
}

/// Turns a captured state into a snapshot file.
pub(crate) struct Builder {
    /// `None` once built. The mutex exists only to make the type `Sync`.
    encode: Mutex<Option<io::Result<Encode>>>,
    meta: SnapshotMeta,
    snapshots: Arc<SnapshotStore>,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, SnapshotFile>> {
        let encode = self
            .encode
            .get_mut()
            .expect("lock poisoned")
            .take()
            .ok_or_else(|| io::Error::other("this snapshot was already built"))??;
        let (snapshots, meta) = (self.snapshots.clone(), self.meta.clone());
        let snapshot = blocking(move || snapshots.save(&meta, &encode()?)).await??;
        Ok(openraft::Snapshot {
            meta: self.meta.clone(),
            snapshot,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_waits_for_log_growth_unless_overdue_or_requested() {
        let since = |entries, bytes, is_asked| LogGrowth {
            entries,
            bytes,
            is_asked,
        };
        let mib = 1 << 20;
        for (since, snapshot_bytes, is_enough) in [
            (since(1, 50, false), 0, true),
            (since(10_000, 3 * mib, false), 3 * mib, true),
            (since(10_000, 3 * mib, false), 9 * mib, false),
            (since(10_000, 3 * mib, true), 9 * mib, true),
            (since(MAX_ENTRIES, 3 * mib, false), 9 * mib, true),
            (since(10_000, MAX_BYTES, false), 900 * mib, true),
        ] {
            let said = since.is_enough(snapshot_bytes);
            assert_eq!(said, is_enough, "{since:?} after {snapshot_bytes} bytes");
        }
    }
}
