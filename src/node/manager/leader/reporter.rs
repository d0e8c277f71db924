//! Proposes the agents' task status reports in batches. The next batch accumulates while one is
//! being committed.

use std::collections::{BTreeMap, VecDeque};

use swarmr_net::critical::SpawnCritical as _;
use swarmr_spec::TaskId;
use swarmr_state::command::{Op, TaskReport};
use swarmr_state::objects::task::TaskState;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::failures::Failures;
use super::{LocalProposeError, batch};
use crate::store::Store;

const ACTIVITY: &str = "recording task statuses";

/// The reports that wait to be proposed. Only the newest for each task and state is kept, which
/// bounds the queue without losing a transition.
type Pending = BTreeMap<(TaskId, TaskState), TaskReport>;

#[derive(Debug)]
pub(super) struct Reporter {
    pending: watch::Sender<Pending>,
}

impl Reporter {
    pub(super) fn start(
        store: Store,
        failures: Failures,
        tracker: &TaskTracker,
        term_ended: CancellationToken,
    ) -> Self {
        let pending = watch::Sender::new(Pending::new());
        let work = run(store, pending.clone(), failures);
        tracker.spawn_critical(term_ended.run_until_cancelled_owned(work));
        Self { pending }
    }

    pub(super) fn report(&self, reports: Vec<TaskReport>) {
        self.pending
            .send_modify(|pending| coalesce(pending, reports));
    }
}

/// Adds reports to the queue. Those of a node's old session can arrive after those of its new one, so
/// their sequence numbers decide which is the newest.
fn coalesce(pending: &mut Pending, reports: Vec<TaskReport>) {
    for report in reports {
        let key = (report.task, report.state);
        if pending
            .get(&key)
            .is_none_or(|it| it.sequence() <= report.sequence())
        {
            pending.insert(key, report);
        }
    }
}

async fn run(store: Store, pending: watch::Sender<Pending>, failures: Failures) {
    let mut changes = pending.subscribe();
    while changes.wait_for(|it| !it.is_empty()).await.is_ok() {
        let mut queue: VecDeque<_> = pending.send_replace(Pending::new()).into_values().collect();
        // Every new session repeats the status of all its tasks. Only now, with all earlier reports
        // applied, does the state show which of them are news.
        let state = store.state();
        queue.retain(|report| !state.has_recorded(report));
        drop(state);
        while !queue.is_empty() {
            let batch = batch::take(&mut queue);
            // Retry for the rest of the term, because the agents consider these reports delivered.
            loop {
                match store.propose_local(Op::Report(batch.clone())).await {
                    Ok(_) => break failures.clear(ACTIVITY),
                    Err(LocalProposeError::NotLeader) => return,
                    Err(error) => failures.failed(ACTIVITY, error),
                }
                tokio::time::sleep(super::RETRY_AFTER).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::{NodeId, Timestamp};
    use swarmr_state::objects::task::{ContainerStatus, TaskDetail};

    use super::*;

    #[test]
    fn a_delayed_report_does_not_displace_a_newer_one() {
        let report = |sequence| TaskReport {
            node: NodeId::from_bits(1),
            task: TaskId::from_bits(1),
            state: TaskState::Running,
            at: Timestamp(0),
            message: String::new(),
            err: String::new(),
            container: Some(ContainerStatus {
                detail: Some(Box::new(TaskDetail {
                    sequence,
                    ..TaskDetail::default()
                })),
                ..ContainerStatus::default()
            }),
        };
        let mut pending = Pending::new();
        coalesce(&mut pending, [1, 3, 2].map(report).into());
        assert!(pending.into_values().eq([report(3)]));
    }
}
