//! End-to-end tests with real engines on namespace hosts, driven by the unmodified docker CLI and
//! verified by counting containers and responses.

mod api_versions;
mod build_endpoint;
mod clients;
mod containers;
mod disaster;
mod disruptions;
mod doctor;
mod encryption;
mod entry_point;
mod failover;
mod host_setup;
mod housekeeping;
mod idle_tasks;
mod image_sources;
mod import;
mod kubernetes;
mod leaks;
mod loads;
mod mounts;
mod narrow;
mod network;
mod networking;
mod outages;
mod packages;
mod page;
mod postgres;
mod registry;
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
mod task_socket;
mod timed;
mod tools;
mod tutorial;
mod volume_archives;
mod volume_prune;
mod web_ui;

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Apps, Host, Hosts, Probe, Setup, WEB_PORT, Window, eventually};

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

/// Makes one cluster of hosts whose daemons run, all of them managers.
fn form(hosts: &Hosts) -> Result<()> {
    let mut hosts = hosts.iter();
    let first = hosts.next().context("no host")?;
    init(first)?;
    hosts.try_for_each(|host| join_as(first, host, "manager"))
}

/// Makes one cluster of hosts whose daemons run. The first is the manager, and the others are workers.
fn form_with_one_manager(hosts: &Hosts) -> Result<()> {
    let manager = &hosts[0];
    init(manager)?;
    for host in hosts.iter().skip(1) {
        join_as(manager, host, "worker")?;
    }
    eventually("all nodes are ready", WAIT_LIMIT, || {
        manager.swarmr_api()?.ensure_stable(hosts.iter().count(), 1)
    })
}

/// Makes a cluster of one.
fn init(first: &Host) -> Result<()> {
    let address = first.address().to_string();
    let words = ["swarm", "init", "--advertise-addr", &address];
    first.docker_on_swarmr(&words)?.ok().map(drop)
}

/// Makes a host a manager or a worker of the first one's cluster.
fn join_as(first: &Host, host: &Host, role: &str) -> Result<()> {
    let token = first
        .docker_on_swarmr(&["swarm", "join-token", "-q", role])?
        .ok()?;
    let manager = format!("{}:2377", first.address());
    host.docker_on_swarmr(&["swarm", "join", "--token", token.trim(), &manager])
        .and_then(testhosts::Output::ok)
        .map(drop)
        .with_context(|| format!("{} joins", host.name()))
}

/// Lets a node keep its tasks while its daemon is away, however long a slow machine takes to bring that back.
fn tolerate_daemon_restarts(manager: &Host) -> Result<()> {
    let words = ["update", "--dispatcher-heartbeat", "1m"];
    manager.swarmr(&words)?.ok().map(drop)
}

/// Conntrack keeps closed connections for two minutes, which would delay scaling to zero.
fn shorten_conntrack_timeout(hosts: &Hosts) -> Result<()> {
    let script = "echo 1 >/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_time_wait";
    hosts.each(|host| host.sh(script)?.ok()).map(drop)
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

/// Where the service's port is published, on those hosts that are wanted.
fn published(hosts: &Hosts, selected: impl Fn(&Host) -> bool) -> Vec<SocketAddr> {
    let selected = hosts.iter().filter(|host| selected(host));
    selected
        .map(|host| SocketAddr::from((host.address(), WEB_PORT)))
        .collect()
}

/// Creates the service `web`, and waits until its tasks and every host's published port answer.
fn serve(hosts: &Hosts, replicas: usize) -> Result<()> {
    hosts[0].create_web(replicas)?;
    running(hosts, "web", replicas)?;
    Apps::new(hosts.iter(), 80).wait(replicas, WAIT_LIMIT)?;
    wait_for_running_status(&hosts[0], "web", replicas)?;
    wait_for_published_ports(hosts)
}

/// Waits until `web` answers on every host. A task accepts connections before the nodes have added
/// it to load balancing.
fn wait_for_published_ports(hosts: &Hosts) -> Result<()> {
    for target in published(hosts, |_| true) {
        eventually("the published port answers", WAIT_LIMIT, || {
            hosts.client().get(target, "/", Duration::from_secs(2))
        })?;
    }
    Ok(())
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
