//! Container starts by the engine alone, which are the lower bounds of the rows that start tasks.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::json;
use testhosts::{Apps, Host, Hosts, IMAGE_WEB_1};

use crate::cluster::{MANAGERS, System};
use crate::measure::{PORT, WAIT_LIMIT, join_thread, ms};
use crate::report::Report;
use crate::rows::Floor;

/// Samples of the engine's own start time on each manager.
const STARTS: usize = 2;
const DEFAULT_BRIDGE: &str = "bridge";
/// As on an overlay, the engine also sets up its resolver in each container on this network.
const USER_BRIDGE: &str = "floor";

/// Measures starts on the default bridge.
pub(crate) fn starts(hosts: &Hosts) -> Result<Vec<Duration>> {
    starts_on(hosts, DEFAULT_BRIDGE)
}

/// Runs one container on every host.
pub(crate) fn warm_up(hosts: &Hosts) -> Result<()> {
    hosts.each(|host| run_container(host, DEFAULT_BRIDGE))?;
    Ok(())
}

/// Measures the lower bound of one task's start, on hosts that are not a cluster yet.
pub(crate) fn floor_of_one(hosts: &Hosts, report: &mut Report) -> Result<()> {
    create_bridge(hosts)?;
    for time in starts_on(hosts, USER_BRIDGE)? {
        report.add_floor(Floor::OneContainer, ms(time));
    }
    hosts.each(|host| host.engine()?.delete(&format!("/networks/{USER_BRIDGE}")))?;
    Ok(())
}

/// Measures the lower bound of 60 tasks' start, on hosts of its own.
pub(crate) fn floor_of_sixty(report: &mut Report) -> Result<()> {
    let hosts = Hosts::with_engines(&System::Nomad.setup(None)?)?;
    create_bridge(&hosts)?;
    hosts.each(|host| run_container(host, USER_BRIDGE))?;
    let time = ms(start_many(&hosts, 60)?);
    eprintln!("  the engines alone: {time:.0} ms");
    report.add_floor(Floor::SixtyContainers, time);
    Ok(())
}

fn create_bridge(hosts: &Hosts) -> Result<()> {
    let network = json!({"Name": USER_BRIDGE});
    hosts.each(|host| host.engine()?.post("/networks/create", &network))?;
    Ok(())
}

/// Measures single starts on every manager, after one that is not measured.
fn starts_on(hosts: &Hosts, network: &str) -> Result<Vec<Duration>> {
    hosts.each(|host| run_container(host, network))?;
    let managers = hosts.iter().take(MANAGERS);
    let runs = managers.flat_map(|host| (0..STARTS).map(move |_| run_container(host, network)));
    runs.collect()
}

/// Starts `count` web servers at once, spread over the hosts. Returns the time until all of them
/// accept connections.
fn start_many(hosts: &Hosts, count: usize) -> Result<Duration> {
    let mut apps = Apps::new(hosts.iter(), PORT);
    let all: Vec<_> = hosts.iter().collect();
    let begin = Instant::now();
    thread::scope(|scope| {
        let starts = all.iter().cycle().take(count);
        let starts = starts.map(|host| scope.spawn(|| start(host, USER_BRIDGE)));
        let starts: Vec<_> = starts.collect();
        let accepting = apps.wait(count, WAIT_LIMIT);
        starts
            .into_iter()
            .try_for_each(|it| join_thread(it).map(drop))?;
        Ok(accepting? - begin)
    })
}

/// Starts a web server and removes it. Returns the time until it accepted a connection.
fn run_container(host: &Host, network: &str) -> Result<Duration> {
    let mut apps = Apps::new([host], PORT);
    let begin = Instant::now();
    let id = start(host, network)?;
    let took = apps.wait(1, WAIT_LIMIT)? - begin;
    host.engine()?
        .delete(&format!("/containers/{id}?force=1"))?;
    apps.wait(0, WAIT_LIMIT)?;
    Ok(took)
}

/// Starts a web server, and returns its container's ID.
fn start(host: &Host, network: &str) -> Result<String> {
    let engine = host.engine()?.within(WAIT_LIMIT);
    let container = json!({"Image": IMAGE_WEB_1, "HostConfig": {"NetworkMode": network}});
    let created = engine.post("/containers/create", &container)?;
    let id = created["Id"].as_str().context("the engine gave no id")?;
    engine.post(&format!("/containers/{id}/start"), &json!({}))?;
    Ok(id.to_owned())
}
