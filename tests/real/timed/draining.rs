//! Planned task changes lose no requests, at up to a thousand requests per second.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::Signal;
use testhosts::{Apps, Host, Hosts, IMAGE_WEB_2, eventually};

use super::losses::nodes_ready;
use crate::real::{WAIT_LIMIT, check_no_failed_requests, cluster, high_rate_probe, running, serve};

#[test]
fn extended_planned_task_changes_lose_no_request() {
    let hosts = cluster(3).unwrap();
    check_no_request_lost(&hosts).unwrap();
}

fn check_no_request_lost(hosts: &Hosts) -> Result<()> {
    serve(hosts, 6)?;
    let by = &hosts[0];
    let docker = |words: &[&str]| by.docker_on_swarmr(words)?.ok();
    let probe = high_rate_probe(hosts, |_| true)?;

    let update = ["service", "update", "--no-resolve-image", "--quiet"];
    let attached_flags = ["--detach=false", "--image", IMAGE_WEB_2, "web"];
    docker(&[&update[..], &attached_flags].concat())?;
    running(hosts, "web", 6)?;
    let window = check_no_failed_requests(&probe)?;
    ensure!(window.versions.len() == 2, "nothing was rolled: {window}");
    println!("rolling update of 6: {window}");

    docker(&["service", "scale", "--detach", "web=2"])?;
    running(hosts, "web", 2)?;
    println!(
        "scale-down from 6 to 2: {}",
        check_no_failed_requests(&probe)?
    );

    docker(&["service", "scale", "--detach", "web=6"])?;
    running(hosts, "web", 6)?;
    check_no_failed_requests(&probe)?;
    let left = &hosts[2];
    by.swarmr(&["node", "drain", "--wait", left.name()])?.ok()?;
    let each = running(hosts, "web", 6)?;
    ensure!(each[2] == 0, "not drained: {each:?}");
    println!(
        "drain of a node, 6 to {each:?}: {}",
        check_no_failed_requests(&probe)?
    );

    docker(&["node", "update", "--availability", "active", left.name()])?;
    by.swarmr(&["service", "rebalance", "web"])?.ok()?;
    eventually("tasks are spread again", WAIT_LIMIT, || {
        let each = running(hosts, "web", 6)?;
        ensure!(each == [2, 2, 2], "{each:?}");
        Ok(())
    })?;
    println!(
        "rebalancing to 2 on each: {}",
        check_no_failed_requests(&probe)?
    );
    Ok(())
}

#[test]
fn a_host_that_is_shut_down_loses_no_request() {
    let hosts = cluster(3).unwrap();
    shut_down(&hosts).unwrap();
}

/// Shuts a host down in systemd's order: swarmr, then the engine, then everything else.
fn shut_down(hosts: &Hosts) -> Result<()> {
    serve(hosts, 6)?;
    let leader = hosts[0].swarmr_api()?.leader()?.to_string();
    let host = hosts
        .by_address(&leader)
        .context("the leader is not a test host")?;
    let is_survivor = |other: &Host| other.name() != host.name();
    let by = hosts
        .iter()
        .find(|it| is_survivor(it))
        .context("another host")?;
    // Fake the output of `systemctl` during a shutdown.
    let systemctl = host.folder().join("bin/systemctl");
    fs::write(&systemctl, "#!/bin/sh\necho 1234\n")?;
    fs::set_permissions(&systemctl, fs::Permissions::from_mode(0o755))?;
    // Exclude the host, which cannot respond while it is off.
    let probe = high_rate_probe(hosts, is_survivor)?;

    host.stop_daemon()?;
    let left = host.service_containers("web")?;
    ensure!(left.is_empty(), "left to the engine: {left:?}");
    for engine in host.processes_named(&["dockerd"]) {
        engine.signal(Signal::SIGTERM);
    }
    eventually("the engine exits", WAIT_LIMIT, || {
        ensure!(!host.engine_is_running(), "it is still running");
        Ok(())
    })?;
    host.power_off()?;
    let on = hosts.iter().filter(|host| host.is_on());
    Apps::new(on, 80).wait(6, WAIT_LIMIT)?;
    println!(
        "a leader is shut down: {}",
        check_no_failed_requests(&probe)?
    );

    host.power_on()?;
    host.start_engine()?;
    host.start_daemon(&[])?;
    nodes_ready(by, 3)?;
    running(hosts, "web", 6)?;
    println!("it is back: {}", check_no_failed_requests(&probe)?);
    Ok(())
}
