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

use crate::integrity::Fingerprints;
use crate::log;
use crate::machine::{Machine, SnapshotEncoder};
use crate::snapshot::{SnapshotFile, SnapshotStore, StateReader};
use crate::threads::blocking;
use crate::types::{Entry, LogId, Payload, Reply, SnapshotMeta, StoredMembership, TypeConfig};

/// Maximum number of entries applied in one batch.
const BATCH: usize = 1024;

/// A job for the state machine's thread.
enum Job {
    Apply {
        entries: Vec<(Entry, Option<ApplyResponder<TypeConfig>>)>,
        done: oneshot::Sender<io::Result<()>>,
    },
    Capture {
        done: oneshot::Sender<SnapshotEncoder>,
    },
    Restore {
        last_index: u64,
        state: StateReader,
        done: oneshot::Sender<io::Result<()>>,
    },
}

/// The worker that owns the state machine and executes the jobs from `Driver`. Runs on its own
/// thread until the `Driver` is dropped.
pub(crate) struct MachineWorker {
    machine: Box<dyn Machine>,
    jobs: mpsc::Receiver<Job>,
    applied: watch::Sender<u64>,
    fingerprints: Fingerprints,
}

/// The adapter that openraft calls as its state machine. Sends the work to `MachineWorker` as jobs.
#[derive(Debug)]
pub(crate) struct Driver {
    jobs: mpsc::Sender<Job>,
    snapshots: Arc<SnapshotStore>,
    last_applied: Option<LogId>,
    membership: StoredMembership,
    growth: Arc<Mutex<LogGrowth>>,
}

/// The applied entries that the newest snapshot does not cover.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogGrowth {
    pub(crate) entries: u64,
    /// Size of those entries in the log.
    pub(crate) bytes: u64,
}

impl LogGrowth {
    pub(crate) const fn subtract(&mut self, covered: Self) {
        self.entries = self.entries.saturating_sub(covered.entries);
        self.bytes = self.bytes.saturating_sub(covered.bytes);
    }
}

/// The state at one point in the log, not yet encoded.
pub(crate) struct Capture {
    pub(crate) meta: SnapshotMeta,
    /// The log's growth at that point.
    pub(crate) growth: LogGrowth,
    pub(crate) encode: SnapshotEncoder,
}

/// Connects a state machine to openraft. `applied` receives the index of the last applied entry.
pub(crate) fn connect(
    machine: Box<dyn Machine>,
    snapshots: Arc<SnapshotStore>,
    applied: watch::Sender<u64>,
) -> (MachineWorker, Driver) {
    let (jobs, receiver) = mpsc::channel(4);
    let machine_worker = MachineWorker {
        machine,
        jobs: receiver,
        applied,
        fingerprints: Fingerprints::default(),
    };
    let driver = Driver {
        jobs,
        snapshots,
        last_applied: None,
        membership: StoredMembership::default(),
        growth: Arc::default(),
    };
    (machine_worker, driver)
}

impl MachineWorker {
    pub(crate) fn fingerprints(&self) -> Fingerprints {
        self.fingerprints.clone()
    }

    pub(crate) async fn run(mut self) {
        while let Some(job) = self.jobs.recv().await {
            match job {
                Job::Apply { entries, done } => {
                    // The receiver is dropped only during shutdown.
                    let _ = done.send(self.apply(entries));
                }
                Job::Capture { done } => {
                    let _ = done.send(self.machine.snapshot_encoder());
                }
                Job::Restore {
                    last_index,
                    mut state,
                    done,
                } => {
                    let result = self.machine.restore_from(last_index, &mut state);
                    if result.is_ok() {
                        self.fingerprints
                            .record(last_index, self.machine.fingerprint());
                        self.machine.published(last_index);
                        self.applied.send_replace(last_index);
                    }
                    let _ = done.send(result);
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
        let mut last_index = None;
        let mut applied = Ok(());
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
            self.fingerprints
                .record(id.index, self.machine.fingerprint());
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
    pub(crate) fn growth(&self) -> Arc<Mutex<LogGrowth>> {
        self.growth.clone()
    }

    pub(crate) async fn capture(&self) -> io::Result<Capture> {
        let encode = self.run_job(|done| Job::Capture { done }).await?;
        let meta = SnapshotMeta {
            last_log_id: self.last_applied,
            last_membership: self.membership.clone(),
        };
        Ok(Capture {
            meta,
            growth: *self.growth.lock().expect("lock poisoned"),
            encode,
        })
    }

    /// Sends a job and waits for its outcome.
    async fn run_job<T>(&self, job: impl FnOnce(oneshot::Sender<T>) -> Job) -> io::Result<T> {
        let gone =
            || io::Error::other("the state machine thread has exited: it panicked or was stopped");
        let (done, outcome) = oneshot::channel();
        self.jobs.send(job(done)).await.map_err(|_| gone())?;
        outcome.await.map_err(|_| gone())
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
                let mut growth = self.growth.lock().expect("lock poisoned");
                growth.entries += 1;
                growth.bytes += log::record_bytes(entry) as u64;
                if let Payload::Membership(membership) = &entry.payload {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
                }
            }
            self.run_job(|done| Job::Apply { entries, done }).await??;
        }
        Ok(())
    }

    /// Without `force`, this is the compactor's request to register the snapshot that it has saved.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        if force {
            return Some(self.get_snapshot_builder().await);
        }
        let (meta, snapshot) = self.snapshots.newest()?;
        Some(Builder::Saved(meta, snapshot))
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let capture = Mutex::new(Some(self.capture().await));
        Builder::Captured(capture, self.snapshots.clone())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotFile,
    ) -> io::Result<()> {
        let file = snapshot.clone();
        let (found, state) = blocking(move || file.open_state()).await??;
        if found != *meta {
            return Err(io::Error::other("the snapshot does not match its metadata"));
        }
        let last_index = meta.last_log_id.map_or(0, |id| id.index);
        self.run_job(|done| Job::Restore {
            last_index,
            state,
            done,
        })
        .await??;
        let snapshots = self.snapshots.clone();
        let meta_copy = meta.clone();
        blocking(move || snapshots.adopt(&meta_copy, &snapshot)).await??;
        self.last_applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        *self.growth.lock().expect("lock poisoned") = LogGrowth::default();
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<SnapshotOf<TypeConfig, SnapshotFile>>> {
        let newest = self.snapshots.newest();
        Ok(newest.map(|(meta, snapshot)| openraft::Snapshot { meta, snapshot }))
    }
}

/// Provides a snapshot file to openraft.
pub(crate) enum Builder {
    Saved(SnapshotMeta, SnapshotFile),
    /// The capture is `None` once built. The mutex exists only to make the type `Sync`.
    Captured(Mutex<Option<io::Result<Capture>>>, Arc<SnapshotStore>),
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, SnapshotFile>> {
        let (meta, snapshot) = match self {
            Self::Saved(meta, snapshot) => (meta.clone(), snapshot.clone()),
            Self::Captured(capture, snapshots) => {
                let capture = capture.get_mut().expect("lock poisoned").take();
                let Capture { meta, encode, .. } = capture
                    .ok_or_else(|| io::Error::other("this snapshot was already built"))??;
                let snapshots = snapshots.clone();
                blocking(move || snapshots.save_with(&meta, encode).map(|file| (meta, file)))
                    .await??
            }
        };
        Ok(openraft::Snapshot { meta, snapshot })
    }
}
