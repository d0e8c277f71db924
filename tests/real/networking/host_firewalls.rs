//! A cluster works behind ufw and firewalld with only the documented ports open, and reports the
//! ports that they block.

use std::fs;
use std::net::Ipv4Addr;

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::Signal;
use swarmr_net::host_firewall::firewalld_command;
use testhosts::Host;

use super::addresses::Overlays;
use super::cluster::{Cluster, swarmr};
use super::container::{Container, Netns as _};
use super::echo::{PORT, Server};
use super::ports::publish;
use super::selectors::run;
use super::{Check, until};
use crate::real::packages::{enable_ufw, install};

pub(super) const UFW_CHECKS: &[Check] = &[
    ("the documented ports are enough", |cluster| {
        carries_traffic_across(cluster, |host| host.sh("ufw reload")?.ok().map(drop))
    }),
    ("closed route ports are reported", |cluster| {
        reports_closed_ports(cluster, "ufw allow")
    }),
];

pub(super) const FIREWALLD_CHECKS: &[Check] = &[
    ("the documented ports are enough", |cluster| {
        carries_traffic_across(cluster, reload_firewalld_with_slow_engine)
    }),
    ("closed route ports are reported", |cluster| {
        // A reload would discard this runtime rule.
        let host = cluster.worker();
        host.sh("firewall-cmd --add-port=9999/tcp")?.ok()?;
        reports_closed_ports(cluster, "firewall-cmd --permanent")?;
        host.sh("firewall-cmd --query-port=9999/tcp")?.ok()?;
        host.sh("firewall-cmd --permanent --query-port=8443/tcp")?
            .ok()
            .map(drop)
    }),
    (
        "a flush by another program is repaired",
        repairs_unannounced_flush,
    ),
    ("blocked bridges are reported", reports_blocked_bridges),
];

/// The UDP ports that `docs/networking.md` lists for traffic between nodes.
const NODE_PORTS: [u16; 3] = [2377, 2378, 4789];

const WAITING_FOR_ENGINE: &str = "the engine has 30 s to restore them";

const FIREWALLD_PACKAGES: &[&str] = &[
    "dbus-daemon",
    "firewalld",
    "gir1.2-glib-2.0",
    "libdbus-1-3",
    "libgirepository-1.0-1",
    "libglib2.0-0",
    "python3-attr",
    "python3-dbus",
    "python3-firewall",
    "python3-gi",
    "python3-jsonschema",
    "python3-nftables",
    "python3-pyrsistent",
];

/// A system bus that activates no services. Without polkit, firewalld accepts commands from root.
const BUS_CONFIG: &str = r#"<busconfig>
  <listen>unix:path=/run/dbus/system_bus_socket</listen>
  <policy context="default">
    <allow own="*"/> <allow send_destination="*"/> <allow receive_sender="*"/>
  </policy>
</busconfig>"#;

pub(super) fn cluster_behind_ufw() -> Result<Cluster> {
    cluster_behind(|host, peer| {
        install(host, &["ufw"])?;
        enable_ufw(host)?;
        let peer = peer.address();
        for port in NODE_PORTS {
            let allow = format!("ufw allow from {peer} to any port {port} proto udp");
            host.sh(&allow)?.ok()?;
        }
        Ok(())
    })
}

pub(super) fn cluster_behind_firewalld() -> Result<Cluster> {
    cluster_behind(|host, peer| {
        install(host, FIREWALLD_PACKAGES)?;
        fs::create_dir(host.path("/run/dbus")?)?;
        fs::write(host.path("/run/dbus/bus.conf")?, BUS_CONFIG)?;
        host.sh("dbus-daemon --config-file /run/dbus/bus.conf --fork --nosyslog")?
            .ok()?;
        let firewalld = ["firewalld", "--nofork", "--nopid"].map(String::from);
        host.launch("firewalld", &firewalld)?;
        until("firewalld runs", || host.sh("firewall-cmd --state")?.ok())?;
        let peer = peer.address();
        let rules = NODE_PORTS.map(|port| {
            format!("--add-rich-rule='rule family=ipv4 source address={peer} port port={port} protocol=udp accept'")
        });
        host.sh(&firewalld_command(&rules.join(" ")))?
            .ok()
            .map(drop)
    })
}

/// Forms a cluster after `enable` has set up each host's firewall to admit the other host.
fn cluster_behind(enable: impl Fn(&Host, &Host) -> Result<()> + Sync) -> Result<Cluster> {
    let cluster = Cluster::unformed()?;
    cluster.hosts.each(|host| {
        let peer = cluster.hosts.iter().find(|it| it.name() != host.name());
        // At boot, the firewall starts before the engine.
        host.stop_engine()?;
        enable(host, peer.context("no other host")?)?;
        host.start_engine()
    })?;
    cluster.hosts.explain(cluster.form())?;
    Ok(cluster)
}

fn carries_traffic_across(cluster: &Cluster, reload: fn(&Host) -> Result<()>) -> Result<()> {
    let overlays = Overlays::create(cluster, "filtered")?;
    let options = format!(
        "--network filtered-encrypted {}",
        publish("ingress", 8060, PORT)
    );
    cluster.service_on(cluster.worker(), "published", &options)?;
    let task = Container::task(cluster.worker(), "published")?;
    let _server = task.listen(PORT)?;
    let caller = Container::task(cluster.manager(), "filtered")?;
    let works = || {
        overlays.check_connectivity()?;
        caller.wait_for_reachable(caller.lookup("published")?, PORT)?;
        for host in cluster.hosts.iter() {
            cluster
                .hosts
                .client()
                .wait_for_reachable(host.address(), 8060)?;
        }
        cluster.wait_until_healthy()
    };
    works().context("before the reload")?;
    cluster.hosts.each(reload)?;
    works().context("after the reload")
}

/// `status` and `check` name the ports of routes, and the command that they print opens them.
fn reports_closed_ports(cluster: &Cluster, command: &str) -> Result<()> {
    run(cluster, "update --https-port 8443")?;
    let route = format!("--label swarmr.route=site.test={PORT}");
    cluster.service_on(cluster.worker(), "site", &route)?;
    let _server = Container::task(cluster.worker(), "site")?.listen(PORT)?;
    for host in cluster.hosts.iter() {
        cluster.wait_for_problem(&[host.name(), "80/tcp", "8443/tcp", command])?;
    }
    for host in cluster.hosts.iter() {
        let check = swarmr(host, "check")?;
        let mut lines = check.stdout.lines();
        let advice = lines.find_map(|line| Some(&line[line.find(command)?..]));
        let advice = advice.with_context(|| format!("no command in {check}"))?;
        ensure!(!advice.contains("2377"), "it is open already: {check}");
        host.sh(advice)?.ok()?;
    }
    cluster.wait_until_healthy()
}

/// Holds the engine until swarmr has noticed the reload. The engine's restore fails if swarmr creates
/// its chains at the same time.
fn reload_firewalld_with_slow_engine(host: &Host) -> Result<()> {
    let signal_engine = |signal| {
        for process in host.processes_named(&["dockerd"]) {
            process.signal(signal);
        }
    };
    let reload = || {
        host.sh("firewall-cmd --reload")?.ok()?;
        until("swarmr notices the reload", || {
            ensure!(host.logs(100).contains(WAITING_FOR_ENGINE), "not logged");
            Ok(())
        })?;
        host.sh("iptables-save")?.ok()
    };
    signal_engine(Signal::SIGSTOP);
    let rules = reload();
    signal_engine(Signal::SIGCONT);
    let rules = rules?;
    ensure!(!rules.contains(":DOCKER"), "swarmr did not wait: {rules}");
    Ok(())
}

/// firewalld does not tell the engine about this flush, so swarmr has to restore the rules.
fn repairs_unannounced_flush(cluster: &Cluster) -> Result<()> {
    let host = cluster.worker();
    let client = cluster.hosts.client();
    cluster.service_on(host, "outbound", "")?;
    let task = Container::task(host, "outbound")?;
    let _outside = Server::start(client, Ipv4Addr::UNSPECIFIED, PORT)?;
    host.sh("iptables -F && iptables -t nat -F")?.ok()?;
    cluster.wait_for_problem(&[host.name(), WAITING_FOR_ENGINE])?;
    cluster.wait_until_healthy()?;
    let source = task.wait_for_reachable(client.address(), PORT)?;
    ensure!(source == host.address(), "the task left as {source}");
    Ok(())
}

/// `status` reports bridges that are missing from the engine's zone, and its command admits them.
fn reports_blocked_bridges(cluster: &Cluster) -> Result<()> {
    let host = cluster.worker();
    let overlays = Overlays::create(cluster, "blocked")?;
    let interfaces = host
        .sh("firewall-cmd --zone=docker --list-interfaces")?
        .ok()?;
    let removals: Vec<_> = interfaces
        .split_whitespace()
        .filter(|name| name.starts_with("swr-"))
        .map(|name| format!("--remove-interface={name}"))
        .collect();
    host.sh(&format!(
        "firewall-cmd --zone=docker {}",
        removals.join(" ")
    ))?
    .ok()?;
    let advice = firewalld_command("--zone=trusted --add-interface=swr-+");
    cluster.wait_for_problem(&[host.name(), &advice])?;
    host.sh(&advice)?.ok()?;
    cluster.wait_until_healthy()?;
    overlays.check_connectivity()
}
