//! Packets, DNS and published ports keep working while a daemon is down.

use std::net::Ipv6Addr;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, Hosts, IMAGE_TOOLS, eventually};

use crate::real::{WAIT_LIMIT, check_no_failed_requests, cluster, high_rate_probe, running, serve};

#[test]
fn extended_data_plane_survives_a_killed_or_replaced_daemon() {
    let hosts = cluster(2).unwrap();
    check_no_interruption(&hosts).unwrap();
}

fn check_no_interruption(hosts: &Hosts) -> Result<()> {
    serve(hosts, 4)?;
    let words = [
        "service",
        "create",
        "--detach",
        "--name",
        "tools",
        "--mode",
        "global",
        "--network",
        "app",
        "--no-resolve-image",
        IMAGE_TOOLS,
        "sleep",
        "1000000",
    ];
    hosts[0].docker_on_swarmr(&words)?.ok()?;
    running(hosts, "tools", 2)?;
    let pids_before = hosts
        .iter()
        .map(dataplane_pid)
        .collect::<Result<Vec<_>>>()?;
    let probe = high_rate_probe(hosts, |_| true)?;

    hosts.each(Host::kill_daemon)?;
    hosts.each(check_serving)?;
    let killed = check_no_failed_requests(&probe)?;
    println!(
        "while no daemon runs: {killed}, the slowest {:?}",
        killed.slowest
    );
    hosts.each(|host| host.start_daemon(&[]))?;
    hosts.each(check_serving)?;
    let restarted = check_no_failed_requests(&probe)?;
    println!(
        "while daemons come back: {restarted}, the slowest {:?}",
        restarted.slowest
    );

    // Restart the daemons as an upgrade does.
    hosts.each(|host| {
        host.stop_daemon()?;
        host.start_daemon(&[])
    })?;
    let replaced = check_no_failed_requests(&probe)?;
    println!(
        "while daemons are replaced: {replaced}, the slowest {:?}",
        replaced.slowest
    );
    let now = hosts
        .iter()
        .map(dataplane_pid)
        .collect::<Result<Vec<_>>>()?;
    ensure!(
        now == pids_before,
        "other processes hold the data plane: {pids_before:?}, {now:?}"
    );
    drop(probe);

    // If the data plane process dies, it is replaced.
    let host = &hosts[1];
    for process in host.processes_named(&["swarmr", "dataplane"]) {
        process.kill();
    }
    eventually("another process serves", WAIT_LIMIT, || check_serving(host))?;
    ensure!(
        dataplane_pid(host)? != pids_before[1],
        "the process was not killed"
    );
    hosts[1]
        .docker_on_swarmr(&["swarm", "leave", "--force"])?
        .ok()?;
    let left = host.processes_named(&["swarmr", "dataplane"]);
    ensure!(left.is_empty(), "left behind: {left:?}");
    Ok(())
}

/// Returns the PID of the only data plane process, which serves DNS and ports.
fn dataplane_pid(host: &Host) -> Result<i32> {
    let found = host.processes_named(&["swarmr", "dataplane"]);
    ensure!(found.len() == 1, "{}: {found:?}", host.name());
    Ok(found[0].pid)
}

/// Checks that DNS and the published port over IPv6 work on a host.
fn check_serving(host: &Host) -> Result<()> {
    let reply = host.get((Ipv6Addr::LOCALHOST, 8080), "/")?;
    ensure!(reply.status == 200, "over IPv6: {}", reply.status);
    let tools = host.service_containers("tools")?;
    let tools = tools
        .first()
        .context("no container to send requests from")?;
    // Disable retries, which would hide a lost query after five seconds.
    let script = "export RES_OPTIONS=attempts:1; getent ahostsv4 web && getent ahostsv4 web.1";
    host.docker(&["exec", tools, "sh", "-c", script])?.ok()?;
    Ok(())
}
