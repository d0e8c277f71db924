//! Replicas and backups that are planned and assigned only for the volumes that have changed.
//!
//! `World::protection_pass` compares each plan and each assignment with the one from scratch.

use std::collections::BTreeSet;

use proptest::prelude::*;
use swarmr_state::assignment::{AssignmentCache, AssignmentDelta, AssignmentParts, Stamp};
use swarmr_state::encoding::codec;

use crate::rounds::rounds;
use crate::script::Script;

const SETUP: [&str; 5] = [
    "cluster 3",
    "protect destination offsite",
    "service create db image=db:1 strict=yes mount=rows replicate=every=10s,auto-failover=1h",
    "service create web image=web:1 mount=logs",
    "service create shard image=db:1 mount=part-{{.Task.Slot}} replicate=every=10s",
];

const COMMANDS: [&str; 32] = [
    "advance 2s",
    "advance 15s",
    "advance 2m",
    "jump 6m",
    "jump 2h",
    "wall clock -10h",
    "node down n2",
    "node up n2",
    "node pause n3",
    "node active n3",
    "node label n1 zone=a",
    "service update db mount=rows;wal",
    "service update db mount=rows",
    "service update db image=db:2",
    "service update db constraint=node.hostname!=n3",
    "service update web mount=logs;wal",
    "service update web mount=logs,pin=false",
    "service update web mount=other",
    "service scale shard=3",
    "service scale shard=1",
    "protect volume logs replicate=every=10s,copies=2",
    "protect volume logs backup=to=offsite,schedule=@hourly",
    "protect volume logs",
    "protect volume rows replicate=off",
    "protect volume rows",
    "protect cluster to=offsite,schedule=@hourly",
    "protect fault n1 holder",
    "protect fault n3 image",
    "volume move rows n3",
    "volume move logs n1",
    "volume release part-2",
    "volume create wal n3",
];

proptest! {
    #![proptest_config(rounds(60))]

    #[test]
    fn incremental_protection_equals_complete_protection(
        commands in prop::collection::vec(prop::sample::select(&COMMANDS[..]), 1..30),
    ) {
        let mut script = Script::new();
        for command in SETUP.into_iter().chain(commands).chain(["advance 5s"]) {
            script.command(command);
        }
    }
}

/// Returns a cluster with `count` volumes, of which all but `v0` are replicated.
fn replicated(count: usize) -> Script {
    let mut script = Script::new();
    script.command("cluster 2");
    script.command("service create s0 mount=v0");
    script.command(&format!(
        "service create many replicas={} mount=m{{{{.Task.Slot}}}} replicate=every=1h",
        count - 1
    ));
    script.command("advance 5s");
    script
}

fn assignments(script: &Script, cache: &mut AssignmentCache) -> Vec<AssignmentParts> {
    let state = &script.world.state;
    cache.update(state, &BTreeSet::new());
    let of_node = |id| cache.assignment(state, id, Stamp::default());
    state.nodes().filter_map(|it| of_node(it.id)).collect()
}

#[test]
fn replicating_a_volume_costs_the_same_among_few_and_many() {
    let cost = |count| {
        let mut script = replicated(count);
        let mut cache = AssignmentCache::default();
        let before = assignments(&script, &mut cache);
        let words = ["volume", "v0", "replicate=every=1h"];
        script.world.protection_command(&words);
        assert_eq!(script.world.protection_pass().changes.len(), 1);
        assert_eq!(script.world.protection_planner.planned_volumes(), 1);
        script.world.plan_protection();
        let after = assignments(&script, &mut cache);
        let deltas = before.iter().zip(&after);
        let deltas = deltas.map(|(old, new)| AssignmentDelta::between(Some(old), new));
        let sizes = deltas.map(|it| codec::encode(&it).expect("bytes").len());
        sizes.sum::<usize>()
    };
    let few = cost(3);
    let many = cost(30);
    // Only the numbers in the messages are longer.
    assert!(many < few + 30, "{few} and {many} bytes");
}

#[test]
fn a_node_that_reads_no_volume_deltas_gets_its_volumes_without_them() {
    let script = replicated(3);
    let has_volume_delta = |parts: &AssignmentParts| {
        let bytes = codec::encode(&AssignmentDelta::between(None, parts)).expect("bytes");
        String::from_utf8_lossy(&bytes).contains("duties")
    };
    for mut parts in assignments(&script, &mut AssignmentCache::default()) {
        let whole = parts.clone().into_assignment();
        assert!(has_volume_delta(&parts));
        parts.inline_volumes();
        assert!(!has_volume_delta(&parts));
        let built = AssignmentDelta::between(None, &parts).apply(None);
        assert_eq!(built.expect("a first delta").into_assignment(), whole);
    }
}
