//! Tests with the fake engine that services get the desired number of tasks on the right nodes.

use std::collections::BTreeSet;

use anyhow::ensure;
use serde_json::{Value, json};
use testhosts::eventually;

use super::helpers::{
    RESPONSE_TIMEOUT, WAIT_LIMIT, brief, cluster, containers, converged, id, image, run, running,
    runs, settled, spread, text, wait_for_engine_containers,
};

#[test]
fn replicas_run_spread_over_the_nodes_and_scale_up_and_down() {
    let local = cluster(3, 3).unwrap();
    let node = &local[1];
    let service = run(node, "service create -d --name web --replicas 6 web:1");
    let six = converged(node, "web", 6).unwrap();
    assert_eq!(
        spread(&six).values().copied().collect::<Vec<_>>(),
        [2, 2, 2]
    );
    let slots: BTreeSet<u64> = six
        .iter()
        .filter_map(|task| task.get("Slot").and_then(Value::as_u64))
        .collect();
    assert_eq!(slots, (1..=6).collect());
    assert!(
        six.iter().all(|task| text(task, "/ServiceID") == service),
        "{service}"
    );
    wait_for_engine_containers(&local, &six).unwrap();
    for index in 0..3 {
        let listed = run(
            &local[index],
            "service ls --format {{.Name}}|{{.Mode}}|{{.Replicas}}|{{.Image}}",
        );
        assert_eq!(listed, "web|replicated|6/6|web:1");
    }
    let table = run(node, "service ps web");
    assert_eq!(
        table.matches("Running").count(),
        12,
        "desired and current state: {table}"
    );

    run(node, "service scale -d web=12");
    let twelve = converged(&local[0], "web", 12).unwrap();
    assert_eq!(
        spread(&twelve).values().copied().collect::<Vec<_>>(),
        [4, 4, 4]
    );
    let ids_of = |tasks: &[Value]| {
        tasks
            .iter()
            .map(|task| text(task, "/ID"))
            .collect::<BTreeSet<_>>()
    };
    assert!(
        ids_of(&six).is_subset(&ids_of(&twelve)),
        "scaling up replaced a task"
    );
    wait_for_engine_containers(&local, &twelve).unwrap();

    run(node, "service scale -d web=4");
    let four = converged(&local[2], "web", 4).unwrap();
    assert!(
        ids_of(&four).is_subset(&ids_of(&twelve)),
        "scaling down replaced a task"
    );
    assert!(
        spread(&four).values().all(|count| (1..=2).contains(count)),
        "{:?}",
        spread(&four)
    );
    wait_for_engine_containers(&local, &four).unwrap();

    run(node, "service scale -d web=0");
    converged(node, "web", 0).unwrap();
    wait_for_engine_containers(&local, &[]).unwrap();
    assert_eq!(run(node, "service ls --format {{.Replicas}}"), "0/0");
}

#[test]
fn a_command_that_waits_returns_when_the_service_is_stable() {
    let local = cluster(1, 2).unwrap();
    let node = &local[0];
    let printed = run(
        node,
        "service create -q --name web --replicas 3 --update-monitor 500ms web:1",
    );
    assert_eq!(running(&node.api(), "web").unwrap().len(), 3);
    assert_eq!(
        printed,
        text(&node.api().get("/services/web").unwrap(), "/ID")
    );
    let scaled = node.swarmr(&["service", "scale", "web=5"]).unwrap();
    assert!(
        scaled.succeeded() && scaled.stderr.contains("converged"),
        "{scaled}"
    );
    assert_eq!(running(&node.api(), "web").unwrap().len(), 5);
}

#[test]
fn a_removed_service_leaves_nothing_behind() {
    let local = cluster(1, 2).unwrap();
    let node = &local[0];
    run(node, "service create -d --name web --replicas 4 web:1");
    run(node, "service create -d --name other other:1");
    converged(node, "web", 4).unwrap();
    let other = converged(node, "other", 1).unwrap();
    assert_eq!(run(node, "service rm web"), "web");
    wait_for_engine_containers(&local, &other).unwrap();
    eventually("its tasks are gone", WAIT_LIMIT, || {
        let left = super::helpers::list(&node.api().within(RESPONSE_TIMEOUT), "/tasks")?;
        ensure!(
            left.len() == 1,
            "{:?}",
            left.iter().map(brief).collect::<Vec<_>>()
        );
        Ok(())
    })
    .unwrap();
    for node in local.iter() {
        let remaining = containers(node).unwrap();
        assert!(
            remaining
                .values()
                .all(|container| container.task == text(&other[0], "/ID")),
            "{remaining:?}"
        );
    }
    assert_eq!(run(node, "service ls --format {{.Name}}"), "other");
}

#[test]
fn a_global_service_runs_once_on_every_node_that_takes_tasks() {
    let local = cluster(1, 3).unwrap();
    let node = &local[0];
    let ids = [0, 1, 2].map(|index| id(&local[index]).unwrap());
    run(
        node,
        &format!("node update --availability drain {}", ids[2]),
    );
    run(node, "service create -d --name every --mode global every:1");
    let assert_runs_once_on = |nodes: &[&String]| {
        let tasks = converged(node, "every", nodes.len()).unwrap();
        let on: BTreeSet<String> = spread(&tasks).into_keys().collect();
        assert_eq!(on, nodes.iter().copied().cloned().collect());
        wait_for_engine_containers(&local, &tasks).unwrap();
    };
    assert_runs_once_on(&[&ids[0], &ids[1]]);
    run(
        node,
        &format!("node update --availability active {}", ids[2]),
    );
    assert_runs_once_on(&[&ids[0], &ids[1], &ids[2]]);
    run(
        node,
        &format!("node update --availability drain {}", ids[1]),
    );
    assert_runs_once_on(&[&ids[0], &ids[2]]);
    assert_eq!(
        run(node, "service ls --format {{.Mode}}|{{.Replicas}}"),
        "global|2/2"
    );
    run(node, "service rm every");
    wait_for_engine_containers(&local, &[]).unwrap();
}

#[test]
fn drain_reschedules_tasks_and_pause_keeps_them() {
    let local = cluster(1, 3).unwrap();
    let node = &local[0];
    let [drained, paused] = [1, 2].map(|index| id(&local[index]).unwrap());
    run(node, "service create -d --name web --replicas 6 web:1");
    converged(node, "web", 6).unwrap();
    run(node, &format!("node pause {paused}"));
    // The command returns when the node is empty, after the tasks have moved one at a time.
    run(node, &format!("node drain --wait --quiet {drained}"));
    assert_eq!(
        run(
            node,
            &format!("node ps --format {{{{.ID}}}} -f desired-state=running {drained}")
        ),
        ""
    );
    eventually("nothing runs on the drained node", WAIT_LIMIT, || {
        let tasks = running(&node.api().within(RESPONSE_TIMEOUT), "web")?;
        let spread = spread(&tasks);
        ensure!(
            !spread.contains_key(&drained) && tasks.len() == 6,
            "{spread:?}"
        );
        ensure!(
            spread.get(&paused) == Some(&2),
            "the paused node took tasks: {spread:?}"
        );
        Ok(())
    })
    .unwrap();
    wait_for_engine_containers(&local, &converged(node, "web", 6).unwrap()).unwrap();
    let listed = run(node, "node ls --format {{.ID}}|{{.Availability}}");
    assert!(listed.contains(&format!("{drained}|Drain")), "{listed}");
    assert!(listed.contains(&format!("{paused}|Pause")), "{listed}");

    // Once active again, the node gets new tasks, and the running ones stay where they are.
    run(node, &format!("node activate {drained}"));
    run(node, "service scale -d web=8");
    let eight = converged(node, "web", 8).unwrap();
    assert_eq!(
        spread(&eight).get(&drained),
        Some(&2),
        "{:?}",
        spread(&eight)
    );
}

#[test]
fn tasks_of_a_dead_node_are_rescheduled_and_it_returns_clean() {
    let local = cluster(1, 3).unwrap();
    let node = &local[0];
    run(node, "service create -d --name web --replicas 6 web:1");
    let six = converged(node, "web", 6).unwrap();
    let dead = id(&local[2]).unwrap();
    assert_eq!(spread(&six).get(&dead), Some(&2));
    local[2].kill().unwrap();
    let moved = eventually("all tasks run on other nodes", WAIT_LIMIT, || {
        let tasks = running(&node.api().within(RESPONSE_TIMEOUT), "web")?;
        let alive: Vec<Value> = tasks
            .into_iter()
            .filter(|task| text(task, "/NodeID") != dead)
            .collect();
        ensure!(alive.len() == 6, "{:?}", spread(&alive));
        Ok(alive)
    })
    .unwrap();
    let kept = six.iter().filter(|task| text(task, "/NodeID") != dead);
    for task in kept {
        assert!(
            moved.iter().any(|now| now.get("ID") == task.get("ID")),
            "a task that ran was moved: {task}"
        );
    }
    // Its engine kept running meanwhile, as a real one would.
    assert_eq!(
        containers(&local[2])
            .unwrap()
            .values()
            .filter(|container| container.runs)
            .count(),
        2
    );
    local[2].start().unwrap();
    settled(&[node], 3).unwrap();
    wait_for_engine_containers(&local, &converged(node, "web", 6).unwrap()).unwrap();
    run(node, "service scale -d web=9");
    let nine = converged(node, "web", 9).unwrap();
    assert_eq!(
        spread(&nine).get(&dead),
        Some(&3),
        "the node that came back is not used: {:?}",
        spread(&nine)
    );
}

#[test]
fn services_are_created_concurrently_through_every_manager() {
    let local = cluster(3, 3).unwrap();
    std::thread::scope(|scope| {
        for number in 0..12 {
            let node = &local[number % 3];
            scope.spawn(move || {
                let spec = json!({
                    "Name": format!("s{number}"),
                    "TaskTemplate": {"ContainerSpec": {"Image": "web:1"}},
                    "Mode": {"Replicated": {"Replicas": 2}},
                });
                node.api()
                    .within(RESPONSE_TIMEOUT)
                    .post("/services/create", &spec)
                    .unwrap();
            });
        }
    });
    let mut all = Vec::new();
    for number in 0..12 {
        all.extend(converged(&local[number % 3], &format!("s{number}"), 2).unwrap());
    }
    assert_eq!(
        spread(&all).values().copied().collect::<Vec<_>>(),
        [8, 8, 8]
    );
    assert!(all.iter().all(|task| runs(task) && image(task) == "web:1"));
    wait_for_engine_containers(&local, &all).unwrap();
}
