//! The readiness endpoint, and floating IP addresses with Debian's keepalived. `timed::floating_ip`
//! counts the requests that fail when an address moves.

mod failures;

use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, Hosts, Process, Setup, Topology, WEB_PORT, eventually, unpack_package};

use super::WAIT_LIMIT;
use super::routes::{create_web, swarmr};

pub(super) const READY_PORT: u16 = 8099;
const REQUEST_DEADLINE: Duration = Duration::from_secs(2);
/// The libraries of keepalived that a host with a container engine may lack.
const LIBRARIES: [&str; 7] = [
    "libglib2.0-0",
    "libnl-3-200",
    "libnl-genl-3-200",
    "libpci3",
    "libsensors5",
    "libsnmp40",
    "libwrap0",
];

/// Returns hosts on one subnet, with running daemons and no cluster yet.
pub(super) fn hosts(count: u8) -> Result<Hosts> {
    let hosts = Hosts::with_engines(&Setup {
        topology: Some(Topology::Flat),
        ..Setup::swarmr(count, env!("CARGO_BIN_EXE_swarmr"))
    })?;
    hosts.each(|host| host.start_daemon(&[]))?;
    Ok(hosts)
}

pub(super) fn write_script(path: &Path, body: &str) -> Result<()> {
    // The daemon must not find it before it is complete.
    let draft = path.with_added_extension("new");
    fs::write(&draft, format!("#!/bin/sh\n{body}\n"))?;
    fs::set_permissions(&draft, fs::Permissions::from_mode(0o755))?;
    Ok(fs::rename(draft, path)?)
}

pub(super) fn install_keepalived(host: &Host) -> Result<()> {
    let mut folders = Vec::new();
    for package in LIBRARIES {
        let root = unpack_package(package)?;
        let triple = format!("{}-linux-gnu", std::env::consts::ARCH);
        folders.extend(["lib", "usr/lib"].map(|it| root.join(it).join(&triple)));
    }
    let libraries = std::env::join_paths(folders)?;
    let program = unpack_package("keepalived")?.join("usr/sbin/keepalived");
    let body = format!(
        "LD_LIBRARY_PATH='{}' exec '{}' \"$@\"",
        libraries.display(),
        program.display()
    );
    write_script(&host.folder().join("bin/keepalived"), &body)
}

pub(super) fn floating_ip(hosts: &Hosts) -> Ipv4Addr {
    let [a, b, c, _] = hosts[0].address().octets();
    Ipv4Addr::new(a, b, c, 150)
}

/// Creates `web` with a route for every host name and a published port.
pub(super) fn create_service(manager: &Host, options: &str) -> Result<()> {
    create_web(
        manager,
        &format!("--route *=80,tls=off --publish {WEB_PORT}:80 {options}"),
    )
}

/// Returns the hosts whose interfaces have `address`.
pub(super) fn holders(hosts: &Hosts, address: IpAddr) -> Result<Vec<&Host>> {
    let mut found = Vec::new();
    for host in hosts.iter().filter(|it| it.is_on()) {
        let listed = host.run(&["ip", "-o", "address"])?.ok()?;
        found.extend(listed.contains(&format!(" {address}/")).then_some(host));
    }
    Ok(found)
}

/// Waits until exactly one host has `address`, and the client is served there.
pub(super) fn wait_for_holder(hosts: &Hosts, address: impl Into<IpAddr>) -> Result<&Host> {
    let address = address.into();
    eventually("one node holds the address and serves", WAIT_LIMIT, || {
        let holders = holders(hosts, address)?;
        ensure!(holders.len() == 1, "{} holders", holders.len());
        for port in [80, WEB_PORT] {
            let reply = hosts.client().get((address, port), "/", REQUEST_DEADLINE)?;
            ensure!(
                reply.status == 200,
                "status {} on port {port}",
                reply.status
            );
        }
        Ok(holders[0])
    })
}

pub(super) fn ready_status(hosts: &Hosts, host: &Host) -> Result<u16> {
    let target = (host.address(), READY_PORT);
    Ok(hosts
        .client()
        .get(target, "/ready", REQUEST_DEADLINE)?
        .status)
}

pub(super) fn wait_for_ready_status(hosts: &Hosts, host: &Host, expected: u16) -> Result<()> {
    eventually(
        &format!("{} answers {expected}", host.name()),
        WAIT_LIMIT,
        || {
            let status = ready_status(hosts, host)?;
            ensure!(status == expected, "status {status}");
            Ok(())
        },
    )
}

pub(super) fn wait_for_status(manager: &Host, phrase: &str) -> Result<String> {
    eventually(&format!("the status has {phrase:?}"), WAIT_LIMIT, || {
        let report = manager.swarmr(&["status"])?.stdout;
        ensure!(report.contains(phrase), "{report}");
        Ok(report)
    })
}

fn keepalived_processes(host: &Host) -> Vec<Process> {
    host.processes_named(&["keepalived", "--vrrp"])
}

fn ensure_removed(hosts: &Hosts, host: &Host, address: IpAddr) -> Result<()> {
    let holders = holders(hosts, address)?;
    ensure!(
        holders.iter().all(|it| it.name() != host.name()),
        "it has the address"
    );
    ensure!(keepalived_processes(host).is_empty(), "keepalived runs");
    Ok(())
}

#[test]
fn ready_port_and_floating_ip_come_and_go_with_their_settings() -> Result<()> {
    let hosts = hosts(2)?;
    hosts.explain(check_settings(&hosts))
}

fn check_settings(hosts: &Hosts) -> Result<()> {
    hosts.each(install_keepalived)?;
    super::form_with_one_manager(hosts)?;
    let manager = &hosts[0];
    let address = floating_ip(hosts);
    // There is no route yet, so the proxy runs for this port alone.
    swarmr(manager, &format!("update --ready-port {READY_PORT}"))?;
    hosts
        .iter()
        .try_for_each(|host| wait_for_ready_status(hosts, host, 200))?;

    create_service(manager, "")?;
    swarmr(manager, &format!("update --floating-ip {address}"))?;
    let holder = wait_for_holder(hosts, address)?;
    let report = wait_for_status(manager, "The cluster is healthy")?;
    let row = report.lines().find(|it| it.contains(&address.to_string()));
    let named = row
        .context("no row for the address")?
        .split_whitespace()
        .nth(1);
    ensure!(named == Some(holder.name()), "{report}");

    swarmr(manager, "update --floating-ip= --ready-port 0")?;
    eventually("both are gone", WAIT_LIMIT, || {
        hosts.iter().try_for_each(|host| {
            ensure!(ready_status(hosts, host).is_err(), "the port is open");
            ensure_removed(hosts, host, address.into())
        })
    })
}
