//! The leader's loop for drills, which restore the backups of a stack in isolation and check them.
//!
//! `plan` decides what to restore and where, `isolate` derives the specs of the copies, `attempt`
//! carries one drill out, and `cleanup` removes what any attempt has left.

mod attempt;
mod cleanup;
mod error;
mod isolate;
mod plan;
mod stream;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarmr_spec::Timestamp;
use swarmr_state::objects::drill::DrillStep;
use swarmr_state::objects::protection::ProtectionChange;
use swarmr_state::{Op, Reply, ServiceFeature, State};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use self::cleanup::Leftovers;
use self::error::DrillError;
use crate::daemon::{Control, is_leader};

/// Minimum time between two passes. While there is work they are polled, because the leadership cannot be watched.
const PASS_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(10);
const PROPOSAL_DEADLINE: Duration = Duration::from_secs(30);

const ACTIVITY: &str = "running a drill, or removing its objects";

/// Runs the drills that are due while this manager is the leader, until the server shuts down.
pub(crate) async fn follow(control: Arc<dyn Control>, shutdown: CancellationToken) {
    shutdown.run_until_cancelled(run(&*control)).await;
}

async fn run(control: &dyn Control) {
    let mut states = control.watch_state();
    loop {
        let state = states.borrow_and_update().clone();
        let now = control.cluster_time(&state);
        let next = state
            .services_with(ServiceFeature::BackupTest)
            .filter_map(|it| state.next_drill(it))
            .min();
        let has_work = next.is_some_and(|next| next <= now)
            || state.drills().any(|it| it.is_due())
            || !Leftovers::find(&state, None).is_empty();
        drop(state);
        if !has_work {
            control.conditions().record_attempt(ACTIVITY, None);
            let delay = next.map(|next| (next - now).to_std());
            tokio::select! {
                changed = states.changed() => if changed.is_err() { return },
                () = sleep(delay.unwrap_or_default()), if delay.is_some() => {}
            }
        } else if leads(control)
            && let Err(error) = Box::pin(pass(control, now)).await
        {
            tracing::warn!(%error, "cannot run a drill, or remove its objects");
            control
                .conditions()
                .record_attempt(ACTIVITY, Some(&error.to_string()));
            sleep(RETRY_DELAY).await;
        } else {
            control.conditions().record_attempt(ACTIVITY, None);
        }
        sleep(PASS_INTERVAL).await;
    }
}

async fn pass(control: &dyn Control, now: Timestamp) -> Result<(), DrillError> {
    let scheduled = scheduled_stacks(&control.local_state(), now);
    for stack in scheduled {
        propose(control, step(&stack, DrillStep::Request)).await?;
    }
    let oldest = control
        .local_state()
        .drills()
        .filter(|it| it.is_due())
        .min_by_key(|it| it.request)
        .cloned();
    match oldest {
        Some(drill) => attempt::run(control, &drill).await,
        None => cleanup::remove_leftovers(control, None).await,
    }
}

fn scheduled_stacks(state: &State, now: Timestamp) -> BTreeSet<String> {
    let due = state
        .services_with(ServiceFeature::BackupTest)
        .filter(|it| state.next_drill(it).is_some_and(|next| next <= now));
    due.filter_map(|it| it.spec.stack().map(str::to_owned))
        .collect()
}

fn leads(control: &dyn Control) -> bool {
    is_leader(&control.consensus(), &control.standing())
}

/// Returns the operation for a step of a stack's drill.
pub fn step(stack: &str, step: DrillStep) -> Op {
    let stack = stack.to_owned();
    Op::ChangeProtection(Box::new(ProtectionChange::Drill { stack, step }))
}

async fn propose(control: &dyn Control, op: Op) -> Result<(), DrillError> {
    match timeout(PROPOSAL_DEADLINE, control.propose(op, None)).await {
        Ok(Ok(Reply::Rejected(rejected))) => Err(rejected.into()),
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error)) => Err(DrillError::Interrupted(error.to_string())),
        Err(_) => Err(DrillError::Interrupted(
            "the managers did not respond".to_owned(),
        )),
    }
}
