//! Proposes the agents' task status reports in batches. The next batch accumulates while one is
//! being committed.

use swarmr_state::command::{Op, TaskReport};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::LocalProposeError;
use crate::store::Store;

/// Capacity of the report queue. Reports that do not fit are dropped, and the agent resends them on
/// its next session.
const QUEUE: usize = 4_096;
/// Target number of reports per log entry.
const BATCH: usize = 2_000;

#[derive(Debug)]
pub(super) struct Reporter {
    queue: mpsc::Sender<Vec<TaskReport>>,
    over: CancellationToken,
}

impl Reporter {
    pub(super) fn start(store: Store, tracker: &TaskTracker, over: CancellationToken) -> Self {
        let (queue, batches) = mpsc::channel(QUEUE);
        tracker.spawn(run(store, batches, over.clone()));
        Self { queue, over }
    }

    pub(super) fn report(&self, reports: Vec<TaskReport>) {
        if reports.is_empty() {
            return;
        }
        if self.queue.try_send(reports).is_err() && !self.over.is_cancelled() {
            tracing::warn!("task status reports arrive faster than they can be committed");
        }
    }
}

async fn run(store: Store, mut queue: mpsc::Receiver<Vec<TaskReport>>, over: CancellationToken) {
    loop {
        let first = tokio::select! {
            () = over.cancelled() => return,
            reports = queue.recv() => match reports {
                Some(reports) => reports,
                None => return,
            },
        };
        let mut batch = first;
        while batch.len() < BATCH {
            let Ok(more) = queue.try_recv() else { break };
            batch.extend(more);
        }
        let mut waiting = vec![batch];
        while let Some(mut batch) = waiting.pop() {
            let Err(error) = store.propose_here(Op::Report(batch.clone())).await else {
                continue;
            };
            if matches!(error, LocalProposeError::TooLarge(_)) && batch.len() > 1 {
                let rest = batch.split_off(batch.len() / 2);
                waiting.extend([rest, batch]);
                continue;
            }
            // Retry for the rest of the term, because the agents consider these reports delivered.
            tracing::debug!(?error, "cannot commit task status reports");
            if matches!(error, LocalProposeError::NotLeader) || over.is_cancelled() {
                return;
            }
            tokio::time::sleep(super::RETRY_AFTER).await;
            waiting.push(batch);
        }
    }
}
