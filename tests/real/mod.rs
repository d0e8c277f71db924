//! End-to-end tests with real engines on namespace hosts, driven by the unmodified docker CLI and
//! verified by counting containers and responses.

mod api_versions;
mod build_endpoint;
mod client_only;
mod clients;
mod compose_import;
mod containers;
mod dependencies;
mod deploy;
mod disaster;
mod disruptions;
mod doctor;
mod drills;
mod encryption;
mod entry_point;
mod failover;
mod gunicorn;
mod host_setup;
mod housekeeping;
mod idle_tasks;
mod image_backups;
mod image_copies;
mod image_sources;
mod import;
mod kubernetes;
mod leaks;
mod loads;
mod mail;
mod mounts;
mod narrow;
mod network;
mod networking;
mod oidc;
mod one_off;
mod outages;
mod packages;
mod page;
mod postgres;
mod registry;
mod release_ports;
mod releases;
mod restarts;
mod routes;
mod rules;
mod secrets;
mod snapshots;
mod sources;
mod ssh;
mod sshd;
mod stack;
mod stack_restores;
mod task_socket;
mod timed;
mod tools;
mod tutorial;
mod volume_archives;
mod volume_prune;
mod web_ui;

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use testhosts::cluster::{
    form, form_with_one_manager, init, join_as, published, shorten_conntrack_timeout,
    wait_for_published_ports,
};
use testhosts::{Apps, Host, Hosts, Probe, Setup, Window, eventually};

/// How long anything here may take before it counts as not happening.
const WAIT_LIMIT: Duration = Duration::from_secs(60);
/// Requests a second of a stream.
const RATE: u32 = 50;

/// Hosts that form one cluster, all of them managers.
fn cluster(hosts: u8) -> Result<Hosts> {
    let hosts = Hosts::with_engines(&Setup::swarmr(hosts, env!("CARGO_BIN_EXE_swarmr")))?;
    hosts.each(|host| host.start_daemon(&[]))?;
    form(&hosts)?;
    Ok(hosts)
}

/// Hosts that form one cluster, with the first as its only manager. That needs much less CPU time, so
/// it is the choice for tests that send commands only to the first host and keep its daemon running.
fn cluster_with_one_manager(hosts: u8) -> Result<Hosts> {
    let hosts = Hosts::with_engines(&Setup::swarmr(hosts, env!("CARGO_BIN_EXE_swarmr")))?;
    hosts.each(|host| host.start_daemon(&[]))?;
    form_with_one_manager(&hosts)?;
    Ok(hosts)
}

/// Lets a node keep its tasks while its daemon is away, however long a slow machine takes to bring that back.
fn tolerate_daemon_restarts(manager: &Host) -> Result<()> {
    let words = ["update", "--dispatcher-heartbeat", "1m"];
    manager.swarmr(&words)?.ok().map(drop)
}

/// Waits until `service` has that many running containers, on all hosts together.
fn running(hosts: &Hosts, service: &str, count: usize) -> Result<Vec<usize>> {
    eventually(
        &format!("{count} containers of {service}"),
        WAIT_LIMIT,
        || {
            let each = hosts
                .iter()
                .map(|host| Ok(host.service_containers(service)?.len()))
                .collect::<Result<Vec<_>>>()?;
            ensure!(each.iter().sum::<usize>() == count, "{each:?} run");
            Ok(each)
        },
    )
}

/// Waits until the cluster has recorded that `count` tasks of `service` run. The engines show this
/// earlier, and until then an update or a drain does not count a task as serving and may stop it first.
fn wait_for_running_status(manager: &Host, service: &str, count: usize) -> Result<()> {
    let api = manager.swarmr_api()?;
    let service_id = &api.get(&format!("/services/{service}"))?["ID"];
    let what = format!("{count} tasks of {service} are recorded as running");
    eventually(&what, WAIT_LIMIT, || {
        let tasks = api.get("/tasks")?;
        let tasks = tasks.as_array().context("no list of tasks")?;
        let states: Vec<_> = tasks
            .iter()
            .filter(|task| task["ServiceID"] == *service_id && task["DesiredState"] == "running")
            .map(|task| &task["Status"]["State"])
            .collect();
        ensure!(states == vec!["running"; count], "{states:?}");
        Ok(())
    })
}

/// Creates the service `web`, and waits until its tasks and every host's published port answer.
fn serve(hosts: &Hosts, replicas: usize) -> Result<()> {
    hosts[0].create_web(replicas)?;
    running(hosts, "web", replicas)?;
    Apps::new(hosts.iter(), 80).wait(replicas, WAIT_LIMIT)?;
    wait_for_running_status(&hosts[0], "web", replicas)?;
    wait_for_published_ports(hosts)
}

/// Waits for a leader and returns it. A busy machine can cause an election at any time.
fn leader(hosts: &Hosts) -> Result<&Host> {
    eventually("there is a leader", WAIT_LIMIT, || {
        let address = hosts[0].swarmr_api()?.leader()?.to_string();
        let leader = hosts.by_address(&address);
        leader.with_context(|| format!("no host has the leader's address {address}"))
    })
}

/// A stream that is dense enough to meet a gap of milliseconds, and is being answered: a thousand requests a second,
/// or what the machine carries. They take nearly all of two slow cores, and what fails in a queue that only grows
/// says nothing about swarmr.
fn high_rate_probe(hosts: &Hosts, selected: impl Fn(&Host) -> bool) -> Result<Probe> {
    let probe =
        Probe::start(hosts.client(), published(hosts, selected), 1000)?.with_max_in_flight(8);
    eventually("requests are answered", WAIT_LIMIT, || {
        check_no_failed_requests(&probe)
    })?;
    Ok(probe)
}

/// What was asked since the last look, none of which may have failed.
fn check_no_failed_requests(probe: &Probe) -> Result<Window> {
    let window = probe.take()?;
    ensure!(window.sent > 0, "no request was sent");
    ensure!(window.failed == 0, "{window}");
    Ok(window)
}
