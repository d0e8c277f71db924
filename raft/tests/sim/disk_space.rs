//! Scripted histories in which compaction must free disk space.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::cluster::{Cluster, member};
use super::directed_tests::{find, wait_for_restart, write, write_to};
use super::observer::Observer;
use super::registers::CLEAR;
use super::steps;
use crate::disk::{DiskPath, Fault, Open};
use crate::{Config, MemberId};

const SEGMENT: u64 = 8 << 10;

/// Long enough for any postponed compaction.
const SETTLE: Duration = Duration::from_secs(15);

/// Sets limits on the number of entries that are never reached.
fn by_bytes_only(config: &mut Config<DiskPath>) {
    config.snapshot_every = 1_000_000;
    config.keep_behind = 1_000_000;
    config.segment_bytes = SEGMENT;
}

/// Sets limits that are never reached.
fn never(config: &mut Config<DiskPath>) {
    by_bytes_only(config);
    config.segment_bytes = 64 * SEGMENT;
}

/// Runs `scenario` on a cluster of `size` that member 1 leads.
fn simulate<F>(
    size: u64,
    configure: fn(&mut Config<DiskPath>),
    scenario: impl FnOnce(Arc<Cluster>) -> F + 'static,
) where
    F: Future<Output = Result<(), String>> + 'static,
{
    let result = steps::run(1, async move {
        let cluster = Cluster::new(Arc::new(Observer::new(None)), true);
        cluster.configure(configure);
        cluster.form(size).await?;
        let outcome = scenario(cluster.clone()).await;
        // Break the reference cycle between the members and the network.
        cluster.network.close();
        outcome
    });
    result.flatten().unwrap();
}

/// Returns the size of the files in one of a member's directories.
fn bytes(cluster: &Cluster, id: MemberId, dir: &str) -> u64 {
    let disk = cluster.machine(id).unwrap().disk;
    let files = disk.path("/raft").join(dir).list().unwrap();
    let length = |file: &DiskPath| file.open(Open::Read).unwrap().length().unwrap();
    files.iter().map(length).sum()
}

/// Writes each register of `registers` through member 1, `times` times.
async fn fill(cluster: &Cluster, registers: Range<u64>, times: u64) -> Result<(), String> {
    let leader = find(cluster, 1)?;
    for register in registers {
        for _ in 0..times {
            write_to(&leader, register).await?;
        }
    }
    sleep(SETTLE).await;
    Ok(())
}

#[test]
fn log_is_bounded_by_bytes_on_every_member_also_while_one_is_away() {
    simulate(3, by_bytes_only, |cluster| async move {
        cluster.network.cut([(1, 3), (3, 1)]);
        fill(&cluster, 0..1, 2_000).await?;
        for id in [1, 2] {
            let written = find(&cluster, id)?.raft.log_stats().bytes;
            let kept = bytes(&cluster, id, "log");
            assert!(written > 16 * SEGMENT, "member {id} wrote {written}");
            assert!(kept < 5 * SEGMENT, "member {id} keeps {kept}");
        }
        cluster.network.heal();
        let written = write(&find(&cluster, 1)?).await?;
        let away = find(&cluster, 3)?;
        let reached = away.raft.wait_applied(written, SETTLE).await;
        reached.map_err(|error| error.to_string())
    });
}

#[test]
fn large_snapshot_is_replaced_once_the_state_has_shrunk() {
    simulate(3, by_bytes_only, |cluster| async move {
        fill(&cluster, 0..1_500, 1).await?;
        assert!(bytes(&cluster, 2, "snapshots") > 2 * SEGMENT);
        fill(&cluster, 0..1, 1).await?;
        write_to(&find(&cluster, 1)?, CLEAR).await?;
        sleep(SETTLE).await;
        for id in 1..=3 {
            let kept = bytes(&cluster, id, "snapshots");
            assert!(kept < 500, "member {id} keeps {kept}");
        }
        Ok(())
    });
}

#[test]
fn oversized_log_is_compacted_after_a_restart_without_any_write() {
    simulate(3, never, |cluster| async move {
        fill(&cluster, 0..1, 1_000).await?;
        let before = find(&cluster, 2)?;
        assert_eq!(before.raft.status().snapshot, None);
        let last = before.raft.status().last_log;
        cluster.configure(by_bytes_only);
        steps::kill(before.process);
        let again = wait_for_restart(&cluster, 2, before.process).await;
        sleep(SETTLE).await;
        let status = again.raft.status();
        assert_eq!((status.snapshot, status.last_log), (last, last));
        assert!(status.purged > Some(850), "{status:?}");
        Ok(())
    });
}

#[test]
fn low_space_empties_the_log_including_the_active_segment() {
    simulate(3, never, |cluster| async move {
        fill(&cluster, 0..1, 1_000).await?;
        for (id, up) in cluster.network.up() {
            assert!(bytes(&cluster, id, "log") > 8 * SEGMENT);
            up.raft.reclaim_space();
            sleep(SETTLE).await;
            let kept = bytes(&cluster, id, "log") + bytes(&cluster, id, "snapshots");
            assert!(kept < 1_000, "member {id} keeps {kept}");
        }
        let before = find(&cluster, 2)?.process;
        steps::kill(before);
        let again = wait_for_restart(&cluster, 2, before).await;
        let written = write(&find(&cluster, 1)?).await?;
        let reached = again.raft.wait_applied(written, SETTLE).await;
        reached.map_err(|error| error.to_string())
    });
}

#[test]
fn snapshot_that_does_not_fit_waits_until_the_state_has_shrunk() {
    simulate(1, by_bytes_only, |cluster| async move {
        let leader = find(&cluster, 1)?;
        let disk = cluster.machine(1).unwrap().disk;
        disk.set_free_bytes(Some(1_000));
        fill(&cluster, 0..500, 1).await?;
        assert_eq!(leader.raft.status().snapshot, None);
        let cleared = write_to(&leader, CLEAR).await?;
        sleep(SETTLE).await;
        assert_eq!(leader.raft.status().snapshot, Some(cleared));
        Ok(())
    });
}

#[test]
fn failed_snapshot_is_retried_and_stops_nothing() {
    simulate(1, never, |cluster| async move {
        fill(&cluster, 0..5, 1).await?;
        let leader = find(&cluster, 1)?;
        let disk = cluster.machine(1).unwrap().disk;
        disk.fail(disk.operations(), Fault::ShortWrite);
        leader.raft.trigger_snapshot().await.unwrap();
        sleep(SETTLE).await;
        let status = leader.raft.status();
        assert_eq!(disk.fired(Fault::ShortWrite), 1);
        assert_eq!((status.snapshot, status.failed), (status.last_log, None));
        Ok(())
    });
}

#[test]
fn new_member_gets_time_for_the_snapshot_beyond_its_deadline() {
    simulate(1, by_bytes_only, |cluster| async move {
        fill(&cluster, 0..3_000, 1).await?;
        let leader = find(&cluster, 1)?;
        cluster.add(2).await;
        let raft = leader.raft.clone();
        let learner = find(&cluster, 2)?;
        // The snapshot cannot be stored for longer than the deadline, while heartbeats go on.
        steps::hold(learner.process, Some(steps::FILES), true);
        let add = async move { raft.add_learner(member(2)).await };
        assert_eq!(
            steps::run_in_process(leader.process, add).await,
            Some(Ok(()))
        );
        sleep(Duration::from_secs(1)).await;
        steps::spawn(async move {
            sleep(Duration::from_millis(65)).await;
            steps::hold(learner.process, Some(steps::FILES), false);
        });
        let raft = leader.raft.clone();
        let promote = async move { raft.promote(2, Duration::from_millis(60)).await };
        assert_eq!(
            steps::run_in_process(leader.process, promote).await,
            Some(Ok(()))
        );
        Ok(())
    });
}
