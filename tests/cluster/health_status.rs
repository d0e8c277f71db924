//! Tests that `status` is healthy exactly if nothing is wrong.

use anyhow::{Result, ensure};
use serde_json::json;
use testhosts::{LocalNode, eventually};

use super::helpers::{WAIT_LIMIT, cluster, run, tasks};

const HEALTHY: &str = "The cluster is healthy.";

fn wait_for_status(node: &LocalNode, expected: &str) -> Result<String> {
    eventually(&format!("the status has {expected:?}"), WAIT_LIMIT, || {
        let status = node.swarmr(&["status"])?.stdout;
        ensure!(status.contains(expected), "{status}");
        Ok(status)
    })
}

#[test]
fn a_run_once_service_is_completed_or_failed() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let create = "service create -d --restart-condition none";
    run(node, &format!("{create} --name seed once:1"));
    run(node, &format!("{create} --name setup --mode global once:1"));
    eventually("both have completed", WAIT_LIMIT, || {
        let replicas = run(node, "service ls --format {{.Replicas}}");
        ensure!(
            replicas == "0/0 (1/1 completed)\n0/0 (1/1 completed)",
            "{replicas}"
        );
        Ok(())
    })?;
    wait_for_status(node, HEALTHY)?;

    for mode in ["replicated", "global"] {
        run(
            node,
            &format!("{create} --name migrate --mode {mode} broken:1"),
        );
        let status = wait_for_status(node, "1 task of migrate has failed and is not restarted")?;
        assert!(
            !status.contains(HEALTHY) && !status.contains("Converging"),
            "{status}"
        );
        run(node, "service rm migrate");
        wait_for_status(node, HEALTHY)?;
    }
    Ok(())
}

#[test]
fn repeated_exits_with_0_are_no_crash_loop() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    run(
        node,
        "service create -d --name poll --restart-delay 50ms once:1",
    );
    eventually("it has been restarted often", WAIT_LIMIT, || {
        let status = node.api().get("/swarmr/v1/status")?;
        assert_eq!(status["problems"], json!([]));
        assert!(!run(node, "service ls").contains("backoff"));
        ensure!(tasks(&node.api(), "poll")?.len() >= 5);
        Ok(())
    })
}

#[test]
fn extended_a_crash_loop_is_a_problem_while_its_task_runs() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    run(
        node,
        "service create -d --name worker --restart-delay 50ms fleeting:1",
    );
    eventually("it has crashed twice", WAIT_LIMIT, || {
        ensure!(tasks(&node.api(), "worker")?.len() >= 3);
        Ok(())
    })?;
    wait_for_status(node, "worker is in a crash loop")?;
    run(node, "service update -d --image web:1 worker");
    wait_for_status(node, HEALTHY).map(drop)
}

#[test]
fn a_route_without_backends_is_a_problem() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    run(
        node,
        "service create -d --name web --replicas 0 --route shop.test=80 web:1",
    );
    let status = wait_for_status(node, "has no backend, because no task of web is ready")?;
    assert!(!status.contains(HEALTHY), "{status}");
    run(node, "service scale -d web=1");
    wait_for_status(node, HEALTHY).map(drop)
}

#[test]
fn a_start_or_an_update_that_misses_its_deadline_is_a_problem() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    let options = "--update-progress-deadline 1s --update-failure-action continue";
    run(
        node,
        &format!("service create -d --name slow {options} hang-start:1"),
    );
    wait_for_status(node, "1 task of slow is not running: still ")?;

    run(
        node,
        &format!("service create -q --name web --replicas 2 --update-delay 1h {options} web:1"),
    );
    run(node, "service update -d --image hang-start:1 web");
    wait_for_status(
        node,
        "the update of web has missed its progress deadline in 1 of 2 tasks",
    )
    .map(drop)
}
