//! A cluster works behind ufw and firewalld with only the documented ports open, and reports the
//! ports that they block.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use testhosts::Host;

use super::addresses::Overlays;
use super::cluster::{Cluster, swarmr};
use super::container::{Container, Netns as _};
use super::echo::PORT;
use super::ports::publish;
use super::selectors::run;
use super::{Check, until};
use crate::real::packages::{enable_ufw, install};

pub(super) const UFW_CHECKS: &[Check] = &[
    ("the documented ports are enough", |cluster| {
        carries_traffic_across(cluster, "ufw reload")
    }),
    ("closed route ports are reported", |cluster| {
        reports_closed_ports(cluster, "ufw allow")
    }),
];

pub(super) const FIREWALLD_CHECKS: &[Check] = &[
    ("the documented ports are enough", |cluster| {
        carries_traffic_across(cluster, "firewall-cmd --reload")
    }),
    ("closed route ports are reported", |cluster| {
        reports_closed_ports(cluster, "firewall-cmd --permanent")
    }),
];

/// The UDP ports that `docs/networking.md` lists for traffic between nodes.
const NODE_PORTS: [u16; 3] = [2377, 2378, 4789];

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
        let rules = rules.join(" ");
        let allow = format!("firewall-cmd --permanent {rules} && firewall-cmd --reload");
        host.sh(&allow)?.ok().map(drop)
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

fn carries_traffic_across(cluster: &Cluster, reload: &str) -> Result<()> {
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
    cluster.hosts.each(|host| host.sh(reload)?.ok())?;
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
        wait_for_idle_network_removal(host)?;
        host.sh(advice)?.ok()?;
    }
    cluster.wait_until_healthy()
}

/// Waits until the networks of the previous check are gone. Docker 28.5 can deadlock if firewalld
/// reloads while it removes a network.
fn wait_for_idle_network_removal(host: &Host) -> Result<()> {
    // The bridges show the removal's effect, whereas the engine's list may change before it.
    until("only the route's network is left", || {
        let bridges = host.sh("ip -brief link show type bridge")?.ok()?;
        let overlays = bridges.lines().filter(|line| line.starts_with("swr-"));
        ensure!(overlays.count() == 1, "bridges: {bridges}");
        Ok(())
    })
}
