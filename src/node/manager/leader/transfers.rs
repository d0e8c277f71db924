//! Proposes the progress reports of volume moves, without holding up the leader's loop.

use std::collections::BTreeMap;

use swarmr_net::critical::SpawnCritical as _;
use swarmr_spec::NodeId;
use swarmr_state::objects::volume::{TransferReport, TransferStatus};
use swarmr_state::{Op, State};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::LocalProposeError;
use super::failures::Failures;
use crate::store::Store;

const ACTIVITY: &str = "recording the progress of volume moves";
/// Maximum length in bytes of a transfer's error text in the replicated state.
const ERROR_BYTES_MAX: usize = 1 << 10;

/// The reports that wait to be proposed, by volume name. Only the newest of each volume is kept,
/// which bounds the queue.
type Pending = BTreeMap<String, (NodeId, TransferReport)>;

#[derive(Debug)]
pub(super) struct TransferReporter {
    pending: watch::Sender<Pending>,
}

impl TransferReporter {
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

    /// Queues a report to be proposed. Ignores it unless it comes from the move's target node and
    /// is about the current copy pass.
    pub(super) fn report(&self, state: &State, node: NodeId, mut report: TransferReport) {
        if state.move_of_report(node, &report).is_none() {
            return;
        }
        if let TransferStatus::Retrying(error) | TransferStatus::Failed(error) = &mut report.status
        {
            error.truncate(error.floor_char_boundary(ERROR_BYTES_MAX));
        }
        self.pending.send_modify(|pending| {
            pending.insert(report.volume.clone(), (node, report));
        });
    }
}

async fn run(store: Store, pending: watch::Sender<Pending>, failures: Failures) {
    let mut changes = pending.subscribe();
    while changes
        .wait_for(|pending| !pending.is_empty())
        .await
        .is_ok()
    {
        for (node, report) in pending.send_replace(Pending::new()).into_values() {
            let report = Box::new(report);
            // Retry until the report is committed, because the node does not repeat it within a
            // session.
            loop {
                let report = report.clone();
                match store
                    .propose_local(Op::ReportTransfer { node, report })
                    .await
                {
                    Ok(_) => break failures.clear(ACTIVITY),
                    Err(LocalProposeError::NotLeader) => return,
                    Err(error) => failures.failed(ACTIVITY, error),
                }
                tokio::time::sleep(super::RETRY_AFTER).await;
            }
        }
    }
}
