//! Tests that this version starts on the state directory of each release's manager, which
//! `tests/golden/disk` created, and on those of a whole cluster.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use anyhow::ensure;
use serde_json::{Value, json};
use swarmr_state::ClusterVersion;
use testhosts::{Local, LocalNode, Output, eventually};

use super::helpers::{
    WAIT_LIMIT, config_names, containers_created_total, converged, id, image, run, settled,
};
use super::upgrade::{
    containers, current_binary, managers, previous_binary, stored_level, wait_for_newest_level,
};

/// The services on the disk, with their numbers of tasks.
const STORED_SERVICES: [(&str, usize); 2] = [("web", 4), ("every", 1)];

pub(super) fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let (path, name) = entry.map(|it| (it.path(), it.file_name())).unwrap();
        if path.is_dir() {
            copy(&path, &to.join(name));
        } else {
            fs::copy(&path, to.join(name)).unwrap();
        }
    }
}

/// Copies a state directory to a node and rewrites its addresses.
fn install_disk(node: &LocalNode, disk: &Path) {
    let state = node.state_dir();
    copy(disk, &state);
    let path = state.join("node/settings.json");
    let mut settings: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    for index in ["/listen", "/advertise", "/managers/0/addr"] {
        *settings.pointer_mut(index).unwrap() = json!(node.address());
    }
    fs::write(&path, settings.to_string()).unwrap();
}

/// The disks have a job that is scheduled for 03:00 UTC, and that must not start during the test.
fn seconds_until_noon() -> i64 {
    const DAY: i64 = 24 * 3600;
    let now = UNIX_EPOCH.elapsed().unwrap().as_secs().cast_signed();
    (DAY / 2 - now).rem_euclid(DAY)
}

#[test]
fn disks_of_previous_releases_are_loaded() {
    let formats = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/formats");
    let releases = fs::read_dir(formats).unwrap();
    let disks = releases.map(|release| release.unwrap().path().join("disk"));
    let disks: Vec<PathBuf> = disks.filter(|disk| disk.exists()).collect();
    let levels = disks
        .iter()
        .map(|disk| stored_level(disk).unwrap().number());
    let released = 1..=ClusterVersion::OLDEST_LIVE.number();
    assert_eq!(BTreeSet::from_iter(levels), BTreeSet::from_iter(released));
    for disk in disks {
        let local = Local::new(env!("CARGO_BIN_EXE_swarmr"), 1).unwrap();
        let node = &local[0];
        install_disk(node, &disk);
        node.set_clock_error(seconds_until_noon()).unwrap();
        let created = containers_created_total(node).unwrap();
        node.start().unwrap();
        settled(&[node], 1).unwrap();
        for (service, count) in STORED_SERVICES {
            let tasks = converged(node, service, count).unwrap();
            assert!(service != "web" || image(&tasks[0]).starts_with("web:2"));
        }
        assert_eq!(
            containers_created_total(node).unwrap(),
            created,
            "no task ran again"
        );
        assert!(config_names(node).unwrap().contains("settings"));
        assert!(run(node, "secret ls").contains("password"));
        assert!(run(node, "node inspect self").contains("\"zone\": \"a\""));

        // A single manager raises the level without waiting for others.
        eventually("it behaves like a normal cluster", WAIT_LIMIT, || {
            let key = ["update", "--autolock"];
            node.swarmr(&key).and_then(Output::ok)?;
            let level = stored_level(&node.state_dir())?;
            ensure!(level == ClusterVersion::NEWEST, "level {level}");
            Ok(())
        })
        .unwrap();
        let key = fs::read_to_string(node.state_dir().join("tls/node.pem")).unwrap();
        assert!(!key.contains("BEGIN PRIVATE KEY"), "the disk is sealed");
    }
}

#[test]
#[ignore = "needs a release before the previous one: scripts/nightly"]
fn an_older_cluster_is_upgraded_all_at_once_although_a_manager_is_late() {
    let local = Local::new(previous_binary(), 4).unwrap();
    local.form(3).unwrap();
    settled(&managers(&local), 4).unwrap();
    let late = &local[2];
    let constraint = format!("--constraint node.id!={}", id(late).unwrap());
    run(
        &local[0],
        &format!("service create -d --name web --replicas 6 {constraint} web:1"),
    );
    let before = containers(&converged(&local[0], "web", 6).unwrap());
    run(&local[0], "update --hold-level");

    for node in local.iter() {
        node.kill().unwrap();
        node.replace_program(current_binary());
    }
    for index in [3, 0, 1] {
        local[index].start().unwrap();
    }
    eventually("the cluster accepts writes", WAIT_LIMIT, || {
        let release_hold = ["update", "--hold-level=false"];
        local[0].swarmr(&release_hold).and_then(Output::ok)
    })
    .unwrap();
    late.start().unwrap();
    wait_for_newest_level(&local);
    settled(&managers(&local), 4).unwrap();
    assert_eq!(containers(&converged(&local[0], "web", 6).unwrap()), before);
}
