//! Scripted histories for cases that rarely occur by chance.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use tokio::time::{Instant, timeout};

use super::cluster::{Cluster, TIMING};
use super::network::RunningMember;
use super::observer::Observer;
use super::registers::Change;
use super::steps::{self, Process, pause};
use crate::codec::{self, Candidacy, Request, RequestBody, Response};
use crate::members::tests::begin_joint_removal;
use crate::types::{LogId, Vote, log_id};
use crate::{MemberId, MembershipError};

/// Runs `scenario` on a cluster of three that member 1 leads.
pub(super) fn simulate<F>(scenario: impl FnOnce(Arc<Cluster>) -> F + 'static)
where
    F: Future<Output = Result<(), String>> + 'static,
{
    let result = steps::run(1, async move {
        let cluster = Cluster::new(Arc::new(Observer::new(None)), false);
        cluster.form(3).await?;
        let outcome = scenario(cluster.clone()).await;
        // Break the reference cycle between the members and the network.
        cluster.network.close();
        outcome
    });
    result.flatten().unwrap();
}

pub(super) fn find(cluster: &Cluster, id: MemberId) -> Result<RunningMember, String> {
    let up = cluster.network.find(id);
    up.ok_or_else(|| format!("member {id} is down"))
}

#[test]
fn leader_with_a_stopped_clock_confirms_no_read() {
    simulate(|cluster| async move {
        let old_leader = find(&cluster, 1)?;
        // Isolate the old leader, so that it cannot learn of its successor.
        cluster.network.cut([(1, 2), (2, 1), (1, 3), (3, 1)]);
        steps::hold(old_leader.process, None, true);
        let began = Instant::now();
        let leads = |id| find(&cluster, id).is_ok_and(|up| up.raft.status().is_leader());
        while !leads(2) && !leads(3) {
            pause(1..=10).await;
        }
        steps::set_clock_back(old_leader.process, began.elapsed());
        steps::hold(old_leader.process, None, false);
        let raft = old_leader.raft.clone();
        let read = async move { raft.read_barrier_confirmed().await };
        match steps::run_in_process(old_leader.process, read).await {
            Some(Err(_)) => Ok(()),
            read => Err(format!("it has read: {read:?}")),
        }
    });
}

#[test]
fn follower_read_waits_for_its_state_machine() {
    simulate(|cluster| async move {
        let leader = find(&cluster, 1)?;
        let follower = find(&cluster, 2)?;
        let machine = Some("raft-machine");
        steps::hold(follower.process, machine, true);
        let written = write(&leader).await?;
        let raft = follower.raft.clone();
        let read = async move { raft.read_barrier_anywhere().await };
        let mut read = pin!(steps::run_in_process(follower.process, read));
        if let Ok(read) = timeout(Duration::from_secs(1), read.as_mut()).await {
            return Err(format!("it has read too soon: {read:?}"));
        }
        steps::hold(follower.process, machine, false);
        match read.await {
            Some(Ok(index)) if index >= written => Ok(()),
            read => Err(format!("it did not read {written}: {read:?}")),
        }
    });
}

#[test]
fn restarted_member_does_not_vote_while_a_lease_may_be_active() {
    simulate(|cluster| async move {
        let before = find(&cluster, 2)?.process;
        // Member 2 receives nothing more from the leader.
        cluster.network.cut([(1, 2)]);
        cluster.crash(2, 0);
        let restarted = wait_for_restart(&cluster, 2, before).await;
        let began = Instant::now();
        let all = Some(log_id(99, 3, 999));
        while began.elapsed() < TIMING.read_lease() {
            if would_vote(&restarted, all).await? {
                return Err(format!("it would vote after {:?}", began.elapsed()));
            }
            pause(1..=10).await;
        }
        // It must vote eventually, or the check above proves nothing.
        while !would_vote(&restarted, all).await? {
            pause(1..=10).await;
        }
        Ok(())
    });
}

#[test]
fn member_with_a_rolled_back_disk_catches_up_without_an_election() {
    simulate(|cluster| async move {
        let leader = find(&cluster, 1)?;
        let (before, written) = lose_writes(&cluster, &leader).await?;
        let restarted = wait_for_restart(&cluster, 2, before).await;
        let reached = restarted.raft.wait_applied(written, Duration::from_secs(5));
        reached.await.map_err(|error| error.to_string())?;
        match leader.raft.status() {
            status if status.is_leader() => Ok(()),
            status => Err(format!("it is no longer the leader: {status:#?}")),
        }
    });
}

#[test]
fn member_with_a_rolled_back_disk_elects_no_leader_missing_its_entries() {
    simulate(|cluster| async move {
        let leader = find(&cluster, 1)?;
        let (before, _) = lose_writes(&cluster, &leader).await?;
        // Member 2 receives from the leader, but cannot report that entries are missing.
        cluster.network.cut([(2, 1)]);
        let restarted = wait_for_restart(&cluster, 2, before).await;
        while restarted.raft.last_contact().is_none() {
            pause(1..=2).await;
        }
        cluster.network.cut([(1, 2)]);
        let metrics = restarted.raft.consensus().data_metrics();
        let remaining_log = metrics.borrow_watched().last_log;
        // Wait out the period after a restart in which it refuses all votes.
        while !would_vote(&restarted, Some(log_id(99, 3, 999))).await? {
            pause(1..=10).await;
        }
        if would_vote(&restarted, remaining_log).await? {
            Err(format!(
                "it would vote for a candidate that has only {remaining_log:?}"
            ))
        } else {
            Ok(())
        }
    });
}

#[test]
fn snapshot_lost_in_transit_is_resent() {
    simulate(|cluster| async move {
        let leader = find(&cluster, 1)?;
        let follower = find(&cluster, 2)?;
        cluster.network.cut([(1, 2)]);
        let mut written = write(&leader).await?;
        while leader.raft.status().purged <= follower.raft.status().last_log {
            written = write(&leader).await?;
        }
        // Let the snapshot be sent and lost.
        pause(400..=500).await;
        cluster.network.heal();
        let reached = follower.raft.wait_applied(written, Duration::from_secs(10));
        reached.await.map_err(|error| error.to_string())
    });
}

#[test]
fn a_leader_that_finished_its_own_removal_changes_nothing_more() {
    simulate(|cluster| async move {
        let previous = find(&cluster, 1)?;
        let leader = find(&cluster, 3)?;
        cluster.network.cut([(1, 2), (1, 3)]);
        let consensus = previous.raft.consensus().clone();
        let removal = async move {
            let change = begin_joint_removal(consensus, 3);
            timeout(Duration::from_millis(50), change).await.is_err()
        };
        if steps::run_in_process(previous.process, removal).await != Some(true) {
            return Err("the removal was not left half done".into());
        }
        cluster.network.heal();
        let raft = previous.raft.clone();
        let transfer = async move { raft.transfer_leader(Some(3)).await };
        let transfer = steps::run_in_process(previous.process, transfer).await;
        if !matches!(transfer, Some(Ok(()))) {
            return Err(format!("member 3 does not lead: {transfer:?}"));
        }
        while !leader.raft.status().is_leader() {
            pause(1..=2).await;
        }
        let raft = leader.raft.clone();
        let second_removal = async move { raft.remove_member(2).await };
        match steps::run_in_process(leader.process, second_removal).await {
            Some(Err(MembershipError::NotLeader { .. })) => {}
            second_removal => return Err(format!("it did not refuse: {second_removal:?}")),
        }
        // The other members no longer contact it, so it must step down by itself.
        cluster.network.cut([(1, 3), (2, 3)]);
        tokio::time::sleep(TIMING.election_max * 2).await;
        if leader.raft.status().is_leader() {
            Err("the removed member is still a leader".into())
        } else {
            Ok(())
        }
    });
}

#[test]
fn proposals_wait_for_the_batch_before_them_but_not_for_long() {
    simulate(|cluster| async move {
        let leader = find(&cluster, 1)?;
        let before = write(&leader).await?;
        let metrics = leader.raft.consensus().data_metrics();
        let appended = || Some(metrics.borrow_watched().last_log?.index - before);
        // No batch can be committed from here on.
        cluster.network.cut([(1, 2), (1, 3)]);
        for _ in 0..3 {
            let leader = leader.clone();
            steps::spawn(async move { drop(write(&leader).await) });
            pause(1..=1).await;
        }
        let at_first = appended();
        pause(20..=20).await;
        match (at_first, appended()) {
            (Some(1), Some(3)) => Ok(()),
            seen => Err(format!("appended at first, and finally: {seen:?}")),
        }
    });
}

/// Writes through the leader, then rolls member 2's disk back to before the writes. Returns member
/// 2's old process and the last index written.
async fn lose_writes(cluster: &Cluster, leader: &RunningMember) -> Result<(Process, u64), String> {
    let up = find(cluster, 2)?;
    let machine = cluster.machine(2).ok_or("member 2 has no machine")?;
    let older = machine.disk.volume();
    let mut written = 0;
    for _ in 0..5 {
        written = write(leader).await?;
    }
    let has_all = || {
        let status = leader.raft.status();
        let peer = status.peers.get(&2);
        peer.is_some_and(|peer| peer.matched >= Some(written))
    };
    while !has_all() {
        pause(1..=2).await;
    }
    cluster.roll_back_disk(2, older);
    Ok((up.process, written))
}

/// Writes an entry and returns its index.
pub(super) async fn write(leader: &RunningMember) -> Result<u64, String> {
    write_to(leader, 0).await
}

pub(super) async fn write_to(leader: &RunningMember, register: u64) -> Result<u64, String> {
    let change = Change {
        register,
        from: None,
        to: 1,
    };
    let raft = leader.raft.clone();
    let write = async move { raft.propose(change.encode()).await };
    match steps::run_in_process(leader.process, write).await {
        Some(Ok(written)) => Ok(written.index),
        written => Err(format!("nothing was written: {written:?}")),
    }
}

/// Waits until a member has restarted in a new process.
pub(super) async fn wait_for_restart(
    cluster: &Cluster,
    id: MemberId,
    before: Process,
) -> RunningMember {
    loop {
        match find(cluster, id) {
            Ok(up) if up.process != before => return up,
            _ => pause(1..=2).await,
        }
    }
}

/// Returns whether member 2 grants a pre-vote to member 3 with a log that ends at `last`.
async fn would_vote(up: &RunningMember, last: Option<LogId>) -> Result<bool, String> {
    let vote = Vote::new(99, 3);
    let request = codec::encode(&Request {
        to: 2,
        from: 3,
        ask: RequestBody::PreVote(Candidacy {
            vote,
            last_log_id: last,
            is_transfer: false,
        }),
    });
    let request = request.map_err(|error| error.to_string())?;
    let raft = up.raft.clone();
    let response = steps::run_in_process(up.process, async move { raft.serve(request).await });
    let response = response.await.ok_or("member 2 has ended")?;
    let response = codec::decode::<Response>(&response).map_err(|error| error.to_string())?;
    Ok(matches!(response, Response::Vote(response) if response.vote_granted))
}
