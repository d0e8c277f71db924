//! Runs one history from one seed. A cluster is formed and used while faults are injected. The
//! faults then stop, and the cluster must recover in time.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use rand::RngExt as _;
use tokio::time::{Instant, timeout};

use super::admin::Tampering;
use super::clients::{Client, REGISTERS, RegisterHistories};
use super::cluster::Cluster;
use super::faults::{self, Fault};
use super::network::NetworkConditions;
use super::observer::{Event, Observer, TraceLines};
use super::registers::Change;
use super::schedule::Schedule;
use super::steps::{self, WORLD, draw, pause};
use crate::Integrity;

/// Deadline for recovery after the faults stop.
const RECOVERY_DEADLINE: Duration = Duration::from_secs(60);

const CLIENTS: u64 = 3;

/// The result of one history.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Report {
    /// Elapsed virtual time.
    pub(super) took: Duration,
    pub(super) operations: u64,
    pub(super) faults: BTreeMap<Fault, u64>,
    /// A hash of the schedule.
    pub(super) trace: u64,
}

/// Runs the history for `seed`. An error describes the failure.
pub(super) fn simulate(seed: u64, lines: Option<TraceLines>) -> Result<Report, String> {
    steps::run(seed, run_history(lines)).flatten()
}

async fn run_history(lines: Option<TraceLines>) -> Result<Report, String> {
    let began = Instant::now();
    let tampering = match draw(|random| random.random_range(0..6)) {
        0 => Tampering::Safe,
        1 => Tampering::Reckless,
        _ => Tampering::None,
    };
    let observer = Arc::new(match tampering {
        Tampering::Reckless => Observer::without_invariants(lines),
        Tampering::Safe | Tampering::None => Observer::new(lines),
    });
    let cluster = Cluster::new(observer.clone(), draw(|random| random.random_ratio(3, 4)));
    let size = if draw(|random| random.random_ratio(1, 4)) {
        5
    } else {
        3
    };
    cluster.form(size).await?;
    // Some clusters become distant or slow, so that their members' timing differs while it adapts.
    if draw(|random| random.random_ratio(1, 8)) {
        let (round_trip, flush) =
            draw(|random| (random.random_range(0..150), random.random_range(0..50)));
        cluster
            .network
            .set_round_trip(Duration::from_millis(round_trip));
        steps::set_flush_time(Duration::from_millis(flush));
    }
    let histories = RegisterHistories::default();
    let schedule = Schedule::choose();
    let clients = (1..=CLIENTS).map(|number| {
        let client = Client::new(number, cluster.clone(), histories.clone());
        steps::run_in_process(WORLD, client.work(schedule))
    });
    let clients: Vec<_> = clients.collect();
    faults::inject_faults(&cluster, schedule, tampering).await;
    cluster.network.heal();
    cluster.network.set_conditions(NetworkConditions::HEALTHY);
    if tampering != Tampering::Reckless {
        heal(&cluster).await?;
    }
    for client in clients {
        client.await;
    }
    if tampering == Tampering::Reckless {
        agree_or_alert(&cluster).await?;
    }
    let histories = mem::take(&mut *histories.lock().unwrap());
    for (register, history) in &histories {
        observer.record(&Event::RegisterHistory {
            register: *register,
            history,
        });
    }
    // Break the reference cycle between the members and the network.
    cluster.network.close();
    Ok(Report {
        took: began.elapsed(),
        operations: histories.values().map(|history| history.len() as u64).sum(),
        faults: observer.faults(),
        trace: steps::trace(),
    })
}

/// Waits until the cluster has recovered.
async fn heal(cluster: &Cluster) -> Result<(), String> {
    let deadline = Instant::now() + RECOVERY_DEADLINE;
    loop {
        let Err(why) = check_recovered(cluster).await else {
            return Ok(());
        };
        if Instant::now() >= deadline {
            let up = cluster.network.up();
            let statuses: Vec<_> = up.iter().map(|(_, up)| up.raft.status()).collect();
            return Err(format!(
                "{RECOVERY_DEADLINE:?} after the last fault {why}: {statuses:#?}"
            ));
        }
        pause(50..=100).await;
    }
}

/// Checks that the members that answer reads agree, and that the cluster recovers unless a member
/// reports why it cannot.
async fn agree_or_alert(cluster: &Cluster) -> Result<(), String> {
    // Proposals that have timed out may still be committed, and hosts restart.
    pause(5_000..=5_000).await;
    let deadline = Instant::now() + RECOVERY_DEADLINE / 3;
    loop {
        let recovered = check_recovered(cluster).await;
        let mut answers = BTreeMap::new();
        for (id, up) in cluster.network.up() {
            if let Some((index, registers)) = up.read().await {
                let (other, first) = answers.entry(index).or_insert((id, registers.clone()));
                if *first != registers {
                    return Err(format!(
                        "members {other} and {id} answer differently at {index}"
                    ));
                }
            }
        }
        let mut running = cluster.network.up().into_iter();
        let has_alert = running.any(|(_, up)| *up.raft.integrity().borrow() != Integrity::Intact);
        match recovered {
            Ok(()) if !has_alert => return Ok(()),
            _ if Instant::now() < deadline => pause(500..=500).await,
            _ if has_alert => return Ok(()),
            recovered => {
                return recovered.map_err(|why| format!("no member has an alert, but {why}"));
            }
        }
    }
}

/// Checks that a leader accepts writes, no membership change is pending, and all members have
/// caught up. The invariants check continuously that their states agree.
async fn check_recovered(cluster: &Cluster) -> Result<(), String> {
    let up = cluster.network.up();
    let current_leader = up.into_iter().find(|(_, up)| up.raft.status().is_leader());
    let (id, leader) = current_leader.ok_or("there is no leader")?;
    let change = Change {
        register: REGISTERS,
        from: None,
        to: steps::logical_time(),
    };
    let raft = leader.raft.clone();
    let write = async move { raft.propose(change.encode()).await };
    let written = timeout(
        Duration::from_secs(2),
        steps::run_in_process(leader.process, write),
    )
    .await;
    let Ok(Some(Ok(applied))) = written else {
        return Err(format!("leader {id} accepts no write: {written:?}"));
    };
    let status = leader.raft.status();
    if status.changing {
        return Err("a membership change is incomplete".into());
    }
    for member in status.members.iter().chain(&status.learners) {
        let id = member.id;
        let up = cluster.network.find(id);
        let up = up.ok_or_else(|| format!("member {id} is down"))?;
        let reached = up.raft.wait_applied(applied.index, Duration::from_secs(1));
        if reached.await.is_err() {
            return Err(format!("member {id} is behind"));
        }
    }
    Ok(())
}
