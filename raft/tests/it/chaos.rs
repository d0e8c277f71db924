//! Partitions leaders and crashes members while clients write and read. Every read must reflect the
//! writes acknowledged before it began, and no acknowledged write may be lost.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft::{MemberId, Raft};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use crate::support::{Cluster, RELAXED_TIMING, View, WAIT_LIMIT, encode};

const KEYS: u64 = 4;
const EVENTS: usize = 14;

/// The running members that clients can use.
type Members = Arc<Mutex<BTreeMap<MemberId, (Raft, View)>>>;

/// The clients' observations.
#[derive(Default)]
struct Observations {
    acknowledged: [AtomicU64; KEYS as usize],
    writes: AtomicU64,
    reads: AtomicU64,
    unknown: AtomicU64,
    stop: AtomicBool,
}

fn any_leader(members: &Members) -> Option<(Raft, View)> {
    let members = members.lock().unwrap();
    // Any member that believes it leads will do, because a deposed leader must detect that itself.
    let mut leaders = members
        .values()
        .filter(|(raft, _)| raft.status().is_leader());
    leaders.next().cloned()
}

async fn write(key: u64, members: Members, observations: Arc<Observations>) {
    for value in 1.. {
        if observations.stop.load(SeqCst) {
            return;
        }
        let Some((raft, _)) = any_leader(&members) else {
            tokio::time::sleep(Duration::from_millis(5)).await;
            continue;
        };
        match raft.propose(encode(key, value)).await {
            Ok(_) => {
                observations.acknowledged[key as usize].store(value, SeqCst);
                observations.writes.fetch_add(1, SeqCst);
            }
            Err(raft::ProposeError::Unknown) => {
                observations.unknown.fetch_add(1, SeqCst);
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(2)).await,
        }
    }
}

async fn read(key: u64, nth: usize, members: Members, observations: Arc<Observations>) {
    while !observations.stop.load(SeqCst) {
        let chosen = {
            let members = members.lock().unwrap();
            let leaders = members
                .values()
                .filter(|(raft, _)| raft.status().is_leader());
            let leaders: Vec<_> = leaders.cloned().collect();
            leaders.get(nth % leaders.len().max(1)).cloned()
        };
        let Some((raft, view)) = chosen else {
            tokio::time::sleep(Duration::from_millis(5)).await;
            continue;
        };
        let before = observations.acknowledged[key as usize].load(SeqCst);
        if raft.read_barrier().await.is_err() {
            tokio::time::sleep(Duration::from_millis(2)).await;
            continue;
        }
        let observed = view.lock().unwrap().values.get(&key).copied().unwrap_or(0);
        assert!(
            observed >= before,
            "key {key} shows {observed} after {before} was acknowledged"
        );
        observations.reads.fetch_add(1, SeqCst);
        tokio::task::yield_now().await;
    }
}

fn publish(cluster: &Cluster, members: &Members) {
    let nodes = cluster.nodes.iter();
    let nodes = nodes.map(|(id, node)| (*id, (node.raft.clone(), node.view.clone())));
    *members.lock().unwrap() = nodes.collect();
}

/// Waits for client progress, so that frequent faults cannot make the test vacuous.
async fn await_progress(observations: &Observations) {
    let enough = observations.writes.load(SeqCst) + 50;
    let progress = async {
        while observations.writes.load(SeqCst) < enough {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(WAIT_LIMIT, progress)
        .await
        .expect("no write succeeded");
}

async fn run_chaos(seed: u64) {
    let mut cluster = Cluster::new(RELAXED_TIMING);
    cluster.snapshot_every = 500;
    cluster.keep_behind = 50;
    cluster.form(3).await;
    let members = Members::default();
    publish(&cluster, &members);
    let observations = Arc::new(Observations::default());
    let mut clients = Vec::new();
    for key in 0..KEYS {
        clients.push(tokio::spawn(write(
            key,
            members.clone(),
            observations.clone(),
        )));
        for nth in 0..2 {
            clients.push(tokio::spawn(read(
                key,
                nth,
                members.clone(),
                observations.clone(),
            )));
        }
    }
    let mut random = StdRng::seed_from_u64(seed);
    for _ in 0..EVENTS {
        await_progress(&observations).await;
        let leader = cluster.leader().await;
        let victim = if random.random_range(0..2) == 0 {
            leader
        } else {
            random.random_range(1..=3)
        };
        match random.random_range(0..4) {
            0 => {
                cluster.net.isolate(victim);
                tokio::time::sleep(RELAXED_TIMING.election_max * random.random_range(1..5)).await;
                cluster.net.heal();
            }
            1 => {
                members.lock().unwrap().remove(&victim);
                cluster.kill(victim);
                cluster.start(victim).await;
                publish(&cluster, &members);
            }
            2 => {
                cluster.net.degrade(Duration::from_millis(15), 5);
                tokio::time::sleep(RELAXED_TIMING.election_max).await;
                cluster.net.degrade(Duration::ZERO, 0);
            }
            _ => {
                // The transfer may fail if this member has lost leadership.
                let _ = cluster.nodes[&leader].raft.transfer_leader(None).await;
            }
        }
    }
    await_progress(&observations).await;
    observations.stop.store(true, SeqCst);
    for client in clients {
        client.await.unwrap();
    }
    let values = cluster.converged_values().await;
    for key in 0..KEYS {
        let acknowledged = observations.acknowledged[key as usize].load(SeqCst);
        assert!(
            values.get(&key).copied().unwrap_or(0) >= acknowledged,
            "key {key}"
        );
    }
    println!(
        "seed {seed}: checked {} reads and {} acknowledged writes, {} of unknown outcome, {EVENTS} faults",
        observations.reads.load(SeqCst),
        observations.writes.load(SeqCst),
        observations.unknown.load(SeqCst),
    );
    assert!(observations.reads.load(SeqCst) > 100 && observations.writes.load(SeqCst) > 100);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn extended_reads_stay_linearizable_and_writes_durable_under_faults() {
    for seed in [1, 2] {
        run_chaos(seed).await;
    }
}
