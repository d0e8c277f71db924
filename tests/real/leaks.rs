//! Removing all objects leaves nothing behind on a host.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use testhosts::{Host, Hosts, IMAGE_TOOLS, Setup, eventually};

use super::{WAIT_LIMIT, form, running, serve, wait_for_published_ports};

/// Named commands that dump all host state that swarmr's networks modify. Values that change by
/// themselves (handles, packet counters, ages) are omitted.
const DUMPS: [(&str, &str); 9] = [
    (
        "devices",
        "ip -o link | awk '{print $2}' | sed 's/@.*//' | sort",
    ),
    ("addresses", "ip -o address | awk '{print $2, $4}' | sort"),
    ("rules", "ip rule; ip -6 rule"),
    (
        "routes",
        // The uplink's own IPv6 routes only appear after duplicate address detection.
        "ip -4 route show table all; ip -6 route show table all | sed '/ dev eth0 /d'",
    ),
    (
        "neighbours",
        "ip neighbour show nud permanent | sort; bridge fdb | sort",
    ),
    ("packet filter", "nft -s list ruleset"),
    (
        "sockets",
        "ss -Hlntu | awk '$5 !~ /:2377$/ {print $1, $5}' | sort",
    ),
    // Only overlay connections: they are in 10.0.0.0/8, and nothing else here is.
    (
        "connections",
        "{ grep -oE ' (src|dst)=10\\.[0-9.]+' /proc/net/nf_conntrack || test $? = 1; } | sort -u",
    ),
    (
        "engine networks",
        "docker -H unix:///run/docker.sock network ls --format '{{.Name}} {{.Driver}}' | sort",
    ),
];

type Dump = BTreeMap<&'static str, String>;

fn dump(host: &Host) -> Result<Dump> {
    let mut dump = Dump::new();
    for (name, script) in DUMPS {
        dump.insert(name, host.sh(&format!("set -eo pipefail; {script}"))?.ok()?);
    }
    Ok(dump)
}

/// Waits until a host's state equals `before`.
fn wait_until_restored(host: &Host, before: &Dump) -> Result<()> {
    eventually("nothing is left", WAIT_LIMIT, || {
        for (name, now) in dump(host)? {
            let expected = &before[name];
            ensure!(
                &now == expected,
                "{name} of {}:\n{now}\nbefore:\n{expected}",
                host.name()
            );
        }
        Ok(())
    })
}

#[test]
fn extended_removed_networks_and_services_leave_nothing_behind() {
    let swarmr = env!("CARGO_BIN_EXE_swarmr");
    let hosts = Hosts::with_engines(&Setup::swarmr(2, swarmr)).unwrap();
    check_no_leaks(&hosts).unwrap();
}

fn check_no_leaks(hosts: &Hosts) -> Result<()> {
    let dumps = || hosts.iter().map(dump).collect::<Result<Vec<_>>>();
    let untouched = dumps()?;
    hosts.each(|host| host.start_daemon(&[]))?;
    form(hosts)?;
    let first = &hosts[0];
    let docker = |words: &[&str]| first.docker_on_swarmr(words)?.ok();
    let formed = dumps()?;
    for network in ["front", "back"] {
        docker(&["network", "create", "-d", "overlay", network])?;
    }
    serve(hosts, 4)?;
    docker(&[
        "service",
        "update",
        "--detach",
        "--network-add",
        "front",
        "web",
    ])?;
    docker(&[
        "service",
        "create",
        "--detach",
        "--no-resolve-image",
        "--name",
        "shell",
        "--replicas",
        "4",
        "--network",
        "front",
        "--network",
        "back",
        IMAGE_TOOLS,
    ])?;
    running(hosts, "web", 4)?;
    running(hosts, "shell", 4)?;
    wait_for_published_ports(hosts)?;
    for (host, before) in hosts.iter().zip(&formed) {
        let now = dump(host)?;
        for name in [
            "devices",
            "addresses",
            "packet filter",
            "sockets",
            "engine networks",
        ] {
            ensure!(
                now[name] != before[name],
                "{name} do not list the existing objects"
            );
        }
    }
    docker(&["service", "rm", "web", "shell"])?;
    running(hosts, "web", 0)?;
    running(hosts, "shell", 0)?;
    for network in ["front", "back", "app"] {
        eventually("the network is free", WAIT_LIMIT, || {
            docker(&["network", "rm", network])
        })?;
    }
    for (host, before) in hosts.iter().zip(&formed) {
        wait_until_restored(host, before).context("after services and networks were removed")?;
    }
    for (host, before) in hosts.iter().zip(&untouched) {
        let words = [
            "swarmr",
            "--socket=/run/swarmr/docker.sock",
            "uninstall",
            "--force",
            "--state-dir=/var/lib/swarmr",
            "--engine=unix:///run/docker.sock",
        ];
        host.run(&words)?.ok()?;
        wait_until_restored(host, before).context("after it was uninstalled")?;
    }
    Ok(())
}
