//! Waits for what an interrupted run has left in progress: a node goes on without its client.

use tokio::time::{Instant, sleep};

use super::rollout::SETTLE_DEADLINE;
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::progress::RETRY_DELAY;

/// Repeats a request for a limited time while its failure `is_transient`.
pub(super) async fn retry<T, F: Future<Output = Result<T, Failure>>>(
    context: &Context,
    is_transient: fn(&Failure) -> bool,
    request: impl Fn() -> F,
) -> Result<T, Failure> {
    let deadline = Instant::now() + SETTLE_DEADLINE;
    let mut shown = None;
    loop {
        let failure = match request().await {
            Err(failure) if is_transient(&failure) && Instant::now() < deadline => failure,
            result => return result,
        };
        if shown.as_ref() != Some(&failure.message) {
            context.say(&format!("Waiting: {}", failure.message));
            shown = Some(failure.message);
        }
        sleep(RETRY_DELAY).await;
    }
}

/// A manager reports a node that does not answer as a conflict.
pub(super) fn may_be_restarting(failure: &Failure) -> bool {
    matches!(
        failure.exit,
        Exit::Error | Exit::Conflict | Exit::Unreachable | Exit::OutcomeUnknown | Exit::TimedOut
    )
}

pub(super) fn is_busy(failure: &Failure) -> bool {
    swarmr_api_types::upgrade::is_busy(&failure.message)
}
