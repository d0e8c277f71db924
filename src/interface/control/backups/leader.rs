//! The leader's loop, which prepares the repositories of volumes, captures stacks, and backs up the cluster's state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarmr_restic::retry_delay;
use swarmr_state::objects::protection::{BackupOutcome, ProtectionChange, UnpreparedRepository};
use swarmr_state::{Op, Reply, State};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::{BackupError, cluster, repositories};
use crate::daemon::{Control, is_leader};

/// Minimum time between two passes, however often the state changes.
const PASS_INTERVAL: Duration = Duration::from_millis(200);
/// Interval of passes while work is due, because the leadership cannot be watched.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);
const REPORT_DEADLINE: Duration = Duration::from_secs(30);
/// Maximum number of repositories that are prepared at once.
const PREPARATIONS_MAX: usize = 2;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Work {
    Prepare(UnpreparedRepository),
    /// It does not name the run, so that an upload continues when a later run replaces its own.
    BackUpCluster {
        destination: String,
        destination_version: u64,
    },
    Capture {
        stack: String,
        run: u64,
    },
}

fn has_destinations(state: &State) -> bool {
    state.destinations().next().is_some()
}

fn due_work(state: &State) -> BTreeSet<Work> {
    let due = state
        .destinations()
        .filter(|it| it.cluster_backup.run.is_some());
    let backups = due.map(|it| Work::BackUpCluster {
        destination: it.name.clone(),
        destination_version: it.meta.version,
    });
    let unprepared = state.unprepared_repositories().into_iter();
    let pending = state.pending_captures().into_keys();
    let captures = pending.map(|(stack, run)| Work::Capture { stack, run });
    unprepared
        .map(Work::Prepare)
        .chain(backups)
        .chain(captures)
        .collect()
}

/// Does the work that is due while this manager is the leader. Runs until the server shuts down.
pub(crate) async fn follow(control: Arc<dyn Control>, shutdown: CancellationToken) {
    shutdown.run_until_cancelled(run(control)).await;
}

async fn run(control: Arc<dyn Control>) {
    let mut states = control.watch_state();
    let mut jobs: BTreeMap<Work, AbortOnDropHandle<()>> = BTreeMap::new();
    let preparations = Arc::new(Semaphore::new(PREPARATIONS_MAX));
    loop {
        let state = states.borrow_and_update().clone();
        if !has_destinations(&state) {
            jobs.clear();
            drop(state);
            if states.wait_for(|it| has_destinations(it)).await.is_err() {
                return;
            }
            continue;
        }
        let due = due_work(&state);
        drop(state);
        let is_busy = !due.is_empty();
        let leads = is_busy && is_leader(&control.consensus(), &control.standing());
        jobs.retain(|work, task| leads && due.contains(work) && !task.is_finished());
        for work in due.into_iter().filter(|_| leads) {
            jobs.entry(work).or_insert_with_key(|work| {
                let job = Job {
                    control: control.clone(),
                    preparations: preparations.clone(),
                    work: work.clone(),
                };
                AbortOnDropHandle::new(tokio::spawn(job.run()))
            });
        }
        sleep(PASS_INTERVAL).await;
        tokio::select! {
            changed = states.changed() => if changed.is_err() { return },
            () = sleep(BUSY_INTERVAL), if is_busy => {}
        }
    }
}

/// The attempts at one piece of work. The loop drops it once the work is no longer due.
struct Job {
    control: Arc<dyn Control>,
    preparations: Arc<Semaphore>,
    work: Work,
}

impl Job {
    async fn run(self) {
        let mut states = self.control.watch_state();
        for failures in 1..u32::MAX {
            let run = self.requested_run(&self.control.local_state());
            let result = match &self.work {
                Work::Prepare(repository) => self.prepare(repository).await,
                Work::BackUpCluster { destination, .. } => self.back_up(destination).await,
                Work::Capture { stack, run } => {
                    let report = super::stack::capture(&*self.control, stack, *run).await;
                    self.report(report).await;
                    Ok(())
                }
            };
            let kind = result.as_ref().err().and_then(BackupError::restic_kind);
            if let Err(error) = result {
                tracing::warn!(work = ?self.work, %error, "cannot use a backup destination");
            }
            // This also follows a success, whose report may not have been committed.
            let replaced = states.wait_for(|state| self.requested_run(state) != run);
            if timeout(retry_delay(failures, kind), replaced).await.is_ok() {
                return;
            }
        }
    }

    /// Returns the ID of the run that waits for this work. A new one is attempted at once.
    fn requested_run(&self, state: &State) -> Option<u64> {
        let run = match &self.work {
            Work::Prepare(repository) => state.protection(&repository.volume)?.backup.run,
            Work::BackUpCluster { destination, .. } => {
                state.destination(destination)?.cluster_backup.run
            }
            Work::Capture { run, .. } => return Some(*run),
        };
        run.map(|run| run.id)
    }

    async fn prepare(&self, repository: &UnpreparedRepository) -> Result<(), BackupError> {
        let _permit = self.preparations.acquire().await;
        let state = self.control.local_state();
        let destination = state.destination(&repository.destination).cloned();
        let access = state.repository_access(&repository.destination, &repository.volume);
        drop(state);
        let Some((destination, access)) = destination.zip(access) else {
            return Ok(());
        };
        let result = repositories::prepare(&destination.spec, &access).await;
        self.report(ProtectionChange::RepositoryPrepared {
            destination: destination.name.clone(),
            destination_version: destination.meta.version,
            error: result
                .as_ref()
                .err()
                .map(|error| access.conceal(&error.to_string())),
            volume: access.volume,
        })
        .await;
        result
    }

    async fn back_up(&self, name: &str) -> Result<(), BackupError> {
        let destination = self.control.local_state().destination(name).cloned();
        let run = destination.as_ref().and_then(|it| it.cluster_backup.run);
        let Some((destination, run)) = destination.zip(run) else {
            return Ok(());
        };
        let result = cluster::back_up(&*self.control, &destination, run).await;
        let outcome = match &result {
            Ok(outcome) => outcome.clone(),
            Err(error) => BackupOutcome::Failed {
                error: destination.conceal(&error.to_string()),
            },
        };
        self.report(ProtectionChange::ReportClusterBackup {
            destination: name.to_owned(),
            run: run.id,
            outcome,
        })
        .await;
        result.map(drop)
    }

    async fn report(&self, change: ProtectionChange) {
        let op = Op::ChangeProtection(Box::new(change));
        let error = match timeout(REPORT_DEADLINE, self.control.propose(op, None)).await {
            Ok(Ok(Reply::Rejected(rejected))) => rejected.to_string(),
            Ok(Ok(_)) => return,
            Ok(Err(error)) => error.to_string(),
            Err(_) => "the managers did not respond".to_owned(),
        };
        tracing::warn!(work = ?self.work, error, "cannot record the result of a backup");
    }
}
