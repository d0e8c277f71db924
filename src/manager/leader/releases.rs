//! Proposes the verdicts on releases, so that none depends on its client.

use std::time::Duration;

use swarmr_plan::finish_release;
use swarmr_state::command::ReleaseStep;
use swarmr_state::objects::release_progress::ActiveRelease;
use swarmr_state::{Reply, State};
use tokio::time::sleep;

use super::failures::Failures;
use crate::store::Store;

const ACTIVITY: &str = "finishing releases";
/// The time between two checks while a release is unfinished.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Ends when the store is closed.
pub(super) async fn run(store: Store, failures: Failures) {
    let mut states = store.watch();
    loop {
        let is_idle = active_releases(&states.borrow_and_update())
            .next()
            .is_none();
        if is_idle {
            failures.clear(ACTIVITY);
            if states.changed().await.is_err() {
                return;
            }
        } else if !verdicts(&store).is_empty() && store.raft().read_barrier().await.is_ok() {
            // Decide only on a state that includes all earlier leaders' changes.
            for step in verdicts(&store) {
                match store.propose_local(step.into()).await {
                    Ok((Reply::Rejected(rejection), _)) => failures.failed(ACTIVITY, rejection),
                    Ok(_) => failures.clear(ACTIVITY),
                    Err(error) => failures.failed(ACTIVITY, error),
                }
            }
        }
        sleep(CHECK_INTERVAL).await;
    }
}

fn verdicts(store: &Store) -> Vec<ReleaseStep> {
    let state = store.state();
    let now = store.cluster_time(&state);
    active_releases(&state)
        .filter_map(|active| finish_release(&state, active, now))
        .collect()
}

fn active_releases(state: &State) -> impl Iterator<Item = ActiveRelease<'_>> {
    state
        .stack_histories()
        .filter_map(|it| state.active_release(&it.stack))
}
