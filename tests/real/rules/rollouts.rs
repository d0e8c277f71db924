//! Progress, pausing and rollback of updates under a stream of requests.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use testhosts::{Host, IMAGE_BROKEN, IMAGE_WEB_1, IMAGE_WEB_2, assert_cases};

use super::canary::wait_for_stable_versions;
use super::test_cluster::{Managers, TestCluster};
use super::web::{create_app_network, fewest, serve};
use super::{Rule, canary};
use crate::real::{check_no_failed_requests, published, tolerate_daemon_restarts};

pub(super) const RULES: &[Rule] = &[
    ("a deadline for tasks that cannot be scheduled", deadline),
    ("a broken update pauses", pauses),
    ("plan and --dry-run change nothing", dry_runs),
];
const EXTENDED_RULES: &[Rule] = &[
    (
        "parallelism limits the number of unavailable tasks",
        parallelism,
    ),
    ("health checks gate each step", health),
    ("a deadline for tasks that never become ready", never_ready),
    (
        "failures are counted over a change of leader",
        counts_outlive_leader,
    ),
    ("history, and a return to a revision", history),
];

#[test]
fn extended_update_rules() {
    assert_cases(
        || prepare_for_updates(TestCluster::new(Managers::Three)?),
        [canary::EXTENDED_RULES, EXTENDED_RULES].concat(),
    );
}

pub(super) fn prepare_for_updates(cluster: TestCluster) -> Result<TestCluster> {
    create_app_network(&cluster)?;
    tolerate_daemon_restarts(&cluster.hosts[0])?;
    Ok(cluster)
}

fn parallelism(cluster: &TestCluster) -> Result<String> {
    let probe = serve(cluster, 6, "--update-parallelism 2")?;
    let update = "service update --quiet --image web:2 web";
    let (fewest, _) = fewest(cluster, 6, || cluster.swarmr(update))?;
    ensure!((4..6).contains(&fewest), "{fewest} of 6 served at a time");
    let all = cluster.wait_for_image("web", IMAGE_WEB_2, 6)?;
    let window = check_no_failed_requests(&probe)?;
    Ok(format!(
        "stop-first, two at a time: {fewest} of 6 or more served, {all:?} of web:2; {} requests, 0 failed",
        window.sent
    ))
}

fn health(cluster: &TestCluster) -> Result<String> {
    let probe = serve(cluster, 2, "--update-order start-first")?;
    let check = "--health-cmd '[ -e /tmp/well ]' --health-interval 200ms --health-retries 1000 \
        --health-start-period 60s";
    cluster.swarmr(&format!(
        "service update --detach --quiet --image web:2 {check} web"
    ))?;
    for round in 1..=2 {
        // The old task stays until the new one is healthy.
        wait_for_stable_versions(cluster, (3 - round, round))?;
        for container in cluster.running("web")? {
            if container.image == IMAGE_WEB_2 {
                cluster.exec(&container, ": >/tmp/well")?;
            }
        }
    }
    cluster.wait_for_image("web", IMAGE_WEB_2, 2)?;
    cluster.wait_for_update_state("web", "completed")?;
    let window = check_no_failed_requests(&probe)?;
    Ok(format!(
        "2+1 and 1+2 until the newest was healthy, then 0+2; {} requests, 0 failed",
        window.sent
    ))
}

fn deadline(cluster: &TestCluster) -> Result<String> {
    let probe = serve(cluster, 3, "--update-order start-first")?;
    let before = cluster.ids("web")?;
    let update = "service update --quiet --constraint-add node.labels.nowhere==1 \
        --update-progress-deadline 2s --update-failure-action";
    let paused = cluster.try_swarmr(&format!("{update} pause web"))?;
    ensure!(paused.code == Some(8), "{paused}");
    let message = cluster.wait_for_update_state("web", "paused")?;
    ensure!(message.contains("did not run within 2s"), "{message}");
    ensure!(cluster.ids("web")? == before, "containers have changed");
    cluster.swarmr("service rollback --quiet web")?;
    let rolled_back = cluster.try_swarmr(&format!("{update} rollback web"))?;
    ensure!(rolled_back.code == Some(8), "{rolled_back}");
    cluster.wait_for_update_state("web", "rollback_completed")?;
    let window = check_no_failed_requests(&probe)?;
    Ok(format!(
        "exit 8, the 3 old containers stay; {message:?}; {} requests, 0 failed",
        window.sent
    ))
}

fn never_ready(cluster: &TestCluster) -> Result<String> {
    let probe = serve(cluster, 2, "--update-order start-first")?;
    let before = cluster.ids("web")?;
    let failed = cluster.try_swarmr(
        "service update --quiet --image web:2 --health-cmd 'exit 1' --health-interval 200ms \
         --health-retries 1000 --health-start-period 60s --update-progress-deadline 10s web",
    )?;
    ensure!(failed.code == Some(8), "{failed}");
    let message = cluster.wait_for_update_state("web", "paused")?;
    // Even a slow host has started the container by then.
    let reason = "did not run within 10s: waiting for its health check to pass";
    ensure!(message.contains(reason), "{message}");
    wait_for_stable_versions(cluster, (2, 1))?;
    cluster.swarmr("service rollback --quiet web")?;
    cluster.wait_for_image("web", IMAGE_WEB_1, 2)?;
    ensure!(cluster.ids("web")? == before, "the old ones were stopped");
    let window = check_no_failed_requests(&probe)?;
    ensure!(window.versions.len() == 1, "{:?}", window.versions);
    Ok(format!(
        "exit 8 with 2+1, {reason:?}; rolled back to the same two; {} requests, 0 failed",
        window.sent
    ))
}

fn pauses(cluster: &TestCluster) -> Result<String> {
    let probe = serve(cluster, 4, "--restart-delay 1s")?;
    let update = "service update --quiet --image web:broken --update-failure-action";
    let paused = cluster.try_swarmr(&format!("{update} pause web"))?;
    ensure!(paused.code == Some(8), "{paused}");
    cluster.wait_for_update_state("web", "paused")?;
    let running = cluster.wait_for_image("web", IMAGE_WEB_1, 3)?;
    let window = check_no_failed_requests(&probe)?;
    cluster.swarmr("service rollback --quiet web")?;
    let rolled_back = cluster.wait_for_image("web", IMAGE_WEB_1, 4)?;
    let failed = cluster.try_swarmr(&format!("{update} rollback web"))?;
    ensure!(failed.code == Some(8), "{failed}");
    cluster.wait_for_update_state("web", "rollback_completed")?;
    let again = cluster.wait_for_image("web", IMAGE_WEB_1, 4)?;
    let rolled = check_no_failed_requests(&probe)?;
    Ok(format!(
        "paused with {running:?} of web:1, rolled back by hand to {rolled_back:?}, by itself to {again:?}; \
         {} requests, 0 failed",
        window.sent + rolled.sent
    ))
}

/// One failure in four is allowed. If the count were lost with the leader, the rollback would need
/// a third failure.
fn counts_outlive_leader(cluster: &TestCluster) -> Result<String> {
    let flags = "--update-order start-first --update-delay 8s --update-failure-action rollback \
        --update-max-failure-ratio 0.3 --restart-delay 60s";
    let probe = serve(cluster, 4, flags)?;
    let before = cluster.ids("web")?;
    let mut broken = BTreeSet::new();
    let mut failed = || -> Result<usize> {
        let all = cluster.containers("web")?;
        let new = all.into_iter().filter(|it| it.image == IMAGE_BROKEN);
        // A failed task's replacement is created and then waits, so do not count it.
        let new = new.filter(|it| it.state != "created");
        broken.extend(new.map(|it| it.id));
        Ok(broken.len())
    };
    cluster.swarmr("service update --detach --quiet --image web:broken --update-monitor 5s web")?;
    // The same plan that counts the failure creates the replacement.
    cluster.wait_for_task_reason("web", "restart delay")?;
    let first = failed()?;
    let leader = cluster.leader()?;
    // Exclude the dead daemon's host, whose load-balancing tables become stale.
    let is_survivor = |host: &Host| host.name() != leader.name();
    probe.set_targets(published(&cluster.hosts, is_survivor));
    leader.kill_daemon()?;
    let next = cluster.wait_for_new_leader(leader)?;
    let then = failed();
    leader.start_daemon(&[])?;
    let then = then?;
    ensure!(
        (first, then) == (1, 1),
        "{first}, then {then} had failed when it led"
    );
    cluster.until("a second one fails", || {
        let now = failed()?;
        ensure!(now >= 2, "{now} have failed");
        Ok(())
    })?;
    let message = cluster.wait_for_update_state("web", "rollback_completed")?;
    let all = failed()?;
    ensure!(all == 2, "{all} failed before it returned");
    cluster.wait_for_image("web", IMAGE_WEB_1, 4)?;
    ensure!(cluster.ids("web")? == before, "the old ones were stopped");
    let window = check_no_failed_requests(&probe)?;
    ensure!(window.versions.len() == 1, "{:?}", window.versions);
    Ok(format!(
        "{first} of web:broken failed with {}, another with {}: {message:?}, the same 4 of web:1; \
         {} requests, 0 failed",
        leader.name(),
        next.name(),
        window.sent
    ))
}

fn history(cluster: &TestCluster) -> Result<String> {
    let probe = serve(
        cluster,
        3,
        "--update-parallelism 0 --update-order start-first",
    )?;
    let update = |words: &str| cluster.swarmr(&format!("service update --quiet {words} web"));
    update("--image web:2")?;
    cluster.wait_for_image("web", IMAGE_WEB_2, 3)?;
    update("--env-add A=1")?;
    let revisions = "service history --format '{{.Revision}} {{.Cause}}' web";
    let listed = cluster.swarmr(revisions)?;
    ensure!(listed.lines().count() == 3, "{listed}");
    cluster.swarmr("service rollback --quiet --to-revision 1 web")?;
    let first = cluster.wait_for_image("web", IMAGE_WEB_1, 3)?;
    let then = cluster.swarmr(revisions)?;
    cluster.swarmr("service rollback --quiet --to-revision 2 web")?;
    let second = cluster.wait_for_image("web", IMAGE_WEB_2, 3)?;
    let window = check_no_failed_requests(&probe)?;
    Ok(format!(
        "revisions {:?}, to 1: {first:?} of web:1, to 2: {second:?} of web:2; then {:?}; {} requests, 0 failed",
        listed.lines().collect::<Vec<_>>(),
        then.lines().collect::<Vec<_>>(),
        window.sent
    ))
}

fn dry_runs(cluster: &TestCluster) -> Result<String> {
    let probe = serve(cluster, 3, "")?;
    let before = cluster.ids("web")?;
    let version = || cluster.field("web", "{{.Version.Index}}");
    let at = version()?;
    let planned = cluster.swarmr("service plan --image web:2 web")?;
    let dry = cluster.swarmr("service update --dry-run --image web:2 web")?;
    for text in [&planned, &dry] {
        for word in ["stop", "place", "run", "update completed"] {
            ensure!(text.contains(word), "no {word:?} in: {text}");
        }
    }
    let never = cluster.swarmr("service plan --reserve-cpu 1000 web")?;
    ensure!(
        never.contains("insufficient resources on 3 nodes"),
        "{never}"
    );
    let created = "service create --dry-run --name never --replicas 2 tools:latest";
    let created = cluster.swarmr(created)?;
    ensure!(created.contains("never.2"), "{created}");
    let explained = cluster.swarmr("service explain web")?;
    ensure!(explained == "web has no pending tasks", "{explained}");
    cluster.consistently(Duration::from_secs(1), || {
        ensure!(cluster.ids("web")? == before, "containers have changed");
        ensure!(
            cluster.containers("never")?.is_empty(),
            "a service was created"
        );
        Ok(())
    })?;
    ensure!(version()? == at, "the service was written");
    let window = check_no_failed_requests(&probe)?;
    ensure!(window.versions.len() == 1, "{:?}", window.versions);
    Ok(format!(
        "{} steps reported, the same 3 containers and version {at} before and after; {} requests, 0 failed",
        planned.lines().count(),
        window.sent
    ))
}
