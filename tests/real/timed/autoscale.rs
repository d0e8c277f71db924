//! A service that scales with its load, scales to zero when idle, and wakes on a connection.

use std::time::Duration;

use anyhow::{Result, ensure};
use testhosts::{Host, Hosts, Probe, eventually};

use crate::real::{
    RATE, check_no_failed_requests, cluster, published, running, serve, shorten_conntrack_timeout,
};

/// How long the load must stay low before the service scales down. It spans two samples.
const WINDOW: Duration = Duration::from_secs(10);
/// Deadline for following a change of the load: the window, plus the time to measure the load and
/// to start or stop tasks.
const SETTLES_WITHIN: Duration = WINDOW.saturating_add(Duration::from_secs(25));
/// Deadline for a response from a service at zero replicas, which includes starting a container.
const AWAKE_WITHIN: Duration = Duration::from_secs(30);

#[test]
fn extended_autoscaling_loses_no_request_and_scales_from_zero() {
    let hosts = cluster(3).unwrap();
    check_scaling_follows_load(&hosts).unwrap();
    check_scale_to_and_from_zero(&hosts).unwrap();
}

fn set_autoscale(by: &Host, settings: &str) -> Result<()> {
    let words = [
        "service",
        "update",
        "--detach",
        "--autoscale",
        settings,
        "web",
    ];
    by.swarmr(&words)?.ok().map(drop)
}

/// Waits for this number of tasks. No request may fail in the meantime.
fn wait_for_replicas(hosts: &Hosts, tasks: usize, probes: &[&Probe]) -> Result<()> {
    let what = format!("{tasks} tasks are enough");
    let settled = eventually(&what, SETTLES_WITHIN, || {
        let mut count = 0;
        for host in hosts.iter() {
            count += host.service_containers("web")?.len();
        }
        ensure!(count == tasks, "{count} run");
        Ok(())
    });
    if settled.is_err() {
        println!(
            "{}",
            hosts[0].swarmr(&["service", "explain", "web"])?.stdout
        );
    }
    settled?;
    for probe in probes {
        println!("{tasks} tasks: {}", check_no_failed_requests(probe)?);
    }
    Ok(())
}

fn check_scaling_follows_load(hosts: &Hosts) -> Result<()> {
    shorten_conntrack_timeout(hosts)?;
    serve(hosts, 1)?;
    let client = hosts.client();
    let targets = published(hosts, |_| true);
    // 50 requests per second exceed the target for two tasks, and 100 exceed it for four.
    let window_s = WINDOW.as_secs();
    let settings = format!("max=6,requests=22/s,scale-down-after={window_s}s");
    set_autoscale(&hosts[0], &settings)?;
    let some = Probe::start(client, targets.clone(), RATE)?;
    wait_for_replicas(hosts, 3, &[&some])?;
    let more = Probe::start(client, targets, RATE)?;
    wait_for_replicas(hosts, 5, &[&some, &more])?;
    drop(more);
    wait_for_replicas(hosts, 3, &[&some])
}

fn check_scale_to_and_from_zero(hosts: &Hosts) -> Result<()> {
    set_autoscale(&hosts[0], "min=0,scale-down-after=5s,requests=off")?;
    running(hosts, "web", 0)?;
    let targets = published(hosts, |_| true);
    let probe = Probe::start_within(hosts.client(), targets, 1, AWAKE_WITHIN)?;
    running(hosts, "web", 1)?;
    // This includes the request that woke the service, which is held until the task serves.
    let window = check_no_failed_requests(&probe)?;
    println!("from zero replicas: {window}");
    Ok(())
}
