//! Tracks contact with the leader: when its last message arrived, how long the gaps between its
//! messages usually are, and whether its lease may still rely on this member's acknowledgement.
//! While the leader is quiet, silence counts only from a check, which is a request for a heartbeat.
//! Performs no I/O, and the caller supplies the time.

use std::time::{Duration, Instant};

use crate::config::Timing;
use crate::member::MemberId;

/// Length of the window in which the longest gap between a leader's messages is tracked. The
/// current and the previous window count, so a gap is remembered for one to two windows.
const GAP_WINDOW: Duration = Duration::from_secs(60);

/// Upper limit for the silence that a leader may announce.
const QUIET_MAX: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct LeaderContact {
    began: Instant,
    /// When a leader's message last arrived, whether or not it was accepted, or was acknowledged.
    last_contact: Option<Instant>,
    /// When a leader's message was last accepted.
    pub(crate) at: Option<Instant>,
    /// The leader whose message was last accepted, and since when this member has followed it
    /// without interruption.
    leader: Option<(MemberId, Instant)>,
    /// The previous leader, and when its silence began.
    previous: Option<(MemberId, Instant)>,
    /// The longest gap between messages from a leader that was still alive, in the current and in
    /// the previous window.
    longest: [Duration; 2],
    /// Upper limit for recorded gaps. Gaps of this length or more are ignored.
    pub(crate) max_gap: Duration,
    /// Number of a leader's messages that this member has not responded to yet, usually because it
    /// waits for its own disk. The leader sends no more until then, so that time is no silence.
    pub(crate) unanswered: usize,
    window_start: Instant,
    /// Whether this member is campaigning.
    pub(crate) is_campaigning: bool,
    /// Whether this member refused a pre-vote because the candidate's log is behind its own. It
    /// then campaigns as soon as the leader's lease expires.
    is_campaign_requested: bool,
    pub(crate) is_ignoring_leader: bool,
    voted_for_itself: Option<Instant>,
    /// This member does not campaign before this time, so that another candidate can win or its own
    /// last attempt can finish.
    no_campaign_before: Instant,
    /// The silence that the leader's last accepted message announced, if any.
    quiet: Option<QuietPeriod>,
    /// Whether a check has begun that the other members have not been told of yet.
    pub(crate) must_send_wake: bool,
}

#[derive(Clone, Copy, Debug)]
struct QuietPeriod {
    heartbeat_due: Instant,
    /// When this member checks on the leader if nothing prompts it sooner.
    check_due: Instant,
    check_began: Option<Instant>,
}

impl QuietPeriod {
    /// Returns the time from which the leader owes this member a message.
    fn end(&self) -> Instant {
        let began = self.check_began.unwrap_or(self.heartbeat_due);
        began.min(self.heartbeat_due)
    }
}

impl LeaderContact {
    /// Creates a tracker. `max_gap` is the upper limit for the gaps between a leader's messages that
    /// it records.
    pub(crate) fn new(now: Instant, max_gap: Duration) -> Self {
        Self {
            began: now,
            last_contact: None,
            at: None,
            leader: None,
            previous: None,
            longest: [Duration::ZERO; 2],
            max_gap,
            unanswered: 0,
            window_start: now,
            is_campaigning: false,
            is_campaign_requested: false,
            is_ignoring_leader: false,
            voted_for_itself: None,
            no_campaign_before: now,
            quiet: None,
            must_send_wake: false,
        }
    }

    /// Records a message from a leader and returns whether it may be acknowledged. Must be called
    /// before acknowledging, because that starts the leader's lease.
    pub(crate) fn on_leader_message(&mut self, leader: MemberId, now: Instant) -> bool {
        if let Some(last_contact) = self.last_contact
            && self.leader.is_some_and(|(known, _)| known == leader)
        {
            let quiet_end = self.quiet.map_or(last_contact, |quiet| quiet.end());
            let gap = now.saturating_duration_since(last_contact.max(quiet_end));
            self.record_gap(gap, now);
        }
        self.last_contact = Some(now);
        self.is_campaign_requested = false;
        !self.is_ignoring_leader
    }

    /// Prepares this member to vote for itself. Returns `false` if a leader's message has arrived
    /// after `since`, or a leader's lease may still rely on this member.
    /// Until the vote is cast, this member acknowledges no leader's message, because an
    /// acknowledgement would start a lease that the vote violates.
    pub(crate) fn begin_self_vote(
        &mut self,
        since: Instant,
        now: Instant,
        timing: &Timing,
    ) -> bool {
        self.is_ignoring_leader = self.is_silent_since(since) && self.is_lease_expired(now, timing);
        if self.is_ignoring_leader {
            self.voted_for_itself = Some(now);
        }
        self.is_ignoring_leader
    }

    /// Returns whether this member may have been elected too recently for any follower to have
    /// acknowledged it.
    pub(crate) fn may_be_newly_elected(&self, now: Instant, timing: &Timing) -> bool {
        self.voted_for_itself
            .is_some_and(|voted| now.saturating_duration_since(voted) < timing.election_max * 2)
    }

    /// Records that a leader's message was accepted. This can be later than its arrival, because
    /// accepting it may involve a disk write. `quiet_for` is the silence that it announces.
    pub(crate) fn on_message_accepted(
        &mut self,
        leader: MemberId,
        now: Instant,
        quiet_for: Option<Duration>,
    ) {
        let quiet = self.quiet.take();
        if self.leader.is_none_or(|(known, _)| known != leader) {
            let silent_since = self.at.max(quiet.map(|quiet| quiet.end()));
            self.previous = self.leader.map(|(id, _)| id).zip(silent_since);
            self.leader = Some((leader, now));
        }
        self.at = Some(now);
        self.last_contact = self.last_contact.max(Some(now));
        // A quiet heartbeat that arrives during a check was sent before the leader was woken, so
        // normal ones must follow.
        let is_checking = quiet.is_some_and(|quiet| quiet.check_began.is_some());
        if let Some(quiet_for) = quiet_for.filter(|_| !is_checking) {
            let quiet_for = quiet_for.min(QUIET_MAX);
            self.quiet = Some(QuietPeriod {
                heartbeat_due: now + quiet_for,
                check_due: now + quiet_for + quiet_for / 8,
                check_began: None,
            });
        }
    }

    /// Returns when this member must check on a quiet leader at the latest, or `None` if the leader
    /// is not quiet or the check has begun.
    pub(crate) fn check_due(&self) -> Option<Instant> {
        let quiet = self.quiet.filter(|quiet| quiet.check_began.is_none());
        quiet.map(|quiet| quiet.check_due)
    }

    /// Begins a check on a quiet leader, whose silence then counts from `since`. Returns `false` if
    /// the leader is not quiet, or a check already counts from then or earlier.
    pub(crate) fn begin_check(&mut self, since: Instant) -> bool {
        match &mut self.quiet {
            Some(quiet) if quiet.check_began.is_none_or(|began| since < began) => {
                self.must_send_wake |= quiet.check_began.replace(since).is_none();
                true
            }
            _ => false,
        }
    }

    /// Returns the time from which timeouts count. It is never before the last contact, so a quiet
    /// period can only delay a vote.
    fn timeout_start(&self) -> Option<Instant> {
        let check = |quiet: QuietPeriod| quiet.check_began.unwrap_or(quiet.check_due);
        self.last_contact.max(self.quiet.map(check))
    }

    /// Records a message that was rejected because its sender is no longer the leader. If the
    /// sender is the previous leader, it was replaced while still alive, so the time since its last
    /// accepted message is recorded as a gap.
    pub(crate) fn on_message_rejected(&mut self, leader: MemberId, now: Instant) {
        if let Some((_, at)) = self.previous.take_if(|(previous, _)| *previous == leader) {
            self.record_gap(now.saturating_duration_since(at), now);
        }
    }

    /// Records a gap after which the leader was still alive. Gaps beyond the maximum are ignored,
    /// because the message that ends one may be a lost leader's last packet, delayed by the
    /// network.
    fn record_gap(&mut self, silence: Duration, now: Instant) {
        if silence >= self.max_gap {
            return;
        }
        if now - self.window_start > GAP_WINDOW {
            self.longest = [Duration::ZERO, self.longest[0]];
            self.window_start = now;
        }
        self.longest[0] = self.longest[0].max(silence);
    }

    /// Returns whether every leader lease that could rely on this member has expired, and a quiet
    /// leader has had as long to respond to a check.
    pub(crate) fn is_lease_expired(&self, now: Instant, timing: &Timing) -> bool {
        self.unanswered == 0
            && self
                .timeout_start()
                .is_none_or(|start| now.saturating_duration_since(start) >= timing.lease)
    }

    /// Returns when this member starts an election if no leader's message arrives first, or `None`
    /// if it must not campaign. `rank` is the number of members that campaign before this one,
    /// which staggers the candidates. A sole voter (`is_alone`) waits only for the previous
    /// leader's lease to expire.
    pub(crate) fn election_deadline(
        &self,
        timing: &Timing,
        rank: u32,
        is_alone: bool,
    ) -> Option<Instant> {
        if self.unanswered > 0 {
            return None;
        }
        let start = self.timeout_start().unwrap_or(self.began);
        // Other members received the leader's last message slightly later, and refuse votes for
        // that much longer.
        let at_least = timing.lease + timing.lease / 32;
        if self.is_campaign_requested || is_alone {
            // Still wait for the lease, because a leader's message may have arrived at the same
            // time as the other member's pre-vote request.
            return Some((start + at_least).max(self.no_campaign_before));
        }
        let is_known = |since: Instant| start - since >= timing.election_max;
        let time_limit = match self.leader {
            Some((_, since)) if is_known(since) => {
                let longest = self.longest[0].max(self.longest[1]);
                (longest * 2).clamp(at_least, timing.election_max)
            }
            _ => timing.election_max,
        };
        let staggered = start + time_limit + timing.lease / 16 * rank;
        Some(staggered.max(self.no_campaign_before))
    }

    pub(crate) fn request_campaign(&mut self) {
        self.is_campaign_requested = true;
    }

    pub(crate) fn postpone_campaign(&mut self, until: Instant) {
        self.no_campaign_before = self.no_campaign_before.max(until);
    }

    /// Postpones campaigning until `until`, because this member granted a vote or pre-vote. If this
    /// member is campaigning too, it yields only if the other candidate has priority
    /// (`goes_first`), so that exactly one of the two continues.
    pub(crate) fn yield_to_candidate(&mut self, goes_first: bool, until: Instant) {
        if goes_first || !self.is_campaigning {
            self.postpone_campaign(until);
        }
    }

    pub(crate) fn silence(&self, now: Instant) -> Duration {
        now - self.last_contact.unwrap_or(self.began)
    }

    pub(crate) fn is_silent_since(&self, moment: Instant) -> bool {
        self.last_contact
            .is_none_or(|last_contact| last_contact <= moment)
    }

    /// Ends the campaign and postpones the next one until `until`.
    pub(crate) fn end_campaign(&mut self, until: Instant) {
        self.is_campaigning = false;
        self.postpone_campaign(until);
    }

    /// Returns whether a campaign that started at `since` should continue.
    pub(crate) fn may_continue(&self, since: Instant) -> bool {
        self.is_silent_since(since) && self.no_campaign_before <= since
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMING: Timing = Timing::lan();

    /// Returns the election timeout after leader messages that arrived with these gaps.
    fn election_timeout_after(silences_ms: impl IntoIterator<Item = u64>) -> Duration {
        let mut now = Instant::now();
        let mut contact = LeaderContact::new(now, TIMING.election_max);
        for silence in silences_ms {
            now += Duration::from_millis(silence);
            receive_heartbeat(&mut contact, 1, now);
        }
        contact.election_deadline(&TIMING, 0, false).unwrap() - now
    }

    fn receive_heartbeat(contact: &mut LeaderContact, leader: MemberId, now: Instant) {
        contact.on_leader_message(leader, now);
        contact.on_message_accepted(leader, now, None);
    }

    fn receive_quiet_heartbeat(contact: &mut LeaderContact, now: Instant) {
        contact.on_leader_message(1, now);
        contact.on_message_accepted(1, now, Some(TIMING.quiet_interval()));
    }

    /// Returns a follower of a quiet leader, and the time of the last heartbeat.
    fn quiet_follower() -> (LeaderContact, Instant) {
        let began = Instant::now();
        let mut contact = LeaderContact::new(began, TIMING.election_max);
        let now = began + TIMING.quiet_interval();
        receive_quiet_heartbeat(&mut contact, began);
        receive_quiet_heartbeat(&mut contact, now);
        (contact, now)
    }

    #[test]
    fn silence_of_a_quiet_leader_counts_from_the_check() {
        let (mut contact, last) = quiet_follower();
        let now = last + Duration::from_millis(700);
        assert!(!contact.is_lease_expired(now, &TIMING));
        assert!(contact.begin_check(now));
        assert!(!contact.begin_check(now + TIMING.heartbeat));
        assert!(!contact.is_lease_expired(now + TIMING.read_lease(), &TIMING));
        assert!(contact.is_lease_expired(now + TIMING.lease, &TIMING));
        let soon = now + TIMING.lease + TIMING.lease / 32;
        assert_eq!(contact.election_deadline(&TIMING, 0, false), Some(soon));
    }

    #[test]
    fn backdated_check_does_not_shorten_a_lease() {
        let (mut contact, last) = quiet_follower();
        assert!(contact.begin_check(last - TIMING.lease / 2));
        assert!(!contact.is_lease_expired(last + TIMING.read_lease(), &TIMING));
    }

    #[test]
    fn only_the_lateness_of_a_quiet_heartbeat_is_a_gap() {
        let timeout_after = |silence_ms| {
            let (mut contact, last) = quiet_follower();
            let now = last + Duration::from_millis(silence_ms);
            receive_heartbeat(&mut contact, 1, now);
            contact.election_deadline(&TIMING, 0, false).unwrap() - now
        };
        assert_eq!(timeout_after(400), TIMING.lease + TIMING.lease / 32);
        assert_eq!(timeout_after(1_120), Duration::from_millis(240));
    }

    #[test]
    fn quiet_heartbeat_does_not_answer_a_check() {
        let (mut contact, last) = quiet_follower();
        let now = last + TIMING.quiet_interval();
        contact.begin_check(now);
        receive_quiet_heartbeat(&mut contact, now);
        assert_eq!(contact.check_due(), None);
        assert!(contact.is_lease_expired(now + TIMING.lease, &TIMING));
    }

    #[test]
    fn regular_heartbeats_shorten_failure_detection() {
        let soon = TIMING.lease + TIMING.lease / 32;
        assert_eq!(election_timeout_after([60; 100]), soon);
        assert_eq!(election_timeout_after([2; 5000]), soon);
        let once_late = [60; 50].into_iter().chain([120]).chain([60; 50]);
        assert_eq!(
            election_timeout_after(once_late),
            Duration::from_millis(240)
        );
        let long_ago = [60, 120].into_iter().chain([60; 2500]);
        assert_eq!(election_timeout_after(long_ago), soon);
        assert_eq!(
            election_timeout_after([60, 500, 60, 700]),
            TIMING.election_max
        );
    }

    #[test]
    fn new_leader_gets_a_grace_period() {
        assert_eq!(election_timeout_after([]), TIMING.election_max);
        assert_eq!(election_timeout_after([60; 5]), TIMING.election_max);
    }

    #[test]
    fn premature_election_lengthens_the_next_timeout() {
        // Leader 2 succeeds leader 1. A deposed leader's message arrives after `after` heartbeats
        // of leader 2.
        let election_timeout_after = |rejected, after| {
            let mut now = Instant::now();
            let mut contact = LeaderContact::new(now, TIMING.election_max);
            for leader in [1, 2] {
                for beat in 0..50 {
                    now += TIMING.heartbeat;
                    receive_heartbeat(&mut contact, leader, now);
                    if (leader, beat) == (2, after) {
                        contact.on_message_rejected(rejected, now);
                    }
                }
            }
            contact.election_deadline(&TIMING, 0, false).unwrap() - now
        };
        assert!(election_timeout_after(3, 6) < TIMING.lease * 2);
        assert_eq!(election_timeout_after(1, 6), TIMING.election_max);
        // The gap exceeds the maximum, so the old leader really was lost.
        assert!(election_timeout_after(1, 20) < TIMING.lease * 2);
    }

    #[test]
    fn member_ahead_of_a_candidate_campaigns_early() {
        let now = Instant::now();
        let mut contact = LeaderContact::new(now, TIMING.election_max);
        contact.request_campaign();
        let soon = now + TIMING.lease + TIMING.lease / 32;
        assert_eq!(contact.election_deadline(&TIMING, 2, false), Some(soon));
        receive_heartbeat(&mut contact, 1, now);
        let late = now + TIMING.election_max;
        assert_eq!(contact.election_deadline(&TIMING, 0, false), Some(late));
        // A sole voter still waits, because the old leader may hold a read lease that relies on it.
        assert_eq!(contact.election_deadline(&TIMING, 0, true), Some(soon));
        // A leader's message arrived just before the other member's request.
        contact.request_campaign();
        assert_eq!(contact.election_deadline(&TIMING, 0, false), Some(soon));
    }

    #[test]
    fn candidate_acknowledges_nothing_while_voting_for_itself() {
        let now = Instant::now();
        let later = now + TIMING.lease;
        let mut contact = LeaderContact::new(now, TIMING.election_max);
        receive_heartbeat(&mut contact, 1, now);
        let soon = later - TIMING.heartbeat;
        assert!(
            !contact.begin_self_vote(soon, soon, &TIMING),
            "a lease depends on it"
        );
        assert!(!contact.may_be_newly_elected(soon, &TIMING));
        assert!(contact.begin_self_vote(later, later, &TIMING));
        assert!(contact.may_be_newly_elected(later, &TIMING));
        assert!(!contact.may_be_newly_elected(later + TIMING.election_max * 2, &TIMING));
        assert!(!contact.on_leader_message(1, later + TIMING.heartbeat));
        contact.is_ignoring_leader = false;
        let much_later = later + TIMING.lease * 2;
        assert!(
            !contact.begin_self_vote(later, much_later, &TIMING),
            "a leader has made contact since"
        );
        assert!(contact.on_leader_message(1, much_later));
    }

    #[test]
    fn one_of_two_simultaneous_candidates_continues() {
        let now = Instant::now();
        let until = now + TIMING.lease;
        let mut contact = LeaderContact::new(now, TIMING.election_max);
        contact.is_campaigning = true;
        contact.yield_to_candidate(false, until);
        assert!(contact.may_continue(now));
        contact.yield_to_candidate(true, until);
        assert!(!contact.may_continue(now));
        assert!(contact.may_continue(until));
    }

    #[test]
    fn no_campaign_while_a_lease_may_be_active() {
        let now = Instant::now();
        let mut contact = LeaderContact::new(now - Duration::from_secs(9), TIMING.election_max);
        receive_heartbeat(&mut contact, 1, now);
        let deadline = contact.election_deadline(&TIMING, 0, false).unwrap();
        assert!(!contact.is_lease_expired(now + TIMING.read_lease(), &TIMING));
        assert!(contact.is_lease_expired(deadline, &TIMING));
        assert!(contact.election_deadline(&TIMING, 1, false).unwrap() > deadline);
        contact.unanswered = 1;
        assert_eq!(contact.election_deadline(&TIMING, 0, false), None);
    }
}
