//! Task placement. Resource reservations are tested in `resources`.

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, IMAGE_WEB_2, assert_cases};

use super::test_cluster::{Managers, TestCluster};
use super::{Rule, canary, resources, rollouts};

const RULES: &[Rule] = &[
    ("a constraint, also once a label changes", constraint),
    ("global: a task on each node that takes tasks", global),
    ("spread over zones, then over their nodes", zones),
    ("affinity by host name", affinity),
    ("the suggestion from explain lets the task run", advice),
];
const EXTENDED_RULES: &[Rule] = &[
    ("spread over zones, in each over rows", nested),
    ("a limit of tasks per node", limit),
    ("start-first under a limit per node", start_first),
    ("binpack fills a node up", binpack),
    ("anti-affinity by zone", anti_affinity),
    (
        "affinity and anti-affinity that are only preferred",
        preferred,
    ),
    ("a node where tasks fail is avoided", faulty_node),
];

#[test]
fn updates_roll_out_and_the_scheduler_follows_placement_rules() {
    assert_cases(
        || rollouts::prepare_for_updates(TestCluster::with_daemons(Managers::One, inventory)?),
        [canary::RULES, rollouts::RULES, RULES, resources::RULES].concat(),
    );
}

#[test]
fn extended_placement_rules() {
    assert_cases(
        || TestCluster::with_daemons(Managers::One, inventory),
        [EXTENDED_RULES, resources::EXTENDED_RULES].concat(),
    );
}

/// Creates the devices that only h3 has, and returns the flags for its daemon.
fn inventory(host: &Host) -> Result<Vec<&'static str>> {
    if host.name() != "h3" {
        return Ok(Vec::new());
    }
    host.sh(resources::MAKE_DEVICES)?.ok()?;
    Ok(resources::FLAGS.to_vec())
}

fn constraint(cluster: &TestCluster) -> Result<String> {
    cluster.swarmr("node update --label-add disk=ssd h2")?;
    cluster.create(
        "ssd",
        "--replicas 2 --restart-delay 100ms --constraint node.labels.disk==ssd tools:latest",
    )?;
    let first = cluster.wait_for_spread("ssd", [0, 2, 0])?;
    cluster.swarmr("node update --label-add disk=ssd h3")?;
    cluster.swarmr("node update --label-rm disk h2")?;
    let then = cluster.wait_for_spread("ssd", [0, 0, 2])?;
    cluster.swarmr("node update --label-rm disk h3")?;
    let last = cluster.wait_for_spread("ssd", [0, 0, 0])?;
    let reason = "scheduling constraints not satisfied on 3 nodes";
    cluster.wait_for_task_reason("ssd", reason)?;
    cluster.swarmr("node update --label-add disk=ssd h1")?;
    let again = cluster.wait_for_spread("ssd", [2, 0, 0])?;
    cluster.swarmr("node update --label-rm disk h1")?;
    Ok(format!(
        "label on h2: {first:?}; on h3 only: {then:?}; nowhere: {last:?}, {reason:?}; on h1: {again:?}"
    ))
}

fn global(cluster: &TestCluster) -> Result<String> {
    cluster.swarmr("node pause h3")?;
    cluster.create("each", "--mode global tools:latest")?;
    let paused = cluster.wait_for_spread("each", [1, 1, 0])?;
    cluster.swarmr("node activate h3")?;
    let active = cluster.wait_for_spread("each", [1, 1, 1])?;
    cluster.swarmr("node drain --wait --quiet h1")?;
    let drained = cluster.wait_for_spread("each", [0, 1, 1])?;
    cluster.swarmr("node activate h1")?;
    let again = cluster.wait_for_spread("each", [1, 1, 1])?;
    Ok(format!(
        "h3 paused: {paused:?}; activated: {active:?}; h1 drained: {drained:?}; activated: {again:?}"
    ))
}

/// Labels h1 and h2 as one zone, and h3 as another.
fn label_zones(cluster: &TestCluster) -> Result<()> {
    for (node, zone) in [("h1", "a"), ("h2", "a"), ("h3", "b")] {
        cluster.swarmr(&format!("node update --label-add zone={zone} {node}"))?;
    }
    Ok(())
}

fn zones(cluster: &TestCluster) -> Result<String> {
    label_zones(cluster)?;
    cluster.create(
        "zoned",
        "--replicas 4 --placement-pref spread=node.labels.zone tools:latest",
    )?;
    let zoned = cluster.wait_for_spread("zoned", [1, 1, 2])?;
    cluster.create("plain", "--replicas 3 tools:latest")?;
    let plain = cluster.wait_for_spread("plain", [1, 1, 1])?;
    Ok(format!(
        "four tasks, zones {{h1,h2}} and {{h3}}: {zoned:?}; three without a preference: {plain:?}"
    ))
}

/// Uses binpack within each group of nodes, so that only the preferences spread the tasks.
fn nested(cluster: &TestCluster) -> Result<String> {
    label_zones(cluster)?;
    for (node, row) in [("h1", 1), ("h2", 2), ("h3", 1)] {
        cluster.swarmr(&format!("node update --label-add row={row} {node}"))?;
    }
    let zone = "--placement-pref spread=node.labels.zone";
    let row = "--placement-pref spread=node.labels.row";
    let create = |name: &str, preferences: &str| {
        let words = "--replicas 4 --strategy binpack --reserve-memory 8m";
        cluster.create(name, &format!("{words} {preferences} tools:latest"))
    };
    create("zoned", zone)?;
    let zoned = cluster.counted("zoned", "two in each zone, on one node", |counts| {
        counts[2] == 2 && counts[..2].contains(&2)
    })?;
    create("nested", &format!("{zone} {row}"))?;
    let nested = cluster.wait_for_spread("nested", [1, 1, 2])?;
    create("turned", &format!("{row} {zone}"))?;
    let reversed = cluster.wait_for_spread("turned", [1, 2, 1])?;
    for node in ["h1", "h2", "h3"] {
        cluster.swarmr(&format!("node update --label-rm row {node}"))?;
    }
    Ok(format!(
        "four tasks, zones {{h1,h2}} and {{h3}}, rows {{h1,h3}} and {{h2}}; over zones: {zoned:?}, \
         over zones and rows: {nested:?}, over rows and zones: {reversed:?}"
    ))
}

fn limit(cluster: &TestCluster) -> Result<String> {
    cluster.create("few", "--replicas 5 --replicas-max-per-node 1 tools:latest")?;
    let one = cluster.wait_for_spread("few", [1, 1, 1])?;
    let reason = "max replicas per node limit exceed on 3 nodes";
    let waiting = cluster.until("two tasks report why they are pending", || {
        let waiting = cluster.tasks("few")?.matches(reason).count();
        ensure!(waiting == 2, "{waiting} do");
        Ok(waiting)
    })?;
    cluster.swarmr("service update --detach --quiet --replicas-max-per-node 2 few")?;
    let two = cluster.counted("few", "5, at most 2 on each", |counts| {
        counts.iter().sum::<usize>() == 5 && counts.iter().all(|count| *count <= 2)
    })?;
    Ok(format!(
        "five tasks, limit 1: {one:?}, {waiting} report {reason:?}; limit 2: {two:?}"
    ))
}

fn start_first(cluster: &TestCluster) -> Result<String> {
    cluster.create(
        "full",
        "--replicas 3 --replicas-max-per-node 1 --update-order start-first \
         --update-monitor 500ms web:1",
    )?;
    cluster.wait_for_image("full", "web:1", 3)?;
    cluster.swarmr("service update --quiet --image web:2 --wait-timeout 60s full")?;
    let limited = cluster.wait_for_image("full", IMAGE_WEB_2, 3)?;
    ensure!(limited == [1, 1, 1], "they are {limited:?}");
    Ok(format!(
        "updated on nodes that are at the limit: {limited:?} of web:2"
    ))
}

fn binpack(cluster: &TestCluster) -> Result<String> {
    let words = "--replicas 3 --reserve-memory 8m tools:latest";
    cluster.create("packed", &format!("--strategy binpack {words}"))?;
    let packed = cluster.counted("packed", "three on one host", |counts| counts.contains(&3))?;
    cluster.create("even", words)?;
    let even = cluster.wait_for_spread("even", [1, 1, 1])?;
    Ok(format!("binpack: {packed:?}; spread: {even:?}"))
}

fn affinity(cluster: &TestCluster) -> Result<String> {
    let rule = "--replicas 3 --affinity app=cache,topology=node.hostname tools:latest";
    cluster.create("near", rule)?;
    let reason = "(affinity not satisfied on 3 nodes";
    cluster.wait_for_task_reason("near", reason)?;
    let alone = cluster.counts("near")?;
    ensure!(
        alone == [0, 0, 0],
        "{alone:?} are running without a task that matches their affinity"
    );
    cluster.create(
        "cache",
        "--label app=cache --constraint node.hostname==h2 tools:latest",
    )?;
    let near = cluster.wait_for_spread("near", [0, 3, 0])?;
    Ok(format!(
        "alone: {alone:?}, {reason:?}; with a cache on h2: {near:?}"
    ))
}

fn anti_affinity(cluster: &TestCluster) -> Result<String> {
    label_zones(cluster)?;
    cluster.create(
        "apart",
        "--replicas 3 --label app=db --anti-affinity app=db,topology=node.labels.zone tools:latest",
    )?;
    let zones = cluster.counted("apart", "one in each zone", |[h1, h2, h3]| {
        h1 + h2 == 1 && h3 == 1
    })?;
    let reason = "anti-affinity not satisfied on 3 nodes";
    cluster.wait_for_task_reason("apart", reason)?;
    cluster.swarmr("node update --label-add zone=c h2")?;
    let three = cluster.wait_for_spread("apart", [1, 1, 1])?;
    Ok(format!(
        "two zones: {zones:?}, the third reports {reason:?}; a third zone: {three:?}"
    ))
}

fn preferred(cluster: &TestCluster) -> Result<String> {
    label_zones(cluster)?;
    cluster.create(
        "cache",
        "--label app=cache --constraint node.hostname==h2 tools:latest",
    )?;
    cluster.create(
        "near",
        "--replicas 3 --affinity app=cache,topology=node.hostname,preferred tools:latest",
    )?;
    let near = cluster.wait_for_spread("near", [0, 3, 0])?;
    cluster.swarmr("node pause h2")?;
    cluster.swarmr("service scale --detach near=5")?;
    let away = cluster.wait_for_spread("near", [1, 3, 1])?;
    cluster.swarmr("node activate h2")?;
    cluster.create(
        "apart",
        "--replicas 4 --label app=db \
         --anti-affinity app=db,topology=node.labels.zone,preferred tools:latest",
    )?;
    let apart = cluster.wait_for_spread("apart", [1, 1, 2])?;
    Ok(format!(
        "near to a cache on h2: {near:?}, two more while it is paused: {away:?}; four apart by \
         zones {{h1,h2}} and {{h3}}: {apart:?}"
    ))
}

/// A task is restarted on another node after five failures on the same one.
fn faulty_node(cluster: &TestCluster) -> Result<String> {
    cluster.create(
        "picky",
        "--replicas 3 --hostname '{{.Node.Hostname}}' --restart-delay 100ms --restart-backoff 1 \
         tools:latest sh -c '[ $(hostname) != h3 ] || exit 3; exec idle'",
    )?;
    let healthy = cluster.counted("picky", "three, none on h3", |[h1, h2, h3]| {
        h1 + h2 == 3 && h3 == 0
    })?;
    let ended = cluster.containers("picky")?;
    let ended = ended.iter().filter(|it| it.host == 2 && !it.runs()).count();
    ensure!(ended > 0, "none of its tasks ever ran on h3");
    Ok(format!("{healthy:?} run; {ended} have failed on h3"))
}

fn advice(cluster: &TestCluster) -> Result<String> {
    cluster.create("lost", "--constraint node.labels.rack==7 tools:latest")?;
    cluster.wait_for_task_reason("lost", "scheduling constraints not satisfied on 3 nodes")?;
    let explained = cluster.swarmr("service explain lost")?;
    let reasons = explained
        .matches("constraint node.labels.rack==7 is not satisfied")
        .count();
    ensure!(reasons == 3, "{reasons} nodes have reasons: {explained}");
    let line = explained.lines().find(|line| line.contains("to h2: "));
    let line = line.with_context(|| format!("nothing for h2: {explained}"))?;
    let (_, command) = line.split_once(": swarmr ").context("no command")?;
    cluster.swarmr(command)?;
    let runs = cluster.wait_for_spread("lost", [0, 1, 0])?;
    cluster.swarmr("node update --label-rm rack h2")?;
    Ok(format!(
        "three nodes with reasons; \"swarmr {command}\" as suggested: {runs:?}"
    ))
}
