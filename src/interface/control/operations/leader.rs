//! The leader's loop, which runs a worker for each restore that no other manager has a stream for.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swarmr_state::State;
use swarmr_state::objects::volume::{OperationPhase, OperationStep, WorkErrorKind};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::restore;
use super::worker::Worker;
use crate::backups::BackupErrorKind;
use crate::daemon::is_leader;
use crate::request::{RequestContext, RequestError, WriteError};

/// Interval of passes while work is due, because the leadership cannot be watched.
const PASS_INTERVAL: Duration = Duration::from_millis(200);

/// Runs until the server shuts down.
pub(crate) async fn follow(api: RequestContext) {
    api.shutdown.run_until_cancelled(run(&api)).await;
}

/// A manager that has been demoted cannot end its work, so that falls to the leader too.
fn due_work(state: &State) -> BTreeSet<u64> {
    let due = state.active_operations().filter(|it| {
        let manager = it.spec.manager.and_then(|id| state.node(id));
        it.phase <= OperationPhase::Working
            && !it.spec.work.changes_node()
            && manager.is_none_or(|node| !node.is_manager())
    });
    due.map(|it| it.id).collect()
}

async fn run(api: &RequestContext) {
    let control = &api.control;
    let mut states = control.watch_state();
    let mut workers: BTreeMap<u64, AbortOnDropHandle<()>> = BTreeMap::new();
    loop {
        let due = due_work(&states.borrow_and_update());
        if due.is_empty() {
            workers.clear();
            if states.changed().await.is_err() {
                return;
            }
            continue;
        }
        let leads = is_leader(&control.consensus(), &control.standing());
        workers.retain(|id, task| leads && due.contains(id) && !task.is_finished());
        for id in due.into_iter().filter(|_| leads) {
            workers.entry(id).or_insert_with(|| {
                let api = api.clone();
                AbortOnDropHandle::new(tokio::spawn(work(Worker { api, id })))
            });
        }
        sleep(PASS_INTERVAL).await;
    }
}

async fn work(worker: Worker) {
    // A new leader must know every step of its predecessor. The next pass tries again.
    if worker.api.read_unrestricted().await.is_err() {
        return;
    }
    let result = Box::pin(restore::run(&worker, None)).await;
    let finished = if let Err(error) = &result
        && let Some(kind) = kind_of(error)
    {
        let error = error.to_string();
        result.and(worker.advance(OperationStep::Fail { error, kind }).await)
    } else {
        worker.finish(result).await
    };
    if let Err(error) = finished {
        tracing::warn!(operation = worker.id, %error, "a restore failed");
    }
}

const fn kind_of(error: &RequestError) -> Option<WorkErrorKind> {
    match error {
        RequestError::Invalid(_) => Some(WorkErrorKind::Invalid),
        RequestError::NotFound(_) => Some(WorkErrorKind::NotFound),
        RequestError::Conflict(_) | RequestError::Write(WriteError::Rejected(_)) => {
            Some(WorkErrorKind::Conflict)
        }
        RequestError::NodeUnreachable(_) => Some(WorkErrorKind::Unreachable),
        RequestError::Backup { kind, .. } => match kind {
            BackupErrorKind::Invalid => Some(WorkErrorKind::Invalid),
            BackupErrorKind::NotFound => Some(WorkErrorKind::NotFound),
            BackupErrorKind::Unavailable => Some(WorkErrorKind::Unreachable),
            BackupErrorKind::Failed => None,
        },
        _ => None,
    }
}
