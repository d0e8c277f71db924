//! Tests tasks that fit on no node, exit, or have no image. Each must report the reason and be
//! retried where possible.

use anyhow::ensure;
use testhosts::eventually;

use super::helpers::{
    RESPONSE_TIMEOUT, WAIT_LIMIT, brief, cluster, converged, ended, id, run, tasks, text,
};

#[test]
fn unschedulable_task_reports_why_and_runs_once_it_fits() {
    let local = cluster(1, 2).unwrap();
    let node = &local[0];
    run(
        node,
        "service create -d --name picky --constraint node.labels.disk==ssd web:1",
    );
    let waiting = eventually("the task waits with a reason", WAIT_LIMIT, || {
        let tasks = tasks(&node.api().within(RESPONSE_TIMEOUT), "picky")?;
        let [task] = tasks.as_slice() else {
            anyhow::bail!("{} tasks", tasks.len())
        };
        ensure!(text(task, "/Status/State") == "pending", "{}", brief(task));
        ensure!(!text(task, "/Status/Err").is_empty(), "{}", brief(task));
        Ok(task.clone())
    })
    .unwrap();
    let why = text(&waiting, "/Status/Err");
    assert!(
        why.contains("no suitable node") && why.contains("constraint"),
        "{why}"
    );
    assert!(run(node, "service ps --no-trunc picky").contains(&why));
    let worker = id(&local[1]).unwrap();
    run(node, &format!("node update --label-add disk=ssd {worker}"));
    let tasks = converged(node, "picky", 1).unwrap();
    assert_eq!(text(&tasks[0], "/NodeID"), worker);

    run(
        node,
        "service create -d --name hungry --reserve-memory 64g web:1",
    );
    eventually("the task that needs too much waits", WAIT_LIMIT, || {
        let tasks = super::helpers::tasks(&node.api().within(RESPONSE_TIMEOUT), "hungry")?;
        let err = tasks
            .first()
            .map(|task| text(task, "/Status/Err"))
            .unwrap_or_default();
        ensure!(err.contains("insufficient resources"), "{err}");
        Ok(())
    })
    .unwrap();
}

#[test]
fn exited_container_is_restarted_according_to_its_policy() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    run(
        node,
        "service create -d --name done --restart-condition on-failure once:1",
    );
    run(
        node,
        "service create -d --name tries --restart-max-attempts 2 --restart-delay 10ms broken:1",
    );
    run(
        node,
        "service create -d --name never --restart-condition none broken:1",
    );
    let wait_for_final_states = |service: &str, states: &[&str]| {
        eventually(&format!("{service} ends"), WAIT_LIMIT, || {
            let mut tasks = tasks(&node.api().within(RESPONSE_TIMEOUT), service)?;
            tasks.sort_by_key(|task| text(task, "/CreatedAt"));
            let seen: Vec<String> = tasks
                .iter()
                .map(|task| text(task, "/Status/State"))
                .collect();
            ensure!(seen == states, "{seen:?}");
            ensure!(tasks.iter().all(ended), "{seen:?}");
            Ok(tasks)
        })
        .unwrap()
    };
    wait_for_final_states("done", &["complete"]);
    let tried = wait_for_final_states("tries", &["failed", "failed", "failed"]);
    wait_for_final_states("never", &["failed"]);
    assert!(
        tried
            .iter()
            .all(|task| text(task, "/Status/Err").contains("non-zero exit (1)")),
        "{tried:?}"
    );
    // No further tasks appear, although a later write has been planned and run in the meantime.
    run(node, "service create -d --name later web:1");
    converged(node, "later", 1).unwrap();
    wait_for_final_states("done", &["complete"]);
    wait_for_final_states("tries", &["failed", "failed", "failed"]);
}

#[test]
fn missing_image_is_reported_and_does_not_block_others() {
    let local = cluster(1, 1).unwrap();
    let node = &local[0];
    run(
        node,
        "service create -d --name nowhere --restart-delay 10ms missing:1",
    );
    run(node, "service create -d --name web --replicas 2 web:1");
    converged(node, "web", 2).unwrap();
    eventually("the missing image is reported", WAIT_LIMIT, || {
        let tasks = tasks(&node.api().within(RESPONSE_TIMEOUT), "nowhere")?;
        let rejected = tasks
            .iter()
            .find(|task| text(task, "/Status/State") == "rejected");
        let Some(rejected) = rejected else {
            anyhow::bail!("{:?}", tasks.iter().map(brief).collect::<Vec<_>>())
        };
        ensure!(
            text(rejected, "/Status/Err").contains("missing:1"),
            "{}",
            brief(rejected)
        );
        Ok(())
    })
    .unwrap();
}
