//! The leader's reaction to losing contact with its quorum. openraft has the same checks, but its
//! timeouts are fixed at startup and therefore set to the longest timing.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use openraft::{Instant as _, ServerState};

use crate::config::Timing;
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

/// Returns whether this member is a leader that must refuse writes. If it appended them, their
/// proposers could only be told that the outcome is unknown.
pub(crate) fn is_lost(consensus: &Consensus, timing: &Timing) -> bool {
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
