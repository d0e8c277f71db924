//! Tests that requests to a member complete even if it stops at that moment.

use std::time::Instant;

use raft::Raft;

use crate::support::{Cluster, RELAXED_TIMING, WAIT_LIMIT, encode};

const ROUNDS: usize = 100;
const CLIENTS: u64 = 12;

/// Sends requests in a tight loop until one fails. Each of the three kinds uses different channels.
async fn request_until_stopped(raft: Raft, nth: u64) {
    let began = Instant::now();
    while began.elapsed() < WAIT_LIMIT {
        let result = match nth % 3 {
            0 => raft.propose(encode(nth, 1)).await.is_ok(),
            1 => raft.read_barrier().await.is_ok(),
            _ => raft.read_barrier_confirmed().await.is_ok(),
        };
        if !result {
            return;
        }
    }
    panic!("it did not stop");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 6)]
async fn requests_to_a_stopping_member_get_a_response() {
    for round in 0..ROUNDS {
        let mut cluster = Cluster::of(1, RELAXED_TIMING).await;
        let raft = &cluster.nodes[&1].raft;
        let clients =
            (0..CLIENTS).map(|nth| tokio::spawn(request_until_stopped(raft.clone(), nth)));
        let clients: Vec<_> = clients.collect();
        raft.propose(encode(0, 0)).await.unwrap();
        cluster.kill(1);
        for (nth, client) in clients.into_iter().enumerate() {
            let result = tokio::time::timeout(WAIT_LIMIT, client).await;
            let result = result.unwrap_or_else(|_| panic!("reader {nth} waits in round {round}"));
            result.unwrap();
        }
    }
}
