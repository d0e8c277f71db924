//! The timeouts of requests. They grow with Raft's timing when managers are distant or their disks
//! are slow.

use std::time::Duration;

use swarmr_raft::Timing;

/// Limits the growth, so that a request still ends before its client's deadline of 30 s.
const EXTRA_MAX: Duration = Duration::from_secs(5);

/// The timeouts for one Raft timing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Timeouts {
    /// Total time that a request may wait for a leader and its response. Below the clients' own
    /// timeouts, so that clients get an error message instead of timing out.
    pub(super) request: Duration,
    /// How long a request waits for a leader to accept it. On a LAN, elections take a fraction of a
    /// second, but several may fail on a host that is short of CPU. The wait is shorter if no
    /// majority is left (`Missing::refuse_at`).
    pub(super) leader: Duration,
    /// How long after its last Raft contact this manager still disregards gossip's reports of
    /// missing managers. Gossip's pings are answered late on a busy host.
    pub(super) recent_contact: Duration,
    /// A proposal that Raft has not refused within this time is assumed to be in the leader's log.
    pub(super) assume_appended: Duration,
}

impl Timeouts {
    pub(super) fn new(timing: Timing) -> Self {
        let extra = timing
            .election_max
            .saturating_sub(Timing::lan().election_max);
        Self {
            request: Duration::from_secs(10) + extra.min(EXTRA_MAX) * 3,
            leader: Duration::from_secs(5) + extra.min(EXTRA_MAX) * 2,
            recent_contact: Duration::from_secs(1) + extra,
            assume_appended: timing.election_max + Duration::from_millis(100),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_grow_with_the_lease_but_end_before_the_clients() {
        for (lease, request, leader) in [
            (0, 10_000, 5_000),
            (900, 14_500, 8_000),
            (10_000, 25_000, 15_000),
        ] {
            let timing = Timing::lan().with_lease_at_least(Duration::from_millis(lease));
            let timeouts = Timeouts::new(timing);
            assert_eq!(timeouts.request, Duration::from_millis(request));
            assert_eq!(timeouts.leader, Duration::from_millis(leader));
            assert!(timeouts.recent_contact > timing.election_max);
            assert!(timeouts.assume_appended > timing.election_max);
        }
    }
}
