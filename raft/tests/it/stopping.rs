//! Tests that requests to a member complete even if it stops at that moment.

use std::time::Instant;

use raft::Raft;

use crate::support::{CALM, Cluster, WAIT_LIMIT, encode};

const ROUNDS: usize = 100;
const ASKERS: u64 = 12;

/// Sends requests in a tight loop until one fails. Each of the three kinds uses different channels.
async fn ask_until_it_stops(raft: Raft, nth: u64) {
    let began = Instant::now();
    while began.elapsed() < WAIT_LIMIT {
        let answered = match nth % 3 {
            0 => raft.propose(encode(nth, 1)).await.is_ok(),
            1 => raft.read_barrier().await.is_ok(),
            _ => raft.read_barrier_confirmed().await.is_ok(),
        };
        if !answered {
            return;
        }
    }
    panic!("it did not stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 6)]
async fn requests_to_a_stopping_member_get_a_response() {
    for round in 0..ROUNDS {
        let mut cluster = Cluster::of(1, CALM).await;
        let raft = &cluster.nodes[&1].raft;
        let askers = (0..ASKERS).map(|nth| tokio::spawn(ask_until_it_stops(raft.clone(), nth)));
        let askers: Vec<_> = askers.collect();
        raft.propose(encode(0, 0)).await.unwrap();
        cluster.kill(1);
        for (nth, asker) in askers.into_iter().enumerate() {
            let answered = tokio::time::timeout(WAIT_LIMIT, asker).await;
            let answered =
                answered.unwrap_or_else(|_| panic!("reader {nth} waits in round {round}"));
            answered.unwrap();
        }
    }
}
