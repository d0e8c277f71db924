//! Scripted histories in which disks are emptied or rolled back.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::cluster::Cluster;
use super::directed_tests::{find, simulate, write_to};
use super::faults::Fault;
use super::network::RunningMember;
use super::observer::Observer;
use super::steps::{self, pause};
use crate::disk::{SimDisk, Volume};
use crate::{Integrity, MemberId};

const LIMIT: Duration = Duration::from_secs(20);

fn empty() -> Option<Volume> {
    Some(SimDisk::default().volume())
}

/// Runs `scenario` without the invariants, on a cluster of `size` that member 1 leads.
fn simulate_unchecked<F>(seed: u64, size: u64, scenario: impl FnOnce(Arc<Cluster>) -> F + 'static)
where
    F: Future<Output = Result<(), String>> + 'static,
{
    let result = steps::run(seed, async move {
        let cluster = Cluster::new(Arc::new(Observer::without_invariants(None)), true);
        cluster.form(size).await?;
        let outcome = scenario(cluster.clone()).await;
        cluster.network.close();
        outcome
    });
    assert_eq!(result.flatten(), Ok(()), "seed {seed}");
}

/// Waits for a leader that a quorum confirms.
async fn leader(cluster: &Cluster) -> RunningMember {
    loop {
        for (_, up) in cluster.network.up() {
            if up.raft.status().is_leader() && up.read().await.is_some() {
                return up;
            }
        }
        pause(20..=20).await;
    }
}

async fn expect_no_leader(cluster: &Cluster) -> Result<(), String> {
    match timeout(LIMIT, leader(cluster)).await {
        Ok(leader) => Err(format!("{:?} has a quorum", leader.raft)),
        Err(_) => Ok(()),
    }
}

/// Waits until the members are intact and answer. Fails if one answers without exactly `registers`.
async fn expect_registers(
    cluster: &Cluster,
    ids: &[MemberId],
    registers: &[u64],
) -> Result<(), String> {
    let expected = BTreeMap::from_iter(registers.iter().map(|register| (*register, 1)));
    for id in ids {
        let answer = async {
            loop {
                if let Ok(up) = find(cluster, *id)
                    && let Some((_, found)) = up.read().await
                    && (found != expected || *up.raft.integrity().borrow() == Integrity::Intact)
                {
                    return found;
                }
                pause(20..=20).await;
            }
        };
        match timeout(LIMIT, answer).await {
            Ok(found) if found == expected => {}
            found => return Err(format!("member {id} answers {found:?}")),
        }
    }
    Ok(())
}

#[test]
fn member_without_its_log_elects_no_lagging_member() {
    simulate(|cluster| async move {
        cluster.switch_off(3).await;
        write_to(&find(&cluster, 1)?, 7).await?;
        cluster.switch_off(2).await;
        cluster.switch_off(1).await;
        cluster.switch_on(2, empty());
        cluster.switch_on(3, None);
        expect_no_leader(&cluster).await?;
        cluster.switch_on(1, None);
        expect_registers(&cluster, &[1, 2, 3], &[7]).await
    });
}

#[test]
fn member_without_its_log_gives_a_replaced_leader_no_quorum() {
    simulate(|cluster| async move {
        cluster.network.cut([(1, 2), (2, 1), (1, 3), (3, 1)]);
        pause(1_000..=1_000).await;
        write_to(&leader(&cluster).await, 7).await?;
        cluster.switch_off(2).await;
        cluster.switch_off(3).await;
        cluster.network.heal();
        cluster.switch_on(2, empty());
        expect_no_leader(&cluster).await?;
        cluster.switch_on(3, None);
        expect_registers(&cluster, &[1, 2, 3], &[7]).await
    });
}

#[test]
fn either_of_two_members_regains_its_log_from_the_other() {
    for emptied in [1, 2] {
        simulate_unchecked(1, 2, move |cluster| async move {
            write_to(&find(&cluster, 1)?, 7).await?;
            cluster.switch_off(1).await;
            cluster.switch_off(2).await;
            for id in [1, 2] {
                cluster.switch_on(id, empty().filter(|_| id == emptied));
            }
            expect_registers(&cluster, &[1, 2], &[7]).await
        });
    }
}

/// The seeds vary who leads, so that the two histories have lower, equal and higher terms.
#[test]
fn member_ahead_of_a_rolled_back_majority_gives_way() {
    for seed in 0..24 {
        simulate_unchecked(seed, 3, move |cluster| async move {
            write_to(&find(&cluster, 1)?, 7).await?;
            pause(100..=100).await;
            let copies = [2, 3].map(|id| cluster.machine(id).map(|it| it.disk.volume()));
            for _ in 0..seed % 3 {
                for id in [2, 3, 1] {
                    cluster.switch_off(id).await;
                }
                for id in [2, 3, 1] {
                    cluster.switch_on(id, None);
                }
                pause(3_000..=3_000).await;
            }
            write_to(&leader(&cluster).await, 8).await?;
            // The commit index reaches the disk.
            pause(1_500..=1_500).await;
            for id in [1, 2, 3] {
                cluster.switch_off(id).await;
            }
            for (id, copy) in [2, 3].into_iter().zip(copies) {
                cluster.switch_on(id, copy);
            }
            write_to(&leader(&cluster).await, 9).await?;
            cluster.switch_on(1, None);
            expect_registers(&cluster, &[1, 2, 3], &[7, 9]).await?;
            match cluster.observer.faults().get(&Fault::Diverged) {
                Some(1) => Ok(()),
                times => Err(format!("members have diverged {times:?} times")),
            }
        });
    }
}
