//! Raises the cluster's level (its format version) as soon as all managers support the next one.
//! Each manager first upgrades its disk format, so that none can be downgraded to a release that
//! would misread later entries.

use std::sync::Arc;
use std::time::Duration;

use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_spec::NodeId;
use swarmr_state::command::{Op, RaiseLevel};
use swarmr_state::{ClusterVersion, Named as _, Reply, State};
use tokio_util::sync::CancellationToken;

use super::failures::Failures;
use crate::peers::ask;
use crate::store::Store;

pub(super) const ACTIVITY: &str = "raising the cluster's format level";
/// Delay before retrying, after a manager was unreachable or a node changed concurrently.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// Deadline for a manager to upgrade its disk format, which may rewrite its whole log.
const PREPARE_DEADLINE: Duration = Duration::from_secs(60);

pub(super) async fn run(store: Store, me: NodeId, failures: Failures, over: CancellationToken) {
    let mut states = store.watch();
    let mut last_error = String::new();
    loop {
        let state = states.borrow_and_update().clone();
        let Some(level) = state.next_level() else {
            failures.clear(ACTIVITY);
            tokio::select! {
                () = over.cancelled() => return,
                changed = states.changed() => if changed.is_err() { return },
            }
            continue;
        };
        let raised = tokio::select! {
            () = over.cancelled() => return,
            raised = raise(&store, &state, me, level) => raised,
        };
        match raised {
            Ok(()) => {
                tracing::info!(%level, "raised the cluster level; nodes can no longer be downgraded")
            }
            Err(error) => {
                failures.failed(ACTIVITY, &error);
                if error != last_error {
                    tracing::info!(%level, error, "cannot raise the cluster level yet");
                    last_error = error;
                }
                tokio::select! {
                    () = over.cancelled() => return,
                    () = tokio::time::sleep(RETRY_AFTER) => {}
                }
            }
        }
    }
}

async fn raise(
    store: &Store,
    state: &Arc<State>,
    me: NodeId,
    level: ClusterVersion,
) -> Result<(), String> {
    let mut managers: Vec<_> = state.managers().collect();
    // Prepare one manager at a time, because each may be briefly unavailable. This manager goes
    // last, because preparing makes it lose leadership.
    managers.sort_by_key(|manager| manager.id == me);
    for manager in managers {
        let request = ControlRequest::PrepareLevel { level };
        let response = ask(
            store.pool(),
            manager.id,
            &manager.addr,
            &request,
            PREPARE_DEADLINE,
        );
        match response.await {
            Ok(ControlResponse::Done) => {}
            Ok(ControlResponse::Refused(why)) => {
                return Err(format!("manager {}: {why}", manager.name_text()));
            }
            Ok(other) => {
                return Err(format!(
                    "manager {}: unexpected response: {other:?}",
                    manager.name_text()
                ));
            }
            Err(error) => return Err(error.to_string()),
        }
    }
    let nodes = state.nodes();
    let raise = RaiseLevel {
        level,
        seen: state.index(),
        nodes: nodes
            .map(|node| (node.id, node.description.clone()))
            .collect(),
    };
    match store.propose_here(Op::RaiseLevel(Box::new(raise))).await {
        Ok((Reply::Rejected(why), _)) => Err(why.to_string()),
        Ok(_) => Ok(()),
        Err(error) => Err(error.to_string()),
    }
}
