//! Tests clusters that mix the previous release and this one.
//!
//! `scripts/test-upgrade` runs these tests. They need the previous release's binary, whose path is
//! in `SWARMR_FORMER`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fs, thread};

use anyhow::ensure;
use serde_json::Value;
use swarmr::state::ClusterVersion;
use testhosts::{Local, LocalNode, Output, eventually};

use super::look::{
    BOUNDED, SOON, config_names, converged, create_config, ever_created, leader, run, settled, text,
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
/// A command that needs the newest format level.
const NEW_FEATURE: &str = "network create -d macvlan --scope swarm lan";
/// Delay between writes.
const PAUSE: Duration = Duration::from_millis(100);

pub(crate) fn this() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_swarmr"))
}

pub(crate) fn former() -> PathBuf {
    let path = std::env::var_os("SWARMR_FORMER");
    path.expect("scripts/test-upgrade sets the path").into()
}

fn managers(local: &Local) -> [&LocalNode; 3] {
    [&local[0], &local[1], &local[2]]
}

/// Maps each task to its container.
fn containers(tasks: &[Value]) -> BTreeMap<String, String> {
    let containers = tasks.iter().map(|task| {
        let container = text(task, "/Status/ContainerStatus/ContainerID");
        (text(task, "/ID"), container)
    });
    containers.collect()
}

fn replace(local: &Local, place: usize, program: &Path) {
    let node = &local[place];
    node.kill().unwrap();
    node.replace_program(program);
    node.start().unwrap();
    settled(&managers(local), 4).unwrap();
}

/// Replaces the binary on all managers in turn, and then on the worker.
fn replace_all(local: &Local, order: [usize; 3], program: &Path) {
    let led = leader(local).unwrap();
    let places = order.map(|place| (led + place) % 3);
    for place in places.into_iter().chain([WORKER]) {
        replace(local, place, program);
    }
}

/// Writes through each manager in turn, and returns the names of the acknowledged writes.
fn write_until(end: &AtomicBool, local: &Local) -> BTreeSet<String> {
    let (mut written, mut number) = (BTreeSet::new(), 0);
    while !end.load(Ordering::Relaxed) {
        let api = managers(local)[number % 3].api().within(BOUNDED);
        let name = format!("written-{number}");
        if create_config(&api, &name, "x").is_ok() {
            written.insert(name);
        }
        number += 1;
        thread::sleep(PAUSE);
    }
    written
}

#[test]
#[ignore = "needs the previous release: scripts/test-upgrade"]
fn managers_go_to_this_release_and_back_in_every_order_and_nothing_is_lost() {
    let former = former();
    let local = Local::new(&former, 4).unwrap();
    local.form(3).unwrap();
    settled(&managers(&local), 4).unwrap();
    run(&local[0], "service create -d --name web --replicas 8 web:1");
    let before = containers(&converged(&local[0], "web", 8).unwrap());
    let made = || -> u64 { local.iter().map(|node| ever_created(node).unwrap()).sum() };
    let goes_on = || {
        let now = containers(&converged(&local[0], "web", 8).unwrap());
        assert_eq!((now, made()), (before.clone(), 8));
    };

    let end = AtomicBool::new(false);
    let written = thread::scope(|scope| {
        let writing = scope.spawn(|| write_until(&end, &local));
        let changed = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            replace(&local, 0, this());
            // New features wait for the other managers, so a downgrade remains possible.
            let refusal = ["older swarmr runs on manager", "upgrade it there"];
            command(NEW_FEATURE, 4, &refusal).judge(&local[0]).unwrap();
            run(&local[0], "update --hold-level");
            for order in ORDERS {
                replace_all(&local, order, this());
                goes_on();
                replace_all(&local, order, &former);
                goes_on();
            }
            replace_all(&local, ORDERS[0], this());
        }));
        end.store(true, Ordering::Relaxed);
        let written = writing.join().unwrap();
        changed.map(|()| written)
    });
    let written = written.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    assert!(written.len() > 50, "only {} writes", written.len());

    let held = ["is held", "--hold-level=false"];
    // A manager reports its level in its session, shortly after it starts responding.
    eventually("only the hold blocks the new level", SOON, || {
        command(NEW_FEATURE, 4, &held).judge(&local[1])
    })
    .unwrap();
    run(&local[1], "update --hold-level=false");
    eventually("the new features are available", SOON, || {
        local[2]
            .swarmr(&NEW_FEATURE.split(' ').collect::<Vec<_>>())
            .and_then(Output::ok)
    })
    .unwrap();
    eventually("all state directories record the new level", SOON, || {
        for node in local.iter() {
            let version = fs::read_to_string(node.state_dir().join("VERSION"))?;
            ensure!(
                version.trim() == ClusterVersion::NEWEST.to_string(),
                "{}: {version}",
                node.name()
            );
        }
        Ok(())
    })
    .unwrap();
    settled(&managers(&local), 4).unwrap();
    goes_on();

    for node in local.iter() {
        node.kill().unwrap();
        node.replace_program(&former);
        let refused = format!("{:#}", node.start().unwrap_err());
        assert!(
            refused.contains("VERSION") && refused.contains("run the version"),
            "{refused}"
        );
        node.replace_program(this());
        node.start().unwrap();
        settled(&managers(&local), 4).unwrap();
    }
    goes_on();
    for manager in managers(&local) {
        let there = config_names(manager).unwrap();
        let lost: Vec<&String> = written.difference(&there).collect();
        assert!(lost.is_empty(), "{} has lost {lost:?}", manager.name());
    }
}

#[test]
#[ignore = "needs the previous release: scripts/test-upgrade"]
fn the_previous_release_may_work_for_this_one_but_not_manage_with_it() {
    let local = Local::new(this(), 2).unwrap();
    let (manager, other) = (&local[0], &local[1]);
    manager.start().unwrap();
    manager.init().unwrap();
    other.replace_program(&former());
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
    let id = super::look::id(other).unwrap();
    let promote = format!("node promote {id}");
    let says = ["too old for a manager", "upgrade it there"];
    command(&promote, 4, &says).judge(manager).unwrap();

    other.kill().unwrap();
    other.replace_program(this());
    other.start().unwrap();
    eventually("it can be a manager now", SOON, || {
        manager
            .swarmr(&["node", "promote", &id])
            .and_then(Output::ok)
    })
    .unwrap();
    settled(&[manager, other], 2).unwrap();
    let now = containers(&converged(manager, "every", 2).unwrap());
    assert_eq!(now, tasks, "the tasks keep running");
}
