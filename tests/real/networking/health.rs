//! `swarmr status` and `swarmr network doctor` report faults that only real packets reveal.

use std::net::Ipv6Addr;

use anyhow::{Result, ensure};

use super::addresses::Overlays;
use super::cluster::{Cluster, swarmr};
use super::container::{Container, Netns as _};
use super::echo::{PORT, Server};
use super::ports::publish;
use super::{Check, Revert, until};

pub(super) const CHECKS: &[Check] = &[
    ("a port held by another program is reported", held_port),
    ("blocked VXLAN traffic is reported", |cluster| {
        blocked(cluster, "vxlan-blocked", 4789)
    }),
    ("blocked tunnel traffic is reported", |cluster| {
        blocked(cluster, "tunnel-blocked", 2378)
    }),
];

fn held_port(cluster: &Cluster) -> Result<()> {
    let worker = cluster.worker();
    let program = Server::start(worker, Ipv6Addr::UNSPECIFIED, 8099)?;
    cluster.service_on(cluster.manager(), "late", &publish("ingress", 8099, PORT))?;
    let _server = Container::task(cluster.manager(), "late")?.listen(PORT)?;
    // The worker may receive the port after the task has started.
    until("the doctor finds the port", || {
        doctor_finds(cluster, &["h2", "8099"])
    })?;
    cluster.wait_for_problem(&["h2", "8099"])?;

    drop(program);
    cluster
        .hosts
        .client()
        .wait_for_reachable(worker.address(), 8099)?;
    cluster.wait_until_healthy()
}

/// The router drops one UDP port between the nodes. The control plane is not affected.
fn blocked(cluster: &Cluster, service: &str, port: u16) -> Result<()> {
    let overlays = Overlays::create(cluster, service)?;
    overlays.check_connectivity()?;
    cluster.wait_until_healthy()?;

    let router = |script: &str| cluster.hosts.on_router(script)?.ok();
    let unblock = Revert(|| router("nft flush ruleset"));
    router(&format!(
        "nft add table ip firewall
         nft add chain ip firewall transit '{{ type filter hook forward priority 0; }}'
         nft add rule ip firewall transit udp dport {port} drop"
    ))?;
    doctor_finds(cluster, &["h1", "h2"])?;
    cluster.wait_for_problem(&["h1", "h2"])?;
    cluster.nodes_ready()?;

    drop(unblock);
    overlays.check_connectivity()?;
    cluster.wait_until_healthy()
}

/// Fails unless the doctor fails, with all of `words` in one finding.
fn doctor_finds(cluster: &Cluster, words: &[&str]) -> Result<()> {
    let output = swarmr(cluster.manager(), "network doctor")?;
    let mut findings = output
        .stdout
        .lines()
        .filter(|it| !it.starts_with("Networks are"));
    let found = findings.any(|line| words.iter().all(|word| line.contains(word)));
    ensure!(
        found && !output.succeeded(),
        "expected a finding that mentions {words:?}: {output}"
    );
    Ok(())
}
