//! Stepwise (canary) updates under a stream of requests.

use std::time::Duration;

use anyhow::{Result, ensure};
use testhosts::{Host, IMAGE_WEB_1, IMAGE_WEB_2};

use super::Rule;
use super::test_cluster::TestCluster;
use super::web::serve;
use crate::real::{check_no_failed_requests, published};

pub(super) const RULES: &[Rule] = &[("steps: promote, pause, resume", steps)];
pub(super) const EXTENDED_RULES: &[Rule] = &[
    ("steps: promoted to the end at once", full_promotion),
    ("steps advance automatically after their delay", timed_steps),
    ("steps outlive the leader", leader_lost),
];

/// Returns the number of running containers of version 1 and of version 2.
fn versions(cluster: &TestCluster) -> Result<(usize, usize)> {
    let running = cluster.running("web")?;
    let of = |image: &str| running.iter().filter(|it| it.image == image).count();
    Ok((of(IMAGE_WEB_1), of(IMAGE_WEB_2)))
}

/// Waits until the versions have these counts, and checks that the counts stay stable for a while.
pub(super) fn wait_for_stable_versions(
    cluster: &TestCluster,
    expected: (usize, usize),
) -> Result<()> {
    cluster.until(&format!("{expected:?} of the versions run"), || {
        let now = versions(cluster)?;
        ensure!(now == expected, "{now:?} do");
        Ok(())
    })?;
    cluster.consistently(Duration::from_millis(500), || {
        let now = versions(cluster)?;
        ensure!(
            now == expected,
            "the update advanced: {now:?} are running, expected {expected:?}"
        );
        Ok(())
    })
}

fn steps(cluster: &TestCluster) -> Result<String> {
    let probe = serve(cluster, 6, "--update-order start-first")?;
    cluster.swarmr("service update --quiet --image web:2 --update-steps 1,50%,100% web")?;
    wait_for_stable_versions(cluster, (5, 1))?;
    cluster.swarmr("service promote --quiet web")?;
    wait_for_stable_versions(cluster, (3, 3))?;
    let both = check_no_failed_requests(&probe)?;
    ensure!(both.versions.len() == 2, "{:?} answered", both.versions);
    // The three new tasks count against the parallelism until their delay ends. That leaves room for
    // exactly one more, however late the pause arrives.
    cluster
        .swarmr("service update --detach --quiet --update-delay 1h --update-parallelism 4 web")?;
    cluster.swarmr("service promote --detach web")?;
    cluster.until("the first of them is new", || {
        let now = versions(cluster)?;
        ensure!(now == (2, 4), "{now:?} run");
        Ok(())
    })?;
    cluster.swarmr("service pause web")?;
    cluster.wait_for_update_state("web", "paused")?;
    cluster
        .swarmr("service update --detach --quiet --update-delay 0s --update-parallelism 1 web")?;
    wait_for_stable_versions(cluster, (2, 4))?;
    cluster.swarmr("service resume --quiet web")?;
    cluster.wait_for_image("web", IMAGE_WEB_2, 6)?;
    cluster.wait_for_update_state("web", "completed")?;
    let after = check_no_failed_requests(&probe)?;
    Ok(format!(
        "5+1, promoted: 3+3, paused at 2+4, resumed: 0+6; {} requests, 0 failed",
        both.sent + after.sent
    ))
}

fn full_promotion(cluster: &TestCluster) -> Result<String> {
    let probe = serve(cluster, 6, "--update-order start-first")?;
    cluster.swarmr("service update --quiet --image web:2 --update-steps 1,50%,100% web")?;
    wait_for_stable_versions(cluster, (5, 1))?;
    cluster.swarmr("service promote --full --quiet web")?;
    cluster.wait_for_image("web", IMAGE_WEB_2, 6)?;
    cluster.wait_for_update_state("web", "completed")?;
    let window = check_no_failed_requests(&probe)?;
    Ok(format!(
        "5+1, promoted once: 0+6; {} requests, 0 failed",
        window.sent
    ))
}

fn timed_steps(cluster: &TestCluster) -> Result<String> {
    let _probe = serve(cluster, 4, "--update-parallelism 0")?;
    cluster.swarmr("service update --detach --quiet --image web:2 --update-steps 1:3s,100% web")?;
    cluster.until("the first step", || {
        let now = versions(cluster)?;
        ensure!(now == (3, 1), "{now:?} run");
        Ok(())
    })?;
    let all = cluster.wait_for_image("web", IMAGE_WEB_2, 4)?;
    Ok(format!("3+1, then automatically {all:?} of web:2"))
}

/// An update's progress is in the replicated state, so it survives the leader's death.
fn leader_lost(cluster: &TestCluster) -> Result<String> {
    let probe = serve(cluster, 4, "--update-order start-first")?;
    cluster.swarmr("service update --quiet --image web:2 --update-steps 1,50%,100% web")?;
    wait_for_stable_versions(cluster, (3, 1))?;
    let leader = cluster.leader()?;
    // Exclude the dead daemon's host, whose load-balancing tables become stale.
    let is_survivor = |host: &Host| host.name() != leader.name();
    probe.set_targets(published(&cluster.hosts, is_survivor));
    leader.kill_daemon()?;
    cluster.wait_for_new_leader(leader)?;
    wait_for_stable_versions(cluster, (3, 1))?;
    leader.start_daemon(&[])?;
    cluster.until("the next step", || {
        cluster.swarmr("service promote --detach web")
    })?;
    wait_for_stable_versions(cluster, (2, 2))?;
    cluster.swarmr("service promote --quiet web")?;
    cluster.wait_for_image("web", IMAGE_WEB_2, 4)?;
    cluster.wait_for_update_state("web", "completed")?;
    let window = check_no_failed_requests(&probe)?;
    Ok(format!(
        "3+1 with {} and after it was killed, promoted: 2+2, 0+4; {} requests, 0 failed",
        leader.name(),
        window.sent
    ))
}
