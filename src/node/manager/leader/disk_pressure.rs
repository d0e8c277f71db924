//! Transfers leadership when the leader's disk is nearly full, because all changes go through its
//! log first.

use std::time::Duration;

use swarmr_spec::NodeId;
use tokio_util::sync::CancellationToken;

use crate::store::Store;

/// Delay before retrying a failed transfer.
const RETRY_AFTER: Duration = Duration::from_secs(5);

pub(super) async fn run(store: Store, me: NodeId, term_ended: CancellationToken) {
    let mut states = store.watch();
    loop {
        let successor = states.borrow_and_update().roomier_than(me);
        if let Some(successor) = successor {
            let handed_over = tokio::select! {
                () = term_ended.cancelled() => return,
                handed_over = store.transfer_local_leadership(successor) => handed_over,
            };
            match handed_over {
                Ok(()) => {
                    tracing::warn!(to = %successor, "this manager's disk is nearly full; transferred leadership")
                }
                Err(error) => {
                    tracing::debug!(to = %successor, error = format!("{error:#}"), "leadership transfer failed")
                }
            }
            // After a successful transfer, the term ends during this wait.
            tokio::select! {
                () = term_ended.cancelled() => return,
                () = tokio::time::sleep(RETRY_AFTER) => continue,
            }
        }
        tokio::select! {
            () = term_ended.cancelled() => return,
            changed = states.changed() => if changed.is_err() { return },
        }
    }
}
