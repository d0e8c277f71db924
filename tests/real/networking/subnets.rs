//! Overlay subnets must leave the hosts' own networks alone.

use std::net::Ipv4Addr;

use anyhow::{Result, ensure};
use testhosts::Host;

use super::cluster::{Cluster, RESOLVER, docker, override_resolvers, refused, set_resolvers};
use super::container::{Container, Netns as _};
use super::echo::PORT;
use super::subnet::Subnet;
use super::{Check, Revert, until};

pub(super) const CHECKS: &[Check] = &[
    ("default subnets avoid the hosts' networks", defaults),
    ("the allocator avoids a new route", new_route),
    ("an overlapping --subnet is refused", explicit),
    ("an exhausted pool names --default-addr-pool", exhausted),
    ("a node does not install a conflicting network", conflict),
];

/// A route of the manager that covers the start of the allocation range.
const VPN: &str = "10.57.0.0/20";
/// The manager's second DNS server, directly after that route. Only the default route leads to it.
const SECOND_RESOLVER: Ipv4Addr = Ipv4Addr::new(10, 57, 16, 2);

/// A cluster whose manager already uses the addresses that would be allocated first.
pub(super) fn cluster() -> Result<Cluster> {
    let cluster = Cluster::unformed()?;
    let manager = cluster.manager();
    let route = format!("ip route add {VPN} via {}", manager.gateway());
    manager.sh(&route)?.ok()?;
    set_resolvers(manager, &[RESOLVER, SECOND_RESOLVER])?;
    cluster.form()?;
    Ok(cluster)
}

fn defaults(cluster: &Cluster) -> Result<()> {
    cluster.overlay("first", "")?;
    let ports = super::ports::publish("ingress", 8080, PORT);
    cluster.service("mesh", &format!("--mode global {ports}"))?;
    cluster.service("app", "--mode global --network first")?;
    let cloud: Subnet = "10.0.0.0/16".parse()?;
    let vpn: Subnet = VPN.parse()?;
    for network in ["ingress", "first"] {
        let subnet = cluster.subnet(network)?;
        let is_free = !subnet.overlaps(cloud)
            && !subnet.overlaps(vpn)
            && !subnet.contains(SECOND_RESOLVER.into());
        ensure!(is_free, "{network} got {subnet}, which a host uses");
    }
    let [near, far] = cluster.tasks("mesh")?;
    let _servers = [near.listen(PORT)?, far.listen(PORT)?];
    cluster.tasks("app")?;
    for (host, peer) in [(near.host, far.host), (far.host, near.host)] {
        cluster
            .hosts
            .client()
            .wait_for_reachable(host.address(), 8080)?;
        for address in [peer.address(), host.gateway(), RESOLVER, SECOND_RESOLVER] {
            check_routed_via_uplink(host, address)?;
        }
    }
    cluster.nodes_ready()
}

fn new_route(cluster: &Cluster) -> Result<()> {
    cluster.overlay("before", "")?;
    let next = cluster.subnet("before")?.next();
    let _route = add_route(cluster.worker(), next)?;
    wait_until_rejected(cluster, &format!("--subnet {next}"), &["h2"])?;
    cluster.overlay("after", "")?;
    let subnet = cluster.subnet("after")?;
    ensure!(!subnet.overlaps(next), "{subnet} overlaps the route {next}");
    Ok(())
}

fn explicit(cluster: &Cluster) -> Result<()> {
    let _route = add_route(cluster.worker(), "172.29.0.0/16".parse()?)?;
    let cases: [(&str, &[&str]); 7] = [
        ("10.0.0.128/25", &["h1", "10.0.0.0/24"]),
        ("10.0.1.128/25", &["h2", "10.0.1.0/24"]),
        ("172.29.4.0/24", &["h2", "172.29.0.0/16"]),
        ("172.28.0.0/14", &["h2", "172.29.0.0/16"]),
        ("10.57.16.0/24", &["h1", "10.57.16.2"]),
        ("127.1.0.0/24", &["127."]),
        ("169.254.8.0/24", &["169.254."]),
    ];
    for (subnet, words) in cases {
        wait_until_rejected(cluster, &format!("--subnet {subnet}"), words)?;
    }
    // Only the default routes cover this one.
    cluster
        .overlay("free", "--subnet 192.168.77.0/24")
        .map(drop)
}

fn exhausted(cluster: &Cluster) -> Result<()> {
    let route = add_route(cluster.worker(), "10.0.0.0/8".parse()?)?;
    wait_until_rejected(cluster, "", &["--default-addr-pool"])?;
    drop(route);
    until("the pool is usable again", || cluster.overlay("again", "")).map(drop)
}

/// The worker's DNS server moves into a network that already exists.
fn conflict(cluster: &Cluster) -> Result<()> {
    let worker = cluster.worker();
    cluster.overlay("office", "--subnet 192.168.88.0/24")?;
    let inside = Ipv4Addr::new(192, 168, 88, 2);
    // The refusal for the second server shows that the manager has received the report.
    let resolvers = override_resolvers(worker, &[inside, Ipv4Addr::new(192, 168, 89, 2)])?;
    wait_until_rejected(cluster, "--subnet 192.168.89.0/24", &["h2"])?;

    cluster.service_on(worker, "pinned", "--network office")?;
    cluster.service("anywhere", "--replicas 2 --network office")?;
    until("the pinned task waits with the reason", || {
        let tasks = cluster.task_states("pinned")?;
        let explained = tasks.contains("network subnet conflicts with the host");
        ensure!(tasks.starts_with("Pending") && explained, "{tasks}");
        Ok(())
    })?;
    until("the other tasks run on the manager", || {
        let running = cluster.manager().service_containers("anywhere")?.len();
        ensure!(running == 2, "{running} run there");
        Ok(())
    })?;
    cluster.wait_for_problem(&["h2", "office"])?;
    check_routed_via_uplink(worker, inside)?;

    drop(resolvers);
    Container::task(worker, "pinned")?;
    cluster.wait_until_healthy()
}

/// Adds a route through the host's gateway until the result is dropped.
fn add_route(host: &Host, subnet: Subnet) -> Result<impl Drop> {
    let route = format!("{subnet} via {}", host.gateway());
    host.sh(&format!("ip route add {route}"))?.ok()?;
    Ok(Revert(move || {
        host.sh(&format!("ip route del {route}"))?.ok()
    }))
}

/// Waits until `network create` is refused, because nodes report changes with a delay.
fn wait_until_rejected(cluster: &Cluster, options: &str, words: &[&str]) -> Result<()> {
    let create = format!("network create -d overlay {options} attempt");
    until("the network is refused", || {
        let output = docker(cluster.manager(), &create)?;
        if output.succeeded() {
            cluster.docker("network rm attempt")?;
        }
        refused(&output, words)
    })
}

fn check_routed_via_uplink(host: &Host, address: Ipv4Addr) -> Result<()> {
    let route = host.sh(&format!("ip route get {address}"))?.ok()?;
    ensure!(route.contains(" dev eth0 "), "on {}: {route}", host.name());
    Ok(())
}
