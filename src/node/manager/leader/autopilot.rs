//! Applies the automatic choice of managers, one role change at a time. All progress is in the
//! replicated state, so a new leader can continue. `members` updates the Raft group to match.

use std::time::Duration;

use swarmr_plan::{AutopilotStatus, Voters, choose_managers};
use swarmr_spec::{NodeId, NodeSpec};
use swarmr_state::command::Op;
use swarmr_state::{Reply, State};
use tokio_util::sync::CancellationToken;

use super::failures::Failures;
use crate::store::Store;

pub(super) const ACTIVITY: &str = "choosing managers automatically";
/// Delay after an attempted role change, whether or not it succeeded.
const RETRY_AFTER: Duration = Duration::from_millis(300);
/// Sleep time when no timer is pending, so that only a state change can create new work.
const IDLE_WAIT: Duration = Duration::from_secs(3_600);

pub(super) async fn run(store: Store, failures: Failures, term_ended: CancellationToken) {
    let mut states = store.watch();
    loop {
        let state = states.borrow_and_update().clone();
        let wait = tokio::select! {
            () = term_ended.cancelled() => return,
            wait = reconcile(&store, &state, &failures) => wait,
        };
        tokio::select! {
            () = term_ended.cancelled() => return,
            changed = states.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(wait) => {}
        }
    }
}

/// Runs one reconciliation pass. Returns how long to wait unless the state changes.
async fn reconcile(store: &Store, state: &State, failures: &Failures) -> Duration {
    let autopilot_status = autopilot_status(store, state);
    if autopilot_status
        .as_ref()
        .is_none_or(|it| it.change.is_none())
    {
        failures.clear(ACTIVITY);
        let wake_at = autopilot_status.and_then(|it| it.wake_at);
        return wake_at.map_or(IDLE_WAIT, |at| (at - store.cluster_time(state)).to_std());
    }
    // Decide only after confirming leadership, on a state that includes all earlier leaders'
    // changes.
    if store.raft().read_barrier().await.is_ok() {
        change(store, &store.state(), failures).await;
    }
    RETRY_AFTER
}

fn autopilot_status(store: &Store, state: &State) -> Option<AutopilotStatus> {
    let status = store.status();
    let id_of = |member: &swarmr_raft::Member| member.label.parse::<NodeId>().ok();
    let voters = Voters {
        nodes: status.members.iter().filter_map(id_of).collect(),
        leader: status.leader.as_ref().and_then(id_of),
    };
    choose_managers(state, &voters, store.cluster_time(state))
}

async fn change(store: &Store, state: &State, failures: &Failures) {
    let Some(AutopilotStatus { change, why, .. }) = autopilot_status(store, state) else {
        return;
    };
    let Some((id, role)) = change else { return };
    let Some(node) = state.node(id) else { return };
    let op = Op::UpdateNode {
        id,
        version: node.meta.version,
        spec: NodeSpec {
            role,
            ..node.spec.clone()
        },
        drain_limit: None,
    };
    match store.propose_local(op).await {
        Ok((Reply::Rejected(refusal), _)) => {
            tracing::warn!(node = %id, %role, why, %refusal, "autopilot role change rejected");
            failures.failed(ACTIVITY, refusal);
        }
        Ok(_) => {
            tracing::info!(node = %id, %role, why, "autopilot changed a node's role");
            failures.clear(ACTIVITY);
        }
        Err(error) => failures.failed(ACTIVITY, error),
    }
}
