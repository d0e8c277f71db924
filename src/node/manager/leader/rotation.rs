//! Completes a root CA rotation once every node has a certificate under the new root. In an
//! emergency rotation, only responsive nodes are waited for. All progress is in the replicated
//! state, so a new leader can continue.

use std::time::Duration;

use anyhow::anyhow;
use swarmr_net::identity::{Ca, Token};
use swarmr_spec::Timestamp;
use swarmr_state::State;
use swarmr_state::command::Op;
use tokio_util::sync::CancellationToken;

use super::failures::Failures;
use crate::store::Store;

pub(super) const ACTIVITY: &str = "completing the root CA rotation";
/// Delay before retrying a failed proposal.
const RETRY_AFTER: Duration = Duration::from_millis(300);
/// Interval between checks of whether an emergency rotation can stop waiting for unresponsive
/// nodes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn run(store: Store, failures: Failures, term_ended: CancellationToken) {
    let mut states = store.watch();
    loop {
        let state = states.borrow_and_update().clone();
        let end = match end_of_rotation(&state, store.cluster_time(&state)) {
            Ok(None) => {
                failures.clear(ACTIVITY);
                None
            }
            Ok(end) => end,
            Err(error) => {
                failures.failed(ACTIVITY, error);
                None
            }
        };
        if let Some(end) = end {
            let proposed = tokio::select! {
                () = term_ended.cancelled() => return,
                proposed = store.propose_local(end) => proposed,
            };
            match proposed {
                Ok(_) => tracing::info!(
                    "root CA rotation completed; the previous root is no longer trusted"
                ),
                Err(error) => {
                    failures.failed(ACTIVITY, error);
                    tokio::select! {
                        () = term_ended.cancelled() => return,
                        () = tokio::time::sleep(RETRY_AFTER) => continue,
                    }
                }
            }
        }
        let rotation = state.cluster().and_then(|it| it.rotation.as_ref());
        let is_emergency = rotation.is_some_and(|it| it.is_emergency);
        tokio::select! {
            () = term_ended.cancelled() => return,
            changed = states.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(CHECK_INTERVAL), if is_emergency => {}
        }
    }
}

/// Returns the operation that completes the current rotation, unless a node still blocks it.
fn end_of_rotation(state: &State, now: Timestamp) -> anyhow::Result<Option<Op>> {
    let rotation = state.cluster().and_then(|it| it.rotation.as_ref());
    let Some(rotation) = rotation.filter(|_| state.former_root_can_go(now)) else {
        return Ok(None);
    };
    let next = &rotation.next.authority;
    let root = Ca::from_pem(&next.root_pem, &next.key_pem)
        .map_err(|error| anyhow!("cannot load the new root CA: {error}"))?;
    Ok(Some(Op::EndRotation {
        since: rotation.since,
        digest: Token::digest_text(&root.digest()),
    }))
}
