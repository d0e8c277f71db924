//! Proposes the verdicts on releases, so that none depends on its client.
//!
//! The planner judges a release by the state. Its failures are proposed at once, and a success only after
//! the nodes have confirmed what the state cannot show:
//!
//! | Module | Confirms that |
//! |---|---|
//! | `ports` | Nothing outside the cluster holds a port that the release needs |
//! | `routes`, `traffic` | No routed server answers with 5xx where it did not before |
//! | `supervisor` | No node sends requests to a task that the release has replaced |
//! | `exits` | The tasks of the changed services still run |
//!
//! Each check has a deadline, after which a node that has not answered counts as having confirmed.
//! Their progress is not replicated, so a new leader begins them again. Only the old tasks' responses are.

mod exits;
mod ports;
mod routes;
mod supervisor;
mod traffic;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use swarmr_plan::ReleaseFault;
use swarmr_state::command::ReleaseStep;
use swarmr_state::{Reply, State};
use tokio::sync::watch;
use tokio::time::sleep;

use self::ports::PortCheck;
use self::routes::RouteCheck;
use self::supervisor::{ReleaseKey, Supervisor};
use super::failures::Failures;
use crate::store::Store;

pub use self::supervisor::ReleaseInspector;

const ACTIVITY: &str = "finishing releases";
/// The time between two evaluations of an unfinished release.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How long a check waits for a node that cannot answer.
const PATIENCE: Duration = Duration::from_secs(10);

/// Ends when the store is closed. It notices a release as early as the planner does, because the routes
/// must be requested before their old tasks stop.
pub(super) async fn run(
    store: Store,
    inspector: Arc<dyn ReleaseInspector>,
    withdrawals: watch::Receiver<u64>,
    failures: Failures,
) {
    let mut states = store.watch();
    let mut seen = Arc::new(State::default());
    let mut unfinished = BTreeSet::new();
    let mut finishing = FuturesUnordered::new();
    loop {
        let state = states.borrow_and_update().clone();
        for key in changed_releases(&seen, &state) {
            if unfinished.insert(key.clone()) {
                let supervisor =
                    Supervisor::new(store.clone(), inspector.clone(), withdrawals.clone(), key);
                finishing.push(finish(supervisor, failures.clone()));
            }
        }
        seen = state;
        if unfinished.is_empty() {
            failures.clear(ACTIVITY);
        }
        tokio::select! {
            changed = states.changed() => {
                if changed.is_err() {
                    return;
                }
            }
            Some(key) = finishing.next() => {
                unfinished.remove(&key);
            }
        }
    }
}

/// Returns the unfinished releases of the stacks whose history has changed.
fn changed_releases(previous: &State, state: &State) -> Vec<ReleaseKey> {
    state
        .changed_stack_histories(previous)
        .filter_map(|(_, history)| state.active_release(&history?.stack))
        .map(|active| ReleaseKey {
            stack: active.stack.to_owned(),
            index: active.progress.index,
        })
        .collect()
}

/// Returns once the release has ended, by this leader's verdict or otherwise.
async fn finish(supervisor: Supervisor, failures: Failures) -> ReleaseKey {
    let mut ports = PortCheck::new();
    let mut routes = RouteCheck::default();
    loop {
        let outcome = tokio::select! {
            biased;
            failure = supervisor.follow() => failure.map(Ok),
            verified = verify(&supervisor, &mut ports, &mut routes) => Some(verified),
        };
        let step = match outcome {
            Some(Ok(step)) => Some(step),
            Some(Err(fault)) => supervisor.failure(fault).await,
            None => return supervisor.key,
        };
        if let Some(step) = step {
            match supervisor.store.propose_local(step.into()).await {
                Ok((Reply::Rejected(rejection), _)) => failures.failed(ACTIVITY, rejection),
                Ok(_) => failures.clear(ACTIVITY),
                Err(error) => failures.failed(ACTIVITY, error),
            }
        }
        sleep(CHECK_INTERVAL).await;
    }
}

/// Returns the release's success once the nodes have confirmed it, or what they have found instead.
async fn verify(
    supervisor: &Supervisor,
    ports: &mut PortCheck,
    routes: &mut RouteCheck,
) -> Result<ReleaseStep, ReleaseFault> {
    loop {
        tokio::try_join!(routes.run(supervisor), ports.run(supervisor))?;
        supervisor.wait_for_withdrawals().await;
        if exits::confirm(supervisor).await?
            && let Some(step) = supervisor.final_verdict().await
        {
            return Ok(step);
        }
        sleep(CHECK_INTERVAL).await;
    }
}
