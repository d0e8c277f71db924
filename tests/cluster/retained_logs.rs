//! Tests of the logs of removed containers. The fake engine's `chatty` images log one line each, which
//! can be read only after the container is removed.

use anyhow::{Result, ensure};
use testhosts::{LocalNode, eventually};

use super::helpers::{WAIT_LIMIT, cluster, converged, id, inspect_node, run};

fn wait_for_lines(node: &LocalNode, command: &str, expected: &[&str]) -> Result<()> {
    let words: Vec<&str> = command.split(' ').collect();
    eventually(command, WAIT_LIMIT, || {
        let output = node.swarmr(&words)?;
        let lines: Vec<&str> = output.stdout.lines().collect();
        ensure!(output.succeeded() && lines == expected, "{output}");
        Ok(())
    })
}

#[test]
fn the_logs_of_a_removed_service_are_read_in_order_across_nodes() -> Result<()> {
    let local = cluster(1, 2)?;
    let manager = &local[0];
    let worker = id(&local[1])?;
    run(manager, "update --task-history-limit 0 --daemon-timeout 5s");
    let options = "-q --no-resolve-image --update-monitor 1ms";
    let stack =
        "--label com.docker.stack.namespace=shop --container-label com.docker.stack.namespace=shop";
    let on_worker = format!("node.id=={worker}");
    run(
        manager,
        &format!(
            "service create {options} --name shop_web {stack} --constraint {on_worker} chatty:1"
        ),
    );
    let moved = format!("--constraint-rm {on_worker} --constraint-add node.role==manager");
    run(
        manager,
        &format!("service update {options} {moved} --image chatty:2 shop_web"),
    );
    converged(manager, "shop_web", 1)?;
    let [first, second] = ["output of chatty:1", "output of chatty:2"];
    wait_for_lines(manager, "logs --revision 1 shop_web", &[first])?;
    let unknown = manager.swarmr(&["logs", "--revision", "9", "shop_web"])?;
    assert!(unknown.stderr.contains("its newest is 2"), "{unknown}");

    run(manager, "service rm shop_web");
    wait_for_lines(manager, "logs --raw shop_web", &[first, second])?;
    wait_for_lines(
        manager,
        "stack logs --raw --since 1h shop",
        &[first, second],
    )?;
    wait_for_lines(
        manager,
        "logs --raw --grep (?i)CHATTY:2$ shop_web",
        &[second],
    )?;
    wait_for_lines(manager, "logs --raw --revision 2 shop_web", &[second])?;
    wait_for_lines(
        manager,
        "logs --raw --since 2200-01-01T00:00:00Z shop_web",
        &[],
    )?;
    assert!(run(manager, "logs --no-task-ids shop_web").starts_with("shop_web.1@"));
    let bad = manager.swarmr(&["logs", "--grep", "(", "shop_web"])?;
    assert!(bad.stderr.contains("invalid regular expression"), "{bad}");
    let unknown = manager.swarmr(&["logs", "shop"])?;
    assert_eq!(unknown.code, Some(3), "{unknown}");

    // The logs survive a restart, and a node that does not answer is named.
    manager.kill()?;
    manager.start()?;
    wait_for_lines(manager, "logs --raw shop_web", &[first, second])?;
    local[1].kill()?;
    eventually("the worker is down", WAIT_LIMIT, || {
        ensure!(inspect_node(manager, &worker)?["Status"]["State"] == "down");
        Ok(())
    })?;
    let partial = manager.swarmr(&["logs", "--raw", "shop_web"])?;
    assert_eq!((partial.code, partial.stdout.trim()), (Some(1), second));
    assert!(partial.stderr.contains(": it is unreachable"), "{partial}");
    Ok(())
}

#[test]
fn the_reason_of_a_failure_outlives_the_task_and_a_restart() -> Result<()> {
    let local = cluster(1, 1)?;
    let node = &local[0];
    run(
        node,
        "service create -d --no-resolve-image --restart-condition none --name web broken:1",
    );
    eventually("the task has failed", WAIT_LIMIT, || {
        ensure!(run(node, "service ps web").contains("non-zero exit"));
        Ok(())
    })?;
    run(node, "service rm web");
    let wait_for_reason = || {
        eventually("the log has the reason", WAIT_LIMIT, || {
            let output = node.swarmr(&["logs", "--raw", "web"])?;
            let reason = "swarmr: failed: non-zero exit (1)";
            ensure!(output.stderr.contains(reason), "{output}");
            Ok(())
        })
    };
    wait_for_reason()?;
    node.kill()?;
    node.start()?;
    wait_for_reason()
}

#[test]
fn the_log_of_a_completed_init_container_is_read_by_name() -> Result<()> {
    let local = cluster(1, 1)?;
    let manager = &local[0];
    let inits = "--init-container one=chatty-once:1 --init-container two=chatty-once:2";
    run(
        manager,
        &format!("service create -q --no-resolve-image --name web {inits} web:1"),
    );
    wait_for_lines(manager, "logs -c two web", &["output of chatty-once:2"])
}
