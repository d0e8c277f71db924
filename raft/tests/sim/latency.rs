//! Scripted histories with distant members and slow disks.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::cluster::Cluster;
use super::directed_tests::{find, wait_for_restart, write};
use super::network::RunningMember;
use super::observer::Observer;
use super::steps::{self, pause};
use crate::{MemberId, ProposeError, Timing};

/// Round trips and flush times in milliseconds, each with the longest failover that is accepted.
const CONDITIONS: [(u64, u64, u64); 6] = [
    (1, 0, 250),
    (80, 0, 900),
    (180, 0, 1_900),
    (300, 0, 3_100),
    (1, 800, 11_000),
    (300, 800, 15_000),
];

const SEEDS: u64 = 10;
const IDLE: Duration = Duration::from_secs(25);
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs `scenario` with each seed, on hosts that have the timing for a LAN.
pub(super) fn simulate<F>(what: &str, scenario: impl Fn(Arc<Cluster>) -> F + Copy + 'static)
where
    F: Future<Output = Result<(), String>> + 'static,
{
    for seed in 1..=SEEDS {
        let result = steps::run(seed, async move {
            let cluster = Cluster::new(Arc::new(Observer::new(None)), true);
            cluster.configure(|config| config.timing = Timing::lan());
            let outcome = scenario(cluster.clone()).await;
            // Break the reference cycle between the members and the network.
            cluster.network.close();
            outcome
        });
        assert_eq!(result.flatten(), Ok(()), "{what}, seed {seed}");
    }
}

fn set_latency(cluster: &Cluster, round_trip_ms: u64, flush_ms: u64) {
    let round_trip = Duration::from_millis(round_trip_ms);
    cluster.network.set_round_trip(round_trip);
    steps::set_flush_time(Duration::from_millis(flush_ms));
}

/// Checks that member 1 stays the leader of its first term through writes, reads and idle time.
async fn check_leader_is_stable(cluster: &Cluster) -> Result<(), String> {
    let leader = find(cluster, 1)?;
    for _ in 0..10 {
        write(&leader).await?;
        let follower = find(cluster, 2)?;
        let read = async move { follower.raft.read_barrier_anywhere().await };
        let read = steps::run_in_process(follower.process, read).await;
        if !matches!(read, Some(Ok(_))) {
            return Err(format!("the read failed: {read:?}"));
        }
    }
    sleep(IDLE).await;
    write(&leader).await?;
    let up = cluster.network.up();
    let terms: Vec<_> = up.iter().map(|(_, up)| up.raft.status().term).collect();
    if terms == [1, 1, 1] {
        Ok(())
    } else {
        Err(format!("there were elections: terms {terms:?}"))
    }
}

/// Returns the time until one of `members` has accepted a write.
pub(super) async fn time_to_write(
    cluster: &Cluster,
    members: &[MemberId],
) -> Result<Duration, String> {
    let began = Instant::now();
    while began.elapsed() < Duration::from_secs(60) {
        let mut up = members.iter().filter_map(|id| cluster.network.find(*id));
        let leader: Option<RunningMember> = up.find(|up| up.raft.status().is_leader());
        if let Some(leader) = leader
            && write(&leader).await.is_ok()
        {
            return Ok(began.elapsed());
        }
        pause(1..=1).await;
    }
    Err("no leader accepts writes".into())
}

#[test]
fn extended_distant_and_slow_members_form_a_group_keep_their_leader_and_fail_over() {
    for (round_trip, flush, longest) in CONDITIONS {
        let what = format!("round trip {round_trip} ms, flush {flush} ms");
        simulate(&what, move |cluster| async move {
            set_latency(&cluster, round_trip, flush);
            cluster.form_within(3, JOIN_TIMEOUT).await?;
            check_leader_is_stable(&cluster).await?;
            // The failure comes under traffic, when both followers know that the leader is awake.
            write(&find(&cluster, 1)?).await?;
            cluster.network.cut([(1, 2), (2, 1), (1, 3), (3, 1)]);
            let took = time_to_write(&cluster, &[2, 3]).await?;
            println!("round trip {round_trip} ms, flush {flush} ms: failover in {took:?}");
            if took <= Duration::from_millis(longest) {
                Ok(())
            } else {
                Err(format!("the failover took {took:?}"))
            }
        });
    }
}

#[test]
fn extended_leader_survives_a_sudden_slowdown_and_the_timing_recovers() {
    for (round_trip, flush, _) in CONDITIONS {
        let what = format!("round trip {round_trip} ms, flush {flush} ms");
        simulate(&what, move |cluster| async move {
            cluster.form(3).await?;
            pause(5_000..=10_000).await;
            set_latency(&cluster, round_trip, flush);
            check_leader_is_stable(&cluster).await?;
            set_latency(&cluster, 0, 0);
            check_leader_is_stable(&cluster).await?;
            for (id, up) in cluster.network.up() {
                assert_eq!(up.raft.timing(), Timing::lan(), "member {id}");
            }
            Ok(())
        });
    }
}

#[test]
fn extended_distant_and_slow_members_elect_a_leader_after_all_have_restarted() {
    for (round_trip, flush, _) in CONDITIONS {
        let what = format!("round trip {round_trip} ms, flush {flush} ms");
        simulate(&what, move |cluster| async move {
            cluster.form(3).await?;
            sleep(Duration::from_secs(2)).await;
            set_latency(&cluster, round_trip, flush);
            let before = cluster.network.up();
            for (_, up) in &before {
                steps::kill(up.process);
            }
            for (id, up) in before {
                wait_for_restart(&cluster, id, up.process).await;
            }
            time_to_write(&cluster, &[1, 2, 3]).await?;
            let term = || find(&cluster, 1).map(|up| up.raft.status().term);
            sleep(Duration::from_secs(5)).await;
            let elected = term()?;
            sleep(IDLE).await;
            assert_eq!(term()?, elected);
            Ok(())
        });
    }
}

#[test]
fn leader_with_longer_timing_serves_no_read_after_its_successor_has_written() {
    simulate("a longer lease on the leader", |cluster| async move {
        cluster.configure(|config| {
            let lease = Duration::from_secs(if config.id == 1 { 5 } else { 0 });
            config.timing = Timing::lan().with_lease_at_least(lease);
        });
        cluster.form(3).await?;
        sleep(Duration::from_secs(2)).await;
        cluster.network.cut([(1, 2), (2, 1), (1, 3), (3, 1)]);
        time_to_write(&cluster, &[2, 3]).await?;
        let old = find(&cluster, 1)?;
        let read = async move { old.raft.read_barrier().await };
        match steps::run_in_process(old.process, read).await {
            Some(Err(_)) => Ok(()),
            read => Err(format!("it has read: {read:?}")),
        }
    });
}

#[test]
fn leader_that_receives_nothing_refuses_writes_and_lets_another_be_elected() {
    simulate("a one-way partition", |cluster| async move {
        cluster.form(3).await?;
        sleep(Duration::from_secs(2)).await;
        write(&find(&cluster, 1)?).await?;
        cluster.network.cut([(2, 1), (3, 1)]);
        let took = time_to_write(&cluster, &[2, 3]).await?;
        assert!(took < Timing::lan().election_max * 3, "{took:?}");
        let old = find(&cluster, 1)?;
        let before = old.raft.status().last_log;
        let raft = old.raft.clone();
        let write = async move { raft.propose(bytes::Bytes::new()).await };
        let refused = steps::run_in_process(old.process, write).await;
        assert_eq!(refused, Some(Err(ProposeError::NoQuorum)));
        assert_eq!(old.raft.status().last_log, before);
        Ok(())
    });
}

#[test]
fn slow_applying_and_slow_snapshots_cause_no_election() {
    simulate("blocked state machines and files", |cluster| async move {
        cluster.form(3).await?;
        let leader = find(&cluster, 1)?;
        for lane in ["raft-machine", steps::FILES] {
            let hold = |is_held| {
                for (_, up) in cluster.network.up() {
                    steps::hold(up.process, Some(lane), is_held);
                }
            };
            hold(true);
            for _ in 0..100 {
                let leader = leader.clone();
                steps::spawn(async move { drop(write(&leader).await) });
            }
            sleep(Duration::from_secs(5)).await;
            hold(false);
        }
        check_leader_is_stable(&cluster).await
    });
}
