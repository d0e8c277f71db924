//! Power loss and daemon crashes under a stream of requests.

use anyhow::{Context as _, Result, ensure};
use testhosts::{Apps, Host, Hosts, IMAGE_WEB_2, Probe, eventually};

use crate::real::{
    RATE, WAIT_LIMIT, check_no_failed_requests, cluster, leader, published, running, serve,
    tolerate_daemon_restarts,
};

pub(crate) fn nodes_ready(by: &Host, count: usize) -> Result<()> {
    eventually(&format!("{count} nodes are ready"), WAIT_LIMIT, || {
        let listed = by
            .docker_on_swarmr(&["node", "ls", "--format", "{{.Status}}"])?
            .ok()?;
        let ready = listed.lines().filter(|status| *status == "Ready").count();
        ensure!(ready == count, "{listed}");
        Ok(())
    })
}

/// Waits until one second's worth of consecutive requests has succeeded.
fn wait_until_steady(probe: &Probe) -> Result<()> {
    let mut answered = 0;
    eventually("a second of requests is answered", WAIT_LIMIT, || {
        let window = probe.take()?;
        answered = if window.failed == 0 {
            answered + window.sent
        } else {
            0
        };
        ensure!(answered >= RATE as usize, "{answered} so far");
        Ok(())
    })
}

#[test]
fn power_cycled_host_serves_without_a_failed_request() {
    let hosts = cluster(3).unwrap();
    check_power_cycle(&hosts).unwrap();
}

fn check_power_cycle(hosts: &Hosts) -> Result<()> {
    serve(hosts, 4)?;
    let first = &hosts[0];
    let lost = &hosts[1];
    let survivors = |host: &Host| host.name() != lost.name();
    let probe = Probe::start(hosts.client(), published(hosts, survivors), RATE)?;
    lost.power_off()?;
    Apps::new(hosts.iter().filter(|host| host.is_on()), 80).wait(4, WAIT_LIMIT)?;
    // Requests may fail until the loss is detected, but not afterwards.
    wait_until_steady(&probe)?;
    lost.power_on()?;
    lost.start_engine()?;
    lost.start_daemon(&[])?;
    nodes_ready(first, 3)?;
    first
        .docker_on_swarmr(&["service", "scale", "--detach", "web=8"])?
        .ok()?;
    running(hosts, "web", 8)?;
    Apps::new(hosts.iter(), 80).wait(8, WAIT_LIMIT)?;
    check_no_failed_requests(&probe)?;
    Ok(())
}

#[test]
fn extended_update_continues_without_the_leader_that_began_it() {
    let hosts = cluster(3).unwrap();
    check_update_continues(&hosts).unwrap();
}

fn check_update_continues(hosts: &Hosts) -> Result<()> {
    tolerate_daemon_restarts(&hosts[0])?;
    serve(hosts, 6)?;
    let leader = leader(hosts)?;
    let by = hosts
        .iter()
        .find(|host| host.name() != leader.name())
        .context("another host")?;
    let docker = |words: &[&str]| by.docker_on_swarmr(words)?.ok();
    // Exclude the dead daemon's host, whose load-balancing tables become stale.
    let is_survivor = |host: &Host| host.name() != leader.name();
    let probe = Probe::start(hosts.client(), published(hosts, is_survivor), RATE)?;
    docker(&[
        "service",
        "update",
        "--detach",
        "--no-resolve-image",
        "--image",
        IMAGE_WEB_2,
        "--update-delay",
        "1s",
        "web",
    ])?;
    let done = || -> Result<usize> {
        let format = "{{.Image}} {{.CurrentState}}";
        let filter = "desired-state=running";
        let tasks = docker(&[
            "service", "ps", "--filter", filter, "--format", format, "web",
        ])?;
        let new = format!("{IMAGE_WEB_2} Running");
        Ok(tasks.lines().filter(|task| task.starts_with(&new)).count())
    };
    eventually("the update has begun", WAIT_LIMIT, || {
        ensure!(done()? >= 1, "not yet");
        Ok(())
    })?;
    leader.kill_daemon()?;
    eventually("a new leader accepts a write", WAIT_LIMIT, || {
        docker(&["config", "create", "written", "/etc/hostname"])
    })?;
    let halfway = done()?;
    ensure!(
        halfway < 6,
        "the update finished before the leader was killed"
    );
    leader.start_daemon(&[])?;
    eventually("the update is completed", WAIT_LIMIT, || {
        let state = docker(&[
            "service",
            "inspect",
            "--format",
            "{{.UpdateStatus.State}}",
            "web",
        ])?;
        ensure!(state.trim() == "completed", "it is {state}");
        Ok(())
    })?;
    running(hosts, "web", 6)?;
    ensure!(done()? == 6, "not all are of the new image");
    check_no_failed_requests(&probe)?;
    Ok(())
}
