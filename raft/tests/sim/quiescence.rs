//! Scripted histories in which the group is idle, so that its leader sends slow heartbeats.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::cluster::{Cluster, JOIN_TIMEOUT, member};
use super::directed_tests::{find, wait_for_restart, write};
use super::latency::{simulate, time_to_write};
use super::steps::{self, pause};
use crate::{MemberId, ProposeError, ReadError};

const ISOLATED_LEADER: [(MemberId, MemberId); 4] = [(1, 2), (2, 1), (1, 3), (3, 1)];

/// Runs `scenario` on three members, at a random moment after their leader, member 1, has become
/// quiet.
fn simulate_quiet<F>(scenario: impl Fn(Arc<Cluster>) -> F + Copy + 'static)
where
    F: Future<Output = Result<(), String>> + 'static,
{
    simulate("a quiet group", move |cluster| async move {
        cluster.form(3).await?;
        become_quiet(&cluster).await?;
        scenario(cluster).await
    });
}

async fn become_quiet(cluster: &Cluster) -> Result<(), String> {
    pause(2_000..=3_000).await;
    if find(cluster, 1)?.raft.is_quiet() {
        Ok(())
    } else {
        Err("member 1 is not a quiet leader".into())
    }
}

/// Signals a member as the application does before it forwards a request.
async fn wake(cluster: &Cluster, id: MemberId) -> Result<(), String> {
    let up = find(cluster, id)?;
    let woken = steps::run_in_process(up.process, async move { up.raft.wake() }).await;
    woken.ok_or_else(|| format!("member {id} has ended"))
}

async fn read(cluster: &Cluster, id: MemberId) -> Result<Result<u64, ReadError>, String> {
    let up = find(cluster, id)?;
    let read = async move { up.raft.read_barrier_anywhere().await };
    let read = steps::run_in_process(up.process, read).await;
    read.ok_or_else(|| format!("member {id} has ended"))
}

/// Returns the number of heartbeats that are sent in the next ten seconds.
async fn count_heartbeats(cluster: &Cluster) -> u64 {
    let before = cluster.network.heartbeats();
    sleep(Duration::from_secs(10)).await;
    cluster.network.heartbeats() - before
}

fn assert_no_election(cluster: &Cluster) {
    for (id, up) in cluster.network.up() {
        assert_eq!(up.raft.status().term, 1, "term of member {id}");
    }
}

async fn check_failover_within(cluster: &Cluster, limit_ms: u64) -> Result<(), String> {
    let took = time_to_write(cluster, &[2, 3]).await?;
    println!("failover in {took:?}");
    if took <= Duration::from_millis(limit_ms) {
        Ok(())
    } else {
        Err(format!("the failover took {took:?}"))
    }
}

#[test]
fn idle_leader_sends_one_heartbeat_a_second_until_the_next_write() {
    simulate_quiet(|cluster| async move {
        let heartbeats = count_heartbeats(&cluster).await;
        assert!((18..=20).contains(&heartbeats), "{heartbeats}");
        let leader = find(&cluster, 1)?;
        let began = Instant::now();
        write(&leader).await?;
        // At most two round trips.
        let took = began.elapsed();
        assert!(took < Duration::from_millis(20), "{took:?}");
        assert!(!leader.raft.is_quiet());
        become_quiet(&cluster).await?;
        assert_no_election(&cluster);
        Ok(())
    });
}

#[test]
fn heartbeats_and_writes_wake_no_subscriber_on_a_follower() {
    simulate_quiet(|cluster| async move {
        let mut status = find(&cluster, 2)?.raft.watch();
        status.mark_unchanged();
        write(&find(&cluster, 1)?).await?;
        become_quiet(&cluster).await?;
        assert!(!status.has_changed().unwrap());
        Ok(())
    });
}

#[test]
fn isolated_follower_never_raises_its_term() {
    simulate_quiet(|cluster| async move {
        cluster.network.cut([(3, 1), (1, 3), (3, 2), (2, 3)]);
        // Longer than openraft's own lease and election timeout together.
        sleep(Duration::from_secs(60)).await;
        assert_no_election(&cluster);
        Ok(())
    });
}

#[test]
fn reads_wake_a_quiet_leader() {
    simulate_quiet(|cluster| async move {
        for id in [1, 2] {
            become_quiet(&cluster).await?;
            let outcome = read(&cluster, id).await?;
            assert!(outcome.is_ok(), "member {id}: {outcome:?}");
            assert!(!find(&cluster, 1)?.raft.is_quiet());
        }
        assert_no_election(&cluster);
        Ok(())
    });
}

#[test]
fn request_replaces_a_dead_quiet_leader_within_one_timeout() {
    for id in [2, 3] {
        simulate_quiet(move |cluster| async move {
            cluster.network.cut(ISOLATED_LEADER);
            wake(&cluster, id).await?;
            check_failover_within(&cluster, 250).await
        });
    }
}

#[test]
fn read_on_a_follower_replaces_a_dead_quiet_leader() {
    simulate_quiet(|cluster| async move {
        cluster.network.cut(ISOLATED_LEADER);
        let reader = cluster.clone();
        steps::spawn(async move { drop(read(&reader, 2).await) });
        check_failover_within(&cluster, 250).await
    });
}

#[test]
fn dead_quiet_leader_is_replaced_without_a_request() {
    simulate_quiet(|cluster| async move {
        cluster.network.cut(ISOLATED_LEADER);
        check_failover_within(&cluster, 1_400).await
    });
}

#[test]
fn voter_that_missed_the_end_of_the_quiet_period_adds_half_a_timeout() {
    simulate_quiet(|cluster| async move {
        // Only member 3 learns that the leader has woken.
        cluster.network.cut([(1, 2)]);
        wake(&cluster, 1).await?;
        pause(10..=10).await;
        cluster.network.cut(ISOLATED_LEADER);
        check_failover_within(&cluster, 300).await
    });
}

#[test]
fn quiet_leader_that_receives_nothing_lets_another_be_elected() {
    simulate_quiet(|cluster| async move {
        cluster.network.cut([(2, 1), (3, 1)]);
        check_failover_within(&cluster, 2_500).await
    });
}

#[test]
fn follower_that_is_cut_off_from_a_quiet_leader_cannot_depose_it() {
    for links in [&[(1, 3)][..], &[(3, 1)], &[(1, 3), (3, 1)]] {
        simulate_quiet(move |cluster| async move {
            cluster.network.cut(links.iter().copied());
            wake(&cluster, 3).await?;
            sleep(Duration::from_secs(3)).await;
            assert!(!find(&cluster, 1)?.raft.is_quiet());
            assert_no_election(&cluster);
            Ok(())
        });
    }
}

#[test]
fn restarted_follower_does_not_depose_a_quiet_leader() {
    simulate_quiet(|cluster| async move {
        let before = find(&cluster, 3)?.process;
        steps::kill(before);
        wait_for_restart(&cluster, 3, before).await;
        sleep(Duration::from_secs(2)).await;
        become_quiet(&cluster).await?;
        assert_no_election(&cluster);
        Ok(())
    });
}

#[test]
fn stalled_hosts_cause_no_election_in_a_quiet_group() {
    // A leader that is not quiet is replaced after a stall of 155 ms.
    for (ids, stall_ms) in [(&[1][..], 250), (&[2, 3], 650), (&[1, 2, 3], 1_500)] {
        simulate_quiet(move |cluster| async move {
            let hold = |is_held| {
                for up in ids.iter().filter_map(|id| cluster.network.find(*id)) {
                    steps::hold(up.process, None, is_held);
                }
            };
            hold(true);
            sleep(Duration::from_millis(stall_ms)).await;
            hold(false);
            sleep(Duration::from_secs(3)).await;
            assert_no_election(&cluster);
            Ok(())
        });
    }
}

#[test]
fn leader_that_was_cut_off_while_quiet_appends_nothing_and_serves_no_read() {
    simulate_quiet(|cluster| async move {
        cluster.network.cut(ISOLATED_LEADER);
        let old = find(&cluster, 1)?;
        let before = old.raft.status().last_log;
        sleep(old.raft.timing().election_max).await;
        let raft = old.raft.clone();
        let write = async move { raft.propose(bytes::Bytes::new()).await };
        let refused = steps::run_in_process(old.process, write).await;
        assert_eq!(refused, Some(Err(ProposeError::NoQuorum)));
        assert_eq!(old.raft.status().last_log, before);
        assert_eq!(read(&cluster, 1).await?, Err(ReadError::NoQuorum));
        Ok(())
    });
}

#[test]
fn quiet_leader_changes_members_and_hands_over() {
    simulate_quiet(|cluster| async move {
        let leader = find(&cluster, 1)?;
        cluster.add(4).await;
        let raft = leader.raft.clone();
        let add = async move { raft.add_member(member(4), JOIN_TIMEOUT).await };
        let added = steps::run_in_process(leader.process, add).await;
        assert!(matches!(added, Some(Ok(()))), "{added:?}");
        become_quiet(&cluster).await?;
        let raft = leader.raft.clone();
        let transfer = async move { raft.transfer_leader(None).await };
        let began = Instant::now();
        let moved = steps::run_in_process(leader.process, transfer).await;
        assert!(matches!(moved, Some(Ok(()))), "{moved:?}");
        let took = began.elapsed();
        assert!(took < Duration::from_millis(150), "{took:?}");
        Ok(())
    });
}
