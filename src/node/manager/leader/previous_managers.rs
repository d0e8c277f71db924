//! Notifies the managers of the old Raft group that a recovery has replaced it, as soon as they are
//! reachable again. Otherwise two of them could form a separate cluster.

use std::time::Duration;

use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_spec::NodeId;
use swarmr_state::State;
use swarmr_state::command::Op;
use swarmr_state::objects::cluster::FormerManager;
use swarmr_state::objects::protection::DestinationAccess;
use tokio_util::sync::CancellationToken;

use crate::peers::ask;
use crate::store::Store;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Deadline for the response to a notification. The notified manager stops its old Raft member
/// before it responds.
const RESPONSE_DEADLINE: Duration = Duration::from_secs(10);

pub(super) async fn run(store: Store, term: u64, term_ended: CancellationToken) {
    let mut states = store.watch();
    loop {
        let state = states.borrow_and_update().clone();
        let previous = state.cluster().map(|it| it.former_managers.clone());
        let previous = previous
            .filter(|_| !may_be_rehearsal(&state, store.here()))
            .unwrap_or_default();
        let request = ControlRequest::Superseded {
            term,
            managers: state.manager_addrs(),
        };
        let notified = previous.iter().map(|it| notify(&store, it, &request));
        tokio::select! {
            () = term_ended.cancelled() => return,
            _ = futures::future::join_all(notified) => {}
        }
        tokio::select! {
            () = term_ended.cancelled() => return,
            changed = states.changed(), if previous.is_empty() => if changed.is_err() { return },
            () = tokio::time::sleep(RETRY_INTERVAL), if !previous.is_empty() => {}
        }
    }
}

/// A cluster that was restored on a new address leaves the old one alone until it takes over the backups.
fn may_be_rehearsal(state: &State, leader: NodeId) -> bool {
    let is_new = state
        .node(leader)
        .is_some_and(|node| Some(node.meta.created_at) >= state.recovered_at());
    is_new
        && state
            .destinations()
            .any(|destination| matches!(destination.access, DestinationAccess::Restored { .. }))
}

async fn notify(store: &Store, previous: &FormerManager, request: &ControlRequest) {
    let node = previous.node;
    // Its agent may have reported a new address since the recovery.
    let current = store.state().node(node).map(|it| it.addr.clone());
    let addr = current.as_ref().unwrap_or(&previous.addr);
    match ask(store.pool(), node, addr, request, RESPONSE_DEADLINE).await {
        Ok(ControlResponse::Done) => {
            tracing::info!(%node, "notified a previous manager that the cluster was recovered without it");
            let notified = store.propose_local(Op::FormerManagerTold { node }).await;
            if let Err(error) = notified {
                tracing::debug!(?error, "cannot record the notification; will retry");
            }
        }
        Ok(other) => {
            tracing::warn!(%node, ?other, "a manager from before the recovery did not step down")
        }
        Err(error) => tracing::debug!(%node, %error, "previous manager is still unreachable"),
    }
}
