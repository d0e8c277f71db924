//! The failure steps: losing a host, the leader, and all daemons and engines.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testhosts::{Host, IMAGE_WEB_1, eventually};

use crate::steps::wait_for_version;
use crate::testbed::{Testbed, WAIT_LIMIT, list};

pub(crate) fn power_loss(testbed: &mut Testbed) -> Result<String> {
    let first = &testbed.hosts[0];
    let leader = testbed.leader(first)?.name();
    let spread = testbed.spread()?;
    let lost = testbed
        .hosts
        .iter()
        .zip(&spread)
        .find(|(host, (_, tasks))| host.name() != leader && *tasks > 0)
        .map(|(host, _)| host)
        .context("no host but the leader's has a task")?;
    let by = testbed
        .hosts
        .iter()
        .find(|host| host.name() != lost.name())
        .context("another host")?;
    testbed.set_targets(|host| host.name() != lost.name())?;
    testbed.requests()?;

    println!("  {} loses its power", lost.name());
    let begin = Instant::now();
    lost.power_off()?;
    let mut apps = testbed.apps();
    let replaced = eventually("the tasks are replaced", WAIT_LIMIT, || {
        let accepting = apps.accepting();
        ensure!(
            accepting == 4,
            "{accepting} of 4 applications accept connections"
        );
        Ok(Instant::now())
    })?;
    let replaced = (replaced - begin).as_secs_f64();
    println!("  seen: after {replaced:.1} s 4 applications accept connections on the survivors");
    testbed.count(4)?;
    let during = testbed.requests()?;
    testbed.swarmr_ok(by, &["node", "ls"])?;
    thread::sleep(Duration::from_secs(2));
    testbed
        .ensure_no_failed_requests()
        .context("after the tasks were replaced")?;

    println!("  {} has power again", lost.name());
    lost.power_on()?;
    lost.start_engine()?;
    lost.start_daemon(&[])?;
    testbed.nodes_ready(by, 3)?;
    testbed.count(4)?;
    testbed.swarmr_ok(by, &["service", "scale", "web=8"])?;
    testbed.count(8)?;
    let used = lost.service_containers("web")?.len();
    ensure!(used > 0, "{} is not used again", lost.name());
    testbed.check_published_port(&[lost])?;
    testbed.set_targets(|_| true)?;
    Ok(format!(
        "replaced after {replaced:.1} s, {} of {} requests failed meanwhile; back, clean, {used} of 8 tasks",
        during.failed, during.sent
    ))
}

pub(crate) fn leader_killed(testbed: &mut Testbed) -> Result<String> {
    let leader = testbed.leader(&testbed.hosts[0])?;
    let by = testbed
        .hosts
        .iter()
        .find(|host| host.name() != leader.name())
        .context("another host")?;
    testbed.swarmr_ok(by, &["service", "scale", "web=8"])?;
    // Send requests only to the other hosts. The dead daemon's rules are not under test.
    testbed.set_targets(|host| host.name() != leader.name())?;
    testbed.requests()?;
    let args = [
        "service",
        "update",
        "-d",
        "--image",
        IMAGE_WEB_1,
        "--update-parallelism",
        "1",
    ];
    testbed.swarmr_ok(by, &[&args[..], &["--update-delay", "2s", "web"]].concat())?;
    let done = eventually("the update has begun", WAIT_LIMIT, || {
        let done = running_with(testbed, by, IMAGE_WEB_1)?;
        ensure!(done >= 1, "no task is updated yet");
        Ok(done)
    })?;
    let started = testbed.api_get(by, "/services/web")?["UpdateStatus"]["StartedAt"].clone();

    println!(
        "  kill -9 of the leader's daemon on {}, with {done} of 8 tasks updated",
        leader.name()
    );
    let begin = Instant::now();
    leader.kill_daemon()?;
    let wait = first_write(by)? - begin;
    let wait_ms = wait.as_secs_f64() * 1000.0;
    println!(
        "  seen: {} accepts a write after {wait_ms:.0} ms",
        by.name()
    );
    eventually("another leads", WAIT_LIMIT, || {
        let new = testbed.leader(by)?.name();
        ensure!(new != leader.name(), "{new} still leads");
        Ok(())
    })?;

    // The dead daemon's tasks can only be updated once it is back.
    leader.start_daemon(&[])?;
    eventually("the update is completed", WAIT_LIMIT, || {
        let service = testbed.api_get(by, "/services/web")?;
        let status = &service["UpdateStatus"];
        ensure!(status["State"] == "completed", "the update is {status}");
        ensure!(
            status["StartedAt"] == started,
            "it is another update: {status}"
        );
        Ok(())
    })?;
    testbed.nodes_ready(by, 3)?;
    testbed.swarmr_ok(by, &["node", "ls"])?;
    testbed.count(8)?;
    let requests = testbed.ensure_no_failed_requests()?;
    testbed.set_targets(|_| true)?;
    wait_for_version(testbed, "1")?;
    Ok(format!(
        "next write after {wait_ms:.0} ms, update continued and completed, {requests}"
    ))
}

pub(crate) fn all_killed(testbed: &mut Testbed) -> Result<String> {
    let first = &testbed.hosts[0];
    testbed.nodes_ready(first, 3)?;
    let containers = testbed.container_ids()?;
    let identity = |by: &Host| -> Result<(Value, Vec<Value>)> {
        let cluster = testbed.api_get(by, "/swarm")?["ID"].clone();
        let services = testbed.api_get(by, "/services")?;
        let mut services: Vec<_> = list(&services)
            .iter()
            .map(|each| each["ID"].clone())
            .collect();
        services.sort_by_key(ToString::to_string);
        Ok((cluster, services))
    };
    let before = identity(first)?;
    testbed.requests()?;

    println!("  kill -9 of all daemons");
    testbed.hosts.each(Host::kill_daemon)?;
    thread::sleep(Duration::from_secs(3));
    let alone = testbed
        .ensure_no_failed_requests()
        .context("while no daemon ran")?;
    testbed.hosts.each(|host| host.start_daemon(&[]))?;
    ensure_same_containers(testbed, &containers)?;
    ensure!(
        identity(first)? == before,
        "another cluster, or other services"
    );
    let restarted = testbed
        .ensure_no_failed_requests()
        .context("while the daemons came back")?;

    println!("  kill -9 of all engines");
    testbed.hosts.each(Host::kill_engine)?;
    thread::sleep(Duration::from_secs(3));
    testbed.hosts.each(Host::start_engine)?;
    ensure_same_containers(testbed, &containers)?;
    ensure!(
        identity(first)? == before,
        "another cluster, or other services"
    );
    let engines = testbed
        .ensure_no_failed_requests()
        .context("while the engines came back")?;
    testbed.swarmr_ok(first, &["service", "ps", "web"])?;
    Ok(format!(
        "the same {} containers after both; without daemons {alone}, restart {restarted}, engines {engines}",
        containers.len()
    ))
}

/// Waits until the cluster is healthy and accepts writes, then checks for a few seconds that it has
/// exactly these containers.
fn ensure_same_containers(testbed: &Testbed, containers: &BTreeSet<String>) -> Result<()> {
    for host in testbed.hosts.iter() {
        testbed.nodes_ready(host, 3)?;
    }
    first_write(&testbed.hosts[0])?;
    for _ in 0..3 {
        let now = testbed.container_ids()?;
        let lost = containers.difference(&now).count();
        let new = now.difference(containers).count();
        ensure!(lost == 0 && new == 0, "{lost} containers lost, {new} new");
        thread::sleep(Duration::from_secs(2));
    }
    println!(
        "  seen: the same {} containers by docker ps",
        containers.len()
    );
    Ok(())
}

/// Counts the running tasks of `web` with this image.
fn running_with(testbed: &Testbed, by: &Host, image: &str) -> Result<usize> {
    let tasks = testbed.api_get(by, "/tasks?filters=%7B%22service%22%3A%5B%22web%22%5D%7D")?;
    Ok(list(&tasks)
        .iter()
        .filter(|task| task["Status"]["State"] == "running" && task["DesiredState"] == "running")
        .filter(|task| {
            let spec = task["Spec"]["ContainerSpec"]["Image"]
                .as_str()
                .unwrap_or_default();
            spec.split('@').next() == Some(image)
        })
        .count())
}

/// Retries a write through `by` until it is accepted, and returns that time.
fn first_write(by: &Host) -> Result<Instant> {
    let api = by.swarmr_api()?.within(Duration::from_secs(1));
    eventually("a write is accepted", WAIT_LIMIT, || {
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_nanos();
        let config = json!({"Name": format!("written-{now}"), "Labels": {}, "Data": "eA=="});
        api.post("/configs/create", &config)?;
        Ok(Instant::now())
    })
}
