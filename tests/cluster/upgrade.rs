//! Tests clusters that mix the previous release and this one.
//!
//! `scripts/test upgrade` runs these tests. They need the previous release's binary, whose path is
//! in `SWARMR_FORMER`. If that release has a lower format level than this one, the cluster's level
//! rises and ends downgrades. If it has the same level, both releases stay interchangeable.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{self, AssertUnwindSafe};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Result, ensure};
use serde_json::Value;
use swarmr_state::ClusterVersion;
use testhosts::{Local, LocalNode, Output, eventually};

use super::helpers::{
    RESPONSE_TIMEOUT, WAIT_LIMIT, config_names, containers_created_total, converged, create_config,
    id, leader, run, settled, text,
};
use super::refusal::command;

/// The orders in which managers are replaced, as offsets from the leader.
pub(crate) const ORDERS: [[usize; 3]; 6] = [
    [0, 1, 2],
    [1, 2, 0],
    [1, 0, 2],
    [2, 1, 0],
    [0, 2, 1],
    [2, 0, 1],
];
const WORKER: usize = 3;
/// A change that must work in a mixed cluster, and outlast every upgrade and downgrade.
const SETTING: &str = "update --ready-port 8099";
/// Where `GET /swarm` shows what `SETTING` has set.
const SETTING_FIELD: &str = "/Spec/Swarmr/EntryPoint/ReadyPort";
/// Delay between writes. It is short, because a fast host spends most of the test in elections.
const PAUSE: Duration = Duration::from_millis(25);

pub(crate) fn current_binary() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_swarmr"))
}

pub(crate) fn previous_binary() -> PathBuf {
    let path = std::env::var_os("SWARMR_FORMER");
    path.expect("scripts/test upgrade sets the path").into()
}

/// Returns the format level of a cluster that the previous release initializes.
fn previous_level() -> ClusterVersion {
    let local = Local::new(previous_binary(), 1).unwrap();
    local[0].start().unwrap();
    local[0].init().unwrap();
    let level = stored_level(&local[0].state_dir()).unwrap();
    assert!(
        (ClusterVersion::OLDEST_LIVE..=ClusterVersion::NEWEST).contains(&level),
        "SWARMR_FORMER has level {level}, so it cannot run beside this release"
    );
    level
}

/// Reads the format level that a state directory records.
pub(crate) fn stored_level(state_dir: &Path) -> Result<ClusterVersion> {
    let version = fs::read_to_string(state_dir.join("VERSION"))?;
    Ok(version.trim().parse()?)
}

pub(super) fn managers(local: &Local) -> [&LocalNode; 3] {
    [&local[0], &local[1], &local[2]]
}

/// Maps each task to its container.
pub(super) fn containers(tasks: &[Value]) -> BTreeMap<String, String> {
    let containers = tasks.iter().map(|task| {
        let container = text(task, "/Status/ContainerStatus/ContainerID");
        (text(task, "/ID"), container)
    });
    containers.collect()
}

fn replace(local: &Local, index: usize, program: &Path) {
    let node = &local[index];
    node.kill().unwrap();
    node.replace_program(program);
    node.start().unwrap();
    settled(&managers(local), 4).unwrap();
}

/// Replaces the binary on all managers in turn, and then on the worker.
fn replace_all(local: &Local, order: [usize; 3], program: &Path) {
    let leader_index = leader(local).unwrap();
    let indexes = order.map(|index| (leader_index + index) % 3);
    for index in indexes.into_iter().chain([WORKER]) {
        replace(local, index, program);
    }
}

/// Writes through each manager in turn, and returns the names of the acknowledged writes.
fn write_until(end: &AtomicBool, local: &Local) -> BTreeSet<String> {
    let mut written = BTreeSet::new();
    let mut number = 0;
    while !end.load(Ordering::Relaxed) {
        let api = managers(local)[number % 3].api().within(RESPONSE_TIMEOUT);
        let name = format!("written-{number}");
        if create_config(&api, &name, "x").is_ok() {
            written.insert(name);
        }
        number += 1;
        thread::sleep(PAUSE);
    }
    written
}

/// Runs `work` while another thread writes, and returns the names of the acknowledged writes.
fn with_writes(local: &Local, work: impl FnOnce()) -> BTreeSet<String> {
    let end = AtomicBool::new(false);
    thread::scope(|scope| {
        let writer = scope.spawn(|| write_until(&end, local));
        let result = panic::catch_unwind(AssertUnwindSafe(work));
        end.store(true, Ordering::Relaxed);
        let written = writer.join().unwrap();
        if let Err(payload) = result {
            panic::resume_unwind(payload);
        }
        written
    })
}

fn assert_no_write_is_lost(local: &Local, written: &BTreeSet<String>) {
    for manager in managers(local) {
        let stored = config_names(manager).unwrap();
        let lost: Vec<&String> = written.difference(&stored).collect();
        assert!(lost.is_empty(), "{} has lost {lost:?}", manager.name());
    }
}

/// Waits until all state directories record the level of this release.
pub(super) fn wait_for_newest_level(local: &Local) {
    eventually(
        "all state directories record the newest level",
        WAIT_LIMIT,
        || {
            for node in local.iter() {
                let level = stored_level(&node.state_dir())?;
                ensure!(level == ClusterVersion::NEWEST, "{}: {level}", node.name());
            }
            Ok(())
        },
    )
    .unwrap();
}

#[test]
#[ignore = "needs the previous release: scripts/test upgrade"]
fn upgrade_and_downgrade_in_every_order_lose_nothing() {
    let previous_binary = previous_binary();
    let previous_level = previous_level();
    let raises_level = previous_level < ClusterVersion::NEWEST;

    let local = Local::new(&previous_binary, 4).unwrap();
    local.form(3).unwrap();
    settled(&managers(&local), 4).unwrap();
    run(&local[0], "service create -d --name web --replicas 8 web:1");
    let before = containers(&converged(&local[0], "web", 8).unwrap());
    let assert_tasks_unchanged = || {
        let now = containers(&converged(&local[0], "web", 8).unwrap());
        assert_eq!(now, before);
        let created: u64 = local
            .iter()
            .map(|node| containers_created_total(node).unwrap())
            .sum();
        assert_eq!(created, 8);
    };

    let written = with_writes(&local, || {
        replace(&local, 0, current_binary());
        run(&local[0], SETTING);
        // Between releases of the same level, downgrades need no hold.
        if raises_level {
            run(&local[0], "update --hold-level");
        }
        for order in ORDERS {
            replace_all(&local, order, current_binary());
            assert_tasks_unchanged();
            replace_all(&local, order, &previous_binary);
            assert_tasks_unchanged();
        }
        replace_all(&local, ORDERS[0], current_binary());
    });
    assert!(written.len() > 50, "only {} writes", written.len());

    for node in local.iter() {
        assert_eq!(stored_level(&node.state_dir()).unwrap(), previous_level);
    }
    if raises_level {
        run(&local[1], "update --hold-level=false");
    }
    wait_for_newest_level(&local);
    settled(&managers(&local), 4).unwrap();
    assert_tasks_unchanged();
    assert_no_write_is_lost(&local, &written);

    if raises_level {
        assert_downgrade_is_refused(&local, &previous_binary);
    } else {
        replace_all(&local, ORDERS[0], &previous_binary);
    }
    assert_tasks_unchanged();
    assert_no_write_is_lost(&local, &written);
    for manager in managers(&local) {
        let cluster = manager.api().get("/swarm").unwrap();
        assert!(cluster.pointer(SETTING_FIELD).is_some(), "{cluster}");
    }
}

/// Checks that `previous_binary` refuses to start on any node, and that this release still starts afterwards.
fn assert_downgrade_is_refused(local: &Local, previous: &Path) {
    for node in local.iter() {
        node.kill().unwrap();
        node.replace_program(previous);
        let refused = format!("{:#}", node.start().unwrap_err());
        assert!(
            refused.contains("VERSION") && refused.contains("run the version"),
            "{refused}"
        );
        node.replace_program(current_binary());
        node.start().unwrap();
        settled(&managers(local), 4).unwrap();
    }
}

#[test]
#[ignore = "needs the previous release: scripts/test upgrade"]
fn previous_release_joins_as_a_manager_only_at_the_same_level() {
    if previous_level() < ClusterVersion::NEWEST {
        lower_level_joins_as_worker_but_not_as_manager();
    } else {
        same_level_joins_in_any_role();
    }
}

fn lower_level_joins_as_worker_but_not_as_manager() {
    let local = Local::new(current_binary(), 2).unwrap();
    let manager = &local[0];
    let other = &local[1];
    manager.start().unwrap();
    manager.init().unwrap();
    other.replace_program(&previous_binary());
    other.start().unwrap();
    let token = run(manager, "join-token -q manager");
    let refused = other.join(manager, token.trim()).unwrap_err().to_string();
    assert!(refused.contains("too old for a manager"), "{refused}");

    let token = run(manager, "join-token -q worker");
    other.join(manager, token.trim()).unwrap();
    settled(&[manager], 2).unwrap();
    run(
        manager,
        "service create -d --name every --mode global every:1",
    );
    let tasks = containers(&converged(manager, "every", 2).unwrap());
    let other_id = id(other).unwrap();
    let promote = format!("node promote {other_id}");
    let phrases = ["too old for a manager", "upgrade it there"];
    command(&promote, 4, &phrases).verify(manager).unwrap();

    other.kill().unwrap();
    other.replace_program(current_binary());
    other.start().unwrap();
    eventually("it can be a manager now", WAIT_LIMIT, || {
        manager
            .swarmr(&["node", "promote", &other_id])
            .and_then(Output::ok)
    })
    .unwrap();
    settled(&[manager, other], 2).unwrap();
    let now = containers(&converged(manager, "every", 2).unwrap());
    assert_eq!(now, tasks, "the tasks keep running");
}

fn same_level_joins_in_any_role() {
    let local = Local::new(current_binary(), 3).unwrap();
    let [first, joined_as_manager, joined_as_worker] = managers(&local);
    let previous = [joined_as_manager, joined_as_worker];
    for node in previous {
        node.replace_program(&previous_binary());
    }
    local.form(2).unwrap();
    settled(&[first, joined_as_manager], 3).unwrap();
    run(
        first,
        "service create -d --name every --mode global every:1",
    );
    let tasks = containers(&converged(first, "every", 3).unwrap());

    let worker_id = id(joined_as_worker).unwrap();
    run(first, &format!("node promote {worker_id}"));
    settled(&managers(&local), 3).unwrap();

    // Every manager accepts writes, whichever release leads.
    let mut written = BTreeSet::new();
    for (index, leader_node) in local.iter().enumerate() {
        let leader_id = id(leader_node).unwrap();
        eventually("the leadership is transferred", WAIT_LIMIT, || {
            first.swarmr(&["node", "lead", &leader_id])?.ok()?;
            ensure!(leader(&local)? == index, "another manager leads");
            Ok(())
        })
        .unwrap();
        for writer in local.iter() {
            let name = format!("{}-through-{}", leader_node.name(), writer.name());
            create_config(&writer.api().within(RESPONSE_TIMEOUT), &name, "x").unwrap();
            written.insert(name);
        }
    }
    assert_no_write_is_lost(&local, &written);

    for node in previous {
        node.kill().unwrap();
        node.replace_program(current_binary());
        node.start().unwrap();
        settled(&managers(&local), 3).unwrap();
    }
    assert_no_write_is_lost(&local, &written);
    let now = containers(&converged(first, "every", 3).unwrap());
    assert_eq!(now, tasks, "the tasks keep running");
}
