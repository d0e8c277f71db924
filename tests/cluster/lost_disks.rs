//! Tests managers whose disks were emptied, put back or copied, or whose addresses have changed.

use std::collections::BTreeSet;
use std::fs;
use std::thread::sleep;
use std::time::Duration;

use anyhow::ensure;
use serde_json::json;
use tempfile::TempDir;
use testhosts::{Local, LocalNode, eventually};

use super::disks::copy;
use super::helpers::{
    WAIT_LIMIT, cluster, config_names, containers, converged, create_config_with_retry, id, image,
    leader, local_state, others, run, settled, wait_for_engine_containers,
};
use super::twins::change_settings;

/// Stops a daemon and copies its state directory, as a snapshot of its machine would.
fn snapshot(node: &LocalNode) -> TempDir {
    node.kill().unwrap();
    let saved = TempDir::new().unwrap();
    copy(&node.state_dir(), saved.path());
    saved
}

fn put_back(node: &LocalNode, saved: &TempDir) {
    node.kill().unwrap();
    fs::remove_dir_all(node.state_dir()).unwrap();
    copy(saved.path(), &node.state_dir());
}

fn lose_log(node: &LocalNode) {
    node.kill().unwrap();
    fs::remove_dir_all(node.state_dir().join("raft")).unwrap();
}

fn start(nodes: &[&LocalNode]) {
    for node in nodes {
        node.start().unwrap();
    }
}

/// Waits until the status has `phrase`, and returns whether `status --check` then succeeds.
fn wait_for_status(node: &LocalNode, phrase: &str) -> bool {
    let reported = eventually("the status says what happened", WAIT_LIMIT, || {
        let status = node.swarmr(&["status", "--check"])?;
        ensure!(status.stdout.contains(phrase), "{status}");
        Ok(status.succeeded())
    });
    reported.unwrap()
}

/// Waits until the managers answer. Their first answers must be right.
fn assert_configs(managers: &[&LocalNode], expected: &[&str]) {
    let expected = BTreeSet::from_iter(expected.iter().map(|name| (*name).to_owned()));
    for manager in managers {
        let found = eventually("the manager answers", WAIT_LIMIT, || config_names(manager));
        assert_eq!(found.unwrap(), expected, "on {}", manager.name());
    }
}

#[test]
fn a_manager_without_its_log_elects_nobody_until_the_others_are_back() {
    let local = cluster(3, 3).unwrap();
    let [first, emptied, lagging] = [&local[0], &local[1], &local[2]];
    lagging.kill().unwrap();
    create_config_with_retry(first, "acknowledged").unwrap();
    first.kill().unwrap();
    lose_log(emptied);
    start(&[emptied, lagging]);
    for manager in [emptied, lagging] {
        assert!(!wait_for_status(manager, "has lost its log"));
    }
    assert!(config_names(lagging).is_err());
    first.start().unwrap();
    assert_configs(&[first, emptied, lagging], &["acknowledged"]);

    wait_for_status(emptied, "The cluster is healthy");
    first.kill().unwrap();
    create_config_with_retry(lagging, "with-its-vote").unwrap();
}

#[test]
fn the_last_log_is_recovered_and_the_others_catch_up() {
    let local = cluster(3, 3).unwrap();
    let managers = [&local[0], &local[1], &local[2]];
    create_config_with_retry(managers[0], "acknowledged").unwrap();
    managers[1..].iter().for_each(|manager| lose_log(manager));
    start(&managers[1..]);
    assert!(!wait_for_status(
        managers[0],
        "run swarmr recover on one that does"
    ));
    let refused = managers[1].swarmr(&["recover", "--yes"]).unwrap();
    assert!(refused.stderr.contains("has lost its log"), "{refused}");
    run(managers[0], "recover --yes");
    settled(&managers, 3).unwrap();
    assert_configs(&managers, &["acknowledged"]);
}

#[test]
fn a_manager_ahead_of_a_majority_that_was_put_back_sets_its_log_aside() {
    let local = cluster(3, 3).unwrap();
    let managers = [&local[0], &local[1], &local[2]];
    let ahead = managers[2];
    create_config_with_retry(ahead, "early").unwrap();
    let saved = [snapshot(managers[0]), snapshot(managers[1])];
    start(&managers[..2]);
    for name in ["lost", "also-lost"] {
        create_config_with_retry(ahead, name).unwrap();
    }
    ahead.kill().unwrap();
    put_back(managers[0], &saved[0]);
    put_back(managers[1], &saved[1]);
    start(&managers[..2]);
    create_config_with_retry(managers[0], "late").unwrap();
    ahead.start().unwrap();
    assert_configs(&managers, &["early", "late"]);
    settled(&managers, 3).unwrap();

    let kept = ahead.state_dir().join("raft.diverged");
    wait_for_status(managers[0], &kept.display().to_string());
    assert!(kept.join("log").is_dir());
    fs::remove_dir_all(kept).unwrap();
    let acknowledged = eventually("the warning ends", WAIT_LIMIT, || {
        let status = run(managers[0], "status");
        ensure!(!status.contains("raft.diverged"), "{status}");
        Ok(())
    });
    acknowledged.unwrap();
}

#[test]
fn workers_follow_their_only_manager_back_in_time() {
    let local = cluster(1, 3).unwrap();
    let manager = &local[0];
    run(manager, "service create -d --name web --mode global web:1");
    converged(manager, "web", 3).unwrap();
    let saved = snapshot(manager);
    // Each start takes a later term.
    for name in ["lost", "also-lost"] {
        manager.kill().unwrap();
        manager.start().unwrap();
        create_config_with_retry(manager, name).unwrap();
    }
    run(
        manager,
        "service create -d --name lost --mode global lost:1",
    );
    converged(manager, "lost", 3).unwrap();
    // This worker returns only when the new history is longer than the lost one.
    local[2].kill().unwrap();
    put_back(manager, &saved);
    manager.start().unwrap();
    wait_for_status(manager, "went back in time");
    for number in 0..100 {
        create_config_with_retry(manager, &format!("new-{number}")).unwrap();
    }
    local[2].start().unwrap();
    settled(&[manager], 3).unwrap();

    for release in ["web:2", "web:3"] {
        let update = "service update -q --update-parallelism 0 --update-monitor 100ms --image";
        run(manager, &format!("{update} {release} web"));
        let tasks = converged(manager, "web", 3).unwrap();
        assert!(tasks.iter().all(|task| image(task).starts_with(release)));
        wait_for_engine_containers(&local, &tasks).unwrap();
        manager.kill().unwrap();
        manager.start().unwrap();
        settled(&[manager], 3).unwrap();
    }
}

#[test]
fn a_node_that_follows_a_lost_recovery_is_a_problem_until_the_next() {
    let local = cluster(1, 2).unwrap();
    let manager = &local[0];
    let saved = snapshot(manager);
    manager.start().unwrap();
    settled(&[manager], 2).unwrap();
    run(manager, "recover --yes");
    run(
        manager,
        "service create -d --name lost --mode global lost:1",
    );
    converged(manager, "lost", 2).unwrap();
    put_back(manager, &saved);
    manager.start().unwrap();
    assert!(!wait_for_status(manager, "follows a later recovery"));
    // Recoveries are ordered by their second.
    sleep(Duration::from_secs(1));
    run(manager, "recover --yes");
    run(manager, "service create -d --name web --mode global web:1");
    let tasks = converged(manager, "web", 2).unwrap();
    wait_for_engine_containers(&local, &tasks).unwrap();
}

#[test]
fn a_manager_with_a_disk_from_before_its_promotion_catches_up() {
    let local = cluster(2, 3).unwrap();
    let managers = [&local[0], &local[1], &local[2]];
    let saved = snapshot(managers[2]);
    managers[2].start().unwrap();
    run(
        managers[0],
        &format!("node promote {}", id(managers[2]).unwrap()),
    );
    settled(&managers, 3).unwrap();
    create_config_with_retry(managers[0], "acknowledged").unwrap();
    put_back(managers[2], &saved);
    managers[2].start().unwrap();
    settled(&managers, 3).unwrap();
    assert_configs(&managers, &["acknowledged"]);
}

#[test]
fn a_manager_from_when_it_was_the_only_one_joins_the_others() {
    let local = cluster(1, 3).unwrap();
    let managers = [&local[0], &local[1], &local[2]];
    let saved = snapshot(managers[0]);
    managers[0].start().unwrap();
    settled(&managers[..1], 3).unwrap();
    for worker in &managers[1..] {
        run(
            managers[0],
            &format!("node promote {}", id(worker).unwrap()),
        );
    }
    settled(&managers, 3).unwrap();
    create_config_with_retry(managers[0], "acknowledged").unwrap();
    put_back(managers[0], &saved);
    create_config_with_retry(managers[1], "later").unwrap();
    managers[0].start().unwrap();
    settled(&managers, 3).unwrap();
    assert_configs(&managers, &["acknowledged", "later"]);
}

#[test]
fn a_first_manager_that_was_put_back_and_has_led_alone_yields_to_the_later_managers() {
    let local = Local::new(env!("CARGO_BIN_EXE_swarmr"), 3).unwrap();
    let managers = [&local[0], &local[1], &local[2]];
    start(&managers);
    managers[0].init().unwrap();
    let saved = snapshot(managers[0]);
    start(&managers[..1]);
    settled(&managers[..1], 1).unwrap();
    let token = run(managers[0], "join-token -q manager");
    for joining in &managers[1..] {
        joining.join(managers[0], &token).unwrap();
    }
    settled(&managers, 3).unwrap();
    create_config_with_retry(managers[0], "acknowledged").unwrap();
    assert_configs(&managers, &["acknowledged"]);
    managers[1..].iter().for_each(|it| it.kill().unwrap());
    put_back(managers[0], &saved);
    start(&managers[..1]);
    // Its log passes the indexes in the others' certificates.
    for number in 0..40 {
        create_config_with_retry(managers[0], &format!("alone-{number}")).unwrap();
    }
    start(&managers[1..]);
    wait_for_status(managers[1], "keeps its old log");
    settled(&managers, 3).unwrap();
    assert_configs(&managers, &["acknowledged"]);
}

#[test]
fn a_clone_of_the_only_manager_starts_no_second_cluster() {
    let local = cluster(1, 1).unwrap();
    let spare = Local::new(env!("CARGO_BIN_EXE_swarmr"), 1).unwrap();
    let (original, clone) = (&local[0], &spare[0]);
    run(original, "service create -d --name web web:1");
    converged(original, "web", 1).unwrap();
    copy(snapshot(original).path(), &clone.state_dir());
    change_settings(clone, |settings| {
        settings["listen"] = json!(clone.address())
    });
    start(&[original, clone]);
    assert_eq!(local_state(clone).unwrap(), "error");
    assert!(containers(clone).unwrap().is_empty());
    assert!(!wait_for_status(
        original,
        "two hosts share this node's identity"
    ));
}

#[test]
fn managers_with_new_addresses_find_each_other_through_one_that_kept_its_own() {
    let local = cluster(3, 3).unwrap();
    let spare = Local::new(env!("CARGO_BIN_EXE_swarmr"), 2).unwrap();
    // The one that stays lags, so it cannot become the leader.
    let index = (leader(&local).unwrap() + 1) % 3;
    let stays = &local[index];
    let moving = others(&local, index);
    stays.kill().unwrap();
    create_config_with_retry(moving[0], "acknowledged").unwrap();
    for (old, new) in moving.into_iter().zip(spare.iter()) {
        copy(snapshot(old).path(), &new.state_dir());
        change_settings(new, |settings| {
            settings["listen"] = json!(new.address());
            settings["advertise"] = json!(new.address());
        });
    }
    let managers = [stays, &spare[0], &spare[1]];
    start(&managers);
    assert_configs(&managers, &["acknowledged"]);
    settled(&managers, 3).unwrap();
    stays.kill().unwrap();
    create_config_with_retry(managers[1], "without-it").unwrap();
}

#[test]
fn a_node_that_is_switched_off_as_it_joins_returns_months_later() {
    for days in [35, 100] {
        let local = Local::new(env!("CARGO_BIN_EXE_swarmr"), 2).unwrap();
        let [manager, worker] = [&local[0], &local[1]];
        start(&[manager, worker]);
        manager.init().unwrap();
        let token = run(manager, "join-token -q worker");
        worker.join(manager, &token).unwrap();
        for node in [worker, manager] {
            node.kill().unwrap();
            node.set_clock_error(days * 24 * 3_600).unwrap();
        }
        start(&[manager, worker]);
        create_config_with_retry(manager, "awake").unwrap();
        run(manager, "service create -d --name web --mode global web:1");
        converged(manager, "web", 2).unwrap();
    }
}
