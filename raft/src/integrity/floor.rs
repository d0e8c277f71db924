//! Bounds what a member may have promised before it lost its log, from the other members' answers.

use std::collections::{BTreeMap, BTreeSet};

use crate::codec::LogStatus;
use crate::member::MemberId;
use crate::types::{LeaderId, LogId};

/// No vote of the member has elected a later leader than `ballot`, and no entry was committed with
/// its help that a log which ends at `last_log` lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Floor {
    pub(super) ballot: LeaderId,
    pub(super) last_log: Option<LogId>,
}

/// Returns the answer of the member with the newest whole log.
pub(super) fn newest(answers: &BTreeMap<MemberId, LogStatus>) -> Option<&LogStatus> {
    let whole = answers.values().filter(|it| it.has_whole_log);
    whole.max_by_key(|it| it.last_log)
}

/// Returns the floor of member `own`, if the answers are enough to determine it.
pub(super) fn find(own: MemberId, answers: &BTreeMap<MemberId, LogStatus>) -> Option<Floor> {
    let newest = newest(answers)?;
    // Half of the voters, rounded up, have a member in common with every quorum.
    let meets_every_quorum = |voters: &BTreeSet<MemberId>| {
        let is_witness = |id: &&MemberId| answers.get(id).is_some_and(|it| it.has_whole_log);
        voters.iter().filter(is_witness).count() >= voters.len().div_ceil(2)
    };
    let configurations = newest.membership.get_joint_config();
    let ballot = answers.values().map(|it| it.ballot).max()?;
    // The leader may still count an acknowledgement for an entry that only it has.
    let has_leader_answered = ballot.node_id == own || answers.contains_key(&ballot.node_id);
    let is_enough = !configurations.is_empty() && configurations.iter().all(meets_every_quorum);
    (is_enough && has_leader_answered).then_some(Floor {
        ballot,
        last_log: newest.last_log,
    })
}
