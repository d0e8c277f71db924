//! Tests that this version starts on the state directory of each release's manager.
//! `tests/golden/disk` created them.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use anyhow::ensure;
use serde_json::{Value, json};
use testhosts::{Local, LocalNode, Output, eventually};

use super::helpers::{
    WAIT_LIMIT, config_names, containers_created_total, converged, image, run, settled,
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
    assert!(!disks.is_empty());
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
            let version = fs::read_to_string(node.state_dir().join("VERSION"))?;
            ensure!(version.trim() != "1", "level {version}");
            Ok(())
        })
        .unwrap();
        let key = fs::read_to_string(node.state_dir().join("tls/node.pem")).unwrap();
        assert!(!key.contains("BEGIN PRIVATE KEY"), "the disk is sealed");
    }
}
