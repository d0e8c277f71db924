//! What a member may do when its disk may not hold what it promised.
//!
//! Raft assumes that disks forget nothing. These rules cover disks that were emptied, truncated,
//! rolled back or copied:
//!
//! 1. A member without its log acknowledges nothing and grants no vote, until enough other voters
//!    have told it how far their logs go. One of them then has whatever it had promised.
//! 2. From then on, or once a leader has shown it that entries are missing, it supports only leaders
//!    that go as far, and does not campaign until it has caught up. A file records this state, so
//!    that a restart does not end it.
//! 3. A member never follows a leader that contradicts what it has committed, and serves no read on
//!    which its fingerprint differs from the leader's. It disputes that leader instead.
//! 4. If a majority confirms the leader's history without this member, the member has diverged. It
//!    takes no further part, and the application replaces its directory. The majority of a group
//!    that was put back to before it grew does not count.
//!
//! This file decides, without I/O. `floor` evaluates the answers for rule 1, `fingerprints` keeps the
//! values for rule 3, and `inquiry` asks the other members.

mod fingerprints;
mod floor;
mod inquiry;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::watch;

pub(crate) use self::fingerprints::Fingerprints;
use self::floor::Floor;
pub(crate) use self::inquiry::Inquiry;
use crate::codec::Refusal;
use crate::member::{Member, MemberId};
use crate::types::{LeaderId, LogId};

/// Whether a member's log can be relied on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Integrity {
    Intact,
    /// Its disk has lost entries, which it gets again from the other members.
    CatchingUp,
    /// Its history differs from a leader's, and no majority has confirmed either.
    Disputed,
    /// Its history differs from the majority's. It must start again on an empty directory.
    Diverged,
}

/// How a leader's message relates to the entries that this member knows to be committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fit {
    Consistent,
    /// A later leader wrote some of them. Usually the sender has simply been replaced.
    Outdated,
    /// The sender's log has other entries in their place.
    Conflicting,
}

/// Returns whether the history that `agreeing` have replaces this member's. `configurations` are the
/// voters of that history, and `own_voters` those of this member's.
fn prevails(
    agreeing: &BTreeSet<MemberId>,
    configurations: &[BTreeSet<MemberId>],
    own_voters: &BTreeSet<MemberId>,
) -> bool {
    let twice_agreeing = |voters: &BTreeSet<MemberId>| 2 * voters.intersection(agreeing).count();
    let has_majority = configurations
        .iter()
        .all(|it| twice_agreeing(it) > it.len());
    let includes_own_group = configurations.iter().any(|it| own_voters.is_subset(it));
    let leaves_no_quorum = twice_agreeing(own_voters) >= own_voters.len();
    has_majority && (includes_own_group || leaves_no_quorum)
}

/// What a member knows about the entries that its disk has lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Loss {
    Unknown,
    UpTo(Floor),
}

/// The state of the rules above. A leader is identified by its ballot: its term and its ID.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Guard {
    loss: Option<Loss>,
    /// Whether the disk records a loss.
    is_marked: bool,
    /// An outdated leader that has yet to be asked whether a quorum follows it.
    doubted: Option<LeaderId>,
    /// The last outdated leader that no quorum followed.
    dismissed: Option<LeaderId>,
    disputed: Option<LeaderId>,
    is_diverged: bool,
    /// The members that this one has refused. Its own log may not have their addresses.
    callers: BTreeMap<MemberId, Member>,
}

/// The guard of a running member.
#[derive(Clone, Debug)]
pub(crate) struct SharedGuard(watch::Sender<Guard>);

impl SharedGuard {
    pub(crate) fn new(has_lost_log: bool) -> Self {
        Self(watch::Sender::new(Guard::new(has_lost_log)))
    }

    pub(crate) fn get(&self) -> watch::Ref<'_, Guard> {
        self.0.borrow()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Guard> {
        self.0.subscribe()
    }

    /// Runs `change`, and wakes the subscribers if it had an effect.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Guard)) {
        self.0.send_if_modified(|guard| {
            let before = guard.clone();
            change(guard);
            *guard != before
        });
    }
}

impl Guard {
    fn new(has_lost_log: bool) -> Self {
        Self {
            loss: has_lost_log.then_some(Loss::Unknown),
            is_marked: has_lost_log,
            ..Self::default()
        }
    }

    pub(crate) const fn integrity(&self) -> Integrity {
        if self.is_diverged {
            Integrity::Diverged
        } else if self.disputed.is_some() {
            Integrity::Disputed
        } else if self.loss.is_some() || self.is_marked {
            Integrity::CatchingUp
        } else {
            Integrity::Intact
        }
    }

    /// Returns whether this member has every entry that it has acknowledged.
    pub(crate) const fn has_whole_log(&self) -> bool {
        self.loss.is_none() && !self.is_diverged
    }

    pub(crate) const fn may_read(&self) -> bool {
        self.disputed.is_none() && !self.is_diverged
    }

    /// Decides whether a leader's message reaches consensus. `has_leader` is whether this member
    /// knows of a live leader, and matters only for an outdated sender.
    pub(crate) fn admit_leader(
        &mut self,
        ballot: LeaderId,
        fit: Fit,
        has_leader: bool,
    ) -> Result<(), Refusal> {
        if self.is_diverged || self.disputed == Some(ballot) {
            return Err(Refusal::Disputed);
        }
        match self.loss {
            Some(Loss::Unknown) => return Err(Refusal::LogMissing),
            Some(Loss::UpTo(floor)) if ballot < floor.ballot => return Err(Refusal::LogMissing),
            Some(Loss::UpTo(_)) | None => {}
        }
        match fit {
            Fit::Conflicting => {
                self.dispute(ballot);
                Err(Refusal::Disputed)
            }
            // Consensus would depose the sender, although a majority that was rolled back may have
            // elected it and acknowledged writes since.
            Fit::Outdated if !has_leader && self.dismissed != Some(ballot) => {
                self.doubted = Some(ballot);
                Err(Refusal::NotNow)
            }
            Fit::Outdated | Fit::Consistent => Ok(()),
        }
    }

    /// Decides whether this member may support a candidate whose log ends at `last_log`.
    pub(crate) fn admit_candidate(
        &self,
        ballot: LeaderId,
        last_log: Option<LogId>,
    ) -> Result<(), Refusal> {
        let is_opponent = self.disputed.is_some_and(|it| it.node_id == ballot.node_id);
        if self.is_diverged || is_opponent {
            return Err(Refusal::Disputed);
        }
        match self.loss {
            None => Ok(()),
            Some(Loss::UpTo(floor)) if ballot >= floor.ballot && last_log >= floor.last_log => {
                Ok(())
            }
            Some(_) => Err(Refusal::LogMissing),
        }
    }

    /// Records that this member's log matches a leader's up to `last`, on disk.
    pub(crate) fn matched(&mut self, ballot: LeaderId, last: Option<LogId>) {
        self.disputed.take_if(|disputed| *disputed != ballot);
        self.loss
            .take_if(|loss| matches!(loss, Loss::UpTo(floor) if last >= floor.last_log));
    }

    /// Records that this member lacks `acknowledged`, which it had confirmed to a leader.
    pub(crate) fn found_missing(&mut self, ballot: LeaderId, acknowledged: Option<LogId>) {
        let known = match self.loss {
            Some(Loss::UpTo(floor)) => floor.last_log,
            Some(Loss::Unknown) | None => None,
        };
        let last_log = acknowledged.max(known);
        self.loss = Some(Loss::UpTo(Floor { ballot, last_log }));
    }

    /// Records the other voters' answers. Every floor is safe, so the lowest counts: an entry or a
    /// candidacy that set an earlier one may never be committed or succeed.
    fn measured(&mut self, found: Floor) {
        self.loss = self.loss.map(|loss| match loss {
            Loss::Unknown => Loss::UpTo(found),
            Loss::UpTo(known) => Loss::UpTo(Floor {
                ballot: known.ballot.min(found.ballot),
                last_log: known.last_log.min(found.last_log),
            }),
        });
    }

    /// Records that this member forms a new group, to which it has promised nothing.
    pub(crate) const fn begin_group(&mut self) {
        self.loss = None;
    }

    pub(crate) const fn dispute(&mut self, ballot: LeaderId) {
        self.disputed = Some(ballot);
    }

    pub(crate) const fn diverge(&mut self) {
        self.is_diverged = true;
    }

    pub(crate) fn add_caller(&mut self, caller: Member) {
        if self.integrity() != Integrity::Intact {
            self.callers.insert(caller.id, caller);
        }
    }
}
