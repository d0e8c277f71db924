//! Published ports work, or the service is refused.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use testhosts::eventually;

use super::Check;
use super::cluster::{Cluster, docker, refused, service_create};
use super::container::{Container, Netns as _};
use super::dns;
use super::echo::{self, PORT, Protocol};

pub(super) const CHECKS: &[Check] = &[("ports are published from internal networks", internal)];
pub(super) const EXTENDED_CHECKS: &[Check] = &[
    ("port 53 is free for services", port_53),
    ("each port is served as soon as it listens", independent),
];

/// Well below the 10 s that a task may take to open all of its ports.
const PORT_OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// The options that publish `target` as `published` over TCP and UDP.
pub(super) fn publish(mode: &str, published: u16, target: u16) -> String {
    let port = format!("-p mode={mode},published={published},target={target}");
    format!("{port} {port},protocol=udp")
}

fn internal(cluster: &Cluster) -> Result<()> {
    let worker = cluster.worker();
    let client = cluster.hosts.client();
    cluster.overlay("backend", "--internal")?;
    cluster.overlay("frontend", "")?;
    let services = [
        ("only-internal", 8081, "--network backend"),
        (
            "internal-first",
            8082,
            "--network backend --network frontend",
        ),
    ];
    for (name, port, networks) in services {
        let options = format!("{networks} {}", publish("ingress", port, PORT));
        cluster.service_on(worker, name, &options)?;
    }
    let options = format!(
        "{} --network backend {}",
        cluster.constraint(worker),
        publish("host", 8083, PORT)
    );
    let host_mode = docker(cluster.manager(), &service_create("host-mode", &options))?;

    for (name, port, _) in services {
        let _server = Container::task(worker, name)?.listen(PORT)?;
        for host in cluster.hosts.iter() {
            let source = client
                .wait_for_reachable(host.address(), port)
                .context(name)?;
            ensure!(source == client.address(), "{name} saw {source}");
        }
    }
    if !host_mode.succeeded() {
        return refused(&host_mode, &["internal"]);
    }
    let _server = Container::task(worker, "host-mode")?.listen(PORT)?;
    client
        .wait_for_reachable(worker.address(), 8083)
        .context("mode=host")?;
    Ok(())
}

/// DNS servers as services, on nodes whose own resolver is already serving tasks.
fn port_53(cluster: &Cluster) -> Result<()> {
    let manager = cluster.manager();
    let worker = cluster.worker();
    cluster.overlay("lan", "")?;
    cluster.service("resident", "--mode global --network lan")?;
    let residents = cluster.tasks("resident")?;
    for resident in &residents {
        resident.lookup("resident")?;
    }
    let options = format!("--network lan {}", publish("host", dns::PORT, dns::PORT));
    cluster.service_on(manager, "dns-host-mode", &options)?;
    cluster.service_on(worker, "dns-host-network", "--network host")?;
    let _servers = [
        Container::task(manager, "dns-host-mode")?.listen(dns::PORT)?,
        Container::task(worker, "dns-host-network")?.listen(dns::PORT)?,
    ];
    let vip = cluster.vips("resident")?;
    for resident in &residents {
        let client = cluster.hosts.client();
        client.wait_for_reachable(resident.host.address(), dns::PORT)?;
        resident.wait_for_resolution("resident", &vip)?;
    }
    Ok(())
}

fn independent(cluster: &Cluster) -> Result<()> {
    // The task never listens on the third port.
    let options = "-p 8091:7001 -p 8092:7002 -p 8093:7003";
    cluster.service_on(cluster.worker(), "staggered", options)?;
    let task = Container::task(cluster.worker(), "staggered")?;
    let mut servers = Vec::new();
    for (published, target) in [(8092, 7002), (8091, 7001)] {
        servers.push(task.listen(target)?);
        for host in cluster.hosts.iter() {
            let to = (host.address(), published).into();
            eventually(&format!("{to} is served"), PORT_OPEN_TIMEOUT, || {
                let client = cluster.hosts.client();
                client.enter(|| echo::exchange(Protocol::Tcp, to, "ping"))
            })?;
        }
    }
    Ok(())
}
