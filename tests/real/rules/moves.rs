//! Draining and rebalancing nodes under a stream of requests. The rules of jobs and of
//! starting tasks run on the same cluster, while rebalancing waits for a new node.

use std::time::Duration;

use anyhow::{Result, ensure};
use testhosts::{Case, assert_cases, eventually};

use super::test_cluster::{Container, Managers, TestCluster};
use super::web::{cluster_with_app_network, create_app_network, fewest, serve};
use super::{Rule, jobs, starting};
use crate::real::{check_no_failed_requests, wait_for_running_status};

const EXTENDED_RULES: &[Rule] = &[
    ("a drain is a rolling move, stop-first", stop_first),
    ("a drain is a rolling move, start-first", start_first),
    ("a global service's task leaves last", global_last),
    ("pause, activate, rebalance", rebalance),
    ("a drain when no other node can run the task", blocked),
];
/// Rules that take a minute start first and are checked last. h3 stays active throughout.
const BEGIN: [Rule; 2] = [
    jobs::BEGIN,
    (
        "a node joins, and rebalancing waits for it to stay",
        begin_auto,
    ),
];
const END: [Rule; 2] = [
    jobs::END,
    ("automatic rebalancing spreads the tasks evenly", auto),
];
/// Timeout for automatic rebalancing, which needs a node that has been up for a minute, and two
/// moves.
const REBALANCED_WITHIN: Duration = Duration::from_secs(150);

#[test]
fn tasks_and_jobs_run_and_a_new_node_gets_its_share() {
    let create = || {
        let cluster = TestCluster::of_two()?;
        create_app_network(&cluster)?;
        Ok(cluster)
    };
    let begin = BEGIN.map(|rule| Case::from(rule).prerequisite());
    let rest = [jobs::RULES, starting::RULES, &END].concat();
    let rest = rest.into_iter().map(Case::from);
    assert_cases(create, begin.into_iter().chain(rest));
}

#[test]
fn extended_job_and_drain_rules() {
    assert_cases(
        || cluster_with_app_network(Managers::One),
        [jobs::EXTENDED_RULES, EXTENDED_RULES].concat(),
    );
}

/// Drains h2, which has some of the six tasks of `web`, and returns the observations.
fn drained(cluster: &TestCluster, flags: &str, at_least: usize) -> Result<String> {
    let probe = serve(cluster, 6, &format!("--update-parallelism 2 {flags}"))?;
    let before = cluster.wait_for_spread("web", [2, 2, 2])?;
    let drain = "node drain --wait --timeout 60s --quiet h2";
    let (fewest, after) = fewest(cluster, 6, || {
        cluster.swarmr(drain)?;
        // h2 is empty, but the last replacements may still be starting on other nodes.
        let left = cluster.counts("web")?[1];
        ensure!(left == 0, "{left} run on h2 once it is drained");
        cluster.wait_for_spread("web", [3, 0, 3])
    })?;
    ensure!(
        fewest >= at_least,
        "{fewest} containers served at a time, not {at_least}"
    );
    let window = check_no_failed_requests(&probe)?;
    Ok(format!(
        "{before:?} to {after:?}, {fewest} of 6 or more served; {} requests, 0 failed",
        window.sent
    ))
}

fn stop_first(cluster: &TestCluster) -> Result<String> {
    drained(cluster, "--update-order stop-first", 4)
}

fn start_first(cluster: &TestCluster) -> Result<String> {
    drained(cluster, "--update-order start-first", 6)
}

/// Global tasks leave last, because other tasks may depend on them, for example on a log agent.
fn global_last(cluster: &TestCluster) -> Result<String> {
    cluster.create("agent", "--mode global tools:latest")?;
    cluster.wait_for_spread("agent", [1, 1, 1])?;
    let probe = serve(cluster, 6, "--update-order start-first --update-delay 1s")?;
    let before = cluster.wait_for_spread("web", [2, 2, 2])?;
    let on_h2 = |service: &str| -> Result<Vec<Container>> {
        let mut running = cluster.running(service)?;
        running.retain(|container| container.host == 1);
        Ok(running)
    };
    let agent = on_h2("agent")?;
    let web = on_h2("web")?;
    cluster.swarmr("node drain --wait --timeout 60s --quiet h2")?;
    let agents = cluster.wait_for_spread("agent", [1, 0, 1])?;
    let after = cluster.wait_for_spread("web", [3, 0, 3])?;
    let (_, agent_end) = cluster.lifetime(&agent[0])?;
    let mut ends = Vec::new();
    for container in &web {
        let (_, end) = cluster.lifetime(container)?;
        ensure!(
            agent_end > end,
            "agent ended at {agent_end}, {} at {end}",
            container.name
        );
        ends.push(end[11..23].to_owned());
    }
    ends.sort();
    let window = check_no_failed_requests(&probe)?;
    Ok(format!(
        "web {before:?} to {after:?}: on h2 its two ended at {ends:?}, agent at {:?}, now {agents:?}; \
         {} requests, 0 failed",
        &agent_end[11..23],
        window.sent
    ))
}

fn rebalance(cluster: &TestCluster) -> Result<String> {
    cluster.swarmr("node pause h2")?;
    let probe = serve(cluster, 4, "--update-order start-first")?;
    let paused = cluster.wait_for_spread("web", [2, 0, 2])?;
    cluster.swarmr("node activate h2")?;
    let ids = cluster.ids("web")?;
    cluster.consistently(Duration::from_secs(1), || {
        ensure!(cluster.ids("web")? == ids, "a task moved without a request");
        Ok(())
    })?;
    // Tasks on a paused node stay there.
    cluster.swarmr("node pause h1")?;
    cluster.swarmr("service scale --detach web=6")?;
    let scaled = cluster.wait_for_spread("web", [2, 2, 2])?;
    cluster.swarmr("service scale --detach web=9")?;
    let uneven = cluster.counted("web", "9, 2 on h1", |[h1, h2, h3]| h1 == 2 && h2 + h3 == 7)?;
    cluster.swarmr("node activate h1")?;
    let (fewest, even) = fewest(cluster, 9, || {
        cluster.swarmr("service rebalance web")?;
        cluster.wait_for_spread("web", [3, 3, 3])
    })?;
    ensure!(fewest >= 9, "{fewest} containers served at a time, not 9");
    let window = check_no_failed_requests(&probe)?;
    Ok(format!(
        "h2 paused: {paused:?}, activated: nothing moves; h1 paused and scaled to 6: {scaled:?}, \
         to 9: {uneven:?}; rebalanced: {even:?}, never fewer than {fewest}; {} requests, 0 failed",
        window.sent
    ))
}

fn blocked(cluster: &TestCluster) -> Result<String> {
    cluster.create("only", "--constraint node.hostname==h2 tools:latest")?;
    let before = cluster.wait_for_spread("only", [0, 1, 0])?;
    wait_for_running_status(&cluster.hosts[0], "only", 1)?;
    let ids = cluster.ids("only")?;
    cluster.swarmr("node drain h2")?;
    let reason = cluster.wait_for_task_reason("only", "cannot leave its node")?;
    ensure!(cluster.ids("only")? == ids, "it was stopped anyway");
    let listed = cluster.swarmr("node drain --wait --timeout 1s --quiet h2")?;
    ensure!(listed == "h2", "{listed}");
    let after = cluster.counts("only")?;
    ensure!(after == [0, 0, 0], "{after:?} run after the timeout");
    Ok(format!(
        "{before:?} stays ({}), after the timeout {after:?}",
        reason.split('"').nth(1).unwrap_or_default()
    ))
}

fn begin_auto(cluster: &TestCluster) -> Result<String> {
    cluster.keep("auto");
    cluster.create(
        "auto",
        "--replicas 4 --rebalance auto --constraint node.hostname!=h2 tools:latest",
    )?;
    let before = cluster.wait_for_spread("auto", [4, 0, 0])?;
    cluster.create("each", "--mode global tools:latest")?;
    let two = cluster.wait_for_spread("each", [1, 1, 0])?;
    cluster.join(2)?;
    let three = cluster.wait_for_spread("each", [1, 1, 1])?;
    cluster.consistently(Duration::from_secs(1), || {
        let now = cluster.counts("auto")?;
        ensure!(now == before, "{now:?} at once");
        Ok(())
    })?;
    Ok(format!(
        "h3 joins: global {two:?} to {three:?}, at first {before:?} of what rebalances"
    ))
}

fn auto(cluster: &TestCluster) -> Result<String> {
    let even = eventually("[2, 0, 2] of auto", REBALANCED_WITHIN, || {
        let now = cluster.counts("auto")?;
        ensure!(now == [2, 0, 2], "{now:?}");
        Ok(now)
    })?;
    // Each move leaves an exited container behind.
    let moves = cluster.containers("auto")?.len() - 4;
    ensure!(moves == 2, "{moves} tasks were moved");
    Ok(format!("{even:?} after {moves} moves"))
}
