//! Tests of daemons whose wall clocks jump.

use std::time::SystemTime;

use anyhow::{Context as _, ensure};
use swarmr_daemon::saved_identity;
use swarmr_spec::{Nanos, Timestamp};
use testhosts::{Local, LocalNode, eventually};

use super::helpers::{WAIT_LIMIT, converged, create_config, id, leader, run, settled, tasks, text};
use crate::api::receiver::Receiver;

const HOUR: i64 = 3_600;

fn real_time() -> Timestamp {
    let since = SystemTime::UNIX_EPOCH.elapsed().unwrap();
    Timestamp(i64::try_from(since.as_nanos()).unwrap())
}

/// Waits until new objects are dated `error` seconds from the real time.
fn wait_for_timestamp_offset(node: &LocalNode, error: i64) {
    eventually("new objects have the leader's time", WAIT_LIMIT, || {
        let api = node.api();
        let id = create_config(&api, &format!("c{}", real_time().0), "x")?;
        let at: Timestamp = text(&api.get(&format!("/configs/{id}"))?, "/CreatedAt").parse()?;
        let off = at - (real_time() + Nanos::from_secs(error));
        ensure!(off.0.abs() < Nanos::from_secs(60).0, "off by {off}");
        Ok(())
    })
    .unwrap();
}

/// Waits until the node's certificate was, or was not, signed in the future.
fn wait_for_certificate(node: &LocalNode, in_future: bool) {
    eventually("the certificate is renewed", WAIT_LIMIT, || {
        let identity = saved_identity(&node.state_dir())?.context("no certificate")?;
        ensure!((identity.signed_at() > SystemTime::now()) == in_future);
        Ok(())
    })
    .unwrap();
}

/// Creates a service that fails, and waits for a restart of half an hour.
fn create_service_with_restart_delay(node: &LocalNode) {
    run(
        node,
        "service create -d --name waits --restart-delay 30m broken:1",
    );
    eventually("the restart is delayed", WAIT_LIMIT, || {
        ensure!(tasks(&node.api(), "waits")?.len() == 2);
        Ok(())
    })
    .unwrap();
}

/// Checks that a short delay ends, and that the long one of `create_service_with_restart_delay` has not.
fn assert_delays_respected(node: &LocalNode, name: &str) {
    let create = format!("service create -q --name {name} --update-monitor 1s web:1");
    run(node, &create);
    run(node, &format!("service update -q --image web:2 {name}"));
    let tasks = tasks(&node.api(), "waits").unwrap();
    let mut desired: Vec<String> = tasks.iter().map(|it| text(it, "/DesiredState")).collect();
    desired.sort();
    assert_eq!(desired, ["ready", "shutdown"]);
}

#[test]
fn extended_delays_survive_jumps_of_the_only_manager_and_its_restart() {
    let local = Local::new(env!("CARGO_BIN_EXE_swarmr"), 1).unwrap();
    let node = &local[0];
    node.set_clock_error(0).unwrap();
    local.form(1).unwrap();
    create_service_with_restart_delay(node);

    node.set_clock_error(HOUR).unwrap();
    wait_for_timestamp_offset(node, HOUR);
    node.set_clock_error(0).unwrap();
    wait_for_timestamp_offset(node, 0);
    assert_delays_respected(node, "corrected");
    assert!(node.log(1_000).contains("the clock jumped"));

    // The certificate seems to have expired, so the manager issues one that starts in a year.
    node.kill().unwrap();
    node.set_clock_error(365 * 24 * HOUR).unwrap();
    node.start().unwrap();
    wait_for_timestamp_offset(node, 365 * 24 * HOUR);
    assert_delays_respected(node, "ahead");
    wait_for_certificate(node, true);
    node.kill().unwrap();
    node.set_clock_error(0).unwrap();
    node.start().unwrap();
    wait_for_timestamp_offset(node, 0);
    assert_delays_respected(node, "back");
    wait_for_certificate(node, false);
}

#[test]
fn events_are_delivered_after_the_clock_was_set_back() {
    let local = Local::new(env!("CARGO_BIN_EXE_swarmr"), 1).unwrap();
    let node = &local[0];
    let receiver = Receiver::start();
    node.set_clock_error(0).unwrap();
    local.form(1).unwrap();
    let url = receiver.url();
    run(node, &format!("webhook create ops {url} --events service"));
    node.set_clock_error(-HOUR / 2).unwrap();
    wait_for_timestamp_offset(node, -HOUR / 2);
    run(node, "service create -d --name web web:1");
    let accepted = eventually("the event is delivered", WAIT_LIMIT, || {
        receiver.accepted("service").context("nothing was taken")
    });
    assert_eq!(
        accepted.unwrap().event()["Actor"]["Attributes"]["name"],
        "web"
    );
}

#[test]
fn extended_delays_survive_a_change_to_a_leader_whose_clock_is_ahead() {
    let local = Local::new(env!("CARGO_BIN_EXE_swarmr"), 3).unwrap();
    let all: Vec<&LocalNode> = local.iter().collect();
    for node in &all {
        node.set_clock_error(0).unwrap();
    }
    local.form(3).unwrap();
    settled(&all, 3).unwrap();
    let mut others = all.clone();
    let first = others.remove(leader(&local).unwrap());
    // A task on the node that is killed would be replaced, whatever the clocks do.
    let drain = format!("node update --availability drain {}", id(first).unwrap());
    run(first, &drain);
    create_service_with_restart_delay(first);
    for node in &others {
        node.set_clock_error(HOUR).unwrap();
    }
    assert_delays_respected(first, "before");
    first.kill().unwrap();
    wait_for_timestamp_offset(others[0], HOUR);
    assert_delays_respected(others[0], "after");
}

#[test]
fn tasks_stay_and_updates_proceed_when_only_the_clock_of_a_worker_jumps() {
    let local = Local::new(env!("CARGO_BIN_EXE_swarmr"), 2).unwrap();
    let manager = &local[0];
    let worker = &local[1];
    worker.set_clock_error(0).unwrap();
    local.form(1).unwrap();
    for name in ["stays", "web"] {
        let flags = "--constraint node.role==worker --update-monitor 1s";
        run(
            manager,
            &format!("service create -q --name {name} {flags} web:1"),
        );
    }
    let stable_task_id = || text(&converged(manager, "stays", 1).unwrap()[0], "/ID");
    let before = stable_task_id();
    for (error, image) in [(HOUR, "web:2"), (-HOUR / 2, "web:3")] {
        worker.set_clock_error(error).unwrap();
        eventually("the worker's clock has jumped", WAIT_LIMIT, || {
            let status = worker.api().get("/swarmr/v1/status")?;
            let at: Timestamp = serde_json::from_value(status["at"].clone())?;
            let off = at - (real_time() + Nanos::from_secs(error));
            ensure!(off.0.abs() < Nanos::from_secs(60).0, "off by {off}");
            Ok(())
        })
        .unwrap();
        run(manager, &format!("service update -q --image {image} web"));
        let task = &converged(manager, "web", 1).unwrap()[0];
        assert_eq!(super::helpers::image(task), image);
        assert_eq!(stable_task_id(), before);
        wait_for_timestamp_offset(manager, 0);
    }
}
