//! Describes the Raft group as one manager sees it.

use std::time::Duration;

use swarmr_manager::Manager;
use swarmr_protocol::status::Consensus;
use swarmr_raft::Integrity;
use swarmr_spec::NodeId;

/// A voter that has not responded to the leader for this long, or for Raft's longest election
/// timeout, is shown as unreachable.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(2);

pub(super) fn of(manager: &Manager) -> Consensus {
    let status = manager.store().status();
    let missing = manager.store().missing();
    let id_of = |member: &swarmr_raft::Member| member.label.parse::<NodeId>().ok();
    let missed_since = |member: &swarmr_raft::Member| {
        let id = id_of(member)?;
        Some((id, missing.since(id)?))
    };
    let time_limit = UNREACHABLE_AFTER.max(manager.store().raft().timing().election_max);
    let is_unreachable = |member: &&swarmr_raft::Member| match status.peers.get(&member.id) {
        Some(peer) => peer.last_ack.is_none_or(|at| at.elapsed() > time_limit),
        // Only the leader is in contact with all voters. Followers rely on gossip.
        None => !status.is_leader() && missed_since(member).is_some(),
    };
    let raft = manager.store().raft();
    let own = (manager.store().here(), *raft.integrity().borrow());
    let mut integrities = vec![own];
    // A follower's knowledge dates from when it last led or campaigned.
    let is_following = !status.is_leader()
        && raft
            .last_contact()
            .is_some_and(|at| at.elapsed() < time_limit);
    if !is_following {
        let others = raft.abstaining().into_iter();
        integrities.extend(others.filter_map(|(id, it)| Some((id_of(status.member(id)?)?, it))));
    }
    let having = |wanted: &[Integrity]| {
        let matching = integrities.iter().filter(|(_, it)| wanted.contains(it));
        matching.map(|(node, _)| *node).collect()
    };
    Consensus {
        catching_up: having(&[Integrity::CatchingUp]),
        disputing: having(&[Integrity::Disputed, Integrity::Diverged]),
        term: status.term,
        leader: status.leader.as_ref().and_then(id_of),
        voters: status.members.iter().filter_map(id_of).collect(),
        unreachable: status
            .members
            .iter()
            .filter(is_unreachable)
            .filter_map(id_of)
            .collect(),
        missed_since: status.members.iter().filter_map(missed_since).collect(),
        last_log_index: status.last_log.unwrap_or(0),
        applied_index: status.applied.unwrap_or(0),
    }
}
