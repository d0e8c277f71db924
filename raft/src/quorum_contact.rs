//! The leader's reaction to losing contact with its quorum. openraft has the same checks, but its
//! timeouts are fixed at startup and therefore set to the longest timing.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use openraft::{Instant as _, ServerState};

use crate::config::Timing;
use crate::timing::AdaptiveTiming;
use crate::types::Consensus;

/// Returns the age of the last message that a quorum acknowledged, or `None` if this member is not
/// the leader or has no acknowledgement yet.
pub(crate) fn silence(consensus: &Consensus) -> Option<Duration> {
    let metrics = consensus.metrics();
    let metrics = metrics.borrow_watched();
    if metrics.state != ServerState::Leader {
        return None;
    }
    let mut voters = metrics.membership_config.membership().voter_ids();
    if voters.all(|id| id == metrics.id) {
        return Some(Duration::ZERO);
    }
    metrics.last_quorum_acked.as_ref().map(|at| at.elapsed())
}

/// Wakes a quiet leader, and returns whether it may append a write. If its last acknowledgement is
/// too old only because it was quiet, this waits for the next one. A leader that was cut off while
/// quiet therefore appends no more than any other.
pub(crate) async fn wake_for_write(consensus: &Consensus, timing: &AdaptiveTiming) -> bool {
    timing.quiescence().wake();
    let current = timing.current();
    if !is_lost(consensus, &current) {
        return true;
    }
    let since_quiet = timing.quiescence().since_quiet();
    let Some(left) = since_quiet.and_then(|since| current.lease.checked_sub(since)) else {
        return false;
    };
    let mut metrics = consensus.metrics();
    let acknowledged = async {
        while is_lost(consensus, &current) {
            if metrics.changed().await.is_err() {
                return false;
            }
        }
        true
    };
    let outcome = tokio::time::timeout(left, acknowledged).await;
    outcome.unwrap_or(false)
}

/// Returns whether this member is a leader that must refuse writes. If it appended them, their
/// proposers could only be told that the outcome is unknown.
fn is_lost(consensus: &Consensus, timing: &Timing) -> bool {
    silence(consensus).is_some_and(|silence| silence >= timing.election_max)
}

/// Returns whether a leader withholds its heartbeats after this silence. A leader that can send but
/// not receive would otherwise keep its followers from electing another. It resumes periodically,
/// in case the quorum is back.
pub(crate) fn pauses_heartbeats(silence: Duration, timing: &Timing) -> bool {
    let period = (timing.election_max * 2).as_nanos();
    let overdue = silence.checked_sub(timing.election_max);
    overdue.is_some_and(|overdue| (overdue.as_nanos() / period).is_multiple_of(2))
}
