//! Proposes the planned changes of replicas and backups, and the nodes' reports on them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use swarmr_net::critical::SpawnCritical as _;
use swarmr_plan::ProtectionPlanner;
use swarmr_spec::NodeId;
use swarmr_state::objects::protection::{
    BackupOutcome, PlannedProtection, ProtectionChange, ProtectionReport,
};
use swarmr_state::{Op, Reply, State};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::failures::Failures;
use super::{RETRY_AFTER, batch};
use crate::store::{LocalProposeError, Store};

const PLANNING: &str = "planning replicas and backups";
const RECORDING: &str = "recording the results of replicas and backups";
/// The minimum time between two passes. After a change of a node, a pass reads all protected volumes.
const PASS_INTERVAL: Duration = Duration::from_millis(100);
/// How long a change that should not concern volumes may go without a pass.
const UNRELATED_WAIT: Duration = Duration::from_secs(30);
/// The Kubernetes resources that are written often, and that no plan reads.
const UNRELATED_RESOURCES: [&str; 4] = [
    "configmaps",
    "events",
    "leases.coordination.k8s.io",
    "secrets",
];
/// Sleep time when no timer is pending, so that only a state change can create new work.
const IDLE_WAIT: Duration = Duration::from_secs(3_600);
/// Maximum length in bytes of a report's text in the replicated state.
const TEXT_BYTES_MAX: usize = 1 << 10;
/// Maximum number of missing images that are recorded for a replica.
const MISSING_IMAGES_MAX: usize = 16;

/// Plans whenever the state changes or a timer expires. Ends when the store is closed.
pub(super) async fn plan(store: Store, failures: Failures) {
    let mut states = store.watch();
    let mut planner = ProtectionPlanner::default();
    loop {
        let state = states.borrow_and_update().clone();
        let now = store.cluster_time(&state);
        let planned = planner.plan(&state, now);
        if planned.changes.is_empty() {
            failures.clear(PLANNING);
            let wait = planned.wake_at.map_or(IDLE_WAIT, |at| (at - now).to_std());
            if wait_for_work(&mut states, state, wait).await.is_err() {
                return;
            }
        } else if store.raft().read_barrier().await.is_ok() {
            // Decide only on a state that includes all earlier leaders' changes.
            let state = store.state();
            let planned = planner.plan(&state, store.cluster_time(&state));
            propose_plan(&store, planned.changes, &failures).await;
        }
        sleep(PASS_INTERVAL).await;
    }
}

/// Waits for a change that can affect the plan of the state `seen`, for at most `limit`.
async fn wait_for_work(
    states: &mut watch::Receiver<Arc<State>>,
    mut seen: Arc<State>,
    limit: Duration,
) -> Result<(), watch::error::RecvError> {
    let mut deadline = Instant::now() + limit.min(IDLE_WAIT);
    while let Ok(changed) = timeout_at(deadline, states.changed()).await {
        changed?;
        let state = states.borrow_and_update().clone();
        let is_unrelated = state.has_same_workloads(&seen)
            && state
                .resources_written_since(seen.index())
                .all(|resource| UNRELATED_RESOURCES.contains(&resource));
        if !is_unrelated || Instant::now() >= deadline {
            break;
        }
        seen = state;
        deadline = deadline.min(Instant::now() + UNRELATED_WAIT);
    }
    Ok(())
}

async fn propose_plan(store: &Store, changes: Vec<PlannedProtection>, failures: &Failures) {
    for change in &changes {
        if let PlannedProtection::Failover { volume, .. } = change {
            tracing::warn!(
                volume,
                "failing over to a replica, because the volume's node is gone"
            );
        }
    }
    let mut queue = VecDeque::from(changes);
    while !queue.is_empty() {
        let change = ProtectionChange::Plan(batch::take(&mut queue));
        // No retry is needed, because the next pass reaches the same decisions.
        match store
            .propose_local(Op::ChangeProtection(Box::new(change)))
            .await
        {
            Ok((Reply::Rejected(rejection), _)) => return failures.failed(PLANNING, rejection),
            Ok(_) => {}
            Err(error) => return failures.failed(PLANNING, error),
        }
    }
}

/// What a report is about.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Replica(Vec<String>),
    Backup(String),
}

/// The reports that wait to be proposed. Only the newest of each node on each of its subjects is
/// kept, which bounds the queue.
type Pending = BTreeMap<(NodeId, Subject), ProtectionReport>;

/// Proposes the nodes' reports, without holding up the leader's loop.
#[derive(Debug)]
pub(super) struct ProtectionReporter {
    pending: watch::Sender<Pending>,
}

impl ProtectionReporter {
    pub(super) fn start(
        store: Store,
        failures: Failures,
        tracker: &TaskTracker,
        term_ended: CancellationToken,
    ) -> Self {
        let pending = watch::Sender::new(Pending::new());
        let work = propose_reports(store, pending.clone(), failures);
        tracker.spawn_critical(term_ended.run_until_cancelled_owned(work));
        Self { pending }
    }

    /// Queues a report to be proposed, unless it is stale or about another node's work.
    pub(super) fn report(&self, state: &State, node: NodeId, mut report: ProtectionReport) {
        if !state.accepts_report(node, &report) {
            return;
        }
        let (subject, text) = match &mut report {
            ProtectionReport::Replica {
                volumes,
                error,
                missing_images,
                ..
            } => {
                if let Some(images) = missing_images {
                    limit_missing_images(images);
                }
                (Subject::Replica(volumes.clone()), error.as_mut())
            }
            ProtectionReport::Backup {
                volume, outcome, ..
            } => {
                let text = match outcome {
                    BackupOutcome::Succeeded { warning, .. } => warning.as_mut(),
                    BackupOutcome::Failed { error } => Some(error),
                };
                (Subject::Backup(volume.clone()), text)
            }
        };
        if let Some(text) = text {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        }
        self.pending.send_modify(|pending| {
            pending.insert((node, subject), report);
        });
    }
}

fn limit_missing_images(images: &mut BTreeMap<String, String>) {
    images.retain(|reference, _| reference.len() <= TEXT_BYTES_MAX);
    while images.len() > MISSING_IMAGES_MAX {
        images.pop_last();
    }
    for reason in images.values_mut() {
        reason.truncate(reason.floor_char_boundary(TEXT_BYTES_MAX));
    }
}

async fn propose_reports(store: Store, pending: watch::Sender<Pending>, failures: Failures) {
    let mut changes = pending.subscribe();
    while changes.wait_for(|it| !it.is_empty()).await.is_ok() {
        for ((node, _), report) in pending.send_replace(Pending::new()) {
            let op = Op::ChangeProtection(Box::new(ProtectionChange::Report { node, report }));
            // Retry until the report is committed, because the node does not repeat it within a
            // session.
            loop {
                match store.propose_local(op.clone()).await {
                    Ok(_) => break failures.clear(RECORDING),
                    Err(LocalProposeError::NotLeader) => return,
                    Err(error) => failures.failed(RECORDING, error),
                }
                sleep(RETRY_AFTER).await;
            }
        }
    }
}
