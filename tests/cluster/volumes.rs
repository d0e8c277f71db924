//! Volume bindings and moves on real daemons, whose fake engines keep volumes in directories.

use std::fs;
use std::path::PathBuf;

use anyhow::ensure;
use serde_json::Value;
use swarmr_state::objects::volume::StoredRecord;
use testhosts::{Local, LocalNode, eventually};

use super::helpers::{
    ClusterBackup, WAIT_LIMIT, cluster, containers_created_total, converged, id, leader, run, text,
    wait_for_engine_containers,
};

pub(super) const CREATE: &str =
    "service create -d --name db --update-monitor 100ms --mount src=rows,dst=/data db:1";

pub(super) fn directory(node: &LocalNode) -> PathBuf {
    node.state_dir().join("fake-volumes/rows/_data")
}

/// Runs a command, and returns its standard error after checking the exit code.
#[track_caller]
pub(super) fn stderr(node: &LocalNode, words: &str, code: i32) -> String {
    let output = node.swarmr(&words.split(' ').collect::<Vec<_>>()).unwrap();
    assert_eq!(output.code, Some(code), "{output:?}");
    output.stderr
}

fn inspect(by: &LocalNode) -> anyhow::Result<Value> {
    let text = by.swarmr(&["volume", "inspect", "rows"])?.ok()?;
    Ok(serde_json::from_str::<Value>(&text)?[0].take())
}

/// Starts `db` on that node, without a constraint, and writes to its volume.
pub(super) fn database_on(local: &Local, home: usize) -> Value {
    let first = &local[0];
    let node = id(&local[home]).unwrap();
    run(first, &format!("volume bind rows {node}"));
    run(first, CREATE);
    let task = converged(first, "db", 1).unwrap().remove(0);
    assert_eq!(text(&task, "/NodeID"), node);
    fs::write(directory(&local[home]).join("row"), "precious").unwrap();
    wait_for_copies(first, &format!("{} bound", hostname(&local[home])));
    task
}

/// A manager and a worker that messages can tell apart.
pub(crate) fn two_named_nodes() -> Local {
    let local = cluster(1, 2).unwrap();
    for node in [&local[0], &local[1]] {
        node.restart_with_own_hostname().unwrap();
    }
    eventually("both nodes have their names", WAIT_LIMIT, || {
        let format = "{{.Hostname}} {{.Status}}";
        let nodes = local[0].swarmr(&["node", "ls", "--format", format])?.ok()?;
        ensure!(nodes.trim() == "n1 Ready\nn2 Ready", "{nodes}");
        Ok(())
    })
    .unwrap();
    local
}

fn hostname(node: &LocalNode) -> String {
    let info = node.swarmr(&["info", "--format", "{{.Name}}"]);
    info.unwrap().ok().unwrap().trim().to_owned()
}

/// Waits until `volume ls` shows exactly these copies, each with a size.
pub(super) fn wait_for_copies(by: &LocalNode, expected: &str) {
    eventually(&format!("the copies are {expected}"), WAIT_LIMIT, || {
        let rows = by
            .swarmr(&[
                "volume",
                "ls",
                "--format",
                "{{.Node}} {{.Status}}|{{.Size}}",
            ])?
            .ok()?;
        let copies: Vec<&str> = rows
            .lines()
            .filter_map(|row| Some(row.split_once('|')?.0))
            .collect();
        ensure!(
            copies.join(", ") == expected && !rows.contains("N/A"),
            "{rows}"
        );
        Ok(())
    })
    .unwrap();
}

#[test]
fn a_drain_names_the_bound_task_and_can_move_it() {
    let local = two_named_nodes();
    let manager = &local[0];
    let worker = &local[1];
    let manager_name = hostname(manager);
    let worker_name = hostname(worker);
    let task = database_on(&local, 1);

    let refusal = stderr(
        manager,
        "service update -d --constraint-add node.role==manager db",
        4,
    );
    assert!(refusal.contains("swarmr volume move rows"), "{refusal}");
    let refusal = stderr(manager, "volume rm rows", 4);
    assert!(refusal.contains("in use by service db"), "{refusal}");
    assert!(stderr(manager, "service scale -d db=1", 0).is_empty());
    let plan = stderr(
        manager,
        "service update -d --update-order start-first db",
        0,
    );
    assert!(
        plan.contains("two containers write to volume rows"),
        "{plan}"
    );
    run(manager, "service update -d --update-order stop-first db");

    let blocked = stderr(manager, &format!("node drain --wait {worker_name}"), 9);
    assert!(
        blocked.contains("db.1 (volume rows)") && blocked.contains("--move-volumes"),
        "{blocked}"
    );
    for command in ["status", "service ps --no-trunc db", "service explain db"] {
        let output = run(manager, command);
        let reason = format!("volume rows is on node {worker_name}, which is drained");
        assert!(
            output.contains(&reason) && output.contains("swarmr volume move rows"),
            "{output}"
        );
    }
    assert_eq!(converged(manager, "db", 1).unwrap()[0]["ID"], task["ID"]);

    run(
        manager,
        &format!("node drain --wait --move-volumes {worker_name}"),
    );
    let moved = converged(manager, "db", 1).unwrap().remove(0);
    assert_eq!(text(&moved, "/NodeID"), id(manager).unwrap());
    for node in [manager, worker] {
        assert_eq!(fs::read(directory(node).join("row")).unwrap(), b"precious");
    }
    wait_for_copies(
        manager,
        &format!("{manager_name} bound, {worker_name} outdated"),
    );
    run(manager, &format!("volume rm --node {worker_name} rows"));
    wait_for_copies(manager, &format!("{manager_name} bound"));
    assert!(!directory(worker).exists());

    let stopped = stderr(manager, &format!("node drain --force {manager_name}"), 0);
    assert!(stopped.contains("task db.1 is stopped"), "{stopped}");
}

#[test]
fn removing_a_node_strands_its_volume_until_it_is_released() {
    let local = two_named_nodes();
    let manager = &local[0];
    let name = hostname(&local[1]);
    database_on(&local, 1);
    local[1].kill().unwrap();
    let warning = stderr(manager, &format!("node rm --force {name}"), 0);
    assert!(warning.contains("volume rows is stranded"), "{warning}");
    eventually("the task waits for the volume", WAIT_LIMIT, || {
        let tasks = run(manager, "service ps --no-trunc db");
        ensure!(tasks.contains("swarmr volume release rows"), "{tasks}");
        Ok(())
    })
    .unwrap();
    assert!(!directory(manager).exists());
    assert!(!run(manager, "status").contains("The cluster is healthy"));
    run(manager, "volume release rows");
    converged(manager, "db", 1).unwrap();
    assert_eq!(inspect(manager).unwrap()["Node"], hostname(manager));
}

#[test]
fn changing_the_pin_restarts_nothing() {
    let local = two_named_nodes();
    let manager = &local[0];
    let task = database_on(&local, 1);
    run(manager, "service update --volume-pin rows=false db");
    wait_for_copies(manager, &format!("{} unbound", hostname(&local[1])));
    run(manager, "service update --volume-pin /data=true db");
    wait_for_copies(manager, &format!("{} bound", hostname(&local[1])));
    assert_eq!(converged(manager, "db", 1).unwrap()[0]["ID"], task["ID"]);
    stderr(manager, "service update --volume-pin other=false db", 2);
}

#[test]
fn extended_a_move_survives_the_death_of_either_node_and_of_the_leader() {
    let local = cluster(3, 5).unwrap();
    let mut source = 3;
    let mut target = 4;
    database_on(&local, source);
    for (round, victim) in ["source", "target", "leader"].into_iter().enumerate() {
        // Large enough that the kill comes while it is being copied.
        let content: Vec<u8> = (0..16_u32 << 20)
            .map(|n| (n >> 12) as u8 ^ round as u8)
            .collect();
        fs::write(directory(&local[source]).join("large"), &content).unwrap();
        let leader_index = leader(&local).unwrap();
        let by = &local[(leader_index + 1) % 3];
        let to = id(&local[target]).unwrap();
        let victim = match victim {
            "source" => source,
            "target" => target,
            _ => leader_index,
        };
        run(by, &format!("volume move -d rows {to}"));
        local[victim].kill().unwrap();
        local[victim].start().unwrap();
        eventually("the move has ended", WAIT_LIMIT, || {
            let volume = inspect(by)?;
            ensure!(
                volume["Move"].is_null() && volume["NodeID"] == to,
                "{volume}"
            );
            Ok(())
        })
        .unwrap();
        let task = converged(by, "db", 1).unwrap().remove(0);
        assert_eq!(text(&task, "/NodeID"), to);
        assert!(fs::read(directory(&local[target]).join("large")).unwrap() == content);
        let volume = inspect(by).unwrap();
        let users = volume["Copies"].as_array().unwrap().iter();
        assert_eq!(
            users
                .filter(|copy| copy["Tasks"] != serde_json::json!([]))
                .count(),
            1,
            "{volume}"
        );
        (source, target) = (target, source);
    }
}

/// Waits until `status` mentions `text`.
fn wait_for_status_text(manager: &LocalNode, text: &str) {
    eventually(&format!("the status shows {text:?}"), WAIT_LIMIT, || {
        let status = manager.swarmr(&["status"])?.stdout;
        ensure!(status.contains(text), "{status}");
        Ok(())
    })
    .unwrap();
}

#[test]
fn a_restored_cluster_follows_a_move_that_came_after_its_backup() {
    let local = two_named_nodes();
    let manager = &local[0];
    let worker = &local[1];
    database_on(&local, 0);
    let backup = ClusterBackup::create(manager);
    run(manager, "volume move --quiet rows n2");
    fs::write(directory(worker).join("row"), "newer").unwrap();
    let created_on_old_copy = containers_created_total(manager).unwrap();

    backup.restore(manager);
    eventually("db runs on the newer copy", WAIT_LIMIT, || {
        let tasks = converged(manager, "db", 1)?;
        ensure!(text(&tasks[0], "/NodeID") == id(worker)?, "{tasks:?}");
        Ok(())
    })
    .unwrap();
    assert_eq!(inspect(manager).unwrap()["NodeID"], id(worker).unwrap());
    assert_eq!(fs::read(directory(worker).join("row")).unwrap(), b"newer");
    assert_eq!(
        containers_created_total(manager).unwrap(),
        created_on_old_copy
    );
}

#[test]
fn a_restored_cluster_waits_for_the_report_of_a_volume_that_came_after_its_backup() {
    let local = two_named_nodes();
    let manager = &local[0];
    let worker = &local[1];
    let backup = ClusterBackup::create(manager);
    database_on(&local, 1);
    worker.kill().unwrap();

    backup.restore(manager);
    run(manager, CREATE);
    eventually("db waits", WAIT_LIMIT, || {
        let tasks = run(manager, "service ps --no-trunc db");
        ensure!(tasks.contains("the cluster was just restored"), "{tasks}");
        Ok(())
    })
    .unwrap();
    worker.start().unwrap();
    let tasks = converged(manager, "db", 1).unwrap();
    assert_eq!(text(&tasks[0], "/NodeID"), id(worker).unwrap());
    assert_eq!(
        fs::read(directory(worker).join("row")).unwrap(),
        b"precious"
    );
}

#[test]
fn a_move_overwrites_the_source_of_a_move_but_not_released_data() {
    let local = two_named_nodes();
    let manager = &local[0];
    let worker = &local[1];
    database_on(&local, 1);
    run(manager, "volume move --quiet rows n1");
    fs::write(directory(manager).join("row"), "years of rows").unwrap();
    run(manager, "volume move --quiet rows n2");
    run(manager, "volume rm --node n1 rows");

    run(manager, "service stop db");
    eventually("the volume is released", WAIT_LIMIT, || {
        manager.swarmr(&["volume", "release", "rows"])?.ok()
    })
    .unwrap();
    run(manager, "service start db");
    wait_for_status_text(manager, "node n2 keeps a released copy");
    for command in ["volume move rows n2", "node drain --move-volumes n1"] {
        let refusal = stderr(manager, command, 4);
        assert!(refusal.contains("has a released copy"), "{refusal}");
    }
    let row = fs::read(directory(worker).join("row")).unwrap();
    assert_eq!(row, b"years of rows");
    assert_eq!(
        run(manager, "volume ls --filter node=n2 --format {{.Reason}}"),
        "released"
    );

    run(manager, "volume move --quiet --force rows n2");
    assert!(!directory(worker).join("row").exists());
    assert_eq!(
        run(
            manager,
            "volume ls --deleted --format {{.Node}}:{{.Reason}}"
        ),
        "n2:outdated"
    );
}

#[test]
fn a_move_right_after_a_bind_keeps_the_identity_of_the_volume() {
    let local = two_named_nodes();
    let manager = &local[0];
    database_on(&local, 1);
    run(manager, "service stop db");
    converged(manager, "db", 0).unwrap();
    let identity = |node: &LocalNode| {
        let record = fs::read(directory(node).with_file_name("swarmr.json"))?;
        let record: StoredRecord = serde_json::from_slice(&record)?;
        ensure!(!record.state.is_outdated(), "{record:?}");
        Ok(record.identity)
    };
    let identity_on = |node| eventually("the copy is in use", WAIT_LIMIT, || identity(node));
    let original = identity_on(&local[1]).unwrap();

    for (from, to) in [(2, 1), (1, 2)].repeat(3) {
        run(manager, &format!("volume bind rows n{from}"));
        run(manager, &format!("volume move --quiet rows n{to}"));
        assert_eq!(identity_on(&local[to - 1]).unwrap(), original);
    }
    assert_eq!(run(manager, "volume ls --deleted --quiet"), "");
}

#[test]
fn a_task_does_not_start_on_a_volume_that_was_recreated_unnoticed() {
    let local = two_named_nodes();
    let manager = &local[0];
    let worker = &local[1];
    database_on(&local, 1);
    // The move shows that the cluster knows the copy, and that its identity survives.
    run(manager, "volume move --quiet rows n1");
    run(manager, "volume move --quiet rows n2");
    run(manager, "service stop db");
    converged(manager, "db", 0).unwrap();
    let created = containers_created_total(worker).unwrap();

    worker.kill().unwrap();
    fs::remove_dir_all(directory(worker).parent().unwrap()).unwrap();
    fs::create_dir_all(directory(worker)).unwrap();
    run(manager, "service start -d db");
    worker.start().unwrap();
    wait_for_status_text(manager, "another volume has taken its name");
    assert_eq!(containers_created_total(worker).unwrap(), created);
    run(manager, "volume bind rows n2");
    converged(manager, "db", 1).unwrap();
}

#[test]
fn a_move_stops_no_task_if_its_target_cannot_get_the_image() {
    let local = two_named_nodes();
    let manager = &local[0];
    run(manager, "volume bind rows n1");
    run(manager, &CREATE.replace("db:1", "db-only-on-n1:1"));
    let task = converged(manager, "db", 1).unwrap().remove(0);
    let refusal = stderr(manager, "volume move rows n2", 1);
    assert!(
        refusal.contains("cannot get image db-only-on-n1"),
        "{refusal}"
    );
    assert_eq!(converged(manager, "db", 1).unwrap()[0]["ID"], task["ID"]);
}

#[test]
fn a_volume_returns_if_its_task_does_not_start_on_the_target() {
    let local = two_named_nodes();
    let manager = &local[0];
    run(manager, "volume bind rows n1");
    run(manager, &CREATE.replace("db:1", "db-crashes-on-n2:1"));
    converged(manager, "db", 1).unwrap();
    fs::write(directory(manager).join("row"), "precious").unwrap();
    let refusal = stderr(manager, "volume move rows n2", 1);
    assert!(
        refusal.contains("service db did not start on node n2"),
        "{refusal}"
    );
    let task = converged(manager, "db", 1).unwrap().remove(0);
    assert_eq!(text(&task, "/NodeID"), id(manager).unwrap());
    assert_eq!(
        fs::read(directory(manager).join("row")).unwrap(),
        b"precious"
    );
}

#[test]
fn a_namespace_that_a_restore_has_lost_is_created_again_with_its_volumes() {
    let local = cluster(1, 1).unwrap();
    let manager = &local[0];
    let backup = ClusterBackup::create(manager);
    run(manager, "namespace create team");
    run(manager, &format!("-n team {CREATE}"));
    let volume = manager.state_dir().join("fake-volumes/team_rows");
    eventually("the copy has a record", WAIT_LIMIT, || {
        Ok(fs::metadata(volume.join("swarmr.json"))?)
    })
    .unwrap();
    fs::write(volume.join("_data/row"), "precious").unwrap();

    backup.restore(manager);
    wait_for_copies(manager, &format!("{} unbound", hostname(manager)));
    eventually("the namespace is created", WAIT_LIMIT, || {
        manager.swarmr(&["namespace", "create", "team"])?.ok()
    })
    .unwrap();
    assert_eq!(run(manager, "-n team volume ls -q"), "rows");
    assert!(volume.join("_data/row").exists());
}

#[test]
fn a_task_waits_if_two_copies_may_have_been_written() {
    let local = two_named_nodes();
    let manager = &local[0];
    let worker = &local[1];
    database_on(&local, 1);
    let backup = ClusterBackup::create(manager);
    worker.kill().unwrap();
    eventually("the volume is released", WAIT_LIMIT, || {
        manager.swarmr(&["volume", "release", "rows"])?.ok()
    })
    .unwrap();
    eventually("the manager has recorded a new volume", WAIT_LIMIT, || {
        Ok(fs::metadata(
            directory(manager).with_file_name("swarmr.json"),
        )?)
    })
    .unwrap();

    backup.restore(manager);
    worker.start().unwrap();
    wait_for_status_text(
        manager,
        "two copies of volume rows may have been written: on node n2 since 2",
    );
    eventually("the task waits", WAIT_LIMIT, || {
        let tasks = run(manager, "service ps --no-trunc db");
        ensure!(
            tasks.contains("the copy on node n1 was used later"),
            "{tasks}"
        );
        Ok(())
    })
    .unwrap();
    wait_for_engine_containers(&local, &[]).unwrap();
    assert!(stderr(manager, "volume backup rows -o /dev/null", 4).contains("--node"));
    run(manager, "volume bind rows n2");
    converged(manager, "db", 1).unwrap();
    assert_eq!(
        fs::read(directory(worker).join("row")).unwrap(),
        b"precious"
    );
}

#[test]
fn a_move_is_refused_if_the_scheduler_would_not_place_the_task() {
    let local = two_named_nodes();
    let manager = &local[0];
    run(manager, "volume bind rows-1 n1");
    run(
        manager,
        "service create -d --name db --replicas 2 --replicas-max-per-node 1 \
         --mount src=rows-{{.Task.Slot}},dst=/data db:1",
    );
    let ids = || -> Vec<String> {
        let tasks = converged(manager, "db", 2).unwrap();
        tasks.iter().map(|task| text(task, "/ID")).collect()
    };
    let before = ids();
    for command in ["volume move rows-1 n2", "volume move rows-1"] {
        let refusal = stderr(manager, command, 4);
        assert!(refusal.contains("could not run on node n2"), "{refusal}");
    }
    assert_eq!(ids(), before);
}
