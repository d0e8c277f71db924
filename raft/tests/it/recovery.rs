//! Tests recovery from a permanent loss of quorum: one member continues alone, and the others
//! cannot disrupt it when they return.

use raft::{ERA, Machine as _, create_from_snapshot, salvage};

use crate::support::{Cluster, RELAXED_TIMING, Store, WAIT_LIMIT, encode, member};

/// The ID of the recovered member.
const RECOVERED_ID: u64 = 100;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_member_recovers_all_acknowledged_writes() {
    let mut cluster = Cluster::new(RELAXED_TIMING);
    cluster.snapshot_every = 40;
    cluster.keep_behind = 10;
    cluster.form(3).await;
    for key in 0..100 {
        cluster.set(key, key + 1).await;
    }
    cluster.converged_values().await;
    for id in 1..=3 {
        cluster.kill(id);
    }
    let old = cluster.config(3);
    let new = cluster.config(RECOVERED_ID);
    let recovery = tokio::task::spawn_blocking(move || {
        let mut machine = Store::default();
        let found = salvage(&old.dir, 3, old.sealing.as_ref(), &mut machine).unwrap();
        let state = machine.snapshot()().unwrap();
        let sealing = new.sealing.as_ref();
        let position = found.in_next_era();
        let begin =
            || create_from_snapshot(&new.dir, member(RECOVERED_ID), sealing, position, &state);
        begin().unwrap();
        let error = begin().unwrap_err();
        assert!(error.to_string().contains("already exists"), "{error}");
        found
    });
    let position = recovery.await.unwrap();
    assert!(position.index > 100 && position.term < ERA, "{position:?}");

    // The other two return and form a majority of the old group.
    for id in [RECOVERED_ID, 1, 2] {
        cluster.start(id).await;
    }
    let status = cluster
        .until(RECOVERED_ID, |status| status.is_leader())
        .await;
    assert!(status.term >= ERA, "{status:?}");
    assert_eq!(status.members, [member(RECOVERED_ID)]);
    let values = cluster.values(RECOVERED_ID);
    assert_eq!(values.len(), 100);
    assert!(values.iter().all(|(key, value)| *value == key + 1));
    cluster.until(1, |status| status.leader.is_some()).await;
    let alone = cluster.nodes[&RECOVERED_ID].raft.clone();
    alone.propose(encode(7, 70)).await.unwrap();
    assert_eq!(cluster.values(RECOVERED_ID)[&7], 70);
    assert_eq!(cluster.values(1)[&7], 8, "they are two groups");

    // The new group can grow, and a new member receives the whole state.
    cluster.start(RECOVERED_ID + 1).await;
    let joined = alone.add_member(member(RECOVERED_ID + 1), WAIT_LIMIT);
    joined.await.unwrap();
    let written = alone.propose(encode(8, 80)).await.unwrap();
    let joined = &cluster.nodes[&(RECOVERED_ID + 1)].raft;
    joined
        .wait_applied(written.index, WAIT_LIMIT)
        .await
        .unwrap();
    assert_eq!(
        cluster.values(RECOVERED_ID + 1),
        cluster.values(RECOVERED_ID)
    );
}
