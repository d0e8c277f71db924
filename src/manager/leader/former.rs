//! Notifies the managers of a group that was replaced by a recovery, as soon as they return.
//! Otherwise two of them could form a separate cluster.

use std::time::Duration;

use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_state::command::Op;
use swarmr_state::objects::cluster::FormerManager;
use tokio_util::sync::CancellationToken;

use crate::peers::ask;
use crate::store::Store;

const EVERY: Duration = Duration::from_secs(1);
/// Deadline for the response. The manager stops its member of the old group before it responds.
const ANSWER_DEADLINE: Duration = Duration::from_secs(10);

pub(super) async fn run(store: Store, term: u64, over: CancellationToken) {
    let mut states = store.watch();
    loop {
        let state = states.borrow_and_update().clone();
        let former = state.cluster().map(|it| it.former_managers.clone());
        let former = former.unwrap_or_default();
        let question = ControlRequest::Superseded {
            term,
            managers: state.manager_addrs(),
        };
        let told = former.iter().map(|it| tell(&store, it, &question));
        tokio::select! {
            () = over.cancelled() => return,
            _ = futures::future::join_all(told) => {}
        }
        tokio::select! {
            () = over.cancelled() => return,
            changed = states.changed(), if former.is_empty() => if changed.is_err() { return },
            () = tokio::time::sleep(EVERY), if !former.is_empty() => {}
        }
    }
}

async fn tell(store: &Store, former: &FormerManager, question: &ControlRequest) {
    let (node, addr) = (former.node, &former.addr);
    match ask(store.pool(), node, addr, question, ANSWER_DEADLINE).await {
        Ok(ControlResponse::Done) => {
            tracing::info!(%node, "a manager of the group that was lost knows that it is over");
            let told = store.propose_here(Op::FormerManagerTold { node }).await;
            if let Err(error) = told {
                tracing::debug!(?error, "it will be told again");
            }
        }
        Ok(other) => tracing::warn!(%node, ?other, "a manager of the group that was lost goes on"),
        Err(error) => tracing::debug!(%node, %error, "not back yet"),
    }
}
