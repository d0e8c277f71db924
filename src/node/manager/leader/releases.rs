//! Proposes the verdicts on releases, so that none depends on its client.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarmr_plan::finish_release;
use swarmr_state::command::ReleaseStep;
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
    let mut seen = Arc::new(State::default());
    let mut active = BTreeSet::new();
    loop {
        let state = states.borrow_and_update().clone();
        update_active_stacks(&mut active, &seen, &state);
        seen = state;
        if active.is_empty() {
            failures.clear(ACTIVITY);
            if states.changed().await.is_err() {
                return;
            }
        } else if !verdicts(&store, &active).is_empty() && store.raft().read_barrier().await.is_ok()
        {
            // Decide only on a state that includes all earlier leaders' changes.
            for step in verdicts(&store, &active) {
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

fn verdicts(store: &Store, stacks: &BTreeSet<String>) -> Vec<ReleaseStep> {
    let state = store.state();
    let now = store.cluster_time(&state);
    stacks
        .iter()
        .filter_map(|stack| state.active_release(stack))
        .filter_map(|active| finish_release(&state, active, now))
        .collect()
}

/// Updates the names of the stacks with an unfinished release.
fn update_active_stacks(active: &mut BTreeSet<String>, previous: &State, state: &State) {
    let changed = state
        .changed_stack_histories(previous)
        .filter_map(|(_, history)| history);
    active.extend(changed.map(|history| history.stack.clone()));
    active.retain(|stack| state.active_release(stack).is_some());
}
